//! A release that cannot be recorded still frees the lock file, although a service that the command has
//! started has inherited its descriptor.

use std::fs::File;

use nix::sys::signal::Signal;

use super::{BOB, as_user, chmod, expect_run_succeeds};
use crate::support::process::{alive, send};
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, Host, LockFiles};

/// Runs a command that starts a service, and calls `obstruct` just before the command exits. Checks that
/// the lock file is free afterwards, and returns the run.
fn expect_lock_freed_despite<T>(run: Cmd, host: &Host, obstruct: impl FnOnce() -> T) -> Finished {
    let work = &host.work;
    let mut gate = work.gate("gate");
    for path in [work.path(), gate.path()] {
        chmod(path, 0o777);
    }
    let script = "setsid sh -c 'echo $$ > service; exec sleep 1000' & read _ < gate";
    let run = run.sh(script).start();
    let service = work.wait_for_pid("service");

    let _obstacle = obstruct();
    gate.send("0");
    let run = run.wait();

    assert!(alive(service), "{run}");
    let flock = host.command("flock").args(["--wait", "10"]);
    let flock = flock.arg(host.locks.file("job.lock")).arg("true").run();
    assert_eq!(flock.code, Some(0), "the service holds the lock: {run}");
    send(service, Signal::SIGKILL);
    run
}

/// The job leaves a daemon behind, which has inherited the lock file. tasklock therefore has to
/// unlock that file explicitly, even if it can't record the result. The closure runs just before
/// the job exits.
#[test]
#[ignore = "slow"]
fn the_lock_is_freed_if_another_process_keeps_the_state_file_locked() {
    let host = Host::new(LockFiles);

    let run = expect_lock_freed_despite(host.tasklock("--name job"), &host, || {
        let state = File::open(host.locks.file("job.tasklock")).unwrap();
        state.lock().unwrap();
        state
    });

    run.expect_code(0).expect_in_stderr("could not be recorded");
    expect_run_succeeds(&host, "job");
}

/// The job leaves a daemon behind, which has inherited the lock file, so tasklock has to unlock
/// that file even if it can't record the result. The closure runs just before the job exits. The
/// run is Bob's because root can write to any file.
#[test]
fn the_lock_is_freed_if_the_state_file_is_no_longer_writable() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    chmod(host.locks.path(), 0o1777);
    let run = host.tasklock("--name job").under(as_user(BOB));

    let run = expect_lock_freed_despite(run, &host, || {
        chmod(host.locks.file("job.tasklock"), 0o400);
    });

    run.expect_code(0).expect_in_stderr("permission denied");
}
