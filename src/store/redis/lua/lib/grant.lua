-- Writes a grant, once the checks in acquire.lua have passed. The arguments `lock`, `survey` and `vacancy` are the
-- results of `Lock.read`, `Survey.read` and `Vacancy.find`.
--
-- The twin for lock files is src/store/local/state/acquire.rs.

local DueTime = require('lib.due_time')
local History = require('lib.history')
local Limits = require('lib.limits')
local Once = require('lib.once')
local Participants = require('lib.participants')
local Pipeline = require('lib.pipeline')
local Queue = require('lib.queue')
local Records = require('lib.records')
local Schedule = require('lib.schedule')
local Sequence = require('lib.sequence')
local Slot = require('lib.slot')
local Tally = require('lib.tally')

local Grant = {}

--- Builds the `granted` result for the holder of `slot`.
local function result_for(slot, now)
  local result = {fence = slot.fence, slot = slot.slot, since = slot.since}

  if type(slot.after_crash) == 'table' then
    result.after_crash = slot.after_crash
    result.after_crash.now = now
  end
  return {granted = result}
end

--- Grants `slot` again to the token that already holds it, and returns the result.
function Grant.again(keys, request, lock, slot, now)
  if slot.holder.id ~= request.holder.id then
    -- Another run acquired the slot with this token, so release.lua must not free it if this run gives up.
    slot.is_inherited = true
    -- That other run was already told of any crash.
    slot.after_crash = nil
  end

  slot.holder = request.holder
  slot.ttl = request.ttl
  Slot.extend_lease(keys, slot, now)
  if request.sequence then Sequence.record(keys, lock, request.sequence, request.holder, now) end
  return result_for(slot, now)
end

--- Moves the crashed runs to the history. Returns a summary of the first crash, or nil.
local function clear_crashes(keys, crashed_slots, now)
  for _, crashed in ipairs(crashed_slots) do
    History.append(keys, crashed, {}, now)
    crashed.ends = 0
    Slot.save(keys, crashed, now)
  end

  local first = crashed_slots[1]
  if not first then return nil end
  return {
    slot = first.slot,
    fence = first.fence,
    since = first.since,
    holder = first.holder,
    stop = first.stop,
    successor = first.successor,
    is_reported = first.is_reported,
  }
end

--- Frees the slot of the run's `unused` grant, and gives `lock` back the attempt and the skipped runs that
--- went into that grant. The caller has to save `lock`.
local function undo_grant(keys, request, lock, unused, now)
  Slot.save(keys, unused, now)
  if request.once_per then Once.uncount_attempt(lock.once) end
  lock.skips = lock.skips + (unused.skips or 0)
  Tally.add(keys, Tally.checked(unused.skip_tally))
end

--- Makes the run the holder of the vacant slot. Returns the result and the new slot.
function Grant.vacant_slot(keys, request, lock, survey, vacancy, now, micros)
  if request.queued > 0 then Queue.leave(keys, request.holder.id) end
  local after_crash = clear_crashes(keys, survey.crashed, now) or vacancy.slot.unreported_crash
  if survey.unused then
    undo_grant(keys, request, lock, survey.unused, now)
    after_crash = after_crash or survey.unused.after_crash
  end

  -- Basing the fencing token on the time keeps it increasing even if the lock's records were lost.
  local fence = math.max(tonumber(vacancy.slot.fence) + 1, micros)
  if fence > Limits.FENCE_MAX then fence = micros end

  local skip_tally = Tally.take(keys)
  local slot = {
    slot = vacancy.slot.slot,
    token = request.token,
    fence = Records.format_fence(fence),
    since = now,
    waited = request.waited,
    ttl = request.ttl,
    closed_until = now + request.min_hold,
    holder = request.holder,
    skips = lock.skips,
    skip_tally = skip_tally,
    slots = request.slots,
    nested_in = vacancy.nested_in,
    schedule = request.schedule and Schedule.for_holder(keys),
    cron_mark = request.cron_mark,
    -- Store the earlier run's crash, so that a repeated request gets the same reply.
    after_crash = after_crash,
  }
  if request.once_per then slot.is_attempt = true end
  if request.holder.step_of and not Pipeline.has_begun(keys, request.holder.step_of) then slot.is_first_step = true end
  if vacancy.is_reserved then slot.reserved_until = vacancy.slot.ends end
  Slot.extend_lease(keys, slot, now)
  Participants.record_request(keys, request, nil, nil, now)

  if lock.limit ~= request.slots or lock.skips > 0 then
    redis.call('HSET', keys.state, 'limit', request.slots, 'skips', 0)
  end
  if request.once_per then
    Once.enter_period(lock.once, Once.started_at(request, now), request.once_per, now)
    lock.once.attempts = lock.once.attempts + 1
    Once.save(keys, lock.once)
  end
  Once.forget_other_key(keys, request, lock.once)
  DueTime.take(keys, request, lock.once)
  if request.sequence then Sequence.record(keys, lock, request.sequence, request.holder, now) end
  if request.holder.step_of then Pipeline.begin_step(keys, request.holder.step_of, slot.fence, now) end
  if vacancy.has_more then Queue.wake_first(keys, now) end

  return result_for(slot, now), slot
end

return Grant
