//! What a waiting run shows in a log and on a terminal.

use std::os::unix::process::ExitStatusExt;

use nix::sys::signal::Signal;
use rstest::rstest;

use crate::support::pty::Terminal;
use crate::support::redis::Server;
use crate::support::{Host, Job, LockFiles, Redis, Store, TASKLOCK};

const ERASE_LINE: &str = "\r\x1b[2K";
const CTRL_C: &str = "\x03";

/// On a busy machine, a command that printed at once could overtake tasklock's last message.
const ECHO_AFTER_ENTER: &str = "read _; echo it runs";

#[track_caller]
fn press_enter_once_acquired(terminal: &mut Terminal) {
    terminal.wait_for("got \"job\" after ");
    terminal.type_line("");
}

#[rstest]
fn a_log_gets_one_line_when_the_wait_begins_and_one_when_it_is_over(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --holder root@web3"));
    let waiter = host
        .tasklock("--name job --wait 10m")
        .arg("true")
        .start_waiting();

    holder.succeed();

    let finished = waiter.wait();
    let lines = Vec::from_iter(finished.stderr.lines());
    assert_eq!(lines.len(), 2);
    let time_left = lines[0]
        .strip_prefix("tasklock: waiting for \"job\" for up to ")
        .unwrap();
    assert!(time_left.starts_with("10m: ") || time_left.starts_with("9m"));
    assert!(lines[0].contains("held by root@web3 pid "));
    assert!(lines[1].starts_with("tasklock: got \"job\" after "));
}

#[rstest]
fn the_json_event_for_a_wait_has_the_holder_and_the_time_left(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --holder root@web3"));
    let waiter = host
        .tasklock("--name job --wait 10m --log-format json true")
        .start_waiting();

    holder.succeed();

    let event = &waiter.wait().log_events()[0];
    assert_eq!(event["event"], "waiting");
    assert_eq!(event["name"], "job");
    assert_eq!(event["holder"]["who"], "root@web3");
    assert!(event["left_ms"].as_u64().unwrap() <= 600_000, "{event}");
}

/// CI services provide a terminal, but show its output as a log.
#[rstest]
#[case::dumb("TERM", "dumb")]
#[case::ci("CI", "true")]
fn a_terminal_that_cannot_erase_gets_plain_lines(#[case] name: &str, #[case] value: &str) {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let waiter = host
        .tasklock("--name job --wait 10m")
        .env("TERM", "xterm")
        .env(name, value);
    let mut terminal = waiter.sh(ECHO_AFTER_ENTER).on_terminal();
    terminal.wait_for("waiting for \"job\" for up to ");

    holder.succeed();
    press_enter_once_acquired(&mut terminal);

    // The screen has two messages and the command's output, without escape sequences.
    assert_eq!(terminal.wait().code(), Some(0));
    let screen = terminal.screen();
    assert_eq!(screen.lines().count(), 3, "{screen:?}");
    assert!(!screen.contains('\x1b'), "{screen:?}");
}

#[rstest]
#[ignore = "slow"]
fn a_terminal_shows_one_status_line_that_is_updated_and_finally_erased(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --holder root@web3"));
    let waiter = host
        .tasklock("--name job --wait 10m")
        .env("TERM", "xterm")
        .sh(ECHO_AFTER_ENTER);
    let mut interrupted = waiter.clone().on_terminal();
    let mut successful = waiter.on_terminal();

    for terminal in [&mut interrupted, &mut successful] {
        // A narrower terminal would truncate the line.
        terminal.resize(24, 200);
        for _update in 0..2 {
            let line = terminal.wait_for(" by root@web3 pid ");
            assert!(line.contains("waiting for \"job\": "), "{line:?}");
            assert!(line.contains(" left; "), "{line:?}");
            terminal.wait_for(ERASE_LINE);
        }
    }

    interrupted.type_keys(CTRL_C);
    assert_eq!(interrupted.wait().signal(), Some(Signal::SIGINT as i32));
    holder.succeed();
    press_enter_once_acquired(&mut successful);
    assert_eq!(successful.wait().code(), Some(0));

    for (terminal, has_run) in [(interrupted, false), (successful, true)] {
        let screen = terminal.screen();
        let (erased, visible) = screen.rsplit_once(ERASE_LINE).unwrap();
        assert!(!erased.contains('\n'), "{screen:?}");
        assert!(!visible.contains("waiting for"), "{screen:?}");
        assert_eq!(
            visible.contains("got \"job\" after "),
            has_run,
            "{screen:?}"
        );
        assert_eq!(visible.ends_with("it runs\r\n"), has_run, "{screen:?}");
    }
}

#[rstest]
#[case::lock_files(LockFiles)]
#[ignore = "slow"]
#[case::redis(Redis)]
fn a_terminal_of_80_columns_shows_who_is_in_the_way_and_why(
    #[case] store: Store,
    #[values("db", "deploy-production-eu-west")] lock: &str,
) {
    let host = Host::new(store);
    let expect_shown = |text| {
        let waiter = host.tasklock(&format!("--name {lock} --wait 30m true"));
        let mut terminal = waiter.env("TERM", "xterm").on_terminal();
        terminal.resize(24, 80);
        terminal.wait_for(text);
        terminal.type_keys(CTRL_C);
        terminal.wait();
    };

    let step = format!("--name {lock} --step-of 1 --holder gitlab-runner@ci-7 --reason");
    let holder = Job::start(host.tasklock(&step).arg("pipeline 4711"));
    expect_shown(" left): held by gitlab-runner@ci-7 (pipeline 4711)");

    holder.succeed();
    expect_shown(" left): reserved by gitlab-runner@ci-7 (pipeline 4711)");

    let pause = host.tasklock(&format!("pause {lock} 1h"));
    pause.run().expect_code(0);
    expect_shown(" left): paused by ");
}

/// In the foreground, a waiter keeps erasing and redrawing its status line.
#[test]
fn a_waiter_in_the_background_does_not_erase_what_the_user_types() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let mut terminal = Terminal::bash();
    let options = format!("--name job --url {} --wait 10m", host.url);

    terminal.type_line(&format!("TERM=xterm {TASKLOCK} {options} echo it runs &"));
    terminal.wait_for("waiting for");
    holder.succeed();
    terminal.wait_for("it runs");

    assert!(!terminal.screen().contains(ERASE_LINE));
}

#[test]
fn a_quiet_waiter_shows_nothing_on_a_terminal_or_in_a_log() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let quiet = host
        .tasklock("--name job --wait 10m -q echo it runs")
        .env("TERM", "xterm");
    let mut terminal = quiet.clone().on_terminal();
    let logged = quiet.start();
    host.wait_for_waiters("job", 2);

    holder.succeed();

    terminal.wait_for("it runs");
    assert_eq!(terminal.wait().code(), Some(0));
    assert_eq!(terminal.screen(), "it runs\r\n");
    logged
        .wait()
        .expect_exact_stdout("it runs\n")
        .expect_silent();
}

/// `--jitter` delays a run by up to the given time before it requests the lock.
#[test]
fn a_terminal_shows_when_the_jitter_is_over_until_ctrl_c_erases_the_line() {
    let host = Host::new(LockFiles);

    let mut terminal = host
        .tasklock("--name job --jitter 1000d true")
        .env("TERM", "xterm")
        .on_terminal();
    terminal.wait_for("waiting until ");
    terminal.wait_for(" to start \"job\" (--jitter)");

    terminal.type_keys(CTRL_C);
    assert_eq!(terminal.wait().signal(), Some(Signal::SIGINT as i32));
    let screen = terminal.screen();
    assert!(screen.ends_with(ERASE_LINE), "{screen:?}");
}

#[test]
#[ignore = "slow"]
fn a_short_outage_is_reported_in_one_line_unless_the_waiter_is_quiet() {
    // A lock without a record would get a recovery pause after the outage.
    let host = Host::with_server(Server::with().persistent().start());
    host.tasklock("--name job true").run().expect_code(0);
    host.redis().stop();
    // With two slots, neither run has to wait for the other.
    let args = "--name job --slots 2 --wait 10m --store-timeout 2s true";
    let mut normal = host.tasklock(args).start();
    let quiet = host.tasklock(&format!("-q {args}")).start();
    normal.wait_for_stderr("connection refused; trying again\n");

    host.redis().start_again();

    let normal = normal.wait();
    normal.expect_code(0);
    assert_eq!(normal.stderr.lines().count(), 1);
    quiet.wait().expect_code(0).expect_silent();
}
