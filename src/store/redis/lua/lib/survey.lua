-- The slots of a lock, as seen by a run that wants one of them.
--
-- The twin for lock files is src/store/local/state/slots.rs.

local Limits = require('lib.limits')
local Shortlist = require('lib.shortlist')
local Slot = require('lib.slot')
local Slots = require('lib.slots')
local Summary = require('lib.summary')

local Survey = {}

--- Whether the requesting run is nested in `holder`.
function Survey.is_nested_in(request, holder)
  if not request.ancestors or not holder then return false end

  for _, ancestor in ipairs(request.ancestors) do
    if ancestor == holder.id then return true end
  end
  return false
end

--- Whether the server has gone back to a time before the renewal of `slot` that a waiter has `seen`, as it does
--- when it restarts from a snapshot.
local function has_lost_renewal(slot, seen, now)
  if not seen or seen.slot ~= slot.slot or seen.fence ~= slot.fence then return false end

  local was_ended_on_purpose = not slot.token or slot.ends == 0 or slot.was_killed or slot.is_lost
  if was_ended_on_purpose or not slot.ttl or not seen.ttl then return false end

  -- Compare when the leases began, because a renewal may choose a shorter ttl. A renewal in the future means
  -- that only the clock has gone back.
  local renewed_at = seen.ends - seen.ttl
  return slot.ends - slot.ttl < renewed_at and renewed_at <= now
end

--- Returns the slot, corrected if its record is damaged or was written while the clock was wrong. A
--- corrected slot is also appended to `repairs`, so that `Survey.save` can store it later.
local function reconcile(request, slot, repairs, now)
  if slot.is_broken and slot.slot > 0 and not Slot.is_occupied(slot, now) then
    -- A run may still hold the slot, so block it for one lease. That run's next refresh restores the record.
    local ends = now + (request.ttl or Slot.DEFAULT_TTL)
    local blocked = {slot = slot.slot, fence = slot.fence, ends = ends, closed_until = 0, was_broken = true, now = now}
    table.insert(repairs, blocked)
    return blocked
  end

  if slot.was_late then table.insert(repairs, slot) end
  return slot
end

--- Stores the survey's new summary and its corrected slots.
function Survey.save(keys, survey, now)
  if survey.summary then Summary.save(keys, survey.summary) end

  for _, slot in ipairs(survey.repairs) do
    Slot.save(keys, slot, now)
    if slot.slot == 0 then redis.call('PEXPIRE', keys.lock, Slot.taken_until(slot, now) - now) end
  end
end

--- Whether the run's earliest start time depends on the minimum hold of `slot` rather than `other`. A run
--- that needs all slots is blocked until every minimum hold has expired. Any other run can start as soon as
--- one has.
local function decides_min_hold(slot, other, needs_all)
  if not other then return true end
  if needs_all then return slot.closed_until >= other.closed_until end
  return slot.closed_until < other.closed_until
end

--- Whether `slot` only looks crashed. A run that is still requesting the lock hasn't started its command: it
--- either never received the grant, or discarded the grant because the server's name had moved.
local function is_unused_grant(request, slot, now)
  return Slot.state(slot, now) == 'crashed' and slot.holder.id == request.holder.id
end

--- Reconciles `slots`, without writing anything. Returns a survey of those slots, which is a table with these fields:
---
---   by_number  The slots, by slot number.
---   own        The slot that the request's token holds.
---   unused     The slot of an earlier grant to this run, if that grant has expired; see `is_unused_grant`.
---   occupied   An occupied slot that is in the run's way.
---   min_hold   The slot whose minimum hold is in the run's way.
---   crashed    An array of the slots whose holders crashed.
---   repairs    An array of the slots whose records have to be saved again.
---   restored   The slot whose lease the server had lost, and the run has put back; see `has_lost_renewal`.
---   running    How many slots are held by runs.
---   is_nested  Whether the run is nested in one of those runs.
---   is_in_use  Whether any slot is occupied or under a minimum hold.
---   next_end   The earliest time at which a slot that is taken becomes available.
local function examine(request, slots, now)
  -- A run without --slots excludes all other runs, so every slot can be in its way.
  local needs_all = request.slots == 1
  local survey = {by_number = {}, next_end = Limits.NEVER, running = 0, crashed = {}, repairs = {}}

  for _, stored in ipairs(slots) do
    local slot = reconcile(request, stored, survey.repairs, now)
    if has_lost_renewal(slot, request.seen, now) then
      slot.ends = request.seen.ends
      slot.ttl = request.seen.ttl
      table.insert(survey.repairs, slot)
      survey.restored = slot
    end
    if is_unused_grant(request, slot, now) then
      slot.ends = 0
      slot.closed_until = 0
      survey.unused = slot
    end

    local state = Slot.state(slot, now)
    local available_at = Slot.available_at(slot, request, now)
    local is_relevant = needs_all or slot.slot < request.slots
    survey.by_number[slot.slot] = slot

    if available_at > now then
      survey.is_in_use = true
      survey.next_end = math.min(survey.next_end, available_at)
    end

    if state == 'held' then
      survey.running = survey.running + 1
      if slot.token == request.token then survey.own = slot end
      if Survey.is_nested_in(request, slot.holder) then survey.is_nested = true end
    elseif state == 'crashed' then
      table.insert(survey.crashed, slot)
    end

    if is_relevant and Slot.is_occupied(slot, now) then
      -- Prefer to report a slot that is held by a run that this run is nested in, so that the caller can
      -- detect the deadlock.
      local is_deadlock = needs_all and Survey.is_nested_in(request, slot.holder)
      if is_deadlock or not survey.occupied then survey.occupied = slot end
    elseif is_relevant and available_at > now and decides_min_hold(slot, survey.min_hold, needs_all) then
      survey.min_hold = slot
    end
  end
  return survey
end

--- Returns a survey of slot 0 and every other slot that has a record. It has two further fields:
---
---   is_complete  Always true.
---   summary      A new summary of the slots, if the lock is large enough to need one.
function Survey.read(keys, request, now)
  local slots = Slots.read(keys, request.token, now)
  -- The summary describes the stored records, so make it before `examine` corrects the slots.
  local summary = Slots.summarize(slots, now)

  local survey = examine(request, slots, now)
  survey.is_complete = true
  survey.summary = summary
  return survey
end

--- Returns a survey of the slots that lib/shortlist.lua picks, or nil if all slots have to be read.
function Survey.read_shortlist(keys, request, now)
  local slots = Shortlist.read(keys, request, now)
  if not slots then return nil end
  local survey = examine(request, slots, now)

  -- A slot that wasn't read may be available, so a waiter that turns out to be the first has to ask again at once.
  survey.next_end = now
  return survey
end

return Survey
