//! A lock's records in Redis expire unless a run holds or awaits the lock. Lock files are deleted by age instead.

use tasklock::model::{Acquire, Holder, Participant, Refresh, ReleaseReason, StoreTime};

use crate::store::SHORT_TIMEOUT;
use crate::support::store::{FAILED, QUEUE, TIMEOUT, TRY, name};
use crate::support::{Host, Redis, wait_until};

fn records_will_expire(host: &Host) -> bool {
    let ttl = host.redis().number(&["TTL", "{task_lock:job}:state"]);
    assert_ne!(ttl, -2, "the key doesn't exist");
    ttl > 0
}

/// The Redis key with an unused lock's records has an expiry, so that abandoned locks don't pile up.
/// Here, a run that has already released the lock sends more requests, which have no effect.
#[test]
fn requests_that_change_nothing_leave_the_expiry_in_place() {
    let host = Host::new(Redis);
    let mut finished = host.client("a");
    finished.run_job(FAILED);

    assert_eq!(finished.request(TRY), Acquire::Refused);
    assert!(records_will_expire(&host));

    assert!(matches!(finished.refresh(), Refresh::Lost(_)));
    assert!(records_will_expire(&host));

    finished.request_stop();
    assert!(records_will_expire(&host));
}

/// The frozen server runs the script (`EVALSHA`) after the run's timeout, and mustn't make the Redis key
/// with the lock's records permanent. The skip tells the run the server's time, which a timeout needs.
#[test]
#[ignore = "slow"]
fn a_request_that_arrives_after_its_timeout_leaves_the_expiry_in_place() {
    let host = Host::new(Redis);
    let mut holder = host.client("holder").holding();
    let mut late = host.client("late");
    late.expect_skipped();
    holder.finish(FAILED);

    let monitor = host.redis().monitor();
    host.redis().freeze();
    let reply = late.store.acquire(&late.claim, QUEUE, SHORT_TIMEOUT);
    host.redis().thaw();
    wait_until!(monitor.names().contains(&"EVALSHA".to_owned()));

    assert!(reply.is_err());
    assert!(records_will_expire(&host));
}

/// The holder is another program, which wouldn't restore the records' expiry when it releases the lock.
#[test]
fn the_records_of_a_plain_set_nx_lock_expire_once_no_run_waits_for_it() {
    let host = Host::new(Redis);
    host.redis().command(&["SET", "task_lock:job", "1"]);

    let mut waiter = host.client("waiter").waiting();
    assert!(!records_will_expire(&host));

    waiter.release(ReleaseReason::Skipped);
    assert!(records_will_expire(&host));
}

/// `tasklock forget --host` marks a participant (a `user@host`) as retired. If that creates the Redis
/// key with the lock's records, the key needs an expiry like that of any unused lock.
#[test]
fn retiring_a_participant_of_an_unknown_lock_leaves_no_permanent_key() {
    let host = Host::new(Redis);
    let mut client = host.client("admin");
    let participant = Participant::new(&Holder::user("a".to_owned()), StoreTime::from_millis(1));

    let admin = client.store.admin();
    admin.retire(&name("job"), &participant, TIMEOUT).unwrap();

    assert!(records_will_expire(&host));
}

/// The Redis key with a lock's records, such as its history, has an expiry only while no slot is held.
#[test]
fn the_records_expire_only_once_the_last_slot_is_freed_by_force() {
    let host = Host::new(Redis);
    let _holders = ["a", "b"].map(|who| host.client(who).slots(2).holding());
    let mut client = host.client("admin");
    let slots = client.status().slots;
    let (first, last) = slots.split_at(1);
    let admin = client.store.admin();

    admin.force_unlock(&name("job"), first, TIMEOUT).unwrap();
    assert!(!records_will_expire(&host));

    admin.force_unlock(&name("job"), last, TIMEOUT).unwrap();
    assert!(records_will_expire(&host));
}

/// An unused lock's records normally expire. The highest `--sequence` number has to stay, because an
/// older build could otherwise run again.
#[test]
fn the_records_of_a_lock_with_a_sequence_never_expire() {
    let host = Host::new(Redis);

    host.client("a").sequence("5").run_job(FAILED);
    assert!(!records_will_expire(&host));

    host.client("without a sequence").run_job(FAILED);
    assert!(!records_will_expire(&host));
}
