//! docs/troubleshooting.md and docs/monitoring.md, except for the hooks, which [`super::notifications`] runs.

use jiff::{Timestamp, ToSpan};
use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::json;

use crate::recipes::manual::{block, exact_blocks, table_rows};
use crate::recipes::shell::{adapt, bash, hold, run_bash, stub};
use crate::recipes::transcript::expect_transcript;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, Job, Redis, Running, wait_until};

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
    let [missing_host, _] = exact_blocks("docs/monitoring.md", "Monitoring systems");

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
    let [_, transcript] = exact_blocks("docs/monitoring.md", "Monitoring systems");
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

    expect_transcript(&host, &block("docs/troubleshooting.md", "Skipped or stuck"));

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
        "tasklock resume backup; tasklock --name backup --min-hold 1h true",
        "tasklock stop --force backup; tasklock --name backup --step-of 1 true",
        "tasklock stop backup",
        "tasklock acquire backup --ttl 1h",
        "tasklock stop --force backup; tasklock --name backup --schedule @daily true",
    ] {
        run_bash(&host, change).expect_code(0);
        printed += &status();
    }
    let holder = hold(&host, "backup");
    printed += &status();
    holder.signal(Signal::SIGKILL);
    host.wait_until_free("backup");
    printed += &status();

    for row in table_rows("docs/troubleshooting.md", "| If it says | What to do |") {
        let phrases = row[0].split('`').skip(1).step_by(2);
        // This phrase takes days to appear, so `nightly_emails` checks it.
        for phrase in phrases.filter(|phrase| *phrase != "no longer seen") {
            assert!(printed.contains(phrase), "{phrase}: {printed}");
        }
    }
}

#[test]
fn a_job_that_runs_every_minute_is_due_three_minutes_after_a_success() {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    host.clock().set("2040-03-06T09:00:01Z");

    run_bash(&host, "tasklock --name poll --cron '* * * * *' true").expect_code(0);

    let status = host.tasklock("status --json poll").run().json();
    let due_at: Timestamp = status["due_at"].as_str().unwrap().parse().unwrap();
    assert_eq!(due_at.to_string(), "2040-03-06T09:03:00Z");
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

    expect_transcript(&host, &block("docs/troubleshooting.md", "Why did it fail?"));
}

/// The recipe pauses `'*'` with `--wait` and the reason "kernel upgrade", and then reboots.
#[test]
fn the_reboot_waits_for_running_jobs_and_new_runs_are_skipped() {
    let host = Host::new(Redis);
    stub(&host, "sudo", "exec \"$@\"");
    stub(&host, "reboot", "echo rebooted");
    let backup = Job::start(host.tasklock("--name backup"));
    let recipe = block("docs/troubleshooting.md", "Pause for maintenance");

    run_bash(&host, &format!("unset TASKLOCK_URL\n{recipe}"))
        .expect_error(78, "no Redis is configured")
        .expect_exact_stdout("");

    let mut maintenance = bash(&host, &recipe).start();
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

/// A host whose `with-pings` is the recipe's script, and whose `curl` prints its URL.
fn host_with_pings(backup: &str, curl_code: i32) -> Host {
    let host = Host::new(Redis);
    let script = block("docs/monitoring.md", "Pings for one job");
    host.work.program("with-pings", adapt(&host, &script));
    stub(&host, "backup.sh", backup);
    let curl = format!("for url; do :; done; echo $url; exit {curl_code}");
    stub(&host, "curl", &curl);
    host
}

#[rstest]
fn a_job_pings_its_start_and_its_exit_code_even_if_the_pings_fail(
    #[values(0, 3)] code: i32,
    #[values(0, 22)] curl_code: i32,
) {
    let host = host_with_pings(&format!("echo backup; exit {code}"), curl_code);

    let run = run_bash(&host, "tasklock --name backup -- with-pings");

    let url = "https://hc-ping.com/UUID";
    run.expect_code(code)
        .expect_exact_stdout(&format!("{url}/start\nbackup\n{url}/{code}\n"));
}

#[test]
fn a_skipped_job_sends_no_ping_and_a_stopped_job_no_second_one() {
    let host = host_with_pings("echo up; exec sleep 600", 0);
    let backup = bash(&host, "tasklock --name backup -- with-pings");
    let mut hung = backup.clone().start();
    hung.wait_for_stdout("up\n");

    backup.run().expect_code(75).expect_exact_stdout("");
    host.tasklock("stop backup").run().expect_code(0);

    hung.wait()
        .expect_code(79)
        .expect_exact_stdout("https://hc-ping.com/UUID/start\nup\n");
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
