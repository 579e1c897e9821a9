-- The recovery pause, which gives the holders time to take their slots back after the server has lost data.
-- Whoever first notices the loss starts the pause.

--- @include "records"
--- @include "lock"

local RECOVERY_PAUSE = 2000
--- The `who` and `reason` that tell this pause from a user's.
local RECOVERY_WHO = 'tasklock'
local RECOVERY_REASON = 'Redis has lost its data'

--- Whether `pause`, which may be nil, is a recovery pause that no user's pause has joined.
local function is_recovery_pause(pause)
  return pause ~= nil and pause.who == RECOVERY_WHO and pause.reason == RECOVERY_REASON and not pause.other
end

--- Keeps a user's pause that is over as `last_pause`, because a job isn't late until some time after that pause.
local function save_last_pause(keys, pause)
  if next(pause) and not is_recovery_pause(pause) then
    redis.call('HSET', keys.state, 'last_pause', cjson.encode(pause))
  end
end

--- Starts the recovery pause and returns it. No other pause may be in effect.
local function pause_for_recovery(keys, now)
  save_last_pause(keys, decode(redis.call('HGET', keys.state, 'pause')))

  local pause = {
    since = now,
    ['until'] = now + RECOVERY_PAUSE,
    who = RECOVERY_WHO,
    reason = RECOVERY_REASON,
  }
  redis.call('HSET', keys.state, 'pause', cjson.encode(pause))
  return pause
end

--- Starts the recovery pause for the other holders of a semaphore when a holder restores its `slot`. A run that
--- wasn't already waiting can't notice the loss, and would take their slots.
local function protect_other_holders(keys, slot, now)
  local is_shared = (natural(slot.slots) or 1) > 1
  if is_shared and not read_lock(keys, now).pause then pause_for_recovery(keys, now) end
end
