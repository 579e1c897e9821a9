//! A release that cannot be recorded still frees the lock file, although a service that the command has
//! started has inherited its descriptor.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal;

use super::{as_user, expect_free, url};
use crate::support::process::{alive, send};
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, Scratch};

/// Runs a command that starts a service, and calls `obstruct` just before the command exits. Checks that
/// the lock file is free afterwards, and returns the run.
fn start_service<T>(run: Cmd, locks: &Scratch, obstruct: impl FnOnce() -> T) -> Finished {
    let work = Scratch::new();
    let mut gate = work.gate("gate");
    for path in [work.path(), gate.path()] {
        fs::set_permissions(path, Permissions::from_mode(0o777)).unwrap();
    }
    let script = "setsid sh -c 'echo $$ > service; exec sleep 1000' & read _ < gate";
    let run = run.directory(work.path()).sh(script).start();
    let service = work.wait_for_pid("service");

    let _obstacle = obstruct();
    gate.send("0");
    let run = run.wait();

    assert!(alive(service), "{run}");
    let flock = Cmd::new("flock").args(["--wait", "10"]);
    let flock = flock.arg(locks.file("job.lock")).arg("true").run();
    assert_eq!(flock.code, Some(0), "the service holds the lock: {run}");
    send(service, Signal::SIGKILL);
    run
}

#[test]
fn the_lock_is_freed_if_another_process_keeps_the_state_file_locked() {
    let locks = Scratch::new();

    let run = start_service(Cmd::lock("job", &url(&locks)), &locks, || {
        let state = File::open(locks.file("job.tasklock")).unwrap();
        state.lock().unwrap();
        state
    });

    run.expect_code(0).expect_in_stderr("could not be recorded");
    expect_free(&locks, "job");
}

#[test]
fn the_lock_is_freed_if_the_state_file_is_no_longer_writable() {
    needs!(LinuxHost, Root);
    let locks = Scratch::new();
    fs::set_permissions(locks.path(), Permissions::from_mode(0o1777)).unwrap();
    let run = Cmd::lock("job", &url(&locks)).under(as_user(65534));

    let run = start_service(run, &locks, || {
        fs::set_permissions(locks.file("job.tasklock"), Permissions::from_mode(0o400)).unwrap();
    });

    run.expect_code(0).expect_in_stderr("permission denied");
}
