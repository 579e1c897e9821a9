-- Asks the holders of a lock to stop, or frees their slots by force. Both actions also cancel a pipeline's
-- reservation.
--
-- The twin for lock files is src/store/local/state/stop.rs.
--
-- Keys: lock, state, queue, waiters (see lib/request.lua)
--
-- Request:
--   action       "ask" to ask the holders to stop, or "force" to free their slots.
--   requester    With "ask", the user or the newer run that is making the request.
--   replacement  With "ask", the record that makes older waiters give up (see lib/replace.lua). Optional.
--   seen         The slots to stop, as the caller saw them. If a slot's fencing token or secret token
--                has changed since then, the slot belongs to another run, and is left alone.
--
-- Replies:
--   done
--   newer  Only a later version of tasklock may use this lock.

local Channel = require('lib.channel')
local History = require('lib.history')
local Lock = require('lib.lock')
local Once = require('lib.once')
local Pipeline = require('lib.pipeline')
local Queue = require('lib.queue')
local Records = require('lib.records')
local Replace = require('lib.replace')
local Reply = require('lib.reply')
local Request = require('lib.request')
local Slot = require('lib.slot')

local function is_unchanged(slot, seen)
  return seen.fence == slot.fence and seen.token == (slot.token or '')
end

--- Makes the holder refresh its lease now, so that it notices the change to its slot.
local function wake_holder(keys, holder)
  Channel.wake(keys, Records.text_or_nil(holder.id) or '')
end

local function request_stop(keys, slot, requester, now)
  local is_run = requester.id ~= ''
  slot.stop = requester.who
  slot.successor = nil
  if is_run then slot.successor = requester end
  Slot.save(keys, slot, now)
  wake_holder(keys, slot.holder)
end

--- Refunds the --once-per attempt of a holder that won't get to release its slot, unless a new period has begun.
local function refund_attempt(keys, once, slot)
  if slot.is_attempt ~= true or (slot.since or 0) < (once.first or 0) then return end

  Once.uncount_attempt(once)
  Once.save(keys, once)
end

--- Frees the slot of a crashed run, but leaves its record for the next run to report.
local function end_min_hold(keys, lock, slot, now)
  slot.closed_until = 0
  Slot.save(keys, slot, now)
  if slot.slot == 0 then Slot.sync_lock_key(keys, lock.pause, slot, now) end
end

local function free_by_force(keys, request, lock, slot, now)
  if Slot.state(slot, now) == 'held' then refund_attempt(keys, lock.once, slot) end
  if slot.token and slot.ends > 0 then History.append(keys, slot, {outcome = 'lost', is_neutral = true}, now) end

  -- Increase the fencing token. Otherwise the old holder could assume that the server had lost its data,
  -- and take the slot back.
  local fence = Records.format_fence(tonumber(slot.fence) + 1)
  Slot.save(keys, {slot = slot.slot, fence = fence, ends = 0}, now)

  -- A user who cancels a reservation wants the pipeline to end, so let the new fencing token overtake it. A run
  -- with --replace overtakes the pipeline only if it gets the lock.
  local is_by_user = request.action == 'force' or request.requester.id == ''
  if is_by_user and Slot.state(slot, now) == 'reserved' then
    Pipeline.mark_unfinished(keys, slot.reserved_for)
  else
    Pipeline.carry_over_steps(keys, slot.fence, fence)
  end

  if slot.holder then wake_holder(keys, slot.holder) end
  if slot.slot == 0 then Slot.sync_lock_key(keys, lock.pause, {ends = 0, closed_until = 0}, now) end
end

--- Stores `replacement` in `replaced_by`, unless a newer run is already recorded there. `replacement.stops` is
--- the pipeline that the run stops, now or after a pause, and isn't stored.
local function record_replacement(keys, lock, replacement, slot_zero, now)
  if Replace.is_newer(lock.replaced_by, replacement.came, now) then return end

  if Slot.is_occupied(slot_zero, now) and not slot_zero.successor then
    local pipeline = slot_zero.reserved_for or Records.table_or_empty(slot_zero.holder).step_of
    if pipeline ~= replacement.stops then replacement.spares = pipeline end
  end
  replacement.stops = nil
  redis.call('HSET', keys.state, 'replaced_by', Records.encode(replacement))
end

local function main()
  local keys = Request.read_keys(1)
  local request = Request.read()
  local now = Request.read_clock()

  local lock = Lock.read(keys, now)
  if lock.is_newer then return Reply.build(keys, now, 'newer') end
  Request.start_writing(keys)

  local is_forced = request.action == 'force'
  local has_freed_slot = false
  for _, seen in ipairs(request.seen) do
    local slot = Slot.read(keys, seen.slot, nil, now)
    if is_unchanged(slot, seen) then
      if is_forced and Slot.state(slot, now) == 'crashed' then
        end_min_hold(keys, lock, slot, now)
      elseif (is_forced or slot.reserved_for) and Slot.taken_until(slot, now) > now then
        free_by_force(keys, request, lock, slot, now)
        has_freed_slot = true
      elseif Slot.state(slot, now) == 'held' then
        request_stop(keys, slot, request.requester, now)
      end
    end
  end

  if request.replacement then record_replacement(keys, lock, request.replacement, Slot.read(keys, 0, nil, now), now) end

  if is_forced or has_freed_slot then Queue.wake_first(keys, now) end
  return Reply.finish(keys, now, 'done')
end

return main()
