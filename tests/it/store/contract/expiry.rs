//! The records of a lock in Redis expire, except while a run holds the lock. Lock files have no
//! counterpart, because their age decides when they are deleted.

use tasklock::config::url::TlsFiles;
use tasklock::model::{Acquire, Holder, Participant, Refresh};
use tasklock::store::Location;

use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, PREFIX, QUEUE, TIMEOUT, TRY, location};
use crate::support::wait_until;

fn start() -> (Server, Location) {
    let server = Server::start();
    let at = location(&server.url(), &TlsFiles::default(), PREFIX);
    (server, at)
}

fn records_expire(server: &Server) -> bool {
    server.number(&["TTL", "{task_lock:job}:state"]) > 0
}

#[test]
fn requests_that_get_nothing_leave_the_expiry_in_place() {
    let (server, at) = start();
    let mut run = Client::new(&at, "a");
    run.acquire();
    run.finish(FAILED);

    assert_eq!(run.request(TRY), Acquire::Refused);
    assert!(records_expire(&server), "after a released token");

    assert!(matches!(run.refresh(), Refresh::Lost(_)));
    assert!(records_expire(&server), "after a refresh of a lost lock");

    run.request_stop();
    assert!(records_expire(&server), "after a stop request");
}

#[test]
fn a_request_that_arrives_too_late_leaves_the_expiry_in_place() {
    let (server, at) = start();
    let [mut holder, mut waiter] = ["a", "b"].map(|who| Client::new(&at, who));
    holder.acquire();
    waiter.queue();
    holder.finish(FAILED);

    let monitor = server.monitor();
    server.freeze();
    let late = waiter.store.acquire(&waiter.claim, QUEUE, TIMEOUT / 300);
    server.thaw();
    wait_until!(monitor.names().contains(&"EVALSHA".to_owned()));

    assert!(late.is_err());
    assert!(records_expire(&server));
}

#[test]
fn the_records_expire_while_runs_wait_for_another_program() {
    let (server, at) = start();
    server.command(&["SET", "task_lock:job", "1"]);

    let mut waiter = Client::new(&at, "a");
    for _ in 0..2 {
        waiter.queue();
        assert!(records_expire(&server));
    }
}

#[test]
fn retiring_a_participant_of_an_unknown_lock_leaves_no_key_for_good() {
    let (server, at) = start();
    let mut run = Client::new(&at, "a");
    let participant = Participant::new(&Holder::user("a".to_owned()), 1);

    let admin = run.store.admin();
    admin
        .retire(&run.claim.name, &participant, TIMEOUT)
        .unwrap();

    assert!(records_expire(&server));
}

#[test]
fn the_records_expire_only_once_the_last_slot_is_freed_by_force() {
    let (server, at) = start();
    let mut runs = ["a", "b"].map(|who| Client::new(&at, who));
    for run in &mut runs {
        run.claim.slots = 2;
        run.acquire();
    }
    let [run, _] = &mut runs;
    let slots = run.status().slots;

    for (slot, is_last) in slots.chunks(1).zip([false, true]) {
        let admin = run.store.admin();
        admin.force_unlock(&run.claim.name, slot, TIMEOUT).unwrap();
        assert_eq!(records_expire(&server), is_last);
    }
}

#[test]
fn the_records_of_a_lock_with_a_sequence_never_expire() {
    let (server, at) = start();
    for sequence in [Some("5".parse().unwrap()), None] {
        let mut run = Client::new(&at, "a");
        run.claim.sequence = sequence;
        run.acquire();
        run.finish(FAILED);
        assert!(!records_expire(&server));
    }
}
