//! The nightly backup with standby hosts, its variants, and forced reruns.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use rstest::rstest;
use tasklock::cli::time_of_day::once_since;

use crate::docs::text;
use crate::recipes::manual::{block, exact_blocks, inline_code};
use crate::recipes::shell::{bash, cron, cron_email, crontab_command, log_lines, run_bash, stub};
use crate::support::rights::needs;
use crate::support::{Host, Job, Redis, wait_until};

const PAGE: &str = "docs/scheduled-jobs.md";

/// The command of the backup at 02:00.
fn nightly_entry() -> String {
    crontab_command(&block("docs/scheduled-jobs.md", "Once a night"))
}

/// The entry has `--output-on-failure --once-since 01:00 --wait 6h`. Each run stands for a host.
#[test]
fn a_standby_retries_a_failed_backup_and_the_other_hosts_skip_it() {
    let backup = nightly_entry();
    let host = Host::new(Redis);
    let mut exit_code = host.work.gate("gate");
    stub(
        &host,
        "backup.sh",
        "echo ran >>log; read code <gate; exit $code",
    );

    let first = cron(&host, &backup).start();
    wait_until!(log_lines(&host) == 1);
    let standbys = [(); 2].map(|()| cron(&host, &backup).start());
    host.wait_for_waiters("backup", 2);

    exit_code.send("1");
    first
        .wait()
        .expect_code(1)
        .expect_in_stderr("\"backup\" failed: exit 1 after ");

    exit_code.send("0");
    let mut codes = standbys.map(|run| run.wait().expect_silent().code);
    codes.sort();
    assert_eq!(codes, [Some(0), Some(75)]);

    cron(&host, &backup).run().expect_code(75).expect_silent();
    assert_eq!(log_lines(&host), 2);
}

/// The entry has `--output-on-failure`. Each case uses its output in a way that makes it hard to
/// capture.
#[rstest]
#[case::slow_logger("exec > >(sleep 0.1; tee -a log) 2>&1; echo 1; echo 2 >&2", "1\n2\n")]
#[case::reopened_stderr("echo 1; echo 2 > /dev/stderr; echo 3", "1\n2\n3\n")]
#[case::file_size_limit("ulimit -f 0; printf '%2000s\\n' 1", &format!("{:>2000}\n", 1))]
#[case::background_service("echo 1; sleep 1000 &", "1\n")]
#[ignore = "slow"]
fn cron_emails_the_output_only_if_the_backup_fails(#[case] script: &str, #[case] output: &str) {
    let host = Host::new(Redis);
    let backup = nightly_entry();
    let email_after_exit = |code: i32| {
        host.work
            .program("backup.sh", format!("#!/bin/bash\n{script}\nexit {code}"));
        cron_email(&host, &backup)
    };

    let email = email_after_exit(3);
    let (message, rest) = email.split_once('\n').unwrap();
    assert!(
        message.starts_with("tasklock: \"backup\" failed: exit 3 after "),
        "{email}"
    );
    assert_eq!(rest, output);

    assert_eq!(email_after_exit(0), "");
}

#[test]
fn a_morning_check_prints_a_warning_only_if_no_backup_has_succeeded() {
    let host = Host::new(Redis);
    let check = "tasklock status -q --max-age 12h backup";

    cron(&host, check)
        .run()
        .expect_exact_stdout("WARNING: backup: no success is recorded\n")
        .expect_silent();

    host.tasklock("--name backup true").run().expect_code(0);
    assert_eq!(cron_email(&host, check), "");
}

/// With `--once-since`, only waiting runs give up after two failures. A run that starts later tries
/// again.
#[test]
fn a_backup_that_is_scheduled_every_half_hour_is_retried_until_it_succeeds() {
    let host = Host::new(Redis);
    let advice = "(`*/30 1-8 * * *`), keep `--once-since 01:00`, and leave out `--wait`";
    assert!(text(PAGE).contains(advice));
    let backup = nightly_entry()
        .replace("0 2 * * *", "*/30 1-8 * * *")
        .replace("--wait 6h ", "");

    stub(&host, "backup.sh", "exit 3");
    for _ in 0..3 {
        cron(&host, &backup)
            .run()
            .expect_code(3)
            .expect_in_stderr("failed: exit 3 after ");
    }

    stub(&host, "backup.sh", "exit 0");
    cron(&host, &backup).run().expect_code(0).expect_silent();
    cron(&host, &backup).run().expect_code(75).expect_silent();
}

#[rstest]
#[case::due("due", 0)]
#[case::a_time_of_day("01:00", 75)]
fn a_second_time_of_day_runs_only_with_due(#[case] since: &str, #[case] second_code: i32) {
    needs!(SettableClock);
    assert!(text(PAGE).contains("several times a day, write `due` instead of a time"));
    let host = Host::with_clock(Redis);
    stub(&host, "backup.sh", "exit 0");
    let entry = nightly_entry()
        .replace("'0 2 * * *'", "'0 2,14 * * *'")
        .replace("01:00", since);

    for (hour, first_code) in [("02", 0), ("14", second_code)] {
        host.clock().set(&format!("2040-02-10T{hour}:00Z"));
        for code in [first_code, 75] {
            cron(&host, &entry).env("TZ", "UTC").run().expect_code(code);
        }
    }
}

#[test]
#[ignore = "slow"]
fn max_runtime_lets_a_standby_take_over_from_a_hung_backup() {
    let host = Host::new(Redis);
    assert!(text(PAGE).contains("add a `--max-runtime`"));
    let backup = nightly_entry().replace(" -- ", " --max-runtime 1s -- ");
    let hangs_the_first_time = "mkdir hung 2>/dev/null && exec sleep 600; exit 0";
    stub(&host, "backup.sh", hangs_the_first_time);

    // The pause keeps the time limit from starting before both hosts are in the queue.
    host.tasklock("pause backup 1h").run().expect_code(0);
    let first = cron(&host, &backup).start();
    host.wait_for_waiters("backup", 1);
    let standby = cron(&host, &backup).start();
    host.wait_for_waiters("backup", 2);
    host.tasklock("resume backup").run().expect_code(0);

    first
        .wait()
        .expect_code(124)
        .expect_in_stderr("is waiting and will retry");
    standby.wait().expect_code(0);
}

#[rstest]
#[case::minimum_hold(block("docs/scheduled-jobs.md", "One host without Redis"))]
#[case::once_since(block("docs/scheduled-jobs.md", "Once a night"))]
fn a_forced_rerun_repeats_a_job_that_is_done(#[case] crontab: String) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    host.clock().stop_for_programs("2030-01-01T12:00Z");
    for program in ["sync.sh", "backup.sh"] {
        stub(&host, program, "echo ran >>log");
    }
    let entry = crontab_command(&crontab).replace("local:", &host.url);
    for code in [0, 75] {
        cron(&host, &entry).run().expect_code(code);
    }

    // On a clock that stands still, the success would seem to have finished while the rerun was starting.
    host.clock().stop_for_programs("2030-01-01T12:01Z");
    let rerun = run_bash(&host, &entry.replacen("tasklock", "tasklock --rerun", 1));

    rerun.expect_code(0);
    assert_eq!(log_lines(&host), 2);
}

#[test]
fn a_renamed_job_no_longer_runs_under_its_old_name_and_is_not_reported_as_late() {
    let host = Host::new(Redis);
    let [pause, forget] = exact_blocks("docs/scheduled-jobs.md", "Rename or retire a job");
    let running = Job::start(host.tasklock("--name backup --schedule 1s --late-after 1ms"));

    let mut pausing = bash(&host, &pause).start();
    pausing.wait_for_stdout("paused by");
    running.finish();
    pausing.wait().expect_code(0);

    let renamed = host.tasklock("--name dump --schedule @daily true").run();
    renamed.expect_code(0);
    run_bash(&host, &forget).expect_code(0);

    host.tasklock("--name backup true").run().expect_code(75);
    let check = host.tasklock("status --late").run();
    check.expect_code(0).expect_not_printed("backup");
}

/// Berlin's clocks go forward on March 25 and back on October 28, and its cron starts the job first.
#[rstest]
#[case::spring("03", [("24", "01"), ("25", "01"), ("26", "00"), ("27", "00")])]
#[case::autumn("10", [("27", "00"), ("28", "00"), ("29", "01"), ("30", "01")])]
fn hosts_in_two_zones_run_once_each_night_with_the_easternmost_zone(
    #[case] month: &str,
    #[case] starts_in_berlin: [(&str, &str); 4],
) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    stub(&host, "backup.sh", "exit 0");
    let option = inline_code(PAGE, "--once-since '01:00 ");
    let entry = nightly_entry().replace("--once-since 01:00", &option);

    for (day, hour) in starts_in_berlin {
        for (zone, hour, code) in [("Europe/Berlin", hour, 0), ("UTC", "02", 75)] {
            host.clock().set(&format!("2040-{month}-{day}T{hour}:00Z"));
            cron(&host, &entry).env("TZ", zone).run().expect_code(code);
        }
    }
}

const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
const NEW_YORK: &str = "EST5EDT,M3.2.0,M11.1.0";

/// Successes count from 00:58, because `--once-since 01:00` allows two minutes for clock differences.
#[rstest]
#[case::first_0200(BERLIN, "2026-10-25T02:00+02", "2026-10-25T00:58+02")]
#[case::second_0200(BERLIN, "2026-10-25T02:00+01", "2026-10-25T00:58+02")]
#[case::repeated_0100(NEW_YORK, "2026-11-01T02:00-05", "2026-11-01T00:58-04")]
#[case::skipped_0200(BERLIN, "2026-03-29T03:00+02", "2026-03-29T00:58+01")]
fn when_the_clocks_change_successes_count_from_the_first_0100_of_that_night(
    #[case] zone: &str,
    #[case] start: Timestamp,
    #[case] counts_from: Timestamp,
) {
    let zone = TimeZone::posix(zone).unwrap();

    let looks_back = once_since(&"01:00".parse().unwrap(), start, &zone);

    assert_eq!(start - looks_back, counts_from);
}
