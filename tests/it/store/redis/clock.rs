//! The clock of the server is set back, or a replica with an earlier clock takes over.

use std::time::Duration;

use tasklock::model::{Acquire, Skip};

use crate::store::{LOCK_KEY, STATE_KEY, read_record, write_record};
use crate::support::clock::Clock;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::store::{FAILED, QUEUE, SUCCEEDED, TRY, TTL};
use crate::support::{Host, Redis};

const HOUR: i64 = 3600;

/// The queue is ordered by arrival time on the server's clock. That clock is an hour ahead when
/// `first` arrives and correct when `second` arrives, so `second` seems to be earlier.
#[test]
#[ignore = "slow"]
fn setting_the_clock_back_neither_blocks_the_lock_nor_reorders_the_queue() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().preload(clock.library()).start();
    let host = Host::with_url(&server.url());
    let [mut holder, mut first, mut second] =
        ["holder", "first", "second"].map(|who| host.client(who));

    clock.shift(HOUR);
    holder.acquire();
    first.queue();

    clock.shift(0);
    assert_eq!(second.queue().position, Some(2));

    holder.renew();
    holder.finish(FAILED);
    assert!(!matches!(second.request(QUEUE), Acquire::Granted(_)));
    first.wait_for_grant();
    first.finish(FAILED);
    second.wait_for_grant();
}

/// Both are recorded while the server's clock is an hour ahead. Once the clock is correct, they
/// would last an hour too long, so the lease is cut to one TTL and the minimum hold no longer
/// applies.
#[test]
#[ignore = "slow"]
fn a_lease_and_a_minimum_hold_from_the_future_block_no_run_for_long() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().preload(clock.library()).start();
    let host = Host::with_url(&server.url());

    clock.shift(HOUR);
    let mut crashed = host.client("crashed");
    crashed.acquire();
    let mut short = host
        .client("run")
        .lock("short")
        .min_hold(Duration::from_secs(5));
    short.acquire();
    short.finish(FAILED);

    clock.shift(0);

    let lease_left = host.client("other").expect_skipped().lease_left().unwrap();
    assert!(lease_left <= TTL, "{lease_left:?}");
    assert!(server.number(&["PTTL", LOCK_KEY]) <= TTL.as_millis() as i64);
    host.client("run").lock("short").acquire();
}

#[test]
fn a_success_or_attempt_in_the_far_future_does_not_count_for_once_per() {
    let host = Host::new(Redis);

    // These records were written while the clock was far ahead.
    for once in [r#"{"succeeded":9e13}"#, r#"{"first":9e13,"attempts":2}"#] {
        write_record(host.redis(), "once", once);
        let hourly = || host.client("run").once_per(Duration::from_secs(3600));

        let mut run = hourly();
        run.acquire();
        run.finish(SUCCEEDED);

        assert!(
            matches!(
                hourly().request(TRY),
                Acquire::Skipped(Skip::DoneInPeriod(None))
            ),
            "the period is done"
        );
    }
}

#[test]
fn a_clock_that_is_set_back_during_a_run_breaks_no_record() {
    let host = Host::new(Redis);
    let mut run = host.client("run").once_per(Duration::from_secs(3600));
    run.acquire();

    // Moving the run's start a minute ahead has the same effect as setting the clock back.
    let mut slot = read_record(host.redis(), "0");
    let since = slot["since"].as_u64().unwrap() + 60_000;
    slot["since"] = since.into();
    write_record(host.redis(), "0", &slot.to_string());

    run.finish(SUCCEEDED);

    let run = &run.history()[0];
    assert!(
        run.started.as_millis() < since && run.duration_ms == Some(0),
        "{run:?}"
    );

    // A success that is only a minute ahead still counts.
    host.redis().command(&[
        "HSET",
        STATE_KEY,
        "once",
        &format!(r#"{{"succeeded":{since}}}"#),
    ]);
    let mut next = host.client("next").once_per(Duration::from_secs(3600));
    assert_eq!(
        next.request(TRY),
        Acquire::Skipped(Skip::DoneInPeriod(None))
    );
}
