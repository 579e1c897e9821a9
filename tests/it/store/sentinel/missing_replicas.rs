//! `--replicas`: a run whose grant isn't confirmed keeps trying, as in an outage. The supervisor's tests
//! cover the limits.

use std::ops::RangeInclusive;
use std::time::Instant;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::giving_back::RETURN;
use super::master_and_replica;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::sentinel::Watched;
use crate::support::{Host, Job, Redis, wait_until};

const SHORTAGE: &str = "acknowledged the lock; trying again for about ";

#[rstest]
#[case::wait(&["--wait", "1h"])]
#[case::cron(&["--cron", "0 * * * *"])]
#[case::instead_of_running_unlocked(&["--wait", "1h", "--on-unavailable", "run"])]
#[ignore = "slow"]
fn a_run_is_in_nobodys_way_until_its_replica_is_back_and_then_starts(#[case] args: &[&str]) {
    let (master, replica) = master_and_replica();
    let proxy = Proxy::start(master.address());
    let host = Host::with_url(&master.url());
    let returns = || {
        let requests = proxy.requests().into_iter().flatten();
        requests.filter(|arg| arg.contains(RETURN)).count()
    };
    replica.freeze();

    let run = host.tasklock("-q --name job --replicas 1 --store-timeout 2s");
    let run = run.args(args).url(&proxy.url());
    let run = run.sh("echo ${TASKLOCK_FENCE:+locked}").start();
    wait_until!(returns() >= 3);
    let grant = master.first_slot();
    wait_until!(returns() >= 5);

    assert_eq!(master.first_slot(), grant);
    host.tasklock("--name job true").run().expect_code(0);
    assert_eq!(run.stdout(), "");

    replica.thaw();
    run.wait()
        .expect_code(0)
        .expect_exact_stdout("locked\n")
        .expect_silent();
}

#[test]
#[ignore = "slow"]
fn after_a_failover_a_run_starts_once_the_old_master_is_a_replica() {
    let watched = Watched::start();
    let old_master = watched.master();
    old_master.kill();
    watched.wait_for_successor_of(old_master);
    let host = Host::with_url(&watched.url());
    let mut run = host
        .tasklock("--name job --replicas 2 --wait 1h echo ran")
        .start();
    run.wait_for_stderr(SHORTAGE);

    watched.bring_back(old_master);

    run.wait().expect_code(0).expect_exact_stdout("ran\n");
}

#[rstest]
#[case::without_wait("", 69, "")]
#[case::fail("--wait 3s", 69, "")]
#[case::skip("--wait 3s --on-unavailable skip", 75, "")]
#[case::run("--wait 3s --on-unavailable run", 0, "ran\n")]
#[ignore = "slow"]
fn a_run_gives_up_if_its_replica_is_still_missing_after_its_wait(
    #[case] args: &str,
    #[case] code: i32,
    #[case] output: &str,
) {
    let host = Host::new(Redis);

    let run = host.tasklock(&format!("--name job --replicas 1 {args}"));

    run.sh("echo ran")
        .run()
        .expect_code(code)
        .expect_exact_stdout(output)
        .expect_in_stderr("0 of 1 replicas of redis://")
        .expect_not_printed("reach");
    host.expect_free("job");
}

#[rstest]
#[case::stop("stop --wait 0 job")]
#[case::force("stop --force job")]
#[case::replace("--name job --replace running --wait 2s true")]
#[ignore = "slow"]
fn a_run_that_is_stopped_during_its_unconfirmed_grant_never_starts(
    #[case] stop: &str,
    #[values(("fail", 69), ("skip", 75), ("run", 69))] (on_unavailable, code): (&str, i32),
) {
    let (master, replica) = master_and_replica();
    let proxy = Proxy::start(master.address());
    let host = Host::with_url(&master.url());
    replica.freeze();
    proxy.hold_requests(RETURN);
    let run = host.tasklock("--name job --replicas 1 --wait 1h --on-unavailable");
    let run = run.arg(on_unavailable).url(&proxy.url());
    let run = run.sh("echo ran").start();
    proxy.wait_for_hold();

    host.tasklock(stop).run();
    replica.thaw();
    proxy.let_go();

    run.wait()
        .expect_code(code)
        .expect_exact_stdout("")
        .expect_in_stderr("and the run was asked to stop");
    host.expect_free("job");
}

/// A failover begins as an outage, about which the run has already told the user.
#[rstest]
#[case::forever("forever", 45_000..=60_000)]
#[case::a_short_wait("40s", 1..=40_000)]
#[case::a_long_wait("6h", 21_000_000..=21_600_000)]
#[ignore = "slow"]
fn a_run_says_for_how_long_it_will_wait_for_replicas(
    #[case] wait: &str,
    #[case] expected_ms: RangeInclusive<u64>,
) {
    // A lock without a record would get a recovery pause after the outage.
    let host = Host::with_server(Server::with().persistent().start());
    host.tasklock("--name job true").run().expect_code(0);
    host.redis().stop();
    let run = host.tasklock("--name job --replicas 1 --store-timeout 2s --log-format json --wait");
    let mut run = run.args([wait, "true"]).start();
    run.wait_for_stderr("connection refused; trying again\"");

    host.redis().start_again();
    run.wait_for_stderr(SHORTAGE);
    run.signal(Signal::SIGTERM);

    let events = run.wait().log_events();
    let limits = Vec::from_iter(events.iter().filter_map(|event| event["left_ms"].as_u64()));
    assert!(
        matches!(limits[..], [left] if expected_ms.contains(&left)),
        "{events:?}"
    );
}

#[test]
#[ignore = "slow"]
fn the_reported_wait_includes_the_wait_for_replicas() {
    let (master, replica) = master_and_replica();
    let host = Host::with_url(&master.url());
    replica.freeze();
    let run = host.tasklock("--name job --replicas 1 --wait 1h --log-format json true");
    let mut run = run.start();

    // The message comes after the store timeout.
    run.wait_for_stderr(SHORTAGE);
    let told_at = Instant::now();
    let holder = Job::start(host.tasklock("--name job"));
    replica.thaw();
    run.wait_for_stderr("held by");
    let at_least_ms = 5000 + told_at.elapsed().as_millis();
    holder.succeed();

    let finished = run.wait();
    let events = finished.expect_code(0).log_events();
    let acquired = events.iter().find(|event| event["event"] == "acquired");
    let waited_ms = acquired.unwrap()["waited_ms"].as_u64().unwrap();
    assert!(u128::from(waited_ms) >= at_least_ms, "{finished}");
}

#[test]
#[ignore = "slow"]
fn status_calls_a_run_that_waits_for_replicas_interrupted_only_once_it_has_given_up() {
    let host = Host::new(Redis);
    let expect_status = |line: &str, cause: &str| {
        host.tasklock("status job").run().expect_in_stdout(line);
        let status = host.tasklock("status job --json").run().json();
        assert_eq!(status["participants"][0]["cause"], cause, "{status}");
    };
    let run = host.tasklock("--name job --holder web1 --replicas 1 --wait 1h true");
    let mut run = run.start();

    run.wait_for_stderr(SHORTAGE);
    expect_status("started waiting for replicas: web1 (", "waiting");

    run.signal(Signal::SIGTERM);
    run.wait();
    expect_status("interrupted while waiting: web1 (", "interrupted");
}
