//! Reads the files that settings refer to, such as configuration files and certificates.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::trust::{Opened, Weaknesses, is_in_private_directory};
use crate::model::Failure;
use crate::sys::mailbox::Mailbox;
use crate::sys::{self, Tick, poll, user};
use crate::text::printable;

/// The default of `--store-timeout`, which also limits the wait for a FIFO's writer.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// The size limit for a file, which is far more than any configuration or CA bundle needs.
const MAX_BYTES: u64 = 1 << 20;

/// How long a FIFO's writer may take to finish, as a multiple of the timeout. With the default
/// timeout, the writer has a minute, which is enough to prompt for a password.
const WRITER_TIMEOUT_FACTOR: u32 = 12;

/// The directories in which each entry names one of our open file descriptors.
const DESCRIPTOR_DIRECTORIES: [&str; 2] = ["/dev/fd", "/proc/self/fd"];

const WORLD_READABLE: u32 = 0o004;

/// The content of a file, or `None` if the file doesn't exist.
type ReadResult = Result<Option<Input>, ReadError>;

/// A file that exists but couldn't be read. It holds only text so that it can be cached and cloned.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot read {path}: {reason}")]
pub struct ReadError {
    path: String,
    reason: String,
}

impl ReadError {
    pub(super) fn new(path: &Path, error: &io::Error) -> ReadError {
        ReadError {
            path: printable::path(path),
            reason: printable::io_error(error) + &printable::tilde_hint(path),
        }
    }

    pub(super) fn reason(&self) -> &str {
        &self.reason
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Failure {
        Failure::config(error.to_string())
    }
}

/// The content of a file.
#[derive(Clone)]
pub struct Input {
    bytes: Vec<u8>,
    pub exposure: Exposure,
    /// Whether the content came from a pipe or a file descriptor, and so can't be read a second time.
    pub is_stream: bool,
    /// What lets other users change the file.
    pub(super) weaknesses: Weaknesses,
}

impl Input {
    /// The content as text, or `None` if it is neither UTF-8, nor UTF-16 with a byte order mark.
    pub fn text(&self) -> Option<String> {
        let (text, _encoding, has_errors) = encoding_rs::UTF_8.decode(&self.bytes);
        (!has_errors).then(|| text.replace("\r\n", "\n"))
    }

    /// Like [`Input::text`], but with U+FFFD in place of invalid bytes.
    pub fn lossy_text(&self) -> String {
        encoding_rs::UTF_8
            .decode(&self.bytes)
            .0
            .replace("\r\n", "\n")
    }
}

/// Whether other users can read a file, and who could change that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    Private,
    /// Everyone can read the file, and it belongs to the user who runs tasklock.
    PublicAndOurs,
    /// Everyone can read the file, but it belongs to another user, such as a sidecar container's.
    PublicAndForeign,
}

/// Reads each file only once, and remembers the result. Clones share what has been read.
///
/// Several settings may name the same file, but a pipe, as in `--config <(…)`, is empty once it has
/// been read.
#[derive(Clone)]
pub struct Reader {
    /// How long to wait for a writer if a file is a FIFO.
    timeout: Duration,
    results: Arc<Mutex<BTreeMap<PathBuf, ReadResult>>>,
}

impl Reader {
    pub(super) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Returns the content of a file, or `None` if it doesn't exist.
    pub(super) fn read(&self, path: &Path) -> ReadResult {
        if let Some(result) = self.results().get(path) {
            return result.clone();
        }

        let result = match open_and_read(path, self.timeout) {
            Ok(input) => Ok(Some(input)),
            Err(error) => match error.kind() {
                ErrorKind::NotFound | ErrorKind::NotADirectory => Ok(None),
                _ => Err(ReadError::new(path, &error)),
            },
        };
        self.results().insert(path.to_owned(), result.clone());
        result
    }

    /// A separate reader that sees changes to files. It remembers only the streams, because they
    /// can't be read again.
    pub(super) fn without_regular_files(&self) -> Reader {
        let mut results = self.results().clone();
        results.retain(|_, result| matches!(result, Ok(Some(input)) if input.is_stream));
        Reader {
            timeout: self.timeout,
            results: Arc::new(Mutex::new(results)),
        }
    }

    fn results(&self) -> MutexGuard<'_, BTreeMap<PathBuf, ReadResult>> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for Reader {
    fn default() -> Reader {
        Reader {
            timeout: DEFAULT_TIMEOUT,
            results: Arc::default(),
        }
    }
}

/// Leaves out the files' content, which may include passwords and keys.
impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}

fn open_and_read(path: &Path, timeout: Duration) -> io::Result<Input> {
    let path = path.to_owned();
    if !path.metadata()?.file_type().is_fifo() {
        return read_file(&File::open(&path)?, &path);
    }

    // Opening a FIFO blocks until it has a writer, and reading blocks until that writer is done.
    let fifo = path.clone();
    let no_writer = "no program has opened it for writing";
    let file = with_timeout(timeout, no_writer, move || File::open(fifo))?;

    let limit = timeout.saturating_mul(WRITER_TIMEOUT_FACTOR);
    let slow_writer = "the program writing to it has not finished";
    with_timeout(limit, slow_writer, move || read_file(&file, &path))
}

fn read_file(file: &File, path: &Path) -> io::Result<Input> {
    let mut bytes = Vec::new();
    file.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }

    let metadata = file.metadata()?;
    let is_descriptor = names_descriptor(path);

    let opened = if is_descriptor {
        Opened::ByDescriptor
    } else {
        Opened::ByPath
    };

    Ok(Input {
        bytes,
        weaknesses: Weaknesses::of(file, &metadata, path, opened),
        exposure: exposure(file, &metadata, path)?,
        is_stream: is_descriptor || !metadata.is_file(),
    })
}

/// Whether `path` names an open file descriptor. Such a path can't be read again, because the
/// descriptor may refer to a different file by then.
pub(super) fn names_descriptor(path: &Path) -> bool {
    let directory = path.parent().unwrap_or(path);
    path == "/dev/stdin" || DESCRIPTOR_DIRECTORIES.map(Path::new).contains(&directory)
}

fn exposure(file: &File, metadata: &Metadata, path: &Path) -> io::Result<Exposure> {
    let is_world_readable = metadata.mode() & WORLD_READABLE != 0;
    if !is_world_readable || is_in_private_directory(path) {
        return Ok(Exposure::Private);
    }

    // Docker and Kubernetes mount secrets world-readable on a read-only file system, where only
    // the container can see them.
    if sys::file::is_on_read_only_file_system(file)? {
        return Ok(Exposure::Private);
    }

    if metadata.uid() == user::id() {
        Ok(Exposure::PublicAndOurs)
    } else {
        Ok(Exposure::PublicAndForeign)
    }
}

/// Runs a blocking call in a thread, and fails with `problem` if it doesn't return in time. The call
/// can't be cancelled, so after a timeout the thread is left running.
fn with_timeout<T: Send + 'static>(
    limit: Duration,
    problem: &'static str,
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let results = Mailbox::new()?;
    let sender = results.sender();
    let thread = sys::thread::spawn("fifo", move || sender.send(call()))?;

    // Wait in poll(2) rather than on a channel. On macOS, blocking on a channel gives this thread a
    // Mach semaphore, which fork(2) doesn't copy. A helper process that we fork later would crash
    // as soon as it blocked on a channel itself.
    let deadline = Tick::now() + limit;
    let result = loop {
        if let Some(result) = results.take() {
            break result;
        }

        let time_left = deadline.since(Tick::now());
        if time_left.is_zero() {
            return Err(io::Error::other(problem));
        }
        poll::first_readable(&[results.as_fd()], Some(time_left))?;
    };

    // Wait for the thread to exit, because tasklock must be single-threaded when it forks later.
    let _ = thread.join();
    result
}
