//! The clock of the server is set back, or a replica with an earlier clock takes over.

use std::time::Duration;

use tasklock::model::{Acquire, Claim};

use super::{KEY, at};
use crate::support::clock::Clock;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::store::{Client, FAILED, QUEUE, TTL, claim};

const HOUR: i64 = 3600;

#[test]
fn a_clock_that_is_set_back_closes_no_lock_and_changes_no_order() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().preload(clock.library()).start();
    let at = at(&server.url());
    let (mut holder, mut first, mut second) = (
        Client::new(&at, "a"),
        Client::new(&at, "b"),
        Client::new(&at, "c"),
    );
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

#[test]
fn a_lease_and_a_minimum_hold_from_the_future_block_no_run_for_long() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().preload(clock.library()).start();
    let at = at(&server.url());
    clock.shift(HOUR);
    let mut crashed = Client::new(&at, "a");
    crashed.acquire();
    let min_hold = Duration::from_secs(5);
    let mut short = Client::with(
        &at,
        Claim {
            min_hold,
            ..claim("short", "a")
        },
    );
    short.acquire();
    short.finish(FAILED);
    clock.shift(0);
    let left = Client::new(&at, "b").expect_skipped().lease_left().unwrap();
    assert!(left <= TTL, "{left:?}");
    assert!(server.number(&["PTTL", KEY]) <= TTL.as_millis() as i64);
    Client::with(&at, claim("short", "b")).acquire();
}
