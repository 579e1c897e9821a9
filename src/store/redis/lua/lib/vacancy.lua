-- Finds the slot that a run could take. `survey` is the result of `Survey.read` or `Survey.read_shortlist`.
--
-- The twin for lock files is src/store/local/state/vacancy.rs.

local Pipeline = require('lib.pipeline')
local Slot = require('lib.slot')
local Survey = require('lib.survey')

local Vacancy = {}

--- Returns the lowest available slot numbered `first` or higher, or nil if there is none.
local function next_available(request, survey, first, now)
  for number = first, request.slots - 1 do
    -- A slot that a complete survey lacks has never been used. In any other survey, that slot may be held.
    local slot = survey.by_number[number] or (survey.is_complete and Slot.decode(number, false))
    if slot and Slot.available_at(slot, request, now) <= now then return slot end
  end
  return nil
end

--- Finds a slot that the run could take. Returns nil if there is none, or else a table with these fields:
---
---   slot         The slot.
---   has_more     Whether another slot is available for the next waiter.
---   is_reserved  Whether the slot is reserved for the run's pipeline.
---   nested_in    The fencing token of the exclusive holder that the run is nested in, if any.
function Vacancy.find(request, lock, survey, now)
  local slot_zero = survey.by_number[0]

  -- A reservation covers only slot 0. A run that was nested in the previous step may still hold another slot.
  if Pipeline.is_reserved_for(slot_zero, request.holder.step_of, now) and survey.running == 0 then
    return {slot = slot_zero, has_more = false, is_reserved = true}
  end

  -- An exclusive holder blocks every slot, except for runs that are nested in that holder.
  local nested_in
  if Slot.available_at(slot_zero, request, now) > now and Slot.is_exclusive(slot_zero, lock.limit) then
    if not Survey.is_nested_in(request, slot_zero.holder) then return nil end
    nested_in = slot_zero.fence
  end

  -- A run without --slots needs every slot to be available.
  if request.slots == 1 and survey.is_in_use then return nil end

  local slot = next_available(request, survey, 0, now)
  if not slot then return nil end
  local has_more = next_available(request, survey, slot.slot + 1, now) ~= nil
  return {slot = slot, has_more = has_more, is_reserved = false, nested_in = nested_in}
end

return Vacancy
