//! A socket whose reads and writes time out at a deadline.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use socket2::{Domain, SockAddr, Type};

use super::deadline;
use crate::store::redis::error::NetworkError;
use crate::sys::poll;

/// When a host has several addresses, how long to wait for a connection before also trying the next
/// address.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(100);

/// How long a read or write may block.
#[derive(Clone, Copy)]
pub enum Blocking {
    Until(Instant),
    /// A read fails with `WouldBlock` unless data has already arrived. This mode is only for
    /// reading: a write would still block.
    Never,
}

/// A TCP or Unix domain socket.
pub struct Socket {
    inner: socket2::Socket,
    blocking: Blocking,
}

/// The result of [`Socket::connect_to_any`].
#[derive(Default)]
pub struct Race {
    pub winner: Option<(SockAddr, Socket)>,
    pub failures: Vec<(SockAddr, io::Error)>,
    /// How many addresses we didn't get to, because the winner connected first.
    pub untried: usize,
}

impl Socket {
    /// Connects to `address`. The deadline also applies to later reads and writes.
    pub fn connect(address: &SockAddr, deadline: Instant) -> io::Result<Socket> {
        let socket = Socket::unconnected(address, deadline)?;
        let timeout = timeout_until(deadline)?;
        match socket.inner.connect_timeout(address, timeout) {
            Ok(()) => Ok(socket),
            Err(error) if is_timeout(&error) => Err(connect_timeout()),
            Err(error) => Err(error),
        }
    }

    /// Connects to the first of `addresses` that accepts.
    ///
    /// If an address is slow, we start on the next address without giving up on the slow one. Giving
    /// up would make a distant server unreachable, and waiting would let a dead address use up the
    /// time.
    pub fn connect_to_any(addresses: &[SockAddr], deadline: Instant) -> Race {
        let mut race = Race::default();
        if let [address] = addresses {
            match Socket::connect(address, deadline) {
                Ok(socket) => race.winner = Some((address.clone(), socket)),
                Err(error) => race.failures.push((address.clone(), error)),
            }
            return race;
        }

        let mut untried = addresses.iter();
        let mut pending: Vec<(SockAddr, Socket)> = Vec::new();
        while race.winner.is_none() && (untried.len() > 0 || !pending.is_empty()) {
            if let Some(address) = untried.next() {
                match Socket::start_connecting(address, deadline) {
                    Ok(socket) => pending.push((address.clone(), socket)),
                    Err(error) => {
                        race.failures.push((address.clone(), error));
                        continue;
                    }
                }
            }

            let mut timeout = deadline::time_left(deadline);
            if untried.len() > 0 {
                timeout = timeout.min(NEXT_ADDRESS_AFTER);
            }
            let sockets: Vec<_> = pending.iter().map(|(_, socket)| socket.as_fd()).collect();

            if let Some(index) = poll::first_writable(&sockets, timeout) {
                let (address, socket) = pending.remove(index);
                match socket.inner.take_error() {
                    Ok(None) => race.winner = Some((address, socket)),
                    Ok(Some(error)) | Err(error) => race.failures.push((address, error)),
                }
            } else if deadline::has_passed(deadline) {
                for (address, _) in pending.drain(..) {
                    race.failures.push((address, connect_timeout()));
                }
            }
        }

        race.untried = untried.len();
        race
    }

    /// Whether at least `wanted` of the `servers` accept a connection at one of their addresses. All are
    /// tried in parallel, so that a dead server delays nothing.
    pub fn can_reach(wanted: usize, servers: &[Vec<SockAddr>], deadline: Instant) -> bool {
        let mut pending: Vec<(usize, Socket)> = Vec::new();
        for (server, addresses) in servers.iter().enumerate() {
            for address in addresses {
                if let Ok(socket) = Socket::start_connecting(address, deadline) {
                    pending.push((server, socket));
                }
            }
        }

        let mut reached = BTreeSet::new();
        while reached.len() < wanted && !pending.is_empty() && !deadline::has_passed(deadline) {
            let sockets: Vec<_> = pending.iter().map(|(_, socket)| socket.as_fd()).collect();
            if let Some(index) = poll::first_writable(&sockets, deadline::time_left(deadline)) {
                let (server, socket) = pending.swap_remove(index);
                if matches!(socket.inner.take_error(), Ok(None)) {
                    reached.insert(server);
                }
            }
        }
        reached.len() >= wanted
    }

    /// Returns a socket that becomes writable once it has connected or failed.
    fn start_connecting(address: &SockAddr, deadline: Instant) -> io::Result<Socket> {
        let socket = Socket::unconnected(address, deadline)?;

        // The kernel carries on connecting after this call has timed out.
        match socket
            .inner
            .connect_timeout(address, Duration::from_millis(1))
        {
            Err(error) if !is_timeout(&error) => Err(error),
            _ => Ok(socket),
        }
    }

    fn unconnected(address: &SockAddr, deadline: Instant) -> io::Result<Socket> {
        let inner = socket2::Socket::new(address.domain(), Type::STREAM, None)?;
        if address.domain() != Domain::UNIX {
            inner.set_tcp_nodelay(true)?;
        }
        Ok(Socket {
            inner,
            blocking: Blocking::Until(deadline),
        })
    }

    pub fn set_blocking(&mut self, blocking: Blocking) {
        self.blocking = blocking;
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.inner.as_fd()
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // Use poll, because a read timeout isn't portable. On macOS, setting the timeout fails once
        // the peer has closed the connection, so we would lose the peer's last reply.
        match self.blocking {
            Blocking::Until(deadline) => {
                // A signal can interrupt the poll, so keep polling until data arrives or the
                // deadline passes.
                while !poll::is_readable(&self.inner, timeout_until(deadline)?) {}
            }
            Blocking::Never => {
                if !poll::is_readable(&self.inner, Duration::ZERO) {
                    return Err(ErrorKind::WouldBlock.into());
                }
            }
        }
        self.inner.read(buffer)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Blocking::Until(deadline) = self.blocking {
            let timeout = timeout_until(deadline)?;

            // macOS refuses to set an option once the connection has been reset. Carry on in that
            // case, because the write then fails immediately and reports the real problem.
            if let Err(error) = self.inner.set_write_timeout(Some(timeout))
                && error.kind() != ErrorKind::InvalidInput
            {
                return Err(error);
            }
        }
        self.inner.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the timeout for a system call that must finish by `deadline`. Fails if no time is left,
/// because the kernel would treat a zero timeout as "wait forever".
fn timeout_until(deadline: Instant) -> io::Result<Duration> {
    let timeout = deadline::time_left(deadline);
    if timeout < Duration::from_millis(1) {
        return Err(ErrorKind::TimedOut.into());
    }
    Ok(timeout)
}

fn connect_timeout() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, NetworkError::ConnectTimeout)
}

/// Whether a socket operation ran out of time. Linux reports a read or write timeout as EAGAIN.
pub fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock)
}
