//! The rules for converting a crontab entry.

use std::fs;
use std::os::unix::fs::symlink;

use rstest::rstest;

use super::containers::CronContainer;
use crate::docs::text;
use crate::recipes::manual::{block, exact_blocks, table_rows};
use crate::recipes::shell::{bash, cron, cron_email, crontab_commands, hold, log_lines, stub};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, Redis, TASKLOCK};

/// The commands of the guide's first example, before and after the conversion.
fn poll_entries() -> [String; 2] {
    let crontab = block("docs/scheduled-jobs.md", "Move your crontab");
    crontab_commands(&crontab).try_into().unwrap()
}

/// A host at a time when the guide's entries are due. At other times, a skipped run isn't quiet.
fn host_at_0400() -> Host {
    let host = Host::with_clock(Redis);
    host.clock().set("2040-03-06T04:00Z");
    host
}

/// Makes a run stand for the host with this number. A host that repeats its own run isn't quiet.
fn on_host(number: i32, command: &str) -> String {
    format!("export TASKLOCK_HOLDER=web{number}; {command}")
}

fn stub_poll(host: &Host, script: &str) {
    fs::create_dir(host.work.file("app")).unwrap();
    stub(host, "app/poll", script);
}

/// The commands in each row of the guide's table, before and after the conversion.
fn conversions() -> Vec<[String; 2]> {
    let command = |cell: &str| {
        cell.trim_matches('`')
            .replace('…', "--name job --cron '*/5 * * * *'")
            .replace("\\|", "|")
    };
    let rows = table_rows("docs/scheduled-jobs.md", "| Rule | Before | After |");
    rows.iter()
        .map(|row| [as_meant(command(&row[1])), command(&row[2])])
        .collect()
}

/// An entry with `&>` was written for bash, and its conversion corrects what dash makes of it.
fn as_meant(original: String) -> String {
    if original.contains("&>") {
        format!("bash -c '{original}'")
    } else {
        original
    }
}

/// The converted command of the table row that contains `fragment`.
fn converted(fragment: &str) -> String {
    let mut commands = conversions().into_iter().map(|[_, after]| after);
    commands.find(|command| command.contains(fragment)).unwrap()
}

#[test]
fn a_condition_on_the_date_succeeds_on_the_days_without_work() {
    let page = text("docs/scheduled-jobs.md");
    let job = page.split('`').find(|code| code.starts_with("D=$(date"));
    let entry = job.unwrap().replace('…', "--print-failure --name job");

    for (day, email) in [("07", "reported\n"), ("08", "")] {
        let host = Host::new(Redis);
        stub(&host, "date", &format!("echo {day}"));
        stub(&host, "report", "echo reported");

        assert_eq!(cron_email(&host, &entry), email);
    }
}

/// Adds the programs that the table calls. Each program prints to both streams, and logs its
/// name, `$MODE`, its input and its arguments.
fn with_programs(host: Host) -> Host {
    let script =
        r#"printf '%s\n' "${0##*/}" "$MODE" "$(cat)" "$@" >>log; echo output; echo error >&2"#;
    for program in ["import", "cleanup", "report"] {
        stub(&host, program, script);
    }
    stub(&host, "logger", "cat >>import.log");
    host
}

/// The entries come from the guide's before-and-after table, and each run stands for a host. Their
/// programs write their arguments to `log`. One entry only runs if the file `primary` exists.
#[test]
#[ignore = "slow"]
fn each_converted_entry_does_on_two_hosts_exactly_what_the_original_did_on_one() {
    needs!(SettableClock);
    let emails_and_files = |command: &str, runs: i32| {
        let host = with_programs(host_at_0400());
        host.work.write("primary", "");

        let mut emails = String::new();
        for number in 0..runs {
            emails += &cron_email(&host, &on_host(number, command));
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
        let [original, converted] = [(); 2].map(|()| with_programs(Host::new(Redis)));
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
    let host = with_programs(Host::new(Redis));
    let entry = converted("/srv/primary");
    assert_eq!(cron_email(&host, &entry), "");

    host.work.write("primary", "");
    assert_eq!(cron_email(&host, &entry), "output\nerror\n");
}

/// The entries come from the rows for a final `||` and for `&>`. `tasklock check` only succeeds under the lock.
#[rstest]
#[case::healthy_with_handler("page-admin", 0, 0, "output\n")]
#[case::broken_with_handler("page-admin", 3, 1, "output\npaged\n")]
#[case::healthy_in_silence("/dev/null", 0, 0, "")]
#[case::broken_in_silence("/dev/null", 3, 3, "")]
fn a_job_with_a_handler_or_without_output_is_locked_and_alerts_only_if_it_fails(
    #[case] fragment: &str,
    #[case] job_code: i32,
    #[case] code: i32,
    #[case] output: &str,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    let host = Host::new(Redis);
    let job = format!("tasklock check job && echo ran >log; echo output; exit {job_code}");
    stub(&host, "import", &job);
    stub(&host, "page-admin", "echo paged");
    let hook = host.own_hook("echo $TASKLOCK_NAME >>alerts");
    let entry = format!("export TASKLOCK_NOTIFY='{hook}'; {}", converted(fragment));

    let run = surroundings.bash(&host, &entry).env("SHELL", "/bin/dash");

    run.run()
        .expect_code(code)
        .expect_exact_stdout(output)
        .expect_not_printed("&>");
    assert_eq!(log_lines(&host), 1);
    let alerts = if code == 0 { "" } else { "job\n" };
    assert_eq!(host.work.read("alerts"), alerts);
}

/// The shell opens a log outside the quotes before the job can create its directory.
#[test]
fn a_log_outside_the_quotes_needs_a_directory_that_exists() {
    let host = with_programs(Host::new(Redis));
    let entry = converted("import.log")
        .replace("cd /srv", "mkdir -p /srv/logs")
        .replace("import.log", "logs/import.log");

    assert!(cron_email(&host, &entry).contains("logs/import.log"));
    assert_eq!(log_lines(&host), 0);

    fs::create_dir(host.work.file("logs")).unwrap();
    assert_eq!(cron_email(&host, &entry), "");
    assert_eq!(host.work.read("logs/import.log"), "output\nerror\n");
}

/// Both entries append to `poll.log`. The converted entry has a minimum hold, which skips its second
/// run.
#[test]
fn the_first_example_logs_the_job_once_and_sends_no_email() {
    needs!(SettableClock);
    let host = host_at_0400();
    stub_poll(&host, "echo output; echo error >&2");
    let [before, after] = poll_entries();

    assert_eq!(cron_email(&host, &before), "");
    assert_eq!(host.work.read("poll.log"), "output\nerror\n");

    for number in 0..2 {
        assert_eq!(cron_email(&host, &on_host(number, &after)), "");
        assert_eq!(host.work.read("poll.log"), "output\nerror\n".repeat(2));
    }
}

/// The entry ends in `-c 'cd /srv/app && ./poll' >>/var/log/poll.log 2>&1`.
#[test]
fn output_that_is_redirected_outside_the_quotes_is_both_logged_and_recorded() {
    let host = Host::new(Redis);
    stub_poll(&host, "echo disk full; exit 3");
    let [_, entry] = poll_entries();

    cron(&host, &entry.replace("--name", "--record-output --name"))
        .run()
        .expect_code(3);

    assert_eq!(host.work.read("poll.log"), "disk full\n");
    host.tasklock("logs poll")
        .run()
        .expect_in_stdout("disk full");
}

/// The entry runs every 300 seconds. The runs at 90 and 390 are the late host's.
#[test]
fn a_host_that_is_90_seconds_late_does_not_repeat_the_job() {
    let entry = poll_entries()[1].clone();
    needs!(SettableClock);
    let host = host_at_0400();
    stub_poll(&host, "echo polled");

    for (seconds, code) in [(0, 0), (90, 75), (300, 0), (390, 75), (600, 0)] {
        host.clock().set(&format!(
            "2040-03-06T04:{:02}:{:02}Z",
            seconds / 60,
            seconds % 60
        ));
        cron(&host, &on_host(code, &entry)).run().expect_code(code);
    }

    assert_eq!(host.work.read("poll.log"), "polled\n".repeat(3));
}

/// The converted entry has `pg_dump shop | gzip >/srv/shop.gz` inside its quotes, so the run that
/// `--min-hold` skips doesn't truncate the file.
#[test]
fn a_skipped_run_leaves_the_output_of_a_pipe_intact() {
    needs!(SettableClock);
    let host = host_at_0400();
    stub(&host, "pg_dump", "echo dump of $1");
    let [crontab, _] = exact_blocks("docs/scheduled-jobs.md", "Pipes");
    let entries = crontab_commands(&crontab);

    for code in [0, 75] {
        cron(&host, &on_host(code, &entries[1]))
            .env("TZ", "UTC")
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
    let [crontab, _] = exact_blocks("docs/scheduled-jobs.md", "Pipes");
    let [plain, with_pipefail] = crontab_commands(&crontab).try_into().unwrap();

    cron(&host, &plain).run().expect_code(0);
    cron(&host, &with_pipefail).run().expect_code(3);
}

/// The commands that end in `grep -v INFO`, before and after the conversion.
fn filter_entries() -> [String; 2] {
    let [_, crontab] = exact_blocks("docs/scheduled-jobs.md", "Pipes");
    crontab_commands(&crontab).try_into().unwrap()
}

#[rstest]
#[case::quiet("echo INFO; echo INFO >&2", 0, "")]
#[case::chatty("echo INFO; echo done", 0, "done\n")]
#[case::broken("echo INFO; echo error >&2; exit 3", 3, "error\n")]
#[case::broken_in_silence("exit 1", 1, "")]
fn a_filtered_job_keeps_its_log_and_alerts_only_if_it_fails(
    #[case] job: &str,
    #[case] code: i32,
    #[case] log: &str,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    let host = Host::new(Redis);
    stub(&host, "import", job);
    let [before, after] = filter_entries();
    let hook = host.own_hook("echo $TASKLOCK_NAME >>alerts");

    cron(&host, &before).run();
    let run = surroundings
        .bash(&host, &format!("export TASKLOCK_NOTIFY='{hook}'; {after}"))
        .run();

    run.expect_code(code).expect_exact_stdout("");
    assert_eq!(host.work.read("import.log"), log.repeat(2));
    let alerts = if code == 0 { "" } else { "import\n" };
    assert_eq!(host.work.read("alerts"), alerts);
}

#[rstest]
#[case::first_filter_prints_nothing("echo INFO", 0)]
#[case::second_filter_prints_nothing("echo DEBUG", 0)]
#[case::broken("echo DEBUG; exit 3", 3)]
fn a_job_with_two_filters_fails_only_if_the_job_does(#[case] job: &str, #[case] code: i32) {
    let host = Host::new(Redis);
    stub(&host, "import", job);
    let [_, entry] = filter_entries();
    let filter = &entry[entry.find("| {").unwrap()..=entry.find('}').unwrap()];

    let both = format!("{filter} {}", filter.replace("INFO", "DEBUG"));

    cron(&host, &entry.replace(filter, &both))
        .run()
        .expect_code(code);
}

#[test]
fn a_filter_that_is_itself_broken_fails_the_job() {
    let host = Host::new(Redis);
    stub(&host, "import", "exit 0");
    let [_, entry] = filter_entries();

    let run = cron(&host, &entry.replace("INFO", "$EMPTY")).run();

    run.expect_code(1);
    assert!(host.work.read("import.log").contains("grep"));
}

#[test]
fn a_filtered_line_is_not_recorded() {
    let host = Host::new(Redis);
    stub(&host, "import", "echo INFO hunter2; echo error; exit 3");
    let [_, entry] = filter_entries();

    let entry = entry.replace("--name", "--record-output --name");
    cron(&host, &entry).run().expect_code(3);

    let logs = host.tasklock("logs import").run();
    logs.expect_in_stdout("error").expect_not_printed("hunter2");
}

#[test]
fn an_entry_with_a_local_url_runs_while_another_host_holds_the_lock_in_redis() {
    let host = Host::new(Redis);
    stub_poll(&host, "echo polled");
    let [_, entry] = poll_entries();
    let _other_host = hold(&host, "poll");

    cron(
        &host,
        &entry.replace("--name", "--url local:/run/lock --name"),
    )
    .run()
    .expect_code(0);

    assert_eq!(host.work.read("poll.log"), "polled\n");
}

/// The recipe has a minimum hold, so the lock is still held after the real run.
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

#[rstest]
#[case("/bin/bash", 0, "command /bin/bash")]
#[case("/bin/dash", 64, "the shell is dash")]
fn a_dry_run_with_the_crontabs_shell_judges_the_text_for_that_shell(
    #[case] shell: &str,
    #[case] code: i32,
    #[case] message: &str,
) {
    let host = Host::new(Redis);
    symlink(TASKLOCK, host.work.file("tasklock")).unwrap();
    let variables = format!("env -i SHELL={shell} TASKLOCK_URL={}", host.url);
    let recipe = block("docs/scheduled-jobs.md", "Test a new job")
        .replace("env -i", &variables)
        .replace("./poll", "./poll &>/dev/null");

    let run = bash(&host, &recipe).run();

    run.expect_code(code).expect_in_stderr(message);
}

#[rstest]
fn the_short_and_the_long_entry_hold_the_same_lock_for_the_same_time(#[values(0, 1)] first: usize) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    stub(&host, "poll.sh", "exit 0");
    let entries = crontab_commands(&block("docs/scheduled-jobs.md", "What `--cron` stands for"));

    for (time, index, code) in [
        ("00:00", first, 0),
        ("03:19", 1 - first, 75),
        ("03:21", 1 - first, 0),
    ] {
        host.clock()
            .stop_for_programs(&format!("2040-03-06T09:{time}Z"));
        cron(&host, &entries[index])
            .run()
            .expect_code(code)
            .expect_silent();
    }
}
