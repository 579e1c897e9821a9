//! The clock of the server is set back, or a replica with an earlier clock takes over.

use std::time::Duration;

use tasklock::model::Acquire;

use crate::store::LOCK_KEY;
use crate::support::Host;
use crate::support::clock::Clock;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::store::{FAILED, QUEUE, TTL};

const HOUR: i64 = 3600;

#[test]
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

#[test]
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
