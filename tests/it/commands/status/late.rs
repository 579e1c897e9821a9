//! `--schedule`, `--late-after` and `status --late`.
//!
//! The tests set the clock to January 2019, whose 7th is a Monday. A date in the future would make new lock
//! files look old enough to be deleted. `--late-after` is 90 minutes by default.

use jiff::{SignedDuration, Timestamp};
use rstest::rstest;
use serde_json::Value;

use crate::support::rights::needs;
use crate::support::{Finished, Host, Job, LockFiles, Redis, RedisCluster, Store};

/// Runs the lock `job` at a `time` in UTC, such as `01-07T09:00`. `args` include the command.
fn run_at(host: &Host, time: &str, schedule: &str, args: &str) -> Finished {
    host.clock().set(&format!("2019-{time}Z"));
    let run = host.tasklock("-q --name job --schedule").arg(schedule);
    run.args(args.split_whitespace()).env("TZ", "UTC").run()
}

/// Expects that `job` is on time a minute before `time`, and late a minute after it. Returns the latter
/// check.
#[track_caller]
fn expect_late_after(host: &Host, time: &str) -> Finished {
    let time: Timestamp = format!("2019-{time}Z").parse().unwrap();
    let check_at = |minutes| {
        let now = time + SignedDuration::from_mins(minutes);
        host.clock().set(&now.to_string());
        host.tasklock("status --late").env("TZ", "UTC").run()
    };

    check_at(-1).expect_code(0).expect_in_stdout("OK: job");
    let late = check_at(1);
    late.expect_code(1).expect_in_stdout("WARNING: job");
    late
}

fn status_of_job(host: &Host) -> Value {
    host.tasklock("status --json job").run().json()
}

#[rstest]
#[case::nothing_is_due_at_the_weekend("0 7 * * 1-5", "01-04T07:00", "01-07T08:30")]
#[case::a_fast_clock_runs_the_job_early("0 4 * * *", "01-08T03:59:55", "01-09T05:30")]
#[case::a_run_by_hand_is_too_early_to_count("0 4 * * *", "01-08T03:57", "01-08T05:30")]
#[case::a_shortcut("@weekly", "01-06T00:00", "01-13T01:30")]
#[case::a_zone("@daily Asia/Tokyo", "01-07T15:00", "01-08T16:30")]
// In Berlin, the clocks go from 02:00 to 03:00 on March 31, which is 01:00 in UTC.
#[case::a_time_that_does_not_exist("30 2 * * * Europe/Berlin", "03-30T01:30", "03-31T02:30")]
// They go back on October 27, and cron doesn't repeat the job.
#[case::a_time_that_occurs_twice("30 2 * * * Europe/Berlin", "10-27T00:30", "10-28T03:00")]
#[case::a_step_in_the_repeated_hour("23 0-23/2 * * * Europe/Berlin", "10-27T00:23", "10-27T04:53")]
// However, cron does repeat a job whose minute or hour begins with a star.
#[case::a_star_in_the_repeated_hour("23 */2 * * * Europe/Berlin", "10-27T00:23", "10-27T02:53")]
fn a_job_that_nothing_starts_is_late_90_minutes_after_it_was_due(
    #[case] schedule: &str,
    #[case] succeeded_at: &str,
    #[case] late_after: &str,
) {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);

    run_at(&host, succeeded_at, schedule, "true").expect_code(0);

    expect_late_after(&host, late_after)
        .expect_in_stdout("nothing has started it")
        .expect_in_stdout("tasklock forget job");
}

#[rstest]
fn neither_failures_nor_a_run_in_progress_excuse_a_job(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let schedule = "*/5 * * * *";
    run_at(&host, "01-07T08:55:20", schedule, "true").expect_code(0);
    run_at(&host, "01-07T09:00", schedule, "false").expect_code(1);
    run_at(&host, "01-07T10:25", schedule, "false").expect_code(1);

    expect_late_after(&host, "01-07T10:30")
        .expect_in_stdout("due 09:00:00 (1h31m ago), its last run failed: exit 1");

    let running = Job::start(host.tasklock("--name job --ttl 1h"));
    expect_late_after(&host, "01-07T10:30")
        .expect_in_stdout("exit 1; it is running again: held by");

    running.succeed();
    host.tasklock("status --late").run().expect_code(0);
}

#[rstest]
fn a_new_job_is_due_at_its_first_request(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);

    run_at(&host, "01-07T22:00", "0 22 * * *", "false").expect_code(1);

    expect_late_after(&host, "01-07T23:30").expect_in_stdout("its last run failed");
}

/// The job has run for years, and only now gets a schedule.
#[rstest]
fn nothing_is_due_before_the_first_request_with_a_schedule(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-01T00:00Z");
    host.tasklock("--name job true").run().expect_code(0);

    run_at(&host, "01-07T09:00", "@hourly", "false").expect_code(1);

    expect_late_after(&host, "01-07T10:30");
}

#[rstest]
fn a_skip_counts_only_if_the_work_is_done(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let run = |time, args| run_at(&host, time, "*/30 1-8 * * *", args);

    run("01-07T01:15", "--once-since 01:00 true").expect_code(0);
    run("01-07T08:30", "--once-since 01:00 true").expect_code(75);
    expect_late_after(&host, "01-08T02:30");

    // After two failures, the job is skipped although its work isn't done.
    run("01-08T01:00", "--once-per 1d false").expect_code(1);
    run("01-08T01:30", "--once-per 1d false").expect_code(1);
    run("01-08T02:00", "--once-per 1d true").expect_code(75);
    expect_late_after(&host, "01-08T02:30").expect_in_stdout("its last run failed");
}

#[rstest]
fn a_skip_because_the_lock_is_held_does_not_count(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    run_at(&host, "01-07T08:00", "@hourly", "true").expect_code(0);
    let _hung = Job::start(host.tasklock("--name job --ttl 12h"));

    run_at(&host, "01-07T10:00", "@hourly", "true").expect_code(75);

    expect_late_after(&host, "01-07T10:30").expect_in_stdout("it is still running");
}

#[rstest]
fn the_time_starts_afresh_when_a_pause_ends(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    run_at(&host, "01-07T04:00", "0 4 * * *", "true").expect_code(0);

    host.clock().set("2019-01-08T03:20Z");
    host.tasklock("pause job 2h").run().expect_code(0);
    run_at(&host, "01-08T04:00", "0 4 * * *", "true").expect_code(75);
    expect_late_after(&host, "01-08T06:50").expect_in_stdout("paused");

    // A pause also excuses a job that is already late, until someone ends it.
    host.tasklock("pause job 30d").run().expect_code(0);
    host.clock().set("2019-01-20T12:00Z");
    host.tasklock("status --late")
        .run()
        .expect_code(0)
        .expect_in_stdout("paused by");
    host.tasklock("resume job").run().expect_code(0);
    run_at(&host, "01-20T12:05", "0 4 * * *", "false").expect_code(1);
    expect_late_after(&host, "01-20T13:30");
}

#[rstest]
fn a_period_counts_from_the_end_of_the_last_success(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-07T09:00Z");
    let job = Job::start(host.tasklock("--name job --ttl 12h --schedule 5m"));

    host.clock().set("2019-01-07T10:00Z");
    job.succeed();

    expect_late_after(&host, "01-07T11:35");
}

#[test]
fn the_last_success_is_never_the_reason_why_a_job_is_late() {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    run_at(&host, "01-07T09:00", "1m", "true").expect_code(0);
    host.tasklock("pause job 1h").run().expect_code(0);

    run_at(&host, "01-07T09:59:50", "1m", "true").expect_code(75);

    host.clock().set("2019-01-07T11:30:20Z");
    let check = host.tasklock("status --late").run();
    check.expect_code(1).expect_not_printed("its last run");
}

/// Otherwise two crontab entries that share a lock would hide each other's failures.
#[rstest]
fn another_schedule_does_not_restart_the_clock(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);

    run_at(&host, "01-07T09:00", "5m", "false").expect_code(1);
    run_at(&host, "01-07T10:00", "@hourly", "false").expect_code(1);

    expect_late_after(&host, "01-07T10:30");
}

#[rstest]
#[case::a_shorter_period("1d", "5m")]
#[case::more_frequent_fields("@daily", "@hourly")]
#[case::another_zone("@daily", "@daily America/New_York")]
fn a_changed_schedule_makes_nothing_due_in_the_past(
    #[case] old: &str,
    #[case] new: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    run_at(&host, "01-07T00:00", old, "true").expect_code(0);

    run_at(&host, "01-07T15:00", new, "false").expect_code(1);

    expect_late_after(&host, "01-07T16:30");
}

#[rstest]
fn a_failing_job_becomes_late_although_two_hosts_disagree_about_its_schedule(
    #[values("01-07T08:00", "12-31T00:00")] succeeded_at: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    // A success in December means that the clock was wrong.
    run_at(&host, succeeded_at, "@hourly", "true").expect_code(0);

    for (time, schedule) in [
        ("09:00", "30m"),
        ("09:01", "@hourly"),
        ("09:30", "30m"),
        ("10:00", "@hourly"),
    ] {
        run_at(&host, &format!("01-07T{time}"), schedule, "false").expect_code(1);
    }

    expect_late_after(&host, "01-07T10:30");
}

#[rstest]
fn hosts_can_start_a_job_at_different_minutes(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    run_at(&host, "01-07T02:00", "0 2 * * *", "--min-hold 30m true").expect_code(0);
    run_at(&host, "01-07T02:10", "10 2 * * *", "--min-hold 30m true").expect_code(75);
    assert_eq!(status_of_job(&host)["due_at"], "2019-01-08T02:10:00.000Z");

    // The minimum hold of a failure settles nothing.
    run_at(&host, "01-08T02:00", "0 2 * * *", "--min-hold 30m false").expect_code(1);
    run_at(&host, "01-08T02:10", "10 2 * * *", "--min-hold 30m true").expect_code(75);

    expect_late_after(&host, "01-08T03:40");
}

/// The run lasts from 09:00 to 09:15.
#[rstest]
#[case::the_hold_counts_from_the_start("*/10 * * * *", "29m", "01-07T11:00")]
#[case::the_hold_is_over("*/10 * * * *", "9m", "01-07T10:50")]
#[case::late_after_is_the_limit("@hourly", "30h", "01-07T12:30")]
#[case::a_period("5m", "30m", "01-07T11:00")]
fn a_success_settles_the_due_times_within_its_minimum_hold(
    #[case] schedule: &str,
    #[case] min_hold: &str,
    #[case] late_after: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-07T09:00Z");
    let run = host.tasklock("--name job --ttl 12h").env("TZ", "UTC");
    let job = Job::start(run.args(["--schedule", schedule, "--min-hold", min_hold]));

    host.clock().set("2019-01-07T09:15Z");
    job.succeed();

    expect_late_after(&host, late_after);
}

/// This is the manual's advice.
#[rstest]
fn a_pause_covers_the_move_to_a_later_time(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    run_at(&host, "01-07T02:00", "0 2 * * *", "true").expect_code(0);

    host.clock().set("2019-01-07T15:00Z");
    host.tasklock("pause job 05:55")
        .env("TZ", "UTC")
        .run()
        .expect_code(0);

    host.clock().set("2019-01-08T05:59Z");
    host.tasklock("status --late").run().expect_code(0);
    run_at(&host, "01-08T06:00", "0 6 * * *", "true").expect_code(0);
    expect_late_after(&host, "01-09T07:30");
}

#[test]
fn both_options_can_be_set_in_the_section_of_a_lock() {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let config = "[lock.job]\nschedule = '0 9 * * * UTC'\nlate-after = '10m'";
    host.work.write("config.toml", config);

    host.clock().set("2019-01-07T09:00Z");
    let run = host.tasklock("--config config.toml --name job true").run();

    run.expect_code(0).expect_silent();
    expect_late_after(&host, "01-08T09:10");
}

/// The job's host is in New York, where 07:00 is 12:00 in UTC in winter and 11:00 in summer. Its zone is
/// given by name, by a copy of the zone's file, or by a POSIX rule.
#[rstest]
fn the_time_zone_of_the_checking_host_does_not_matter(
    #[values("America/New_York", ":./localtime", "EST5EDT,M3.2.0,M11.1.0")] zone: &str,
) {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let copy = host.work.file("localtime");
    std::fs::copy("/usr/share/zoneinfo/America/New_York", &copy).unwrap();
    let zone = zone.replace("./localtime", copy.to_str().unwrap());

    // The clocks go forward on March 10.
    host.clock().set("2019-03-09T12:00Z");
    let run = host.tasklock("--name job --schedule").arg("0 7 * * *");
    run.arg("true").env("TZ", zone).run().expect_silent();

    for (variable, value) in [("TZ", "Asia/Tokyo"), ("TZDIR", "/no/zones")] {
        let status = host.tasklock("status --json job").env(variable, value);
        let due_at = status.run().json()["due_at"].clone();
        assert_eq!(due_at, "2019-03-10T11:00:00.000Z", "{variable}");
    }
}

#[rstest]
fn every_request_stores_its_schedule_and_only_forget_removes_it(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job"));
    assert_eq!(status_of_job(&host)["schedule"], Value::Null);

    let skipped = host.tasklock("--name job --schedule 5m true").run();
    skipped.expect_code(75);
    assert_eq!(status_of_job(&host)["schedule"], "5m");

    holder.succeed();
    host.tasklock("--name job true").run().expect_code(0);
    let dry_run = host.tasklock("--name job --schedule 1h --dry-run true");
    dry_run.run().expect_code(0);
    assert_eq!(status_of_job(&host)["schedule"], "5m");
    host.tasklock("status --late").run().expect_code(0);

    host.tasklock("forget job").run().expect_code(0);
    assert_eq!(status_of_job(&host)["schedule"], Value::Null);
}

#[rstest]
fn a_schedule_never_keeps_a_job_from_running(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    for _ in 0..2 {
        let run = host
            .tasklock("--name job --schedule @yearly echo ran")
            .run();
        run.expect_code(0).expect_exact_stdout("ran\n");
    }
}

/// Hosts compare the stored spelling.
#[rstest]
#[case("0 7 ? * Monday-FRIDAY UTC", "0 7 * * Mon-FRI UTC")]
#[case("0 7 1 january,may,September ? UTC", "0 7 1 jan,may,Sep * UTC")]
fn question_marks_and_full_names_are_stored_in_the_spelling_of_cron(
    #[case] schedule: &str,
    #[case] stored: &str,
) {
    let host = Host::new(LockFiles);

    let run = host.tasklock("--name job --schedule").arg(schedule);

    run.arg("true").run().expect_code(0).expect_silent();
    assert_eq!(status_of_job(&host)["schedule"], stored);
    host.tasklock("status --late").run().expect_code(0);
}

/// Other locks expire after 100 days.
#[rstest]
fn the_schedule_of_a_yearly_job_outlasts_the_year(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    for args in ["--name job --schedule 365d", "--name job", "--name plain"] {
        host.tasklock(args).arg("true").run().expect_code(0);
    }

    host.clock().shift(366 * 24 * 3600);
    host.tasklock("--name other true").run().expect_code(0);

    host.tasklock("list").run().expect_not_printed("plain");
    let check = host.tasklock("status --late").run();
    check.expect_code(1).expect_in_stdout("WARNING: job");
}

#[rstest]
#[case("61 * * * *", "the minute is invalid")]
#[case("0 24 * * *", "the hour is invalid")]
#[case("0 0 L * *", "the day of the month is invalid")]
#[case("0 0 1 13 *", "the month is invalid")]
#[case("0 0 * * Mondays", "the day of the week is invalid")]
#[case("0 0 * Monday *", "the month is invalid")]
#[case("0 0 1? * *", "the day of the month is invalid")]
#[case("*/0 * * * *", "the minute is invalid")]
#[case("0 0 30 2 *", "the day of the month never occurs")]
#[case("0 7 * *", "expected five fields")]
#[case("0 0 7 * * *", "expected five fields")]
#[case("5", "expected five fields")]
#[case("", "expected five fields")]
#[case("0s", "1s")]
#[case("@reboot", "the shortcuts are")]
#[case("@daily Mars/Olympus", "no time zone")]
fn a_bad_schedule_is_refused_with_its_field(#[case] schedule: &str, #[case] message: &str) {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--dry-run --name job --schedule")
        .arg(schedule);

    run.sh("echo ran")
        .run()
        .expect_error(64, message)
        .expect_exact_stdout("");
}

#[rstest]
fn the_check_fails_if_there_is_no_schedule_to_check(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let check = |names: &str| host.tasklock(&format!("status --late {names}")).run();
    host.tasklock("--name plain true").run().expect_code(0);

    check("")
        .expect_code(1)
        .expect_in_stdout("no job with --cron or --schedule has run yet");

    let run = host.tasklock("--name job --schedule 1h true").run();
    run.expect_code(0);
    check("").expect_code(0).expect_not_printed("plain");
    check("-q job").expect_code(0).expect_exact_stdout("");
    for names in ["job plain", "typo", "pl*"] {
        check(names).expect_code(1).expect_in_stdout("--schedule");
    }
}

/// A check inside a job inherits `TASKLOCK_NAME`.
#[test]
fn the_check_covers_all_locks_even_if_the_environment_names_one() {
    let host = Host::new(LockFiles);
    let run = host.tasklock("--name job --schedule 1h true").run();
    run.expect_code(0);

    let check = host.tasklock("--name check -- tasklock status --late");

    check.run().expect_code(0).expect_in_stdout("OK: job");
}

#[rstest]
fn list_status_and_the_metrics_show_what_is_due_and_what_is_late(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let output = |args: &str| host.tasklock(args).env("TZ", "UTC").run();
    host.clock().set("2019-01-07T08:00Z");
    output("--name plain true");
    output("list").expect_not_printed("DUE");

    run_at(&host, "01-07T09:00", "@hourly", "true").expect_code(0);
    output("--name daily --schedule @daily true");
    host.clock().set("2019-01-07T13:00:10Z");

    let list = output("list");
    let row = |name| list.stdout.lines().find(|row| row.starts_with(name));
    assert!(row("NAME").unwrap().contains(" DUE"), "{list}");
    assert!(row("job").unwrap().contains(" late 3h"), "{list}");
    assert!(row("daily").unwrap().contains(" in 10h"), "{list}");

    output("status job").expect_in_stdout("schedule: @hourly UTC, late: due 10:00:00 (3h");
    let job = status_of_job(&host);
    assert_eq!(job["due_at"], "2019-01-07T10:00:00.000Z");
    assert_eq!(job["late"], true);

    output("list --format prometheus")
        .expect_in_stdout("tasklock_late{name=\"job\"} 1\n")
        .expect_in_stdout("tasklock_late{name=\"daily\"} 0\n")
        .expect_in_stdout("tasklock_due_timestamp_seconds{name=\"job\"} 1546855200\n")
        .expect_not_printed("tasklock_late{name=\"plain\"}");
}

#[rstest]
fn a_job_that_is_not_late_yet_shows_its_failure_its_run_and_its_deadline(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    const DEADLINE: &str = "; without a success, it will be late at 03:30:00\n";
    let host = Host::with_clock(store);
    let check = |args| host.tasklock(args).env("TZ", "UTC").run();
    run_at(&host, "01-07T02:00", "0 2 * * *", "true").expect_code(0);

    run_at(&host, "01-08T02:00", "0 2 * * *", "false").expect_code(1);
    check("status --late")
        .expect_code(0)
        .expect_in_stdout("OK: job: due 02:00:00")
        .expect_in_stdout(&format!("its last run failed: exit 1{DEADLINE}"));
    check("status --late -q").expect_exact_stdout("");

    let retry = Job::start(host.tasklock("--name job"));
    check("status --late")
        .expect_code(0)
        .expect_in_stdout("exit 1, held by")
        .expect_in_stdout(DEADLINE);

    retry.succeed();
    check("status --late")
        .expect_in_stdout("OK: job: due 2019-01-09 02:00:00")
        .expect_not_printed("exit")
        .expect_not_printed("late");
}

/// The job succeeds at 09:00:01, which also settles the next two minutes.
#[rstest]
#[case::every_minute("* * * * *", "", "09:00:30", "09:01:00 (in 30s)", "09:03")]
#[case::a_minute_later("* * * * *", "", "09:01:30", "09:02:00 (in 30s)", "09:03")]
#[case::overdue("* * * * *", "", "09:05:00", "09:03:00 (2m ago)", "09:03")]
#[case::every_five_minutes("*/5 * * * *", "", "09:01:00", "09:05:00 (in 4m)", "09:05")]
#[case::minimum_hold(
    "* * * * *",
    "--min-hold 10m",
    "09:01:00",
    "09:11:00 (in 10m)",
    "09:11"
)]
#[case::period("5m", "", "09:01:01", "09:05:01 (in 4m)", "09:05")]
fn only_the_text_leaves_out_the_allowance_for_clocks(
    #[case] schedule: &str,
    #[case] options: &str,
    #[case] now: &str,
    #[case] text: &str,
    #[case] in_json: &str,
) {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let tasklock = |args: &str| host.tasklock(args).env("TZ", "UTC");
    host.clock().stop_for_programs("2019-01-07T09:00:01Z");
    let run = tasklock(&format!("--name job {options} --schedule"));
    run.args([schedule, "true"]).run().expect_code(0);

    host.clock()
        .stop_for_programs(&format!("2019-01-07T{now}Z"));

    for args in ["status job", "status --late"] {
        tasklock(args)
            .run()
            .expect_in_stdout(&format!("due {text}"));
    }
    let (_, briefly) = text.trim_end_matches(')').split_once('(').unwrap();
    tasklock("list").run().expect_in_stdout(briefly);
    tasklock("status --json job")
        .run()
        .expect_in_stdout(&format!("\"due_at\":\"2019-01-07T{in_json}"));
}
