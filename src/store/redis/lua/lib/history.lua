-- The history of finished runs, which is a ring buffer in the state hash.
--
-- The twin for lock files is src/store/local/state/history.rs.

local Counter = require('lib.counter')
local Limits = require('lib.limits')
local Records = require('lib.records')
local Tally = require('lib.tally')

local History = {}

function History.field(number)
  return 'run:' .. number % Limits.HISTORY_MAX
end

--- Builds the history record for the holder of `slot`. `result` has the fields of a release request
--- that describe how the run finished. It is empty for a run that never released its slot.
function History.past_run(slot, result, now)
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
    skip_tally = Tally.checked(slot.skip_tally),
    is_neutral = result.is_neutral or nil,
    stopped_by = slot.stop,
    blocked = slot.blocked,
    blocked_at = slot.blocked_at,
    blocked_who = slot.blocked_who,
    exit_code = result.exit_code,
    last_line = result.last_line,
  }
  if outcome == 'vanished' then
    run.gone_at = result.ended_at or math.min(slot.ends, now)
  else
    run.ms = math.max((result.ended_at or now) - started, 0)
  end
  if result.is_success then run.once_key = result.once_key end
  return run
end

--- Whether the run neither continues nor ends a series of failures. The Rust counterpart is
--- `PastRun::assessment`.
local function is_neutral(run)
  return run.is_neutral == true or (run.outcome == 'lost' and type(run.stopped_by) == 'string')
end

local function is_success(run)
  local has_succeeded = run.outcome == 'released' or Records.table_or_empty(run.outcome).exit == 0
  return has_succeeded and not is_neutral(run)
end

local function read_run(keys, number)
  return Records.decode(redis.call('HGET', keys.state, History.field(number)))
end

--- Returns the newest record of the run `id`, or nil if the history has none.
function History.find_run(keys, id)
  local newest = Records.natural(redis.call('HGET', keys.state, 'runs')) or 0

  for number = newest, math.max(newest - Limits.HISTORY_MAX + 1, 1), -1 do
    -- Search the raw JSON for the ID, to avoid decoding the other records.
    local text = redis.call('HGET', keys.state, History.field(number))
    if text and text:find(id, 1, true) then
      local run = Records.decode(text)
      if Records.table_or_empty(run.holder).id == id then return run end
    end
  end
  return nil
end

--- Whether the history has the `result` that the run `id` has reported in a release request.
function History.has_result(keys, id, result)
  local run = History.find_run(keys, id)
  if not run or Records.encode(run.outcome) ~= Records.encode(result.outcome) then return false end

  -- A forced stop or the next grant records a run that has lost its slot as `lost` or `vanished`. A run can report
  -- those outcomes too, but only its own record has the time that it reported.
  if run.outcome == 'vanished' then return run.gone_at == result.ended_at end
  if run.outcome == 'lost' then
    return (Records.natural(run.started) or 0) + (Records.natural(run.ms) or 0) == result.ended_at
  end
  return true
end

--- Returns the number of consecutive failed runs, counting back from run number `newest`.
---
--- A run's record normally includes this count, so only one record is read. Versions up to 0.7 don't
--- write the count, so their runs are counted one by one.
function History.failures_in_a_row(keys, newest)
  local failures = 0
  for number = newest, math.max(newest - Limits.HISTORY_MAX + 1, 1), -1 do
    local run = read_run(keys, number)
    if not run.outcome or is_success(run) then break end

    local recorded = Records.natural(run.failures)
    if recorded then return failures + recorded end
    if not is_neutral(run) then failures = failures + 1 end
  end
  return failures
end

function History.append(keys, slot, result, now)
  local number = Counter.increment(keys, 'runs', 1)
  local run = History.past_run(slot, result, now)

  local before = History.failures_in_a_row(keys, number - 1)
  if is_neutral(run) then
    run.failures = before
  elseif not is_success(run) then
    run.failures = before + 1
  elseif before > 0 then
    run.recovered_from = before
  end
  redis.call('HSET', keys.state, History.field(number), Records.encode(run))
end

--- Copies the count of blocked runs from `slot` to the history record of the slot's last run.
function History.copy_blocked(keys, slot)
  local newest = Records.natural(redis.call('HGET', keys.state, 'runs')) or 0

  for number = newest, newest - Limits.HISTORY_MAX + 1, -1 do
    local text = redis.call('HGET', keys.state, History.field(number))
    if not text then return end

    -- Search the raw JSON for the fencing token, to avoid decoding the other records.
    local run = text:find('"' .. slot.fence .. '"', 1, true) and Records.decode(text)
    if run and run.slot == slot.slot then
      run.blocked = slot.blocked
      run.blocked_at = slot.blocked_at
      run.blocked_who = slot.blocked_who
      redis.call('HSET', keys.state, History.field(number), Records.encode(run))
      return
    end
  end
end

return History
