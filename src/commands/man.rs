//! `tasklock man`: shows or prints the man page, in case tasklock was installed without it.
//!
//! `tests/it/docs/generated.rs` generates the page from the help and the manual.

use std::io::{self, IsTerminal, Write};
use std::process::{Command, Stdio};

use anyhow::{Result, bail};

use crate::exit::Code;
use crate::model::{Failure, FailureKind};
use crate::output::stdout::print_verbatim;

const PAGE: &str = include_str!("../../man/tasklock.1");

/// The programs that can show a man page from standard input. The `man` of macOS has no `-l`.
const VIEWERS: [(&str, &[&str]); 2] = [("man", &["-l", "-"]), ("mandoc", &["-a"])];

pub fn run() -> Result<Code> {
    if !io::stdout().is_terminal() {
        print_verbatim(PAGE.trim_end())?;
        return Ok(Code::Ok);
    }

    for (program, args) in VIEWERS {
        if show_with(program, args).unwrap_or(false) {
            return Ok(Code::Ok);
        }
    }
    let message =
        "cannot show the manual without man or mandoc: install either, or use tasklock --help";
    bail!(Failure::new(FailureKind::CommandNotFound, message))
}

/// Returns whether `program` has shown the page.
fn show_with(program: &str, args: &[&str]) -> io::Result<bool> {
    let mut viewer = Command::new(program)
        .args(args)
        .stdin(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;

    // The write fails if the user quits before the viewer has read the whole page.
    if let Some(mut input) = viewer.stdin.take() {
        let _ = input.write_all(PAGE.as_bytes());
    }
    Ok(viewer.wait()?.success())
}
