//! Pauses a lock, or resumes it.

use super::State;
use crate::model::{Pause, PauseRequest, StoreTime};

impl State {
    /// The pause that is in effect, if any.
    pub fn paused(&self, now: StoreTime) -> Option<&Pause> {
        self.pause.as_ref().filter(|pause| !pause.is_over(now))
    }

    /// Pauses the lock. The new pause replaces an earlier pause by the same user. If another user
    /// has paused the lock too, it stays paused until both pauses have expired.
    pub fn begin_pause(&mut self, request: &PauseRequest, now: StoreTime) {
        let current = self.paused(now).cloned();
        self.pause = Some(Pause::begin(request, current, now));
    }

    /// Resumes the lock, no matter who paused it. The pause is kept as `last_pause`, so that
    /// `tasklock status` can show it.
    pub fn end_pause(&mut self, now: StoreTime) {
        let Some(current) = self.pause.take_if(|pause| !pause.is_over(now)) else {
            return;
        };

        // If a second user also paused the lock, their shorter pause is stored in `other`. Lift
        // that pause too, and leave it out of `last_pause`.
        self.last_pause = Some(Pause {
            until: now,
            other: None,
            ..current
        });
    }
}
