//! docs/troubleshooting.md, "Redis is down": running an entry's command by hand, during the outage and after it.

use rstest::rstest;

use super::catch_up::{by_cron, host, invoices, log};
use crate::docs::text;
use crate::recipes::manual::{block, passage};
use crate::recipes::shell::{crontab_command, stub};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun};
use crate::support::rights::needs;
use crate::support::{Finished, Host, LockFiles, NO_SERVER};

const PAGE: &str = "docs/troubleshooting.md";

fn by_hand(host: &Host, surroundings: Surroundings, entry: &str, time: &str) -> Finished {
    host.clock().set(time);
    let command = surroundings.bash(host, &entry.replace("\\%", "%"));
    command.env("TZ", "UTC").run()
}

/// The `entry` with lock files, and without the options that the page says to remove.
fn with_lock_files(entry: &str) -> String {
    let advice = passage(PAGE, "To run a job in the meantime", "on only one host");
    let is_named = |option: &str| advice.contains(&format!("`{option}`"));

    let runs = entry.split("tasklock ").map(|run| {
        let mut kept = Vec::new();
        let mut args = run.split(' ');
        while let Some(arg) = args.next() {
            let is_once = arg.starts_with("--once-") && is_named("--once-*");
            let is_wait_of_cron = arg == "--wait" && is_named(arg) && run.contains("--cron");

            if is_once || is_wait_of_cron {
                args.next();
            } else if !(arg == "--require-redis" && is_named(arg)) {
                kept.push(arg);
            }
        }
        kept.join(" ")
    });
    Vec::from_iter(runs).join("tasklock --url local:/run/lock ")
}

/// The `entry` with `--rerun` in the places that docs/scheduled-jobs.md names.
fn with_rerun(entry: &str) -> String {
    let places = passage("docs/scheduled-jobs.md", "--rerun) right after ", " `");
    let count = if places == "the first" { 1 } else { usize::MAX };
    entry.replacen("tasklock", "tasklock --rerun", count)
}

/// The command that marks the invoices of `month` as done.
fn marking(month: &str) -> String {
    let advice = passage(PAGE, "mark the finished month as done", "\n");
    assert!(advice.contains("`true`"), "{advice}");

    let command = invoices().replace("/usr/local/bin/invoices.sh", "true");
    if advice.contains("that month as `M`") {
        command.replace("$(date +\\%Y-\\%m)", month)
    } else {
        command
    }
}

#[rstest]
fn an_entry_runs_with_lock_files_while_redis_is_down(
    #[values(
        "Once a night",
        "A nightly job and deployments",
        "Catch up after downtime",
        "Work that belongs to its month"
    )]
    heading: &str,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    needs!(SettableClock);
    let mut host = Host::with_clock(LockFiles);
    host.url = NO_SERVER.to_owned();
    for program in ["backup.sh", "digest.sh", "invoices.sh"] {
        stub(&host, program, "echo ran >>log");
    }
    let entry = crontab_command(&block("docs/scheduled-jobs.md", heading));

    let local = with_lock_files(&entry);
    let run = by_hand(&host, surroundings, &local, "2041-06-12T09:00Z");

    run.expect_code(0).expect_silent();
    assert_eq!(log(&host), "ran");
}

/// Inside quotes, a shell keeps the backslash, which only cron removes.
#[rstest]
#[case::outage(PAGE, with_lock_files)]
#[case::rerun("docs/scheduled-jobs.md", with_rerun)]
fn a_run_by_hand_gets_the_same_quoted_date_as_a_run_by_cron(
    #[case] page: &str,
    #[case] change: fn(&str) -> String,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    needs!(SettableClock, LinuxHost);
    assert!(text(page).contains("by hand, with `%` for each `\\%`"));
    let host = host();
    let entry = r#"tasklock --name invoices --cron '0 7 * * *' -- ./invoices.sh "$(date '+\%F')""#;
    by_cron(&host, entry, "2041-06-01T07:00Z").expect_code(0);

    let run = by_hand(&host, surroundings, &change(entry), "2041-06-01T07:10Z");

    run.expect_code(0).expect_silent();
    assert_eq!(log(&host), "2041-06-01 2041-06-01");
}

#[rstest]
#[case::finished("2041-06-01T07:00Z", "2041-06")]
#[case::missed("2041-05-31T07:00Z", "2041-05 2041-06")]
fn a_rerun_bills_the_month_only_if_it_is_not_done(
    #[case] last_run: &str,
    #[case] expected: &str,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    needs!(SettableClock, LinuxHost);
    let host = host();
    by_cron(&host, &invoices(), last_run).expect_code(0);

    let rerun = with_rerun(&invoices());
    let run = by_hand(&host, surroundings, &rerun, "2041-06-02T09:00Z");

    run.expect_code(0).expect_silent();
    assert_eq!(log(&host), expected);
}

#[rstest]
#[case::marked_in_its_month(Some("06-29T12:00"), "06-30", "2041-06 2041-07")]
#[case::marked_in_the_next_month(Some("07-01T06:50"), "07-01", "2041-06 2041-07")]
#[case::not_marked(None, "06-30", "2041-06 2041-06 2041-07")]
fn a_month_that_was_billed_during_an_outage_runs_again_unless_it_is_marked_as_done(
    #[case] marked_at: Option<&str>,
    #[case] next_day: &str,
    #[case] expected: &str,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    needs!(SettableClock, LinuxHost);
    let host = host();
    let run_at = |command: &str, time: &str| {
        let run = by_hand(&host, surroundings, command, &format!("2041-{time}Z"));
        run.expect_code(0).expect_silent();
    };
    run_at(&with_lock_files(&invoices()), "06-29T09:00");

    if let Some(time) = marked_at {
        run_at(&marking("2041-06"), time);
    }

    for day in [next_day, "07-02"] {
        by_cron(&host, &invoices(), &format!("2041-{day}T07:00Z")).expect_code(0);
    }
    assert_eq!(log(&host), expected);
}

/// This is why the page says to check the exit code.
#[test]
fn marking_a_month_fails_during_the_minimum_hold_of_the_entry() {
    needs!(SettableClock, LinuxHost);
    let host = host();
    by_cron(&host, &invoices(), "2041-07-01T07:00Z").expect_code(0);

    let run = by_hand(&host, Alone, &marking("2041-06"), "2041-07-01T07:10Z");

    run.expect_code(75);
}
