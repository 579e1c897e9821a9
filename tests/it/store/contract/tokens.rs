//! `tasklock acquire`, `refresh` and `release`: separate processes hold one lock by sharing a token.

use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, Holder, Loss, Refresh, Release, ReleaseReason, RunOutcome, Token};

use super::{HOUR, MINUTE};
use crate::support::store::{FAILED, TRY};
use crate::support::{Host, Redis, RedisCluster, Store};

/// What `tasklock release` reports.
const RELEASED: ReleaseReason = ReleaseReason::ran(RunOutcome::Released, Duration::ZERO);

/// A script may retry `tasklock acquire` with the same `--token`. The network may then deliver the
/// first call's cancellation again, after the second call has got the lock.
#[rstest]
fn a_late_cancellation_does_not_free_the_lock_of_the_next_run_with_that_token(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let token = Token::random().unwrap();
    let mut cancelled = host.client("script").token(&token);
    cancelled.release(ReleaseReason::Cancelled);
    assert_eq!(cancelled.request(TRY), Acquire::Refused);
    let mut next = host.client("script").token(&token).holding();

    cancelled.release(ReleaseReason::Cancelled);

    next.renew();
    next.finish(RELEASED);
}

/// A script that holds the lock calls `tasklock acquire` again with its token, and that call is
/// interrupted. Only the second call is cancelled, whether or not its request had reached Redis.
#[rstest]
fn cancelling_a_repeated_acquire_refuses_its_late_request_but_keeps_the_lock(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let token = host.client("script").holding().claim.token;

    for was_granted in [true, false] {
        let mut repeated = host.client("acquire").token(&token);
        if was_granted {
            repeated.acquire();
        }
        repeated.release(ReleaseReason::Cancelled);

        assert_eq!(repeated.request(TRY), Acquire::Refused);
        host.client("refresh").token(&token).renew();
    }
}

/// `tasklock refresh` and `tasklock release` are separate processes that know the token from
/// `tasklock acquire`, but not the slot.
#[rstest]
fn a_token_is_enough_to_renew_and_release_the_right_slot(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let first = host.client("a").slots(2).holding().claim.token;
    let second = host.client("b").slots(2).holding().claim.token;
    let process_with = |token| host.client("another process").token(token);

    assert_eq!(process_with(&first).release(RELEASED), Release::Released);

    process_with(&second).renew();
    let status = process_with(&second).status();
    assert_eq!(status.slot_of(&second).unwrap().slot, 1);
    assert_eq!(process_with(&second).release(RELEASED), Release::Released);
}

/// A token identifies a holder to `tasklock refresh` and `tasklock release`.
#[rstest]
fn a_token_that_holds_nothing_learns_whether_the_lock_is_free_or_taken(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let unknown = Token::random().unwrap();

    let reply = host.client("refresh").token(&unknown).refresh();
    assert_eq!(reply, Refresh::Lost(Loss::Freed));

    let holder = host.client("holder").holding();
    let reply = host.client("refresh").token(&unknown).refresh();
    assert!(
        matches!(reply, Refresh::Lost(Loss::TakenOver(ref slot)) if holder.holds(slot)),
        "{reply:?}"
    );

    host.client("admin").force_unlock();
    let reply = host
        .client("release")
        .token(&holder.claim.token)
        .release(RELEASED);
    assert_eq!(reply, Release::Lost(Loss::Freed));
}

/// Any process that has the holder's token can lengthen or shorten the lease.
#[rstest]
fn a_refresh_or_a_repeated_acquire_sets_a_new_ttl(#[values(Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let token = host.client("script").ttl(MINUTE).holding().claim.token;
    let with_ttl = |ttl| host.client("another process").token(&token).ttl(ttl);
    let lease_left = || host.client("other").expect_skipped().lease_left().unwrap();

    with_ttl(HOUR).renew();
    assert!((2 * MINUTE..=HOUR).contains(&lease_left()));

    with_ttl(MINUTE).renew();
    assert!(lease_left() <= MINUTE);

    with_ttl(HOUR).acquire();
    assert!((2 * MINUTE..=HOUR).contains(&lease_left()));
}

/// A script that holds the lock through the token from `tasklock acquire` might ignore `tasklock stop`.
/// Its lease can't be extended, so the lock becomes free regardless.
#[rstest]
fn after_a_stop_request_a_token_can_release_its_lock_but_not_extend_it(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let token = host.client("script").ttl(MINUTE).holding().claim.token;

    host.client("root@adm").request_stop();

    host.client("acquire").token(&token).expect_skipped();
    let mut extending = host.client("refresh").token(&token).ttl(3 * MINUTE);
    let admin = Holder::user("root@adm".to_owned());
    assert_eq!(extending.refresh(), Refresh::StopRequested(admin));
    assert!(host.client("other").expect_skipped().lease_left().unwrap() <= MINUTE);
    assert_eq!(extending.release(FAILED), Release::Released);
}

/// Repeating a request with a holder's token normally succeeds. But a request without `--slots` is for
/// the whole lock, and each of these tokens holds only one slot.
#[rstest]
fn a_token_cannot_turn_one_slot_into_the_whole_lock(#[values(Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let readers = ["a", "b"].map(|who| host.client(who).slots(2).holding());

    for reader in readers {
        let mut without_slots = host.client("writer").token(&reader.claim.token);
        without_slots.expect_skipped();
    }
}
