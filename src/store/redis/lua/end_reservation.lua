-- Frees a lock that is reserved for a pipeline, for use when the pipeline's next step will never run.
--
-- The pipeline isn't marked as finished. If another run takes the lock and a late step then does arrive,
-- that step is skipped as overtaken.
--
-- The twin for lock files is src/store/local/state/end_reservation.rs.
--
-- Keys: lock, state, queue, waiters (see lib/request.lua)
--
-- Request:
--   pipeline  The pipeline's ID, as given to --step-of.
--
-- Replies:
--   ended
--   not_reserved        Nothing was changed, because the lock is free or belongs to someone else.
--   step_running(slot)  Nothing was changed, because a step of the pipeline holds the lock.
--   newer               Only a later version of tasklock may use this lock.

local Lock = require('lib.lock')
local Pipeline = require('lib.pipeline')
local Queue = require('lib.queue')
local Reply = require('lib.reply')
local Request = require('lib.request')
local Slot = require('lib.slot')

local function main()
  local keys = Request.read_keys(1)
  local pipeline = Request.read().pipeline
  local now = Request.read_clock()

  local lock = Lock.read(keys, now)
  if lock.is_newer then return Reply.build(keys, now, 'newer') end
  -- Fail now if this server is a replica, because the checks below could otherwise act on stale data.
  Request.start_writing(keys)

  local slot_zero = Slot.read(keys, 0, nil, now)
  if Pipeline.is_running_step_of(slot_zero, pipeline, now) then
    return Reply.finish(keys, now, {step_running = slot_zero})
  end
  if not Pipeline.is_reserved_for(slot_zero, pipeline, now) then return Reply.finish(keys, now, 'not_reserved') end

  slot_zero.ends = 0
  Slot.save(keys, slot_zero, now)
  Slot.sync_lock_key(keys, lock.pause, slot_zero, now)

  Queue.wake_first(keys, now)
  return Reply.finish(keys, now, 'ended')
end

return main()
