//! The records of finished work, beside runs of an earlier release.

use rstest::rstest;

use super::versions::Version::{self, Current, Earlier};
use crate::support::process::pid_one;
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_rerun_repeats_the_work_of_either_version_and_leaves_it_done(
    #[values(Earlier, Current)] first: Version,
    #[values("--once-key k", "--once-per 1d", "--min-hold 1h")] option: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let job = |version: Version, args| {
        let args = format!("--name job {option} {args}");
        version.command(&host, &args).run()
    };
    job(first, "true").expect_code(0);
    job(first.other(), "true").expect_code(75);

    job(Current, "--rerun true").expect_code(0);

    job(Earlier, "true").expect_code(75);
}

/// Either version finds the other's success from the beginning of a period, and begins the next period on time.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn both_versions_have_the_same_periods_for_due(
    #[values(Earlier, Current)] first: Version,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);

    for (version, time, code) in [
        (first, "09:13:05", 0),
        (first.other(), "09:13:10", 75),
        (first.other(), "09:27:59", 75),
        (first.other(), "09:28:05", 0),
    ] {
        host.clock()
            .stop_for_programs(&format!("2040-02-10T{time}Z"));
        let run = version.command(&host, "--name job --schedule 15m --once-since due true");
        run.run().expect_code(code);
    }
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_keeps_the_due_time_that_a_host_has_taken(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId, RootlessContainers);
    let host = Host::with_clock(store);
    let entry = |version: Version, time| {
        host.clock()
            .stop_for_programs(&format!("2040-02-10T{time}Z"));
        let run = version.command(&host, "--name job").url(&host.url);
        run.args(["--cron", "0 2 * * * UTC", "true"])
    };
    let other_cron = || pid_one().into_iter().chain(host.cron());
    entry(Current, "02:00")
        .under(host.cron())
        .run()
        .expect_code(0);

    entry(Earlier, "02:01")
        .under(other_cron())
        .run()
        .expect_code(75);
    entry(Earlier, "03:00").run().expect_code(0);

    entry(Current, "04:00")
        .under(other_cron())
        .run()
        .expect_code(75);
    Earlier.command(&host, "status job").run().expect_code(0);
}
