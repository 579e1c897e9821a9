//! The program through real failovers.

use crate::support::proxy::Proxy;
use crate::support::sentinel::{Watched, url_of};
use crate::support::{DONE, Host, Job};

#[test]
#[ignore = "slow"]
fn a_job_and_a_waiter_survive_the_loss_of_their_master() {
    let watched = Watched::start();
    let host = Host::with_url(&watched.url());

    // First the master is killed, and then its successor is replaced in a planned failover.
    for is_killed in [true, false] {
        let old = watched.master();
        let job = Job::start(host.tasklock("--name job --ttl 30s"));
        let waiter = host
            .tasklock("--name job --ttl 30s --wait 60s")
            .sh("echo $TASKLOCK_FENCE")
            .start();
        host.wait_for_waiters("job", 1);
        old.wait_for_renewal();
        watched.wait_for_copies();

        let new = if is_killed {
            old.kill();
            watched.wait_for_successor_of(old)
        } else {
            watched.fail_over()
        };

        host.tasklock("--name job --ttl 30s echo ran")
            .run()
            .expect_code(75);
        new.wait_for_renewal();

        let fence = job.fence;
        job.finish().expect_code(DONE);
        let finished = waiter.wait();
        finished.expect_code(0);
        assert!(
            finished.stdout.trim().parse::<u64>().unwrap() > fence,
            "{finished}"
        );

        if is_killed {
            watched.bring_back(old);
        }
        watched.wait_until_whole();
    }
}

#[test]
#[ignore = "slow"]
fn a_run_that_begins_while_there_is_no_master_waits_for_one() {
    let watched = Watched::start();
    watched.master().kill();

    let host = Host::with_url(&watched.url());
    let run = host.tasklock("--name job --store-timeout 10s --ttl 60s");
    run.sh("echo ran")
        .run()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
}

/// The job can still reach the old master, but its renewals count only while a majority of the
/// Sentinels confirm that master. It therefore stops (79) before its lease expires on the new
/// master.
#[test]
#[ignore = "slow"]
fn a_job_that_is_cut_off_from_its_sentinels_stops_before_the_next_run_starts() {
    let watched = Watched::start();
    // The old master is demoted after four of these periods. Until then, it still grants locks.
    for sentinel in &watched.sentinels {
        let _ = sentinel.try_command(&["SENTINEL", "DEBUG", "publish-period", "3000"]); // unknown to Redis 6
    }
    let proxies: Vec<_> = watched
        .sentinels
        .iter()
        .map(|sentinel| Proxy::start(sentinel.address()))
        .collect();
    let addresses: Vec<_> = proxies.iter().map(Proxy::address).collect();

    let host = Host::with_url(&watched.url());
    let run = |url: &str| host.tasklock("--name job --ttl 6s").url(url);
    let job = Job::start(run(&url_of(&addresses)));

    // The next run's command fails if the first command is still alive.
    let script = format!("! kill -0 {}", job.child);
    let next = run(&watched.url())
        .args(["--wait", "60s"])
        .sh(&script)
        .start();
    watched.master().wait_for_renewal();
    watched.wait_for_copies();

    for proxy in &proxies {
        proxy.refuse();
    }
    watched.fail_over();

    next.wait().expect_code(0);
    job.wait().expect_code(79);
}

/// The first attempt to release waits for half of the store timeout, which is longer than the usual time
/// limit of a release. Only the second attempt asks the Sentinels again.
#[test]
#[ignore = "slow"]
fn a_success_is_recorded_if_the_master_goes_silent_although_the_store_timeout_is_long() {
    let watched = Watched::start();
    let host = Host::with_url(&watched.url());
    let job = Job::start(host.tasklock("--name job --ttl 5m --store-timeout 14s"));
    watched.wait_for_copies();

    watched
        .master()
        .command(&["CLIENT", "PAUSE", "60000", "ALL"]);
    job.succeed();

    let history = host.tasklock("history --json job").run();
    assert_eq!(history.json()["runs"][0]["success"], true, "{history}");
}
