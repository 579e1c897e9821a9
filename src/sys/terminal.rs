//! Access to the controlling terminal: its settings and its foreground process group.

use std::fs::File;
use std::os::fd::AsFd;

use nix::sys::termios::{SetArg, Termios, tcgetattr, tcsetattr};
use nix::unistd::{getpgrp, tcgetpgrp, tcsetpgrp};

use super::Pid;

/// The controlling terminal, along with the settings it had when we opened it.
#[derive(Debug)]
pub struct Tty {
    file: File,
    saved_settings: Termios,
}

impl Tty {
    /// Opens the controlling terminal. Returns `None` if there isn't one, for example under cron.
    pub fn open() -> Option<Tty> {
        let file = File::open("/dev/tty").ok()?;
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

/// Whether `fd` is our controlling terminal and we're running in the background, for example
/// because the user started tasklock with `&`.
pub fn is_in_background(fd: impl AsFd) -> bool {
    tcgetpgrp(fd).is_ok_and(|group| group != getpgrp())
}
