//! Explains why a command couldn't be started, and what the user probably meant.

use std::ffi::OsStr;
use std::io;
use std::path::Path;

use crate::model::{Failure, FailureKind};
use crate::sys::spawn::{ExecError, search_path};
use crate::text::duration::parse_duration;
use crate::text::pasted::describe;
use crate::text::secrets::redact;
use crate::text::{printable, shell};

/// Builds the error message for a failed spawn. The exit code matches what env(1) and timeout(1)
/// would return.
pub fn explain(program: &OsStr, error: ExecError) -> Failure {
    let typed = program.to_string_lossy();
    // Keep the secret in `PASSWORD=secret command` or `'command -psecret'` out of the error message.
    let shown = match (
        redact::hide_assigned_value(&typed),
        typed.trim().split_once(char::is_whitespace),
    ) {
        (Some(assignment), _) => assignment,
        (None, Some((first_word, _))) if !Path::new(program).exists() => {
            format!("{} …", printable::path(first_word.as_ref()))
        }
        _ => printable::path(program.as_ref()),
    };

    let (kind, reason) = match &error {
        ExecError::NoProcess(error) => {
            let reason = printable::io_error(error);
            let message = format!("cannot start a process for {shown}: {reason}");
            return Failure::new(FailureKind::System, message);
        }
        ExecError::NotFound => (FailureKind::CommandNotFound, why_not_found(program, &shown)),
        ExecError::NoInterpreter { first_line } => {
            let reason = why_no_interpreter(first_line);
            (FailureKind::CommandNotFound, Some(reason.to_owned()))
        }
        ExecError::UnknownFormat => {
            let reason = "it is neither a script nor a program for this machine";
            (FailureKind::CommandNotExecutable, Some(reason.to_owned()))
        }
        ExecError::Refused(_) => (FailureKind::CommandNotExecutable, None),
    };
    let system_reason = printable::io_error(&io::Error::from(error));
    let reason = if shell::is_shell_word(&typed) {
        format!("it needs a shell: use -c '{typed} …'")
    } else {
        reason.unwrap_or_else(|| system_reason + &printable::tilde_hint(program.as_ref()))
    };

    if shown.is_empty() || shown.contains(' ') {
        Failure::new(kind, format!("cannot run \"{shown}\": {reason}"))
    } else {
        Failure::new(kind, format!("cannot run {shown}: {reason}"))
    }
}

/// Looks for a common mistake behind "no such file or directory".
fn why_not_found(program: &OsStr, shown: &str) -> Option<String> {
    let typed = program.to_string_lossy();

    if shown.is_empty() {
        return Some("the command is empty".to_owned());
    }
    if let Some(assignment) = redact::hide_assigned_value(&typed) {
        return Some(format!(
            "to set an environment variable, put env in front of it: env {assignment}"
        ));
    }

    // A program name with spaces suggests that the user quoted the whole command, as in
    // "./backup.sh --all".
    if let [first, _, ..] = shown.split_whitespace().collect::<Vec<_>>()[..] {
        // We normally suggest removing the quotes. If the command contains shell syntax, suggest
        // `-c` instead, because anything after an unquoted `|` or `;` would run outside the
        // lock.
        return Some(if typed.contains(['|', '&', ';', '<', '>']) {
            "no such file (it needs a shell: use -c '…')".to_owned()
        } else {
            format!("no such file (without the quotes, {first:?} is the command)")
        });
    }

    // Shells don't treat curly quotes as quotes, so `--reason “nightly run”` is split in two and
    // `run”` is taken as the command.
    if let Some(character) = describe(&typed) {
        return Some(format!("no such file (the word has {character})"));
    }

    // With `--wait 10 minutes`, the unit `minutes` is taken as the command.
    if parse_duration(&format!("1{shown}")).is_ok() {
        return Some("not found in PATH (write a duration as one word: 10m)".to_owned());
    }

    if !shown.contains('/') {
        let directories = printable::escape(&search_path().to_string_lossy());
        return Some(format!("not found in PATH ({directories})"));
    }
    None
}

/// Explains a "no such file" error for a program that does exist. The kernel returns that error
/// when the program's interpreter or dynamic loader is missing.
fn why_no_interpreter(first_line: &[u8]) -> &'static str {
    match first_line {
        [b'#', b'!', .., b'\r', b'\n'] => {
            "it has Windows line endings: convert it with dos2unix, or save it with LF"
        }
        [0x7f, b'E', b'L', b'F', ..] => "the loader that it was built for is not installed",
        _ => "the interpreter in its first line does not exist",
    }
}
