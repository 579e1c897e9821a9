//! The rules for `--step-of`.
//!
//! `State::steps` maps each unfinished pipeline to the fencing token of its latest step. Steps
//! always use slot 0, so a different token in that slot means that another run has held the lock
//! since.

use std::collections::BTreeMap;
use std::time::Duration;

use super::State;
use crate::model::limits::PIPELINES_MAX;
use crate::model::{Claim, Fence, Holder, Slot, SlotState, StoreTime};
use crate::text::duration::millis;

/// Sets the fencing token of `pipeline`. If there are too many pipelines, the oldest is dropped.
fn record_pipeline(pipelines: &mut BTreeMap<String, Fence>, pipeline: &str, fence: Fence) {
    pipelines.insert(pipeline.to_owned(), fence);

    if pipelines.len() > PIPELINES_MAX
        && let Some((oldest, _)) = pipelines.iter().min_by_key(|(_, fence)| **fence)
    {
        let oldest = oldest.clone();
        pipelines.remove(&oldest);
    }
}

impl State {
    pub fn is_reserved_for(&self, pipeline: &str, now: StoreTime) -> bool {
        self.slots.get(&0).is_some_and(|slot| {
            slot.state(now) == SlotState::Reserved && slot.reserved_for.as_deref() == Some(pipeline)
        })
    }

    /// Returns slot 0 if a step of `pipeline` holds it.
    pub(super) fn running_step_of(&self, pipeline: &str, now: StoreTime) -> Option<&Slot> {
        self.slots.get(&0).filter(|slot| {
            slot.state(now) == SlotState::Held && slot.holder.step_of.as_deref() == Some(pipeline)
        })
    }

    /// Whether the lock is reserved for a pipeline that `run` doesn't belong to.
    pub(super) fn is_reserved_for_other(&self, run: &Holder, now: StoreTime) -> bool {
        self.slots.get(&0).is_some_and(|slot| {
            slot.state(now) == SlotState::Reserved && slot.reserved_for != run.step_of
        })
    }

    /// The pipeline that has the lock, either during a step or between two steps.
    pub fn current_pipeline(&self, now: StoreTime) -> Option<&str> {
        let slot_zero = self.slots.get(&0)?;
        slot_zero.pipeline().filter(|_| slot_zero.is_occupied(now))
    }

    /// If another run has taken the lock since `pipeline`'s latest step, returns that run. Always
    /// returns `None` for a pipeline that has already finished, because rerunning one of its steps
    /// is treated as a deliberate rollback.
    pub(super) fn overtaken_by(&self, pipeline: &str) -> Option<&Holder> {
        let fence = self.steps.get(pipeline)?;
        let slot_zero = self.slots.get(&0)?;

        let is_overtaken = slot_zero.fence != *fence && !self.finished.contains_key(pipeline);
        is_overtaken.then_some(&slot_zero.holder)
    }

    /// Records a new step's fencing token.
    pub(super) fn begin_step(&mut self, pipeline: &str, fence: Fence) {
        record_pipeline(&mut self.steps, pipeline, fence);
    }

    fn finish_pipeline(&mut self, pipeline: &str) {
        self.steps.remove(pipeline);

        let fence = self
            .slots
            .get(&0)
            .map(|slot| slot.fence)
            .unwrap_or_default();
        record_pipeline(&mut self.finished, pipeline, fence);
    }

    /// Reserves the lock for the pipeline that `step` belongs to. The reservation lasts for `keep`,
    /// or until the step's minimum hold expires if that is later. `waited` is how long ago the step
    /// started.
    pub(super) fn reserve(
        &mut self,
        step: &Holder,
        keep: Duration,
        waited: Duration,
        now: StoreTime,
    ) {
        let slot = self.slots.entry(0).or_default();
        let ends = slot.min_hold_until.max(now + keep);

        *slot = Slot {
            fence: slot.fence,
            since: now,
            waited_ms: Some(millis(waited)),
            ends,
            // `ends` follows the lock file, which nobody locks between two steps.
            min_hold_until: ends,
            reserved_for: step.step_of.clone(),
            holder: Holder {
                who: step.who.clone(),
                reason: step.reason.clone(),
                ..Holder::default()
            },
            ..Slot::default()
        };
    }

    /// Finishes the pipeline after its last step, and otherwise reserves the lock for its next step.
    /// The step has succeeded, or was skipped as unnecessary. Does nothing if `claim` isn't for a step.
    pub(super) fn complete_step(&mut self, claim: &Claim, waited: Duration, now: StoreTime) {
        let Some(pipeline) = &claim.holder.step_of else {
            return;
        };

        if claim.keep.is_zero() {
            self.finish_pipeline(pipeline);
        } else {
            self.reserve(&claim.holder, claim.keep, waited, now);
        }
    }

    /// Restarts a reservation whose start time is in the future, which means that the clock was set
    /// back. The reservation keeps its length.
    pub fn restart_future_reservation(&mut self, now: StoreTime) {
        let Some(slot) = self.slots.get_mut(&0) else {
            return;
        };
        if slot.reserved_for.is_none() || slot.since <= now {
            return;
        }

        let length = slot.min_hold_until.since(slot.since);
        slot.since = now;
        slot.ends = now + length;
        slot.min_hold_until = slot.ends;
    }
}
