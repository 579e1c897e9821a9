//! Kernels that lack a system call, or the lists of children in /proc (CONFIG_PROC_CHILDREN).

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use super::fixtures::{
    NO_PROCESSES, SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS, command_of_job_containing,
    expect_lock_held_then_let_step_finish, queue_next_run, without_system_call,
};
use crate::support::process::wait_for_end;
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, TASKLOCK, static_binary, wait_until};

const KERNEL_TOO_OLD: &str = "this kernel is too old: tasklock needs Linux 3.17 or later";

/// Returns the path of a patched tasklock, which looks for the lists under another name and finds none.
fn binary_without_proc_children(host: &Host) -> String {
    // grep makes sure that the binary contained the path that sed is meant to replace.
    let patch = "sed s/children/no-lists/g \"$ORIGINAL\" > tasklock && chmod 755 tasklock &&
        grep -qF /proc/thread-self/no-lists tasklock";
    host.shell(patch)
        .env("ORIGINAL", TASKLOCK)
        .run()
        .expect_code(0);

    host.work.file("tasklock").display().to_string()
}

/// Some kernels don't list a process's children in /proc, so the guard has to find them another way.
#[test]
fn without_proc_children_no_process_outlives_a_killed_tasklock() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .with_binary(&binary_without_proc_children(&host))
        .sh("setsid sleep 1000 & (sleep 1000 &); echo $$ > pid; sleep 1000")
        .start();
    host.work.wait_for_pid("pid");

    run.signal(SIGKILL);

    let finished = run.wait();
    wait_until!(finished.survivors().is_empty());
}

/// Some kernels don't list a process's children in /proc. tasklock still has to find the step that has
/// outlived its script.
#[test]
fn without_proc_children_the_step_of_a_cancelled_script_keeps_the_lock() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .with_binary(&binary_without_proc_children(&host))
        .sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS)
        .start();
    let command = command_of_job_containing(host.work.wait_for_pid("pid"));
    let next_run = queue_next_run(&host);

    run.signal(SIGTERM);
    wait_for_end(command);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait();
}

/// Some kernels don't list a process's children in /proc. `unlock` is another name for `stop`, and a
/// stopped run exits with 79.
#[test]
#[ignore = "slow"]
fn without_proc_children_unlock_stops_all_descendants() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --kill-after 1s")
        .with_binary(&binary_without_proc_children(&host))
        .sh("setsid sleep 1000 & (sleep 1000 &); echo $$ > pid; sleep 1000")
        .start();
    host.work.wait_for_pid("pid");

    host.tasklock("unlock job").run();

    let finished = run.wait();
    finished.expect_code(79);
    assert_eq!(finished.survivors(), NO_PROCESSES);
}

#[test]
fn a_kernel_without_timerfd_is_reported_as_too_old() {
    needs!(LinuxHost, SuspendTimer);
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job -- true")
        .under(without_system_call(&host, "timerfd"))
        .run();

    finished.expect_error(71, KERNEL_TOO_OLD);
}

/// tasklock calls setpgid(2) to give the command its own process group. Exit code 71 means a system
/// error, whereas 126 or 127 would blame the command.
#[test]
fn a_failing_setpgid_is_a_system_error_and_not_blamed_on_the_command() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job -- true")
        .under(without_system_call(&host, "setpgid"))
        .run();

    finished.expect_error(
        71,
        "cannot start a process for true: operation not permitted",
    );
}

/// A dynamically linked build falls back on /dev/urandom, and a static build has no fallback.
#[test]
fn a_kernel_without_getrandom_is_too_old_only_for_a_static_build() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job")
        .sh("exit 7")
        .under(without_system_call(&host, "getrandom"))
        .run();

    assert_eq!(host.work.read("refused"), "getrandom");
    // tests/release-checks sets this environment variable to test the static binary.
    let is_static = static_binary().is_some();
    if is_static {
        finished.expect_error(71, KERNEL_TOO_OLD);
    } else {
        finished.expect_code(7).expect_silent();
    }
}
