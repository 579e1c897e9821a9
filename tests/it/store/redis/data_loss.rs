//! Redis loses its data, or goes back to a snapshot, while a run holds the lock.

use std::thread;
use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, Loss, Refresh, Release, ReleaseReason, Skip, StoreErrorKind};

use crate::store::{LOCK_KEY, SHORT_TIMEOUT, STATE_KEY, read_record, write_record};
use crate::support::redis::Server;
use crate::support::store::{FAILED, SUCCEEDED, TRY};
use crate::support::{Host, Redis};

#[test]
fn a_success_is_recorded_even_if_the_server_has_lost_the_lock() {
    let host = Host::new(Redis);
    let mut run = host.client("run").once_key("v1");
    run.acquire();

    host.redis().command(&["FLUSHALL"]);
    run.finish(SUCCEEDED);

    let mut next = host.client("next").once_key("v1");
    assert_eq!(next.request(TRY), Acquire::Skipped(Skip::DoneForKey));
}

/// The lock stays lost even after the other run has released it (`Loss::Freed`), because the two
/// jobs have overlapped.
#[test]
fn a_holder_loses_its_lock_if_another_run_acquires_it_after_data_loss() {
    let host = Host::new(Redis);
    let [mut run, mut other] = ["run", "other"].map(|who| host.client(who));
    run.acquire();

    host.redis().command(&["FLUSHALL"]);
    other.acquire();

    let Refresh::Lost(Loss::TakenOver(held)) = run.refresh() else {
        panic!("the lock was not taken over")
    };
    assert!(other.holds(&held));

    // A repeated release gets the same reply.
    for _ in 0..2 {
        assert!(matches!(
            run.release(SUCCEEDED),
            Release::Lost(Loss::TakenOver(_))
        ));
    }

    other.finish(FAILED);
    assert_eq!(run.refresh(), Refresh::Lost(Loss::Freed));
}

/// Copies the keys of the lock, as a snapshot or a replica has them.
fn save_snapshot(server: &Server) {
    for key in [LOCK_KEY, STATE_KEY] {
        server.command(&["COPY", key, &format!("copy of {key}")]);
    }
}

fn restore_snapshot(server: &Server) {
    for key in [LOCK_KEY, STATE_KEY] {
        server.command(&["COPY", &format!("copy of {key}"), key, "REPLACE"]);
    }
}

#[test]
fn a_holder_retakes_its_lock_from_an_earlier_holder_in_a_restored_snapshot() {
    let host = Host::new(Redis);
    let [mut earlier, mut run] = ["earlier", "run"].map(|who| host.client(who));
    earlier.acquire();
    save_snapshot(host.redis());
    earlier.finish(FAILED);
    run.acquire();

    restore_snapshot(host.redis());

    assert_eq!(run.refresh(), Refresh::Retaken);
    assert!(matches!(earlier.refresh(), Refresh::Lost(_)));
    run.finish(FAILED);
}

/// A snapshot lacks the latest renewals. The test imitates that by making the recorded lease end at
/// its start, and by deleting the key that would have expired with it.
#[test]
fn a_holder_retakes_its_lock_if_a_snapshot_shows_its_lease_as_expired() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    run.acquire();

    let mut slot = read_record(host.redis(), "0");
    slot["ends"] = slot["since"].clone();
    write_record(host.redis(), "0", &slot.to_string());
    host.redis().command(&["DEL", LOCK_KEY]);

    assert_eq!(run.refresh(), Refresh::Retaken);
    run.finish(FAILED);
}

/// With `--replicas 1`, a run cancels a grant that no replica has confirmed. Restoring the snapshot
/// stands for a failover to a server that has missed both the first holder's release and that
/// grant.
#[test]
#[ignore = "slow"]
fn a_grant_that_no_replica_received_does_not_free_the_lock_after_a_failover() {
    let host = Host::new(Redis);
    let [mut holder, mut run] = ["holder", "run"].map(|who| host.client(who));
    holder.acquire();
    save_snapshot(host.redis());
    holder.finish(FAILED);

    // The server has no replica, so the grant fails.
    run.claim.replicas = 1;
    let error = run
        .store
        .acquire(&run.claim, TRY, SHORT_TIMEOUT)
        .unwrap_err();
    assert_eq!(error.kind, StoreErrorKind::NotReplicated);

    // The new master still shows the first holder, whose lock the cancellation must not free.
    restore_snapshot(host.redis());
    run.release(ReleaseReason::Cancelled);
    holder.renew();
}

/// The "writer" has no `--slots`, so it needs every slot to be free.
#[test]
fn a_retaken_slot_restores_the_number_of_slots_and_excludes_a_writer_without_it() {
    let host = Host::new(Redis);
    let [mut first, mut second] = ["first", "second"].map(|who| host.client(who).slots(2));
    first.acquire();
    second.acquire();
    first.finish(SUCCEEDED);
    host.redis().command(&["FLUSHALL"]);

    assert_eq!(second.refresh(), Refresh::Retaken);

    assert_eq!(second.status().limit, 2);
    host.redis().command(&["HDEL", STATE_KEY, "limit"]);
    // The recovery pause would keep the writer out anyway.
    host.redis().command(&["HDEL", STATE_KEY, "pause"]);
    assert!(second.holds(&host.client("writer").expect_skipped()));
    assert!(second.status().is_held());
}

/// The reader has `--slots`, and the writer doesn't. Each finds its own slot free, so it has to check the other's.
#[rstest]
fn of_a_reader_and_a_writer_only_the_later_one_retakes_its_lock(
    #[values(false, true)] is_writer_later: bool,
) {
    let host = Host::new(Redis);
    let start_and_lose_data = |is_writer: bool| {
        let mut run = host.client("writer");
        if is_writer {
            run.acquire();
        } else {
            let mut in_slot_zero = host.client("other").slots(2).holding();
            run = host.client("reader").slots(2).holding();
            in_slot_zero.finish(SUCCEEDED);
        }
        run.wait_for_clock_tick();
        host.redis().command(&["FLUSHALL"]);
        run
    };
    let mut earlier = start_and_lose_data(!is_writer_later);
    let mut later = start_and_lose_data(is_writer_later);

    assert_eq!(later.refresh(), Refresh::Retaken);

    let reply = earlier.refresh();
    assert!(matches!(reply, Refresh::Lost(_)), "{reply:?}");
}

/// Readers share the lock with `--slots`, whereas a writer has no `--slots` and excludes everyone.
/// The writer's restored record is older than the readers' grants, so the readers take their slots
/// back instead of stopping.
#[test]
#[ignore = "slow"]
fn readers_survive_a_snapshot_that_shows_an_earlier_writer() {
    let host = Host::new(Redis);
    let mut writer = host.client("writer");
    writer.acquire();
    save_snapshot(host.redis());
    writer.finish(SUCCEEDED);

    // The readers must start in a later millisecond than the writer.
    thread::sleep(Duration::from_millis(2));
    let [mut first, mut second] = ["first", "second"].map(|who| host.client(who).slots(2));
    first.acquire();
    second.acquire();

    restore_snapshot(host.redis());

    assert_eq!(second.refresh(), Refresh::Retaken);
    assert_eq!(first.refresh(), Refresh::Retaken);
}

/// Runs with the same `--step-of` form a pipeline, and `--keep` reserves the lock between them. The
/// restored snapshot knows only the first step. The second step must still keep its lock, and the
/// third must get the lock next.
#[rstest]
#[ignore = "slow"]
fn a_pipeline_survives_a_snapshot_from_before_its_current_step(
    #[values(false, true)] is_between_steps: bool,
    #[values(false, true)] renews: bool,
) {
    let host = Host::new(Redis);
    let [mut first, mut second, mut third] = ["first", "second", "third"]
        .map(|who| host.client(who).step_of("1").keep(Duration::from_hours(1)));

    // The snapshot is taken either during the first step or after it.
    first.acquire();
    if !is_between_steps {
        save_snapshot(host.redis());
    }
    first.finish(SUCCEEDED);
    if is_between_steps {
        save_snapshot(host.redis());
    }
    second.acquire();
    third.queue();

    restore_snapshot(host.redis());

    // The second step puts its record back either with a renewal, or only with its release.
    if renews {
        third.queue();
        third.queue();
        assert_eq!(second.refresh(), Refresh::Retaken);
    }
    second.finish(SUCCEEDED);
    third.wait_for_grant();
}
