-- The rules for --step-of. Two records map each pipeline to the fencing token of one of its steps:
--
--   steps     The latest step of each unfinished pipeline. Steps always use slot 0, so a different
--             fencing token in that slot means that another run has held the lock since.
--   finished  The last step of each pipeline that has finished.

--- @include "limits"
--- @include "records"
--- @include "slot"
--- @include "queue"

local function read_pipelines(keys, field)
  return decode(redis.call('HGET', keys.state, field))
end

local function save_pipelines(keys, field, pipelines)
  redis.call('HSET', keys.state, field, encode(pipelines))
end

--- Stores the pipeline's fencing token in `field`, which is 'steps' or 'finished'. If that record has too
--- many pipelines, the oldest is dropped.
local function record_pipeline(keys, field, pipeline, fence)
  local pipelines = read_pipelines(keys, field)
  pipelines[pipeline] = fence

  local count, oldest = find_oldest(pipelines, fence_or_nil)
  if count > PIPELINES_MAX then pipelines[oldest] = nil end
  save_pipelines(keys, field, pipelines)
end

local function is_reserved_for(slot, pipeline, now)
  return slot_state(slot, now) == 'reserved' and slot.reserved_for == pipeline
end

local function is_running_step_of(slot, pipeline, now)
  return slot_state(slot, now) == 'held' and slot.holder.step_of == pipeline
end

--- Whether `pipeline` has the lock, either during a step or between two steps.
local function has_lock(slot_zero, pipeline, now)
  return is_running_step_of(slot_zero, pipeline, now) or is_reserved_for(slot_zero, pipeline, now)
end

--- Whether another run has held the lock since the latest step of `pipeline`. A pipeline that has already
--- finished never counts as overtaken, because rerunning one of its steps is a deliberate rollback.
local function is_overtaken(keys, pipeline, slot_zero)
  local fence = read_pipelines(keys, 'steps')[pipeline]
  if not fence or fence == slot_zero.fence then return false end

  return not read_pipelines(keys, 'finished')[pipeline]
end

--- Returns the ids of the waiting steps of `pipeline`.
local function waiting_steps(keys, pipeline, now)
  local ids = {}
  -- While a Cluster moves the lock to another node, a release has no access to the queue.
  if not keys.queue then return ids end

  for _, text in ipairs(redis.call('HVALS', keys.waiters)) do
    local waiter = decode(text)
    local holder = table_or_empty(waiter.holder)
    if holder.step_of == pipeline and text_or_nil(holder.id) and is_waiting(waiter, now) then
      table.insert(ids, holder.id)
    end
  end
  return ids
end

--- Records the fencing token of a pipeline's new step, and moves the pipeline's waiting steps to the front
--- of the queue. They then stay ahead of other pipelines even if this step crashes or loses the lock.
local function begin_step(keys, pipeline, fence, now)
  record_pipeline(keys, 'steps', pipeline, fence)

  for _, id in ipairs(waiting_steps(keys, pipeline, now)) do
    move_to_front(keys, id)
  end
end

--- Records a step again after the server has lost its grant. With the fencing token of an earlier step on
--- record, the pipeline would seem overtaken.
local function restore_step(keys, holder, fence)
  if holder.step_of then record_pipeline(keys, 'steps', holder.step_of, fence) end
end

local function finish_pipeline(keys, pipeline, fence)
  local steps = read_pipelines(keys, 'steps')
  steps[pipeline] = nil
  save_pipelines(keys, 'steps', steps)

  record_pipeline(keys, 'finished', pipeline, fence)
end

--- Returns a record for slot 0 that keeps the lock for the pipeline of the requesting step, for at least as
--- long as the step's minimum hold. The record has no token, because an expired record with a token would
--- look like a crash, to older versions too.
local function reserve(slot, request, keep, now)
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

--- Finishes a pipeline step after it has freed `slot`. Returns the slot's new record, which is a
--- reservation if the pipeline continues. `is_done` says whether the step has succeeded or was unnecessary.
local function end_step(keys, request, slot, is_done, now)
  local pipeline = request.holder.step_of
  local keep = 0
  if is_done then keep = request.keep end
  if is_done and keep == 0 then finish_pipeline(keys, pipeline, slot.fence) end

  local waiting = waiting_steps(keys, pipeline, now)
  if #waiting == 0 and keep == 0 then return slot end
  if #waiting == 0 then return reserve(slot, request, keep, now) end

  -- Another step is already waiting, so reserve the lock for it. Its place in the queue isn't enough,
  -- because earlier versions of tasklock don't move waiting steps to the front. They do respect a
  -- reservation.
  for _, id in ipairs(waiting) do
    wake(keys, id)
  end
  local reservation = reserve(slot, request, math.max(keep, NEXT_STEP_MAX), now)
  if keep == 0 then reservation.is_handover = true end
  return reservation
end
