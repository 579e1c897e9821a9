//! The accept loop that all mock servers share.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// Accepts connections on loopback until it is dropped.
pub(crate) struct Listener {
    address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
}

impl Listener {
    /// Passes each connection to `serve`, one after the other.
    pub(crate) fn start(serve: impl FnMut(TcpStream) + Send + 'static) -> Listener {
        Listener::on("127.0.0.1", serve)
    }

    pub(crate) fn on(host: &str, mut serve: impl FnMut(TcpStream) + Send + 'static) -> Listener {
        let socket = TcpListener::bind((host, 0)).unwrap();
        let listener = Listener {
            address: socket.local_addr().unwrap(),
            is_stopped: Arc::default(),
        };

        let is_stopped = Arc::clone(&listener.is_stopped);
        thread::spawn(move || {
            for stream in socket.incoming().filter_map(Result::ok) {
                if is_stopped.load(Ordering::Relaxed) {
                    break;
                }
                serve(stream);
            }
        });
        listener
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://{}", self.address)
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // Only a connection wakes the thread from accept(2) on every system.
        self.is_stopped.store(true, Ordering::Relaxed);
        let _ = TcpStream::connect(self.address);
    }
}

#[test]
fn a_dropped_listener_frees_what_its_server_holds() {
    let held = Arc::new(());
    let copy = Arc::clone(&held);
    let listener = Listener::start(move |_| drop(Arc::clone(&copy)));

    drop(listener);

    super::wait_until!(Arc::strong_count(&held) == 1);
}
