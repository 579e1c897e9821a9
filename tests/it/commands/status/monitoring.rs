//! `status --max-age` and `status --min-hosts` as a monitoring plugin.

use rstest::rstest;

use crate::commands::{json_lines, mark_as_unreadable_format, run_job_exiting_with};
use crate::support::rights::needs;
use crate::support::{Finished, Host, Job, LockFiles, Redis, Store};

#[rstest]
fn max_age_warns_if_the_last_success_is_missing_or_too_old(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("status --max-age 26h job")
        .run()
        .expect_code(1)
        .expect_exact_stdout("WARNING: job: no success is recorded\n");

    // Neither a later failure nor a current holder hides the success.
    run_job_exiting_with(&host, "job", 0);
    run_job_exiting_with(&host, "job", 3);
    let _job = Job::start(host.tasklock("--name job"));

    let recent = host.tasklock("status --max-age 26h job").run();
    recent
        .expect_code(0)
        .expect_silent()
        .expect_in_stdout(", last run: exit 3");
    assert!(
        recent.stdout.starts_with("OK: job: last success: "),
        "{recent}"
    );

    let overdue = host.tasklock("status --max-age 1ms job").run();
    assert!(
        overdue.stdout.starts_with("WARNING: job: last success: "),
        "{overdue}"
    );
}

/// `--min-hosts` counts the hosts that hold or wait for the lock, by the part of `--holder` after
/// the `@`. With `-q`, only a warning is printed.
#[test]
fn min_hosts_warns_unless_a_daemon_has_a_leader_and_a_standby() {
    let host = Host::new(Redis);
    let expect_status = |code, fragment: &str| {
        let quiet = host.tasklock("status -q --min-hosts 2 app").run();
        assert_eq!(quiet.stdout.is_empty(), code == 0, "{quiet}");

        let status = host.tasklock("status --min-hosts 2 app").run();
        status
            .expect_code(code)
            .expect_silent()
            .expect_in_stdout(fragment);
        status
    };
    expect_status(
        1,
        "WARNING: app: free, only 0 of 2 hosts are holding or waiting for the lock\n",
    );

    let leader = Job::start(host.tasklock("--name app --holder app@web1"));
    expect_status(1, "WARNING: app: held by app@web1 ")
        .expect_in_stdout(", only 1 of 2 hosts are holding or waiting for the lock\n");

    let _standby = host
        .tasklock("--name app --holder app@web2 --wait forever sleep 1000")
        .start_waiting();
    expect_status(0, "OK: app: held by app@web1 ");

    // Skipped runs on the same hosts change nothing.
    for holder in ["app@web1", "app@web2"] {
        host.tasklock(&format!("--name app --holder {holder} true"))
            .run()
            .expect_code(75);
    }
    expect_status(0, "OK: app: held by app@web1 ");

    // The leader exits, and a pause keeps the standby from taking over.
    host.tasklock("pause app 1h").run().expect_code(0);
    leader.succeed();
    expect_status(1, "WARNING: app: paused by ").expect_in_stdout(", missing: app@web1 (");
}

/// With `--max-age`, `status` acts as a Nagios plugin, whose verdict is read from standard output.
#[test]
#[ignore = "slow"]
fn an_outage_is_reported_as_unknown_on_standard_output() {
    let host = Host::new(Redis);
    host.redis().kill();

    let status = host
        .tasklock("status --max-age 26h job --store-timeout 1s")
        .run();

    status
        .expect_code(69)
        .expect_in_stderr("connection refused");
    assert!(
        status
            .stdout
            .starts_with("UNKNOWN: job: cannot reach redis://"),
        "{status}"
    );
}

/// The level and the name at the start of each line, such as `OK: backup`.
fn verdicts(probe: &Finished) -> Vec<String> {
    let verdict = |line: &str| line.split(": ").take(2).collect::<Vec<_>>().join(": ");
    probe.stdout.lines().map(verdict).collect()
}

/// Nagios and Icinga show only the first line in an alert.
#[test]
fn the_worst_result_comes_first() {
    let host = Host::new(LockFiles);
    for (lock, exit_code) in [("a", 0), ("b", 3), ("c", 0), ("unreadable", 0)] {
        run_job_exiting_with(&host, lock, exit_code);
    }
    mark_as_unreadable_format(&host, "unreadable");

    for (names, code, expected) in [
        ("c a", 0, &["OK: c", "OK: a"][..]),
        ("c b a", 1, &["WARNING: b", "OK: c", "OK: a"]),
        ("?", 1, &["WARNING: b", "OK: a", "OK: c"]),
        ("a x*", 1, &["WARNING: x*", "OK: a"]),
        (
            "a b unreadable",
            78,
            &["UNKNOWN: unreadable", "WARNING: b", "OK: a"],
        ),
        ("a un*", 78, &["UNKNOWN: unreadable", "OK: a"]),
    ] {
        let status = host
            .tasklock(&format!("status --max-age 26h {names}"))
            .run();

        status.expect_code(code);
        assert_eq!(verdicts(&status), expected, "{status}");
    }
}

/// The text output for Nagios would put `b|c` first, because it has no success, and replace its
/// `|`.
#[test]
fn json_keeps_the_order_of_the_arguments_and_the_exact_names() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "a", 0);

    let status = host.tasklock("status --max-age 26h --json a b|c").run();

    let locks = json_lines(status.expect_code(1));
    let names: Vec<_> = locks.iter().map(|lock| &lock["name"]).collect();
    assert_eq!(names, ["a", "b|c"]);
}

/// Nagios and Icinga take whatever follows a `|` for performance data. `--max-age` and
/// `--min-hosts` select the output for them, in which `¦` stands for `|`.
#[test]
fn vertical_bars_are_replaced_only_in_plugin_output() {
    let host = Host::new(LockFiles);
    let _job = Job::start(host.tasklock("--name db|web --holder ann|bob --reason dump|gzip"));
    run_job_exiting_with(&host, "new|er", 0);
    mark_as_unreadable_format(&host, "new|er");

    for (args, fragments) in [
        (
            "--max-age 26h db|web",
            &["db¦web", "ann¦bob", "dump¦gzip"][..],
        ),
        ("--min-hosts 1 db|web", &["db¦web", "ann¦bob", "dump¦gzip"]),
        ("--max-age 26h db|wbe", &["db¦wbe", "db¦web?"]),
        ("--max-age 26h x|*", &["x¦*"]),
        ("--max-age 26h new|er", &["UNKNOWN: new¦er"]),
    ] {
        let status = host.tasklock(&format!("status {args}")).run();

        assert!(!status.stdout.contains('|'), "{status}");
        for fragment in fragments {
            status.expect_in_stdout(fragment);
        }
    }

    host.tasklock("status db|web")
        .run()
        .expect_in_stdout("db|web: held");
}

#[rstest]
fn hosts_that_replace_regular_hosts_count_at_once(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    for (day, generation) in [(1, "old"), (2, "old"), (3, "old"), (4, "new")] {
        host.clock().set(&format!("2019-01-0{day}T09:00Z"));
        for number in [1, 2] {
            let args = format!("--name job --holder app@{generation}{number} true");
            host.tasklock(&args).run().expect_code(0);
        }
    }

    let check = host.tasklock("status job --max-age 1h --min-hosts");
    check.clone().arg("2").run().expect_code(0);
    check
        .arg("3")
        .run()
        .expect_code(1)
        .expect_in_stdout("only 2 of 3 hosts");
}

#[rstest]
#[case::small_skew(60, true)]
#[case::wrong_year(400 * 86_400, false)]
fn max_age_ignores_a_success_that_a_wrong_clock_has_dated_in_the_future(
    #[case] seconds_ahead: i64,
    #[case] counts: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().shift(seconds_ahead);
    run_job_exiting_with(&host, "job", 0);
    host.clock().shift(0);

    let check = host
        .tasklock("status job --max-age 1h --alert")
        .env("TASKLOCK_NOTIFY", "printenv TASKLOCK_MESSAGE >alert")
        .run();

    check.expect_code(if counts { 0 } else { 1 });
    let reason = "a wrong clock has dated it in the future";
    assert_eq!(check.stdout.contains(reason), !counts, "{check}");
    assert_eq!(host.work.read("alert").contains(reason), !counts);

    run_job_exiting_with(&host, "job", 0);
    host.tasklock("status job --max-age 1h")
        .run()
        .expect_code(0);
}
