//! A waiter's bell, the named pipe `NAME.wake.NUMBER`. Writing a byte to it wakes the waiter.
//!
//! Unlike a signal, a pipe reaches other users and other containers. Unlike inotify, it is portable,
//! and isn't limited to 128 waiters per user. A bell is only a shortcut, because waiters also poll.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::store::local::open::{AtPath, find_at_path, share};
use crate::sys::file::{create_named_pipe, open_untrusted};
use crate::sys::socket_pair;

#[derive(Debug)]
pub struct Bell {
    /// Where other processes find the bell. This is `None` if the file system has no named pipes.
    path: Option<PathBuf>,
    reader: File,
    writer: File,
}

impl Bell {
    /// Creates the named pipe at `path`. If that fails, only this process can ring the bell.
    pub fn create(path: PathBuf) -> io::Result<Bell> {
        let Some(pipe) = create_named_pipe(&path)
            .ok()
            .and_then(|()| open_pipe(&path))
        else {
            return Bell::private();
        };
        share(&pipe, &path)?;

        Ok(Bell {
            path: Some(path),
            writer: pipe.try_clone()?,
            reader: pipe,
        })
    }

    fn private() -> io::Result<Bell> {
        let (reader, writer) = socket_pair::nonblocking()?;
        Ok(Bell {
            path: None,
            reader,
            writer,
        })
    }

    /// Returns false if someone has deleted or replaced the named pipe.
    pub fn is_in_place(&self) -> bool {
        self.path
            .as_ref()
            .is_none_or(|path| matches!(find_at_path(path, &self.reader), Ok(AtPath::SameFile)))
    }

    /// Discards the wake-ups that have arrived so far.
    pub fn silence(&self) {
        // The read fails if there are none. If there are too many, the rest cause a harmless extra
        // attempt.
        let _ = (&self.reader).read(&mut [0; 4096]);
    }

    /// Returns a function through which another thread can ring the bell.
    pub fn ringer(&self) -> io::Result<impl Fn() + Send + use<>> {
        let writer = self.writer.try_clone()?;
        Ok(move || write_byte(&writer))
    }
}

impl AsFd for Bell {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.reader.as_fd()
    }
}

impl Drop for Bell {
    fn drop(&mut self) {
        if let Some(path) = &self.path
            && self.is_in_place()
        {
            let _ = fs::remove_file(path);
        }
    }
}

/// Rings another process's bell, if there is one at `path`.
pub fn ring(path: &Path) {
    if let Some(pipe) = open_pipe(path) {
        write_byte(&pipe);
    }
}

fn write_byte(mut pipe: &File) {
    // The write fails if the pipe is full, in which case the waiter will wake up anyway.
    let _ = pipe.write(b"\n");
}

/// Opens both ends of a named pipe, so that a reader never sees EOF, and a writer never gets SIGPIPE.
fn open_pipe(path: &Path) -> Option<File> {
    let pipe = open_untrusted(path, OpenOptions::new().read(true).write(true)).ok()?;

    // Another user may have put something else here, such as a hard link to one of our files.
    let metadata = pipe.metadata().ok()?;
    (metadata.file_type().is_fifo() && metadata.nlink() == 1).then_some(pipe)
}
