-- Pauses a lock, or resumes it.
--
-- The twin for lock files is src/store/local/state/pause.rs.
--
-- Keys: lock, state, queue, waiters (see lib/request.lua)
--
-- Request:
--   action  "pause", or "resume" to lift every pause on the lock.
--   pause   The `who` and `reason` of the new pause.
--   length  How long the new pause lasts, in milliseconds.
--
-- Replies:
--   done
--   newer  Only a later version of tasklock may use this lock.

local Lock = require('lib.lock')
local Pause = require('lib.pause')
local Queue = require('lib.queue')
local Records = require('lib.records')
local Reply = require('lib.reply')
local Request = require('lib.request')
local Slot = require('lib.slot')

--- Whether the pause that is nested in `current` belongs to another user and outlasts `new`.
local function has_no_room_for(current, new)
  local nested = Records.table_or_empty(current.other)
  local nested_until = Records.natural(nested['until']) or 0
  return nested.who ~= new.who and nested_until > new['until']
end

--- Starts `pause` and returns the stored record.
---
--- A user's new pause replaces that user's earlier pause, but not another user's, so two pauses can be in
--- effect at once. The pause that ends last is then the main record, and the pause that ends first is
--- nested in its `other` field. If a third user pauses the lock, the two pauses that end last are kept.
local function begin_pause(keys, pause, length, current, now)
  pause.since = now
  pause['until'] = now + length

  local other = current or {}
  if other.who == pause.who then
    other = Records.table_or_empty(other.other)
  elseif has_no_room_for(other, pause) then
    return current
  end
  if (Records.natural(other['until']) or 0) > pause['until'] then pause, other = other, pause end

  other.other = nil
  pause.other = nil
  if next(other) then pause.other = other end
  redis.call('HSET', keys.state, 'pause', Records.encode(pause))
  return pause
end

--- Lifts the current pause.
local function end_pause(keys, current, now)
  current['until'] = now
  current.other = nil
  redis.call('HDEL', keys.state, 'pause')
  Pause.save_last(keys, current)
end

local function main()
  local keys = Request.read_keys(1)
  local request = Request.read()
  local now = Request.read_clock()

  local lock = Lock.read(keys, now)
  if lock.is_newer then return Reply.build(keys, now, 'newer') end
  Request.start_writing(keys)

  local pause
  if request.action == 'pause' then
    pause = begin_pause(keys, request.pause, request.length, lock.pause, now)
  elseif lock.pause then
    end_pause(keys, lock.pause, now)
  end

  Slot.sync_lock_key(keys, pause, Slot.read(keys, 0, nil, now), now)
  Queue.wake_first(keys, now)
  return Reply.finish(keys, now, 'done')
end

return main()
