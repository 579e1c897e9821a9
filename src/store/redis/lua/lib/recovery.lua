-- The recovery pause, which gives the holders time to take their slots back after the server has lost data.
-- The first run to notice the loss starts the pause, and wakes the holders. A flush leaves their connections open, so
-- they would otherwise not notice it until their next regular renewal.

--- @include "records"
--- @include "lock"

local RECOVERY_PAUSE = 2000

--- Keeps a user's pause that is over as `last_pause`, because a job isn't late until some time after that pause.
local function save_last_pause(keys, pause)
  if next(pause) and not is_recovery_pause(pause) then
    redis.call('HSET', keys.state, 'last_pause', encode(pause))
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
  redis.call('HSET', keys.state, 'pause', encode(pause))
  return pause
end
