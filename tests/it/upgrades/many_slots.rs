//! A large semaphore that two versions share.

use std::fs;

use rstest::rstest;

use super::versions::Version::{Current, Earlier};
use crate::support::rng::Rng;
use crate::support::sentinel::Watched;
use crate::support::{Host, Job, Redis, RedisCluster, Store, wait_until};

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn both_versions_fill_40_slots_and_reuse_each_others() {
    let host = Host::new(Redis);
    let args = "--name job --slots 40";
    let versions = [Earlier, Current].into_iter().cycle().take(40);
    let mut jobs = Vec::from_iter(versions.map(|version| Job::start(version.command(&host, args))));

    jobs.remove(30).succeed();
    jobs.push(Job::start(Current.command(&host, args)));

    jobs.remove(21).succeed();
    jobs.push(Job::start(Earlier.command(&host, args)));

    let mut slots = Vec::from_iter(jobs.iter().map(|job| job.slot.unwrap()));
    slots.sort_unstable();
    assert_eq!(slots, Vec::from_iter(0..40));
    for version in [Current, Earlier] {
        let one_more = version.command(&host, args).arg("true");
        one_more.run().expect_code(75);
    }
    for job in jobs {
        job.succeed();
    }
}

/// Each job has a directory in `held` while it runs, and fails if it finds a job that it should exclude.
const READER: &str =
    "set -e; [ $TASKLOCK_SLOT -lt 40 ]; mkdir held/$TASKLOCK_SLOT; [ ! -e held/all ]
    until [ -e go ]; do sleep 0.5; done
    sleep 0.$TASKLOCK_SLOT; rmdir held/$TASKLOCK_SLOT";
const WRITER: &str = "set -e; mkdir held/all; [ \"$(ls held)\" = all ]; sleep 0.2; rmdir held/all";

fn expect_no_overlap_in_a_crowd(host: &Host) {
    let mut rng = Rng::new(1, 0);
    let mut start = |slots, script| {
        let args = format!("--name job --wait 5m --store-timeout 10s {slots}");
        let version = rng.pick(&[Earlier, Current]);
        version.command(host, &args).sh(script).start()
    };
    let held = host.work.file("held");
    fs::create_dir(&held).unwrap();

    let mut runs = Vec::from_iter((0..60).map(|_| start("--slots 40", READER)));
    wait_until!(fs::read_dir(&held).unwrap().count() == 40);
    host.wait_for_waiters("job", 20);
    host.work.write("go", "");

    for _ in 0..3 {
        runs.extend((0..45).map(|_| start("--slots 40", READER)));
        runs.extend([start("", WRITER), start("", WRITER)]);
    }
    for run in runs {
        run.wait().expect_code(0);
    }
}

#[rstest]
#[case::one_server(Some(Redis))]
#[case::cluster(Some(RedisCluster))]
#[case::sentinel(None)]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_crowd_never_has_41_holders_or_a_holder_beside_an_exclusive_run(#[case] store: Option<Store>) {
    match store {
        Some(store) => expect_no_overlap_in_a_crowd(&Host::new(store)),
        None => {
            let servers = Watched::start();
            expect_no_overlap_in_a_crowd(&Host::with_url(&servers.url()));
        }
    }
}
