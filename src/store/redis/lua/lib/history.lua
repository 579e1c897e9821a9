-- The history of finished runs, which is a ring buffer in the state hash.

--- @include "limits"
--- @include "records"
--- @include "lock"
--- @include "skips"

local function history_field(number)
  return 'run:' .. number % HISTORY_MAX
end

--- Builds the history record for the holder of `slot`. `result` has the fields of a release request
--- that describe how the run finished. It is empty for a run that never released its slot.
local function past_run(slot, result, now)
  local outcome = result.outcome
  if not outcome and slot.is_lost == true then outcome = 'lost' end
  if not outcome then outcome = 'vanished' end

  -- The clock may have been set back since the run started.
  local started = math.min(slot.since or now, now)

  local run = {
    slot = slot.slot,
    fence = slot.fence,
    started = started,
    waited = slot.waited,
    outcome = outcome,
    holder = slot.holder,
    skips = slot.skips or 0,
    skip_tally = checked_tally(slot.skip_tally),
    is_neutral = result.is_neutral or nil,
    stopped_by = slot.stop,
    blocked = slot.blocked,
    blocked_at = slot.blocked_at,
    blocked_who = slot.blocked_who,
    exit_code = result.exit_code,
    last_line = result.last_line,
  }
  if outcome ~= 'vanished' then run.ms = math.max((result.ended_at or now) - started, 0) end
  if result.is_success then run.once_key = result.once_key end
  return run
end

--- Whether the run neither continues nor ends a series of failures. The Rust counterpart is
--- `PastRun::assessment`.
local function is_neutral(run)
  return run.is_neutral == true or (run.outcome == 'lost' and type(run.stopped_by) == 'string')
end

local function is_success(run)
  local has_succeeded = run.outcome == 'released' or table_or_empty(run.outcome).exit == 0
  return has_succeeded and not is_neutral(run)
end

local function read_run(keys, number)
  return decode(redis.call('HGET', keys.state, history_field(number)))
end

--- Returns the number of consecutive failed runs, counting back from run number `newest`.
---
--- A run's record normally includes this count, so only one record is read. Versions up to 0.7 don't
--- write the count, so their runs are counted one by one.
local function failures_in_a_row(keys, newest)
  local failures = 0
  for number = newest, math.max(newest - HISTORY_MAX + 1, 1), -1 do
    local run = read_run(keys, number)
    if not run.outcome or is_success(run) then break end

    local recorded = natural(run.failures)
    if recorded then return failures + recorded end
    if not is_neutral(run) then failures = failures + 1 end
  end
  return failures
end

local function append_to_history(keys, slot, result, now)
  local number = increment(keys, 'runs', 1)
  local run = past_run(slot, result, now)

  local before = failures_in_a_row(keys, number - 1)
  if is_neutral(run) then
    run.failures = before
  elseif not is_success(run) then
    run.failures = before + 1
  elseif before > 0 then
    run.recovered_from = before
  end
  redis.call('HSET', keys.state, history_field(number), encode(run))
end
