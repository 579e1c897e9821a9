//! A Sentinel that names whatever master it is told to.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::support::redis::Server;
use crate::support::wait_until;

/// Its threads end with the test process.
pub(crate) struct Fake {
    address: SocketAddr,
    /// The host and the port of the master.
    master: Arc<Mutex<(String, u16)>>,
    asked_at: Arc<Mutex<Instant>>,
}

impl Fake {
    pub(crate) fn naming(server: &Server) -> Fake {
        Fake::naming_host("127.0.0.1", server)
    }

    pub(crate) fn naming_host(host: &str, server: &Server) -> Fake {
        Fake::naming_address(host, server.address().port())
    }

    pub(crate) fn naming_address(host: &str, port: u16) -> Fake {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let master = (host.to_owned(), port);
        let fake = Fake {
            address: listener.local_addr().unwrap(),
            master: Arc::new(Mutex::new(master)),
            asked_at: Arc::new(Mutex::new(Instant::now())),
        };
        let (master, asked_at) = (Arc::clone(&fake.master), Arc::clone(&fake.asked_at));
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let (master, asked_at) = (Arc::clone(&master), Arc::clone(&asked_at));
                // The client may close the connection at any time.
                thread::spawn(move || drop(serve(stream, &master, &asked_at)));
            }
        });
        fake
    }

    /// Names another master from now on.
    pub(crate) fn name(&self, server: &Server) {
        let mut master = self.master.lock().unwrap_or_else(PoisonError::into_inner);
        master.1 = server.address().port();
    }

    /// Waits until the run no longer trusts the last answer.
    #[track_caller]
    pub(crate) fn wait_until_outdated(&self) {
        const CONFIRMED_FOR: Duration = Duration::from_secs(1);
        wait_until!(self.asked_at.lock().unwrap().elapsed() > CONFIRMED_FOR);
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Each request arrives in one piece: it is short, and the client waits for the answer.
fn serve(
    mut stream: TcpStream,
    master: &Mutex<(String, u16)>,
    asked_at: &Mutex<Instant>,
) -> std::io::Result<()> {
    while stream.read(&mut [0; 4096])? > 0 {
        *asked_at.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        let (host, port) = master
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let port = port.to_string();
        write!(
            stream,
            "*2\r\n${}\r\n{host}\r\n${}\r\n{port}\r\n",
            host.len(),
            port.len()
        )?;
    }
    Ok(())
}
