//! The lock's hash slot migrates to another node.

use std::thread;
use std::time::Duration;

use redis::Value;
use rstest::rstest;
use tasklock::model::{Release, ReleaseReason, StoreErrorKind};

use crate::store::{LOCK_KEY, STATE_KEY, acquire_error, read_record};
use crate::support::cluster::{Cluster, id_of, slot_of};
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, SUCCEEDED, TRY, wait_for_wake};
use crate::support::{Host, Job, wait_for_some, wait_until};

/// Moves keys between two nodes.
#[track_caller]
fn migrate_keys(source: &Server, target: &Server, keys: &[&str]) {
    let port = target.address().port().to_string();
    let mut command = vec!["MIGRATE", "127.0.0.1", &port, "", "0", "30000"];
    command.extend(["AUTH2", "harness", "harness", "KEYS"]);
    assert_eq!(source.command(&[&command, keys].concat()), Value::Okay);
}

#[test]
#[ignore = "slow"]
fn a_lock_can_be_renewed_during_a_migration_but_acquired_only_afterwards() {
    let cluster = Cluster::start();
    let host = Host::with_url(&cluster.url());
    let source = cluster.master_of(LOCK_KEY);
    let target = cluster.other_than(LOCK_KEY);

    let mut run = host.client("run");
    let fence = run.acquire().fence;

    begin_migration(source, target);
    run.renew();

    // While the two keys are on different nodes, a renewal waits for the second key.
    migrate_keys(source, target, &[LOCK_KEY]);
    thread::scope(|scope| {
        let refresh = scope.spawn(|| run.renew());
        migrate_keys(source, target, &[STATE_KEY]);
        refresh.join().unwrap();
    });
    run.renew();

    // Acquiring fails with a transient error. On a busy machine, an attempt may time out instead.
    wait_until!({
        let error = acquire_error(&host.url);
        assert!(error.is_transient(), "{error}");
        error.kind == StoreErrorKind::Moving
    });

    // A request that is under way when the migration finishes gets its proper reply.
    thread::scope(|scope| {
        let refused = scope.spawn(|| host.client("other").expect_skipped());
        finish_migration(&cluster, source, target);
        assert!(run.holds(&refused.join().unwrap()));
    });

    assert_eq!(run.status().slots[0].fence, fence);
    let mut waiter = host.client("waiter");
    waiter.queue();
    run.finish(FAILED);
    wait_for_wake(&*waiter.store);
    waiter.wait_for_grant();
}

#[track_caller]
fn finish_migration(cluster: &Cluster, source: &Server, target: &Server) {
    let slot = slot_of(source, LOCK_KEY).to_string();
    for node in [target, source].into_iter().chain(cluster.masters()) {
        node.command(&["CLUSTER", "SETSLOT", &slot, "NODE", &id_of(target)]);
    }
}

/// Marks the lock's hash slot as migrating, without moving any key yet.
#[track_caller]
fn begin_migration(source: &Server, target: &Server) {
    let slot = slot_of(source, LOCK_KEY).to_string();
    target.command(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &id_of(source)]);
    source.command(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &id_of(target)]);
}

#[track_caller]
fn cancel_migration(source: &Server, target: &Server) {
    let slot = slot_of(source, LOCK_KEY).to_string();
    for node in [target, source] {
        node.command(&["CLUSTER", "SETSLOT", &slot, "STABLE"]);
    }
}

/// Repeats a release until it gets a reply, as the program does.
#[track_caller]
fn release_patiently(run: &mut Client, reason: &ReleaseReason) -> Release {
    let timeout = Duration::from_secs(4);
    wait_for_some!(run.store.release(&run.claim, reason, timeout).ok())
}

#[test]
#[ignore = "slow"]
fn a_lock_can_be_released_during_a_migration() {
    let cluster = Cluster::start();
    let source = cluster.master_of(LOCK_KEY);
    let target = cluster.other_than(LOCK_KEY);
    let hosts = [cluster.url(), source.url()].map(|url| Host::with_url(&url));
    let mut runs = hosts.each_ref().map(|host| host.client("holder").slots(2));
    for run in &mut runs {
        run.acquire();
    }

    begin_migration(source, target);
    for mut run in runs {
        assert!(!matches!(
            release_patiently(&mut run, &FAILED),
            Release::Lost(_)
        ));
    }

    assert_eq!(
        source.text(&["HGET", STATE_KEY, "runs"]).as_deref(),
        Some("2")
    );

    // Once the migration is cancelled, the whole lock is free.
    cancel_migration(source, target);
    hosts[0].client("next").acquire();
}

/// A release during a migration can't read the queue, and a run that arrives then can't even join it.
#[rstest]
#[ignore = "slow"]
fn an_alert_during_a_migration_never_denies_a_retry_that_follows(
    #[values(true, false)] is_waiter_queued: bool,
) {
    let cluster = Cluster::start();
    let host = Host::with_url(&cluster.url());
    let source = cluster.master_of(LOCK_KEY);
    let run = || host.tasklock("--name job --once-key k --wait 1h");
    let hook = "echo $TASKLOCK_RETRY >retry; echo $TASKLOCK_MESSAGE >message";
    let holder = Job::start(run().args(["--notify", hook]));
    let queued = is_waiter_queued.then(|| run().sh("echo retried").start_waiting());

    begin_migration(source, cluster.other_than(LOCK_KEY));
    let waiter = queued.unwrap_or_else(|| run().sh("echo retried").start());
    holder.exit_with(3).expect_code(3);
    cancel_migration(source, cluster.other_than(LOCK_KEY));

    waiter.wait().expect_exact_stdout("retried\n");
    assert_eq!(host.work.read("retry"), "\n");
    let message = host.work.read("message");
    assert!(
        message.contains("exit 3") && !message.contains("retry"),
        "{message}"
    );
}

#[test]
#[ignore = "slow"]
fn a_release_during_a_migration_still_knows_that_the_attempts_are_used_up() {
    let cluster = Cluster::start();
    let host = Host::with_url(&cluster.url());
    let run = || {
        host.client("run")
            .once_per(Duration::from_hours(36_500 * 24))
    };
    run().run_job(FAILED);
    let mut last = run().holding();

    begin_migration(cluster.master_of(LOCK_KEY), cluster.other_than(LOCK_KEY));

    assert_eq!(
        release_patiently(&mut last, &FAILED),
        Release::OutOfAttempts(2)
    );
}

/// A release during a migration can't write the marker that identifies its repeat.
#[test]
#[ignore = "slow"]
fn a_release_during_a_migration_can_be_repeated() {
    let cluster = Cluster::start();
    let host = Host::with_url(&cluster.url());
    let source = cluster.master_of(LOCK_KEY);
    let target = cluster.other_than(LOCK_KEY);
    let mut runs = ["first", "second"].map(|who| host.client(who).slots(2).holding());
    let release = |run: &mut Client| release_patiently(run, &SUCCEEDED);

    begin_migration(source, target);
    assert_eq!(
        runs.each_mut().map(release),
        [Release::Released, Release::Released]
    );

    // Slot 0 needs the lock key, which is gone, so its repeat only gets through after the migration.
    assert_eq!(release(&mut runs[1]), Release::Released);
    migrate_keys(source, target, &[STATE_KEY]);
    finish_migration(&cluster, source, target);
    assert_eq!(release(&mut runs[0]), Release::Released);

    assert_eq!(runs[0].history().len(), 2);
}

/// No lock is granted during a migration, so this one begins while the run is waiting for its replicas.
#[rstest]
#[ignore = "slow"]
fn an_unconfirmed_grant_can_be_given_back_during_a_migration(#[values(0, 1)] slot: u32) {
    let cluster = Cluster::start();
    let host = Host::with_url(&cluster.url());
    let source = cluster.master_of(LOCK_KEY);
    let other = (slot == 1).then(|| host.client("other").slots(2).holding());
    let mut run = host.client("run").slots(2);
    run.claim.replicas = 2;

    thread::scope(|scope| {
        let attempt = scope.spawn(|| run.store.acquire(&run.claim, TRY, Duration::from_secs(12)));
        wait_until!(source.number(&["HEXISTS", STATE_KEY, &slot.to_string()]) == 1);

        // This deletes the lock key, which the return of slot 1 has to do without.
        if let Some(mut other) = other {
            other.finish(FAILED);
        }
        begin_migration(source, cluster.other_than(LOCK_KEY));
        assert_ne!(read_record(source, &slot.to_string())["ends"], 0);

        let error = attempt.join().unwrap().unwrap_err();
        assert_eq!(error.kind, StoreErrorKind::NotReplicated, "{error}");
    });

    assert_eq!(read_record(source, &slot.to_string())["ends"], 0);
}

/// During a migration, Redis refuses a script if only some of its keys are on the node. The lock
/// key exists only while slot 0 is held, so the holder of slot 1 has to renew without that key.
#[test]
#[ignore = "slow"]
fn the_second_slot_of_a_semaphore_can_be_renewed_during_a_migration() {
    let cluster = Cluster::start();
    let host = Host::with_url(&cluster.url());
    let source = cluster.master_of(LOCK_KEY);
    let target = cluster.other_than(LOCK_KEY);
    let [mut first, mut second] = ["first", "second"].map(|who| host.client(who).slots(2));
    first.acquire();
    assert_eq!(second.acquire().slot, 1);
    first.finish(FAILED);

    begin_migration(source, target);
    second.renew();
    migrate_keys(source, target, &[STATE_KEY]);
    second.renew();
}

/// A holder hears of stop requests through a Pub/Sub subscription, which has to follow the lock to
/// its new node.
#[rstest]
#[case::plain(0)]
#[case::after_checking_the_masters_for_lack_of_a_replica(2)]
#[ignore = "slow"]
fn a_stop_request_wakes_a_holder_that_renewed_while_its_lock_moved(#[case] replicas: u32) {
    let cluster = Cluster::start();
    let host = Host::with_url(&cluster.url());
    let source = cluster.master_of(LOCK_KEY);
    let target = cluster.other_than(LOCK_KEY);
    let mut holder = host.client("holder");
    holder.acquire();

    // Only the first renewal waits long for a missing replica, which leaves it no time to subscribe.
    holder.claim.replicas = replicas;
    holder.renew();

    begin_migration(source, target);
    migrate_keys(source, target, &[LOCK_KEY, STATE_KEY]);
    holder.renew();
    finish_migration(&cluster, source, target);
    assert_ne!(target.subscriber_count(), 0);

    host.client("other").request_stop();
    wait_for_wake(&*holder.store);
}
