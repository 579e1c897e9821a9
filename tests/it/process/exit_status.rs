//! The exit status of a run is that of its command.

use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGTERM};
use rstest::rstest;

use crate::support::process::{parent, send};
use crate::support::rights::IS_LINUX;
use crate::support::{Host, LockFiles};

#[test]
fn a_run_exits_with_the_code_of_its_command() {
    let host = Host::new(LockFiles);

    for code in [0, 1, 2, 42, 64, 75, 79, 124, 125, 126, 127, 128, 143, 255] {
        let finished = host
            .tasklock("--name job")
            .sh(&format!("exit {code}"))
            .run();
        finished.expect_code(code).expect_silent();
    }
    host.expect_free("job");
}

#[test]
fn a_run_dies_from_the_signal_that_killed_its_command() {
    let host = Host::new(LockFiles);
    let mut signal_numbers = vec![1, 2, 3, 6, 9, 11, 13, 14, 15];
    if IS_LINUX {
        signal_numbers.extend([40, 64]); // These are real-time signals.
    }

    for number in signal_numbers {
        let finished = host
            .tasklock("--name job")
            .sh(&format!("ulimit -c 0; kill -{number} $$"))
            .run();

        assert_eq!(finished.signal, Some(number), "{finished}");
        finished.expect_silent();
        host.expect_free("job");
    }
}

#[test]
fn a_run_dies_from_a_signal_that_another_process_sent_to_its_command() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh("echo $$ > pid; exec sleep 1000")
        .start();
    let command = host.work.wait_for_pid("pid");
    assert_eq!(parent(command), Some(run.pid()));

    send(command, SIGINT);

    run.wait().expect_signal(SIGINT).expect_silent();
    host.expect_free("job");
}

/// The job exits with `code` after the last of the `signals`. `None` stands for a death from SIGTERM.
#[rstest]
#[case::failure(&[SIGTERM], 9, Some(9))]
#[case::success(&[SIGTERM], 0, None)]
#[case::success_after_both(&[SIGINT, SIGTERM], 0, None)]
#[case::success_after_sigint(&[SIGINT], 0, Some(0))]
#[case::success_after_sighup(&[SIGHUP], 0, Some(0))]
fn a_command_that_handles_a_signal_decides_the_exit_code_except_for_0_after_sigterm(
    #[case] signals: &[Signal],
    #[case] code: i32,
    #[case] expected: Option<i32>,
) {
    let host = Host::new(LockFiles);
    let count = signals.len();
    let script = format!(
        "exec 2> /dev/null; n=0; trap 'n=$((n + 1)); echo got $n' HUP INT TERM; echo got 0
        while [ $n -lt {count} ]; do sleep 0.02; done; exit {code}"
    );
    let mut run = host.tasklock("--name job").sh(&script).start();

    for (index, signal) in signals.iter().enumerate() {
        run.wait_for_stdout(&format!("got {index}"));
        run.signal(*signal);
    }

    let finished = run.wait();
    match expected {
        Some(code) => finished.expect_code(code).expect_silent(),
        None => finished.expect_signal(SIGTERM).expect_silent(),
    };
    host.expect_free("job");
}

#[test]
fn an_outer_run_does_not_take_a_terminated_job_for_done() {
    let host = Host::new(LockFiles);
    let outer = || host.tasklock("--name outer --once-key v1 --");
    let script = "trap 'exit 0' TERM; echo $INNER > pid; while :; do sleep 0.02; done";
    let inner = [
        "sh",
        "-c",
        "INNER=$$ exec tasklock --name job -- sh -c \"$0\"",
        script,
    ];
    let run = outer().args(inner).start();

    send(host.work.wait_for_pid("pid"), SIGTERM);

    run.wait().expect_signal(SIGTERM);
    outer().arg("true").run().expect_code(0);
}

/// tasklock kills itself with the signal that killed its command, and SIGQUIT normally dumps core.
#[test]
fn tasklock_dumps_no_core_when_its_command_dies_from_sigquit() {
    let host = Host::new(LockFiles);
    let script = "ulimit -c unlimited 2> /dev/null
        tasklock --name job -- sh -c 'ulimit -c 0; kill -QUIT $$'; exit 0";

    let finished = host.command("bash").args(["-c", script]).run();

    // bash would print "Quit (core dumped)", wherever the machine puts the core file.
    finished
        .expect_code(0)
        .expect_in_stderr("Quit")
        .expect_not_printed("core");
}

#[test]
fn success_codes_turn_other_exit_codes_into_0() {
    let host = Host::new(LockFiles);

    for (options, setting, expected_code) in [
        ("--success-codes 24", "", 0),
        ("--success-codes 1,24", "", 0),
        ("--success-codes '1, 24'", "", 0),
        ("--success-codes=24 --success-codes=1", "", 0),
        ("", "success-codes = \"24\"", 0),
        ("", "success-codes = \"1,24\"", 0),
        ("", "success-codes = \"1, 24\"", 0),
        ("", "success-codes = [24]", 0),
        ("", "success-codes = [1,24]", 0),
        ("", "success-codes = [1, 24]", 0),
        ("", "success-codes = []", 24),
        // The option replaces the setting.
        ("--success-codes=1", "success-codes = 24", 24),
    ] {
        host.work.write("config", format!("[lock.job]\n{setting}"));
        let line = format!("tasklock --name job --config config {options} -- sh -c 'exit 24'");

        let finished = host.shell(&line).run();

        assert_eq!(finished.code, Some(expected_code), "{setting}");
    }
}

#[test]
fn invalid_success_codes_are_rejected() {
    let host = Host::new(LockFiles);

    for codes in ["", "1,", "256", "-1", "one"] {
        let finished = host
            .tasklock(&format!("--name job --success-codes={codes} -- true"))
            .run();
        finished.expect_code(64).expect_in_stderr("--success-codes");
    }
}
