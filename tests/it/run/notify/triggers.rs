//! Which outcomes of a run cause a notification.

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::Value;

use super::{expect_no_notification, expect_one_notification, take_notifications, with_notify};
use crate::support::{Host, Job, LockFiles, NO_SERVER, Redis, Store};

#[rstest]
#[ignore = "slow"]
fn each_failure_is_reported_and_counted_until_the_next_success(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    for (args, code, fragment, failures) in [
        ("false", 1, "failed: exit 1 after ", "1"),
        ("./missing", 127, "could not start: ", "2"),
        ("--max-runtime 0.1 sleep 600", 124, "timed out after ", "3"),
    ] {
        let run = with_notify(&host, &format!("--name job {args}")).run();
        run.expect_code(code);
        let notification = expect_one_notification(&host, fragment);
        assert_eq!(
            notification["TASKLOCK_FAILURES"], failures,
            "{notification}"
        );
        assert_eq!(notification["success"], false);
    }

    with_notify(&host, "--name job true").run().expect_code(0);
    expect_no_notification(&host);

    let killed = with_notify(&host, "--name job").sh("kill -KILL $$").run();
    killed.expect_signal(Signal::SIGKILL).expect_silent();
    let notification = expect_one_notification(&host, "killed by KILL");
    assert_eq!(notification["TASKLOCK_FAILURES"], "1");
}

#[test]
fn an_exit_code_in_success_codes_is_a_success_and_is_not_reported() {
    let host = Host::new(LockFiles);

    for (options, code, is_success) in [("--success-codes 24", 0, true), ("", 24, false)] {
        let run = with_notify(&host, &format!("--name job --report report {options}"));
        run.sh("exit 24").run().expect_code(code);

        let report: Value = serde_json::from_str(&host.work.read("report")).unwrap();
        assert_eq!(report["success"], is_success);
        assert_eq!(take_notifications(&host).is_empty(), is_success);
    }
}

/// Only a run with a command uses the hook. The subcommand `acquire` doesn't, even if Redis is down.
#[rstest]
#[ignore = "slow"]
fn skips_and_errors_of_acquire_are_not_reported(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(with_notify(&host, "--name job --once-key a"));
    for args in ["--name job true", "--name job --wait 0.1 true"] {
        with_notify(&host, args).run().expect_code(75);
    }
    holder.succeed();

    for (args, code) in [
        ("--name job --once-key a true", 75),
        ("pause job 1h", 0),
        ("--name job true", 75),
        (
            &format!("acquire a --ttl 1m --store-timeout 0.1 --url {NO_SERVER}"),
            69,
        ),
    ] {
        with_notify(&host, args).run().expect_code(code);
    }
    expect_no_notification(&host);
}

#[rstest]
#[ignore = "slow"]
fn a_deliberate_stop_is_not_reported(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    for request in [
        "stop job",
        "stop --force job",
        "--name job --wait 1m --replace running true",
    ] {
        let job = Job::start(with_notify(&host, "--name job --ttl 12s"));
        with_notify(&host, request).run().expect_code(0);
        job.wait().expect_code(79);
        expect_no_notification(&host);
    }

    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        let job = Job::start(with_notify(&host, "--name job"));
        job.running.signal(signal);
        job.wait().expect_signal(signal);
        expect_no_notification(&host);
    }
}

#[test]
fn ctrl_c_is_not_reported_even_if_the_command_handles_it() {
    let host = Host::new(LockFiles);
    let script = "trap 'exit 1' INT; echo ready; while :; do sleep 0.02; done";
    let mut terminal = with_notify(&host, "--name job").sh(script).on_terminal();
    terminal.wait_for("ready");

    terminal.type_keys("\x03");

    assert_eq!(terminal.wait().code(), Some(1));
    expect_no_notification(&host);
}

/// The worker ignores the SIGTERM that the crash of its script earns it. It could keep the lock for good,
/// so the failure can't wait for the release.
#[rstest]
#[ignore = "slow"]
fn a_crash_is_reported_once_while_its_leftovers_keep_the_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.work.write(
        "worker",
        "trap '' TERM; echo $$ >pid; until [ -e end ]; do sleep 0.02; done",
    );
    let hook = format!(
        "printenv TASKLOCK_OUTPUT >output; {}",
        super::RECORDING_HOOK
    );
    let run = host
        .tasklock("--name job --kill-after 2s --record-output --notify")
        .arg(hook);
    let run = run.sh("echo out of memory >&2; sh worker & until [ -e crash ]; do sleep 0.02; done; kill -9 $$").start();
    let worker = host.work.wait_for_pid("pid");

    host.work.write("crash", "");

    super::wait_for_notification(&host);
    let notification = expect_one_notification(&host, "failed: killed by KILL");
    let text = notification["text"].as_str().unwrap();
    assert!(text.contains(&format!("pid {worker}")), "{text}");
    assert_eq!(notification["event"], "failed");
    assert_eq!(notification["TASKLOCK_FAILURES"], "1");
    assert_eq!(host.work.read("output"), "out of memory\n");
    host.expect_held("job");

    host.work.write("end", "");
    run.wait().expect_signal(Signal::SIGKILL);
    expect_no_notification(&host);
}
