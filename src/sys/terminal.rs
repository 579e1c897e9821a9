//! Access to the controlling terminal: its settings and its foreground process group.

use std::fs::File;
use std::io::IsTerminal;
use std::os::fd::AsFd;

use nix::libc;
use nix::sys::termios::{SetArg, Termios, tcgetattr, tcsetattr};
use nix::unistd::{getpgrp, tcgetpgrp, tcsetpgrp};
use rustix::pty::ptsname;

use super::{Pid, descriptor};

/// The controlling terminal, along with the settings it had when we opened it.
#[derive(Debug)]
pub struct Tty {
    file: File,
    saved_settings: Termios,
}

impl Tty {
    /// Opens the controlling terminal. Returns `None` if there isn't one, for example under cron.
    pub fn open() -> Option<Tty> {
        let file = match File::open("/dev/tty") {
            Ok(file) if file.is_terminal() => file,
            Err(error) if error.raw_os_error() == Some(libc::ENXIO) => return None,
            // A sandbox may leave out /dev/tty, deny it, or put /dev/null in its place.
            _ => standard_stream_on_controlling_terminal()?,
        };
        let saved_settings = tcgetattr(&file).ok()?;
        Some(Tty {
            file,
            saved_settings,
        })
    }

    /// Doesn't wait for pending output to be written, because that blocks after Ctrl-S.
    pub fn restore_settings(&self) {
        let _ = tcsetattr(&self.file, SetArg::TCSANOW, &self.saved_settings);
    }

    /// Returns the foreground process group, which receives keyboard input and signals such as
    /// Ctrl-C.
    pub fn foreground_group(&self) -> Option<Pid> {
        Pid::from_nix(tcgetpgrp(&self.file).ok()?)
    }

    pub fn set_foreground_group(&self, group: Pid) {
        let _ = tcsetpgrp(&self.file, group.to_nix());
    }

    pub fn are_we_in_foreground(&self) -> bool {
        tcgetpgrp(&self.file) == Ok(getpgrp())
    }
}

fn standard_stream_on_controlling_terminal() -> Option<File> {
    let streams = [libc::STDIN_FILENO, libc::STDOUT_FILENO, libc::STDERR_FILENO];
    streams
        .into_iter()
        .filter_map(|number| descriptor::duplicate(number).ok())
        .find(is_controlling_terminal)
}

/// tcgetpgrp(3) succeeds only on our controlling terminal, and on the master of any pty.
fn is_controlling_terminal(file: &File) -> bool {
    let is_master = ptsname(file, Vec::new()).is_ok();
    tcgetpgrp(file).is_ok() && !is_master
}

/// Whether `fd` is our controlling terminal and we're running in the background, for example
/// because the user started tasklock with `&`.
pub fn is_in_background(fd: impl AsFd) -> bool {
    tcgetpgrp(fd).is_ok_and(|group| group != getpgrp())
}
