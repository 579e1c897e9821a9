//! docs/monitoring.md, except for the hooks, which [`super::notifications`] runs.

use std::fs;

use jiff::Timestamp;
use nix::sys::signal::Signal;

use crate::docs::text;
use crate::recipes::manual::{block, blocks};
use crate::recipes::shell::{adapt, bash, cron, crontab_commands, hold, run_bash, stub};
use crate::recipes::transcript::{expect_output, shape};
use crate::support::process::{freeze, thaw};
use crate::support::{Host, OwnLock, Redis, Running, wait_until};

/// A run as cron starts it on another host.
fn run_on(hostname: &str, options: &str) -> String {
    format!("tasklock --name backup --holder root@{hostname} {options} -- /usr/local/bin/backup.sh")
}

fn host_with_two_backups() -> Host {
    let host = Host::new(Redis);
    stub(&host, "backup.sh", "exit 0");
    run_bash(&host, &run_on("web4", "")).expect_code(0);
    run_bash(&host, &run_on("web3", "")).expect_code(0);
    host
}

#[test]
fn status_and_history_show_the_holder_and_what_happened_before() {
    let host = host_with_two_backups();
    let alerts = blocks("docs/monitoring.md", "Alerts");
    let [success, hosts, daemon] = &alerts[..] else {
        panic!("{alerts:?}")
    };
    expect_output(&host, success);
    let two_days_ago = Timestamp::now().as_millisecond() - 2 * 24 * 3_600_000;
    let missing = format!("{{\"who\":\"root@web2\",\"at\":{two_days_ago}}}");
    let participant = ["{task_lock:backup}:state", "participant:root@web2"];
    host.redis()
        .command(&[&["HSET"], &participant[..], &[&*missing]].concat());
    expect_output(&host, hosts);
    host.redis()
        .command(&[&["HDEL"], &participant[..]].concat());
    stub(&host, "backup.sh", "echo up; exec sleep 600");
    let mut holder = bash(&host, &run_on("web3", "")).start();
    wait_until!(holder.stdout() == "up\n");
    run_bash(&host, &run_on("web1", "")).expect_code(75);
    let waiter = bash(&host, &run_on("web4", "--wait forever")).start();
    host.wait_for_waiters("backup", 1);
    expect_output(&host, &block("docs/monitoring.md", "Skipped or stuck"));

    stub(&host, "app", "exec sleep 600");
    let app = |hostname: &str| {
        let run = "tasklock --name app --wait forever -- /usr/local/bin/app";
        bash(&host, &format!("TASKLOCK_HOLDER=root@{hostname} {run}")).start()
    };
    let _active = app("web3");
    wait_until!({
        run_bash(&host, "tasklock status app")
            .stdout
            .contains("held by root@web3")
    });
    let _standby = app("web4");
    host.wait_for_waiters("app", 1);
    expect_output(&host, daemon);

    run_bash(&host, "tasklock stop backup").expect_code(0);
    holder.wait_for_stderr("asked this run to stop");
    holder.wait().expect_code(79);
    wait_until!(waiter.stdout() == "up\n");
}

#[test]
fn the_words_that_are_explained_are_those_of_status() {
    let host = Host::new(Redis);
    let status = || run_bash(&host, "tasklock status backup").stdout;
    // A test of `store::contract::participants` has the others.
    let mut printed = "no longer seen; ".to_owned() + &status();
    let once = "tasklock --name backup --once-key a true";
    run_bash(&host, &format!("{once}; {once}; tasklock pause backup 1h")).expect_code(0);
    printed += &status();
    run_bash(
        &host,
        "tasklock resume backup; tasklock --name backup --step-of 1 true",
    )
    .expect_code(0);
    printed += &status();
    run_bash(&host, "tasklock stop backup").expect_code(0);
    let _holder = hold(&host, "backup");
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
fn print_nights(host: &Host) -> String {
    let mut gate = host.work.gate("gate");
    stub(host, "fail.sh", "echo up; read _ <gate; exit 1");
    let night = |hostname: &str| {
        let options =
            format!("--name backup --holder root@{hostname} --once-since 01:00 --wait 1m --ttl 6s");
        bash(
            host,
            &format!("exec tasklock --print-failure {options} ./fail.sh"),
        )
        .start()
    };
    let running = |run: &Running| wait_until!(run.stdout() == "up\n");
    let mut printed = String::new();
    for is_killed in [true, false] {
        let first = night("web1");
        running(&first);
        // One after the other, so that it is known who is next.
        let second = night("web2");
        host.wait_for_waiters("backup", 1);
        let third = night("web3");
        host.wait_for_waiters("backup", 2);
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
        run_bash(host, "tasklock forget backup").expect_code(0);
    }
    let only = night("web1");
    running(&only);
    gate.open();
    printed += &only.wait().stderr;
    run_bash(host, "tasklock pause backup 6h --reason 'kernel upgrade'").expect_code(0);
    printed += &run_bash(host, &run_on("web1", "-q --once-since 01:00 --wait 1s")).stderr;
    run_bash(host, "tasklock resume backup").expect_code(0);
    printed
}

#[test]
fn the_messages_that_are_explained_are_those_that_tasklock_prints() {
    let host = Host::new(Redis);
    let mut printed = print_nights(&host);
    stub(&host, "backup.sh", "echo up; exec sleep 600");
    let holder = bash(&host, &run_on("web3", "")).start();
    wait_until!(holder.stdout() == "up\n");
    printed += &run_bash(&host, &run_on("web4", "")).stderr;
    run_bash(&host, "tasklock stop backup").expect_code(0);
    printed += &holder.wait().stderr;
    let mut holder = bash(&host, &run_on("web3", "--ttl 6s")).start();
    wait_until!(holder.stdout() == "up\n");
    host.redis().command(&["FLUSHALL"]);
    holder.wait_for_stderr("had vanished");
    freeze(holder.pid());
    run_bash(&host, "while ! tasklock status backup; do :; done");
    thaw(holder.pid());
    printed += &holder.wait().stderr;

    let local = format!("--url local:{}", host.work.path().display());
    let left_behind = run_on("web3", &format!("{local} --on-lost continue"));
    let killed = bash(&host, &format!("exec {left_behind}")).start();
    wait_until!(killed.stdout() == "up\n");
    killed.signal(Signal::SIGKILL);
    let _killed = killed.wait();
    printed += &run_bash(&host, &run_on("web4", &local)).stderr;

    let again = format!(
        "exec {}",
        run_on(
            "web3",
            &format!("{local}/again --once-since 00:00 --wait 1m")
        )
    );
    fs::create_dir(host.work.file("again")).unwrap();
    let killed = bash(&host, &again).start();
    wait_until!(killed.stdout() == "up\n");
    killed.signal(Signal::SIGKILL);
    killed.wait();
    stub(&host, "backup.sh", "exit 0");
    printed += &run_bash(&host, &again).stderr;
    stub(&host, "backup.sh", "echo up; exec sleep 600");

    let holder = bash(&host, &run_on("web3", "--ttl 6s")).start();
    wait_until!(holder.stdout() == "up\n");
    host.redis().kill();
    printed += &holder.wait().stderr;
    printed += &run_bash(&host, &run_on("web3", "")).stderr;

    host.redis().start_again();
    let mut gate = host.work.gate("end");
    stub(&host, "backup.sh", "echo up; read _ <end");
    let holder = bash(&host, &run_on("web3", "--ttl 6s --once-since 00:00")).start();
    wait_until!(holder.stdout() == "up\n");
    host.redis().kill();
    gate.open();
    printed += &holder.wait().stderr;
    let own = OwnLock::new("output");
    printed += &run_bash(
        &host,
        &format!("unset TASKLOCK_URL; tasklock --name {} true", own.0),
    )
    .stderr;

    // A DNS label has at most 63 characters, so this lookup fails without asking a name server.
    let bad_host = format!("--url redis://{}.invalid", "x".repeat(64));
    printed += &run_bash(&host, &run_on("web3", &bad_host)).stderr;

    let shapes: Vec<_> = printed.lines().map(shape).collect();
    let table = text("docs/monitoring.md");
    let messages = table
        .lines()
        .filter_map(|line| line.strip_prefix("| `tasklock: "));
    for message in messages.map(|row| row.split_once("` |").unwrap().0) {
        let expected = shape(&adapt(
            &host,
            &format!("tasklock: {}", message.trim_end_matches('…')),
        ));
        assert!(
            shapes.iter().any(|line| line.starts_with(&expected)),
            "{expected}\n{printed}"
        );
    }
}

#[test]
fn logs_shows_the_failure_and_the_running_job() {
    let host = host_with_two_backups();
    let as_under_cron = |hostname| format!("exec {} 2>&1", run_on(hostname, "--record-output"));
    let error = "pg_dump: error: connection to server was lost";
    stub(&host, "backup.sh", &format!("echo {error} >&2; exit 3"));
    run_bash(&host, &as_under_cron("web1")).expect_code(3);

    stub(
        &host,
        "backup.sh",
        "echo dumping table orders; exec sleep 600",
    );
    let _running = bash(&host, &as_under_cron("web2")).start();
    wait_until!(
        run_bash(&host, "tasklock logs backup")
            .stdout
            .contains("orders")
    );

    expect_output(&host, &block("docs/monitoring.md", "Why did it fail?"));
}

#[test]
fn cron_writes_the_metrics_for_prometheus() {
    let host = Host::new(Redis);
    run_bash(&host, "tasklock --name backup true").expect_code(0);
    let command = crontab_commands(&blocks("docs/monitoring.md", "Prometheus")[0]).remove(0);
    cron(&host, &command).run().expect_code(0).expect_silent();
    assert!(
        host.work
            .read("locks.prom")
            .contains("tasklock_held{name=\"backup\"} 0\n")
    );
}

#[test]
fn the_reboot_waits_for_running_jobs_and_new_runs_are_skipped() {
    let host = Host::new(Redis);
    stub(&host, "reboot", "echo rebooted");
    let job = bash(
        &host,
        "exec tasklock --name backup -- sh -c 'echo up; read line <end'",
    );
    let end = host.work.gate("end");
    let job = job.start();
    wait_until!(job.stdout() == "up\n");
    let pause = bash(&host, &block("docs/monitoring.md", "Pause for maintenance")).start();
    wait_until!(pause.stdout().starts_with("backup: paused by "));
    drop(end);
    job.wait();
    assert!(pause.wait().expect_code(0).stdout.ends_with("\nrebooted\n"));
    run_bash(&host, "tasklock --name backup -- true")
        .expect_code(75)
        .expect_in_stderr("kernel upgrade");
}

#[test]
fn the_test_lock_of_one_host_appears_as_held_on_the_other() {
    let host = Host::new(Redis);
    let [hold, look] = &blocks("docs/monitoring.md", "Both hosts ran the job")[..] else {
        panic!("two commands");
    };
    let _holder = bash(&host, hold).start();
    wait_until!(run_bash(&host, look).code == Some(75));
}
