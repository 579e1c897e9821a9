-- Marks a participant (a user@host) as retired, so that it isn't reported as missing when it stops
-- requesting the lock.
--
-- Keys: lock, state (see lib/request.lua)
--
-- Request:
--   participant  The participant's new record, in which the caller has set `is_retired`.
--
-- Replies:
--   done
--   newer  Only a later version of tasklock may use this lock.

--- @include "lib/records"
--- @include "lib/request"
--- @include "lib/lock"
--- @include "lib/participants"

local function main()
  local keys = read_keys(1)
  local participant = read_request().participant
  local now = read_clock()

  local lock = read_lock(keys, now)
  if lock.is_newer then return reply(keys, now, 'newer') end
  start_writing(keys)

  redis.call('HSET', keys.state, participant_field(participant.who), encode(participant))
  return finish(keys, now, 'done')
end

return main()
