//! Implements `--replicas`: waits for replicas to acknowledge that a lock was acquired or renewed,
//! or that a result was recorded.

use std::time::{Duration, Instant};

use super::client::Receipt;
use super::client::deadline::{halfway, time_left};
use super::error::{Error, Result, Shortfall};
use super::store::RedisStore;
use crate::model::{Claim, Fence, StoreWarning};

/// How long to wait for replicas that already failed to acknowledge the previous renewal. Keep this
/// short, because it delays every renewal's result, which may include a request to stop the job.
const DEGRADED_WAIT: Duration = Duration::from_millis(100);

/// How long after promoting a replica the Sentinels may still name the old master. They need about
/// two seconds to notice the promotion and tell each other.
const PROMOTION_UNNOTICED_MAX: Duration = Duration::from_secs(5);

/// A grant that too few replicas have acknowledged, so that the run has to give it back.
#[derive(Clone)]
pub struct UnconfirmedGrant {
    pub slot_number: u32,
    pub fence: Fence,
    /// How long the run had waited for the grant.
    pub waited: Duration,
    pub shortfall: Shortfall,
}

/// What a run knows about the replicas.
#[derive(Default)]
pub struct Replication {
    /// Whether replicas missed the last renewal. If so, the user has been warned.
    is_degraded: bool,
    /// When the run first recorded its result without enough replicas.
    result_missed_at: Option<Instant>,
}

impl Replication {
    /// Waits for `wanted` replicas to acknowledge the write that `receipt` stands for. Returns the
    /// shortfall if too few of them do, and `None` on success.
    pub fn wait(
        &self,
        receipt: Receipt,
        wanted: u32,
        deadline: Instant,
    ) -> Result<Option<Shortfall>> {
        if wanted == 0 {
            return Ok(None);
        }

        // Use only half of the remaining time. If replicas are missing, the caller needs the other
        // half to check for a failover or to give the lock back.
        let mut wait = time_left(halfway(deadline));
        if self.is_degraded {
            wait = wait.min(DEGRADED_WAIT);
        }

        let server = Box::new(receipt.server());
        let acknowledged = receipt.wait_for_replicas(wanted, wait, deadline)?;
        if acknowledged >= wanted {
            return Ok(None);
        }
        Ok(Some(Shortfall {
            server,
            acknowledged,
            wanted,
        }))
    }

    /// Decides whether a renewal counts. `waited` is the result of [`Replication::wait`].
    ///
    /// Losing a replica shouldn't stop a running job. The renewal therefore succeeds even if
    /// replicas are missing, provided we can confirm that none of them has been promoted to master.
    pub fn confirm_renewal(
        &mut self,
        waited: Result<Option<Shortfall>>,
        store: &mut RedisStore,
        claim: &Claim,
        deadline: Instant,
    ) -> Result<()> {
        let Some(shortfall) = waited.map_err(|error| Error::Unconfirmed(Box::new(error)))? else {
            self.is_degraded = false;
            return Ok(());
        };
        if !store.route_mut().confirm_master(deadline) {
            return Err(Error::MasterInDoubt(shortfall));
        }

        if !self.is_degraded {
            self.is_degraded = true;
            store.warn(StoreWarning::FewReplicas {
                name: claim.name.clone(),
                shortfall: shortfall.to_string(),
            });
        }
        Ok(())
    }

    /// Decides whether a result is safely recorded. If not, the run repeats its release, which
    /// takes the result to the new master if there has been a failover.
    ///
    /// A renewal that goes to an old master is made up for by the next renewal, but nothing follows
    /// a release. So if replicas are missing, the master has to remain the master for a while.
    pub fn confirm_result(
        &mut self,
        waited: Result<Option<Shortfall>>,
        store: &mut RedisStore,
        claim: &Claim,
        deadline: Instant,
    ) -> Result<()> {
        let Some(shortfall) = waited.map_err(|error| Error::Unconfirmed(Box::new(error)))? else {
            return Ok(());
        };

        // Only with Sentinel or a Cluster can we tell that a master which accepts writes may be replaced.
        let route = store.route_mut();
        let can_tell = route.target().master().is_some() || route.is_cluster();
        let may_be_replaced = can_tell && !route.confirm_master(deadline);
        let missed_at = self.result_missed_at.get_or_insert_with(Instant::now);
        if may_be_replaced || missed_at.elapsed() < PROMOTION_UNNOTICED_MAX {
            return Err(Error::MasterInDoubt(shortfall));
        }

        store.warn(StoreWarning::ResultOnFewReplicas {
            name: claim.name.clone(),
            shortfall: shortfall.to_string(),
        });
        Ok(())
    }
}
