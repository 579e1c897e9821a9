//! A command that has ended like a cancelled one, but may have left a service on purpose.

use std::time::Duration;

use nix::sys::signal::Signal::{SIGINT, SIGTERM};

use super::cancellation::{SCRIPT, cancel, on_both, waiter};
use crate::support::Cmd;
use crate::support::process::alive;

/// Leaves a service, and ends as from a trap.
const SERVICE: &str = "sh -c 'echo $$ > pid; exec sleep 1000' > /dev/null 2>&1 &
    until [ -s pid ]; do sleep 0.02; done; exit 143";

#[test]
fn the_lock_is_held_while_something_is_left() {
    // timeout(1) exits with 124, and a shell reports a signal as 128 + its number.
    let by_shell =
        "sh script & until [ -s pid ]; do sleep 0.02; done; kill $!; echo killed > got; wait $!";
    let by_timeout = "timeout 2 sh script";
    for (command, code, got) in [(by_timeout, 124, "TERM"), (by_shell, 143, "killed")] {
        on_both(|bench| {
            bench.scratch.write("script", SCRIPT);
            let run = bench.tasklock().args(["--kill-after", "20s"]).sh(command);
            let run = cancel(bench, run, |_, _| bench.wait_for_signals(1));
            run.expect_code(code);
            assert_eq!(bench.got(), [got]);
        });
    }
}

#[test]
fn a_service_delays_the_next_run_by_kill_after_and_lives() {
    on_both(|bench| {
        let run = bench
            .tasklock()
            .args(["--kill-after", "300ms"])
            .sh(SERVICE)
            .run();
        run.expect_code(143).expect_silent();
        assert!(run.elapsed >= Duration::from_millis(300), "{run}");
        bench.expect_free();
        assert!(alive(bench.child()));
    });
}

#[test]
fn a_daemon_delays_nothing() {
    on_both(|bench| {
        let daemon = format!("setsid {SERVICE}");
        let run = bench
            .tasklock()
            .args(["--kill-after", "20s"])
            .sh(&daemon)
            .run();
        run.expect_code(143).expect_silent();
        assert!(run.elapsed < Duration::from_secs(20), "{run}");
        assert!(alive(bench.child()));
    });
}

#[test]
fn who_does_not_want_to_wait_gets_the_lock_at_once() {
    for signal in [Some(SIGTERM), Some(SIGINT), None] {
        on_both(|bench| {
            let run = bench.tasklock().args(["-v", "--kill-after", "20s"]);
            let mut run = run.sh(SERVICE).start();
            run.wait_for_stderr("is still running");
            let next = waiter(bench);
            match signal {
                Some(signal) => run.signal(signal),
                None => {
                    let unlock = Cmd::tasklock()
                        .args(["unlock", super::NAME])
                        .url(&bench.url);
                    unlock.run().expect_code(0);
                }
            }
            let run = run.wait();
            run.expect_code(143);
            assert!(run.elapsed < Duration::from_secs(20), "{run}");
            next.wait();
            assert!(alive(bench.child()));
        });
    }
}
