//! docs/monitoring.md, except for the hooks, which [`super::notifications`] runs.

use jiff::{Timestamp, ToSpan};
use nix::sys::signal::Signal;
use serde_json::json;

use crate::docs::text;
use crate::recipes::manual::{block, exact_blocks, table_rows};
use crate::recipes::shell::{bash, hold, run_bash, stub};
use crate::recipes::transcript::{expect_transcript, shape};
use crate::support::{Cmd, Host, Job, OwnLock, Redis, Running, process, wait_until};

/// The backup of the page's examples, as cron would start it on `hostname`.
fn backup_on(host: &Host, hostname: &str, options: &str) -> Cmd {
    let run = format!("tasklock --name backup --holder root@{hostname} {options}");
    bash(host, &format!("exec {run} -- /usr/local/bin/backup.sh"))
}

/// Starts a backup on web3 that never finishes.
fn start_hung_backup(host: &Host, options: &str) -> Running {
    stub(host, "backup.sh", "echo up; exec sleep 600");
    let mut backup = backup_on(host, "web3", options).start();
    backup.wait_for_stdout("up\n");
    backup
}

fn host_after_two_successful_backups() -> Host {
    let host = Host::new(Redis);
    stub(&host, "backup.sh", "exit 0");
    backup_on(&host, "web4", "").run().expect_code(0);
    backup_on(&host, "web3", "").run().expect_code(0);
    host
}

/// Two hosts have just run the backup. The transcript uses `--min-hosts 3`, so the test plants
/// the record of a third host, which last requested the lock two days ago.
#[test]
fn the_check_reports_a_missing_host_as_shown() {
    let host = host_after_two_successful_backups();
    let [missing_host, _] = exact_blocks("docs/monitoring.md", "Alerts");

    let two_days_ago = (Timestamp::now() - 48.hours()).as_millisecond();
    let last_seen = json!({"who": "root@web2", "at": two_days_ago}).to_string();
    host.redis().command(&[
        "HSET",
        "{task_lock:backup}:state",
        "participant:root@web2",
        &last_seen,
    ]);
    expect_transcript(&host, &missing_host);
}

/// The transcript shows that `status --min-hosts 2 app` is satisfied by a holder and a waiter.
#[test]
fn the_check_reports_a_daemon_with_a_standby_as_shown() {
    let host = Host::new(Redis);
    let [_, transcript] = exact_blocks("docs/monitoring.md", "Alerts");
    stub(&host, "app", "echo up; exec sleep 600");
    let app = bash(
        &host,
        "tasklock --name app --wait forever -- /usr/local/bin/app",
    );

    let mut active = app.clone().env("TASKLOCK_HOLDER", "root@web3").start();
    active.wait_for_stdout("up\n");
    let _standby = app.env("TASKLOCK_HOLDER", "root@web4").start_waiting();

    expect_transcript(&host, &transcript);
}

#[test]
fn status_describes_a_stuck_job_as_shown_and_stop_lets_the_waiter_start() {
    let host = host_after_two_successful_backups();
    let stuck = start_hung_backup(&host, "");
    backup_on(&host, "web1", "").run().expect_code(75);
    let mut waiter = backup_on(&host, "web4", "--wait forever").start_waiting();

    expect_transcript(&host, &block("docs/monitoring.md", "Skipped or stuck"));

    host.tasklock("stop backup").run().expect_code(0);
    stuck
        .wait()
        .expect_code(79)
        .expect_in_stderr("asked this run to stop");
    waiter.wait_for_stdout("up\n");
}

#[test]
fn status_prints_every_phrase_that_the_page_explains() {
    let host = Host::new(Redis);
    let status = || host.tasklock("status backup").run().stdout;

    let mut printed = status();
    for change in [
        "for run in 1 2; do tasklock --name backup --once-key a true; done; tasklock pause backup 1h",
        "tasklock resume backup; tasklock --name backup --step-of 1 true",
        "tasklock stop backup",
    ] {
        run_bash(&host, change).expect_code(0);
        printed += &status();
    }
    let _holder = hold(&host, "backup");
    printed += &status();

    for row in table_rows("docs/monitoring.md", "| If it says | What to do |") {
        let phrases = row[0].split('`').skip(1).step_by(2);
        // This phrase takes days to appear, so `nightly_emails` checks it.
        for phrase in phrases.filter(|phrase| *phrase != "no longer seen") {
            assert!(printed.contains(phrase), "{phrase}: {printed}");
        }
    }
}

#[test]
fn the_chart_matches_the_expected_output_of_the_history_tests() {
    let transcript = block("docs/monitoring.md", "What ran last night");
    let tested = text("tests/it/commands/history/chart-80.txt");

    // The tested chart lacks the command, the time axis, and the times in the list of failures.
    let shown: Vec<&str> = transcript.lines().skip(2).collect();
    let without_time = |line: &str| match line.chars().next() {
        Some(mark @ ('✗' | '?')) => {
            let time_end = mark.len_utf8() + " 2026-12-15 02:00:00".len();
            format!("{mark}{}", &line[time_end..])
        }
        _ => line.to_owned(),
    };

    assert_eq!(shown.len(), tested.lines().count());
    for (shown, tested) in shown.into_iter().zip(tested.lines()) {
        assert!(without_time(shown).starts_with(tested), "{shown}\n{tested}");
    }
}

/// Each mishap returns the messages that it has caused. `shape` masks numbers, times and hosts.
#[test]
#[ignore = "slow"]
fn tasklock_prints_every_message_that_the_page_explains() {
    let mishaps = [
        failed_nights,
        a_pause,
        a_skip_and_a_stop,
        a_data_loss_and_a_freeze,
        killed_runs_with_lock_files,
        outages,
        wrong_urls,
    ];
    let mut printed = String::new();
    for mishap in mishaps {
        let host = Host::new(Redis);
        let work = host.work.path().to_str().unwrap();
        printed += &mishap(&host)
            .replace(work, "/usr/local/bin")
            .replace(&host.url, "redis://redis.example.com:6379");
    }

    let page = text("docs/monitoring.md");
    let rows: Vec<_> = page
        .lines()
        .filter(|line| line.starts_with("| `tasklock: "))
        .collect();
    assert!(!rows.is_empty());
    for row in rows {
        let message = row.split('`').nth(1).unwrap().trim_end_matches('…');
        let is_printed = printed
            .lines()
            .any(|line| shape(line).starts_with(&shape(message)));
        assert!(is_printed, "{message}\n{printed}");
    }
}

// Each of the following functions causes a mishap, and returns tasklock's messages about it.

/// Two of three hosts are killed, then two of three fail, and then a lone host fails.
fn failed_nights(host: &Host) -> String {
    let mut gate = host.work.gate("gate");
    stub(host, "backup.sh", "echo up; read _ <gate; exit 1");
    let nightly_on = |hostname| {
        backup_on(
            host,
            hostname,
            "--print-failure --once-since 01:00 --wait 1m --ttl 6s",
        )
    };

    let mut printed = String::new();
    for is_killed in [true, false] {
        let mut first = nightly_on("web1").start();
        first.wait_for_stdout("up\n");
        let second = nightly_on("web2").start_waiting();
        let third = nightly_on("web3").start_waiting();

        for mut run in [first, second] {
            run.wait_for_stdout("up\n");
            if is_killed {
                run.signal(Signal::SIGKILL);
            } else {
                gate.open();
            }
            printed += &run.wait().stderr;
        }
        printed += &third.wait().stderr;
        host.tasklock("forget backup").run().expect_code(0);
    }

    gate.open();
    printed + &nightly_on("web1").run().stderr
}

fn a_pause(host: &Host) -> String {
    stub(host, "backup.sh", "exit 0");
    run_bash(host, "tasklock pause backup 6h --reason 'kernel upgrade'").expect_code(0);
    backup_on(host, "web1", "-q --once-since 01:00 --wait 1s")
        .run()
        .stderr
}

fn a_skip_and_a_stop(host: &Host) -> String {
    let holder = start_hung_backup(host, "");
    let skipped = backup_on(host, "web4", "").run();
    host.tasklock("stop backup").run().expect_code(0);
    skipped.stderr + &holder.wait().stderr
}

fn a_data_loss_and_a_freeze(host: &Host) -> String {
    let mut holder = start_hung_backup(host, "--ttl 6s");
    host.redis().command(&["FLUSHALL"]);
    holder.wait_for_stderr("had vanished");

    process::freeze(holder.pid());
    host.wait_until_free("backup");
    process::thaw(holder.pid());
    holder.wait().stderr
}

/// The first run's job dies with it, whereas the second run's job survives and keeps the lock.
fn killed_runs_with_lock_files(host: &Host) -> String {
    let mut printed = String::new();
    for options in ["--once-since 00:00 --wait 1m", "--on-lost continue"] {
        let options = format!("--url local:/run/lock {options}");
        let holder = start_hung_backup(host, &options);
        holder.signal(Signal::SIGKILL);
        let _killed = holder.wait();

        stub(host, "backup.sh", "exit 0");
        printed += &backup_on(host, "web4", &options).run().stderr;
    }
    printed
}

/// Redis is down during a job, at the start of a job, and at the end of a job.
fn outages(host: &Host) -> String {
    let holder = start_hung_backup(host, "--ttl 6s");
    host.redis().kill();
    let during = holder.wait();
    let at_start = backup_on(host, "web3", "").run();

    host.redis().start_again();
    let holder = Job::start(host.tasklock("--name backup --ttl 6s --once-since 00:00"));
    host.redis().kill();
    let at_end = holder.exit_with(0);

    during.stderr + &at_start.stderr + &at_end.stderr
}

fn wrong_urls(host: &Host) -> String {
    let lock = OwnLock::new("monitoring");
    let no_url = Cmd::tasklock().args(["--name", &lock.0, "true"]).run();

    // A DNS label has at most 63 characters, so this lookup fails without asking a name server.
    let url = format!("redis://{}.invalid", "x".repeat(64));
    let unknown_host = host.tasklock("--name backup").url(&url).arg("true").run();

    no_url.stderr + &unknown_host.stderr
}

#[test]
#[ignore = "slow"]
fn logs_shows_the_failure_and_the_running_job() {
    let host = host_after_two_successful_backups();
    stub(
        &host,
        "backup.sh",
        "echo pg_dump: error: connection to server was lost >&2; exit 3",
    );
    backup_on(&host, "web1", "--record-output 2>&1")
        .run()
        .expect_code(3);

    stub(
        &host,
        "backup.sh",
        "echo dumping table orders; exec sleep 600",
    );
    let _running = backup_on(&host, "web2", "--record-output 2>&1").start();
    wait_until!(host.tasklock("logs backup").run().stdout.contains("orders"));

    expect_transcript(&host, &block("docs/monitoring.md", "Why did it fail?"));
}

/// The recipe is `tasklock pause --wait 30m --reason "kernel upgrade" '*' 2h && reboot`.
#[test]
fn the_reboot_waits_for_running_jobs_and_new_runs_are_skipped() {
    let host = Host::new(Redis);
    stub(&host, "reboot", "echo rebooted");
    let backup = Job::start(host.tasklock("--name backup"));

    let mut maintenance =
        bash(&host, &block("docs/monitoring.md", "Pause for maintenance")).start();
    maintenance.wait_for_stdout("backup: paused by ");
    assert!(!maintenance.stdout().contains("rebooted"));
    backup.succeed();

    maintenance
        .wait()
        .expect_code(0)
        .expect_in_stdout("\nrebooted\n");
    host.tasklock("--name backup true")
        .run()
        .expect_code(75)
        .expect_in_stderr("kernel upgrade");
}

/// The first command holds a lock for a minute. The second is `status`, which exits with 75 for a
/// held lock.
#[test]
fn the_test_lock_of_one_host_appears_as_held_on_the_other() {
    let host = Host::new(Redis);
    let [take_lock, status] = exact_blocks("docs/monitoring.md", "Both hosts ran the job");

    let _holder = bash(&host, &take_lock).start();

    wait_until!(run_bash(&host, &status).code == Some(75));
}

#[test]
fn the_plugin_for_nagios_reports_an_outage_as_unknown() {
    let host = Host::new(Redis);
    host.work.program(
        "check_tasklock",
        block("docs/monitoring.md", "Nagios and Icinga"),
    );
    let check = || run_bash(&host, "./check_tasklock --max-age 26h backup");

    // In Nagios, 0 means OK, 1 means WARNING, and 3 means UNKNOWN. So far, the job has never run.
    check().expect_code(1);

    run_bash(&host, "tasklock --name backup true").expect_code(0);
    check().expect_code(0);

    host.redis().kill();
    check().expect_code(3);
}

#[test]
fn the_statistics_have_the_columns_that_are_shown() {
    let host = Host::new(Redis);
    run_bash(&host, "tasklock --name import true");

    let shown = block("docs/monitoring.md", "Statistics");
    let mut lines = shown.lines();
    let command = lines.next().unwrap().strip_prefix("$ ").unwrap();
    let shown_header = lines.next().unwrap().split_whitespace();

    let mut terminal = bash(&host, command).on_terminal();
    terminal.wait();

    let screen = terminal.screen();
    let header = screen.lines().next().unwrap().split_whitespace();
    assert!(header.eq(shown_header), "{screen}");
}
