-- Reads only the few slots of a large semaphore that matter to a run, as picked by the lock's summary.
--
-- A grant to a run with --slots depends on two records: that of the granted slot, which has to be available, and
-- that of slot 0, which must not have an exclusive holder. `Vacancy.find` only offers a slot that was read, and slot 0
-- is always read, so a wrong summary can't cause an overlap. `is_shortlist_enough` in acquire.lua keeps a wrong summary
-- from causing a skip.

local Slot = require('lib.slot')
local Summary = require('lib.summary')

local Shortlist = {}

--- Whether the reply to the run depends on all holders. An exclusive run and a pipeline need every slot, and a
--- rerun can take a slot that the summary doesn't list as available.
local function needs_all_slots(request)
  return request.slots == 1 or request.holder.step_of or request.is_rerun or request.is_preview
end

--- Returns the numbers of the slots to read, as the keys of a table.
local function pick_numbers(request, summary)
  local picked = {[0] = true}

  -- The run takes the first available slot, and wakes the next waiter if there is a second.
  local first = Summary.find_available(summary, 0)
  local second = Summary.find_available(summary, first + 1)
  if first < request.slots then picked[first] = true end
  if second < request.slots then picked[second] = true end

  -- A waiter is told of one holder, and checks with its next request that the server hasn't lost that holder.
  local occupied = Summary.find(summary, Summary.OCCUPIED, 0)
  if occupied then picked[occupied] = true end
  if request.seen then picked[request.seen.slot] = true end

  -- A grant moves all crashed runs to the history.
  for number in Summary.find_all(summary, Summary.CRASHED) do
    picked[number] = true
  end

  -- A repeated request has to get the slot that its token already holds.
  for number in Summary.find_all(summary, Summary.entry(Summary.OCCUPIED, request.token)) do
    picked[number] = true
  end
  return picked
end

--- Returns the picked slots in ascending order, or nil if all slots have to be read instead.
function Shortlist.read(keys, request, now)
  if needs_all_slots(request) then return nil end

  local summary = Summary.read(keys)
  if not summary or Summary.has_lapsed(summary, now) then return nil end

  local slots = {}
  for number in pairs(pick_numbers(request, summary)) do
    local slot = Slot.read(keys, number, request.token, now)
    if Slot.summary_entry(slot, now) ~= Summary.get(summary, number) then return nil end
    table.insert(slots, slot)
  end

  table.sort(slots, function(a, b) return a.slot < b.slot end)
  return slots
end

return Shortlist
