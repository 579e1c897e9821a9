//! A Sentinel that names whatever master it is told to.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::support::listener::Listener;
use crate::support::redis::Server;
use crate::support::wait_until;

pub(crate) struct Fake {
    listener: Listener,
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
        let master = Arc::new(Mutex::new((host.to_owned(), port)));
        let asked_at = Arc::new(Mutex::new(Instant::now()));

        let shared = (Arc::clone(&master), Arc::clone(&asked_at));
        let listener = Listener::start(move |stream| {
            let (master, asked_at) = shared.clone();
            // The client may close the connection at any time.
            thread::spawn(move || drop(serve(stream, &master, &asked_at)));
        });
        Fake {
            listener,
            master,
            asked_at,
        }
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
        self.listener.address()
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
