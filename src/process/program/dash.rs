//! Detects a `dash -c` command whose text uses bash's `&>`.
//!
//! dash is `/bin/sh` on Debian and Ubuntu. It runs `job &>/dev/null` as `job &` and `>/dev/null`, and so
//! exits with 0 at once, which releases the lock while the job is still running.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use crate::sys::spawn::find_program;
use crate::text::shell;

/// If `argv` is such a command, returns the path at which its shell is found.
pub fn misreading_dash(argv: &[OsString]) -> Option<PathBuf> {
    let [program, options, text, ..] = argv else {
        return None;
    };

    // The text comes first, so that an ordinary run makes no system call here.
    if !has_c_option(options) || !shell::has_ampersand_redirection(&text.to_string_lossy()) {
        return None;
    }

    let path = find_program(program).ok()?.path;
    path.canonicalize().ok()?.ends_with("dash").then_some(path)
}

/// Whether `arg` is `-c`, or a cluster of options such as `-ec`.
fn has_c_option(arg: &OsStr) -> bool {
    let letters = arg.as_encoded_bytes().strip_prefix(b"-");
    letters.is_some_and(|letters| {
        letters.contains(&b'c') && letters.iter().all(u8::is_ascii_alphabetic)
    })
}
