//! Fencing tokens of a semaphore while the clock goes back. The stores choose different tokens then, so
//! each store is checked by itself.

use tasklock::config::url::TlsFiles;
use tasklock::model::{Acquire, Claim, Fence};
use tasklock::store::Location;

use super::in_own_process;
use super::world::BEGIN;
use crate::support::Scratch;
use crate::support::store::{PREFIX, SUCCEEDED, TIMEOUT, TRY, claim, location};

const SLOTS: u32 = 3;

/// Takes every slot, releases them all, and returns the fencing token of each slot.
fn use_all_slots(store: &Location) -> Vec<Fence> {
    let mut fences = Vec::new();
    let mut holders = Vec::new();
    for slot in 0..SLOTS {
        let mut client = store.open(drop);
        let claim = Claim {
            slots: SLOTS,
            ..claim("job", "a@web1")
        };

        match client.acquire(&claim, TRY, TIMEOUT).unwrap() {
            Acquire::Granted(grant) if grant.slot == slot => fences.push(grant.fence),
            reply => panic!("slot {slot} was not granted: {reply:?}"),
        }
        holders.push((client, claim));
    }

    for (mut client, claim) in holders {
        client.release(&claim, &SUCCEEDED, TIMEOUT).unwrap();
    }
    fences
}

#[test]
#[ignore = "slow"]
fn fences_grow_in_each_slot_even_if_the_clock_goes_back() {
    in_own_process(|clock, server| {
        let locks = Scratch::new();
        let local_url = format!("local:{}", locks.path().display());

        for url in [server.unix_url(), local_url] {
            let store = location(&url, &TlsFiles::default(), PREFIX);
            clock.stop_at(BEGIN);
            let before = use_all_slots(&store);

            clock.stop_at(BEGIN - 1000);
            let after = use_all_slots(&store);

            for (old, new) in before.iter().zip(&after) {
                assert!(new > old, "{url}: {after:?} followed {before:?}");
            }
        }
    });
}
