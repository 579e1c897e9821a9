-- Stores a request's --schedule. See `Schedule` in src/model/lock/schedule.rs.

local Limits = require('lib.limits')
local Once = require('lib.once')
local Records = require('lib.records')

local Schedule = {}

local DUE_TIME_FIELDS = {'cron', 'zone', 'zone_rule', 'period'}

local function is_between(time, first, last)
  return time and time >= first and time <= last
end

local function has_same_due_times(schedule, other)
  for _, field in ipairs(DUE_TIME_FIELDS) do
    if schedule[field] ~= other[field] then return false end
  end
  return true
end

--- Returns the later of two stored times, either of which may be missing.
local function later(time, other)
  time, other = Records.natural(time), Records.natural(other)
  if time and other then return math.max(time, other) end
  return time or other
end

local function save(keys, lock, schedule)
  redis.call('HSET', keys.state, 'schedule', Records.encode(schedule))

  -- The flag saves a release from reading the schedule of a lock that has none.
  if not lock.once.scheduled then
    lock.once.scheduled = true
    Once.save(keys, lock.once)
  end
end

--- Replaces the lock's schedule with `requested`, like `Schedule::replacing`. `is_done` means that the run is
--- being skipped because its work is already done.
function Schedule.record(keys, lock, requested, is_done, now)
  local text, success = unpack(redis.call('HMGET', keys.state, 'schedule', 'success'))
  local schedule = Records.decode(text)

  local has_changed = not has_same_due_times(schedule, requested)
  for _, field in ipairs(DUE_TIME_FIELDS) do
    schedule[field] = requested[field]
  end
  schedule.late_after = requested.late_after

  local since = Records.natural(schedule.since) or 0
  local is_new = since == 0 or since > now + Limits.CLOCKS_DIFFER_MAX
  local was_done = is_between(Records.natural(success), since, now)
    or is_between(Records.natural(schedule.done_at), since, now)
  if is_new or (has_changed and was_done) then schedule.since = now end
  if is_done then schedule.done_at = now end
  save(keys, lock, schedule)
end

--- Returns the copy of the lock's schedule that goes into a new holder's slot, like `Schedule::for_holder`.
function Schedule.for_holder(keys)
  local text, success = unpack(redis.call('HMGET', keys.state, 'schedule', 'success'))
  local schedule = Records.decode(text)

  schedule.done_at = later(success, schedule.done_at)
  return schedule
end

--- Stores a holder's `copy` of the schedule after a data loss, like `Schedule::restoring`.
function Schedule.restore(keys, lock, copy)
  local schedule = Records.decode(redis.call('HGET', keys.state, 'schedule'))
  if not next(schedule) then
    schedule = copy
  elseif has_same_due_times(schedule, copy) then
    schedule.since = math.min(Records.natural(schedule.since) or 0, copy.since)
    schedule.done_at = later(schedule.done_at, copy.done_at)
    schedule.settled_until = later(schedule.settled_until, copy.settled_until)
  end
  save(keys, lock, schedule)
end

--- Lets the success of the run in `slot` settle the due times within its minimum hold, like
--- `Schedule::settle_min_hold`.
function Schedule.settle_min_hold(keys, lock, slot, now)
  if not lock.once.scheduled or slot.closed_until <= now then return end

  local schedule = Records.decode(redis.call('HGET', keys.state, 'schedule'))
  local late_after = Records.natural(schedule.late_after)
  if not late_after then return end

  schedule.settled_until = math.min(slot.closed_until, (Records.natural(slot.since) or 0) + late_after)
  redis.call('HSET', keys.state, 'schedule', Records.encode(schedule))
end

return Schedule
