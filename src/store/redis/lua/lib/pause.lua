-- A lock's pause, during which no run starts. A user sets one with `tasklock pause`.
--
-- The scripts themselves start a recovery pause, which gives the holders time to take their slots back after the
-- server has lost data.
--
-- The twin for lock files is src/store/local/state/pause.rs.

local Limits = require('lib.limits')
local Records = require('lib.records')

local Pause = {}

--- The `who` and `reason` that tell a recovery pause from a user's.
local RECOVERY_WHO = 'tasklock'
local RECOVERY_REASON = 'Redis has lost its data'

local RECOVERY_PAUSE = 2000

--- Whether `pause`, which may be nil, is a recovery pause that no user's pause has joined.
function Pause.is_recovery(pause)
  return pause ~= nil and pause.who == RECOVERY_WHO and pause.reason == RECOVERY_REASON and not pause.other
end

function Pause.is_by_user(pause)
  return pause ~= nil and not Pause.is_recovery(pause)
end

--- Returns the pause if it is in effect, otherwise nil.
function Pause.decode(text, now)
  local pause = Records.decode(text)
  pause['until'] = Records.natural(pause['until']) or 0
  pause.since = Records.natural(pause.since) or 0

  -- Ignore a pause whose start time is in the future: the clock must have been wrong.
  if pause['until'] > now and pause.since <= now + Limits.CLOCKS_DIFFER_MAX then return pause end
  return nil
end

--- Keeps a user's pause that is over as `last_pause`, because a job isn't late until some time after that pause.
function Pause.save_last(keys, pause)
  if next(pause) and not Pause.is_recovery(pause) then
    redis.call('HSET', keys.state, 'last_pause', Records.encode(pause))
  end
end

--- Starts the recovery pause and returns it. No other pause may be in effect.
function Pause.start_recovery(keys, now)
  Pause.save_last(keys, Records.decode(redis.call('HGET', keys.state, 'pause')))

  local pause = {
    since = now,
    ['until'] = now + RECOVERY_PAUSE,
    who = RECOVERY_WHO,
    reason = RECOVERY_REASON,
  }
  redis.call('HSET', keys.state, 'pause', Records.encode(pause))
  return pause
end

return Pause
