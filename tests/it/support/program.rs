//! The program under test.
//!
//! The tests put its path into shell scripts and crontabs, and run it as other users. The clone may have
//! a space in its path, or be closed to those users, so the tests run a copy in a temporary directory.

use std::env;
use std::ffi::OsStr;
use std::fmt::{self, Display};
use std::fs::{self, Permissions};
use std::ops::Deref;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use nix::libc;

use super::Scratch;

/// The static binary, if the release checks have named one to test instead of cargo's build.
pub(crate) fn static_binary() -> Option<PathBuf> {
    env::var_os("PROGRAM_UNDER_TEST").map(PathBuf::from)
}

/// The path of the program under test. Use it like a `&str`.
pub(crate) const TASKLOCK: &ProgramPath = &ProgramPath;

/// Holds the programs that all tests share, until this process exits. Every user may run them.
pub(super) static SHARED_PROGRAMS: LazyLock<Scratch> = LazyLock::new(|| {
    let directory = Scratch::new();
    fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();

    // SAFETY: the handler neither panics nor exits.
    #[allow(unsafe_code, reason = "Rust never drops a static")]
    unsafe {
        libc::atexit(remove_shared_programs);
    }
    directory
});

extern "C" fn remove_shared_programs() {
    let _ = fs::remove_dir_all(SHARED_PROGRAMS.path());
}

/// Copies the program when its path is first needed.
pub(crate) struct ProgramPath;

impl Deref for ProgramPath {
    type Target = str;

    fn deref(&self) -> &str {
        static COPY: LazyLock<String> = LazyLock::new(|| {
            let original = static_binary().unwrap_or(env!("CARGO_BIN_EXE_tasklock").into());
            let copy = SHARED_PROGRAMS.install("tasklock", &original);
            copy.display().to_string()
        });
        &COPY
    }
}

impl Display for ProgramPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

impl AsRef<OsStr> for ProgramPath {
    fn as_ref(&self) -> &OsStr {
        OsStr::new(&**self)
    }
}

impl AsRef<Path> for ProgramPath {
    fn as_ref(&self) -> &Path {
        Path::new(&**self)
    }
}
