//! The scripts and checks that the tests in this folder share. The lock is always called `job`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::support::monitor::Monitor;
use crate::support::process::{self, alive, guard_of, parent, stopped};
use crate::support::pty::Terminal;
use crate::support::redis::Server;
use crate::support::{Host, Running, wait_until};

/// A script that writes its pid to `pid`, and then logs each signal until [`let_job_finish`]. It polls
/// because a shell that is blocked in `read` may delay its traps.
///
/// The numbers are Linux's. On macOS, 37 doesn't exist and 30 is SIGUSR1, so the names come last.
pub(super) const WRITE_PID_AND_KEEP_LOGGING_SIGNALS: &str = "
    exec 2> /dev/null # The shell would report that its sleep was killed.
    for s in 23 29 30 37 HUP INT QUIT TERM USR1 USR2 ALRM WINCH CONT; do trap \"echo $s >> signals\" $s; done
    echo $$ > pid
    until [ -e end ]; do sleep 0.02 || :; done";

/// A script that dies from a signal, while its current step only logs the signal. The step is a
/// subshell that writes its pid to `pid`, works until [`let_job_finish`], and then writes `done`.
pub(super) const SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS: &str = "(
    trap 'echo HUP >> signals' HUP; trap 'echo INT >> signals' INT; trap 'echo TERM >> signals' TERM
    exec 2> /dev/null; sh -c 'echo $PPID' > pid
    until [ -e end ]; do sleep 0.02; done; echo finished >> done
); true";

/// tasklock treats a signal that is repeated within this time as a duplicate.
pub(super) const DUPLICATE_WINDOW: Duration = Duration::from_millis(250);

pub(super) const NO_PROCESSES: [i32; 0] = [];

pub(super) const AS_NOBODY: [&str; 4] = [
    "setpriv",
    "--reuid=65534",
    "--regid=65530",
    "--clear-groups",
];

/// Creates the file `end`, which the scripts poll for.
pub(super) fn let_job_finish(host: &Host) {
    host.work.write("end", "");
}

/// The lines that the job's traps have written to the file `signals`.
pub(super) fn logged_signals(host: &Host) -> Vec<String> {
    let text = host.work.read("signals");
    text.lines().map(str::to_owned).collect()
}

#[track_caller]
pub(super) fn wait_for_logged_signals(host: &Host, count: usize) {
    wait_until!(logged_signals(host).len() >= count);
}

/// Starts a run that waits for the lock, and then prints the file `done`.
#[track_caller]
pub(super) fn queue_next_run(host: &Host) -> Running {
    host.tasklock("--name job --wait 10m -- cat done")
        .start_waiting()
}

/// Expects that both `tasklock` and the run from [`queue_next_run`] keep waiting. Then lets the step
/// finish, and expects that the next run sees the step's result.
#[track_caller]
pub(super) fn expect_lock_held_then_let_step_finish(
    host: &Host,
    tasklock: i32,
    mut next_run: Running,
) {
    // A lock that is released too early changes hands within this time.
    thread::sleep(Duration::from_millis(150));
    assert!(alive(tasklock), "tasklock has exited before the step");
    assert!(
        next_run.is_running(),
        "the next run has overlapped with the step"
    );

    let_job_finish(host);
    next_run
        .wait()
        .expect_code(0)
        .expect_exact_stdout("finished\n");
}

/// For `Cmd::under`: starts tasklock from a script, in which `"$@"` is tasklock's command line.
pub(super) fn calling_script(script: &str) -> [String; 4] {
    ["sh", "-c", script, "sh"].map(str::to_owned)
}

/// For `Cmd::under`: makes a system call fail.
pub(super) fn without_system_call(host: &Host, call: &str) -> [String; 2] {
    [host.work.compile("without"), call.to_owned()]
}

/// The command of the job that `pid` belongs to: `pid` itself, or one of its ancestors.
#[track_caller]
pub(super) fn command_of_job_containing(mut pid: i32) -> i32 {
    while guard_of(pid).is_none() {
        pid = parent(pid).expect("the process belongs to no job");
    }
    pid
}

/// The tasklock that runs the job that `pid` belongs to.
#[track_caller]
pub(super) fn tasklock_supervising(pid: i32) -> i32 {
    parent(command_of_job_containing(pid)).unwrap()
}

pub(super) fn find_named(pids: Vec<i32>, name: &str) -> Option<i32> {
    pids.into_iter()
        .find(|&pid| process::name(pid).as_deref() == Some(name))
}

/// Lets every user write to the working directory and the lock directory.
pub(super) fn open_to_all_users(host: &Host) {
    for directory in [&host.work, &host.locks] {
        fs::set_permissions(directory.path(), Permissions::from_mode(0o777)).unwrap();
    }
}

/// Returns a shell prefix with which any user becomes root. The sandbox of the tests keeps the
/// machine's real users away from the setuid program.
pub(super) fn install_fake_sudo(host: &Host) -> String {
    let setpriv = fs::read("/usr/bin/setpriv").expect("no setpriv: apt-get install util-linux");
    let program = host.work.program("fake-sudo", setpriv);
    fs::set_permissions(&program, Permissions::from_mode(0o4755)).unwrap();
    open_to_all_users(host);

    format!("{} --reuid=0 --regid=0 --clear-groups", program.display())
}

/// While bash runs `sh script`, expects three times that Ctrl-Z stops `processes` and `fg` resumes them.
#[track_caller]
pub(super) fn expect_ctrl_z_and_fg_to_reach(terminal: &mut Terminal, processes: &[i32]) {
    for _ in 0..3 {
        terminal.suspend_with_ctrl_z();
        wait_until!(processes.iter().copied().all(stopped));

        terminal.type_line("fg");
        terminal.wait_for("sh script"); // bash prints the command that it resumes.
        wait_until!(!processes.iter().copied().any(stopped));
    }
}

/// How many Lua scripts the server has run. Each of tasklock's requests is one script.
#[track_caller]
pub(super) fn request_count(monitor: &Monitor<'_>) -> usize {
    let names = monitor.names();
    names.iter().filter(|name| name.starts_with("EVAL")).count()
}

pub(super) fn has_lock_key(server: &Server) -> bool {
    server.text(&["GET", "task_lock:job"]).is_some()
}

/// Waits until a process has received every signal that was sent to it. Needs a Linux host.
#[track_caller]
pub(super) fn wait_for_signal_delivery(pid: i32) {
    wait_until!(pending_signals(pid) == 0);
}

/// Waits until a process has received its signals, reacted to them and gone back to sleep. Needs a
/// Linux host.
#[track_caller]
pub(super) fn wait_until_idle(pid: i32) {
    wait_for_signal_delivery(pid);
    let status = format!("/proc/{pid}/status");
    wait_until!(fs::read_to_string(&status).unwrap().contains("State:\tS"));
}

/// The mask of the signals that a process has yet to receive. Empty if the process is gone.
pub(super) fn pending_signals(pid: i32) -> u64 {
    match fs::read_to_string(format!("/proc/{pid}/status")) {
        Ok(status) => parse_signal_mask(&status, "SigPnd") | parse_signal_mask(&status, "ShdPnd"),
        Err(_) => 0,
    }
}

/// Reads a field such as `SigIgn` from the text of /proc/PID/status.
#[track_caller]
pub(super) fn parse_signal_mask(status: &str, field: &str) -> u64 {
    let prefix = format!("{field}:\t");
    let hex = status.lines().find_map(|line| line.strip_prefix(&prefix));
    u64::from_str_radix(hex.expect(field), 16).unwrap()
}

pub(super) fn signal_mask(signals: &[Signal]) -> u64 {
    signals.iter().map(|&signal| 1 << (signal as i32 - 1)).sum()
}
