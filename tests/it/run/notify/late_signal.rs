//! A signal that arrives after the job has failed, while tasklock is still showing its output.

use nix::sys::signal::Signal;
use rstest::rstest;

use crate::support::{Host, LockFiles, Running};

/// Starts a run whose job has failed and whose output is stuck in the FIFO `pipe`.
fn start_blocked_run(host: &Host) -> Running {
    host.tasklock("--name job --report report true")
        .run()
        .expect_code(0);

    let run = host.notifying("-q --name job --report report --output-on-failure --record-output");
    let run = run.sh("seq 100000; exit 3");
    let run = run
        .under(["sh", "-c", "exec \"$@\" >pipe 2>&1", "sh"])
        .start();

    // The output only appears once the lock has been released.
    host.shell("grep -qx 1 pipe").run().expect_code(0);
    run
}

#[rstest]
fn the_whole_result_is_still_delivered(#[values(Signal::SIGTERM, Signal::SIGHUP)] signal: Signal) {
    let host = Host::new(LockFiles);
    let _pipe = host.work.gate("pipe");
    let run = start_blocked_run(&host);

    run.signal(signal);
    let _reader = host.shell("cat pipe >/dev/null").start();

    run.wait().expect_code(3);
    host.expect_sent("failed: exit 3");
    assert!(host.work.read("report").contains(r#""success":false"#));
    host.tasklock("logs job").run().expect_in_stdout("100000");
}

#[rstest]
fn output_that_nobody_reads_costs_neither_the_message_nor_the_report(
    #[values(Signal::SIGTERM, Signal::SIGINT)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let _pipe = host.work.gate("pipe");
    let run = start_blocked_run(&host);

    run.signal(signal);

    run.wait().expect_signal(signal);
    host.expect_sent("failed: exit 3");
    assert!(host.work.read("report").contains(r#""success":false"#));
}
