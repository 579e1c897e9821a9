//! `tasklock acquire`, `refresh`, `release` and `check`: a lock that is held by its token, while
//! each request comes from another process.

use std::time::Duration;

use tasklock::model::{Acquire, Holder, Loss, Refresh, Release, ReleaseReason, RunOutcome, Token};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, TRY, TTL};

promises_of_redis! {
    a_late_cancellation_does_not_free_the_lock_of_the_next_run
    a_late_request_is_refused_after_a_repeated_acquire_has_given_up
    a_token_finds_its_slot
    a_token_that_holds_nothing_learns_why
    a_longer_ttl_lasts_longer
    a_stop_request_ends_the_refreshes
    a_token_cannot_turn_one_slot_into_the_whole_lock
}

const RELEASED: ReleaseReason = ReleaseReason::ran(RunOutcome::Released, Duration::ZERO);

/// Acquires the lock as a process that ends at once.
#[track_caller]
fn acquire(at: &Location, who: &str, ttl: Duration) -> Token {
    let mut run = Client::new(at, who);
    run.claim.ttl = Some(ttl);
    run.acquire();
    run.claim.token
}

/// A process that knows only the token.
fn with_token(at: &Location, token: &Token) -> Client {
    let mut run = Client::new(at, "another process");
    run.claim.token = token.clone();
    run
}

fn a_late_cancellation_does_not_free_the_lock_of_the_next_run(at: &Location) {
    let token = Token::random().unwrap();
    let (mut first, mut second) = (with_token(at, &token), with_token(at, &token));
    first.release(ReleaseReason::Cancelled);
    assert_eq!(first.request(TRY), Acquire::Refused);
    second.acquire();
    first.release(ReleaseReason::Cancelled);
    second.renew();
    second.finish(RELEASED);
}

fn a_late_request_is_refused_after_a_repeated_acquire_has_given_up(at: &Location) {
    let token = acquire(at, "a", TTL);

    for was_granted in [true, false] {
        let mut repeat = with_token(at, &token);
        if was_granted {
            repeat.acquire();
        }
        repeat.release(ReleaseReason::Cancelled);

        assert_eq!(repeat.request(TRY), Acquire::Refused);
        with_token(at, &token).renew();
    }
}

fn a_token_finds_its_slot(at: &Location) {
    let tokens = ["a", "b"].map(|who| {
        let mut run = Client::new(at, who);
        run.claim.slots = 2;
        run.acquire();
        run.claim.token
    });
    assert_eq!(
        with_token(at, &tokens[0]).release(RELEASED),
        Release::Released
    );
    with_token(at, &tokens[1]).renew();
    let status = with_token(at, &tokens[1]).status();
    assert_eq!(status.slot_of(&tokens[1]).map(|slot| slot.slot), Some(1));
    assert_eq!(
        with_token(at, &tokens[1]).release(RELEASED),
        Release::Released
    );
}

fn a_token_that_holds_nothing_learns_why(at: &Location) {
    let token = Token::random().unwrap();
    assert_eq!(with_token(at, &token).refresh(), Refresh::Lost(Loss::Freed));
    let mut holder = Client::new(at, "a");
    holder.acquire();
    match with_token(at, &token).refresh() {
        Refresh::Lost(Loss::TakenOver(held)) => assert!(holder.holds(&held)),
        other => panic!("{other:?}"),
    }
    holder.force_unlock();
    let lost = Release::Lost(Loss::Freed);
    assert_eq!(with_token(at, &holder.claim.token).release(RELEASED), lost);
}

fn a_longer_ttl_lasts_longer(at: &Location) {
    const SHORT: Duration = Duration::from_secs(10);
    let token = acquire(at, "a", SHORT);
    let mut other = Client::new(at, "b");
    for is_repeated in [false, true] {
        let mut run = with_token(at, &token);
        if is_repeated {
            run.acquire();
        } else {
            run.renew();
        }
        let left = other.expect_skipped().lease_left().unwrap();
        assert!(left > SHORT && left <= TTL, "{left:?}");
        run.claim.ttl = Some(SHORT);
        run.renew();
    }
}

fn a_stop_request_ends_the_refreshes(at: &Location) {
    let token = acquire(at, "a", TTL);
    with_token(at, &token).request_stop();
    with_token(at, &token).expect_skipped();
    let mut longer = with_token(at, &token);
    longer.claim.ttl = Some(TTL * 3);
    assert_eq!(
        longer.refresh(),
        Refresh::StopRequested(Holder::user("root@adm".to_owned()))
    );
    assert!(Client::new(at, "b").expect_skipped().lease_left().unwrap() <= TTL);
    assert_eq!(longer.release(FAILED), Release::Released);
}

fn a_token_cannot_turn_one_slot_into_the_whole_lock(at: &Location) {
    let readers = ["a", "b"].map(|who| {
        let mut run = Client::new(at, who);
        run.claim.slots = 2;
        run.acquire();
        run
    });

    for reader in readers {
        with_token(at, &reader.claim.token).expect_skipped();
    }
}
