-- The rules for --replace. The `replaced_by` record describes the latest run that has replaced the waiters:
--
--   came      The earliest time at which that run can have started.
--   holder    The run.
--   sequence  Its --sequence, if any.
--   spares    The pipeline that had the lock at the time, unless the run stops that pipeline.
--
-- Whether a run may replace anybody is decided in src/run/acquire/replace.rs, for both stores.
--
-- The twin for lock files is src/store/local/state/replace.rs.

local Records = require('lib.records')
local Sequence = require('lib.sequence')

local Replace = {}

--- Whether the run in the record `latest` started after `started_at`.
function Replace.is_newer(latest, started_at, now)
  local latest_started_at = Records.natural(latest.came) or 0

  -- Ignore a start time in the future: the clock must have been wrong.
  return latest_started_at > started_at and latest_started_at <= now
end

--- Returns the holder record of the newer run that replaces the requesting run, or nil.
function Replace.find_replacement(lock, request, started_at, now)
  local latest = lock.replaced_by
  local newer_run = Records.table_or_empty(latest.holder)
  if not Replace.is_newer(latest, started_at, now) or newer_run.id == request.holder.id then return nil end

  local pipeline = request.holder.step_of
  if pipeline and (pipeline == newer_run.step_of or pipeline == latest.spares) then return nil end
  if request.sequence and Sequence.is_after(request.sequence, Records.table_or_empty(latest.sequence)) then
    return nil
  end
  return newer_run
end

return Replace
