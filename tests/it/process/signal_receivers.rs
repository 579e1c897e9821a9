//! Which of the command's descendants get a signal.

use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal::{SIGTERM, SIGUSR1};
use rstest::rstest;

use super::fixtures::{let_job_finish, logged_signals};
use crate::support::process::{self, alive};
use crate::support::{Host, LockFiles, Redis, Scratch, wait_until};

/// A program that handles SIGTERM is expected to stop its own children: Celery, for example, lets its
/// workers finish a task. The same goes for `unlock` (another name for `stop`), after which the run
/// exits with 79.
#[rstest]
#[case::as_the_command("exec $PROGRAM", 3)]
#[case::in_a_script("trap 'exit 7' TERM; $PROGRAM; exit 1", 7)]
#[ignore = "slow"]
fn the_worker_of_a_program_that_handles_sigterm_gets_no_signal(
    #[case] script: &str,
    #[case] script_code: i32,
) {
    // The program handles SIGTERM, waits for its worker, creates `done` unless the worker was
    // killed, and exits with 3.
    let build = Scratch::new();
    let program = build.compile("waits");

    for store in [LockFiles, Redis] {
        for uses_unlock in [false, true] {
            let host = Host::new(store);
            let mut run = host
                .tasklock("--name job -vv --ttl 10m --kill-after 1m")
                .env("PROGRAM", &program)
                .sh(script)
                .start();
            host.work.wait_for_pid("pid");

            if uses_unlock {
                host.ask_to_stop("job");
            } else {
                run.signal(SIGTERM);
            }
            run.wait_for_stderr("sent TERM");
            // Give tasklock time to signal the worker by mistake.
            thread::sleep(Duration::from_millis(200));
            let_job_finish(&host);

            run.wait()
                .expect_code(if uses_unlock { 79 } else { script_code });
            assert!(
                host.work.file("done").exists(),
                "{store:?}, unlock: {uses_unlock}"
            );
        }
    }
}

/// A shell runs a trap only after the program in its foreground has exited.
#[rstest]
#[ignore = "slow"]
fn the_foreground_step_of_a_shell_gets_the_signal_so_that_the_trap_runs(
    #[values("sh", "bash")] shell: &str,
) {
    for line in [
        "sh step",
        "timeout 1000 sh step",
        "setsid --wait sh step",
        "echo x | xargs -I x sh step",
        "x=$(sh step)",
        "(sh step; true)",
        "nice sh step | cat",
        "sh -c \"trap 'exit 1' TERM; sh step; true\"",
    ] {
        let host = Host::new(LockFiles);
        host.work.write("step", "echo $$ > pid; exec sleep 1000");
        let script = format!("trap 'sleep 0.1; exit 7' TERM; {line}; exit 1");
        let run = host
            .tasklock(&format!("--name job -- {shell} -c"))
            .arg(script)
            .start();
        let step = host.work.wait_for_pid("pid");

        let sent_at = Instant::now();
        run.signal(SIGTERM);

        let finished = run.wait();
        finished.expect_code(7);
        assert!(sent_at.elapsed() < Duration::from_secs(10));
        assert!(!alive(step));
    }
}

/// The cleanup may need that process, for example as a tunnel to the database.
#[test]
fn a_background_process_is_terminated_only_after_the_cleanup() {
    let host = Host::new(LockFiles);
    let script = "sleep 1000 & tunnel=$!
        trap 'sleep 0.1; kill -0 $tunnel && echo tunnel is up; exit 7' TERM
        sh -c \"echo $tunnel > pid; exec sleep 1000\"; exit 1";
    let run = host.tasklock("--name job").sh(script).start();
    let tunnel = host.work.wait_for_pid("pid");
    // Right after the fork, the tunnel doesn't ignore SIGINT yet, and looks like a foreground step.
    wait_until!(process::name(tunnel).unwrap() == "sleep");

    run.signal(SIGTERM);

    let finished = run.wait();
    finished
        .expect_code(7)
        .expect_exact_stdout("tunnel is up\n");
    assert!(!alive(tunnel));
}

#[test]
fn sigusr1_reaches_the_command_but_not_its_children() {
    let host = Host::new(LockFiles);
    // The script exits with 7 only if its child is still there to be killed.
    let script = "trap 'echo USR1 >> signals' USR1; sleep 1000 & child=$!; echo $$ > pid
        until [ -e signals ]; do sleep 0.02; done; kill $child && exit 7";
    let run = host.tasklock("--name job").sh(script).start();
    host.work.wait_for_pid("pid");

    run.signal(SIGUSR1);

    run.wait().expect_code(7);
    assert_eq!(logged_signals(&host), ["USR1"]);
}
