//! Programs that read what the command prints, such as `tee`: a cleanup needs them.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal::{SIGHUP, SIGINT, SIGTERM};

use super::cancellation::{SCRIPT, cancel, on_both};
use super::{Bench, NAME, NOTE_SIGNALS};
use crate::support::process::{alive, wait_for_end};
use crate::support::rights::Right;
use crate::support::{Cmd, Finished, Running, wait_until};

/// A deployment. What is printed before a rollback must not end it.
const DEPLOY: &str = "deploy() {
    trap 'echo rolling back; echo old > site; echo rolled back; exit 1' HUP INT TERM
    echo new > site; echo deploying; while :; do sleep 0.05; done
}";

/// A deployment that logs like this has rolled back after it was stopped, and its log is complete.
#[track_caller]
fn expect_rollback(logs: &str, options: &[&str], stop: impl Fn(&Bench, &Running)) {
    on_both(|bench| {
        println!("{logs} {options:?} on {}", bench.url);
        let script = bench.scratch.write("deploy", format!("{DEPLOY}\n{logs}"));
        let run = bench
            .tasklock()
            .args(options)
            .args(["--", "bash"])
            .arg(script)
            .start();
        bench.scratch.wait_for_line("log");
        stop(bench, &run);
        let run: Finished = run.wait();
        assert_eq!(bench.scratch.read("site"), "old\n", "{run}");
        assert!(
            bench.scratch.read("log").ends_with("rolled back\n"),
            "{run}"
        );
        assert!(run.elapsed < Duration::from_secs(8), "{run}");
        bench.expect_free();
    });
}

const TEE: &str = "exec > >(tee -a log) 2>&1; deploy";

#[test]
fn a_deployment_rolls_back_however_it_is_stopped() {
    for signal in [SIGTERM, SIGINT, SIGHUP] {
        expect_rollback(TEE, &[], |_, run| run.signal(signal));
    }
    expect_rollback(TEE, &["--ttl", "6s"], |bench, _| {
        Cmd::tasklock()
            .args(["unlock", NAME])
            .url(&bench.url)
            .run()
            .expect_code(0);
    });
    expect_rollback(TEE, &["--ttl", "6s"], |bench, _| {
        let next = bench
            .tasklock()
            .args(["--wait", "1m", "--replace", "running"]);
        next.sh("cat site")
            .run()
            .expect_code(0)
            .expect_exact_stdout("old\n");
    });
}

#[test]
fn a_deployment_rolls_back_however_it_logs() {
    for logs in [
        "exec > >(tee -a log); deploy",
        "exec > >(sed -u 's/^/web3 /' | tee -a log) 2>&1; deploy",
        "exec > >(while read -r line; do echo \"$(date) $line\"; done >> log) 2>&1; deploy",
        "deploy 2>&1 | tee -a log",
        "{ :; (deploy) 2>&1; } | sed -u 's/^/web3 /' | tee -a log",
        "coproc cat >> log; exec >&\"${COPROC[1]}\" 2>&1; deploy",
        "mkfifo pipe; tee -a log < pipe & exec > pipe 2>&1; deploy",
    ] {
        // Portable mode recognizes only anonymous pipes.
        if logs.starts_with("mkfifo") && !Right::OpenFilesOfOthers.is_given() {
            continue;
        }
        expect_rollback(logs, &[], |_, run| run.signal(SIGTERM));
    }
}

/// The reader reads more than the output of the command, or does not exit with it.
#[test]
fn a_reader_that_goes_on_is_terminated() {
    on_both(|bench| {
        let script = format!("{DEPLOY}\nexec > >(cat >> log; exec sleep 1000) 2>&1; deploy");
        let run = bench
            .tasklock()
            .args(["--kill-after", "20s", "--", "bash", "-c", &script]);
        let run = run.start();
        bench.scratch.wait_for_line("log");
        let stopped = Instant::now();
        run.signal(SIGTERM);
        let run = run.wait();
        run.expect_code(1).expect_silent();
        assert!(stopped.elapsed() < Duration::from_secs(10), "{run}");
        assert_eq!(run.survivors(), [0; 0]);
        bench.expect_free();
    });
}

/// By its pipes alone, the loop can't be told from a logger.
#[test]
fn a_loop_that_reads_messages_keeps_the_lock_until_its_step_has_exited() {
    on_both(|bench| {
        bench.scratch.write("step", SCRIPT);
        let script = "{ echo web1; sleep 1000; } 2>&1 | while read -r host; do sh step; done";
        let run = bench.tasklock().args(["--", "bash", "-c", script]);

        let run = cancel(bench, run, |run, _| {
            run.signal(SIGTERM);
            bench.wait_for_signals(1);
        });

        run.expect_signal(SIGTERM);
        assert_eq!(bench.got(), ["TERM"]);
    });
}

#[test]
fn a_forced_stop_ends_a_reader_that_goes_on() {
    on_both(|bench| {
        let script = format!("{DEPLOY}\nexec > >(cat >> log; exec sleep 1000) 2>&1; deploy");
        let run = bench
            .tasklock()
            .args(["--max-runtime", "1s", "--kill-after", "1s"]);
        let run = run.args(["--", "bash", "-c", &script]).run();
        run.expect_code(124);
        assert!(run.elapsed < Duration::from_secs(10), "{run}");
        assert_eq!(run.survivors(), [0; 0]);
    });
}

#[test]
fn a_daemon_keeps_the_reader_of_its_output() {
    for reader in ["tee -a log", "sed -u 's/^/web3 /' | tee -a log"] {
        expect_daemon_to_keep(reader);
    }
}

fn expect_daemon_to_keep(reader: &str) {
    on_both(|bench| {
        let daemon = "echo $$ > pid; until [ -e end ]; do sleep 0.02; done; echo served";
        bench.scratch.write("daemon", daemon);
        let script = format!("exec > >({reader}) 2>&1; setsid sh daemon & {DEPLOY}\ndeploy");
        let run = bench.tasklock().args(["--", "bash", "-c", &script]).start();
        let daemon = bench.child();
        bench.scratch.wait_for_line("log");
        run.signal(SIGTERM);
        let run = run.wait();
        run.expect_code(1);
        bench.expect_free();
        assert!(alive(daemon), "{run}");
        bench.let_end();
        wait_for_end(daemon);
        wait_until!(bench.scratch.read("log").ends_with("served\n"));
    });
}

/// `pg_dump | psql` must not commit the first half of a dump.
#[test]
fn what_works_on_data_gets_each_signal() {
    let bench = Bench::new();
    let script =
        "{ echo half; exec sleep 1000; } | { read -r _; echo > ready; cat; echo > commit; }";
    let run = bench.tasklock().sh(script).start();
    bench.scratch.wait_for_line("ready");
    run.signal(SIGTERM);
    run.wait().expect_signal(SIGTERM);
    assert!(!bench.scratch.file("commit").exists());
}

/// An ssh connection that is kept for later use is such a daemon.
#[test]
fn a_loop_does_not_pass_for_the_logger_of_a_daemon() {
    let bench = Bench::new();
    let script = "{ setsid -f sleep 1000; seq 20; sleep 1000; } 2>&1 |
        while read -r host; do echo $BASHPID > pid; cat gate; done";
    let run = bench.tasklock().args(["--", "bash", "-c", script]).start();
    let loop_shell = bench.child();

    run.signal(SIGTERM);

    let run = run.wait();
    assert!(!alive(loop_shell), "{run}");
}

#[test]
fn a_reader_in_the_background_survives_a_normal_exit_after_a_signal() {
    let bench = Bench::new();
    let script = "trap 'echo HUP >> got' HUP
        { until [ -e end ]; do sleep 0.02; done; } 2>&1 |
            sh -c 'echo $$ > pid; cat; exec sleep 1000' &
        until [ -e end ]; do sleep 0.02; done; sleep 1.1; exit 0";
    let run = bench.tasklock().args(["--", "bash", "-c", script]).start();
    let reader = bench.child();

    run.signal(SIGHUP);
    bench.wait_for_signals(1);
    bench.let_end();

    let run = run.wait();
    run.expect_code(0);
    assert!(alive(reader), "{run}");
}

#[test]
fn a_second_signal_reaches_a_loop_that_a_trap_is_waiting_for() {
    let bench = Bench::new();
    let script = "trap 'exit 9' TERM
        sh -c 'echo web1; exec sleep 1000' 2>&1 | while read -r host; do echo > ready; sleep 1000; done";
    let mut run = bench.tasklock().args(["--", "bash", "-c", script]).start();
    bench.scratch.wait_for_line("ready");

    wait_until!({
        run.signal(SIGTERM);
        !run.is_running()
    });

    bench.expect_free();
}

#[test]
fn a_logger_that_is_still_in_use_survives_repeated_signals() {
    let bench = Bench::new();
    // While a trap redirects the step's output, nothing would be connected to tee, and a repeated SIGTERM
    // would stop it. The sleep in the background stays connected.
    let step = format!("sleep 1000 & {NOTE_SIGNALS}; kill $!; echo rolled back");
    bench.scratch.write("step", step);
    let script = "exec > >(tee log); sh step; :";
    let run = bench.tasklock().args(["--", "bash", "-c", script]).start();
    bench.child();
    wait_until!(bench.scratch.file("log").exists());

    wait_until!({
        run.signal(SIGTERM);
        bench.got().len() >= 2
    });
    bench.let_end();

    run.wait();
    assert_eq!(bench.scratch.read("log"), "rolled back\n");
}
