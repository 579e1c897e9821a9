//! What a waiting run shows.

use std::os::unix::process::ExitStatusExt;

use nix::sys::signal::Signal;

use super::{Store, on_every_store, start_waiting};
use crate::support::pty::Terminal;
use crate::support::{Cmd, Job, Scratch, TASKLOCK, wait_until};

on_every_store! {
    a_log_gets_a_line_when_the_wait_begins_and_when_it_ends
    a_terminal_shows_one_line_that_is_updated_and_removed
    a_quiet_wait_shows_nothing
}

/// Back to the start of the line, and erase it.
const ERASE: &str = "\r\x1b[2K";

/// A command for [`let_run`].
const WHEN_ASKED: &str = "read _; echo it runs";

/// On a busy machine, the last message of tasklock may come after the first output of its command. So
/// the command waits until the message is there.
#[track_caller]
fn let_run(terminal: &mut Terminal) {
    terminal.wait_for("got \"job\" after ");
    terminal.type_line("");
    assert_eq!(terminal.wait().code(), Some(0));
}

fn a_log_gets_a_line_when_the_wait_begins_and_when_it_ends(store: &Store) {
    let holder = store.hold();
    let text = start_waiting(store.patient(), "echo ran");
    let json = start_waiting(store.patient().args(["--log-format", "json"]), "true");
    // A terminal that cannot erase a line gets one line, too.
    let mut dumb = store
        .patient()
        .env("TERM", "dumb")
        .sh(WHEN_ASKED)
        .on_terminal();
    dumb.wait_for("waiting for \"job\" for up to ");
    holder.succeed();
    let_run(&mut dumb);

    let text = text.wait();
    let start = "tasklock: waiting for \"job\" for up to ";
    let (begin, end) = text.stderr.split_once('\n').unwrap();
    assert!(
        end.starts_with("tasklock: got \"job\" after ") && end.lines().count() == 1,
        "{text}"
    );
    let (limit, rest) = begin.strip_prefix(start).unwrap().split_once(": ").unwrap();
    assert!(limit == "10m" || limit.starts_with("9m"), "{text}");
    assert!(rest.contains("held by root@web3 pid "), "{text}");

    let json = json.wait().stderr.lines().next().unwrap().to_owned();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(
        (&json["event"], &json["name"]),
        (&"waiting".into(), &"job".into())
    );
    assert_eq!(json["holder"]["who"], "root@web3");
    assert!(
        json["left_ms"].as_u64().is_some_and(|ms| ms <= 600_000),
        "{json}"
    );

    let screen = dumb.screen();
    assert!(
        screen.lines().count() == 3 && !screen.contains('\x1b'),
        "{screen:?}"
    );
}

fn a_terminal_shows_one_line_that_is_updated_and_removed(store: &Store) {
    let holder = store.hold();
    let run = store.patient().env("TERM", "xterm").sh(WHEN_ASKED);
    let mut interrupted = run.clone().on_terminal();
    let mut terminal = run.on_terminal();
    for terminal in [&mut interrupted, &mut terminal] {
        terminal.resize(24, 200);
        for _ in 0..2 {
            let line = terminal.wait_for(" by root@web3 pid ");
            assert!(
                line.contains("waiting for \"job\": ") && line.contains(" left; "),
                "{line:?}"
            );
            terminal.wait_for(ERASE);
        }
    }
    interrupted.type_keys("\x03");
    assert_eq!(interrupted.wait().signal(), Some(Signal::SIGINT as i32));
    holder.succeed();
    let_run(&mut terminal);
    for (terminal, rest) in [(interrupted, ""), (terminal, "it runs\r\n")] {
        let screen = terminal.screen();
        let (lines, after) = screen.rsplit_once(ERASE).unwrap();
        let is_shown = after.contains("got \"job\" after ") == after.contains("it runs");
        assert!(
            after.ends_with(rest) && is_shown && !lines.contains('\n'),
            "{screen:?}"
        );
    }
}

/// Services for CI show it as a log, some of them only at the end of a line.
#[test]
fn a_terminal_in_ci_gets_the_lines_of_a_log() {
    let store = super::local();
    let holder = store.hold();
    let run = store
        .patient()
        .env("TERM", "xterm")
        .env("CI", "true")
        .sh(WHEN_ASKED);
    let mut terminal = run.on_terminal();
    terminal.wait_for("waiting for \"job\" for up to ");
    holder.succeed();
    let_run(&mut terminal);
    assert!(
        !terminal.screen().contains('\x1b'),
        "{:?}",
        terminal.screen()
    );
}

#[test]
fn a_failed_run_says_whether_another_one_tries_again() {
    let store = super::redis();
    let run = |host: &str, options: &str| {
        let run = store
            .patient()
            .args(["--holder", host, "--print-failure", "--once-since"]);
        run.arg("00:00").args(options.split_whitespace())
    };
    let again = "; another host is waiting and will retry\n";
    let over = "; no other host is waiting to retry\n";
    for (options, next, end) in [
        ("", ["/bin/sh", "-c", "exit 0"], again),
        ("", ["/bin/sh", "-c", "exit 3"], again),
        // That is another job.
        ("", ["/bin/echo", "", ""], over),
        // It gives up, because it would have to wait for an hour.
        ("--min-hold 1h", ["/bin/sh", "-c", "exit 0"], over),
    ] {
        let first = Job::start(run("a@web1", options));
        let mut second = run("a@web2", "").args(next).start();
        second.wait_for_stderr("waiting for");
        let failed = first.finish();
        assert!(failed.stderr.ends_with(end), "{options} {next:?}: {failed}");
        second.wait();
        let forget = Cmd::tasklock()
            .args(["forget", "job"])
            .env("TASKLOCK_URL", &store.url);
        forget.run().expect_code(0);
    }

    // Another job gets the lock first. The run that failed does not wait for its end.
    let files = Scratch::new();
    let mut gate = files.gate("gate");
    let first = Job::start(run("a@web1", ""));
    let mut other = run("a@web4", "")
        .args(["head", "-n1"])
        .arg(gate.path())
        .start();
    other.wait_for_stderr("waiting for");
    let second = start_waiting(run("a@web2", ""), "exit 3");
    let failed = first.finish();
    assert!(failed.stderr.ends_with(again), "{failed}");
    gate.open();
    other.wait().expect_code(0);
    second.wait();
    let forget = Cmd::tasklock()
        .args(["forget", "job"])
        .env("TASKLOCK_URL", &store.url);
    forget.run().expect_code(0);

    // The third run comes after the first failure, so it has an attempt left after the second one.
    let first = Job::start(run("a@web1", ""));
    let script = format!("echo up; read _ <{}; exit 3", files.file("gate").display());
    let second = start_waiting(run("a@web2", ""), &script);
    first.finish();
    wait_until!(second.stdout() == "up\n");
    let third = start_waiting(run("a@web3", ""), "exit 0");
    gate.open();
    let failed = second.wait();
    assert!(
        failed.stderr.ends_with(again) && !failed.stderr.contains("2 times"),
        "{failed}"
    );
    third.wait().expect_code(0);
}

#[test]
fn a_wait_in_the_background_does_not_erase_what_the_user_types() {
    let store = super::local();
    let holder = store.hold();
    let mut terminal = Terminal::bash();
    let tasklock = TASKLOCK;
    let options = format!("--name job --url {} --wait 10m", store.url);
    terminal.type_line(&format!("TERM=xterm {tasklock} {options} echo it runs &"));
    terminal.wait_for("waiting for");
    holder.succeed();
    terminal.wait_for("it runs");
    assert!(!terminal.screen().contains(ERASE));
}

fn a_quiet_wait_shows_nothing(store: &Store) {
    let holder = store.hold();
    let quiet = || {
        store
            .patient()
            .env("TERM", "xterm")
            .arg("-q")
            .sh("echo it runs")
    };
    let mut terminal = quiet().on_terminal();
    let log = quiet().start();
    // It starts to wait after them.
    let other = start_waiting(store.patient(), "true");
    holder.succeed();
    terminal.wait_for("it runs");
    assert_eq!(terminal.wait().code(), Some(0));
    assert_eq!(terminal.screen(), "it runs\r\n");
    log.wait().expect_exact_stdout("it runs\n").expect_silent();
    other.wait().expect_code(0);
}

#[test]
fn a_terminal_shows_how_long_a_random_delay_lasts() {
    let store = super::local();
    let mut terminal = store
        .tasklock()
        .env("TERM", "xterm")
        .args(["--jitter", "1000d", "true"])
        .on_terminal();
    terminal.wait_for("waiting until ");
    terminal.wait_for(" to start \"job\" (--jitter)");
    terminal.type_keys("\x03");
    assert_eq!(terminal.wait().signal(), Some(Signal::SIGINT as i32));
    assert!(terminal.screen().ends_with(ERASE), "{}", terminal.screen());
}
