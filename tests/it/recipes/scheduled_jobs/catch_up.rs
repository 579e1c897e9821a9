//! The weekly and the monthly job that cron starts every day.

use rstest::rstest;

use crate::recipes::manual::{block, inline_code};
use crate::recipes::shell::{bash, cron, crontab_command, stub};
use crate::support::rights::needs;
use crate::support::{Finished, Host, Redis};

const DIGEST_WITH_KEY: &str =
    "tasklock --name digest --cron '0 6 * * *' --once-key $(date +\\%G-\\%V) -- ./digest.sh";
const INVOICES_WITH_KEY: &str = "M=$(date +\\%Y-\\%m); \
    tasklock --name invoices --cron '0 7 * * *' --once-key $M -- ./invoices.sh $M";

fn digest() -> String {
    crontab_command(&block("docs/scheduled-jobs.md", "Catch up after downtime"))
}

pub(super) fn invoices() -> String {
    crontab_command(&block(
        "docs/scheduled-jobs.md",
        "Work that belongs to its month",
    ))
}

/// The digest logs its day, and the invoices their month. Both fail while the file `broken` exists.
pub(super) fn host() -> Host {
    let host = Host::with_clock(Redis);
    stub(&host, "digest.sh", "[ ! -e broken ] && date +%F >>log");
    stub(&host, "invoices.sh", "[ ! -e broken ] && echo $1 >>log");
    host
}

pub(super) fn by_cron(host: &Host, entry: &str, time: &str) -> Finished {
    host.clock().set(time);
    cron(host, entry).under(host.cron()).env("TZ", "UTC").run()
}

pub(super) fn log(host: &Host) -> String {
    Vec::from_iter(host.work.read("log").lines()).join(" ")
}

/// The hosts are down on the days that aren't listed. 2040-12-24 is a Monday.
#[rstest]
#[case::weekly(digest(), "06", "2040-12-26 2040-12-31 2041-01-09 2041-02-03")]
#[case::monthly(digest().replace("'0 0 * * 1'", "'0 0 1 * *'"), "06", "2040-12-26 2041-01-02 2041-02-03")]
#[case::for_its_month(invoices(), "07", "2040-12 2041-01 2041-02")]
fn a_job_runs_on_the_first_day_of_its_period_on_which_a_host_is_up(
    #[case] entry: String,
    #[case] hour: &str,
    #[case] expected: &str,
) {
    needs!(SettableClock, LinuxHost);
    let host = host();

    for day in [
        "2040-12-26",
        "2040-12-30",
        "2040-12-31",
        "2041-01-02",
        "2041-01-09",
        "2041-02-03",
    ] {
        for name in ["web1", "web2"] {
            let entry = entry.replacen("tasklock", &format!("tasklock --holder {name}"), 1);
            by_cron(&host, &entry, &format!("{day}T{hour}:00Z")).expect_silent();
        }

        host.clock().set(&format!("{day}T23:00Z"));
        host.tasklock("status --late").run().expect_code(0);
    }

    assert_eq!(log(&host), expected);
}

#[rstest]
#[case::weekly(digest(), "2041-01-08")]
#[case::for_its_month(invoices(), "2041-01")]
fn a_failed_job_is_tried_again_the_next_day(#[case] entry: String, #[case] expected: &str) {
    needs!(SettableClock, LinuxHost);
    let host = host();
    let broken = host.work.write("broken", "");
    by_cron(&host, &entry, "2041-01-07T07:00Z").expect_code(1);
    std::fs::remove_file(broken).unwrap();

    for day in ["08", "09"] {
        by_cron(&host, &entry, &format!("2041-01-{day}T07:00Z"));
    }

    assert_eq!(log(&host), expected);
}

#[test]
fn hosts_in_distant_zones_run_the_weekly_job_once_if_its_schedule_names_a_zone() {
    needs!(SettableClock);
    let host = host();
    let schedule = inline_code("docs/scheduled-jobs.md", "'0 0 * * 1 ");
    let entry = digest().replace("'0 0 * * 1'", &schedule);

    for day in ["06", "07", "08"] {
        for (zone, hour) in [("Europe/Berlin", "05"), ("America/Los_Angeles", "14")] {
            host.clock().set(&format!("2041-01-{day}T{hour}:00Z"));
            cron(&host, &entry).env("TZ", zone).run().expect_silent();
        }
    }

    assert_eq!(log(&host), "2041-01-06 2041-01-07");
}

#[test]
fn a_failed_month_is_reported_under_the_name_of_the_job() {
    needs!(SettableClock, LinuxHost);
    let host = host();
    host.work.write("broken", "");
    let hook = "export TASKLOCK_NOTIFY='echo $TASKLOCK_NAME $TASKLOCK_EVENT >>events'";

    by_cron(
        &host,
        &format!("{hook}; {}", invoices()),
        "2041-01-07T07:00Z",
    )
    .expect_code(1);

    assert_eq!(host.work.read("events"), "invoices failed\n");
}

#[rstest]
fn only_a_rerun_of_the_inner_run_bills_a_month_again(
    #[values("", "tasklock --name outer -- ")] enclosing_run: &str,
) {
    needs!(SettableClock, LinuxHost);
    let host = host();
    by_cron(&host, &invoices(), "2041-01-02T07:00Z").expect_code(0);
    let by_hand = |month: &str, entry: &str| {
        let (_, command) = entry.split_once("tasklock").unwrap();
        let line = format!("M={month} {enclosing_run}tasklock --rerun{command}");
        bash(&host, &line).run().expect_code(0).expect_silent();
    };

    for month in ["2040-11", "2041-01", "2040-12", "2040-11"] {
        by_hand(month, &invoices());
    }
    by_cron(&host, &invoices(), "2041-01-03T07:00Z").expect_code(0);
    assert_eq!(log(&host), "2041-01 2040-11 2040-12");

    let with_inner_rerun = invoices().replace("exec tasklock", "exec tasklock --rerun");
    by_hand("2040-12", &with_inner_rerun);
    assert_eq!(log(&host), "2041-01 2040-11 2040-12 2040-12");
}

#[rstest]
fn switching_from_a_date_as_the_key_repeats_and_loses_nothing(
    #[values(true, false)] is_month_done: bool,
) {
    needs!(SettableClock, LinuxHost);
    let host = host();
    by_cron(&host, DIGEST_WITH_KEY, "2041-01-07T06:00Z").expect_code(0);
    if is_month_done {
        by_cron(&host, INVOICES_WITH_KEY, "2041-01-07T07:00Z").expect_code(0);
    }

    let step = inline_code("CHANGELOG.md", "M=$(date");
    bash(&host, &step).run().expect_code(0);
    by_cron(&host, &digest(), "2041-01-08T06:00Z").expect_code(75);
    by_cron(&host, &invoices(), "2041-01-08T07:00Z").expect_code(0);

    assert_eq!(log(&host), "2041-01-07 2041-01");
}
