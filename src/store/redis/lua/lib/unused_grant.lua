-- Undoes a grant that its run never used, because the run gave up or gave the lock back. Like any grant, it has
-- recorded its --sequence number and erased another --once-key for good.
--
-- The twin for lock files is src/store/local/state/release.rs.

local Counter = require('lib.counter')
local DueTime = require('lib.due_time')
local Once = require('lib.once')
local Pipeline = require('lib.pipeline')
local Records = require('lib.records')
local Tally = require('lib.tally')

local UnusedGrant = {}

--- Gives the lock back the due time, the attempt, the skipped runs and the reservation that went into the grant of
--- `slot`. Returns the slot's new record, which the caller has to save.
function UnusedGrant.undo(keys, request, lock, slot, now)
  DueTime.give_back(keys, request, lock.once)
  if request.once_per then
    Once.uncount_attempt(lock.once)
    Once.save(keys, lock.once)
  end
  Counter.increment(keys, 'skips', slot.skips or 0)
  Tally.add(keys, Tally.checked(slot.skip_tally))

  slot.ends = 0
  slot.closed_until = 0

  local reserved_until = Records.natural(slot.reserved_until) or 0
  if request.holder.step_of and reserved_until > now then
    return Pipeline.reserve(slot, request, reserved_until - now, now)
  end
  return slot
end

return UnusedGrant
