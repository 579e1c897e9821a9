//! tasklock as the parent of a process: what the command, the terminal and the caller notice of it.

use std::fs;

use nix::sys::signal::Signal;

use crate::support::monitor::Monitor;
use crate::support::{Cmd, Gate, Scratch, TASKLOCK, wait_until};

mod background_services;
mod cancellation;
mod exit_status;
mod forced_stop;
mod guard;
mod helper_failures;
mod inheritance;
mod kernel_features;
mod loggers;
mod nested_runs;
mod other_users;
mod outcomes;
mod output;
pub(crate) mod pid_one;
mod signal_forwarding;
mod signal_receivers;

mod acquire_while;
mod broken_streams;
mod host_suspend;
mod killed_tasklock;
mod slow_store;
mod startup;
mod terminal;

const NAME: &str = "job";

/// Writes each signal that it receives to `got`, until [`Bench::let_end`]. It does not wait in
/// `read`, because a shell may run a trap only when a read has ended.
///
/// The numbers are Linux's. On macOS, 37 doesn't exist and 30 is SIGUSR1, so the names come last.
const NOTE_SIGNALS: &str = "
    exec 2> /dev/null # the shell would report that its sleep was killed
    for s in 23 29 30 37 HUP INT QUIT TERM USR1 USR2 ALRM WINCH CONT; do trap \"echo $s >> got\" $s; done
    echo $$ > pid
    until [ -e end ]; do sleep 0.02 || :; done";

/// A directory for runs, and a store.
struct Bench {
    scratch: Scratch,
    gate: Gate,
    url: String,
}

impl Bench {
    /// On lock files.
    fn new() -> Bench {
        let scratch = Scratch::new();
        let locks = scratch.file("locks");
        fs::create_dir(&locks).unwrap();
        Bench::within(scratch, format!("local:{}", locks.display()))
    }

    fn on(url: String) -> Bench {
        Bench::within(Scratch::new(), url)
    }

    fn within(scratch: Scratch, url: String) -> Bench {
        let gate = scratch.gate("gate");
        Bench { scratch, gate, url }
    }

    /// A run in the directory.
    fn tasklock(&self) -> Cmd {
        Cmd::lock(NAME, &self.url).directory(self.scratch.path())
    }

    /// The same for a shell, up to the `--`.
    fn words(&self) -> String {
        let program = TASKLOCK;
        format!("{program} --name {NAME} --url {} --", self.url)
    }

    /// Waits until the command has written its pid to `pid`.
    #[track_caller]
    fn child(&self) -> i32 {
        self.scratch.wait_for_pid("pid")
    }

    /// Lets [`NOTE_SIGNALS`] end.
    fn let_end(&self) {
        self.scratch.write("end", "");
    }

    /// The signals that [`NOTE_SIGNALS`] received, in order.
    fn got(&self) -> Vec<String> {
        let text = self.scratch.read("got");
        text.lines().map(str::to_owned).collect()
    }

    #[track_caller]
    fn wait_for_signals(&self, count: usize) {
        wait_until!(self.got().len() >= count);
    }

    #[track_caller]
    fn expect_free(&self) {
        let status = Cmd::tasklock().args(["status", NAME]).url(&self.url);
        status.run().expect_code(0);
    }
}

/// Waits until a process has received every signal that was sent to it. Needs a Linux host.
#[track_caller]
fn wait_until_heard(pid: i32) {
    wait_until!(mask(pid, "SigPnd") | mask(pid, "ShdPnd") == 0);
}

/// How many scripts a server has run.
#[track_caller]
fn requests(monitor: &Monitor<'_>) -> usize {
    let names = monitor.names();
    names.iter().filter(|name| name.starts_with("EVAL")).count()
}

fn mask(pid: i32, which: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    mask_in(&status, which)
}

/// A set of signals from the text of /proc/PID/status, such as `SigIgn`.
fn mask_in(status: &str, which: &str) -> u64 {
    let prefix = format!("{which}:\t");
    let line = status.lines().find_map(|line| line.strip_prefix(&prefix));
    line.map_or(0, |hex| u64::from_str_radix(hex, 16).unwrap())
}

fn set_of(signals: &[Signal]) -> u64 {
    signals.iter().map(|&it| 1 << (it as i32 - 1)).sum()
}
