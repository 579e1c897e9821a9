//! File operations that the standard library doesn't provide.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::mem::offset_of;
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, symlink};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::stat::{Mode, umask};
use nix::sys::statvfs::{FsFlags, fstatvfs, statvfs};
use nix::unistd::{AccessFlags, access, mkfifo};

use super::{Pid, os};

/// The longest path that a Unix socket can have, without its terminating NUL.
pub const SOCKET_PATH_MAX_BYTES: usize =
    size_of::<libc::sockaddr_un>() - offset_of!(libc::sockaddr_un, sun_path) - 1;

/// Whether a file can have both an flock(2) lock and a record lock. If it can't, then
/// [`lock_byte`] fails for a file that we have locked with flock(2), and
/// [`owner_of_bytes`] reports that lock instead.
pub const HAS_INDEPENDENT_RECORD_LOCKS: bool = os::HAS_INDEPENDENT_RECORD_LOCKS;

/// Whether a thread that is blocked in flock(2) leaves the lock to others while its process is
/// suspended. On macOS, such a thread takes the lock and keeps it until the process is resumed.
pub const SUSPENSION_INTERRUPTS_FLOCK: bool =
    cfg!(all(target_os = "linux", not(feature = "portable")));

/// The errors for an unsupported operation. The last two are equal on Linux, but not on macOS.
const UNSUPPORTED: [Errno; 3] = [Errno::ENOSYS, Errno::EOPNOTSUPP, Errno::ENOTSUP];

/// The reason a file operation failed, in more detail than `io::ErrorKind` provides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The file or directory permissions forbid the operation, or the file system is read-only.
    AccessDenied,
    /// The operation isn't allowed, regardless of the file's permissions (`EPERM`).
    NotPermitted,
    /// The path is invalid, doesn't exist, or refers to the wrong type of file.
    BadPath,
    /// The file system doesn't support the operation.
    Unsupported,
    /// The file is on a network file system, and another client deleted or replaced it while we had
    /// it open.
    Stale,
    /// The operation requires the file to be open for writing.
    NotOpenForWriting,
    Other,
}

impl Problem {
    pub fn of(error: &io::Error) -> Problem {
        match error.raw_os_error().map(Errno::from_raw) {
            Some(Errno::EACCES | Errno::EROFS) => Problem::AccessDenied,
            Some(Errno::EPERM) => Problem::NotPermitted,
            Some(
                Errno::ENOENT
                | Errno::ENOTDIR
                | Errno::EISDIR
                | Errno::ELOOP
                | Errno::ENAMETOOLONG
                | Errno::EILSEQ
                | Errno::EINVAL,
            ) => Problem::BadPath,
            Some(errno) if UNSUPPORTED.contains(&errno) => Problem::Unsupported,
            Some(Errno::ESTALE) => Problem::Stale,
            Some(Errno::EBADF) => Problem::NotOpenForWriting,
            _ => Problem::Other,
        }
    }
}

/// Whether we lack permission to read `path`. Returns `false` if the file doesn't exist.
pub fn is_read_denied(path: &Path) -> bool {
    access(path, AccessFlags::R_OK) == Err(Errno::EACCES)
}

/// Whether we lack permission to write to `path`. Returns `false` if the file doesn't exist.
pub fn is_write_denied(path: &Path) -> bool {
    access(path, AccessFlags::W_OK) == Err(Errno::EACCES)
}

pub fn is_on_read_only_file_system(file: &File) -> io::Result<bool> {
    Ok(fstatvfs(file)?.flags().contains(FsFlags::ST_RDONLY))
}

pub fn is_file_system_full(path: &Path) -> bool {
    // A file system with no size limit reports zero total blocks, so don't mistake it for full.
    statvfs(path).is_ok_and(|usage| usage.blocks() > 0 && usage.blocks_available() == 0)
}

/// How much space is left on the file system of `file`, or `None` if there is no known limit.
#[allow(
    clippy::useless_conversion,
    reason = "the number of blocks has 32 bits on macOS"
)]
pub fn available_bytes(file: &File) -> Option<u64> {
    let usage = fstatvfs(file).ok().filter(|usage| usage.blocks() > 0)?;
    Some(u64::from(usage.blocks_available()).saturating_mul(u64::from(usage.fragment_size())))
}

/// The size of the file system of `file`, or `None` if there is no known limit.
#[allow(
    clippy::useless_conversion,
    reason = "the number of blocks has 32 bits on macOS"
)]
pub fn total_bytes(file: &File) -> Option<u64> {
    let usage = fstatvfs(file).ok().filter(|usage| usage.blocks() > 0)?;
    Some(u64::from(usage.blocks()).saturating_mul(u64::from(usage.fragment_size())))
}

/// Safely opens a file in a directory that other users can write to. Another user may have planted
/// a symlink or a FIFO at `path`, so we don't follow symlinks and don't block on FIFOs.
pub fn open_untrusted(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    options
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path)
}

/// Opens any type of file for appending. If `path` is a FIFO, the call doesn't wait for a reader.
/// If `path` is a terminal, it doesn't become our controlling terminal.
pub fn open_for_appending(path: &Path) -> io::Result<File> {
    File::options()
        .append(true)
        .custom_flags(libc::O_NONBLOCK | libc::O_NOCTTY)
        .open(path)
}

/// Creates a symbolic link at `path` whose target every user can read.
///
/// macOS applies the umask to a new link, and checks the link's permissions in readlink(2). Changing
/// the mode afterwards wouldn't be safe, because another user may have replaced the link by then.
/// The umask belongs to the whole process, so don't call this while another thread is creating a
/// file or starting a command.
pub fn create_readable_symlink(target: &str, path: &Path) -> io::Result<()> {
    let previous_mask = umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let result = symlink(target, path);
    umask(previous_mask);
    result
}

/// The process that holds a POSIX record lock (an fcntl(2) lock).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockOwner {
    Process(Pid),
    /// The owner is outside our container, or the file system doesn't report the owner's PID.
    Unknown,
}

/// Takes a shared POSIX record lock (an fcntl(2) lock) on the byte at `offset` in `file`. The byte
/// doesn't have to exist.
///
/// Unlike an flock(2) lock, a record lock belongs to the process and isn't inherited by children.
/// The kernel releases it when the process exits or closes *any* descriptor for the file.
pub fn lock_byte(file: &File, offset: i64) -> io::Result<()> {
    let lock = record_lock(libc::F_RDLCK as _, offset..offset + 1);
    fcntl(file, FcntlArg::F_SETLK(&lock))?;
    Ok(())
}

/// A shared lock on one byte of a file or a directory, which lasts until this value is dropped or the
/// process exits.
///
/// This is an open file description lock, so unlike [`lock_byte`] it survives the closing of other
/// descriptors for the file, and [`owner_of_bytes`] reports it even to our own process.
#[derive(Debug)]
pub struct ByteLock {
    file: File,
    offset: i64,
}

impl ByteLock {
    pub fn new(file: File, offset: i64) -> io::Result<ByteLock> {
        set_description_lock(&file, record_lock(libc::F_RDLCK as _, offset..offset + 1))?;
        Ok(ByteLock { file, offset })
    }
}

impl Drop for ByteLock {
    fn drop(&mut self) {
        // Closing the file isn't enough, because a child shares the lock until it calls exec.
        let unlock = record_lock(libc::F_UNLCK as _, self.offset..self.offset + 1);
        let _ = set_description_lock(&self.file, unlock);
    }
}

#[cfg(any(target_os = "linux", target_os = "macos"))]
fn set_description_lock(file: &File, lock: libc::flock) -> io::Result<()> {
    use std::os::fd::AsRawFd;

    // SAFETY: `F_OFD_SETLK` only reads the `flock` that it is given. nix offers it for Linux alone.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const lock) };
    Errno::result(result)?;
    Ok(())
}

/// The BSDs have no open file description locks.
#[cfg(not(any(target_os = "linux", target_os = "macos")))]
fn set_description_lock(_file: &File, _lock: libc::flock) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns the owner of a record lock on one of these bytes, if there is one. The locks that this
/// process has taken with [`lock_byte`] don't count.
pub fn owner_of_bytes(file: &File, offsets: Range<i64>) -> io::Result<Option<LockOwner>> {
    let mut lock = record_lock(libc::F_WRLCK as _, offsets);
    fcntl(file, FcntlArg::F_GETLK(&mut lock))?;

    if lock.l_type == libc::F_UNLCK as libc::c_short {
        return Ok(None);
    }
    let owner = Pid::new(lock.l_pid).map_or(LockOwner::Unknown, LockOwner::Process);
    Ok(Some(owner))
}

fn record_lock(lock_type: libc::c_short, offsets: Range<i64>) -> libc::flock {
    libc::flock {
        l_type: lock_type,
        l_whence: libc::SEEK_SET as _,
        l_start: offsets.start as _,
        l_len: (offsets.end - offsets.start) as _,
        l_pid: 0,
    }
}

/// Returns a process that has locked `file` with flock(2). Only Linux reveals that, and only for
/// processes that are visible in this container.
pub fn owner_of_flock(file: &File) -> Option<Pid> {
    let inode = file.metadata().ok()?.ino();
    let locks = fs::read_to_string("/proc/locks").ok()?;

    // A line looks like `1: FLOCK ADVISORY WRITE 4121 fe:01:5678 0 EOF`. Compare only the inode
    // number, because btrfs and overlayfs report a different device here than in stat(2).
    let suffix = format!(":{inode}");
    locks.lines().find_map(
        |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, "FLOCK", _, _, pid, id, ..] if id.ends_with(&suffix) => {
                Pid::new(pid.parse::<i32>().ok()?)
            }
            _ => None,
        },
    )
}

/// Creates a named pipe (FIFO) that only this user can open.
pub fn create_named_pipe(path: &Path) -> io::Result<()> {
    Ok(mkfifo(path, Mode::S_IRUSR | Mode::S_IWUSR)?)
}

/// Fails if opening `path` for writing would, or creating it if it is missing. This opens nothing.
pub fn check_writable(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Err(Errno::EISDIR.into());
    }

    let checked = match access(path, AccessFlags::W_OK) {
        Err(Errno::ENOENT) => {
            let directory = path.parent().filter(|parent| *parent != Path::new(""));
            access(directory.unwrap_or(Path::new(".")), AccessFlags::W_OK)
        }
        checked => checked,
    };
    Ok(checked?)
}
