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

local Lock = require('lib.lock')
local Participants = require('lib.participants')
local Records = require('lib.records')
local Reply = require('lib.reply')
local Request = require('lib.request')

local function main()
  local keys = Request.read_keys(1)
  local participant = Request.read().participant
  local now = Request.read_clock()

  local lock = Lock.read(keys, now)
  if lock.is_newer then return Reply.build(keys, now, 'newer') end
  Request.start_writing(keys)

  redis.call('HSET', keys.state, Participants.field(participant.who), Records.encode(participant))
  return Reply.finish(keys, now, 'done')
end

return main()
