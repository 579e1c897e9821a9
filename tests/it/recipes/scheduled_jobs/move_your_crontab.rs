//! The rules for converting a crontab entry.

use std::fs;
use std::os::unix::fs::symlink;

use super::containers::CronContainer;
use super::host_with_clock;
use crate::docs::text;
use crate::recipes::manual::{block, table_rows};
use crate::recipes::shell::{bash, cron, cron_email, crontab_commands, hold, log_lines, stub};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, Redis, TASKLOCK};

/// The commands of the guide's first example, before and after the conversion.
fn poll_entries() -> [String; 2] {
    let crontab = block("docs/scheduled-jobs.md", "Move your crontab");
    crontab_commands(&crontab).try_into().unwrap()
}

fn stub_poll(host: &Host, script: &str) {
    fs::create_dir(host.work.file("app")).unwrap();
    stub(host, "app/poll", script);
}

/// The commands in each row of the guide's table, before and after the conversion.
fn conversions() -> Vec<[String; 2]> {
    let command = |cell: &str| {
        cell.trim_matches('`')
            .replace('…', "-q --name job --min-hold 4m")
    };
    let rows = table_rows("docs/scheduled-jobs.md", "| Rule | Before | After |");
    rows.iter()
        .map(|row| [command(&row[1]), command(&row[2])])
        .collect()
}

/// The converted command of the table row that contains `fragment`.
fn converted(fragment: &str) -> String {
    let mut commands = conversions().into_iter().map(|[_, after]| after);
    commands.find(|command| command.contains(fragment)).unwrap()
}

#[test]
fn a_condition_on_the_date_succeeds_on_the_days_without_work() {
    let page = text("docs/scheduled-jobs.md");
    let job = page
        .split('`')
        .find(|code| code.starts_with("-c '[ $(date"));
    let entry = format!("tasklock --print-failure --name job {}", job.unwrap());

    for (day, email) in [("07", "reported\n"), ("08", "")] {
        let host = Host::new(Redis);
        stub(&host, "date", &format!("echo {day}"));
        stub(&host, "report", "echo reported");

        assert_eq!(cron_email(&host, &entry), email);
    }
}

/// A host with the programs that the table calls. Each program prints to both streams, and logs its
/// name, `$MODE`, its input and its arguments.
fn host_with_programs() -> Host {
    let host = Host::new(Redis);
    let script =
        r#"printf '%s\n' "${0##*/}" "$MODE" "$(cat)" "$@" >>log; echo output; echo error >&2"#;
    for program in ["import", "cleanup", "report"] {
        stub(&host, program, script);
    }
    host
}

/// The entries come from the guide's before-and-after table, and each run stands for a host. Their
/// programs write their arguments to `log`. One entry only runs if the file `primary` exists.
#[test]
#[ignore = "slow"]
fn each_converted_entry_does_on_two_hosts_exactly_what_the_original_did_on_one() {
    let emails_and_files = |command: &str, runs: usize| {
        let host = host_with_programs();
        host.work.write("primary", "");

        let mut emails = String::new();
        for _ in 0..runs {
            emails += &cron_email(&host, command);
        }

        assert_ne!(log_lines(&host), 0, "no program ran: {command}");
        let files = ["log", "import.log", "report.txt"].map(|name| host.work.read(name));
        (emails, files)
    };

    for [before, after] in conversions() {
        assert_eq!(
            emails_and_files(&after, 2),
            emails_and_files(&before, 1),
            "{after}"
        );
    }
}

/// The entries come from the guide's before-and-after table. Their programs write their arguments to
/// `log`. One entry only runs if the file `primary` exists.
#[test]
#[ignore = "slow"]
fn two_real_cron_daemons_run_each_converted_entry_once_with_the_original_arguments() {
    needs!(Root, Namespaces);
    needs_tools!("/usr/sbin/cron");
    for [before, after] in conversions() {
        let [original, converted] = [(); 2].map(|()| host_with_programs());
        original.work.write("primary", "");
        converted.work.write("primary", "");

        cron_email(&original, &before);
        let entry = format!("root cd /srv; exec >/dev/null 2>&1; {after}");
        for container in [(); 2].map(|()| CronContainer::start(&converted, &entry)) {
            container.wait_for_entry();
        }

        assert_eq!(
            converted.work.read("log"),
            original.work.read("log"),
            "{after}"
        );
    }
}

/// The entry is `test -e /srv/primary && tasklock … -c 'report'`, and `report` prints two lines. If
/// the first run took the lock, `--min-hold` would skip the second.
#[test]
fn a_host_that_fails_the_condition_leaves_the_job_to_the_host_that_meets_it() {
    let host = host_with_programs();
    let entry = converted("/srv/primary");
    assert_eq!(cron_email(&host, &entry), "");

    host.work.write("primary", "");
    assert_eq!(cron_email(&host, &entry), "output\nerror\n");
}

/// Both entries append to `poll.log`. The converted entry has `--min-hold 4m`, which skips its second
/// run.
#[test]
fn the_first_example_logs_the_job_once_and_sends_no_email() {
    let host = Host::new(Redis);
    stub_poll(&host, "echo output; echo error >&2");
    let [before, after] = poll_entries();

    assert_eq!(cron_email(&host, &before), "");
    assert_eq!(host.work.read("poll.log"), "output\nerror\n");

    for _ in 0..2 {
        assert_eq!(cron_email(&host, &after), "");
        assert_eq!(host.work.read("poll.log"), "output\nerror\n".repeat(2));
    }
}

/// The entry ends in `-c 'cd /srv/app && ./poll' >>/var/log/poll.log 2>&1`.
#[test]
fn output_that_is_redirected_outside_the_quotes_is_both_logged_and_recorded() {
    let host = Host::new(Redis);
    stub_poll(&host, "echo disk full; exit 3");
    let [_, entry] = poll_entries();

    cron(&host, &entry.replace("-q", "-q --record-output"))
        .run()
        .expect_code(3);

    assert_eq!(host.work.read("poll.log"), "disk full\n");
    host.tasklock("logs poll")
        .run()
        .expect_in_stdout("disk full");
}

/// The entry runs every 300 seconds with `--min-hold 4m`. The runs at 90 and 390 are the late host's.
#[test]
fn a_host_that_is_90_seconds_late_does_not_repeat_the_job() {
    needs!(LinuxHost);
    let (host, clock) = host_with_clock();
    stub_poll(&host, "echo polled");
    let [_, entry] = poll_entries();

    for (seconds, code) in [(0, 0), (90, 75), (300, 0), (390, 75), (600, 0)] {
        clock.shift(seconds);
        cron(&host, &entry).run().expect_code(code);
    }

    assert_eq!(host.work.read("poll.log"), "polled\n".repeat(3));
}

/// The converted entry has `pg_dump shop | gzip >/srv/shop.gz` inside its quotes, so the run that
/// `--min-hold` skips doesn't truncate the file.
#[test]
fn a_skipped_run_leaves_the_output_of_a_pipe_intact() {
    let host = Host::new(Redis);
    stub(&host, "pg_dump", "echo dump of $1");
    let entries = crontab_commands(&block("docs/scheduled-jobs.md", "Pipes"));

    for code in [0, 75] {
        cron(&host, &entries[1])
            .run()
            .expect_code(code)
            .expect_silent();
        host.shell("gzip -dc shop.gz")
            .run()
            .expect_exact_stdout("dump of shop\n");
    }
}

/// Both entries pipe `pg_dump` into gzip, which succeeds.
#[test]
fn a_failure_at_the_start_of_a_pipe_counts_only_with_pipefail() {
    let host = Host::new(Redis);
    stub(&host, "pg_dump", "exit 3");
    let crontab = block("docs/scheduled-jobs.md", "Pipes");
    let [plain, with_pipefail] = crontab_commands(&crontab).try_into().unwrap();

    cron(&host, &plain).run().expect_code(0);
    cron(&host, &with_pipefail).run().expect_code(3);
}

#[test]
fn an_entry_with_a_local_url_runs_while_another_host_holds_the_lock_in_redis() {
    let host = Host::new(Redis);
    stub_poll(&host, "echo polled");
    let [_, entry] = poll_entries();
    let _other_host = hold(&host, "poll");

    cron(
        &host,
        &entry.replace("--require-redis", "--url local:/run/lock"),
    )
    .run()
    .expect_code(0);

    assert_eq!(host.work.read("poll.log"), "polled\n");
}

/// The recipe has `--min-hold 4m`, so the lock is still held after the real run.
#[test]
fn a_dry_run_names_the_server_and_leaves_the_job_to_the_real_run() {
    let host = Host::new(Redis);
    stub_poll(&host, "echo polled");

    // The recipe clears the environment, so tasklock has to be installed and have a configuration file.
    symlink(TASKLOCK, host.work.file("tasklock")).unwrap();
    fs::create_dir_all(host.work.file(".config/tasklock")).unwrap();
    host.work.write(
        ".config/tasklock/config.toml",
        format!("url = {:?}", host.url),
    );
    let run = |recipe: &str| bash(&host, recipe).env("HOME", host.work.path()).run();
    let dry_run = block("docs/scheduled-jobs.md", "Test a new job");

    let before = run(&dry_run);
    let real_run = run(&dry_run.replace("--dry-run", ""));
    let after = run(&dry_run);

    before
        .expect_code(0)
        .expect_exact_stdout("")
        .expect_in_stderr(&host.url);
    real_run.expect_code(0).expect_exact_stdout("polled\n");
    after.expect_code(75).expect_in_stderr("would skip");
}
