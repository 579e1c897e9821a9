-- What a holder does besides saving its slot, when its renewal or release finds that the server has lost the grant.

--- @include "records"
--- @include "channel"
--- @include "lock"
--- @include "pipeline"
--- @include "sequence"
--- @include "schedule"
--- @include "recovery"

--- Writes the records that were stored with the grant of `slot`, unless other runs have superseded them.
local function restore_records(keys, request, lock, slot)
  restore_step(keys, slot.holder, slot.fence)

  if request.sequence and not outdated_by(lock, request.sequence) then
    record_sequence(keys, lock, request.sequence, slot.holder, slot.since)
  end
  if slot.schedule and not lock.has_schedule then save_schedule(keys, lock, slot.schedule) end
end

--- Lets the lock's other holders take their slots back. Once `slot` has a record again, a run that wasn't already
--- waiting can't notice the loss, and would take those slots.
local function protect_other_holders(keys, lock, slot, now)
  if is_recovery_pause(lock.pause) then return end

  -- Even an exclusive holder may have company, in the runs that are nested in it.
  wake_all(keys, find_possible_holders(keys, slot.holder.id))

  local is_shared = (natural(slot.slots) or 1) > 1
  if is_shared and not lock.pause then pause_for_recovery(keys, now) end
end
