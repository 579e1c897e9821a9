//! `--schedule` and `--notify-interval`, beside runs of an earlier release that knows neither.

use rstest::rstest;

use super::versions::{earlier_release_keeps_unknown_fields, earlier_tasklock};
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_keeps_the_schedule_and_the_reported_problems(
    #[values(LockFiles, Redis)] store: Store,
) {
    if !earlier_release_keeps_unknown_fields(store) {
        return;
    }
    let host = Host::new(store);
    let fail_and_check = || {
        for args in [
            "--name job --schedule 1h --late-after 1ms false",
            "status --late --alert",
        ] {
            host.tasklock(args)
                .env("TASKLOCK_NOTIFY", "echo $TASKLOCK_EVENT >>events")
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
