//! Rule 6: the summary of a large semaphore in Redis never decides who gets a slot.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use tasklock::model::{Acquire, Attempt, ReleaseReason};

use super::steps::semaphore_steps;
use super::world::{BEGIN, World};
use super::{in_own_process, try_random};
use crate::store::{STATE_KEY, write_record};
use crate::support::Host;
use crate::support::redis::Server;
use crate::support::store::{Client, QUEUE, SUCCEEDED, TRY};

const FIELD: &str = "slot_summary";

/// The record of a high slot gives the lock a summary, however few slots the runs use.
#[test]
#[ignore = "slow"]
fn redis_with_a_summary_has_the_same_rules_as_lock_files() {
    in_own_process(|clock, server| {
        try_random(24, &semaphore_steps(), |steps| {
            server.command(&["FLUSHALL"]);
            write_record(server, "16", r#"{"slot":16,"fence":"0","ends":0}"#);
            World::new(clock, server, &steps).run(steps);
        });
    });
}

#[derive(Clone, Debug)]
enum Step {
    /// A run with this many `--slots` makes one attempt.
    Request(u32, Attempt),
    Release(Index),
    ReleaseAll,
}

/// What happens to the summary after a step.
#[derive(Clone, Debug)]
enum Mishap {
    None,
    /// The summary has missed the step.
    Stale,
    Missing,
    /// The entries from this slot on are replaced with this text.
    WrongEntries(usize, String),
    Garbage(String),
}

fn step() -> impl Strategy<Value = Step> {
    let slots = select(vec![1, 3, 18, 20, 20, 20]);
    prop_oneof![
        20 => (slots, select(vec![TRY, QUEUE])).prop_map(|(slots, attempt)| Step::Request(slots, attempt)),
        12 => any::<Index>().prop_map(Step::Release),
        1 => Just(Step::ReleaseAll),
    ]
}

fn mishap() -> impl Strategy<Value = Mishap> {
    let entries = r"([=+!#]\.\.\.){0,22}|(\+\.\.\.){22}|([=+!#.a]{4}){0,22}";
    prop_oneof![
        3 => Just(Mishap::None),
        6 => Just(Mishap::Stale),
        1 => Just(Mishap::Missing),
        4 => (0..20_usize, entries).prop_map(|(first, text)| Mishap::WrongEntries(first, text)),
        1 => "([0-9]{1,400} ){0,3}[ -~]{0,12}".prop_map(Mishap::Garbage),
    ]
}

/// Takes `step`, and checks the reply against the `holders` of the slots.
fn take(step: Step, host: &Host, holders: &mut BTreeMap<u32, Client>) {
    match step {
        Step::Request(slots, attempt) => {
            let is_exclusive = slots == 1 || holders.values().any(|run| run.claim.slots == 1);
            let has_room = if is_exclusive {
                holders.is_empty()
            } else {
                holders.range(..slots).count() < slots as usize
            };

            let mut run = host.client("run").slots(slots);
            if let Acquire::Granted(grant) = run.request(attempt) {
                assert!(has_room && grant.slot < slots, "too many holders");
                assert!(holders.insert(grant.slot, run).is_none(), "a shared slot");
            } else {
                assert!(!has_room, "a run was turned away from a free slot");
                run.release(ReleaseReason::Skipped);
            }
        }
        Step::Release(_) if holders.is_empty() => {}
        Step::Release(index) => {
            let number = *holders.keys().nth(index.index(holders.len())).unwrap();
            holders.remove(&number).unwrap().finish(SUCCEEDED);
        }
        Step::ReleaseAll => {
            while let Some((_, mut run)) = holders.pop_first() {
                run.finish(SUCCEEDED);
            }
        }
    }
}

fn read_summary(server: &Server) -> Option<String> {
    server.text(&["HGET", STATE_KEY, FIELD])
}

fn spoil_summary(server: &Server, mishap: Mishap, before_step: Option<String>) {
    let spoiled = match mishap {
        Mishap::None => return,
        Mishap::Stale => before_step,
        Mishap::Missing => None,
        Mishap::Garbage(text) => Some(text),
        Mishap::WrongEntries(first, wrong) => {
            let summary = read_summary(server).unwrap_or_default();
            let entries = summary.rsplit(' ').next().unwrap();
            let kept = entries.get(..first * 4).unwrap_or(entries);
            Some(format!("{BEGIN} {} {kept}{wrong}", BEGIN + 1000))
        }
    };

    match spoiled {
        Some(text) => write_record(server, FIELD, &text),
        None => drop(server.command(&["HDEL", STATE_KEY, FIELD])),
    }
}

/// The clock stands still, so that a wrong summary never lapses.
#[test]
#[ignore = "slow"]
fn a_stale_damaged_or_missing_summary_causes_no_overlap_and_no_wrong_skip() {
    in_own_process(|clock, server| {
        clock.stop_at(BEGIN);
        let host = Host::with_url(&server.unix_url());

        try_random(24, &vec((step(), mishap()), 1..60), |steps| {
            server.command(&["FLUSHALL"]);
            let mut holders = BTreeMap::new();
            for _ in 0..18 {
                take(Step::Request(20, TRY), &host, &mut holders);
            }
            assert!(read_summary(server).is_some());

            for (step, mishap) in steps {
                let before_step = read_summary(server);
                take(step, &host, &mut holders);
                spoil_summary(server, mishap, before_step);

                let expires = server.number(&["PTTL", STATE_KEY]) > 0;
                assert_eq!(expires, holders.is_empty());
            }
        });
    });
}
