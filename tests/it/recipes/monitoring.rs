//! Commands that are shown with their output.

use std::fs;

use jiff::Timestamp;
use nix::sys::signal::Signal;

use super::{Site, block, blocks};
use crate::docs::text;
use crate::support::process::{freeze, thaw};
use crate::support::{OwnLock, Running, wait_until};

/// A line without its numbers, times and hosts, which differ from run to run.
fn shape(line: &str) -> String {
    let mut words: Vec<&str> = Vec::new();
    for word in line.split_whitespace() {
        let is_number = word
            .trim_start_matches('(')
            .starts_with(|c: char| c.is_ascii_digit());
        match (is_number, words.last()) {
            _ if word.contains('@') => words.push("user@host"),
            (true, Some(&"#")) => {}
            (true, _) => words.push("#"),
            _ => words.push(word),
        }
    }
    words.join(" ")
}

/// Runs the command in the first line of a block, and compares what it prints with the rest.
#[track_caller]
pub(super) fn expect_output(site: &Site, block: &str) {
    compare_output(site, block, |command| site.run(command).stdout);
}

/// Like [`expect_output`], for a command whose output is different in a pipe.
#[track_caller]
pub(super) fn expect_terminal_output(site: &Site, block: &str) {
    compare_output(site, block, |command| {
        let script = format!("stty cols 200; {command}; echo finished");
        let screen = site.script(&script).on_terminal().wait_for("finished");
        screen.trim_end_matches("finished").to_owned()
    });
}

#[track_caller]
fn compare_output(site: &Site, block: &str, run: impl Fn(&str) -> String) {
    let block = site.adapt(block);
    let (command, expected) = block.split_once('\n').unwrap();
    let printed = run(command.strip_prefix("$ ").unwrap());
    let shapes = |text: &str| text.lines().map(shape).collect::<Vec<_>>();
    assert_eq!(shapes(&printed), shapes(expected), "{printed}");
}

/// A run as cron starts it on another host.
fn run_on(host: &str, options: &str) -> String {
    format!("tasklock --name backup --holder root@{host} {options} -- /usr/local/bin/backup.sh")
}

fn site() -> Site {
    let site = Site::new();
    site.job("backup.sh", "exit 0");
    site.run(&run_on("web4", "")).expect_code(0);
    site.run(&run_on("web3", "")).expect_code(0);
    site
}

#[test]
fn status_and_history_show_the_holder_and_what_happened_before() {
    let site = site();
    let alerts = blocks("docs/monitoring.md", "Alerts");
    let [success, hosts, daemon] = &alerts[..] else {
        panic!("{alerts:?}")
    };
    expect_output(&site, success);
    let two_days_ago = Timestamp::now().as_millisecond() - 2 * 24 * 3_600_000;
    let missing = format!("{{\"who\":\"root@web2\",\"at\":{two_days_ago}}}");
    let participant = ["{task_lock:backup}:state", "participant:root@web2"];
    site.server
        .command(&[&["HSET"], &participant[..], &[&*missing]].concat());
    expect_output(&site, hosts);
    site.server.command(&[&["HDEL"], &participant[..]].concat());
    site.job("backup.sh", "echo up; exec sleep 600");
    let mut holder = site.script(&run_on("web3", "")).start();
    wait_until!(holder.stdout() == "up\n");
    site.run(&run_on("web1", "")).expect_code(75);
    let waiter = site.script(&run_on("web4", "--wait forever")).start();
    site.wait_for_queue("backup", 1);
    expect_output(&site, &block("docs/monitoring.md", "Skipped or stuck"));

    site.job("app", "exec sleep 600");
    let app = |host: &str| {
        let run = "tasklock --name app --wait forever -- /usr/local/bin/app";
        site.script(&format!("TASKLOCK_HOLDER=root@{host} {run}"))
            .start()
    };
    let _active = app("web3");
    wait_until!({
        site.run("tasklock status app")
            .stdout
            .contains("held by root@web3")
    });
    let _standby = app("web4");
    site.wait_for_queue("app", 1);
    expect_output(&site, daemon);

    site.run("tasklock unlock backup").expect_code(0);
    holder.wait_for_stderr("asked this run to stop");
    holder.wait().expect_code(79);
    wait_until!(waiter.stdout() == "up\n");
}

#[test]
fn the_words_that_are_explained_are_those_of_status() {
    let site = Site::new();
    let status = || site.run("tasklock status backup").stdout;
    // A test of `store::contract::participants` has the others.
    let mut printed = "no longer seen; ".to_owned() + &status();
    let once = "tasklock --name backup --once-key a true";
    site.run(&format!("{once}; {once}; tasklock pause backup 1h"))
        .expect_code(0);
    printed += &status();
    site.run("tasklock resume backup; tasklock --name backup --step-of 1 true")
        .expect_code(0);
    printed += &status();
    site.run("tasklock unlock backup").expect_code(0);
    let _holder = site.holder("backup");
    printed += &status();
    let page = text("docs/monitoring.md");
    let rows = page
        .split_once("| If it says | What to do |\n|---|---|\n")
        .unwrap()
        .1
        .lines();
    for row in rows.take_while(|row| !row.is_empty()) {
        let words = row
            .split(" | ")
            .next()
            .unwrap()
            .split('`')
            .skip(1)
            .step_by(2);
        words.for_each(|words| assert!(printed.contains(words), "{words}: {printed}"));
    }
}

#[test]
fn the_chart_is_the_one_that_is_tested() {
    let shown = block("docs/monitoring.md", "What ran last night");
    let tested = text("tests/it/commands/looking/chart-80.txt");
    // After the command and the time axis. The times differ.
    for (shown, tested) in shown.lines().skip(2).zip(tested.lines()) {
        let shown = match shown.starts_with(['✗', '?']) {
            true => shown
                .chars()
                .take(1)
                .chain(shown.chars().skip(21))
                .collect(),
            false => shown.to_owned(),
        };
        assert!(shown.starts_with(tested), "{shown}\n{tested}");
    }
    assert_eq!(shown.lines().count(), tested.lines().count() + 2);
}

/// The messages of a job with a schedule that runs on several hosts.
fn print_nights(site: &Site) -> String {
    let mut gate = site.scratch.gate("gate");
    site.job("fail.sh", "echo up; read _ <gate; exit 1");
    let night = |host: &str| {
        let options =
            format!("--name backup --holder root@{host} --once-since 01:00 --wait 1m --ttl 6s");
        site.script(&format!(
            "exec tasklock --print-failure {options} ./fail.sh"
        ))
        .start()
    };
    let running = |run: &Running| wait_until!(run.stdout() == "up\n");
    let mut printed = String::new();
    for is_killed in [true, false] {
        let first = night("web1");
        running(&first);
        // One after the other, so that it is known who is next.
        let second = night("web2");
        site.wait_for_queue("backup", 1);
        let third = night("web3");
        site.wait_for_queue("backup", 2);
        for run in [first, second] {
            running(&run);
            if is_killed {
                run.signal(Signal::SIGKILL);
            } else {
                gate.open();
            }
            printed += &run.wait().stderr;
        }
        printed += &third.wait().stderr;
        site.run("tasklock forget backup").expect_code(0);
    }
    let only = night("web1");
    running(&only);
    gate.open();
    printed += &only.wait().stderr;
    site.run("tasklock pause backup 6h --reason 'kernel upgrade'")
        .expect_code(0);
    printed += &site
        .run(&run_on("web1", "-q --once-since 01:00 --wait 1s"))
        .stderr;
    site.run("tasklock resume backup").expect_code(0);
    printed
}

#[test]
fn the_messages_that_are_explained_are_those_that_tasklock_prints() {
    let site = Site::new();
    let mut printed = print_nights(&site);
    site.job("backup.sh", "echo up; exec sleep 600");
    let holder = site.script(&run_on("web3", "")).start();
    wait_until!(holder.stdout() == "up\n");
    printed += &site.run(&run_on("web4", "")).stderr;
    site.run("tasklock unlock backup").expect_code(0);
    printed += &holder.wait().stderr;
    let mut holder = site.script(&run_on("web3", "--ttl 6s")).start();
    wait_until!(holder.stdout() == "up\n");
    site.server.command(&["FLUSHALL"]);
    holder.wait_for_stderr("had vanished");
    freeze(holder.pid());
    site.run("while ! tasklock status backup; do :; done");
    thaw(holder.pid());
    printed += &holder.wait().stderr;

    let local = format!("--url local:{}", site.scratch.path().display());
    let left_behind = run_on("web3", &format!("{local} --on-lost continue"));
    let killed = site.script(&format!("exec {left_behind}")).start();
    wait_until!(killed.stdout() == "up\n");
    killed.signal(Signal::SIGKILL);
    let _killed = killed.wait();
    printed += &site.run(&run_on("web4", &local)).stderr;

    let again = format!(
        "exec {}",
        run_on(
            "web3",
            &format!("{local}/again --once-since 00:00 --wait 1m")
        )
    );
    fs::create_dir(site.scratch.file("again")).unwrap();
    let killed = site.script(&again).start();
    wait_until!(killed.stdout() == "up\n");
    killed.signal(Signal::SIGKILL);
    killed.wait();
    site.job("backup.sh", "exit 0");
    printed += &site.run(&again).stderr;
    site.job("backup.sh", "echo up; exec sleep 600");

    let holder = site.script(&run_on("web3", "--ttl 6s")).start();
    wait_until!(holder.stdout() == "up\n");
    site.server.kill();
    printed += &holder.wait().stderr;
    printed += &site.run(&run_on("web3", "")).stderr;

    site.server.start_again();
    let mut gate = site.scratch.gate("end");
    site.job("backup.sh", "echo up; read _ <end");
    let holder = site
        .script(&run_on("web3", "--ttl 6s --once-since 00:00"))
        .start();
    wait_until!(holder.stdout() == "up\n");
    site.server.kill();
    gate.open();
    printed += &holder.wait().stderr;
    let own = OwnLock::new("output");
    printed += &site
        .run(&format!(
            "unset TASKLOCK_URL; tasklock --name {} true",
            own.0
        ))
        .stderr;

    // A DNS label has at most 63 characters, so this lookup fails without asking a name server.
    let bad_host = format!("--url redis://{}.invalid", "x".repeat(64));
    printed += &site.run(&run_on("web3", &bad_host)).stderr;

    let shapes: Vec<_> = printed.lines().map(shape).collect();
    let table = text("docs/monitoring.md");
    let messages = table
        .lines()
        .filter_map(|line| line.strip_prefix("| `tasklock: "));
    for message in messages.map(|row| row.split_once("` |").unwrap().0) {
        let expected = shape(&site.adapt(&format!("tasklock: {}", message.trim_end_matches('…'))));
        assert!(
            shapes.iter().any(|line| line.starts_with(&expected)),
            "{expected}\n{printed}"
        );
    }
}

#[test]
fn logs_shows_the_failure_and_the_running_job() {
    let site = site();
    let as_under_cron = |host| format!("exec {} 2>&1", run_on(host, "--record-output"));
    let error = "pg_dump: error: connection to server was lost";
    site.job("backup.sh", &format!("echo {error} >&2; exit 3"));
    site.run(&as_under_cron("web1")).expect_code(3);

    site.job("backup.sh", "echo dumping table orders; exec sleep 600");
    let _running = site.script(&as_under_cron("web2")).start();
    wait_until!(site.run("tasklock logs backup").stdout.contains("orders"));

    expect_output(&site, &block("docs/monitoring.md", "Why did it fail?"));
}

#[test]
fn a_dry_run_of_the_nightly_job_leaves_the_backup_to_the_real_run() {
    let site = Site::new();
    site.job("backup.sh", "echo backed up");
    let dry_run = block("docs/scheduled-jobs.md", "Test a new job");

    let before = site.run(&dry_run);
    let real_run = site.run(&dry_run.replace("--dry-run", ""));
    let after = site.run(&dry_run);

    before.expect_code(0).expect_exact_stdout("");
    real_run.expect_code(0).expect_exact_stdout("backed up\n");
    after.expect_code(75).expect_in_stderr("would skip");
}
