-- One slot of a lock: its record and its state. A lock without --slots uses only slot 0.

--- @include "limits"
--- @include "records"

--- The value of the lock key while the lock is paused or reserved. It can't be mistaken for a token,
--- because tokens never contain a colon.
local PAUSED = 'tasklock:paused'
--- The length of a lease if neither the request nor the record gives one.
local DEFAULT_TTL = 60000

--- Returns the state of a slot:
---
---   'held'      A run holds the slot.
---   'reserved'  The slot is kept for the next step of a pipeline.
---   'foreign'   The holder is unknown: a plain SET NX lock, or a run whose record was damaged.
---   'crashed'   The lease expired without a release. The next grant moves the run to the history.
---   'free'      The slot was released or has never been used.
---
--- A crashed or free slot may still be under a minimum hold; see `taken_until`.
local function slot_state(slot, now)
  if slot.ends > now then
    if slot.reserved_for then return 'reserved' end
    if slot.token then return 'held' end
    return 'foreign'
  end
  if slot.token and slot.ends > 0 then return 'crashed' end
  return 'free'
end

--- Whether the slot is held, reserved or foreign.
local function is_occupied(slot, now)
  local state = slot_state(slot, now)
  return state ~= 'free' and state ~= 'crashed'
end

--- Returns when the slot becomes available: the end of its lease or of its minimum hold.
local function taken_until(slot, now)
  -- Ignore a minimum hold whose start time is in the future: the clock must have been wrong.
  local since = slot.since or 0
  if slot.closed_until > since and since <= now + CLOCKS_DIFFER_MAX then
    return math.max(slot.ends, slot.closed_until)
  end
  return slot.ends
end

--- Whether `slot` belongs to somebody who excludes all other runs, despite occupying only slot 0: a run
--- without --slots, a pipeline, or a plain SET NX lock. Version 0.1 didn't record the holder's --slots, so
--- its records fall back to `limit`, the --slots of the lock's last run.
local function is_exclusive(slot, limit)
  return slot.slot == 0 and (not slot.token or (natural(slot.slots) or limit) == 1)
end

--- Decodes a slot's record, keeping unknown fields. `text` is false if there is no record. A damaged
--- record is marked `is_broken`.
local function decode_slot(number, text)
  local slot = decode(text)
  local token = text_or_nil(slot.token)
  local fence = fence_or_nil(slot.fence)
  local ends = natural(slot.ends)

  -- A record without a holder's token is valid, because `stop --force` leaves only the fencing token.
  local is_valid = fence and (slot.token == nil or (token and ends))
  slot.is_broken = (text and not is_valid) or nil

  slot.slot = number
  slot.token = token
  slot.fence = fence or '0'
  slot.ends = ends or 0
  slot.since = natural(slot.since)
  slot.waited = natural(slot.waited)
  slot.ttl = natural(slot.ttl)
  slot.closed_until = natural(slot.closed_until) or 0
  slot.holder = table_or_empty(slot.holder)
  slot.stop = text_or_nil(slot.stop)
  slot.skips = natural(slot.skips)
  return slot
end

--- Caps the lease at one ttl from now. A lease can only end later than that if the clock has been set back,
--- or if a previous master's clock was ahead. Sets `was_late` if the slot's times were wrong in this way.
local function clamp_lease(slot, now)
  local ends = math.min(slot.ends, now + (slot.ttl or NEVER))
  local starts_in_future = (slot.since or 0) > now + CLOCKS_DIFFER_MAX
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
local function load_slot(keys, number, text, token, now)
  local slot = decode_slot(number, text)
  clamp_lease(slot, now)
  slot.now = now

  local key = number == 0 and redis.call('GET', keys.lock)
  if not key or key == PAUSED then return slot end

  local is_foreign = key ~= slot.token and key ~= token
  if not is_foreign and not slot.is_broken then return slot end

  local ttl = redis.call('PTTL', keys.lock)
  local ends = NEVER
  if ttl >= 0 then ends = now + ttl end
  if is_foreign then
    return {slot = 0, fence = slot.fence, ends = ends, closed_until = 0, now = now}
  end

  -- The record is damaged, but the key still says who holds the slot and for how long.
  slot.token = key
  slot.ends = ends
  return slot
end

local function read_slot(keys, number, token, now)
  return load_slot(keys, number, redis.call('HGET', keys.state, number), token, now)
end

--- Returns two parallel arrays: the numbers of slot 0 and of every other slot that has a record, in
--- ascending order, and their undecoded records. The record of slot 0 is false if it is missing.
---
--- This lists the fields of the state hash instead of trusting `top` and `limit`, because those two can be
--- lost or out of date while a slot is held.
local function read_slot_texts(keys)
  local numbers = {0}
  for _, field in ipairs(redis.call('HKEYS', keys.state)) do
    local number = tonumber(field)
    if number and number > 0 and number < SLOTS_MAX and number % 1 == 0 then table.insert(numbers, number) end
  end

  table.sort(numbers)
  return numbers, redis.call('HMGET', keys.state, unpack(numbers))
end

--- Returns slot 0 and every other slot that has a record, in ascending order.
local function read_slots(keys, token, now)
  local numbers, texts = read_slot_texts(keys)

  local slots = {}
  for index, number in ipairs(numbers) do
    slots[index] = load_slot(keys, number, texts[index], token, now)
  end
  return slots
end

--- Like `read_slots`, but ignores the lock key. Not every request can name that key; see `LockKeys::minimal`.
local function read_slot_records(keys)
  local numbers, texts = read_slot_texts(keys)

  local slots = {}
  for index, number in ipairs(numbers) do
    slots[index] = decode_slot(number, texts[index])
  end
  return slots
end

--- Stores a slot without the temporary fields that `load_slot` added. The `now` field is put back
--- afterwards, because replies include it.
local function save_slot(keys, slot, now)
  slot.is_broken = nil
  slot.was_late = nil
  slot.now = nil
  redis.call('HSET', keys.state, slot.slot, encode(slot))
  slot.now = now
end

--- Starts a new lease of `slot.ttl` for the slot's holder. The lock's records don't expire while the
--- slot is held; see `records_lifetime`.
local function extend_lease(keys, slot, now)
  -- Run PERSIST first. If the server refuses that command, the script fails before it writes half a grant.
  redis.call('PERSIST', keys.state)

  slot.ends = now + slot.ttl
  save_slot(keys, slot, now)
  if slot.slot == 0 then redis.call('SET', keys.lock, slot.token, 'PX', slot.ttl) end
end
