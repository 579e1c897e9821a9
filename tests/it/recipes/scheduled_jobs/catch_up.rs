//! The weekly and the monthly job that cron starts every day.

use rstest::rstest;

use crate::recipes::manual::block;
use crate::recipes::shell::{cron, crontab_commands, stub};
use crate::support::rights::needs;
use crate::support::{Host, Redis};

/// The hosts are down on the days that aren't listed. 2040-12-24 is a Monday.
#[rstest]
#[case::weekly(0, "06", ["2040-12-26", "2040-12-31", "2041-01-09"])]
#[case::monthly(1, "07", ["2040-12-26", "2041-01-02", "2041-02-03"])]
fn a_job_runs_on_the_first_day_of_its_period_on_which_a_host_is_up(
    #[case] index: usize,
    #[case] hour: &str,
    #[case] expected: [&str; 3],
) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    let entries = crontab_commands(&block("docs/scheduled-jobs.md", "Catch up after downtime"));
    for program in ["digest.sh", "invoices.sh"] {
        stub(&host, program, "date +%F >>log");
    }

    let days = [
        "2040-12-26",
        "2040-12-30",
        "2040-12-31",
        "2041-01-02",
        "2041-01-09",
        "2041-02-03",
    ];
    for day in days.into_iter().filter(|day| *day <= expected[2]) {
        host.clock().set(&format!("{day}T{hour}:00Z"));
        for _host in 0..2 {
            cron(&host, &entries[index])
                .env("TZ", "UTC")
                .run()
                .expect_silent();
        }

        host.clock().set(&format!("{day}T23:00Z"));
        host.tasklock("status --late").run().expect_code(0);
    }

    assert_eq!(Vec::from_iter(host.work.read("log").lines()), expected);
}

#[test]
fn a_run_by_hand_without_the_key_leaves_the_current_month_done() {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    host.clock().set("2041-01-02T07:00Z");
    let entries = crontab_commands(&block("docs/scheduled-jobs.md", "Catch up after downtime"));
    stub(&host, "invoices.sh", "true");
    cron(&host, &entries[1]).run().expect_code(0);

    host.tasklock("--name invoices ./invoices.sh 2040-12")
        .run()
        .expect_code(0);

    cron(&host, &entries[1]).run().expect_code(75);
}
