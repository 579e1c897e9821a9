//! `--output-on-failure` and `--record-last-line`, which capture the command's output.

use std::fs;
use std::time::Duration;

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};
use rstest::rstest;

use super::fixtures::{calling_script, find_named};
use crate::support::process::{self, alive, freeze, thaw, wait_for_end};
use crate::support::rights::needs;
use crate::support::{Finished, Host, LockFiles};

/// For `Cmd::under`: both streams go to the same place, as under cron.
const STDERR_TO_STDOUT: [&str; 4] = ["sh", "-c", "exec \"$@\" 2>&1", "sh"];

/// Splits standard output into tasklock's failure message, without the duration, and the job's output.
#[track_caller]
fn message_and_output(finished: &Finished) -> (&str, &str) {
    let (message, output) = finished.stdout.split_once('\n').expect("a failure message");
    (message.split(" after ").next().unwrap(), output)
}

#[rstest]
#[case::exit_code("", "exit 3", "exit 3")]
#[case::signal("-q", "kill -9 $$", "killed by KILL")]
#[case::timeout("-q --max-runtime 0.5", "exec sleep 1000", "timed out")]
#[case::without_a_guard("-q --on-lost continue", "exit 3", "exit 3")]
#[ignore = "slow"]
fn the_output_is_shown_in_order_if_the_command_fails(
    #[case] options: &str,
    #[case] failure: &str,
    #[case] reason: &str,
) {
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock(&format!("--name job --output-on-failure {options}"))
        .sh(&format!("echo 1; echo 2 >&2; echo 3; {failure}"))
        .under(STDERR_TO_STDOUT)
        .run();

    finished.expect_in_stdout(&format!("tasklock: \"job\" failed: {reason}"));
    assert!(finished.stdout.ends_with("\n1\n2\n3\n"), "{finished}");
}

#[test]
fn the_output_is_hidden_if_the_command_succeeds() {
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --output-on-failure")
        .sh("echo 1; echo 2 >&2")
        .under(STDERR_TO_STDOUT)
        .run();

    finished.expect_code(0).expect_exact_stdout("");
}

#[test]
fn a_missing_command_is_still_reported() {
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --output-on-failure ./missing")
        .run();

    finished.expect_code(127).expect_in_stderr("missing");
}

#[test]
fn the_output_is_shown_if_tasklock_is_pid_one() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    let script = "exec tasklock --name job --output-on-failure -- sh -c 'echo 1; exit 3' 2>&1";

    let finished = host.shell(script).under(process::pid_one()).run();

    finished.expect_code(3);
    assert_eq!(
        message_and_output(&finished),
        ("tasklock: \"job\" failed: exit 3", "1\n")
    );
}

#[rstest]
#[case::cancelled("kill $RUN", "failed: killed by TERM")]
#[case::stopped("tasklock unlock job", "was stopped")]
fn a_cancelled_or_stopped_run_shows_its_output(#[case] stop_command: &str, #[case] reason: &str) {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --output-on-failure")
        .sh("echo begun; echo $$ > pid; exec sleep 1000")
        .under(STDERR_TO_STDOUT)
        .start();
    host.work.wait_for_pid("pid");

    host.shell(stop_command)
        .env("RUN", run.pid().to_string())
        .run();

    let finished = run.wait();
    finished.expect_in_stdout(&format!("{reason} after "));
    assert!(finished.stdout.ends_with("\nbegun\n"), "{finished}");
}

#[rstest]
#[ignore = "slow"]
#[case::tee_that_outlives_the_script(
    "exec > >(sleep 0.1; tee -a log) 2>&1; echo 1; echo 2",
    "1\n2\n"
)]
#[case::reopened_streams("echo 1; echo 2 > /dev/stderr; echo 3 > /dev/stdout", "1\n2\n3\n")]
#[case::file_size_limit("ulimit -f 0; printf '%2000s\\n' 1", &format!("{:>2000}\n", 1))]
fn the_output_is_complete_however_the_script_writes_it(
    #[case] script: &str,
    #[case] expected: &str,
) {
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --output-on-failure -- bash -c")
        .arg(format!("{script}; exit 3"))
        .under(STDERR_TO_STDOUT)
        .run();

    let (_, output) = message_and_output(&finished);
    assert_eq!(output, expected);
}

/// The harness sends the two streams to different files. Standard output is then probably data, as in
/// `pg_dump > file`, so only standard error is hidden.
#[test]
fn stdout_is_passed_through_if_it_goes_elsewhere_than_stderr() {
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --output-on-failure")
        .sh("echo data; echo progress >&2")
        .run();

    finished.expect_exact_stdout("data\n").expect_silent();
}

#[test]
fn nothing_is_hidden_at_a_terminal() {
    let host = Host::new(LockFiles);

    let mut terminal = host
        .tasklock("--name job --output-on-failure")
        .sh("echo data; echo progress >&2")
        .on_terminal();

    terminal.wait_for("data");
    terminal.wait_for("progress");
}

fn anonymous_memory_in_kb(pid: i32) -> u32 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let value = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))
        .unwrap();
    value.trim().trim_end_matches(" kB").parse().unwrap()
}

#[test]
fn only_the_start_and_the_end_of_a_long_output_are_kept() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    // seq prints 19 MB.
    let script = "seq 2500000; echo $$ > pid; read _ < gate; exit 3";
    let run = host
        .tasklock("--name job --output-on-failure")
        .sh(script)
        .under(STDERR_TO_STDOUT)
        .start();
    host.work.wait_for_pid("pid");

    let reader = find_named(run.processes(), "lock-output").unwrap();
    let memory = anonymous_memory_in_kb(reader);
    assert!(memory < 10_000, "{memory} kB");

    gate.open();
    let finished = run.wait();
    let (message, output) = message_and_output(&finished);
    assert_eq!(message, "tasklock: \"job\" failed: exit 3");
    assert!(output.starts_with("1\n2\n3\n"));
    assert!(output.contains("\ntasklock: 17359 KiB of the output are missing here\n"));
    assert!(output.ends_with("\n2499999\n2500000\n"));
    assert!(output.len() < 1_200_000);
}

#[test]
#[ignore = "slow"]
fn unread_output_blocks_neither_the_job_nor_the_release_nor_sigterm() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let _unread_fifo = host.work.gate("pipe");
    let script = "echo $$ > pid; read _ < gate; seq 100000; echo > printed; exit 3";
    let run = host
        .tasklock("--name job --output-on-failure")
        .sh(script)
        .under(calling_script("exec \"$@\" > pipe 2>&1"))
        .start();
    host.work.wait_for_pid("pid");

    // The job can print more than a pipe holds, even while tasklock is frozen.
    freeze(run.pid());
    gate.open();
    host.work.wait_for_line("printed");
    thaw(run.pid());

    host.wait_until_free("job");

    // Until tasklock has read the reply to its release, SIGTERM only hurries that release. The output
    // starts after that reply, so wait for its first line.
    host.shell("grep -qx 1 pipe").run().expect_code(0);
    run.signal(SIGTERM);
    run.wait().expect_signal(SIGTERM);
}

/// The job leaves a background service that still has the captured output open. What the service has
/// printed so far ("begun") is shown only if the job fails.
#[rstest]
#[ignore = "slow"]
fn a_service_can_keep_printing_and_cron_does_not_wait_for_it(#[values(0, 3)] code: i32) {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let service = "echo begun; echo $$ > pid
        read _ < gate; echo 1 && echo 2 && echo > printed; read _ < gate";
    let script = format!("({service}) & until [ -s pid ]; do sleep 0.02; done; exit {code}");

    // Like cron, cat waits until every process has closed the pipe.
    let finished = host
        .tasklock("--name job --output-on-failure")
        .sh(&script)
        .under(calling_script("\"$@\" 2>&1 | cat"))
        .run();

    assert_eq!(
        finished.stdout.ends_with("\nbegun\n"),
        code != 0,
        "{finished}"
    );
    host.expect_free("job");

    // The output reader stays for as long as the service, which would otherwise get SIGPIPE.
    let reader = find_named(finished.survivors(), "lock-output").unwrap();
    gate.open();
    host.work.wait_for_line("printed");
    assert!(alive(reader));
    gate.open();
    wait_for_end(reader);
}

/// A separate helper process holds the captured output, and prints it if tasklock dies. With
/// `--on-lost continue`, the job outlives tasklock, so its later output appears too.
#[rstest]
#[case::job_is_killed_too("stop", "before\n")]
#[case::job_continues("continue", "before\nafter\n")]
fn the_output_is_shown_even_if_tasklock_is_killed(#[case] on_lost: &str, #[case] output: &str) {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let run = host
        .tasklock(&format!(
            "--name job --output-on-failure --on-lost {on_lost}"
        ))
        .sh("echo before; echo $$ > pid; read _ < gate; echo after")
        .under(STDERR_TO_STDOUT)
        .start();
    let command = host.work.wait_for_pid("pid");

    run.signal(SIGKILL);
    let killed = run.wait();
    killed.expect_signal(SIGKILL);
    if on_lost == "continue" {
        gate.open();
    }
    wait_for_end(command);

    killed.wait_until(|| killed.stdout_now().ends_with(output));
    assert_eq!(
        killed.stdout_now(),
        format!("tasklock: \"job\" failed: tasklock was killed\n{output}")
    );
}

/// The service's output would bury the job's last line, which says why the job failed.
#[test]
#[ignore = "slow"]
fn what_a_service_prints_after_a_failure_is_neither_shown_nor_recorded() {
    let host = Host::new(LockFiles);
    let script = "(sleep 0.3; while echo service; do sleep 0.1; done) & echo 'disk full'; exit 1";

    for options in ["", "--record-last-line"] {
        let finished = host
            .tasklock(&format!("--name job --output-on-failure {options}"))
            .sh(script)
            .under(calling_script("\"$@\" 2>&1 | cat"))
            .run();

        let (_, output) = message_and_output(&finished);
        assert_eq!(output, "disk full\n");
        assert!(finished.elapsed < Duration::from_secs(20), "{finished}");
    }

    host.tasklock("history --json job")
        .run()
        .expect_in_stdout(r#""last_line":"disk full""#);
}

/// Only the history hides the password. The job's own output is unchanged, although
/// `--output-on-failure` puts a message from tasklock in front of it.
#[rstest]
#[case::recorded("--record-last-line", "1\n", r#""no redis://u:…@h""#)]
#[case::both(
    "--record-last-line --output-on-failure",
    "tasklock: ",
    r#""no redis://u:…@h""#
)]
#[case::not_recorded("--output-on-failure", "tasklock: ", "null")]
#[ignore = "slow"]
fn the_last_line_of_a_failure_is_recorded_on_request_and_without_passwords(
    #[case] options: &str,
    #[case] start_of_output: &str,
    #[case] recorded_json: &str,
) {
    let host = Host::new(LockFiles);
    // tee prints only after the script has exited.
    let script =
        "exec > >(sleep 0.1; tee -a log) 2>&1; echo 1; echo 'no redis://u:hunter2@h'; exit 3";

    let finished = host
        .tasklock(&format!("--name job {options} -- bash -c"))
        .arg(script)
        .under(STDERR_TO_STDOUT)
        .run();

    assert!(finished.stdout.starts_with(start_of_output));
    assert!(finished.stdout.ends_with("1\nno redis://u:hunter2@h\n"));
    let history = host.tasklock("history --json job").run();
    history.expect_in_stdout(&format!("\"last_line\":{recorded_json}"));
    assert_eq!(history.stdout.matches("\"last_line\":").count(), 1);
}

#[test]
fn record_last_line_keeps_the_streams_apart_and_records_nothing_after_a_success() {
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --record-last-line")
        .sh("echo data; echo progress >&2")
        .run();

    assert_eq!(finished.stdout, "data\n");
    assert_eq!(finished.stderr, "progress\n");
    host.tasklock("history --json job")
        .run()
        .expect_in_stdout("\"last_line\":null");
}

/// The output passes through a helper process. If that helper stopped reading after a write error,
/// `head` would die from SIGPIPE.
#[test]
fn a_full_disk_does_not_kill_a_command_whose_output_is_recorded() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --record-last-line")
        .sh("head -c 3000000 /dev/zero >&2 && exit 7")
        .under(calling_script("exec \"$@\" 2> /dev/full"))
        .run();

    finished.expect_code(7);
}

/// Node.js makes the pipes that it shares with its children non-blocking.
#[rstest]
#[ignore = "slow"]
fn a_slow_reader_of_a_non_blocking_pipe_gets_all_of_the_output(
    #[values("--output-on-failure", "--record-last-line")] option: &str,
) {
    let host = Host::new(LockFiles);
    // The reader lets the pipe fill up before it counts the lines.
    let pipeline = "perl -MFcntl -e 'fcntl STDERR, F_SETFL, O_NONBLOCK; exec @ARGV' \"$@\" 2>&1 |
        { until [ -e started ]; do sleep 0.02; done; sleep 0.3; grep -c line; }";

    let finished = host
        .tasklock(&format!("--name job {option}"))
        .sh(": > started; yes line | head -n 100000; exit 1")
        .under(calling_script(pipeline))
        .run();

    finished.expect_exact_stdout("100000\n");
}
