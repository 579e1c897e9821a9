-- The records that belong to the lock as a whole, and the lifetime of its keys.

--- @include "limits"
--- @include "records"
--- @include "request"
--- @include "slot"

--- The `who` and `reason` that tell a recovery pause (see recovery.lua) from a user's.
local RECOVERY_WHO = 'tasklock'
local RECOVERY_REASON = 'Redis has lost its data'

--- Whether `pause`, which may be nil, is a recovery pause that no user's pause has joined.
local function is_recovery_pause(pause)
  return pause ~= nil and pause.who == RECOVERY_WHO and pause.reason == RECOVERY_REASON and not pause.other
end

local function is_user_pause(pause)
  return pause ~= nil and not is_recovery_pause(pause)
end

--- Whether the keys belong to `LockName::for_alerts`, which only holds the records of the late check.
local function is_for_alerts(keys)
  return keys.state:find('{alerts}}', 1, true) ~= nil
end

--- Whether the stored `minimum_reader` says that only later versions of tasklock may use the lock.
local function needs_newer_version(minimum_reader)
  return (natural(minimum_reader) or 0) > READER
end

--- Returns the pause if it is in effect, otherwise nil.
local function decode_pause(text, now)
  local pause = decode(text)
  pause['until'] = natural(pause['until']) or 0
  pause.since = natural(pause.since) or 0

  -- Ignore a pause whose start time is in the future: the clock must have been wrong.
  if pause['until'] > now and pause.since <= now + CLOCKS_DIFFER_MAX then return pause end
  return nil
end

local function decode_once(text)
  local once = decode(text)
  if not next(once) then return once end

  once.succeeded = natural(once.succeeded)
  once.key = text_or_nil(once.key)
  once.first = natural(once.first)
  once.attempts = count_or_nil(once.attempts)
  once.failed = natural(once.failed)
  once.failed_before = natural(once.failed_before)
  return once
end

--- Reads the lock-wide fields of the state hash, which request.lua describes.
local function read_lock(keys, now)
  local once, skips, limit, top, runs, success_started, minimum_reader, pause, replaced_by, sequences, last_queued,
    schedule = unpack(redis.call('HMGET', keys.state,
      'once', 'skips', 'limit', 'top', 'runs', 'success_started', 'minimum_reader', 'pause', 'replaced_by',
      'sequences', 'last_queued', 'schedule'))

  -- Delete an oversized record, because fetching it for every request would block the server.
  if once and #once > RECORD_MAX_BYTES then redis.call('HDEL', keys.state, 'once') end

  limit = math.min(natural(limit) or 1, SLOTS_MAX)
  return {
    once = decode_once(once),
    skips = natural(skips) or 0,
    limit = limit,
    top = natural(top),
    runs = natural(runs) or 0,
    success_started = natural(success_started),
    is_newer = needs_newer_version(minimum_reader),
    pause = decode_pause(pause, now),
    -- Unlike `pause`, this includes a pause that is over.
    pause_text = pause,
    has_schedule = schedule ~= false,
    replaced_by = decode(replaced_by),
    last_queued = natural(last_queued) or 0,
    -- Only runs with --sequence need to decode this record.
    sequences_text = sequences,
  }
end

--- Returns the lowest occupied slot, or nil.
local function find_occupied(keys, token, now)
  for _, slot in ipairs(read_slots(keys, token, now)) do
    if is_occupied(slot, now) then return slot end
  end
  return nil
end

--- Performs a no-op write. Call this before a script's real writes, for two reasons:
---
--- * On a replica, the script then fails before it has done anything.
--- * A server that is out of memory checks only a script's first write. This write needs no memory, so
---   the server accepts it and all the writes that follow.
local function start_writing(keys)
  redis.call('HDEL', keys.state, 'no such field')
end

--- Returns how many milliseconds the lock's records have to be kept, or nil if they must not expire.
---
--- Some eviction policies delete any key that has an expiry, so the records have none while their loss would free
--- a held lock, end a user's pause or hide a late job. Records that include a --once-key or a --sequence don't
--- expire either, because losing them would let an old job run again.
local function records_lifetime(keys, now)
  -- Look at slot 0 first, because that settles most requests for a busy lock.
  if slot_state(decode_slot(0, redis.call('HGET', keys.state, 0)), now) == 'held' then return nil end

  local lock = read_lock(keys, now)
  if lock.is_newer or lock.once.key or lock.sequences_text then return nil end
  if is_user_pause(lock.pause) or lock.has_schedule or is_for_alerts(keys) then return nil end

  local kept_until = now + KEPT_DAYS * DAY
  if next(lock.once) then kept_until = now + KEPT_DAYS_ONCE * DAY end
  for _, slot in ipairs(read_slot_records(keys)) do
    if slot_state(slot, now) == 'held' then return nil end
    kept_until = math.max(kept_until, taken_until(slot, now))
  end
  return kept_until - now
end

--- Sets the expiry of the lock's records, and builds the script's reply. Every script that has called
--- `start_writing` returns through this function, unless it has just started a lease or set its own expiry.
local function finish(keys, now, result, attachment)
  local lifetime = records_lifetime(keys, now)
  if lifetime then
    redis.call('PEXPIRE', keys.state, lifetime)
  else
    redis.call('PERSIST', keys.state)
  end
  return reply(keys, now, result, attachment)
end

--- Adds `count` to a counter in the state hash and returns the sum. A damaged counter counts as zero.
local function increment(keys, field, count)
  local sum = redis.pcall('HINCRBY', keys.state, field, count)
  -- A loop over huge run numbers would block the server forever, because subtracting 1 doesn't change them.
  if natural(sum) == sum then return sum end

  redis.call('HSET', keys.state, field, count)
  return count
end

--- Updates the lock key if slot 0 has no holder. Plain SET NX locks and earlier versions look only at
--- that key, so the key has to exist until any minimum hold, pause and reservation are over.
local function sync_lock_key(keys, pause, slot_zero, now)
  local state = slot_state(slot_zero, now)
  if state == 'held' or state == 'foreign' then return end

  local paused_until = 0
  if pause then paused_until = pause['until'] end
  local remaining = math.max(taken_until(slot_zero, now), paused_until) - now
  if remaining <= 0 then
    redis.call('DEL', keys.lock)
  elseif pause or slot_zero.reserved_for then
    redis.call('SET', keys.lock, PAUSED, 'PX', remaining)
  else
    redis.call('SET', keys.lock, slot_zero.token, 'PX', remaining)
  end
end
