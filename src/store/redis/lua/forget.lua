-- Deletes an unused lock's records. An active pause is kept, and so are the fencing tokens for a short time.
--
-- The twin for lock files is src/store/local/state/forget.rs.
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

local Limits = require('lib.limits')
local Lock = require('lib.lock')
local Pause = require('lib.pause')
local Queue = require('lib.queue')
local Records = require('lib.records')
local Reply = require('lib.reply')
local Request = require('lib.request')
local Slot = require('lib.slot')
local Slots = require('lib.slots')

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
    table.insert(fields_and_values, Records.encode(pause))
    needed_until = math.max(needed_until, pause['until'])
    Slot.sync_lock_key(keys, pause, {ends = 0, closed_until = 0}, now)
  end

  if #fields_and_values == 0 then return end
  redis.call('HSET', keys.state, unpack(fields_and_values))

  -- A user's pause must not be evicted; see lib/expiry.lua.
  if Pause.is_by_user(pause) then return end
  redis.call('PEXPIRE', keys.state, math.ceil(needed_until) + Limits.CLOCKS_DIFFER_MAX - now)
end

local function main()
  local keys = Request.read_keys(1)
  local now = Request.read_clock()

  local minimum_reader, pause, once = unpack(redis.call('HMGET', keys.state, 'minimum_reader', 'pause', 'once'))
  if Lock.needs_newer_version(minimum_reader) then return Reply.build(keys, now, 'newer') end
  Request.start_writing(keys)

  local slots = Slots.read(keys, nil, now)
  for _, slot in ipairs(slots) do
    if Slot.is_occupied(slot, now) then return Reply.finish(keys, now, {held = slot}) end
  end

  local first_waiter = Queue.wake_first(keys, now)
  if first_waiter then return Reply.finish(keys, now, {awaited = Records.table_or_empty(first_waiter.holder)}) end

  -- Delete the lock key too. It still exists if the last run's minimum hold hasn't expired.
  redis.call('DEL', keys.state, keys.lock, unpack(KEYS, 5))
  restore_essentials(keys, slots, Pause.decode(pause, now), now)

  if Records.text_or_nil(Records.decode(once).key) then return Reply.build(keys, now, 'key_forgotten') end
  return Reply.build(keys, now, 'forgotten')
end

return main()
