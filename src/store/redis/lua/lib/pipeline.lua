-- The rules for --step-of. Two records map each pipeline to the fencing token of one of its steps:
--
--   steps     The latest step of each unfinished pipeline. Steps always use slot 0, so a different
--             fencing token in that slot means that another run has held the lock since.
--   finished  The last step of each pipeline that has finished.
--
-- The twin for lock files is src/store/local/state/pipeline.rs.

local Limits = require('lib.limits')
local Queue = require('lib.queue')
local Records = require('lib.records')
local Slot = require('lib.slot')

local Pipeline = {}

local function read_pipelines(keys, field)
  return Records.decode(redis.call('HGET', keys.state, field))
end

local function save_pipelines(keys, field, pipelines)
  redis.call('HSET', keys.state, field, Records.encode(pipelines))
end

--- Stores the pipeline's fencing token in `field`, which is 'steps' or 'finished'. If that record has too
--- many pipelines, the oldest is dropped.
local function record_pipeline(keys, field, pipeline, fence)
  local pipelines = read_pipelines(keys, field)
  pipelines[pipeline] = fence

  local count, oldest = Records.find_oldest(pipelines, Records.fence_or_nil)
  if count > Limits.PIPELINES_MAX then pipelines[oldest] = nil end
  save_pipelines(keys, field, pipelines)
end

function Pipeline.is_reserved_for(slot, pipeline, now)
  return Slot.state(slot, now) == 'reserved' and slot.reserved_for == pipeline
end

function Pipeline.is_running_step_of(slot, pipeline, now)
  return Slot.state(slot, now) == 'held' and slot.holder.step_of == pipeline
end

--- Whether `pipeline` has the lock, either during a step or between two steps.
function Pipeline.has_lock(slot_zero, pipeline, now)
  return Pipeline.is_running_step_of(slot_zero, pipeline, now) or Pipeline.is_reserved_for(slot_zero, pipeline, now)
end

function Pipeline.has_begun(keys, pipeline)
  return read_pipelines(keys, 'steps')[pipeline] ~= nil
end

--- Whether another run has held the lock since the latest step of `pipeline`. A pipeline that has already
--- finished never counts as overtaken, because rerunning one of its steps is a deliberate rollback.
function Pipeline.is_overtaken(keys, pipeline, slot_zero)
  local fence = read_pipelines(keys, 'steps')[pipeline]
  if not fence or fence == slot_zero.fence then return false end

  return not read_pipelines(keys, 'finished')[pipeline]
end

--- Records the fencing token of a pipeline's new step, and moves the pipeline's waiting steps to the front
--- of the queue. They then stay ahead of other pipelines even if this step crashes or loses the lock.
function Pipeline.begin_step(keys, pipeline, fence, now)
  record_pipeline(keys, 'steps', pipeline, fence)

  for _, text in ipairs(redis.call('HVALS', keys.waiters)) do
    local waiter = Records.decode(text)
    local holder = Records.table_or_empty(waiter.holder)
    if holder.step_of == pipeline and Records.text_or_nil(holder.id) and Queue.is_waiting(waiter, now) then
      Queue.move_to_front(keys, holder.id)
    end
  end
end

--- Records a step again after the server has lost its grant. With the fencing token of an earlier step on
--- record, the pipeline would seem overtaken.
function Pipeline.restore_step(keys, holder, fence)
  if holder.step_of then record_pipeline(keys, 'steps', holder.step_of, fence) end
end

--- Lets the pipeline's next step count as its first.
function Pipeline.forget_steps(keys, pipeline)
  local steps = read_pipelines(keys, 'steps')
  steps[pipeline] = nil
  save_pipelines(keys, 'steps', steps)
end

local function finish_pipeline(keys, pipeline, fence)
  Pipeline.forget_steps(keys, pipeline)
  record_pipeline(keys, 'finished', pipeline, fence)
end

--- Returns a record for slot 0 that keeps the lock for the pipeline of the requesting step, for at least as
--- long as the step's minimum hold. The record has no token, because an expired record with a token would
--- look like a crash.
function Pipeline.reserve(slot, request, keep, now)
  local step = request.holder
  local ends = math.max(now + keep, slot.closed_until)
  return {
    slot = 0,
    fence = slot.fence,
    since = now,
    waited = request.waited,
    ttl = ends - now,
    ends = ends,
    closed_until = 0,
    reserved_for = step.step_of,
    holder = {who = step.who, reason = step.reason},
  }
end

--- Finishes the pipeline after its last step, and otherwise reserves the lock for its next step. The step has
--- succeeded or was unnecessary, and has freed `slot`. Returns the slot's new record.
function Pipeline.complete_step(keys, request, slot, now)
  if request.keep > 0 then return Pipeline.reserve(slot, request, request.keep, now) end

  finish_pipeline(keys, request.holder.step_of, slot.fence)
  return slot
end

--- Replaces `old_fence` with `new_fence` in the record of each pipeline's latest step. Freeing a slot by force
--- changes the slot's fencing token. Without this update, the pipeline's next step would conclude that
--- another run had held the lock in between.
function Pipeline.carry_over_steps(keys, old_fence, new_fence)
  local steps = read_pipelines(keys, 'steps')
  for pipeline, fence in pairs(steps) do
    if fence == old_fence then
      steps[pipeline] = new_fence
      save_pipelines(keys, 'steps', steps)
    end
  end
end

--- Lets `pipeline` be overtaken even if it is a rerun of a finished pipeline.
function Pipeline.mark_unfinished(keys, pipeline)
  local finished = read_pipelines(keys, 'finished')
  if not finished[pipeline] then return end

  finished[pipeline] = nil
  save_pipelines(keys, 'finished', finished)
end

return Pipeline
