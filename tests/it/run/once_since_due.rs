//! `--once-since due`, which takes its periods from the job's schedule. `due_times.rs` has random schedules.

use rstest::rstest;

use crate::support::rights::needs;
use crate::support::{Finished, Host, LockFiles, Redis, Store};

/// Runs `tasklock ARGS` in a shell, with `section` as the settings of the lock `job`.
fn with_section(host: &Host, section: &str, args: &str) -> Finished {
    let config = host
        .work
        .write("config.toml", format!("[lock.job]\n{section}"));
    let run = host.shell(&format!("tasklock {args}"));
    run.env("TASKLOCK_CONFIG", config).run()
}

/// Starts the job at each time in UTC, and expects the exit code that follows the time.
#[track_caller]
fn expect_codes(host: &Host, options: &str, runs: &[(&str, i32)]) {
    for &(time, code) in runs {
        host.clock().stop_for_programs(&format!("2019-{time}Z"));
        let run = host.shell(&format!(
            "tasklock --name job --once-since due {options} -- true"
        ));

        let finished = run.env("TASKLOCK_REQUIRE_REDIS", "false").run();
        assert_eq!(finished.code, Some(code), "{time}: {finished}");
    }
}

/// Each case has a run for one due time, the last second of its period, the first second of the next
/// period, and that period's due time.
#[rstest]
#[case("*/15 * * * *", ["09:00:00", "09:12:59", "09:13:01", "09:15:00"])]
#[case("*/3 * * * *", ["09:00:00", "09:01:59", "09:02:01", "09:03:00"])]
#[case("* * * * *", ["09:00:00", "09:00:39", "09:00:41", "09:01:00"])]
#[case("0,1 9,17 * * *", ["09:01:00", "16:59:39", "16:59:41", "17:00:00"])]
#[case("30m", ["09:14:00", "09:27:59", "09:28:01", "09:44:00"])]
#[case("90s", ["09:00:00", "09:00:59", "09:01:01", "09:01:30"])]
#[case("@hourly Asia/Kolkata", ["09:30:00", "10:27:59", "10:28:01", "10:30:00"])]
fn a_period_begins_a_margin_before_its_due_time(
    #[case] schedule: &str,
    #[case] times: [&str; 4],
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let times = times.map(|time| format!("01-07T{time}"));
    let runs = Vec::from_iter(times.iter().map(String::as_str).zip([0, 75, 0, 75]));

    expect_codes(
        &Host::with_clock(store),
        &format!("--schedule '{schedule}'"),
        &runs,
    );
}

/// A time zone in which the clock is this many seconds behind UTC. It stands for a host with a wrong clock.
fn behind_by(seconds: u32) -> String {
    format!("LATE0:{:02}:{:02}", seconds / 60, seconds % 60)
}

/// The first run starts just as the period begins, and the second host's clock is a quarter of the margin behind.
#[rstest]
#[case("*/15 * * * *", ["09:13:00", "09:14:00", "09:28:00"], 30)]
#[case("* * * * *", ["09:00:40", "09:00:50", "09:01:40"], 5)]
fn a_success_at_the_beginning_of_a_period_counts_for_a_clock_that_is_behind(
    #[case] schedule: &str,
    #[case] times: [&str; 3],
    #[case] lag: u32,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let [first, second, next_period] = times;

    for (time, lag, code) in [(first, 0, 0), (second, lag, 75), (next_period, 0, 0)] {
        host.clock()
            .stop_for_programs(&format!("2019-01-07T{time}Z"));
        let run = host.tasklock("--name job --once-since due --schedule");
        let run = run.args([schedule, "true"]).env("TZ", behind_by(lag));
        run.run().expect_code(code);
    }
}

/// January 7 is a Monday, and 07:00 in Berlin is 06:00 in UTC.
#[rstest]
#[case("--schedule '0 7 * * mon Europe/Berlin'")]
#[case("--cron '0 7 * * mon Europe/Berlin'")]
fn a_weekly_job_is_done_until_it_is_due_again(#[case] options: &str) {
    needs!(SettableClock);

    expect_codes(
        &Host::with_clock(LockFiles),
        options,
        &[
            ("01-07T06:00", 0),
            ("01-08T06:00", 75),
            ("01-14T05:57", 75),
            ("01-14T06:00", 0),
        ],
    );
}

/// On March 31, the clocks in Berlin skip from 02:00 to 03:00, which is 01:00 in UTC. So the job that is due
/// at 02:59 starts a minute after the one at 01:59.
#[test]
fn due_times_that_a_clock_change_brings_within_the_margin_count_as_one() {
    needs!(SettableClock);

    expect_codes(
        &Host::with_clock(LockFiles),
        "--schedule '59 1,2 * * * Europe/Berlin'",
        &[
            ("03-31T00:59", 0),
            ("03-31T01:00", 75),
            ("03-31T23:59", 0),
            ("04-01T00:59", 0),
        ],
    );
}

#[test]
fn a_schedule_without_a_zone_follows_the_local_time() {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);

    // Midnight in Tokyo is 15:00 in UTC.
    for (time, code) in [("07T14:00", 0), ("07T15:00", 0), ("08T00:00", 75)] {
        host.clock().set(&format!("2019-01-{time}Z"));
        let run = host.tasklock("--name job --schedule @daily --once-since due true");
        run.env("TZ", "Asia/Tokyo").run().expect_code(code);
    }
}

#[rstest]
#[case(
    "",
    "",
    64,
    "--once-since \"due\" needs the job's schedule in --schedule or --cron"
)]
#[case(
    "",
    "--schedule '0 3 */2 * 1-5'",
    64,
    "write 1-31/2 if either field has to match, or */100,1-31/2 if both have to"
)]
#[case(
    "",
    "--schedule '0 3 1-7 * */3 UTC'",
    64,
    "write 0-6/3 if either field has to match, or */100,0-6/3 if"
)]
#[case(
    "",
    "--schedule 'every day'",
    64,
    "--schedule \"every day\": expected five fields"
)]
#[case("", "--schedule ''", 64, "--schedule \"\": expected five fields")]
#[case("", "--schedule", 64, "--schedule")]
#[case("", "--schedule '0 0 30 2 *'", 64, "never occurs")]
#[case(
    "",
    "--schedule '@daily Mars/Base'",
    64,
    "this host has no time zone \"Mars/Base\""
)]
#[case(
    "",
    "--cron '@daily Mars/Base'",
    64,
    "--cron \"@daily Mars/Base\": this host has no time zone"
)]
#[case(
    "schedule = '0 3 */2 * mon'",
    "",
    78,
    "config.toml:2: schedule: schedulers disagree"
)]
#[case(
    "schedule = '61 * * * *'",
    "",
    78,
    "config.toml:2: schedule \"61 * * * *\": the minute"
)]
#[case("schedule = 0 2 * * *", "", 78, "config.toml:2: schedule")]
#[case("schedule = '@daily'", "--schedule often", 64, "--schedule \"often\"")]
fn a_run_without_usable_fields_is_refused(
    #[case] section: &str,
    #[case] options: &str,
    #[case] code: i32,
    #[case] message: &str,
) {
    let host = Host::new(LockFiles);

    for dry_run in ["", "--dry-run"] {
        let args = format!("{dry_run} -q --name job {options} --once-since due -- echo ran");
        with_section(&host, section, &args)
            .expect_error(code, message)
            .expect_not_printed("still runs");
    }
}

#[rstest]
#[case("", 64, "config.toml:2: once-since \"due\" needs the job's schedule")]
#[case("--schedule often", 64, "--schedule \"often\"")]
#[case("--schedule '0 3 */2 * 1'", 64, "schedulers disagree")]
fn due_in_a_section_needs_usable_fields_too(
    #[case] options: &str,
    #[case] code: i32,
    #[case] message: &str,
) {
    let host = Host::new(LockFiles);
    let args = format!("--name job {options} -- echo ran");

    with_section(&host, "once-since = 'due'", &args).expect_error(code, message);
}

#[rstest]
fn the_alert_about_an_unknown_zone_names_the_option(
    #[values("--schedule", "--cron")] option: &str,
) {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --once-since due")
        .args([option, "@daily Mars/Base", "--", "true"])
        .env("TASKLOCK_NOTIFY", "echo \"$TASKLOCK_MESSAGE\" >>alerts");

    run.run().expect_code(64);

    let alerts = host.work.read("alerts");
    assert!(
        alerts.contains(&format!("correct its {option}")),
        "{alerts}"
    );
}

#[test]
fn an_unknown_local_zone_stops_the_job_and_is_reported() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --schedule @daily --once-since due -- echo ran")
        .env("TASKLOCK_NOTIFY", "echo $TASKLOCK_EVENT >>events")
        .env("TZ", "Mars/Base");

    run.run()
        .expect_error(78, "TZ: there is no time zone data for \"Mars/Base\"")
        .expect_not_printed("still runs");
    assert_eq!(host.work.read("events"), "misconfigured\n");
}

#[rstest]
#[case("", "--schedule '@daily Mars/Base' --once-since 01:00")]
#[case("once-since = 'due'", "--schedule often --once-since 01:00")]
#[case("once-since = 'due'", "--schedule often --once-per 0")]
#[case("once-since = 'due'", "--schedule @daily --late-after soon")]
#[case("once-since = 'due'", "--schedule @daily --notify-interval daily")]
fn a_mistake_that_only_affects_monitoring_is_still_ignored(
    #[case] section: &str,
    #[case] options: &str,
) {
    let host = Host::new(LockFiles);

    with_section(&host, section, &format!("--name job {options} -- echo ran"))
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_in_stderr("the job still runs");
}

#[rstest]
fn acquire_ignores_due_and_any_mistake_in_the_schedule(
    #[values("", "schedule = '5m'", "schedule = '@daily Mars/Base'")] schedule: &str,
) {
    let host = Host::new(LockFiles);
    let section = format!("once-since = 'due'\n{schedule}");

    with_section(
        &host,
        &section,
        "acquire job --while $$ && tasklock release job",
    )
    .expect_code(0);
}

#[rstest]
#[case("once-since = 'due'", "--schedule @yearly")]
#[case("once-since = 'due'", "--cron @yearly")]
#[case("once-since = 'due'\nschedule = '@yearly'", "")]
#[case("schedule = '@yearly'", "--once-since due")]
fn due_and_the_schedule_may_come_from_different_places(
    #[case] section: &str,
    #[case] options: &str,
) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    host.clock().set("2019-06-01T00:00Z");

    for code in [0, 75] {
        with_section(&host, section, &format!("--name job {options} -- true")).expect_code(code);
    }
}

#[rstest]
fn config_and_doctor_leave_the_schedule_to_the_jobs_command_line(
    #[values("config", "config job", "doctor", "doctor job")] args: &str,
) {
    let host = Host::new(LockFiles);

    with_section(&host, "once-since = 'due'", args)
        .expect_code(0)
        .expect_not_printed("needs the job");
}

#[rstest]
fn config_and_doctor_report_ambiguous_days_beside_due(
    #[values("config", "config job", "doctor", "doctor job")] args: &str,
) {
    let host = Host::new(LockFiles);

    let check = with_section(&host, "once-since = 'due'\nschedule = '0 3 */2 * 1'", args);

    assert_ne!(check.code, Some(0), "{check}");
    let output = format!("{}{}", check.stdout, check.stderr);
    assert!(
        output.contains("config.toml:3: schedule: schedulers disagree"),
        "{check}"
    );
}

#[rstest]
fn any_other_value_is_still_refused_with_a_hint_at_due(
    #[values("*/15 * * * *", "@hourly", "15m", "Due", "due UTC", "overdue", "")] value: &str,
) {
    let host = Host::new(LockFiles);
    let run = host.tasklock("--name job --schedule @hourly --once-since");

    run.args([value, "echo", "ran"])
        .run()
        .expect_error(64, "or \"due\" to follow --schedule or --cron");
}

#[rstest]
#[case("0 3 1-31/2 * 1-5", "due")]
#[case("0 3 */100,1-31/2 * 1-5", "due")]
#[case("0 3 1-7 * 0-6/3", "due")]
#[case("0 3 1-7 * */100,0-6/3", "due")]
#[case("0 3 */2 * *", "due")]
#[case("0 3 */2 * ?", "due")]
#[case("0 3 */1 * 1-5", "due")]
#[case("0 3 * * */2", "due")]
#[case("30 5 1-7 * */7", "due")]
#[case("30 5 */31 * 1", "due")]
#[case("0 3 */2 * 1-5", "01:00")]
fn other_day_fields_are_accepted(#[case] fields: &str, #[case] since: &str) {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--dry-run --name job --once-since")
        .args([since, "--schedule", fields, "--", "true"])
        .run();

    run.expect_code(0);
}

/// Madrid's clocks go forward on March 31, so its 01:00 is 00:00 in UTC until then, and 23:00 afterwards.
#[rstest]
#[case::zone_of_schedule("--schedule '0 1 * * * Europe/Madrid' --once-since 00:00", 0)]
#[case::zone_of_cron("--cron '0 1 * * * Europe/Madrid' --once-since 00:00", 0)]
#[case::own_zone("--schedule '0 1 * * * Europe/Madrid' --once-since '00:00 UTC'", 75)]
#[case::no_zone("--schedule '0 1 * * *' --once-since 00:00", 75)]
#[case::invalid_zone("--schedule '0 1 * * * Mars/Base' --once-since 00:00", 75)]
fn a_time_of_day_without_a_zone_takes_the_one_in_the_schedule(
    #[case] options: &str,
    #[case] second_code: i32,
) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);

    for (time, code) in [("00:00:05", 0), ("23:00:05", second_code)] {
        host.clock()
            .stop_for_programs(&format!("2019-03-31T{time}Z"));
        let run = host.shell(&format!(
            "TZ=UTC CRON_TZ=Europe/Madrid tasklock --name job {options} -- true"
        ));
        run.run().expect_code(code);
    }
}
