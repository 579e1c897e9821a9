//! Loggers such as `tee` are spared when a job is stopped, because a cleanup that prints would die from SIGPIPE.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGTERM};
use rstest::rstest;

use super::fixtures::{
    NO_PROCESSES, SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS, WRITE_PID_AND_KEEP_LOGGING_SIGNALS,
    expect_lock_held_then_let_step_finish, let_job_finish, logged_signals, queue_next_run,
    wait_for_logged_signals,
};
use crate::support::process::{alive, wait_for_end};
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Redis, Running, Store, wait_until};

/// Starts `run` with a bash script, and waits for the first line in the file `log`.
///
/// The script can call `deploy_and_roll_back_on_signal`, which writes "new" to the file `site` and hangs.
/// After a signal, it prints a line, writes "old" to `site`, prints "rolled back" and exits with 1.
#[track_caller]
fn start_deployment(host: &Host, run: Cmd, script: &str) -> Running {
    host.work
        .write("script", format!("{DEFINE_DEPLOY}\n{script}"));
    let run = run.args(["--", "bash", "script"]).start();
    host.work.wait_for_line("log");
    run
}

const DEFINE_DEPLOY: &str = "deploy_and_roll_back_on_signal() {
    trap 'echo rolling back; echo old > site; echo rolled back; exit 1' HUP INT TERM
    echo new > site; echo deploying; while :; do sleep 0.05; done
}";

#[track_caller]
fn expect_rollback_with_complete_log(host: &Host, run: Running) {
    let finished = run.wait();
    assert_eq!(host.work.read("site"), "old\n");
    assert!(host.work.read("log").ends_with("rolled back\n"));
    // The run must not have waited for --kill-after.
    assert!(finished.elapsed < Duration::from_secs(8), "{finished}");
    host.expect_free("job");
}

/// tasklock must spare `tee`, or the rollback would die from SIGPIPE as soon as it prints.
#[rstest]
#[ignore = "slow"]
fn a_deployment_that_logs_through_tee_rolls_back_after_a_signal(
    #[values(SIGTERM, SIGINT, SIGHUP)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let script = "exec > >(tee -a log) 2>&1; deploy_and_roll_back_on_signal";
    let run = start_deployment(&host, host.tasklock("--name job"), script);

    run.signal(signal);

    expect_rollback_with_complete_log(&host, run);
}

/// `unlock`, another name for `stop`, makes tasklock send SIGTERM. It must spare `tee`, or the rollback
/// would die from SIGPIPE as soon as it prints.
#[rstest]
#[ignore = "slow"]
fn a_deployment_that_logs_through_tee_rolls_back_after_unlock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let script = "exec > >(tee -a log) 2>&1; deploy_and_roll_back_on_signal";
    let run = start_deployment(&host, host.tasklock("--name job --ttl 6s"), script);

    host.tasklock("unlock job").run().expect_code(0);

    expect_rollback_with_complete_log(&host, run);
}

/// `--replace running` makes the holder send SIGTERM to its job. The holder must spare `tee`, or the
/// rollback would die from SIGPIPE as soon as it prints.
#[rstest]
#[ignore = "slow"]
fn a_deployment_that_logs_through_tee_rolls_back_before_its_replacement_starts(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let script = "exec > >(tee -a log) 2>&1; deploy_and_roll_back_on_signal";
    let run = start_deployment(&host, host.tasklock("--name job --ttl 6s"), script);

    let replacement = host
        .tasklock("--name job --wait 1m --replace running -- cat site")
        .run();

    // The rollback has changed the file `site` from "new" to "old".
    replacement.expect_code(0).expect_exact_stdout("old\n");
    expect_rollback_with_complete_log(&host, run);
}

/// tasklock must spare whichever process writes the log, or the rollback would die from SIGPIPE as soon
/// as it prints.
#[rstest]
#[case::only_stdout("exec > >(tee -a log); deploy_and_roll_back_on_signal")]
#[case::filter("exec > >(sed -u 's/^/web3 /' | tee -a log) 2>&1; deploy_and_roll_back_on_signal")]
#[case::shell_loop(
    "exec > >(while read -r line; do echo \"$(date) $line\"; done >> log) 2>&1; deploy_and_roll_back_on_signal"
)]
#[case::pipeline("deploy_and_roll_back_on_signal 2>&1 | tee -a log")]
#[case::subshell(
    "{ :; (deploy_and_roll_back_on_signal) 2>&1; } | sed -u 's/^/web3 /' | tee -a log"
)]
#[case::coprocess(
    "coproc cat >> log; exec >&\"${COPROC[1]}\" 2>&1; deploy_and_roll_back_on_signal"
)]
#[case::fifo("mkfifo pipe; tee -a log < pipe & exec > pipe 2>&1; deploy_and_roll_back_on_signal")]
#[ignore = "slow"]
fn a_deployment_rolls_back_however_it_logs(#[case] script: &str) {
    let host = Host::new(LockFiles);
    // The portable build (for macOS) recognizes only anonymous pipes.
    if script.starts_with("mkfifo") {
        needs!(OpenFilesOfOthers);
    }
    let run = start_deployment(&host, host.tasklock("--name job"), script);

    run.signal(SIGTERM);

    expect_rollback_with_complete_log(&host, run);
}

/// A logger is spared so that the cleanup can print. Once nothing else is left, it gets only a moment
/// to finish, not the whole of `--kill-after`.
#[test]
#[ignore = "slow"]
fn a_logger_that_keeps_running_after_its_input_has_closed_is_terminated() {
    let host = Host::new(LockFiles);
    let script = "exec > >(cat >> log; exec sleep 1000) 2>&1; deploy_and_roll_back_on_signal";
    let run = start_deployment(&host, host.tasklock("--name job --kill-after 20s"), script);

    let sent_at = Instant::now();
    run.signal(SIGTERM);

    // The deployment's trap exits with 1.
    let finished = run.wait();
    finished.expect_code(1).expect_silent();
    assert!(sent_at.elapsed() < Duration::from_secs(10), "{finished}");
    assert_eq!(finished.survivors(), NO_PROCESSES);
    host.expect_free("job");
}

/// By its pipes alone, the loop looks like a logger such as `tee`, which tasklock spares at first. That
/// wrong guess may delay the step's SIGTERM, but must not release the lock early.
#[test]
fn a_loop_that_reads_from_a_pipe_keeps_the_lock_until_its_step_has_finished() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let pipeline = "{ echo web1; sleep 1000; } 2>&1 | while read -r host; do sh script; done";
    let run = host.tasklock("--name job -- bash -c").arg(pipeline).start();
    host.work.wait_for_pid("pid");
    let next_run = queue_next_run(&host);

    run.signal(SIGTERM);

    wait_for_logged_signals(&host, 1);
    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_signal(SIGTERM);
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// A logger is spared at first so that the cleanup can print, but it must not outlive a timeout (exit
/// code 124).
#[test]
#[ignore = "slow"]
fn max_runtime_kills_a_logger_that_keeps_running() {
    let host = Host::new(LockFiles);
    let script = format!(
        "{DEFINE_DEPLOY}\nexec > >(cat >> log; exec sleep 1000) 2>&1; deploy_and_roll_back_on_signal"
    );

    let finished = host
        .tasklock("--name job --max-runtime 1s --kill-after 1s -- bash -c")
        .arg(script)
        .run();

    finished.expect_code(124);
    assert!(finished.elapsed < Duration::from_secs(10), "{finished}");
    assert_eq!(finished.survivors(), NO_PROCESSES);
}

/// A cancellation spares daemons. It has to spare their loggers too, or a daemon would die from SIGPIPE
/// when it prints.
#[rstest]
#[case::tee("tee -a log")]
#[case::filter_and_tee("sed -u 's/^/web3 /' | tee -a log")]
fn the_logger_of_a_daemon_survives_a_cancelled_job(#[case] logger: &str) {
    let host = Host::new(LockFiles);
    host.work.write(
        "daemon",
        "echo $$ > pid; until [ -e end ]; do sleep 0.02; done; echo served",
    );
    let script =
        format!("exec > >({logger}) 2>&1; setsid sh daemon & deploy_and_roll_back_on_signal");
    let run = start_deployment(&host, host.tasklock("--name job"), &script);
    let daemon = host.work.wait_for_pid("pid");

    run.signal(SIGTERM);

    // The deployment's trap exits with 1.
    let finished = run.wait();
    finished.expect_code(1);
    host.expect_free("job");
    assert!(alive(daemon));

    host.work.write("end", "");
    wait_for_end(daemon);
    wait_until!(host.work.read("log").ends_with("served\n"));
}

/// tasklock spares loggers such as `tee`, but must not mistake this consumer for one. Otherwise
/// `pg_dump | psql` would commit the first half of a dump.
#[test]
fn the_consumer_in_a_data_pipeline_is_terminated_with_its_producer() {
    let host = Host::new(LockFiles);
    let script =
        "{ echo half; exec sleep 1000; } | { read -r _; echo > ready; cat; echo > commit; }";
    let run = host.tasklock("--name job").sh(script).start();
    host.work.wait_for_line("ready");

    run.signal(SIGTERM);

    run.wait().expect_signal(SIGTERM);
    assert!(!host.work.file("commit").exists());
}

/// tasklock spares a logger that a daemon, such as a persistent ssh connection, still writes to. This
/// loop reads from such a pipe too, but it does the job's work, and must not outlive the lock.
#[test]
fn a_loop_is_terminated_even_if_a_daemon_keeps_its_input_open() {
    let host = Host::new(LockFiles);
    // `cat gate` blocks, and looks like a part of a logger.
    let _gate = host.work.gate("gate");
    let script = "{ setsid -f sleep 1000; seq 20; sleep 1000; } 2>&1 |
        while read -r host; do echo $BASHPID > pid; cat gate; done";
    let run = host.tasklock("--name job -- bash -c").arg(script).start();
    let loop_shell = host.work.wait_for_pid("pid");

    run.signal(SIGTERM);

    let finished = run.wait();
    assert!(!alive(loop_shell), "{finished}");
}

/// SIGHUP may only mean "reload". A job that carries on and succeeds wasn't cancelled, so its
/// background processes are left alone.
#[test]
#[ignore = "slow"]
fn a_background_logger_survives_if_the_job_carries_on_after_a_signal() {
    let host = Host::new(LockFiles);
    // A job has carried on if it outlives the signal by a second.
    let script = "trap 'echo HUP >> signals' HUP
        { until [ -e end ]; do sleep 0.02; done; } 2>&1 |
            sh -c 'echo $$ > pid; cat; exec sleep 1000' &
        until [ -e end ]; do sleep 0.02; done; sleep 1.1; exit 0";
    let run = host.tasklock("--name job -- bash -c").arg(script).start();
    let logger = host.work.wait_for_pid("pid");

    run.signal(SIGHUP);
    wait_for_logged_signals(&host, 1);
    let_job_finish(&host);

    let finished = run.wait();
    finished.expect_code(0);
    assert!(alive(logger));
}

#[test]
fn a_second_signal_reaches_a_loop_that_a_trap_is_waiting_for() {
    let host = Host::new(LockFiles);
    // The first signal spares the loop as a possible logger, and bash delays the trap until it has exited.
    let script = "trap 'exit 9' TERM
        sh -c 'echo web1; exec sleep 1000' 2>&1 | while read -r host; do echo > ready; sleep 1000; done";
    let mut run = host.tasklock("--name job -- bash -c").arg(script).start();
    host.work.wait_for_line("ready");

    wait_until!({
        run.signal(SIGTERM);
        !run.is_running()
    });

    host.expect_free("job");
}

/// SIGTERM kills the outer script, while its step carries on. tasklock spares `tee` for as long as a
/// process can write to it, so the step's last line reaches the log.
#[test]
fn a_logger_that_is_still_in_use_survives_repeated_signals() {
    let host = Host::new(LockFiles);
    // While a trap redirects the step's output, nothing would be connected to tee, and a repeated SIGTERM
    // would stop it. The sleep in the background stays connected.
    let step =
        format!("sleep 1000 & {WRITE_PID_AND_KEEP_LOGGING_SIGNALS}; kill $!; echo rolled back");
    host.work.write("step", step);
    let run = host
        .tasklock("--name job -- bash -c")
        .arg("exec > >(tee log); sh step; :")
        .start();
    host.work.wait_for_pid("pid");
    wait_until!(host.work.file("log").exists());

    wait_until!({
        run.signal(SIGTERM);
        logged_signals(&host).len() >= 2
    });
    let_job_finish(&host);

    run.wait();
    assert_eq!(host.work.read("log"), "rolled back\n");
}
