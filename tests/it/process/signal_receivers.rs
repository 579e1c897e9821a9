//! Who gets a signal below the command.

use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal::SIGTERM;

use super::cancellation::on_both;
use super::{Bench, NAME};
use crate::support::process::{self, alive};
use crate::support::{Cmd, wait_until};

/// Celery lets its workers finish a task, and terraform needs its providers.
#[test]
fn a_program_that_handles_a_signal_keeps_what_it_has_started() {
    for (script, code) in [
        ("exec ./waits", 3),
        ("trap 'exit 7' TERM; ./waits; exit 1", 7),
    ] {
        for is_forced in [false, true] {
            on_both(|bench| {
                println!("{script} {is_forced} on {}", bench.url);
                bench.scratch.compile("waits");
                let run = bench
                    .tasklock()
                    .args(["-vv", "--ttl", "10m", "--kill-after", "1m"]);
                let mut run = run.sh(script).start();
                bench.child();
                if is_forced {
                    let unlock = Cmd::tasklock().args(["unlock", "--no-wait", NAME]);
                    unlock.url(&bench.url).run();
                } else {
                    run.signal(SIGTERM);
                }
                run.wait_for_stderr("sent TERM");
                sleep(Duration::from_millis(200));
                bench.let_end();
                run.wait().expect_code(if is_forced { 79 } else { code });
                assert!(
                    bench.scratch.file("done").exists(),
                    "its worker was stopped"
                );
            });
        }
    }
}

/// It runs a trap only when the program in its foreground has ended.
#[test]
fn a_shell_reacts_at_once() {
    for shell in ["sh", "bash"] {
        for work in [
            "$work",
            "timeout 1000 $work",
            "setsid --wait $work",
            "echo x | xargs -I x $work",
            "x=$($work)",
            "($work; true)",
            "nice $work | cat",
            "sh -c \"trap 'exit 1' TERM; $work; true\"",
        ] {
            let bench = Bench::new();
            println!("{shell}: {work}");
            bench
                .scratch
                .write("work", "echo $$ > pid; exec sleep 1000");
            let script = format!("work='sh work'; trap 'sleep 0.1; exit 7' TERM; {work}; exit 1");
            let run = bench.tasklock().args(["--", shell, "-c", &script]).start();
            let work = bench.child();
            let sent = Instant::now();
            run.signal(SIGTERM);
            run.wait().expect_code(7);
            assert!(sent.elapsed() < Duration::from_secs(10));
            assert!(!alive(work));
        }
    }
}

/// Such as a tunnel to the database.
#[test]
fn a_cleanup_keeps_what_runs_in_the_background() {
    on_both(|bench| {
        let script = "sleep 1000 & tunnel=$!
            trap 'sleep 0.1; kill -0 $tunnel && echo > done; exit 7' TERM
            sh -c \"echo $tunnel > pid; exec sleep 1000\"; exit 1";
        let run = bench.tasklock().sh(script).start();
        let tunnel = bench.child();
        // On a busy machine, a process that was just forked does not ignore ^C yet, like one in the foreground.
        wait_until!(process::name(tunnel).unwrap() == "sleep");
        run.signal(SIGTERM);
        run.wait().expect_code(7);
        assert!(
            bench.scratch.file("done").exists(),
            "the cleanup has lost its tunnel"
        );
        assert!(!alive(tunnel));
    });
}
