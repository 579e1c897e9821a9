//! Decodes the Lua scripts' replies.

use std::vec;

use redis::{FromRedisValue, Value, from_redis_value, from_redis_value_ref};
use serde::de::DeserializeOwned;

use super::error::{Error, Result};
use crate::model::{
    GrantedSequence, History, Holders, LockName, Slot, SlotState, Status, StoreTime,
};

/// What a script returns if the lock requires a newer version of tasklock.
const NEEDS_UPGRADE: &[u8] = b"\"newer\"";

/// The array that every script returns: the server's time, followed by the script's results.
pub struct ScriptReply {
    now: StoreTime,
    results: vec::IntoIter<Value>,
}

impl ScriptReply {
    /// Returns `None` if `value` can't have come from one of our scripts.
    pub fn parse(value: Value) -> Option<ScriptReply> {
        let Value::Array(items) = value else {
            return None;
        };

        let mut items = items.into_iter();
        let now = StoreTime::from_millis(from_redis_value(items.next()?).ok()?);
        Some(ScriptReply {
            now,
            results: items,
        })
    }

    /// The server's time when the script ran.
    pub fn now(&self) -> StoreTime {
        self.now
    }

    /// Whether there are any results left to decode.
    pub fn has_more(&self) -> bool {
        self.results.len() > 0
    }

    /// Decodes the next result, which is JSON. `name` is the lock that the request was for.
    pub fn next_json<T: DeserializeOwned>(&mut self, name: &LockName) -> Result<T> {
        let result = self.results.next().ok_or(Error::DamagedRecord)?;
        if matches!(&result, Value::BulkString(json) if json == NEEDS_UPGRADE) {
            return Err(Error::NeedsUpgrade(name.clone()));
        }
        record(result).ok_or(Error::DamagedRecord)
    }

    /// Decodes the next lock's entry in a reply from `status.lua`.
    ///
    /// Returns `None` if there are no more entries, or if the entry isn't the expected array. The
    /// latter happens when the lock requires a newer version of tasklock.
    pub fn next_lock(&mut self) -> Option<History> {
        let Value::Array(fields) = self.results.next()? else {
            return None;
        };

        // The order of the fields is documented in the header of `status.lua`.
        let [
            limit,
            skips,
            last_success,
            pause,
            waiting,
            waiters,
            runs,
            slots,
            participants,
            failures_in_a_row,
            sequences,
            skip_tally,
            schedule,
            pause_before_recovery,
            is_queue_evicted,
        ] = <[Value; 15]>::try_from(fields).ok()?;

        let mut sequences: Vec<GrantedSequence> = records(sequences);
        sequences.sort_by(|a, b| a.source.cmp(&b.source));

        let now = self.now;
        let slots = records(slots).into_iter().map(|slot| Slot { now, ..slot });
        let status = Status {
            now,
            limit: number(&limit).unwrap_or(1),
            skips: number(&skips).unwrap_or(0),
            skip_tally: record(skip_tally).unwrap_or_default(),
            last_success: number(&last_success)
                .map(|time| StoreTime::from_millis(time).min(StoreTime::NEVER)),
            pause: record(pause),
            pause_before_recovery: record(pause_before_recovery),
            schedule: record(schedule),
            waiting: number(&waiting),
            waiters: records(waiters),
            is_queue_evicted: number(&is_queue_evicted) == Some(1),
            slots: slots.collect(),
            participants: records(participants),
            failures_in_a_row: number(&failures_in_a_row).unwrap_or(0),
            sequences,
            ..Status::default()
        };
        Some(History::new(status, records(runs)))
    }

    /// Decodes a reply from `holders.lua`, and skips the records that are damaged.
    pub fn into_holders(mut self) -> Result<Holders> {
        let arrays = (self.results.next(), self.results.next());
        let (Some(Value::Array(numbers)), Some(Value::Array(slots))) = arrays else {
            return Err(Error::DamagedRecord);
        };

        let holders = numbers.iter().zip(slots).filter_map(|(slot_number, slot)| {
            let slot: Slot = record(slot)?;
            let is_held = slot.state(self.now) == SlotState::Held;
            is_held.then_some((number(slot_number)?, slot.holder))
        });
        Ok(holders.collect())
    }
}

/// Decodes a number. Returns `None` if the value is missing or damaged.
fn number<T: FromRedisValue>(value: &Value) -> Option<T> {
    from_redis_value_ref::<Option<T>>(value).ok().flatten()
}

/// Decodes an array of records, and skips those that are damaged.
fn records<T: DeserializeOwned>(value: Value) -> Vec<T> {
    match value {
        Value::Array(items) => items.into_iter().filter_map(record).collect(),
        _ => Vec::new(),
    }
}

/// Decodes a JSON record. Invalid UTF-8 is tolerated, because the record may have been edited by
/// hand.
fn record<T: DeserializeOwned>(value: Value) -> Option<T> {
    let Value::BulkString(json) = value else {
        return None;
    };
    serde_json::from_str(&String::from_utf8_lossy(&json)).ok()
}
