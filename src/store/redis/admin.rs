//! The Redis implementation of [`LockAdmin`], which lets subcommands inspect and change locks that
//! they don't hold.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use redis::cmd;
use serde::de::IgnoredAny;

use super::error;
use super::listing::{Locks, read_lock};
use super::request::{self, ChangePause, ScriptRequest, Stop, SwapReported, SwapResult};
use super::script::Delivery;
use super::store::RedisStore;
use crate::model::{
    Acquire, Attempt, Claim, Detail, EndReservation, Forget, History, Holder, Holders, LockName,
    OutputChange, Participant, Pause, PauseRequest, Replacement, Reported, SavedOutputs, Skip,
    Slot, Status, StoreTime,
};
use crate::store::{Listed, Listing, LockAdmin, Result, Sample, collect_scheduled, without_runs};
use crate::sys::Tick;
use crate::text::duration::millis;

impl LockAdmin for RedisStore {
    fn status(&mut self, name: &LockName, detail: Detail, timeout: Duration) -> Result<Status> {
        Ok(read_lock(self, name, detail, timeout)?.lock)
    }

    fn history(&mut self, name: &LockName, period: Duration, timeout: Duration) -> Result<History> {
        Ok(read_lock(self, name, Detail::Recent(period), timeout)?)
    }

    fn holders(&mut self, name: &LockName, timeout: Duration) -> Result<Holders> {
        let reply = self.send_patiently(name, &request::Holders {}, timeout)?;
        Ok(reply.into_holders()?)
    }

    fn list(&mut self, pattern: &str, detail: Detail, timeout: Duration) -> Result<Listing<'_>> {
        let locks = Locks::find(self, pattern, detail, None, timeout)?;
        Ok(without_runs(locks))
    }

    fn list_histories(
        &mut self,
        pattern: &str,
        period: Duration,
        timeout: Duration,
    ) -> Result<Listing<'_, History>> {
        let detail = Detail::Recent(period);
        Ok(Box::new(Locks::find(self, pattern, detail, None, timeout)?))
    }

    fn list_scheduled(
        &mut self,
        pattern: &str,
        declared: &BTreeSet<LockName>,
        detail: Detail,
        timeout: Duration,
    ) -> Result<Vec<Listed>> {
        let mut locks = Locks::find(self, pattern, detail, None, timeout)?;
        locks.skip_unscheduled(declared);
        collect_scheduled(without_runs(locks), declared)
    }

    fn sample(&mut self, deadline: Tick, timeout: Duration) -> Result<Sample<Listing<'_>>> {
        let locks = Locks::find(self, "*", Detail::Summary, Some(deadline), timeout)?;
        Ok(Sample {
            is_complete: locks.is_complete(),
            locks: without_runs(locks),
        })
    }

    fn preview(
        &mut self,
        claim: &Claim,
        attempt: Attempt,
        timeout: Duration,
    ) -> Result<Option<Skip>> {
        let deadline = Instant::now() + timeout;
        let request = request::Preview::new(claim, attempt, self.route().cluster_size(deadline)?);
        let mut reply = self.send_patiently(&claim.name, &request, timeout)?;

        Ok(match reply.next_json(&claim.name)? {
            Acquire::Skipped(skip) => Some(skip),
            _ => None,
        })
    }

    fn saved_output(&mut self, name: &LockName, timeout: Duration) -> Result<SavedOutputs> {
        let mut reply = self.send_patiently(name, &request::Output::read(), timeout)?;

        // A record that is missing or damaged can't be decoded.
        Ok(SavedOutputs {
            live: reply.next_json(name).ok(),
            failed: reply.next_json(name).ok(),
        })
    }

    fn change_output(
        &mut self,
        name: &LockName,
        change: &OutputChange,
        timeout: Duration,
    ) -> Result<()> {
        // Don't wait for a slow lookup, because the end of a run has a time limit.
        let request = request::Output::change(change);
        self.send(name, &request, Delivery::Digest, Instant::now() + timeout)?;
        Ok(())
    }

    fn reported(&mut self, name: &LockName, timeout: Duration) -> Result<(Reported, StoreTime)> {
        // A record that stays the same isn't written.
        let mut found = (Reported::default(), StoreTime::UNSET);
        self.change_reported(
            name,
            &mut |reported, now| found = (reported.clone(), now),
            timeout,
        )?;
        Ok(found)
    }

    fn change_reported(
        &mut self,
        name: &LockName,
        change: &mut dyn FnMut(&mut Reported, StoreTime),
        timeout: Duration,
    ) -> Result<()> {
        // Each further round means that another host has made its change, so the loop ends.
        let mut request = SwapReported::default();
        loop {
            let mut reply = self.send_patiently(name, &request, timeout)?;
            let SwapResult::Current(digest) = reply.next_json(name)? else {
                return Ok(());
            };

            // A record that is missing or damaged can't be decoded.
            let stored: Reported = reply.next_json(name).unwrap_or_default();
            let mut changed = stored.clone();
            change(&mut changed, reply.now());
            if changed == stored {
                return Ok(());
            }
            request = SwapReported {
                seen: Some(digest),
                replacement: serde_json::to_string(&changed).ok(),
            };
        }
    }

    fn pause(&mut self, name: &LockName, request: &PauseRequest, timeout: Duration) -> Result<()> {
        // The script sets the pause's start and end times from the server's clock.
        let pause = Pause {
            who: request.who.clone(),
            reason: request.reason.clone(),
            ..Pause::default()
        };
        let length = millis(request.length);
        let request = ChangePause::Pause { pause, length };
        Ok(change(self, name, &request, timeout)?)
    }

    fn resume(&mut self, name: &LockName, timeout: Duration) -> Result<()> {
        Ok(change(self, name, &ChangePause::Resume, timeout)?)
    }

    fn wake_holders(&mut self, name: &LockName, timeout: Duration) -> Result<()> {
        Ok(change(self, name, &request::Wake {}, timeout)?)
    }

    fn request_stop(
        &mut self,
        name: &LockName,
        slots: &[Slot],
        requester: &Holder,
        timeout: Duration,
    ) -> Result<()> {
        let request = Stop::Ask {
            seen: slots,
            requester,
            replacement: None,
        };
        Ok(change(self, name, &request, timeout)?)
    }

    fn replace(
        &mut self,
        name: &LockName,
        replacement: &Replacement,
        slots: &[Slot],
        timeout: Duration,
    ) -> Result<()> {
        let request = Stop::Ask {
            seen: slots,
            requester: &replacement.holder,
            replacement: Some(replacement),
        };
        Ok(change(self, name, &request, timeout)?)
    }

    fn force_unlock(&mut self, name: &LockName, slots: &[Slot], timeout: Duration) -> Result<()> {
        Ok(change(self, name, &Stop::Force { seen: slots }, timeout)?)
    }

    fn end_reservation(
        &mut self,
        name: &LockName,
        pipeline: &str,
        timeout: Duration,
    ) -> Result<EndReservation> {
        let request = request::EndReservation { pipeline };
        let mut reply = self.send_patiently(name, &request, timeout)?;
        Ok(reply.next_json(name)?)
    }

    fn forget(&mut self, name: &LockName, timeout: Duration) -> Result<Forget> {
        let mut reply = self.send_patiently(name, &request::Forget {}, timeout)?;
        Ok(reply.next_json(name)?)
    }

    fn retire(
        &mut self,
        name: &LockName,
        participant: &Participant,
        timeout: Duration,
    ) -> Result<()> {
        let participant = Participant {
            is_retired: true,
            ..participant.clone()
        };
        let request = request::Retire { participant };
        Ok(change(self, name, &request, timeout)?)
    }

    fn expire(&mut self, claim: &Claim, slot: u32, timeout: Duration) -> Result<()> {
        let request = request::Expire {
            token: claim.token.as_str(),
            slot_number: slot,
        };
        Ok(change(self, &claim.name, &request, timeout)?)
    }

    fn erase(&mut self, claim: &Claim, timeout: Duration) {
        // Some ACL rules and proxies allow nothing but scripts, so a plain DEL might be refused.
        const SCRIPT: &str = "return redis.call('DEL', unpack(KEYS))";

        let lock = self.keyspace().keys_of(&claim.name);
        let keys = lock.records_and_token(claim.token.as_str());
        let command = cmd("EVAL").arg(SCRIPT).arg(keys.len()).arg(keys).take();

        // Ignore errors. We only erase the test locks of `tasklock doctor`, and their keys expire
        // anyway.
        let _ = self.route_mut().query(&command, Instant::now() + timeout);
    }
}

/// Sends a request that changes a lock, and discards the script's acknowledgement.
fn change(
    store: &mut RedisStore,
    name: &LockName,
    request: &impl ScriptRequest,
    timeout: Duration,
) -> error::Result<()> {
    let mut reply = store.send_patiently(name, request, timeout)?;
    reply.next_json::<IgnoredAny>(name)?;
    Ok(())
}
