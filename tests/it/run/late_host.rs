//! With `--cron`, only one host's cron takes each due time, even after the minimum hold.

use rstest::rstest;

use crate::support::process::pid_one;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Redis, Store};

const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

/// A crontab entry, which `who` starts at a `time` in 2040 such as `02-10T02:00` or `02-10T01:59:55`, in UTC.
///
/// `a` is the cron of this host, and `b` that of another. Their capital letters stand for the same
/// hosts in Berlin, and `person` for a run by hand on the other host.
fn start(host: &Host, fields: &str, who: &str, time: &str) -> Cmd {
    host.clock().stop_for_programs(&format!("2040-{time}Z"));
    let zone = if matches!(who, "A" | "B") {
        BERLIN
    } else {
        "UTC0"
    };
    let entry = host.tasklock("--name job --holder").arg(who);
    let entry = entry
        .url(&host.url)
        .args(["--cron", fields])
        .env("TZ", zone);

    match who {
        "a" | "A" => entry.under(host.cron()),
        "b" | "B" => entry.under(pid_one().into_iter().chain(host.cron())),
        _ => entry.under(pid_one()),
    }
}

/// `starts` lists each start as `WHO@TIME`, and marks with `*` those that have to run the job.
fn expect_runs(store: Store, fields: &str, starts: &str) {
    needs!(SettableClock, BootId, RootlessContainers);
    let host = Host::with_clock(store);

    for item in starts.split(' ') {
        let code = if item.starts_with('*') { 0 } else { 75 };
        let (who, time) = item.trim_start_matches('*').split_once('@').unwrap();

        let run = start(&host, fields, who, time).arg("true").run();

        run.expect_code(code).expect_silent();
    }
}

#[rstest]
#[case::late("0 2 * * *", "*a@02-10T02:05 b@02-10T02:45 *b@02-11T02:45")]
#[case::late_and_hourly("0 * * * *", "*a@02-10T02:00 b@02-10T02:45 *b@02-10T03:45")]
#[case::another_zone("0 2 * * *", "*A@02-10T01:00 b@02-10T02:00 *A@02-11T01:00")]
#[case::weekly("0 0 * * 1", "*A@02-12T23:00 b@02-13T00:00 *b@02-20T00:00")]
#[case::a_skipped_time("30 2 * * *", "*A@03-25T01:00 b@03-25T02:30")]
#[case::after_a_person("0 2 * * *", "*a@02-10T02:00 *person@02-10T03:00 b@02-10T04:00")]
#[case::only_a_person_before("0 2 * * *", "*person@02-10T02:00 *a@02-10T02:45")]
#[case::the_same_host_again("0 2 * * *", "*a@02-10T02:00 *a@02-10T08:00 b@02-10T09:00")]
#[case::hourly_in_two_zones("0 * * * *", "*A@02-10T10:00 *b@02-10T11:00")]
#[case::hourly_when_the_clocks_go_back("0 * * * *", "*A@10-28T00:00 *B@10-28T01:00")]
fn another_hosts_cron_does_not_repeat_a_due_time(
    #[case] fields: &str,
    #[case] starts: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    expect_runs(store, fields, starts);
}

/// A reboot makes a host look like another. 02-06 is a Monday.
#[rstest]
#[case::a_misread_zone("0 8-18 * * *", "*a@02-10T18:00 *b@02-10T19:00 *a@02-10T20:00")]
#[case::a_stale_option("0 2 * * 1", "*a@02-06T02:00 *b@02-07T02:00 *a@02-08T02:00")]
#[case::a_gap_late("0 8-18 * * *", "*a@02-10T18:00 b@02-10T18:59:54 *b@02-10T18:59:55")]
#[case::a_day_late("0 2 * * 1", "*a@02-06T02:00 b@02-07T01:59:54 *b@02-07T01:59:55")]
#[case::before_a_near_start("0 2 * * 1", "*A@02-07T01:00 *b@02-07T01:45")]
fn a_start_far_from_its_due_time_neither_takes_it_nor_is_skipped_by_it(
    #[case] fields: &str,
    #[case] starts: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    expect_runs(store, fields, starts);
}

/// Berlin's cron starts the job an hour before it is due, which is almost a week after it was last due.
#[rstest]
#[case::is_skipped("*a@02-06T02:00 B@02-13T01:00 *a@02-13T02:00")]
#[case::takes_it("*B@02-13T01:00 a@02-13T01:45")]
fn a_far_start_keeps_its_due_time_if_the_option_names_a_zone(
    #[case] starts: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    expect_runs(store, "0 2 * * 1 UTC", starts);
}

/// The skip neither makes a job late that has succeeded, nor hides that it has failed.
#[rstest]
#[case::succeeded("true", 0)]
#[case::failed("false", 1)]
fn the_skip_leaves_the_late_check_to_the_first_hosts_result(
    #[case] command: &str,
    #[case] code: i32,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId, RootlessContainers);
    let host = Host::with_clock(store);
    let daily = |who, time| start(&host, "0 2 * * *", who, time);
    daily("A", "02-10T01:00").arg(command).run();

    let skipped = daily("b", "02-10T02:00")
        .args(["--ok-if-done", "--report", "/dev/stdout", "true"])
        .run();

    assert_eq!(skipped.expect_code(75).json()["cause"], "due_time_taken");
    host.clock().stop_for_programs("2040-02-10T12:00Z");
    host.tasklock("status --late").run().expect_code(code);
    let status = host.tasklock("status job").run();
    status.expect_in_stdout("skipped (already started by A)");
}

#[rstest]
#[case::a_missing_program("", "./missing")]
#[case::a_once_option("--once-since 01:00", "false")]
fn a_late_host_still_takes_over(
    #[case] options: &str,
    #[case] first_command: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId, RootlessContainers);
    let host = Host::with_clock(store);
    let daily = |who, time| start(&host, "0 2 * * *", who, time).args(options.split_whitespace());
    daily("a", "02-10T02:00").arg(first_command).run();

    daily("b", "02-10T02:45").arg("true").run().expect_code(0);
}
