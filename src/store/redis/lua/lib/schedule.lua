-- Stores a request's --schedule. See `Schedule` in src/model/lock/schedule.rs.

--- @include "limits"
--- @include "records"
--- @include "once"

local DUE_TIME_FIELDS = {'cron', 'zone', 'zone_rule', 'period'}

local function is_between(time, first, last)
  return time and time >= first and time <= last
end

local function save_schedule(keys, lock, schedule)
  redis.call('HSET', keys.state, 'schedule', encode(schedule))

  -- Earlier versions keep a lock for KEPT_DAYS_ONCE if its `once` record isn't empty.
  if not lock.once.scheduled then
    lock.once.scheduled = true
    save_once(keys, lock.once)
  end
end

--- Replaces the lock's schedule with `requested`, like `Schedule::replacing`. `is_done` means that the run is
--- being skipped because its work is already done.
local function record_schedule(keys, lock, requested, is_done, now)
  local text, success = unpack(redis.call('HMGET', keys.state, 'schedule', 'success'))
  local schedule = decode(text)

  local has_changed = false
  for _, field in ipairs(DUE_TIME_FIELDS) do
    if schedule[field] ~= requested[field] then has_changed = true end
    schedule[field] = requested[field]
  end
  schedule.late_after = requested.late_after

  local since = natural(schedule.since) or 0
  local is_new = since == 0 or since > now + CLOCKS_DIFFER_MAX
  local was_done = is_between(natural(success), since, now) or is_between(natural(schedule.done_at), since, now)
  if is_new or (has_changed and was_done) then schedule.since = now end
  if is_done then schedule.done_at = now end
  save_schedule(keys, lock, schedule)
end

--- Returns the copy of the lock's schedule that goes into a new holder's slot, like `Schedule::for_holder`.
local function schedule_for_holder(keys)
  local text, success = unpack(redis.call('HMGET', keys.state, 'schedule', 'success'))
  local schedule = decode(text)

  if natural(success) then schedule.done_at = math.max(natural(success), natural(schedule.done_at) or 0) end
  return schedule
end
