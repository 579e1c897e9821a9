//! `--schedule` and `--notify-interval`, beside runs of an earlier release.

use jiff::{Timestamp, ToSpan};
use rstest::rstest;

use super::versions::{Version, earlier_tasklock};
use crate::support::process::pid_one;
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_keeps_the_schedule_and_the_reported_problems(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let fail_and_check = || {
        for args in [
            "--name job --schedule 1h --late-after 1ms false",
            "status --late --alert",
        ] {
            host.tasklock(args)
                .env(
                    "TASKLOCK_NOTIFY",
                    host.own_hook("echo $TASKLOCK_EVENT >>events"),
                )
                .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
                .run()
                .expect_code(1);
        }
    };

    fail_and_check();
    let earlier = |args| earlier_tasklock(&host, args).run();
    earlier("--name job false").expect_code(1);
    earlier("list").expect_code(0).expect_not_printed("alerts");
    fail_and_check();
    assert_eq!(host.work.read("events"), "failed\noverdue\n");

    earlier("--name job true").expect_code(0);
    let check = host.tasklock("status --late").run();
    check.expect_code(0).expect_in_stdout("OK: job");
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_problem_that_one_version_has_reported_is_held_back_by_the_other(
    #[values(Version::Earlier, Version::Current)] first: Version,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let hook = host.own_hook("echo $TASKLOCK_EVENT >>events");

    for version in [first, first.other(), first] {
        for args in [
            "--name job --schedule 1h --late-after 1ms false",
            "--name job --record-output ls missing",
            "--name job ./missing",
            "--name job --url redis://127.0.0.1:1 --store-timeout 0.2 true",
            "--name job --config missing true",
            "status --late --alert",
        ] {
            version
                .command(&host, args)
                .env("TASKLOCK_NOTIFY", &hook)
                .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
                .run();
        }

        let expected = "failed\nfailed\nfailed\nunavailable\nmisconfigured\noverdue\n";
        assert_eq!(host.work.read("events"), expected, "{version:?}");
    }
}

/// The late job makes the earlier check write to the record that has the section's clock.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_check_keeps_the_clock_of_a_section_and_raises_no_alarm_about_it(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let config = host
        .work
        .write("config.toml", "[lock.new]\nschedule = '1h'");
    let check = |version: Version| {
        version
            .command(&host, "status --late --alert --json")
            .env("TASKLOCK_CONFIG", &config)
            .env(
                "TASKLOCK_NOTIFY",
                host.own_hook("echo $TASKLOCK_NAME >>named"),
            )
            .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
            .run()
    };
    let first_sight = check(Version::Current).stdout;
    host.tasklock("--name late --schedule 1h --late-after 1ms false")
        .run();

    check(Version::Earlier).expect_code(1);

    check(Version::Current).expect_in_stdout(&first_sight);
    assert_eq!(host.work.read("named"), "late\n");
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn checks_of_both_versions_report_each_missing_job_once_and_no_healthy_one(
    #[values(Version::Earlier, Version::Current)] first: Version,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let jobs = ["never", "tried", "requested", "tried-and-requested"];
    let sections = jobs.map(|job| format!("[lock.{job}]\nschedule = '0 2 * * * UTC'\n"));
    let config = host.work.write("config.toml", sections.concat());
    let run_at = |time: &str, args: &str| {
        host.clock().set(&format!("2019-{time}Z"));
        host.tasklock(&format!("--name {args} true"))
            .run()
            .expect_code(0);
    };
    let mentions_at = |time: &str| {
        host.clock().set(&format!("2019-{time}Z"));
        host.work.write("sent", "");
        for version in [first, first.other(), first] {
            version
                .command(&host, "status --late --alert")
                .env("TASKLOCK_CONFIG", &config)
                .env(
                    "TASKLOCK_NOTIFY",
                    host.own_hook("printenv TASKLOCK_MESSAGE >>sent"),
                )
                .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
                .run()
                .expect_in_stdout("OK: scheduled");
        }
        jobs.map(|job| host.work.read("sent").matches(&format!("{job:?}")).count())
    };

    for args in ["scheduled --schedule 30d", "tried", "tried-and-requested"] {
        run_at("01-07T08:00", args);
    }
    assert_eq!(mentions_at("01-07T09:00"), [0; 4]);

    run_at("01-08T02:00", "requested");
    run_at("01-08T02:01", "tried-and-requested");
    assert_eq!(mentions_at("01-08T03:25"), [0; 4]);
    assert_eq!(mentions_at("01-08T03:35"), [1, 1, 0, 0]);
    assert_eq!(mentions_at("01-10T09:00"), [1, 1, 0, 0]);
}

/// The successes are stored as for a time of day, so both forms of the option see them.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_shares_the_successes_of_due(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let start = Timestamp::now() - 12.hours();
    let schedule = start.strftime("%M %H * * * UTC").to_string();
    let with_due = |version: Version, name: &str| {
        let run = version.command(&host, "--once-since due --name");
        run.args([name, "--schedule", &schedule, "--", "true"])
            .run()
    };
    let with_time = |name: &str| {
        let time = start.strftime("%H:%M UTC").to_string();
        let run = earlier_tasklock(&host, "--name");
        run.args([name, "--once-since", &time, "true"]).run()
    };

    with_due(Version::Current, "a").expect_code(0);
    with_due(Version::Earlier, "a").expect_code(75);
    with_time("a").expect_code(75);

    with_time("b").expect_code(0);
    with_due(Version::Current, "b").expect_code(75);
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_due_time_that_one_version_has_taken_skips_a_late_host_with_the_other(
    #[values(Version::Earlier, Version::Current)] first: Version,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId, RootlessContainers);
    let host = Host::with_clock(store);
    let entry_at = |version: Version, time: &str| {
        host.clock().set(time);
        let entry = version.command(&host, "--name job --cron @daily");
        entry.url(&host.url).arg("true").env("TZ", "UTC")
    };
    let punctual = entry_at(first, "2040-02-10T00:00Z").under(host.cron());
    punctual.run().expect_code(0);

    let other_host = pid_one().into_iter().chain(host.cron());
    let late = entry_at(first.other(), "2040-02-10T12:00Z").under(other_host);

    late.run().expect_code(75).expect_silent();
}
