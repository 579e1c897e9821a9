//! Typed messages between tasklock and its helper processes.
//!
//! Messages are sent over a Unix socket as length-prefixed JSON, and can carry file descriptors.

use std::io::{self, Read, Write};
use std::marker::PhantomData;
use std::net::Shutdown;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use socket2::SockRef;

use crate::sys::{descriptor, poll};

/// One end of a connection. It sends messages of type `Out`, and receives messages of type `In`.
#[derive(Debug)]
pub struct Channel<Out, In> {
    socket: UnixStream,
    messages: PhantomData<fn(Out) -> In>,
}

/// The process at the other end of the channel exited or was killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disconnected;

pub fn pair<A, B>() -> io::Result<(Channel<A, B>, Channel<B, A>)> {
    let (first, second) = UnixStream::pair()?;
    Ok((Channel::new(first), Channel::new(second)))
}

impl<Out, In> Channel<Out, In> {
    fn new(socket: UnixStream) -> Self {
        Channel {
            socket,
            messages: PhantomData,
        }
    }
}

impl<Out: Serialize, In: DeserializeOwned> Channel<Out, In> {
    pub fn send(&self, message: &Out) -> Result<(), Disconnected> {
        self.send_with_fds(message, &[])
    }

    /// Sends a message along with `fds`. The receiving process gets its own copies of the
    /// descriptors.
    pub fn send_with_fds(&self, message: &Out, fds: &[BorrowedFd<'_>]) -> Result<(), Disconnected> {
        self.write(message, fds).map_err(|_| Disconnected)
    }

    /// Blocks until a message arrives.
    pub fn receive(&self) -> Result<In, Disconnected> {
        self.receive_with_fds().map(|(message, _)| message)
    }

    pub fn receive_with_fds(&self) -> Result<(In, Vec<OwnedFd>), Disconnected> {
        self.read().map_err(|_| Disconnected)
    }

    /// Returns `None` if no message has arrived.
    pub fn try_receive(&self) -> Result<Option<In>, Disconnected> {
        if !poll::is_readable(&self.socket, Duration::ZERO) {
            return Ok(None);
        }
        self.receive().map(Some)
    }

    /// Lets about `bytes` of messages wait for the other process before [`Channel::send`] blocks.
    pub fn set_capacity(&self, bytes: usize) -> io::Result<()> {
        SockRef::from(&self.socket).set_send_buffer_size(bytes)
    }

    /// Makes the other process see EOF, as if this one had exited.
    pub fn hang_up(&self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    fn write(&self, message: &Out, fds: &[BorrowedFd<'_>]) -> io::Result<()> {
        let body = serde_json::to_vec(message)?;
        let frame = [&body.len().to_ne_bytes()[..], &body].concat();

        let sent = descriptor::send(&self.socket, &frame, fds)?;
        (&self.socket).write_all(&frame[sent..])
    }

    fn read(&self) -> io::Result<(In, Vec<OwnedFd>)> {
        let mut length = [0; size_of::<usize>()];
        let (received, fds) = descriptor::receive(&self.socket, &mut length)?;
        (&self.socket).read_exact(&mut length[received..])?;

        let mut body = vec![0; usize::from_ne_bytes(length)];
        (&self.socket).read_exact(&mut body)?;
        Ok((serde_json::from_slice(&body)?, fds))
    }
}

/// The descriptor is readable when a message has arrived or the other process is gone.
impl<Out, In> AsFd for Channel<Out, In> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
