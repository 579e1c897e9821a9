//! Records who requested the lock, and why their runs didn't start. Each `user@host` counts as one
//! participant.

use super::State;
use crate::model::{Claim, Participant, Skip, SkipTally, StoreTime};

impl State {
    /// Records a participant's latest request.
    pub fn record_request(&mut self, participant: Participant) {
        self.participants
            .insert(participant.who.clone(), participant);
    }

    /// Counts a skipped run. If a particular slot blocked the run, `blocker` is its number, and the
    /// skip is counted in that slot's record too.
    fn count_skip(&mut self, who: &str, blocker: Option<u32>, now: StoreTime) {
        self.skips = self.skips.saturating_add(1);
        self.skip_tally.add(&SkipTally::one(false, now));

        if let Some(slot) = blocker.and_then(|number| self.slots.get_mut(&number)) {
            slot.blocked = slot.blocked.saturating_add(1);
            slot.blocked_at = Some(now);
            slot.blocked_who = Some(who.to_owned());
        }
    }

    /// Records why a run was skipped. `skips` goes up only if the lock was unavailable, not
    /// if the run was unnecessary (for example under `--once-per`).
    pub fn record_skip(
        &mut self,
        participant: Participant,
        claim: &Claim,
        skip: &Skip,
        now: StoreTime,
    ) {
        match skip {
            Skip::MinHold { .. } => {
                let blocker = self.min_hold_for(claim, now).map(|slot| slot.slot);
                self.count_skip(&participant.who, blocker, now);
            }
            Skip::Held(_) | Skip::Paused { .. } | Skip::WaiterAhead(_) => {
                let held_by_run = skip.held().filter(|held| held.run().is_some());
                self.count_skip(&participant.who, held_by_run.map(|held| held.slot), now);
            }
            _ => self.skip_tally.add(&SkipTally::one(true, now)),
        }

        self.record_request(participant.skipped(skip));
    }
}
