-- What a holder does besides saving its slot, when its renewal or release finds that the server has lost the grant.
--
-- The twin for lock files is src/store/local/state/restore.rs.

local Channel = require('lib.channel')
local Pause = require('lib.pause')
local Pipeline = require('lib.pipeline')
local Records = require('lib.records')
local Schedule = require('lib.schedule')
local Sequence = require('lib.sequence')

local Restore = {}

--- Writes the records that were stored with the grant of `slot`, unless other runs have superseded them.
function Restore.records(keys, request, lock, slot)
  Pipeline.restore_step(keys, slot.holder, slot.fence)

  if request.sequence and not Sequence.outdated_by(lock, request.sequence) then
    Sequence.record(keys, lock, request.sequence, slot.holder, slot.since)
  end
  if slot.schedule then Schedule.restore(keys, lock, slot.schedule) end
end

--- Lets the lock's other holders take their slots back. Once `slot` has a record again, a run that wasn't already
--- waiting can't notice the loss, and would take those slots.
function Restore.protect_other_holders(keys, lock, slot, now)
  if Pause.is_recovery(lock.pause) then return end

  -- Even an exclusive holder may have company, in the runs that are nested in it.
  Channel.wake_all(keys, Channel.find_possible_holders(keys, slot.holder.id))

  local is_shared = (Records.natural(slot.slots) or 1) > 1
  if is_shared and not lock.pause then Pause.start_recovery(keys, now) end
end

return Restore
