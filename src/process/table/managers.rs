//! Recognizes service managers, such as systemd, that signal every process in a job themselves.

use crate::sys::{Pid, Sender, process_table};

/// The process name prefixes of the known service managers. They are prefixes because systemd also
/// sends signals from helpers such as `systemd-logind`, and PM2 calls itself `PM2 v5.3.0: God`.
const MANAGERS: [&str; 3] = ["systemd", "PM2 ", "slurmstepd"];

/// Whether `sender` is a service manager that signals all of a job's processes.
pub fn is_manager(sender: Sender) -> bool {
    let Sender::Process(pid) = sender else {
        return false;
    };

    match process_table::name(pid) {
        Some(name) => MANAGERS.iter().any(|manager| name.starts_with(manager)),
        // `hidepid` and systemd's `ProtectProc=` hide PID 1 from other users. If we can't read its
        // name, assume that PID 1 is a service manager.
        None => pid == Pid::INIT,
    }
}

/// Whether `pid` is in a different cgroup than tasklock, and so may miss the signals that systemd
/// sends to tasklock's cgroup. su(1), sudo(8) and `systemd-run --scope` can all move their command
/// to another cgroup, and tasklock then has to forward the signal itself.
///
/// A child cgroup counts as different too. systemd may signal it as well, but a duplicate signal is
/// safer than a lost one. If the system has no cgroups, all processes count as being in the same
/// one.
pub fn is_out_of_reach(pid: Pid) -> bool {
    let is_elsewhere = process_table::cgroups(pid) != process_table::cgroups(Pid::current());

    // An exiting process also leaves its cgroup. Check the state after reading the cgroup, so that
    // a process that exits in between isn't reported as out of reach.
    is_elsewhere && !process_table::state(pid).has_exited()
}
