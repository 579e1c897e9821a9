//! Facts about file systems that POSIX doesn't provide.

pub use super::os::file_system::{current_length, kind, may_have_acl};

/// The directory that holds a user's lock directory if the system has no better place, such as
/// /run/lock.
///
/// macOS deletes files from /tmp after a few days, even while they are locked, and its `$TMPDIR`
/// isn't set under cron. So on systems other than Linux, we use /var/tmp.
pub const FALLBACK_FOR_LOCKS: &str = if cfg!(target_os = "linux") {
    "/tmp"
} else {
    "/var/tmp"
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The file system is in memory (tmpfs), so its files don't survive a reboot.
    Memory,
    #[cfg_attr(
        any(not(target_os = "linux"), feature = "portable"),
        expect(dead_code, reason = "portable mode can't tell")
    )]
    Network,
    /// The file system is on a local disk, or its type is unknown.
    Other,
}
