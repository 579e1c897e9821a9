//! Services and daemons that a job may have left running on purpose.

use std::time::Duration;

use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use rstest::rstest;

use super::fixtures::{
    SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS, expect_lock_held_then_let_step_finish,
    let_job_finish, logged_signals, queue_next_run, wait_for_logged_signals,
};
use crate::support::process::alive;
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

/// Writes the service's pid to `pid`. The exit code is that of a script that was cancelled with SIGTERM.
const START_SERVICE_AND_EXIT_143: &str = "sh -c 'echo $$ > pid; exec sleep 1000' > /dev/null 2>&1 &
    until [ -s pid ]; do sleep 0.02; done; exit 143";

/// A command that exits by itself may have left processes running on purpose: here, a daemon and a
/// `sleep`.
#[test]
fn background_processes_survive_an_ordinary_failure() {
    let host = Host::new(LockFiles);
    let script = "setsid sh -c 'echo $$ > pid; exec sleep 1000' & sleep 1000 &
        until [ -s pid ]; do sleep 0.02; done; exit 4";

    let finished = host.tasklock("--name job").sh(script).run();

    finished.expect_code(4).expect_silent();
    let daemon = host.work.wait_for_pid("pid");
    // A process is briefly missing from the list while it calls exec.
    wait_until!(finished.survivors().contains(&daemon) && finished.survivors().len() == 2);
    host.expect_free("job");
}

/// A cancellation spares processes in their own session (setsid). nohup protects against SIGHUP, but
/// not against SIGTERM.
#[rstest]
#[case::setsid_survives_an_exit("setsid", None, true)]
#[case::setsid_survives_sigterm("setsid", Some(SIGTERM), true)]
#[case::setsid_survives_sighup("setsid", Some(SIGHUP), true)]
#[case::nohup_survives_an_exit("nohup", None, true)]
#[case::nohup_dies_from_sigterm("nohup", Some(SIGTERM), false)]
#[case::nohup_survives_sighup("nohup", Some(SIGHUP), true)]
fn a_daemon_does_not_keep_the_lock(
    #[values(LockFiles, Redis)] store: Store,
    #[case] launcher: &str,
    #[case] signal: Option<Signal>,
    #[case] survives: bool,
) {
    let host = Host::new(store);
    let last_step = if signal.is_some() {
        "sleep 1000"
    } else {
        "exit 0"
    };
    let script = format!(
        "{launcher} sh -c 'echo $$ > pid; exec sleep 1000' > /dev/null 2>&1 &
        until [ -s pid ]; do sleep 0.02; done; echo ready; {last_step}"
    );
    let mut run = host.tasklock("--name job").sh(&script).start();
    run.wait_for_stdout("ready");
    let daemon = host.work.wait_for_pid("pid");

    if let Some(signal) = signal {
        run.signal(signal);
    }

    let finished = run.wait();
    finished.expect_silent();
    host.tasklock("--name job -- true").run().expect_code(0);
    assert_eq!(alive(daemon), survives);
}

/// The command exits with 0 despite the signal. tasklock then spares background processes that ignore
/// SIGHUP, as they do under nohup.
#[rstest]
fn a_service_survives_a_signal_that_the_command_survives(
    #[values(SIGINT, SIGHUP, SIGQUIT)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let script = "exec 2> /dev/null; trap 'echo received >> signals' HUP INT QUIT
        (trap '' HUP INT QUIT; sh -c 'echo $PPID' > pid; exec sleep 1000) &
        until [ -e end ]; do sleep 0.02 || :; done";
    let run = host.tasklock("--name job").sh(script).start();
    let service = host.work.wait_for_pid("pid");

    run.signal(signal);
    wait_for_logged_signals(&host, 1);
    let_job_finish(&host);

    let finished = run.wait();
    finished.expect_code(0).expect_silent();
    assert!(alive(service));
}

/// If the command itself ignores SIGHUP, all of its workers inherit that, so they aren't services.
#[rstest]
#[case::around_tasklock("nohup tasklock --name job -- sh command")]
#[case::around_the_command("tasklock --name job -- nohup sh command")]
fn nohup_for_the_whole_job_does_not_spare_its_workers(#[case] command_line: &str) {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    host.work
        .write("command", "trap 'exit 0' INT; sh script & wait");
    let run = host.shell(&format!("exec {command_line}")).start();
    host.work.wait_for_pid("pid");
    let next_run = queue_next_run(&host);

    run.signal(SIGINT);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_code(0);
}

/// Like a REPL, the command goes on after SIGINT. It has survived the signal after one second. Exit
/// code 130 says that the signal has ended the command after all.
#[rstest]
#[case::success(0, true)]
#[case::failure(1, true)]
#[case::cancellation(130, false)]
#[ignore = "slow"]
fn a_signal_that_the_command_has_survived_only_cancels_earlier_work(
    #[case] code: i32,
    #[case] later_work_survives: bool,
) {
    let host = Host::new(LockFiles);
    let script = format!(
        "trap 'is_signalled=1' INT; sh -c 'echo $$ > earlier; exec sleep 1000' &
        until [ -n \"$is_signalled\" ]; do sleep 0.02; done
        sleep 4; sleep 1000 & echo $! > later; exit {code}"
    );
    let run = host.tasklock("--name job").sh(&script).start();
    let earlier_work = host.work.wait_for_pid("earlier");

    run.signal(SIGINT);

    let finished = run.wait();
    finished.expect_code(code);
    assert!(!alive(earlier_work));
    assert_eq!(alive(host.work.wait_for_pid("later")), later_work_survives);
}

/// Exit code 124 only suggests a cancellation, so tasklock waits up to `--kill-after` for the remaining
/// processes, and doesn't signal them.
#[test]
#[ignore = "slow"]
fn a_step_that_outlives_timeout_keeps_the_lock_and_gets_no_second_signal() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let run = host
        .tasklock("--name job --kill-after 20s")
        .sh("timeout 2 sh script")
        .start();
    host.work.wait_for_pid("pid");
    let next_run = queue_next_run(&host);

    // After two seconds, timeout(1) sends SIGTERM and exits with 124.
    wait_for_logged_signals(&host, 1);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_code(124);
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// tasklock sees only exit code 143 (128 + SIGTERM), which doesn't prove a cancellation. It therefore
/// waits up to `--kill-after` for the remaining processes, and doesn't signal them.
#[test]
fn a_step_whose_script_the_command_has_killed_keeps_the_lock_and_gets_no_signal() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let command =
        "sh script & until [ -s pid ]; do sleep 0.02; done; kill $!; echo killed; wait $!";

    let mut run = host
        .tasklock("--name job --kill-after 20s")
        .sh(command)
        .start();
    run.wait_for_stdout("killed");

    let next_run = queue_next_run(&host);
    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_code(143);
    assert_eq!(host.work.read("signals"), "");
}

/// Exit code 143 (128 + SIGTERM) only suggests a cancellation, so a remaining process may be unfinished
/// work or an intended service.
#[rstest]
#[ignore = "slow"]
fn after_exit_143_a_service_delays_the_release_by_kill_after_and_survives(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    let finished = host
        .tasklock("--name job --kill-after 300ms")
        .sh(START_SERVICE_AND_EXIT_143)
        .run();

    finished.expect_code(143).expect_silent();
    assert!(finished.elapsed >= Duration::from_millis(300), "{finished}");
    host.expect_free("job");
    let service = host.work.wait_for_pid("pid");
    assert!(alive(service));
}

/// Exit code 143 (128 + SIGTERM) suggests a cancellation, so tasklock waits up to `--kill-after` for
/// remaining processes, unless they have a session of their own.
#[rstest]
#[ignore = "slow"]
fn after_exit_143_a_daemon_does_not_delay_the_release(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let script = format!("setsid {START_SERVICE_AND_EXIT_143}");

    let finished = host
        .tasklock("--name job --kill-after 20s")
        .sh(&script)
        .run();

    finished.expect_code(143).expect_silent();
    assert!(finished.elapsed < Duration::from_secs(20), "{finished}");
    let daemon = host.work.wait_for_pid("pid");
    assert!(alive(daemon));
}

/// Exit code 143 (128 + SIGTERM) suggests a cancellation, so tasklock waits up to `--kill-after` in
/// case the service is unfinished work. `unlock` is another name for `stop`.
#[rstest]
#[case::sigterm(Some(SIGTERM))]
#[case::sigint(Some(SIGINT))]
#[case::unlock(None)]
#[ignore = "slow"]
fn a_signal_or_unlock_cuts_the_wait_for_a_service_short_and_spares_the_service(
    #[case] signal: Option<Signal>,
) {
    let host = Host::new(LockFiles);
    let mut run = host
        .tasklock("--name job -v --kill-after 20s")
        .sh(START_SERVICE_AND_EXIT_143)
        .start();
    let service = host.work.wait_for_pid("pid");
    run.wait_for_stderr("is still running");
    let next_run = host
        .tasklock("--name job --wait 10m -- true")
        .start_waiting();

    if let Some(signal) = signal {
        run.signal(signal);
    } else {
        host.tasklock("unlock job").run().expect_code(0);
    }

    let finished = run.wait();
    finished.expect_code(143);
    assert!(finished.elapsed < Duration::from_secs(20), "{finished}");
    next_run.wait().expect_code(0);
    assert!(alive(service));
}

/// With `pipefail`, `yes | head` exits with 141, which is how a shell reports SIGPIPE.
#[rstest]
#[case::accepted("141", "exit 141", true)]
#[case::another_code("141", "exit 137", false)]
#[case::killed_shell("137", "kill -KILL $$", false)]
#[ignore = "slow"]
fn a_success_code_under_c_is_not_a_death_by_a_signal(
    #[case] codes: &str,
    #[case] last_step: &str,
    #[case] service_survives: bool,
) {
    let host = Host::new(LockFiles);
    // Without the `$!`, tasklock would refuse the text.
    let text = START_SERVICE_AND_EXIT_143.replace("exit 143", &format!(": $!; {last_step}"));
    let run = host.tasklock(&format!(
        "--name job --kill-after 100ms --success-codes {codes} -c"
    ));

    let finished = run.arg(&text).run();

    assert_eq!(
        alive(host.work.wait_for_pid("pid")),
        service_survives,
        "{finished}"
    );
}
