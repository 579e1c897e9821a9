//! POSIX has no way to ask for the type of a file system, so we treat them all as local disks.

use std::fs::File;
use std::io;
use std::path::Path;

use crate::sys::file_system::Kind;

pub fn kind(_path: &Path) -> Kind {
    Kind::Other
}

/// Returns the size of a file. On a network file system, the size may come from a cache.
pub fn current_length(file: &File) -> io::Result<u64> {
    Ok(file.metadata()?.len())
}

/// POSIX has no way to rule out an access control list.
pub fn may_have_acl(_path: &Path) -> bool {
    true
}
