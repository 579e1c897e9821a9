//! Waits for file descriptors to become ready, using poll(2).

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::socket_pair;

/// Waits until one of `fds` is readable, and returns its index. A descriptor that is at EOF or has
/// an error counts as readable, because reading from it wouldn't block.
///
/// Returns `None` if the timeout expires or a signal handler interrupts the wait. If `timeout` is
/// `None`, the wait never times out.
pub fn first_readable(
    fds: &[BorrowedFd<'_>],
    timeout: Option<Duration>,
) -> io::Result<Option<usize>> {
    let mut fds: Vec<_> = fds
        .iter()
        .map(|&fd| PollFd::new(fd, PollFlags::POLLIN))
        .collect();

    match poll(&mut fds, timeout.map_or(PollTimeout::NONE, rounded_up)) {
        Ok(_) => Ok(fds.iter().position(|fd| fd.any().unwrap_or(true))),
        Err(Errno::EINTR) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Waits up to `timeout` until one of `fds` is writable or has an error, and returns its index.
pub fn first_writable(fds: &[BorrowedFd<'_>], timeout: Duration) -> Option<usize> {
    let mut fds: Vec<_> = fds
        .iter()
        .map(|&fd| PollFd::new(fd, PollFlags::POLLOUT))
        .collect();

    poll(&mut fds, rounded_up(timeout)).ok()?;
    fds.iter().position(|fd| fd.any().unwrap_or(true))
}

/// Waits up to `timeout` for `fd` to become readable, and returns whether it did.
pub fn is_readable(fd: impl AsFd, timeout: Duration) -> bool {
    matches!(first_readable(&[fd.as_fd()], Some(timeout)), Ok(Some(_)))
}

/// Whether a small write to `fd` would succeed right now without blocking.
pub fn is_writable(fd: impl AsFd) -> bool {
    let mut fds = [PollFd::new(fd.as_fd(), PollFlags::POLLOUT)];
    if poll(&mut fds, PollTimeout::ZERO).is_err() {
        return false;
    }

    // macOS can't poll some devices, such as /dev/tty, and reports them as invalid. Assume that
    // they are writable, because otherwise we would never write to them.
    matches!(
        fds[0].revents(),
        Some(PollFlags::POLLOUT | PollFlags::POLLNVAL)
    )
}

/// Writes all of `bytes` to `writer`, waiting for room if necessary. Unlike `Write::write_all`, this
/// also works if another process that shares the file has made it non-blocking, as Node.js does.
pub fn write_all(mut writer: impl Write + AsFd, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match writer.write(bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => bytes = &bytes[written..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let mut fds = [PollFd::new(writer.as_fd(), PollFlags::POLLOUT)];
                match poll(&mut fds, PollTimeout::NONE) {
                    Ok(_) | Err(Errno::EINTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Converts `timeout` to the whole milliseconds that poll(2) takes. We round up, because otherwise
/// poll would return just before the deadline and the caller would busy-loop until then.
fn rounded_up(timeout: Duration) -> PollTimeout {
    let millis = timeout.as_micros().div_ceil(1000);
    PollTimeout::try_from(millis).unwrap_or(PollTimeout::MAX)
}

/// Lets one thread wake up another thread that is blocked in poll(2).
#[derive(Debug)]
pub struct Wakeup {
    reader: File,
    writer: File,
}

impl Wakeup {
    pub fn new() -> io::Result<Wakeup> {
        let (reader, writer) = socket_pair::nonblocking()?;
        Ok(Wakeup { reader, writer })
    }

    /// Wakes up the polling thread by making this `Wakeup`'s descriptor readable.
    pub fn notify(&self) {
        // The write fails only if the socket buffer is full. In that case the descriptor is already
        // readable, so we can ignore the error.
        let _ = (&self.writer).write(&[1]);
    }

    /// Consumes pending notifications without blocking, and returns whether there were any. If more
    /// than 64 are pending, the rest cause a harmless extra wakeup.
    pub fn take(&self) -> bool {
        (&self.reader).read(&mut [0; 64]).is_ok()
    }
}

impl AsFd for Wakeup {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.reader.as_fd()
    }
}
