//! A network that fails on demand: a TCP proxy in front of a server.
//!
//! It handles whole requests and replies, in whatever pieces they arrive. On a TLS connection it sees
//! only pieces: there, it can neither lose a certain reply nor hold a certain request.

use std::array;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tasklock::sys::Tick;

use self::link::{Shared, State};
use super::faults::expect_all_fired;
use super::port::free_port;
use super::{PATIENCE, resp, wait_for_some, wait_until};

mod link;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    Pass,
    /// Connections are accepted, but nothing is passed on.
    BlackHole,
    /// The server gets the requests, but no reply comes back.
    SwallowReplies,
    /// Each reply is late by this.
    Delay(Duration),
    /// Closes the connection after every other command, as twemproxy does.
    OnlyScripts,
    /// Replies to HELLO 3 in version 2, without an error. After SUBSCRIBE, that one refuses scripts.
    OldProtocol,
    /// Passes nothing on behind SUBSCRIBE.
    OnlyMessages,
    /// Closes the connection after a script, as proxies do that support only commands with keys.
    NoScripts,
}

/// What the client notices of a lost reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Silent,
    /// The connection is closed.
    Cut,
}

#[derive(Debug)]
pub(crate) struct Proxy {
    shared: Arc<Shared>,
    address: SocketAddr,
    acceptor: Mutex<Option<(TcpListener, JoinHandle<()>)>>,
    must_faults_fire: bool,
}

impl Proxy {
    pub(crate) fn start(server: SocketAddr) -> Proxy {
        Proxy::at((Ipv4Addr::LOCALHOST, free_port()).into(), server)
    }

    /// Starts a proxy for each server. They share a port, so one host name can stand for all of
    /// them, and their addresses are 127.0.0.2, 127.0.0.3 and so on.
    pub(crate) fn on_one_port<const N: usize>(servers: [SocketAddr; N]) -> [Proxy; N] {
        let port = free_port();
        array::from_fn(|index| {
            let address = Ipv4Addr::new(127, 0, 0, 2 + index as u8);
            Proxy::at((address, port).into(), servers[index])
        })
    }

    fn at(address: SocketAddr, server: SocketAddr) -> Proxy {
        let state = Mutex::new(State::default());
        let proxy = Proxy {
            shared: Arc::new(Shared {
                servers: Mutex::new(vec![server]),
                state,
                changed: Condvar::new(),
            }),
            address,
            acceptor: Mutex::new(None),
            must_faults_fire: true,
        };
        proxy.accept();
        proxy
    }

    /// By default, the test fails if a fault never meets a request. That doesn't suit a test that injects
    /// faults at random, or only as a precaution.
    pub(crate) fn with_optional_faults(mut self) -> Proxy {
        self.must_faults_fire = false;
        self
    }

    fn prepare(&self, fault: &str) {
        self.shared.state().faults.prepare(fault);
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://{}", self.address)
    }

    pub(crate) fn tls_url(&self) -> String {
        format!("rediss://{}", self.address)
    }

    /// For open connections, too.
    pub(crate) fn set(&self, mode: Mode) {
        if mode != Mode::Pass {
            self.prepare(&format!("{mode:?}"));
        }
        self.shared.state().mode = mode;
        self.shared.changed.notify_all();
    }

    /// Answers each request for `command` with `reply` instead of passing it on, as another kind of
    /// server would. `reply` is in the Redis protocol, without the final line break.
    pub(crate) fn answer(&self, command: &str, reply: &str) {
        self.prepare(&format!("answer {}", command.to_ascii_uppercase()));
        let answers = &mut self.shared.state().answers;
        answers.insert(command.to_ascii_uppercase(), format!("{reply}\r\n"));
    }

    /// Closes all connections.
    pub(crate) fn cut(&self) {
        for link in self.shared.state().links.drain(..) {
            if let Some(link) = link.upgrade() {
                link.close();
            }
        }
    }

    /// Passes nothing on for the open connections, as a firewall does when they were idle.
    pub(crate) fn forget(&self) {
        self.prepare("forget");
        for link in self.shared.state().links.drain(..) {
            if let Some(link) = link.upgrade() {
                link.forget();
            }
        }
    }

    /// New connections lead to another server, as after a change in DNS.
    pub(crate) fn lead_to(&self, server: SocketAddr) {
        self.lead_to_each(&[server]);
    }

    /// New connections lead to these servers in turn.
    pub(crate) fn lead_to_each(&self, servers: &[SocketAddr]) {
        *self.shared.servers.lock().unwrap() = servers.to_vec();
    }

    /// Refuses new connections until [`Proxy::accept`].
    pub(crate) fn refuse(&self) {
        if let Some((listener, thread)) = self.acceptor().take() {
            // Closing is not enough: a process that another test is just starting has a copy of the
            // descriptor until it calls exec.
            let _ = TcpStream::from(OwnedFd::from(listener)).shutdown(Shutdown::Both);
            thread.join().unwrap();
        }
    }

    pub(crate) fn accept(&self) {
        let mut acceptor = self.acceptor();
        if acceptor.is_none() {
            let listener = wait_for_some!(TcpListener::bind(self.address).ok());
            let copy = listener.try_clone().unwrap();
            let shared = Arc::clone(&self.shared);
            *acceptor = Some((copy, thread::spawn(move || shared.serve(&listener))));
        }
    }

    /// Passes on the next request that contains `fragment` (in any case), and loses the reply.
    pub(crate) fn lose_reply_to(&self, fragment: &str, how: Loss) {
        self.prepare(&format!(
            "lose the reply to {}",
            fragment.to_ascii_lowercase()
        ));
        self.shared.state().to_lose = Some((fragment.to_ascii_lowercase(), how));
    }

    /// Waits until the server has replied to the request of [`Proxy::lose_reply_to`].
    #[track_caller]
    pub(crate) fn wait_for_loss(&self) {
        wait_until!(self.shared.state().lost > 0);
    }

    /// Keeps the next request that contains `fragment` (in any case), and everything behind it on its
    /// connection, until [`Proxy::let_go`]. The server gets it even if the client has gone.
    pub(crate) fn hold_request(&self, fragment: &str) {
        self.prepare(&format!("hold {}", fragment.to_ascii_lowercase()));
        self.shared.state().to_hold = Some((fragment.to_ascii_lowercase(), 1));
    }

    /// The same for each such request. One without a reply is soon sent again.
    pub(crate) fn hold_requests(&self, fragment: &str) {
        self.prepare(&format!("hold {}", fragment.to_ascii_lowercase()));
        self.shared.state().to_hold = Some((fragment.to_ascii_lowercase(), usize::MAX));
    }

    #[track_caller]
    pub(crate) fn wait_for_hold(&self) {
        wait_until!(self.shared.state().holding > 0);
    }

    pub(crate) fn let_go(&self) {
        let mut state = self.shared.state();
        state.to_hold = None;
        state.holding = 0;
        self.shared.changed.notify_all();
    }

    /// Waits until there were this many requests since the start.
    #[track_caller]
    pub(crate) fn wait_for_requests(&self, count: usize) {
        let too_few = |state: &mut State| state.requests.len() < count;
        let changed = &self.shared.changed;
        let waited = changed.wait_timeout_while(self.shared.state(), PATIENCE, too_few);
        let seen = waited
            .unwrap_or_else(PoisonError::into_inner)
            .0
            .requests
            .len();
        assert!(seen >= count, "{seen} requests instead of {count}");
    }

    /// The words of each request since the start, including those that were not passed on.
    pub(crate) fn requests(&self) -> Vec<Vec<String>> {
        let requests = self.shared.state().requests.clone();
        requests
            .iter()
            .map(|request| resp::words(request))
            .collect()
    }

    /// How many connections there were since the start.
    pub(crate) fn connections(&self) -> usize {
        self.shared.state().connections
    }

    /// How many round trips there were since the start, including TCP handshakes. Requests that
    /// are sent before the next reply arrives count as one, so use this with [`Mode::Delay`].
    pub(crate) fn round_trips(&self) -> usize {
        self.shared.state().round_trips
    }

    /// When the last request that the client got a reply to was passed on. A lease that the reply
    /// confirms began no earlier.
    pub(crate) fn last_confirmed(&self) -> Option<Tick> {
        self.shared.state().last_confirmed
    }

    fn acceptor(&self) -> MutexGuard<'_, Option<(TcpListener, JoinHandle<()>)>> {
        self.acceptor.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if self.must_faults_fire {
            expect_all_fired(|| self.shared.state().faults.first_unfired());
        }

        self.shared.state().is_closing = true;
        self.let_go();
        self.refuse();
        self.cut();
    }
}
