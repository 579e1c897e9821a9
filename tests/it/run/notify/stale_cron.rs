//! A crontab entry that starts more often than its `--cron` says, so that its own minimum hold skips it.

use rstest::rstest;

use super::{expect_no_notification, expect_one_notification, take_notifications, with_notify};
use crate::support::process::pid_one;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Redis, Store};

/// The minimum hold is 30 minutes, and the start window is ten.
const HOURLY: &str = "0 * * * *";

/// The minimum hold is 200 seconds, and the start window is 66.
const EVERY_FIVE_MINUTES: &str = "*/5 * * * *";

const ADVICE: &str =
    "if it has to run that often, give --cron the same fields as the crontab entry";

/// The entry's options, for a start at a `time` of day such as `02:00:01`.
fn by_hand(host: &Host, fields: &str, time: &str) -> Cmd {
    host.clock()
        .stop_for_programs(&format!("2040-02-10T{time}Z"));
    with_notify(host, "--name poll --ttl 3h")
        .url(&host.url)
        .args(["--cron", fields])
        .env("TZ", "UTC")
        .env("TESTS_HOST_NAME", "web1")
}

fn by_cron(host: &Host, fields: &str, time: &str) -> Cmd {
    by_hand(host, fields, time).under(host.cron())
}

/// A host whose cron has run `true` at this `time`.
fn host_after_run(store: Store, fields: &str, time: &str) -> Host {
    let host = Host::with_clock(store);
    let first = by_cron(&host, fields, time).arg("true").run();
    first.expect_code(0).expect_silent();
    host
}

#[rstest]
#[case::on_the_minute(HOURLY, "02:00:01", "02:15:01", "15m")]
#[case::three_seconds_early(HOURLY, "02:00:04", "02:15:01", "15m")]
#[case::three_seconds_late(HOURLY, "02:00:01", "02:15:04", "15m")]
#[case::just_after_the_window(HOURLY, "02:00:01", "02:10:01.001", "10m")]
#[case::a_shorter_window(EVERY_FIVE_MINUTES, "02:00:01", "02:02:01", "2m")]
#[case::behind_a_sleep(HOURLY, "02:00:31", "02:15:31", "15m")]
#[case::after_a_later_run("0 2 * * *", "14:00:01", "14:20:01", "20m")]
#[case::far_with_a_zone("0 8-18 * * * UTC", "22:00:01", "22:15:01", "15m")]
fn another_start_for_the_same_due_time_sends_an_alert(
    #[case] fields: &str,
    #[case] first: &str,
    #[case] second: &str,
    #[case] delay: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_after_run(store, fields, first);

    let skipped = by_cron(&host, fields, second).arg("true").run();

    skipped.expect_error(75, "stays locked for another");
    let alert = expect_one_notification(&host, ADVICE);
    assert_eq!(alert["event"], "misconfigured");
    assert_eq!(alert["cause"], "min_hold");
    assert_eq!(
        alert["text"],
        format!(
            "\"poll\" on web1 was skipped, because cron started it again {delay} after its run for the \
             same due time; {ADVICE}"
        )
    );
}

#[rstest]
fn the_alert_is_sent_once_per_interval_and_apart_from_that_of_a_copied_entry(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = Host::with_clock(store);
    let start = |time: &str, program: &str| {
        let entry = by_cron(&host, HOURLY, time);
        entry.args(["--notify-interval", "12h", program]).run()
    };

    for hour in ["02", "03"] {
        start(&format!("{hour}:00:01"), "true").expect_code(0);
        for minute in ["15", "20"] {
            start(&format!("{hour}:{minute}:01"), "true").expect_code(75);
        }
    }
    expect_one_notification(&host, ADVICE);

    start("03:25:01", "false").expect_code(75);
    expect_one_notification(&host, "its own --name");

    start("15:00:01", "true").expect_code(0);
    start("15:15:01", "true").expect_code(75);
    expect_one_notification(&host, ADVICE);
}

/// After a jump of the clock, cron starts an entry once for each missed time, ten seconds apart.
#[rstest]
#[case::within_the_window(HOURLY, "02:00:01", "02:05:01")]
#[case::at_the_end_of_the_window(HOURLY, "02:00:01", "02:10:01")]
#[case::between_two_minutes(EVERY_FIVE_MINUTES, "02:00:01", "02:01:31")]
#[case::too_early_for_a_minute(HOURLY, "02:00:04", "02:15:00.999")]
#[case::too_late_for_a_minute(HOURLY, "02:00:01", "02:15:04.001")]
#[case::for_the_next_due_time(HOURLY, "02:45:01", "03:00:01")]
#[case::far_from_the_due_time("0 8-18 * * *", "22:00:01", "22:15:01")]
fn a_start_at_another_time_sends_nothing(
    #[case] fields: &str,
    #[case] first: &str,
    #[case] second: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_after_run(store, fields, first);

    let skipped = by_cron(&host, fields, second).arg("true").run();

    skipped.expect_error(75, "stays locked for another");
    expect_no_notification(&host);
}

#[rstest]
#[case::another_user(HOURLY, "--holder app@web1 true")]
#[case::a_once_option(HOURLY, "--once-key tuesday true")]
#[case::a_correct_edit(EVERY_FIVE_MINUTES, "true")]
#[case::a_dry_run(HOURLY, "--dry-run true")]
fn a_start_with_other_options_sends_nothing(
    #[case] fields: &str,
    #[case] args: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_after_run(store, HOURLY, "02:00:01");

    let skipped = by_cron(&host, fields, "02:15:01").args(args.split(' '));

    skipped.run().expect_code(75);
    expect_no_notification(&host);
}

#[rstest]
fn another_command_is_only_reported_as_a_copied_entry(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock, BootId);
    let host = host_after_run(store, HOURLY, "02:00:01");

    let skipped = by_cron(&host, HOURLY, "02:15:01").args(["true", "--all"]);

    skipped.run().expect_code(75);
    expect_one_notification(&host, "its own --name");
}

/// The late host has the same name and user.
#[rstest]
fn a_late_host_sends_nothing(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock, BootId, RootlessContainers);
    let host = Host::with_clock(store);
    let start = |time| by_hand(&host, HOURLY, time).args(["--holder", "app@web1", "true"]);
    start("02:00:01").under(host.cron()).run().expect_code(0);

    let late = start("02:15:01").under(pid_one().into_iter().chain(host.cron()));

    late.run().expect_code(75).expect_silent();
    expect_no_notification(&host);
}

#[rstest]
#[case::both_by_cron(by_cron, by_cron, 1)]
#[case::first_by_hand(by_hand, by_cron, 0)]
#[case::second_by_hand(by_cron, by_hand, 0)]
#[case::both_by_hand(by_hand, by_hand, 0)]
fn cron_has_to_start_both_runs(
    #[case] first: fn(&Host, &str, &str) -> Cmd,
    #[case] second: fn(&Host, &str, &str) -> Cmd,
    #[case] alerts: usize,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = Host::with_clock(store);

    for (start, time, code) in [(first, "02:00:01", 0), (second, "02:15:01", 75)] {
        let run = start(&host, HOURLY, time).arg("true").run();
        run.expect_code(code);
    }

    assert_eq!(take_notifications(&host).len(), alerts);
}

#[rstest]
fn a_job_that_a_once_option_skips_sends_nothing(
    #[values("--once-since=due", "--once-per=1d", "--once-key=week")] option: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = Host::with_clock(store);
    let start = |time| by_cron(&host, HOURLY, time).args([option, "true"]).run();
    start("02:00:01").expect_code(0);

    start("02:15:01").expect_code(75).expect_silent();

    expect_no_notification(&host);
}

#[rstest]
fn a_start_while_the_job_is_running_sends_nothing(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock, BootId);
    let host = Host::with_clock(store);
    let job = |time| by_cron(&host, HOURLY, time).args(["-c", "echo up; read _ <gate"]);
    let mut gate = host.work.gate("gate");
    let mut running = job("02:00:01").start();
    running.wait_for_stdout("up\n");

    job("02:15:01").run().expect_code(75).expect_silent();

    expect_no_notification(&host);
    gate.open();
    running.wait().expect_code(0);
}
