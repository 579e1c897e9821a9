//! Typed messages between tasklock and its helper processes.
//!
//! Messages are sent over a Unix socket as length-prefixed JSON, and can carry file descriptors. Only
//! those that do need sendmsg(2) and recvmsg(2), which a sandbox may refuse.

use std::fs::File;
use std::io::{self, Read, Write};
use std::marker::PhantomData;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use socket2::SockRef;

use crate::sys::{descriptor, poll, socket_pair};

/// One end of a connection. It sends messages of type `Out`, and receives messages of type `In`.
#[derive(Debug)]
pub struct Channel<Out, In> {
    socket: File,
    messages: PhantomData<fn(Out) -> In>,
}

/// The process at the other end of the channel exited or was killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disconnected;

pub fn pair<A, B>() -> io::Result<(Channel<A, B>, Channel<B, A>)> {
    let (first, second) = socket_pair::blocking()?;
    Ok((Channel::new(first), Channel::new(second)))
}

impl<Out, In> Channel<Out, In> {
    fn new(socket: File) -> Self {
        Channel {
            socket,
            messages: PhantomData,
        }
    }
}

impl<Out: Serialize, In: DeserializeOwned> Channel<Out, In> {
    pub fn send(&self, message: &Out) -> Result<(), Disconnected> {
        let sent = frame(message).and_then(|frame| (&self.socket).write_all(&frame));
        sent.map_err(|_| Disconnected)
    }

    /// Sends a message along with `fds`. The receiving process gets its own copies of the
    /// descriptors.
    pub fn send_with_fds(&self, message: &Out, fds: &[BorrowedFd<'_>]) -> io::Result<()> {
        let frame = frame(message)?;
        let sent = descriptor::send(&self.socket, &frame, fds)?;
        (&self.socket).write_all(&frame[sent..])
    }

    /// Blocks until a message arrives.
    pub fn receive(&self) -> Result<In, Disconnected> {
        read_frame(&self.socket).map_err(|_| Disconnected)
    }

    pub fn receive_with_fds(&self) -> io::Result<(In, Vec<OwnedFd>)> {
        // The descriptors come with the first byte of the message.
        let mut first_byte = [0];
        let (received, fds) = descriptor::receive(&self.socket, &mut first_byte)?;
        let message = read_frame(first_byte[..received].chain(&self.socket))?;
        Ok((message, fds))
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
}

fn frame(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let body = serde_json::to_vec(message)?;
    Ok([&body.len().to_ne_bytes()[..], &body].concat())
}

fn read_frame<Message: DeserializeOwned>(mut reader: impl Read) -> io::Result<Message> {
    let mut length = [0; size_of::<usize>()];
    reader.read_exact(&mut length)?;

    let mut body = vec![0; usize::from_ne_bytes(length)];
    reader.read_exact(&mut body)?;
    Ok(serde_json::from_slice(&body)?)
}

/// The descriptor is readable when a message has arrived or the other process is gone.
impl<Out, In> AsFd for Channel<Out, In> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
