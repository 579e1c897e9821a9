//! Shuts down a container's other processes gracefully when tasklock is its PID 1.

use std::thread;
use std::time::Duration;

use super::shutdown::TIME_TO_FLUSH;
use crate::process::table::scan::{wait_for_exits, walk};
use crate::sys::{Pid, Signal, Tick, process_table, wait};

/// Gives any processes that the command left running up to `grace` to exit cleanly. Otherwise the
/// kernel would kill them without warning when tasklock, the container's PID 1, exits.
///
/// If tasklock isn't PID 1, this only reaps any children that have exited.
pub fn shut_down_container(grace: Duration) {
    let deadline = Tick::now() + grace;
    // `reap_all` returns whether any children remain.
    if !wait::reap_all() || Pid::current() != Pid::INIT {
        return;
    }

    wait_for_exits(&pipe_readers(), Tick::now() + TIME_TO_FLUSH);

    Signal::TERM.send_to_all();
    Signal::CONT.send_to_all();
    while wait::reap_all() && Tick::now() < deadline {
        thread::sleep(Duration::from_millis(5));
    }
}

/// Lists the descendants whose stdin is a pipe, unless it is the same pipe as tasklock's stdin.
/// They are probably writing the last lines of a log and will exit by themselves.
fn pipe_readers() -> Vec<Pid> {
    let own_stdin = process_table::pipe(Pid::current(), 0);

    let mut readers = Vec::new();
    walk(process_table::children(Pid::current()), |pid| {
        let stdin = process_table::pipe(pid, 0);
        if stdin.is_some() && stdin != own_stdin {
            readers.push(pid);
        }
    });
    readers
}
