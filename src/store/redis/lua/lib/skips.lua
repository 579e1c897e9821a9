-- Counts the skipped runs, and records who was in their way.
--
-- The twin for lock files is src/store/local/state/participants.rs.

local Counter = require('lib.counter')
local History = require('lib.history')
local Participants = require('lib.participants')
local Records = require('lib.records')
local Slot = require('lib.slot')
local Tally = require('lib.tally')

local Skips = {}

--- The stored `cause` of a run that was skipped because it was another waiter's turn. Despite the spelling,
--- it has nothing to do with a pipeline's reservation.
local WAITER_AHEAD = 'reserved'

--- Counts a skipped run. If `slot` belongs to a run, also records that this run caused the skip. A repeated
--- request is counted only once.
function Skips.count(keys, holder, slot, now)
  if Participants.is_skip_recorded(keys, holder) then return end
  Counter.increment(keys, 'skips', 1)
  Tally.add(keys, {first = now, last = now})
  if not slot or not slot.token then return end

  slot.blocked = (Records.natural(slot.blocked) or 0) + 1
  slot.blocked_at = now
  slot.blocked_who = holder.who
  Slot.save(keys, slot, now)

  -- If only a minimum hold was in the way, the slot's run has already finished. Update its history record
  -- too.
  if not Slot.is_occupied(slot, now) then History.copy_blocked(keys, slot) end
end

--- Counts a run that was skipped although the lock may have been free, for example because the job is done.
function Skips.count_other(keys, holder, now)
  if Participants.is_skip_recorded(keys, holder) then return end
  Tally.add(keys, {others = 1, first = now, last = now})
end

--- Records that a run was skipped because of `obstacle`, which may have a `pause`, an `occupied` slot
--- and a `first_waiter` whose turn it is. If it has none of them, the lock was just changing hands.
function Skips.record(keys, request, obstacle, now)
  if obstacle.first_waiter then
    Skips.count(keys, request.holder, nil, now)
    Participants.record_request(keys, request, WAITER_AHEAD, obstacle.first_waiter.holder, now)
    return
  end

  Skips.count(keys, request.holder, obstacle.occupied, now)
  if obstacle.pause then
    Participants.record_request(keys, request, 'paused', obstacle.pause, now)
  elseif obstacle.occupied then
    local holder = Records.table_or_empty(obstacle.occupied.holder)
    local blocker = {who = holder.who, reason = holder.reason, reserved_for = obstacle.occupied.reserved_for}
    Participants.record_request(keys, request, 'held', blocker, now)
  else
    Participants.record_request(keys, request, WAITER_AHEAD, nil, now)
  end
end

return Skips
