-- Stores a request's --schedule. See `Schedule` in src/model/lock/schedule.rs.

--- @include "limits"
--- @include "records"
--- @include "once"

local REQUESTED_FIELDS = {'cron', 'zone', 'zone_rule', 'period', 'late_after'}

--- Replaces the lock's schedule with `requested`, but keeps its times. `is_done` means that the run is being
--- skipped because its work is already done.
local function record_schedule(keys, lock, requested, is_done, now)
  local schedule = decode(redis.call('HGET', keys.state, 'schedule'))
  for _, field in ipairs(REQUESTED_FIELDS) do
    schedule[field] = requested[field]
  end

  local since = natural(schedule.since) or 0
  if since == 0 or since > now + CLOCKS_DIFFER_MAX then schedule.since = now end
  if is_done then schedule.done_at = now end
  redis.call('HSET', keys.state, 'schedule', cjson.encode(schedule))

  -- Every version keeps a lock for KEPT_DAYS_ONCE if its `once` record isn't empty.
  if not lock.once.scheduled then
    lock.once.scheduled = true
    save_once(keys, lock.once)
  end
end
