//! Connects our own processes and threads.
//!
//! A sandbox without a network refuses sendto(2) and recvfrom(2) even on a socket pair, and those are
//! the calls behind `UnixStream`. So each end is a `File`, which uses read(2) and write(2). Writing to
//! a closed end doesn't kill us, because Rust programs ignore SIGPIPE.
//!
//! Pipes would do for messages in one direction, but Linux shrinks all new pipes of a user who has more
//! than about a thousand, as someone with a crowd of waiting runs would.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;

use nix::fcntl::{FcntlArg, OFlag, fcntl};

pub fn blocking() -> io::Result<(File, File)> {
    let (first, second) = UnixStream::pair()?;
    Ok((OwnedFd::from(first).into(), OwnedFd::from(second).into()))
}

pub fn nonblocking() -> io::Result<(File, File)> {
    let (first, second) = blocking()?;
    set_nonblocking(&first)?;
    set_nonblocking(&second)?;
    Ok((first, second))
}

pub(super) fn set_nonblocking(end: impl AsFd) -> io::Result<()> {
    fcntl(end, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    Ok(())
}
