-- Lets a run that requests the lock notice that the server has lost data, for example in a restart or a flush.
-- The lock may then look free although it has a holder. lib/restore.lua has the holder's side.
--
-- A loss is a table with these optional fields:
--
--   has_lost_holder   The lost data includes the grant of the holder that the run has seen.
--   possible_holders  The result of `Channel.find_possible_holders`, if the run had to search.

local Channel = require('lib.channel')
local Pause = require('lib.pause')
local Pipeline = require('lib.pipeline')
local Records = require('lib.records')
local Slot = require('lib.slot')

local DataLoss = {}

--- Whether the server has forgotten the holder that this run saw in its previous reply. Fencing tokens only
--- increase, so a stored token that is lower than that holder's means that data was lost.
local function has_lost_holder(keys, request, now)
  local seen = request.seen
  if not seen then return false end

  local stored = Slot.read(keys, seen.slot, request.token, now)
  if request.awaits_holder then return tonumber(stored.fence) < tonumber(seen.fence) end

  -- Subtract 1 to ignore a loss that was already handled: `mark_lost_holder` stores a fencing token one
  -- below the holder's.
  return tonumber(stored.fence) < tonumber(seen.fence) - 1
end

--- Whether the server has forgotten this waiter's previous request. It may then also have forgotten a grant
--- that the waiter has never seen.
local function has_lost_request(request, lock)
  return request.last_queued ~= nil and lock.last_queued < request.last_queued
end

--- Returns a loss if the records contradict the run's previous reply, otherwise nil.
function DataLoss.noticed_by_waiter(keys, request, lock, survey, vacancy, now)
  if not vacancy then
    -- The holder in the way may come from a snapshot, and renewing the run's place would hide the loss from the
    -- other waiters. A reservation is left alone, because a pause would delay the pipeline's next step.
    if not lock.pause and survey.running > 0 and has_lost_request(request, lock) then return {} end
    return nil
  end

  if has_lost_holder(keys, request, now) then return {has_lost_holder = true} end
  if survey.restored or has_lost_request(request, lock) then return {} end
  return nil
end

--- Whether the run has to search for holders that the server has forgotten. A lock without a record of any slot
--- is either new or has lost its data, and only the holders' channels can tell which.
local function must_search_for_holders(request, lock, survey)
  if request.is_preview then return false end

  for _, slot in pairs(survey.by_number) do
    if slot.fence ~= '0' then return false end
  end

  -- Search only once for each loss, because a run in another database would otherwise block this lock for good.
  return not Pause.is_recovery(Records.decode(lock.pause_text))
end

--- Returns a loss if the lock has no record of any slot although a run may be holding it, otherwise nil.
function DataLoss.suspected_without_records(keys, request, lock, survey)
  if not must_search_for_holders(request, lock, survey) then return nil end

  local possible_holders = Channel.find_possible_holders(keys, request.holder.id)

  -- After an outage, the lack of a channel proves nothing, because a holder has none until it has reconnected.
  if #possible_holders > 0 or request.follows_failure then return {possible_holders = possible_holders} end
  return nil
end

--- Records that the server's loss of the slot `seen` has been noticed, so that no other waiter pauses the lock
--- for the same loss.
local function mark_lost_holder(keys, seen, now)
  -- The stored fencing token has to stay below the holder's, or the holder would conclude that another run
  -- had taken its slot.
  local fence = Records.format_fence(tonumber(seen.fence) - 1)
  Slot.save(keys, {slot = seen.slot, fence = fence, ends = 0}, now)
  Pipeline.restore_step(keys, seen.holder, fence)
end

--- Starts the recovery pause for `loss` and returns that pause. This also wakes the holders, because a flush leaves
--- their connections open, so they would otherwise not notice it until their next regular renewal.
function DataLoss.start_recovery(keys, request, loss, now)
  if loss.has_lost_holder then mark_lost_holder(keys, request.seen, now) end
  local pause = Pause.start_recovery(keys, now)

  Channel.wake_all(keys, loss.possible_holders or Channel.find_possible_holders(keys, request.holder.id))
  -- The server may refuse the search, but a waiter knows one holder anyway.
  if request.seen then Channel.wake(keys, request.seen.holder.id) end
  return pause
end

return DataLoss
