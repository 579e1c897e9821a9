//! Passes file descriptors between processes, and discards descriptors inherited across a fork.

use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use nix::{cmsg_space, libc, unistd};

/// The maximum number of file descriptors that one message can carry.
const MAX_PER_MESSAGE: usize = 4;

/// If we can't list /dev/fd, we assume that all open file descriptors are below this limit.
const USUAL_LIMIT: RawFd = 1024;

/// Sends `bytes` over a Unix socket, along with copies of `fds`. Returns the number of bytes sent.
pub fn send(socket: &File, bytes: &[u8], fds: &[BorrowedFd<'_>]) -> io::Result<usize> {
    let fds: Vec<_> = fds.iter().map(AsRawFd::as_raw_fd).collect();
    let control = [ControlMessage::ScmRights(&fds)];

    let bytes = [IoSlice::new(bytes)];
    let flags = MsgFlags::empty();
    Ok(sendmsg::<()>(
        socket.as_raw_fd(),
        &bytes,
        &control,
        flags,
        None,
    )?)
}

/// Receives a message sent with [`send`]. Returns the number of bytes read into `buffer`, and the
/// file descriptors that came with them.
pub fn receive(socket: &File, buffer: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut buffers = [IoSliceMut::new(buffer)];
    let mut control = cmsg_space!([RawFd; MAX_PER_MESSAGE]);
    let flags = MsgFlags::empty();
    let message = recvmsg::<()>(socket.as_raw_fd(), &mut buffers, Some(&mut control), flags)?;

    let mut fds = Vec::new();
    for control_message in message.cmsgs()? {
        let ControlMessageOwned::ScmRights(numbers) = control_message else {
            continue;
        };
        for number in numbers {
            // SAFETY: the kernel just created this descriptor for us, so nothing else owns it.
            let fd = unsafe { OwnedFd::from_raw_fd(number) };
            fcntl(&fd, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
            fds.push(fd);
        }
    }
    Ok((message.bytes, fds))
}

/// Duplicates the file descriptor `number`. Fails if that descriptor isn't open. The copy is numbered
/// 3 or higher, so it never takes the place of a closed standard stream.
pub fn duplicate(number: RawFd) -> io::Result<File> {
    // SAFETY: the call only creates a new descriptor, and fails harmlessly if `number` isn't open.
    let copy = Errno::result(unsafe { libc::fcntl(number, libc::F_DUPFD_CLOEXEC, 3) })?;
    // SAFETY: the descriptor is new, so nothing else owns it.
    Ok(unsafe { File::from_raw_fd(copy) })
}

/// Whether two file descriptors refer to the same file or pipe.
pub fn is_same_file(a: impl AsFd, b: impl AsFd) -> bool {
    let identity = |fd: BorrowedFd<'_>| {
        let metadata = duplicate(fd.as_raw_fd()).ok()?.metadata().ok()?;
        Some((metadata.dev(), metadata.ino()))
    };
    identity(a.as_fd()).is_some_and(|a| Some(a) == identity(b.as_fd()))
}

/// Whether `fd` looks like the result of a shell's `>FILE`: an empty regular file that isn't open for
/// appending.
pub fn is_truncated_file(fd: impl AsFd) -> io::Result<bool> {
    let flags = OFlag::from_bits_retain(fcntl(&fd, FcntlArg::F_GETFL)?);
    let metadata = duplicate(fd.as_fd().as_raw_fd())?.metadata()?;
    Ok(metadata.is_file() && metadata.len() == 0 && !flags.contains(OFlag::O_APPEND))
}

pub fn redirect_stdin(file: &File) -> io::Result<()> {
    Ok(unistd::dup2_stdin(file)?)
}

pub fn redirect_stdout(file: &File) -> io::Result<()> {
    Ok(unistd::dup2_stdout(file)?)
}

pub fn redirect_stderr(file: &File) -> io::Result<()> {
    Ok(unistd::dup2_stderr(file)?)
}

/// Discards every open file, pipe and socket except those in `kept`. A forked child calls this
/// because its inherited descriptors would otherwise keep other processes waiting for EOF on a
/// pipe, or for a file lock.
///
/// We can't simply close the descriptors, because the Rust values that own them may still exist.
/// Instead we redirect them to an empty pipe, which looks the same to other processes.
pub fn discard_all_except(kept: &[BorrowedFd<'_>]) -> io::Result<()> {
    discard(kept, |_| true)
}

/// Like [`discard_all_except`], but also keeps the descriptors that tasklock inherited from its
/// caller. Unlike those that tasklock opened, they don't have the close-on-exec flag.
pub fn discard_own_except(kept: &[BorrowedFd<'_>]) -> io::Result<()> {
    discard(kept, |flags| flags & libc::FD_CLOEXEC != 0)
}

fn discard(kept: &[BorrowedFd<'_>], has_matching_flags: impl Fn(i32) -> bool) -> io::Result<()> {
    let numbers = open_numbers();

    // A pipe works in a chroot without /dev/null, but takes two free descriptors instead of one.
    let nothing: OwnedFd = match io::pipe() {
        Ok((empty_pipe, _)) => empty_pipe.into(),
        Err(_) => File::open("/dev/null")?.into(),
    };

    for number in numbers {
        let is_kept = kept.iter().any(|fd| fd.as_raw_fd() == number);
        if is_kept || number == nothing.as_raw_fd() {
            continue;
        }

        if let Some(flags) = flags_of(number)
            && has_matching_flags(flags)
        {
            // SAFETY: dup2(2) leaves `number` open, so it stays valid for whichever value owns it.
            // `F_SETFD` only restores the close-on-exec flag, which dup2 has cleared.
            unsafe {
                libc::dup2(nothing.as_raw_fd(), number);
                libc::fcntl(number, libc::F_SETFD, flags);
            }
        }
    }
    Ok(())
}

/// Lists the file descriptors that might be open. The list can include closed descriptors.
fn open_numbers() -> Vec<RawFd> {
    let Ok(entries) = fs::read_dir("/dev/fd") else {
        return (0..USUAL_LIMIT).collect();
    };
    let names = entries.flatten().map(|entry| entry.file_name());
    names
        .filter_map(|name| name.to_str()?.parse().ok())
        .collect()
}

/// Returns the flags of a file descriptor, or `None` if it isn't open.
fn flags_of(number: RawFd) -> Option<i32> {
    // SAFETY: `F_GETFD` only reads the descriptor's flags, and fails if `number` isn't open.
    Errno::result(unsafe { libc::fcntl(number, libc::F_GETFD) }).ok()
}
