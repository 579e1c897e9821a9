//! Variants of the plain crontab entry: further options, a local lock, and two schedules for one job.

use rstest::rstest;

use crate::recipes::manual::{block, table_rows};
use crate::recipes::shell::{cron, crontab_command, crontab_commands, stub};
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, Redis};

#[test]
fn the_common_options_fit_even_a_job_that_runs_every_minute() {
    let host = Host::new(Redis);
    let rows = table_rows("docs/scheduled-jobs.md", "| To | Add | Effect |");
    let options = Vec::from_iter(rows.iter().map(|row| row[1].trim_matches('`'))).join(" ");

    let entry = format!("tasklock --dry-run --name poll --cron '* * * * *' {options} -- true");

    cron(&host, &entry).run().expect_code(0);
}

#[test]
fn a_slow_job_does_not_overlap_with_itself_without_redis() {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let mut gate = host.work.gate("gate");
    stub(&host, "sync.sh", "echo up; read _ <gate");
    let crontab = block("docs/scheduled-jobs.md", "One host without Redis");
    let entry = crontab_command(&crontab).replace("local:", &host.url);
    let at = |time: &str| {
        host.clock().set(time);
        cron(&host, &format!("unset TASKLOCK_URL; {entry}")).under(host.cron())
    };

    let mut slow = at("2040-03-06T09:00Z").start();
    slow.wait_for_stdout("up\n");
    at("2040-03-06T09:01Z")
        .run()
        .expect_code(75)
        .expect_silent();

    gate.open();
    slow.wait().expect_code(0).expect_silent();
}

/// 2040-03-04 is a Sunday. The job runs every day until Friday, and then misses Saturday.
#[rstest]
#[case::two_names("report-weekend", 1)]
#[case::one_name("report-weekday", 0)]
fn a_missed_weekend_run_is_noticed_only_under_its_own_name(
    #[case] weekend_name: &str,
    #[case] check_code: i32,
) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    stub(&host, "report.sh", "");
    let crontab = block(
        "docs/scheduled-jobs.md",
        "Different times on weekdays and weekends",
    );
    let entries = crontab_commands(&crontab.replace("report-weekend", weekend_name));
    let run_at = |time: &str, command: &str| {
        host.clock().set(&format!("2040-03-{time}Z"));
        cron(&host, command).env("TZ", "UTC").run()
    };

    run_at("04T10:00", &entries[1])
        .expect_code(0)
        .expect_silent();
    for day in 5..=9 {
        run_at(&format!("0{day}T07:00"), &entries[0])
            .expect_code(0)
            .expect_silent();
    }

    run_at("10T09:00", "tasklock status --late").expect_code(0);
    run_at("10T12:00", "tasklock status --late").expect_code(check_code);
}
