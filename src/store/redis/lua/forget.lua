-- Deletes an unused lock's records. An active pause is kept, and so are the fencing tokens for a short time.
--
-- Keys: lock, state, queue, waiters (see lib/request.lua), and then the two keys of output.lua
--
-- Request: empty
--
-- Replies:
--   forgotten
--   key_forgotten    The deleted records included a --once-key.
--   held(slot)       Nothing was deleted, because this slot is occupied.
--   awaited(holder)  Nothing was deleted, because the given run is waiting for the lock.
--   newer            Only a later version of tasklock may use this lock.

--- @include "lib/limits"
--- @include "lib/records"
--- @include "lib/request"
--- @include "lib/slot"
--- @include "lib/lock"
--- @include "lib/queue"

--- Writes the pause and the fencing tokens back to the deleted state hash, and sets the hash to
--- expire once they no longer matter.
local function restore_essentials(keys, slots, pause, now)
  local fields_and_values = {}
  local needed_until = now

  -- New fencing tokens are based on the current time in microseconds, and must exceed the old tokens even if
  -- the clock is set back. Besides, `stop` and `pause --wait` take a missing token to mean a data loss.
  for _, slot in ipairs(slots) do
    local granted_at = tonumber(slot.fence) / 1000
    if granted_at > 0 then
      table.insert(fields_and_values, slot.slot)
      table.insert(fields_and_values, '{"slot":' .. slot.slot .. ',"fence":"' .. slot.fence .. '","ends":0}')
      needed_until = math.max(needed_until, granted_at)
    end
  end

  if pause then
    table.insert(fields_and_values, 'pause')
    table.insert(fields_and_values, encode(pause))
    needed_until = math.max(needed_until, pause['until'])
    sync_lock_key(keys, pause, {ends = 0, closed_until = 0}, now)
  end

  if #fields_and_values == 0 then return end
  redis.call('HSET', keys.state, unpack(fields_and_values))

  -- A user's pause must not be evicted; see `records_lifetime`.
  if is_user_pause(pause) then return end
  redis.call('PEXPIRE', keys.state, math.ceil(needed_until) + CLOCKS_DIFFER_MAX - now)
end

local function main()
  local keys = read_keys(1)
  local now = read_clock()

  local minimum_reader, pause, once = unpack(redis.call('HMGET', keys.state, 'minimum_reader', 'pause', 'once'))
  if needs_newer_version(minimum_reader) then return reply(keys, now, 'newer') end
  start_writing(keys)

  local slots = read_slots(keys, nil, now)
  for _, slot in ipairs(slots) do
    if is_occupied(slot, now) then return finish(keys, now, {held = slot}) end
  end

  local first_waiter = wake_first(keys, now)
  if first_waiter then return finish(keys, now, {awaited = table_or_empty(first_waiter.holder)}) end

  -- Delete the lock key too. It still exists if the last run's minimum hold hasn't expired.
  redis.call('DEL', keys.state, keys.lock, unpack(KEYS, 5))
  restore_essentials(keys, slots, decode_pause(pause, now), now)

  if text_or_nil(decode(once).key) then return reply(keys, now, 'key_forgotten') end
  return reply(keys, now, 'forgotten')
end

return main()
