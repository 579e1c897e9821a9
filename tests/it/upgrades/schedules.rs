//! `--schedule` and `--notify-interval`, beside runs of an earlier release.

use rstest::rstest;

use super::versions::{
    Version, earlier_release, earlier_release_keeps_unknown_fields, earlier_tasklock,
};
use crate::support::rights::leave_out;
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_keeps_the_schedule_and_the_reported_problems(
    #[values(LockFiles, Redis)] store: Store,
) {
    if !earlier_release_keeps_unknown_fields(store) {
        return leave_out("an earlier release that keeps unknown fields");
    }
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
    if earlier_release() < (0, 11) {
        return leave_out("release 0.11 or later");
    }
    let host = Host::new(store);
    let hook = host.own_hook("echo $TASKLOCK_EVENT >>events");

    for version in [first, first.other(), first] {
        for args in [
            "--name job --schedule 1h --late-after 1ms false",
            "--name job --record-output ls missing",
            "--name job ./missing",
            "--name job --url redis://127.0.0.1:1 --store-timeout 0.2 true",
            "--name job --url-file missing true",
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
    if earlier_release() < (0, 11) {
        return leave_out("release 0.11 or later");
    }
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
