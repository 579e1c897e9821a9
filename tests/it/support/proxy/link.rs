//! The connections of a proxy, and what happens to each request and each reply.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use sha1_smol::Sha1;
use tasklock::sys::Tick;

use super::{Loss, Mode};
use crate::support::faults::Faults;
use crate::support::{resp, wait_until};

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) mode: Mode,
    pub(super) faults: Faults,
    /// The proxy's own replies, by command name in upper case.
    pub(super) answers: HashMap<String, String>,
    pub(super) is_closing: bool,
    pub(super) to_lose: Option<(String, Loss)>,
    pub(super) lost: usize,
    /// A fragment, and how many requests with it to hold.
    pub(super) to_hold: Option<(String, usize)>,
    pub(super) holding: usize,
    pub(super) links: Vec<Weak<Link>>,
    pub(super) connections: usize,
    pub(super) round_trips: usize,
    pub(super) requests: Vec<Vec<u8>>,
    pub(super) last_confirmed: Option<Tick>,
}

impl State {
    /// Records that the current mode has affected a message.
    fn fire_mode(&mut self) {
        self.faults.fire(&format!("{:?}", self.mode));
    }

    fn own_answer(&mut self, request: &[u8]) -> Option<&String> {
        if self.answers.is_empty() {
            return None;
        }
        let command = resp::words(request).first()?.to_ascii_uppercase();
        let answer = self.answers.get(&command)?;
        self.faults.fire(&format!("answer {command}"));
        Some(answer)
    }
}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) servers: Mutex<Vec<SocketAddr>>,
    pub(super) state: Mutex<State>,
    pub(super) changed: Condvar,
}

/// The connection of a client, and the one to the server for it.
#[derive(Debug)]
pub(super) struct Link {
    client: TcpStream,
    server: TcpStream,
    /// For each reply that is expected: whether it will be lost, and when its request was passed on.
    expected: Mutex<VecDeque<(Option<Loss>, Tick)>>,
    is_forgotten: AtomicBool,
    /// The client has sent something since it last got a reply.
    is_in_round_trip: AtomicBool,
    /// The client has gone, and all of its requests were handled.
    is_drained: AtomicBool,
}

impl Link {
    pub(super) fn forget(&self) {
        self.is_forgotten.store(true, Ordering::Relaxed);
    }

    pub(super) fn close(&self) {
        for stream in [&self.client, &self.server] {
            let _ = stream.shutdown(Shutdown::Both); // may be closed already
        }
    }

    /// Whether the client has gone, but its last request may still be on the way.
    fn is_draining(&self) -> bool {
        is_closed_by_peer(&self.client) && !self.is_drained.load(Ordering::Relaxed)
    }

    fn expected(&self) -> MutexGuard<'_, VecDeque<(Option<Loss>, Tick)>> {
        self.expected.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the peer has closed the connection, even if there is still data to read.
#[cfg(target_os = "linux")]
fn is_closed_by_peer(stream: &TcpStream) -> bool {
    let closed = PollFlags::from_bits_retain(nix::libc::POLLRDHUP);
    poll(
        &mut [PollFd::new(stream.as_fd(), closed)],
        PollTimeout::ZERO,
    ) == Ok(1)
}

/// macOS has no `POLLRDHUP`, but reports `POLLHUP` as soon as the peer has stopped sending.
#[cfg(not(target_os = "linux"))]
fn is_closed_by_peer(stream: &TcpStream) -> bool {
    let mut watched = [PollFd::new(stream.as_fd(), PollFlags::POLLIN)];
    let _ = poll(&mut watched, PollTimeout::ZERO);
    let events = watched[0].revents();
    events.is_some_and(|events| events.contains(PollFlags::POLLHUP))
}

/// A run repeats some requests with the text of their script, and not with its digest.
fn digest_of(request: &[u8]) -> Option<String> {
    match &resp::words(request)[..] {
        [command, script, ..] if command == "EVAL" => {
            Some(Sha1::from(script.as_bytes()).digest().to_string())
        }
        _ => None,
    }
}

impl Shared {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn serve(self: &Arc<Self>, listener: &TcpListener) {
        for client in listener.incoming().map_while(Result::ok) {
            // A run soon repeats a request on a new connection. On a busy machine, the first copy could otherwise
            // arrive much later, for example after the test has deleted the lock.
            wait_until!({
                let state = self.state();
                state.holding > 0
                    || !state
                        .links
                        .iter()
                        .filter_map(Weak::upgrade)
                        .any(|it| it.is_draining())
            });
            // If the server is down, the client's connection is closed.
            let server = {
                let mut servers = self.servers.lock().unwrap();
                servers.rotate_left(1);
                servers[0]
            };
            if let Ok(server) = TcpStream::connect(server) {
                self.link(client, server);
            }
        }
    }

    fn link(self: &Arc<Self>, client: TcpStream, server: TcpStream) {
        for stream in [&client, &server] {
            // On macOS, this fails if the peer has already reset the connection.
            let _ = stream.set_nodelay(true);
        }
        let link = Arc::new(Link {
            client,
            server,
            expected: Mutex::default(),
            is_forgotten: AtomicBool::new(false),
            is_in_round_trip: AtomicBool::new(false),
            is_drained: AtomicBool::new(false),
        });
        let mut state = self.state();
        state.connections += 1;
        state.round_trips += 1; // the TCP handshake
        state.links.retain(|link| link.strong_count() > 0);
        state.links.push(Arc::downgrade(&link));
        drop(state);
        let (shared, other) = (Arc::clone(self), Arc::clone(&link));
        thread::spawn(move || {
            let _ = messages(&link.client, |request| shared.request(&link, request));
            link.is_drained.store(true, Ordering::Relaxed);
            let _ = link.server.shutdown(Shutdown::Write);
        });
        let shared = Arc::clone(self);
        thread::spawn(move || {
            let _ = messages(&other.server, |reply| shared.reply(&other, reply));
            let _ = other.client.shutdown(Shutdown::Both);
        });
    }

    fn request(&self, link: &Link, request: &[u8]) -> io::Result<()> {
        let text = String::from_utf8_lossy(request).to_ascii_lowercase();
        let mut state = self.state();
        state.requests.push(request.to_vec());
        if !link.is_in_round_trip.swap(true, Ordering::Relaxed) {
            state.round_trips += 1;
        }
        self.changed.notify_all();
        if link.is_forgotten.load(Ordering::Relaxed) {
            state.faults.fire("forget");
            return Ok(());
        }
        if state.mode == Mode::BlackHole {
            state.fire_mode();
            return Ok(());
        }
        if let Some(reply) = state.own_answer(request) {
            return (&link.client).write_all(reply.as_bytes());
        }
        let is_refused = match state.mode {
            Mode::OnlyScripts => !text.contains("\r\neval"),
            Mode::NoScripts => text.contains("\r\neval"),
            _ => false,
        };
        if is_refused {
            state.fire_mode();
            link.close();
            return Ok(());
        }
        let loss = state
            .to_lose
            .take_if(|(fragment, _)| text.contains(&*fragment));
        if let Some((fragment, _)) = &loss {
            state.faults.fire(&format!("lose the reply to {fragment}"));
        }
        link.expected()
            .push_back((loss.map(|(_, how)| how), Tick::now()));
        if let Some((fragment, left)) = &mut state.to_hold
            && *left > 0
            && (text.contains(&*fragment) || digest_of(request).as_ref() == Some(fragment))
        {
            *left -= 1;
            let fault = format!("hold {fragment}");
            state.faults.fire(&fault);
            state.holding += 1;
            let is_held = |state: &mut State| state.holding > 0;
            let wait = self.changed.wait_while(state, is_held);
            state = wait.unwrap_or_else(PoisonError::into_inner);
        }
        let mode = state.mode;
        drop(state);
        if mode == Mode::OldProtocol && text.contains("\r\nhello\r\n") {
            self.state().fire_mode();
            return (&link.server).write_all(b"*2\r\n$5\r\nHELLO\r\n$1\r\n2\r\n");
        }
        (&link.server).write_all(request)
    }

    fn reply(&self, link: &Link, reply: &[u8]) -> io::Result<()> {
        // Messages of a subscription are no replies.
        let expected = link.expected().pop_front();
        if link.is_forgotten.load(Ordering::Relaxed) {
            self.state().faults.fire("forget");
            return Ok(());
        }
        let mut state = self.state();
        if let Some((Some(loss), _)) = expected {
            state.lost += 1;
            if loss == Loss::Cut {
                let _ = link.client.shutdown(Shutdown::Both);
            }
            return Ok(());
        }
        if let Mode::Delay(time) = state.mode {
            state.fire_mode();
            let is_open = |state: &mut State| !state.is_closing;
            let wait = self.changed.wait_timeout_while(state, time, is_open);
            state = wait.unwrap_or_else(PoisonError::into_inner).0;
        }
        if matches!(state.mode, Mode::BlackHole | Mode::SwallowReplies) {
            state.fire_mode();
            return Ok(());
        }
        if state.mode == Mode::OnlyMessages && reply.windows(9).any(|word| word == b"subscribe") {
            state.fire_mode();
            link.forget();
        }
        // The reply to a request that the client has repeated may come last.
        state.last_confirmed = expected.map(|(_, sent)| sent).max(state.last_confirmed);
        link.is_in_round_trip.store(false, Ordering::Relaxed);
        drop(state);
        (&link.client).write_all(reply)
    }
}

/// Calls `each` with every message of a stream.
fn messages(
    mut stream: &TcpStream,
    mut each: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    /// The first bytes of messages without TLS. A TLS record begins with 20 to 23.
    const PLAIN: &[u8] = b"*$+-:_,#!=(%~>|";
    let mut buffer = Vec::new();
    let mut chunk = [0; 4096];
    let mut is_plain = None;
    loop {
        let length = stream.read(&mut chunk)?;
        if length == 0 {
            return Ok(());
        }
        buffer.extend_from_slice(&chunk[..length]);
        if !*is_plain.get_or_insert_with(|| PLAIN.contains(&buffer[0])) {
            each(&std::mem::take(&mut buffer))?;
            continue;
        }
        while let Some(length) = resp::message_length(&buffer) {
            let message: Vec<u8> = buffer.drain(..length).collect();
            each(&message)?;
        }
    }
}
