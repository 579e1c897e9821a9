//! Hooks that fail, hang or print.

use std::time::Duration;

use nix::sys::signal::Signal;

use crate::support::rights::needs;
use crate::support::{Host, LockFiles, process, wait_until};

/// A hook that never finishes, ignores SIGTERM, and has a child in another process group.
const HANGING_HOOK: &str = "trap '' TERM; setsid sleep 600 & echo $! >started; sleep 600";

#[test]
fn a_failed_hook_is_reported_in_one_line_that_does_not_quote_it() {
    let host = Host::new(LockFiles);

    for (hook, problem) in [
        ("echo reply; echo error >&2; exit 22", "exited with 22"),
        ("./secret", "exited with 127"),
        (
            "htps://localhost/secret?a=1&b=2",
            "is a malformed URL: it has to start with https:// or http://",
        ),
        ("echo 'secret", "exited with 2"),
        ("kill $$", "was killed by TERM"),
    ] {
        let run = host
            .tasklock("--name job -q --notify")
            .arg(hook)
            .sh("echo data; exit 3")
            .run();

        run.expect_code(3).expect_exact_stdout("data\n");
        assert_eq!(
            run.stderr,
            format!("tasklock: the --notify hook {problem}\n")
        );
    }

    let status = host.tasklock("status job").run();
    status.expect_in_stdout("last run: exit 3");
}

#[test]
fn the_output_of_a_hook_is_only_shown_with_verbose_and_on_standard_error() {
    let host = Host::new(LockFiles);
    let quiet = host
        .tasklock("--name job --notify")
        .arg("echo reply")
        .sh("echo data; exit 3")
        .run();
    quiet.expect_exact_stdout("data\n").expect_silent();

    let verbose = host
        .tasklock("--name job -v --notify")
        .arg("echo reply")
        .sh("echo data; exit 3")
        .run();
    verbose.expect_exact_stdout("data\n");
    verbose.expect_in_stderr("\nreply\n");
}

#[test]
#[ignore = "slow"]
fn a_hook_that_hangs_is_killed_after_30_seconds() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --notify")
        .arg(HANGING_HOOK)
        .sh("exit 3")
        .run();

    run.expect_code(3);
    run.expect_in_stderr("hook did not finish within 30s");
    assert_eq!(run.stderr.lines().count(), 1, "{run}");
    assert!(run.elapsed >= Duration::from_secs(30), "{run}");
    wait_until!(run.survivors().is_empty());
}

/// The hook ignores SIGTERM, and writes its child's pid to `started`. The run keeps the job's exit
/// code.
#[test]
#[ignore = "slow"]
fn a_signal_stops_a_hanging_hook_and_its_children() {
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
        let host = Host::new(LockFiles);
        let run = host
            .tasklock("--name job --report report --notify")
            .arg(HANGING_HOOK)
            .sh("exit 3")
            .start();
        host.work.wait_for_pid("started");

        run.signal(signal);

        let run = run.wait();
        run.expect_code(3).expect_in_stderr("hook was stopped");
        wait_until!(run.survivors().is_empty());
    }
}

#[test]
#[ignore = "slow"]
fn a_hook_that_is_sending_may_finish_after_sigterm() {
    let host = Host::new(LockFiles);
    // The hook itself sends SIGTERM to tasklock.
    let hook = "kill $PPID; sleep 0.2; echo done >finished";
    host.tasklock("--name job --notify")
        .arg(hook)
        .sh("exit 3")
        .run()
        .expect_code(3)
        .expect_silent();

    assert_eq!(host.work.read("finished"), "done\n");
}

#[test]
fn a_hook_may_leave_its_work_to_the_background() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --notify")
        .arg("sleep 600 & echo $! >started")
        .sh("exit 3")
        .run();

    run.expect_code(3).expect_silent();
    assert!(process::alive(host.work.wait_for_pid("started")));
    host.expect_free("job");
}

/// As a container's first process, tasklock adopts all orphans, and only gets the signals that it
/// handles. The hanging hook writes `started` once it is running.
#[test]
#[ignore = "slow"]
fn as_pid_one_tasklock_waits_for_the_hook_and_still_obeys_signals() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    // The exit of an orphan must not be mistaken for the exit of the hook.
    let orphaning = "(true &); sleep 0.2; echo done >finished";
    let run = host
        .tasklock("--name job --notify")
        .arg(orphaning)
        .sh("exit 3")
        .under(process::pid_one());
    run.run().expect_code(3).expect_silent();
    assert_eq!(host.work.read("finished"), "done\n");

    let run = host
        .tasklock("--name job --notify")
        .arg(HANGING_HOOK)
        .sh("exit 3")
        .under(process::pid_one());
    let run = run.start();
    host.work.wait_for_pid("started");
    let tasklock_pid = process::descendants(run.pid())[0];
    process::send(tasklock_pid, Signal::SIGTERM);
    run.wait()
        .expect_code(3)
        .expect_in_stderr("hook was stopped");
}
