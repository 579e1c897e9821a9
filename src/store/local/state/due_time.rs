//! The rule that keeps a late host, or a host in another time zone, from repeating a job with `--cron`.
//!
//! The slot's own mark isn't enough, because a run by hand between the two hosts would replace it.

use super::once::Once;
use crate::model::{Blocker, Claim, Holder};

impl Once {
    /// The run that has taken the due time of `claim`, on whichever host.
    fn taker_for(&self, claim: &Claim) -> Option<&Blocker> {
        let due_time = claim.cron_mark.as_ref()?.takes.as_ref()?;
        let taker = self.due_taken_by.as_deref()?;
        (taker.mark.takes.as_ref() == Some(due_time)).then_some(taker)
    }

    /// The run of another host that has taken the due time of `claim`.
    pub(super) fn rival_for_due_time(&self, claim: &Claim) -> Option<&Holder> {
        let taker = self.taker_for(claim)?;
        (taker.mark.host != claim.cron_mark.as_ref()?.host).then_some(&taker.holder)
    }

    /// Records a run that has been granted the lock, if it is the first of its due time.
    pub(super) fn take_due_time(&mut self, claim: &Claim) {
        if let Some(mark) = &claim.cron_mark
            && mark.takes.is_some()
            && self.taker_for(claim).is_none()
        {
            self.due_taken_by = Some(Box::new(Blocker {
                holder: claim.holder.clone(),
                mark: mark.clone(),
                ..Blocker::default()
            }));
        }
    }

    /// Leaves the due time to the other hosts, because the run hasn't started its command.
    pub(super) fn give_back_due_time(&mut self, claim: &Claim) {
        self.due_taken_by
            .take_if(|taker| taker.holder.id == claim.holder.id);
    }
}
