//! A semaphore with more than 16 slots follows the rules in `slots.rs`, although Redis reads only a few of
//! its slots for most requests.

use rstest::rstest;
use tasklock::model::{Acquire, Skip};

use super::{HOUR, SHORT_TTL};
use crate::support::store::{Client, QUEUE, SUCCEEDED, TIMEOUT, wait_for_wake};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store, wait_until};

const SLOTS: u32 = 24;

fn reader(host: &Host) -> Client {
    host.client("reader").slots(SLOTS).ttl(HOUR)
}

fn fill(host: &Host, count: u32) -> Vec<Client> {
    (0..count).map(|_| reader(host).holding()).collect()
}

#[rstest]
fn the_lowest_free_slot_is_taken_until_the_lock_is_full(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holders = fill(&host, SLOTS);
    reader(&host).expect_skipped();

    for number in [23, 0, 18] {
        holders[number].finish(SUCCEEDED);
    }

    host.client("writer").expect_skipped();
    let mut next = [(); 3].map(|()| reader(&host));
    assert_eq!(next.each_mut().map(|run| run.acquire().slot), [0, 18, 23]);
    reader(&host).expect_skipped();
}

#[rstest]
fn a_repeated_request_keeps_its_slot(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holders = fill(&host, 20);
    let mut run = reader(&host);
    let grant = run.acquire();

    holders[3].finish(SUCCEEDED);

    assert_eq!(run.acquire(), grant);
}

#[rstest]
fn a_crash_is_found_by_a_run_that_takes_another_slot(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holders = fill(&host, 20);
    reader(&host).ttl(SHORT_TTL).holding().crash();
    holders[3].finish(SUCCEEDED);
    holders[4].finish(SUCCEEDED);
    wait_until!(holders[0].status().held().count() == 18);

    let grant = reader(&host).acquire();

    assert_eq!((grant.slot, grant.after_crash.unwrap().slot), (3, 20));
}

#[rstest]
#[ignore = "slow"]
fn waiters_take_the_freed_slots_in_order(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holders = fill(&host, SLOTS);
    let [mut first, mut second] = [(); 2].map(|()| reader(&host).waiting());

    holders[20].finish(SUCCEEDED);
    second.expect_still_waiting();
    holders[17].finish(SUCCEEDED);

    assert_eq!(first.wait_for_grant().slot, 17);
    wait_for_wake(&*second.store);
    assert_eq!(second.wait_for_grant().slot, 20);
}

#[rstest]
fn only_a_nested_reader_goes_before_a_waiting_writer(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holders = fill(&host, 20);
    let mut writer = host.client("writer").waiting();

    let writer_ahead = Some(Skip::WaiterAhead(writer.claim.holder.clone()));
    wait_until!({
        writer.expect_still_waiting();
        reader(&host).skip_reason() == writer_ahead
    });

    let reply = reader(&host).nested_in(&holders[18]).request(QUEUE);
    assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");
}

#[rstest]
fn the_holders_are_listed_without_the_finished_runs(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut runs = fill(&host, 20);
    for run in &mut runs[..18] {
        run.finish(SUCCEEDED);
    }

    let mut user = host.client("user");
    let holders = user.store.admin().holders(&user.claim.name, TIMEOUT);

    let expected = [18, 19].map(|number| (number, runs[number as usize].claim.holder.clone()));
    assert_eq!(holders.unwrap(), expected.into());
}
