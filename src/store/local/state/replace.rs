//! The rules for `--replace`. `State::replaced_by` describes the latest run that has replaced the
//! waiters. Whether a run may replace anybody is decided in `run/acquire/replace.rs`, for both stores.

use super::State;
use crate::model::{Claim, Holder, Replacement, StoreTime};

/// Whether the run in `latest` started after `started_at`.
fn is_newer(latest: &Replacement, started_at: StoreTime, now: StoreTime) -> bool {
    // Ignore a start time in the future: the clock must have been wrong.
    latest.started_at > started_at && latest.started_at <= now
}

impl State {
    /// Returns the newer run that has superseded this one with `--replace`, if any.
    pub(super) fn find_replacement(
        &self,
        claim: &Claim,
        started_at: StoreTime,
        now: StoreTime,
    ) -> Option<&Holder> {
        let latest = self.replaced_by.as_ref()?;
        if !is_newer(latest, started_at, now) || latest.holder.id == claim.holder.id {
            return None;
        }

        let pipeline = &claim.holder.step_of;
        if pipeline.is_some() && (*pipeline == latest.holder.step_of || *pipeline == latest.spares)
        {
            return None;
        }
        if let Some(own) = &claim.sequence
            && let Some(other) = &latest.sequence
            && own.is_after(other)
        {
            return None;
        }
        Some(&latest.holder)
    }

    /// Stores `replacement`, which makes earlier waiters give up. Does nothing if a newer run is
    /// already recorded.
    pub fn record_replacement(&mut self, replacement: &Replacement, now: StoreTime) {
        if let Some(latest) = &self.replaced_by
            && is_newer(latest, replacement.started_at, now)
        {
            return;
        }

        let slot_zero = self.slots.get(&0);
        let continuing = slot_zero.filter(|slot| slot.is_occupied(now) && slot.successor.is_none());
        self.replaced_by = Some(Replacement {
            spares: continuing
                .and_then(|slot| slot.pipeline())
                .filter(|&pipeline| replacement.stops.as_deref() != Some(pipeline))
                .map(str::to_owned),
            stops: None,
            ..replacement.clone()
        });
    }
}
