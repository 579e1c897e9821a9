-- Records that a run gets neither the lock nor a place in the queue, and builds the result that says why. A `reason`
-- comes from `reason_to_give_up`, and an `obstacle` from `find_obstacle`, both in acquire.lua.
--
-- The twin for lock files is src/store/local/state/acquire.rs.

local Participants = require('lib.participants')
local Pause = require('lib.pause')
local Pipeline = require('lib.pipeline')
local Queue = require('lib.queue')
local Records = require('lib.records')
local Sequence = require('lib.sequence')
local Skips = require('lib.skips')
local Slot = require('lib.slot')

local Denial = {}

--- Whether a `reason` from `reason_to_give_up` says that the work is already done.
function Denial.means_done(reason)
  return reason == 'done_in_period' or reason == 'done_by_plain_run' or reason == 'done_for_key'
end

--- Describes the run in `slot` for the runs that it keeps out, like `Blocker::of`. Returns null if the
--- slot has no mark.
function Denial.blocker(slot)
  if not slot.cron_mark then return cjson.null end
  return {holder = slot.holder, mark = slot.cron_mark}
end

--- Like `Denial.blocker`, but returns null unless the last holder of `slot_zero` has succeeded.
function Denial.successful_blocker(lock, slot_zero)
  local has_succeeded = slot_zero.ends == 0 and lock.success and slot_zero.since and lock.success >= slot_zero.since
  if not has_succeeded then return cjson.null end
  return Denial.blocker(slot_zero)
end

--- Builds the `skipped` result for a reason from `reason_to_give_up`.
function Denial.result_for_reason(reason, detail)
  if detail then return {skipped = {[reason] = detail}} end
  return {skipped = reason}
end

--- Builds the `skipped` result that says what blocks the run.
function Denial.result_for_obstacle(obstacle, now)
  if obstacle.first_waiter then
    return {skipped = {waiter_ahead = Records.table_or_empty(obstacle.first_waiter.holder)}}
  end
  if obstacle.pause then
    return {skipped = {paused = {pause = obstacle.pause, held = obstacle.occupied, now = now}}}
  end
  return {skipped = {held = obstacle.occupied}}
end

--- Handles a pipeline step that is skipped because its work is already done. The pipeline's reservation is
--- extended or ended, just as if the step had run and succeeded.
local function pass_reservation_on(keys, request, lock, reservation, now)
  reservation.ends = 0
  local slot_zero = Pipeline.complete_step(keys, request, reservation, now)
  Slot.save(keys, slot_zero, now)
  Slot.sync_lock_key(keys, lock.pause, slot_zero, now)
end

--- Whether anybody but the run's own pipeline holds or reserves the lock.
local function is_in_use_by_others(request, survey, now)
  for _, slot in pairs(survey.by_number) do
    if Slot.is_occupied(slot, now) and not Pipeline.is_reserved_for(slot, request.holder.step_of, now) then
      return true
    end
  end
  return false
end

--- Skips the run for a reason from `reason_to_give_up`, and returns the result.
function Denial.give_up(keys, request, lock, survey, vacancy, reason, detail, now)
  if reason == 'min_hold' then
    Skips.count(keys, request.holder, survey.min_hold, now)
  else
    Skips.count_other(keys, request.holder, now)
  end

  local blocker = detail
  if reason == 'outdated' then blocker = detail.holder end
  local cause = reason
  if reason == 'done_by_plain_run' then cause = 'done_in_period' end
  Participants.record_request(keys, request, cause, blocker, now)
  Queue.leave(keys, request.holder.id)

  -- This build's content is already deployed, so no older build may follow it. But don't strand a deployment
  -- that is under way, whose next step would be outdated.
  if reason == 'done_for_key' and request.sequence and not is_in_use_by_others(request, survey, now) then
    Sequence.record(keys, lock, request.sequence, request.holder, now)
  end

  local slot_zero = survey.by_number[0]
  if Denial.means_done(reason) and Pipeline.is_reserved_for(slot_zero, request.holder.step_of, now) then
    pass_reservation_on(keys, request, lock, slot_zero, now)
  end

  -- The next waiter may be able to start, or may have to give up too.
  if vacancy or not survey.occupied then Queue.wake_first(keys, now) end

  if reason == 'failed_in_period' and lock.once.reported_by == request.holder.id then
    return {skipped = {crashed_in_period = detail}}
  end
  return Denial.result_for_reason(reason, detail)
end

--- Skips a run that is blocked and isn't joining the queue, and returns the result.
function Denial.skip(keys, request, obstacle, now)
  if obstacle.queue_front and Queue.advance(keys, obstacle.queue_front, now) then
    Queue.wake_nearest_subscribers(keys)
  end

  -- Only a run that won't wait counts as skipped. Any other run will subscribe and then ask again, and every
  -- run waits for the end of a recovery pause.
  if request.mode == 'try' and not Pause.is_recovery(obstacle.pause) then Skips.record(keys, request, obstacle, now) end
  return Denial.result_for_obstacle(obstacle, now)
end

return Denial
