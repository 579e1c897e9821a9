//! Cancels a pipeline's reservation, for when its next step is never going to run.

use super::State;
use crate::model::{EndReservation, StoreTime};

impl State {
    /// Ends the reservation for `pipeline`, if there is one. This doesn't mark the pipeline as
    /// finished, so its later steps are still skipped if another run takes the lock in the
    /// meantime.
    pub fn end_reservation(&mut self, pipeline: &str, now: StoreTime) -> EndReservation {
        if let Some(step) = self.running_step_of(pipeline, now) {
            return EndReservation::StepRunning(step.read_at(now));
        }
        if !self.is_reserved_for(pipeline, now) {
            return EndReservation::NotReserved;
        }

        let reservation = self.slots.entry(0).or_default();
        reservation.ends = StoreTime::UNSET;
        reservation.min_hold_until = StoreTime::UNSET;
        EndReservation::Ended
    }
}
