//! Stopping a run that holds a lock file.

use rstest::rstest;

use super::{ANN, BOB, ROOT, as_user, chmod, host_with_lock_directory};
use crate::support::process::{freeze, pid_one, thaw};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles};

/// A run checks its files only once a second, so `stop` sends it SIGURG. The supervisor's unit tests
/// show that this signal causes an immediate check.
#[rstest]
#[case::request("--name job", "unlock --wait 0 job", 75)]
#[case::semaphore("--name job --slots 2", "unlock --wait 0 job", 75)]
#[case::forced("--name job", "unlock --force job", 0)]
fn a_stop_wakes_the_holder(#[case] run_args: &str, #[case] stop_args: &str, #[case] code: i32) {
    let host = Host::new(LockFiles);
    // The gate keeps the run alive, in case a regular check finds the request before the signal is sent.
    let mut cleanup = host.work.gate("cleanup");
    let script = "trap 'read _ <cleanup; exit' TERM; echo ready; while :; do sleep 0.02; done";
    let run = host.tasklock(&format!("{run_args} -vv --kill-after 10m"));
    let mut job = run.sh(script).start();
    job.wait_for_stdout("ready");

    host.tasklock(stop_args).run().expect_code(code);

    job.wait_for_stderr("received URG");
    cleanup.open();
    job.wait().expect_code(79);
}

#[test]
fn stop_waits_for_a_suspended_run_without_resuming_it() {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name job"));
    let pid = job.running.pid();
    freeze(pid);

    let mut unlock = host.tasklock("unlock job").start();
    unlock.wait_for_stderr("waiting until \"job\" is released");
    assert!(unlock.is_running());

    thaw(pid);
    unlock.wait().expect_code(0);
    job.wait().expect_code(79);
}

/// "killed" describes a lock that is only held by the leftover processes of a killed tasklock. This
/// job is just slow to stop, because its SIGTERM handler blocks until the test opens the gate.
#[test]
fn a_job_that_cleans_up_after_a_stop_request_is_not_shown_as_killed() {
    let host = Host::new(LockFiles);
    let mut cleanup = host.work.gate("cleanup");
    let script = "trap 'echo stopped; read _ <cleanup; exit 3' TERM
        echo ready; while :; do sleep 0.02; done";
    let mut job = host.tasklock("--name job").sh(script).start();
    job.wait_for_stdout("ready");

    host.ask_to_stop("job");
    job.wait_for_stdout("stopped");

    for (args, code) in [("status job", 75), ("list", 0), ("unlock --wait 0 job", 75)] {
        let shown = host.tasklock(args).run();
        shown.expect_code(code).expect_not_printed("killed");
    }

    assert!(job.is_running());
    cleanup.open();
    job.wait().expect_code(79);
}

#[rstest]
#[case::stranger_stops_root(ROOT, ROOT, BOB, false)]
#[case::stranger_stops_user(ROOT, ANN, BOB, false)]
#[case::same_user(ROOT, ANN, ANN, true)]
#[case::root(ROOT, ANN, ROOT, true)]
#[case::directory_owner(BOB, ROOT, BOB, true)]
fn only_its_user_root_and_the_directory_owner_can_stop_a_run(
    #[case] directory_owner: u32,
    #[case] running_user: u32,
    #[case] stopping_user: u32,
    #[case] may_stop: bool,
) {
    needs!(HiddenProcesses, Root, Namespaces);
    let host = host_with_lock_directory(directory_owner, 0o1777);
    // The holder runs in a container, so its recorded pid belongs to another process out here.
    let in_container = pid_one().into_iter().chain(as_user(running_user));
    let holder = Job::start(host.tasklock("--name job").under(in_container));
    let status = host.tasklock("status job").run();
    status.expect_code(75).expect_not_printed("killed");
    let state_before = host.locks.read("job.tasklock");
    let as_stopping_user = |args| host.tasklock(args).under(as_user(stopping_user)).run();

    let unlock = as_stopping_user("unlock --json job");

    if may_stop {
        unlock.expect_code(0);
        holder
            .wait()
            .expect_code(79)
            .expect_in_stderr("asked this run to stop");
    } else {
        unlock
            .expect_code(77)
            .expect_in_stderr(": only its own user, root, and the owner");
        assert_eq!(unlock.stderr.lines().count(), 1, "{unlock}");
        as_stopping_user("unlock --force job").expect_code(77);
        assert_eq!(host.locks.read("job.tasklock"), state_before);
        holder.succeed().expect_silent();
    }
}

#[test]
fn the_user_of_a_rootless_container_can_stop_its_runs() {
    needs!(HiddenProcesses, Root, Namespaces, RootlessContainers);
    let host = Host::new(LockFiles);
    chmod(host.locks.path(), 0o1777);
    let user = as_user(BOB).into_iter();
    let container = [
        "unshare",
        "--map-root-user",
        "--pid",
        "--fork",
        "--kill-child",
    ];
    let container = user.chain(container.map(str::to_owned));
    let holder = Job::start(host.tasklock("--name job").under(container));

    let unlock = || host.tasklock("unlock job");
    unlock().under(as_user(ANN)).run().expect_code(77);
    unlock().under(as_user(BOB)).run().expect_code(0);
    holder.wait().expect_code(79);
}

/// For `Cmd::under`: runs a command as `user`, in a user namespace in which that user has the ID `seen_as`.
fn as_user_seen_as(user: u32, seen_as: Option<u32>) -> Vec<String> {
    let mut wrapper = Vec::from(as_user(user));
    if let Some(uid) = seen_as {
        wrapper.extend(["unshare".to_owned(), format!("--map-user={uid}")]);
    }
    wrapper
}

#[rstest]
#[case::holder_inside(Some(1234), None)]
#[case::stop_inside(None, Some(1234))]
#[case::both_inside(Some(1234), Some(1000))]
fn a_user_can_stop_their_run_in_another_user_namespace(
    #[case] holder_uid: Option<u32>,
    #[case] stopping_uid: Option<u32>,
) {
    needs!(LinuxHost, Root, RootlessContainers);
    let host = host_with_lock_directory(ANN, 0o700);
    let run = host.tasklock("--name job");
    let holder = Job::start(run.under(as_user_seen_as(ANN, holder_uid)));

    let stop = host.tasklock("stop job");
    let stop = stop.under(as_user_seen_as(ANN, stopping_uid));

    stop.run().expect_code(0);
    holder.wait().expect_code(79);
}

/// In a sticky directory, the holder's user could never replace another user's request. And a holder with
/// the ID 65534 sees the files of all unmapped users as its own.
#[rstest]
#[case::sticky_directory(0o1777, 1234)]
#[case::overflow_uid(0o777, 65534)]
fn no_request_is_left_under_the_holder_s_uid(#[case] mode: u32, #[case] holder_uid: u32) {
    needs!(LinuxHost, Root, RootlessContainers);
    let host = host_with_lock_directory(ROOT, mode);
    let run = host.tasklock("--name job");
    let _holder = Job::start(run.under(as_user_seen_as(ANN, Some(holder_uid))));

    host.ask_to_stop("job");

    let has_request = |uid| host.locks.file(&format!("job.stop.0.{uid}")).is_symlink();
    assert!(has_request(ROOT));
    assert!(!has_request(holder_uid));
}

/// `stop` creates a symbolic link, and `stop --force` replaces the lock file. A holder obeys only
/// if the new file belongs to its own user, root or the directory's owner. `renew` panics if the
/// holder was stopped.
#[test]
fn another_user_cannot_stop_a_run_of_root_by_tampering_with_its_files() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    chmod(host.locks.path(), 0o1777);
    let shell_as_bob = |script: &str| {
        let shell = host.shell(script).directory(host.locks.path());
        shell.under(as_user(BOB)).run()
    };
    shell_as_bob("touch job.lock").expect_code(0);
    let mut holder = host.client("holder");
    holder.acquire();

    // Bob replaces the lock file, and forges stop requests in root's name and in his own.
    shell_as_bob("touch new; mv -f new job.lock").expect_code(0);
    let forge = |uid| format!("ln -s '{} x' job.stop.0.{uid}", holder.claim.holder.id);
    for uid in [ROOT, BOB] {
        shell_as_bob(&forge(uid)).expect_code(0);
    }
    holder.renew();

    // A hard link to root's state file makes the replacement look as if root had created it.
    shell_as_bob("rm job.lock; ln job.tasklock job.lock").expect_code(0);
    holder.renew();
}

/// `--replace running` would stop the holder, but the holder belongs to root. The dry run predicts
/// that Bob would be denied (77).
#[test]
fn a_dry_run_fails_if_its_user_may_not_stop_the_holder() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    chmod(host.locks.path(), 0o1777);
    let job = Job::start(host.tasklock("--name job"));

    let dry_run = host.tasklock("--name job --dry-run --wait 1m --replace running true");

    let dry_run = dry_run.under(as_user(BOB)).run();
    dry_run.expect_code(77).expect_in_stderr("cannot stop");
    job.succeed();
}
