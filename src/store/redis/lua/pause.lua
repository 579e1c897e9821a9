-- Pauses a lock, or resumes it.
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

--- @include "lib/records"
--- @include "lib/request"
--- @include "lib/slot"
--- @include "lib/lock"
--- @include "lib/queue"
--- @include "lib/recovery"

--- Whether the pause that is nested in `current` belongs to another user and outlasts `new`.
local function has_no_room_for(current, new)
  local nested = table_or_empty(current.other)
  local nested_until = natural(nested['until']) or 0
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
    other = table_or_empty(other.other)
  elseif has_no_room_for(other, pause) then
    return current
  end
  if (natural(other['until']) or 0) > pause['until'] then pause, other = other, pause end

  other.other = nil
  pause.other = nil
  if next(other) then pause.other = other end
  redis.call('HSET', keys.state, 'pause', encode(pause))
  return pause
end

--- Lifts the current pause.
local function end_pause(keys, current, now)
  current['until'] = now
  current.other = nil
  redis.call('HDEL', keys.state, 'pause')
  save_last_pause(keys, current)
end

local function main()
  local keys = read_keys(1)
  local request = read_request()
  local now = read_clock()

  local lock = read_lock(keys, now)
  if lock.is_newer then return reply(keys, now, 'newer') end
  start_writing(keys)

  local pause
  if request.action == 'pause' then
    pause = begin_pause(keys, request.pause, request.length, lock.pause, now)
  elseif lock.pause then
    end_pause(keys, lock.pause, now)
  end

  sync_lock_key(keys, pause, read_slot(keys, 0, nil, now), now)
  wake_first(keys, now)
  return finish(keys, now, 'done')
end

return main()
