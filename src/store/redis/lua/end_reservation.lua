-- Frees a lock that is reserved for a pipeline, for use when the pipeline's next step will never run.
--
-- The pipeline isn't marked as finished. If another run takes the lock and a late step then does arrive,
-- that step is skipped as overtaken.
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

--- @include "lib/request"
--- @include "lib/slot"
--- @include "lib/lock"
--- @include "lib/queue"
--- @include "lib/pipeline"

local function main()
  local keys = read_keys(1)
  local pipeline = read_request().pipeline
  local now = read_clock()

  local lock = read_lock(keys, now)
  if lock.is_newer then return reply(keys, now, 'newer') end
  -- Fail now if this server is a replica, because the checks below could otherwise act on stale data.
  start_writing(keys)

  local slot_zero = read_slot(keys, 0, nil, now)
  if is_running_step_of(slot_zero, pipeline, now) then return finish(keys, now, {step_running = slot_zero}) end
  if not is_reserved_for(slot_zero, pipeline, now) then return finish(keys, now, 'not_reserved') end

  slot_zero.ends = 0
  save_slot(keys, slot_zero, now)
  sync_lock_key(keys, lock.pause, slot_zero, now)

  wake_first(keys, now)
  return finish(keys, now, 'ended')
end

return main()
