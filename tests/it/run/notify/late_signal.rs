//! A signal that arrives after the job has failed, while tasklock is still showing its output.

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{expect_one_notification, with_notify};
use crate::support::{Host, LockFiles, Running};

/// Starts a run whose job has failed and whose output is stuck in the FIFO `pipe`.
fn start_failed_run_blocked_on_pipe(host: &Host) -> Running {
    // The failed run has to replace this report of a success.
    host.tasklock("--name job --report report true")
        .run()
        .expect_code(0);

    let run = with_notify(
        host,
        "-q --name job --report report --output-on-failure --record-output",
    );
    let run = run.sh("seq 100000; exit 3");
    let run = run
        .under(["sh", "-c", "exec \"$@\" >pipe 2>&1", "sh"])
        .start();

    // The output only appears once the lock has been released.
    host.shell("grep -qx 1 pipe").run().expect_code(0);
    run
}

#[rstest]
fn the_notification_report_and_log_survive_a_signal_while_output_is_pending(
    #[values(Signal::SIGTERM, Signal::SIGHUP)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    // The job prints 100,000 lines to this FIFO, which is open but unread, and exits with 3.
    let _pipe = host.work.gate("pipe");
    let run = start_failed_run_blocked_on_pipe(&host);

    run.signal(signal);
    let _reader = host.shell("cat pipe >/dev/null").start();

    run.wait().expect_code(3);
    expect_one_notification(&host, "failed: exit 3");
    assert!(host.work.read("report").contains(r#""success":false"#));
    host.tasklock("logs job").run().expect_in_stdout("100000");
}

#[rstest]
#[ignore = "slow"]
fn output_that_nobody_reads_costs_neither_the_message_nor_the_report(
    #[values(Signal::SIGTERM, Signal::SIGINT)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    // The job prints 100,000 lines to this FIFO, which is open but unread, and exits with 3.
    let _pipe = host.work.gate("pipe");
    let run = start_failed_run_blocked_on_pipe(&host);

    run.signal(signal);

    run.wait().expect_signal(signal);
    expect_one_notification(&host, "failed: exit 3");
    assert!(host.work.read("report").contains(r#""success":false"#));
}
