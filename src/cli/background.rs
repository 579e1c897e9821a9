//! Refuses shell text that would leave its work in the background. The shell would exit with 0 at once,
//! so the work would run without the lock, and count as a success.
//!
//! Waiting for that work is no alternative, because it may be a service that never exits. For the same
//! reason, a script and the text of `-- bash -c` may leave processes behind.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use super::{RunArgs, UsageError};
use crate::sys::spawn::find_program;
use crate::text::shell;

/// The shells whose syntax [`shell`] follows. In others, such as fish, an `&` can be part of a word.
const POSIX_SHELLS: [&str; 7] = ["sh", "ash", "bash", "dash", "ksh", "mksh", "zsh"];

pub(super) fn refuse_background_work(args: &RunArgs) -> Result<(), UsageError> {
    let argv = args.argv();
    if is_misread_by_dash(&argv) {
        return Err(UsageError::RedirectionInDash);
    }

    if let Some(text) = args.shell_text()
        && has_posix_syntax(argv[0].as_ref())
        && shell::abandons_background_command(&text.to_string_lossy())
    {
        return Err(UsageError::BackgroundCommand);
    }
    Ok(())
}

fn has_posix_syntax(shell: &Path) -> bool {
    POSIX_SHELLS.iter().any(|name| shell.ends_with(name))
}

/// Whether `argv` gives dash a text with bash's `&>`. dash is `/bin/sh` on Debian and Ubuntu, and runs
/// `job &>/dev/null` as `job &` and `>/dev/null`.
fn is_misread_by_dash(argv: &[OsString]) -> bool {
    let [program, options, text, ..] = argv else {
        return false;
    };

    // The text comes first, so that an ordinary run makes no system call here.
    if !has_c_option(options) || !shell::has_ampersand_redirection(&text.to_string_lossy()) {
        return false;
    }

    let Ok(found) = find_program(program) else {
        return false;
    };
    found
        .path
        .canonicalize()
        .is_ok_and(|path| path.ends_with("dash"))
}

/// Whether `arg` is `-c`, or a cluster of options such as `-ec`.
fn has_c_option(arg: &OsStr) -> bool {
    let letters = arg.as_encoded_bytes().strip_prefix(b"-");
    letters.is_some_and(|letters| {
        letters.contains(&b'c') && letters.iter().all(u8::is_ascii_alphabetic)
    })
}
