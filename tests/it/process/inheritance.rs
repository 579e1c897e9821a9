//! What the command inherits: what the caller passed on, and almost nothing of tasklock.

use nix::sys::signal::Signal;

use super::{Bench, mask, mask_in, set_of};
use crate::support::process::send;
use crate::support::redis::Server;
use crate::support::rights::{IS_PORTABLE, needs};
use crate::support::{Cmd, Finished, wait_until};

/// A run whose command shows its signal masks.
fn shows_masks(bench: &Bench) -> Cmd {
    bench.tasklock().args(["--", "cat", "/proc/self/status"])
}

/// The signals that the command ignores, except those that every program of the tests ignores.
fn ignored(shown: &Finished) -> u64 {
    shown.expect_code(0);
    let direct = Cmd::new("cat").arg("/proc/self/status").run();
    mask_in(&shown.stdout, "SigIgn") & !mask_in(&direct.stdout, "SigIgn")
}

/// Starts the program that follows through a shell.
fn through(script: &str) -> [String; 4] {
    ["sh", "-c", script, "sh"].map(str::to_owned)
}

#[test]
fn a_command_starts_with_default_signal_handlers_and_an_empty_mask() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let run = shows_masks(&bench).run();
    assert_eq!(ignored(&run), 0, "{run}");
    for which in ["SigBlk", "SigCgt"] {
        assert_eq!(mask_in(&run.stdout, which), 0, "{which}: {run}");
    }
}

#[test]
fn signals_that_the_caller_ignores_stay_ignored() {
    needs!(LinuxHost);
    for signals in [
        vec![Signal::SIGHUP, Signal::SIGPIPE],
        vec![Signal::SIGINT, Signal::SIGQUIT],
        vec![Signal::SIGTERM, Signal::SIGUSR1, Signal::SIGTSTP],
    ] {
        let bench = Bench::new();
        let start = |run: Cmd, &signal| run.ignoring(signal);
        let run = signals.iter().fold(shows_masks(&bench), start).run();
        assert_eq!(ignored(&run), set_of(&signals), "{run}");
    }
}

#[test]
fn an_ignored_signal_ends_neither_tasklock_nor_the_command() {
    let mut bench = Bench::new();
    let run = bench.tasklock().sh("echo $$ > pid; read _ < gate; exit 6");
    let run = run.ignoring(Signal::SIGHUP).start();
    bench.child();
    run.signal(Signal::SIGHUP);
    run.signal_group(Signal::SIGHUP);
    bench.gate.open();
    run.wait().expect_code(6);
}

#[test]
fn nohup_and_background_jobs_of_a_shell_work_as_usual() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let nohup = shows_masks(&bench).under(["nohup"]).run();
    let hup = set_of(&[Signal::SIGHUP]);
    assert_eq!(ignored(&nohup), hup, "{nohup}");
    let background = shows_masks(&bench).under(through("\"$@\" & wait")).run();
    let both = set_of(&[Signal::SIGINT, Signal::SIGQUIT]);
    assert_eq!(ignored(&background), both, "{background}");
}

#[test]
fn signals_that_the_caller_blocks_are_blocked_in_the_command_only() {
    needs!(LinuxHost);
    let blocked = [
        Signal::SIGTERM,
        Signal::SIGINT,
        Signal::SIGUSR2,
        Signal::SIGCHLD,
        Signal::SIGWINCH,
    ];
    let bench = Bench::new();
    let run = blocked
        .iter()
        .fold(shows_masks(&bench), |run, &signal| run.blocking(signal));
    let run = run.run();
    assert_eq!(mask_in(&run.stdout, "SigBlk"), set_of(&blocked), "{run}");

    // TERM is blocked in the shell, too, which therefore needs KILL.
    let run = bench
        .tasklock()
        .args(["--max-runtime", "50ms", "-k", "50ms"]);
    let run = run
        .sh("while :; do read _ < gate; done")
        .blocking(Signal::SIGTERM);
    run.run().expect_code(124);

    let bench = Bench::new();
    let run = bench.tasklock().sh("echo $$ > pid; exec sleep 1000");
    let run = run.blocking(Signal::SIGCHLD).blocking(Signal::SIGTERM);
    let run = run.start();
    let child = bench.child();
    run.signal(Signal::SIGTERM);
    wait_until!(mask(child, "ShdPnd") == set_of(&[Signal::SIGTERM]));
    send(child, Signal::SIGKILL);
    run.wait().expect_signal(Signal::SIGKILL);
}

#[test]
fn the_exit_status_is_known_although_the_caller_ignores_sigchld() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let run = bench.tasklock().sh("exit 3").ignoring(Signal::SIGCHLD);
    run.run().expect_code(3);
    let masks = shows_masks(&bench).ignoring(Signal::SIGCHLD).run();
    assert_eq!(ignored(&masks), 0, "{masks}");
}

#[test]
fn the_command_inherits_the_caller_s_descriptors_and_its_lock_file() {
    needs!(LinuxHost);
    let server = Server::start();
    for (bench, lock_files) in [(Bench::new(), 1), (Bench::on(server.url()), 0)] {
        for redirection in ["", "7< /dev/null 9> /dev/null"] {
            let script = format!("exec {redirection}; exec \"$@\"");
            let direct = Cmd::new("ls")
                .arg("/proc/self/fd")
                .under(through(&script))
                .run();
            let report = bench.scratch.file("report");
            let run = bench.tasklock().arg("--report").arg(report);
            let run = run
                .args(["--", "ls", "/proc/self/fd"])
                .under(through(&script))
                .run();
            let missing = direct
                .stdout
                .lines()
                .find(|fd| !run.stdout.lines().any(|it| it == *fd));
            assert_eq!(missing, None, "{run}");
            let count = |run: &Finished| run.stdout.lines().count();
            // In portable mode, the command also gets the descriptor that marks its descendants.
            let extra = lock_files + usize::from(IS_PORTABLE);
            assert_eq!(count(&run), count(&direct) + extra, "{run}");
        }
    }
}

#[test]
fn the_command_inherits_limits_directory_and_umask() {
    let bench = Bench::new();
    let script = "cd /; umask 027; ulimit -n 99; exec \"$@\"";
    let run = bench.tasklock().sh("pwd; umask; ulimit -n");
    let run = run.under(through(script)).run();
    run.expect_code(0).expect_exact_stdout("/\n0027\n99\n");
}
