//! What the history records about how a run finished.

use rstest::rstest;
use serde_json::Value;
use tasklock::model::RunOutcome;

use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
fn a_missing_command_is_recorded_as_not_started(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    host.tasklock("--name typo /no/command")
        .run()
        .expect_code(127);

    host.tasklock("status typo")
        .run()
        .expect_in_stdout("  last run: not started, tried ");
    host.tasklock("history --format chart")
        .run()
        .expect_in_stdout("  typo: not started on ");
}

/// Only the second run keeps a line, because the first lacks the option and the third succeeds. A
/// line of mere decoration, such as `╵`, doesn't count as the last line.
#[rstest]
fn record_last_line_keeps_the_error_of_a_failed_run_without_colors_or_passwords(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let colored_error = "\u{1b}[1;31mcannot \u{1b}(B\u{1b}[mreach redis://me:secret@web9\u{1b}[0m\r\n\u{1b}[31m╵\u{1b}[0m";
    for (option, text, code) in [
        ("", "not requested", 3),
        ("--record-last-line", colored_error, 4),
        ("--record-last-line", "7 files", 0),
    ] {
        // The text overwrites a progress indicator, and an empty line follows it.
        let script = format!("printf '10%%\\r%s\\r\\n\\n' \"$TEXT\" >&2; exit {code}");
        host.tasklock(&format!("--name job {option}"))
            .env("TEXT", text)
            .sh(&script)
            .run()
            .expect_code(code);
    }

    let expected = "cannot reach redis://me:…@web9";
    for args in ["history job", "history job job", "history --format chart"] {
        let history = host.tasklock(args).env("COLUMNS", "200").run();
        assert_eq!(history.stdout.matches(expected).count(), 1, "{history}");
        history.expect_not_printed("files");
    }

    let history = host.tasklock("history --json job").run().json();
    let last_lines = [0, 1, 2].map(|run| history["runs"][run]["last_line"].as_str());
    assert_eq!(last_lines, [None, Some(expected), None]);
}

#[test]
fn the_last_line_is_truncated_to_200_characters() {
    let host = Host::new(LockFiles);
    let script = format!("echo {} >&2; exit 3", "é".repeat(300));

    host.tasklock("--name job --record-last-line")
        .sh(&script)
        .run()
        .expect_code(3);

    let status = host.tasklock("status --json job").run().json();
    assert_eq!(status["last_run"]["last_line"], "é".repeat(200));
}

/// A line of dots says nothing, and "start" is too far back to explain the failure. So no line is
/// recorded.
#[test]
#[ignore = "slow"]
fn a_line_followed_by_megabytes_of_progress_dots_is_not_the_last_line() {
    let host = Host::new(LockFiles);
    let script = "{ echo start; yes . | head -c 3000000; } >&2; exit 3";

    host.tasklock("--name job --record-last-line")
        .sh(script)
        .run()
        .expect_code(3);

    let status = host.tasklock("status --json job").run().json();
    assert_eq!(status["last_run"]["child_exit"], 3);
    assert_eq!(status["last_run"]["last_line"], Value::Null);
}

#[rstest]
#[case::lock_files(LockFiles)]
#[ignore = "slow"]
#[case::redis(Redis)]
fn only_an_exit_code_in_success_codes_is_recorded_as_a_success(#[case] store: Store) {
    let host = Host::new(store);
    let job = host.tasklock("--name job -q --print-failure --success-codes");

    let listed = job.clone().arg("1,24").sh("exit 24").run();
    let unlisted = job.arg("3").sh("exit 24").run();

    listed.expect_code(0).expect_silent();
    unlisted.expect_error(24, "tasklock: \"job\" failed: exit 24 after ");
    host.tasklock("status --max-age 1h job")
        .run()
        .expect_code(0);

    let table = host.tasklock("history job").run().stdout;
    assert_eq!(table.matches("  ok (exit 24)  ").count(), 1, "{table}");
    let history = host.tasklock("history --json job").run().json();
    assert_eq!(history["runs"][0]["success"], true);
    assert_eq!(history["runs"][0]["child_exit"], 24);

    // The stored outcome says so too.
    let stored = host.client("reader").history();
    assert_eq!(stored[0].outcome, RunOutcome::Exit(0));
}

#[rstest]
fn an_exit_code_in_success_codes_marks_the_job_as_done(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    for options in [
        "--name daily --once-since 00:00",
        "--name hourly --once-per 1h",
        "--name keyed --once-key a",
    ] {
        let args = format!("{options} -q --print-failure --success-codes 24 --success-codes 1");
        let job = host.tasklock(&args).sh("exit 24");

        job.clone().run().expect_code(0).expect_silent();
        job.run().expect_code(75).expect_silent();
    }
}

/// Every job exits with a code that would normally count as a success. The final `--once-since` run
/// would be skipped if a success had been recorded.
#[rstest]
#[case::sigterm("", "kill -TERM $PID", 143, 143, "exit 143")]
#[case::sigint("", "kill -INT $PID", 130, 130, "exit 130")]
#[case::sigquit("", "kill -QUIT $PID", 131, 131, "exit 131")]
#[case::sighup("", "kill -HUP $PID", 129, 129, "exit 129")]
#[case::sigterm_and_own_code("", "kill -TERM $PID", 24, 24, "exit 24")]
#[case::sigterm_and_clean_exit("", "kill -TERM $PID", 0, 143, "stopped by TERM")]
#[case::sigint_and_clean_exit("", "kill -INT $PID", 0, 0, "stopped by INT")]
#[case::stop("", "tasklock stop job", 0, 79, "stopped by ")]
#[case::replace(
    "",
    "tasklock --name job --wait 1m --replace running false",
    0,
    79,
    "stopped by "
)]
#[case::max_runtime("--max-runtime 0.5", "", 0, 124, "timed out")]
#[ignore = "slow"]
fn a_run_that_was_told_to_stop_is_never_a_success(
    #[case] option: &str,
    #[case] stop_command: &str,
    #[case] job_exit_code: i32,
    #[case] expected_code: i32,
    #[case] expected_outcome: &str,
) {
    let host = Host::new(LockFiles);
    let args = format!("--name job --success-codes 24,129,130,131,143 --once-since 00:00 {option}");
    let script = format!(
        "trap 'exit {job_exit_code}' HUP INT QUIT TERM; echo ready; while :; do sleep 0.01; done"
    );
    let mut run = host.tasklock(&args).sh(&script).start();
    run.wait_for_stdout("ready\n");

    host.shell(stop_command)
        .env("PID", run.pid().to_string())
        .run();

    assert_eq!(run.wait().shell_status(), expected_code);
    host.tasklock("history job")
        .run()
        .expect_in_stdout(&format!("  {expected_outcome}"));
    host.tasklock("--name job --once-since 00:00 echo ran")
        .run()
        .expect_code(0)
        .expect_exact_stdout("ran\n");
}
