//! Describes where the locks are stored, and opens a client for that store.

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::local::{LocalRun, LocalStore, default_directory_or_parent, default_path};
use super::redis::{RedisRun, RedisStore, Target};
use super::{LockClient, WarningHandler};
use crate::sys::file_system;
use crate::text::printable;

/// The settings needed to open a store. `Display` shows them as a URL without credentials.
#[derive(Clone, Debug)]
pub enum Location {
    /// Lock files in the given directory. `None` selects the current user's default directory.
    Local(Option<PathBuf>),
    Redis {
        target: Target,
        /// The value of `--key-prefix`, which separates tasklock's keys from other keys in the
        /// database.
        key_prefix: String,
    },
}

impl Location {
    /// Creates a client for the store. This can't fail, because the client doesn't connect until
    /// its first request.
    pub fn open(&self, on_warning: WarningHandler) -> Box<dyn LockClient> {
        match self {
            Location::Local(directory) => {
                let store = LocalStore::new(directory.clone(), on_warning);
                Box::new(LocalRun::new(store))
            }
            Location::Redis { target, key_prefix } => {
                let store = RedisStore::new(target.clone(), key_prefix.clone(), on_warning);
                Box::new(RedisRun::new(store))
            }
        }
    }

    /// Whether both have the same locks, whichever credentials or path they use.
    pub fn is_same(&self, other: &Location) -> bool {
        match (self, other) {
            (Location::Local(ours), Location::Local(theirs)) if ours == theirs => true,
            (Location::Local(ours), Location::Local(theirs)) => {
                let id = directory_id(ours.as_deref());
                id.is_some() && id == directory_id(theirs.as_deref())
            }
            _ => self.to_string() == other.to_string() && self.key_prefix() == other.key_prefix(),
        }
    }

    /// The value of `--key-prefix`, or nothing for lock files, which ignore that option.
    pub fn key_prefix(&self) -> &str {
        match self {
            Location::Redis { key_prefix, .. } => key_prefix,
            Location::Local(_) => "",
        }
    }

    /// Identifies the Redis server, whatever the database or the user.
    pub fn server(&self) -> Option<String> {
        match self {
            Location::Redis { target, .. } => Some(target.identity()),
            Location::Local(_) => None,
        }
    }

    /// The password file that is in use, and its password.
    pub fn password_file(&self) -> Option<(&Path, &str)> {
        match self {
            Location::Redis { target, .. } => target.password_file(),
            Location::Local(_) => None,
        }
    }

    /// Whether this is a lock directory that a reboot empties. This creates nothing.
    pub fn is_in_memory(&self) -> bool {
        let directory = match self {
            Location::Local(Some(directory)) => Some(directory.clone()),
            Location::Local(None) => default_directory_or_parent(),
            Location::Redis { .. } => None,
        };
        directory
            .is_some_and(|directory| file_system::kind(&directory) == file_system::Kind::Memory)
    }

    pub fn is_local(&self) -> bool {
        matches!(self, Location::Local(_))
    }
}

/// The device and inode of a lock `directory`, or of the default one. Returns `None` if it doesn't exist.
fn directory_id(directory: Option<&Path>) -> Option<(u64, u64)> {
    let path = directory.map(Path::to_owned).or_else(default_path)?;
    let metadata = path.metadata().ok()?;
    Some((metadata.dev(), metadata.ino()))
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Local(None) => f.write_str("local:"),
            Location::Local(Some(directory)) => write!(f, "local:{}", printable::path(directory)),
            Location::Redis { target, .. } => target.fmt(f),
        }
    }
}
