-- One slot of a lock: its record and its state. A lock without --slots uses only slot 0.
--
-- `Slot` in src/model/lock/slot.rs describes the record. Its field `ends` is when the lease expires, or 0 after a
-- release, and `closed_until` is when the minimum hold expires.

local Limits = require('lib.limits')
local Records = require('lib.records')
local Summary = require('lib.summary')

local Slot = {}

--- The value of the lock key while the lock is paused or reserved. It can't be mistaken for a token,
--- because tokens never contain a colon.
local PAUSED = 'tasklock:paused'
--- The length of a lease if neither the request nor the record gives one.
Slot.DEFAULT_TTL = 60000

--- Returns the state of a slot:
---
---   'held'      A run holds the slot.
---   'reserved'  The slot is kept for the next step of a pipeline.
---   'foreign'   The holder is unknown: a plain SET NX lock, or a run whose record was damaged.
---   'crashed'   The lease expired without a release. The next grant moves the run to the history.
---   'free'      The slot was released or has never been used.
---
--- A crashed or free slot may still be under a minimum hold; see `Slot.taken_until`.
function Slot.state(slot, now)
  if slot.ends > now then
    if slot.reserved_for then return 'reserved' end
    if slot.token then return 'held' end
    return 'foreign'
  end
  if slot.token and slot.ends > 0 then return 'crashed' end
  return 'free'
end

--- Whether the slot is held, reserved or foreign.
function Slot.is_occupied(slot, now)
  local state = Slot.state(slot, now)
  return state ~= 'free' and state ~= 'crashed'
end

--- Returns when the slot becomes available: the end of its lease or of its minimum hold.
function Slot.taken_until(slot, now)
  -- Ignore a minimum hold whose start time is in the future: the clock must have been wrong.
  local since = slot.since or 0
  if (slot.closed_until or 0) > since and since <= now + Limits.CLOCKS_DIFFER_MAX then
    return math.max(slot.ends, slot.closed_until)
  end
  return slot.ends
end

--- Like `Slot.taken_until`, but for the requesting run. A rerun ignores the minimum hold.
function Slot.available_at(slot, request, now)
  if request.is_rerun then return slot.ends end
  return Slot.taken_until(slot, now)
end

--- Whether `slot` belongs to somebody who excludes all other runs, despite occupying only slot 0: a run
--- without --slots, a pipeline, or a plain SET NX lock. Version 0.1 didn't record the holder's --slots, so
--- its records fall back to `limit`, the --slots of the lock's last run.
function Slot.is_exclusive(slot, limit)
  return slot.slot == 0 and (not slot.token or (Records.natural(slot.slots) or limit) == 1)
end

--- Decodes a slot's record, keeping unknown fields. `text` is false if there is no record. A damaged
--- record is marked `is_broken`.
function Slot.decode(number, text)
  local slot = Records.decode(text)
  local token = Records.text_or_nil(slot.token)
  local fence = Records.fence_or_nil(slot.fence)
  local ends = Records.natural(slot.ends)

  -- A record without a holder's token is valid, because `stop --force` leaves only the fencing token.
  local is_valid = fence and (slot.token == nil or (token and ends))
  slot.is_broken = (text and not is_valid) or nil

  slot.slot = number
  slot.token = token
  slot.fence = fence or '0'
  slot.ends = ends or 0
  slot.since = Records.natural(slot.since)
  slot.waited = Records.natural(slot.waited)
  slot.ttl = Records.natural(slot.ttl)
  slot.closed_until = Records.natural(slot.closed_until) or 0
  slot.holder = Records.table_or_empty(slot.holder)
  slot.stop = Records.text_or_nil(slot.stop)
  slot.skips = Records.natural(slot.skips)
  return slot
end

--- Caps the lease at one ttl from now. A lease can only end later than that if the clock has been set back,
--- or if a previous master's clock was ahead. Sets `was_late` if the slot's times were wrong in this way.
function Slot.clamp_lease(slot, now)
  local ends = math.min(slot.ends, now + (slot.ttl or Limits.NEVER))
  local starts_in_future = (slot.since or 0) > now + Limits.CLOCKS_DIFFER_MAX
  slot.was_late = ends < slot.ends or starts_in_future or nil
  slot.ends = ends

  -- If a reservation's start time is in the future, reset it to the current time. Lock files follow the
  -- same rule.
  if slot.reserved_for and slot.since then slot.since = math.min(slot.since, now) end
end

--- Builds a slot from its record `text` and, for slot 0, from the lock key. `token` is the caller's token.
---
--- If the lock key was evicted or deleted, the record still counts until its lease ends. If the key
--- contains an unknown token, a plain SET NX lock holds the slot.
function Slot.load(keys, number, text, token, now)
  local slot = Slot.decode(number, text)
  Slot.clamp_lease(slot, now)
  slot.now = now

  local key = number == 0 and redis.call('GET', keys.lock)
  if not key or key == PAUSED then return slot end

  local is_foreign = key ~= slot.token and key ~= token
  if not is_foreign and not slot.is_broken then return slot end

  local ttl = redis.call('PTTL', keys.lock)
  local ends = Limits.NEVER
  if ttl >= 0 then ends = now + ttl end
  if is_foreign then
    return {slot = 0, fence = slot.fence, ends = ends, closed_until = 0, now = now}
  end

  -- The record is damaged, but the key still says who holds the slot and for how long.
  slot.token = key
  slot.ends = ends
  return slot
end

function Slot.read(keys, number, token, now)
  return Slot.load(keys, number, redis.call('HGET', keys.state, number), token, now)
end

--- Returns the slot's entry for lib/summary.lua, and the time until which that entry stays true.
function Slot.summary_entry(slot, now)
  if slot.ends > now then return Summary.entry(Summary.OCCUPIED, slot.token), slot.ends end

  local available_at = Slot.taken_until(slot, now)
  local valid_until = available_at > now and available_at or Limits.NEVER
  if Slot.state(slot, now) == 'crashed' then return Summary.entry(Summary.CRASHED), valid_until end
  if available_at > now then return Summary.entry(Summary.MIN_HOLD), valid_until end
  return Summary.entry(Summary.AVAILABLE), valid_until
end

--- Stores a slot without the temporary fields that `Slot.load` added. The `now` field is put back
--- afterwards, because replies include it.
function Slot.save(keys, slot, now)
  slot.is_broken = nil
  slot.was_late = nil
  slot.now = nil
  redis.call('HSET', keys.state, slot.slot, Records.encode(slot))
  slot.now = now

  -- After a data loss, the holders rebuild the summary as they take their slots back.
  local summary = Summary.read(keys)
  if not summary and slot.slot >= Summary.FEW_SLOTS then summary = Summary.empty() end
  if summary then Summary.update(keys, summary, slot.slot, Slot.summary_entry(slot, now)) end
end

--- Starts a new lease of `slot.ttl` for the slot's holder. The lock's records don't expire while the
--- slot is held; see lib/expiry.lua.
function Slot.extend_lease(keys, slot, now)
  -- Run PERSIST first. If the server refuses that command, the script fails before the slot has a holder.
  redis.call('PERSIST', keys.state)

  slot.ends = now + slot.ttl
  Slot.save(keys, slot, now)
  if slot.slot == 0 then redis.call('SET', keys.lock, slot.token, 'PX', slot.ttl) end
end

--- Updates the lock key if slot 0 has no holder. Plain SET NX locks look only at that key, so the key
--- has to exist until any minimum hold, pause and reservation are over.
function Slot.sync_lock_key(keys, pause, slot_zero, now)
  local state = Slot.state(slot_zero, now)
  if state == 'held' or state == 'foreign' then return end

  local paused_until = 0
  if pause then paused_until = pause['until'] end
  local remaining = math.max(Slot.taken_until(slot_zero, now), paused_until) - now
  if remaining <= 0 then
    redis.call('DEL', keys.lock)
  elseif pause or slot_zero.reserved_for then
    redis.call('SET', keys.lock, PAUSED, 'PX', remaining)
  else
    redis.call('SET', keys.lock, slot_zero.token, 'PX', remaining)
  end
end

return Slot
