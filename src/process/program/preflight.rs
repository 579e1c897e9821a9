//! Finds out whether a command could start, without executing it (`--dry-run`).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::spawn_failure::explain;
use crate::model::{Failure, FailureKind};
use crate::sys::spawn::{self, ExecError, Executable, search_path};
use crate::text::printable;

/// Returns the file that a run would execute for `program`. Fails with a real run's exit code if that
/// file, or the interpreter in its `#!` line, is missing or isn't executable.
pub fn find_program(program: &OsStr) -> Result<PathBuf, Failure> {
    let Executable { path, first_line } =
        spawn::find_program(program).map_err(|error| explain(program, error))?;

    // A carriage return counts as part of the last word, as it does for the kernel.
    let shebang = first_line.strip_prefix(b"#!").unwrap_or_default();
    let words = shebang.split(|byte| b" \t\n".contains(byte));
    let words: Vec<&[u8]> = words.filter(|word| !word.is_empty()).collect();
    let Some((interpreter, args)) = words.split_first() else {
        return Ok(path);
    };

    // The kernel doesn't search PATH for the interpreter.
    let interpreter = Path::new(".").join(OsStr::from_bytes(interpreter));
    match spawn::find_program(interpreter.as_os_str()) {
        Ok(_) => {}
        Err(ExecError::NotFound) => {
            return Err(explain(program, ExecError::NoInterpreter { first_line }));
        }
        Err(error) => return Err(explain(program, error)),
    }

    if interpreter.ends_with("env")
        && let Some(name) = program_of_env(args)
        && let Err(error) = spawn::find_program(OsStr::from_bytes(&name))
    {
        if name.ends_with(b"\r") {
            return Err(explain(program, ExecError::NoInterpreter { first_line }));
        }
        return Err(explain_env_failure(&path, &name, error));
    }
    Ok(path)
}

/// The program that env(1) looks for if a `#!` line gives it `args`. Returns `None` if that depends on
/// an option, an assignment or quoting, which only env itself can interpret.
fn program_of_env(args: &[&[u8]]) -> Option<Vec<u8>> {
    let name = match args {
        [b"-S", name, ..] => name.trim_ascii_end().to_vec(),
        // macOS splits the rest of the line into words, whereas Linux passes it as one argument.
        [name, ..] if cfg!(target_os = "macos") => name.to_vec(),
        _ => args.join(&b' '),
    };

    let is_option = *name.first()? == b'-';
    let has_syntax = name.iter().any(|byte| b"=$'\"\\".contains(byte));
    (!is_option && !has_syntax).then_some(name)
}

/// Explains why env(1) would fail to start the `interpreter` of `script`.
fn explain_env_failure(script: &Path, interpreter: &[u8], error: ExecError) -> Failure {
    let (kind, problem) = match error {
        ExecError::NotFound => {
            let directories = printable::escape(&search_path().to_string_lossy());
            (
                FailureKind::CommandNotFound,
                format!("is not in PATH ({directories})"),
            )
        }
        error => {
            let reason = printable::io_error(&io::Error::from(error));
            (
                FailureKind::CommandNotExecutable,
                format!("cannot be executed: {reason}"),
            )
        }
    };

    let script = printable::path(script);
    let interpreter = printable::path(OsStr::from_bytes(interpreter).as_ref());
    Failure::new(
        kind,
        format!("cannot run {script}: its interpreter \"{interpreter}\" {problem}"),
    )
}
