-- Extends a holder's lease.
--
-- Keys: lock, state (see lib/request.lua)
--
-- Request:
--   token       The holder's secret.
--   slot        The run's copy of its slot from the last reply. `tasklock refresh` omits this field.
--   ttl         The length of the new lease in milliseconds. It defaults to the length of the last lease.
--   in_cluster  For a Cluster URL, how many servers the URL names, to detect a standalone server.
--   sequence    The run's --sequence, which is only used if the server has lost the grant.
--
-- Replies:
--   held                    The lease was extended.
--   retaken                 The server had lost the lock, and the caller has taken it back.
--   stop_requested(holder)  A user or a newer run has asked the caller to stop.
--   lost(reason)            The caller no longer holds the lock. The reason is expired, freed or
--                           taken_over(slot).
--   error ERR               The URL is a Cluster URL, but this is a standalone server.

local Cluster = require('lib.cluster')
local Lock = require('lib.lock')
local OwnSlot = require('lib.own_slot')
local Records = require('lib.records')
local Reply = require('lib.reply')
local Request = require('lib.request')
local Restore = require('lib.restore')
local Slot = require('lib.slot')

--- How long a command may keep running after its lock is lost. tasklock kills the command within two
--- seconds, and the third second is a safety margin.
local KILL_GRACE = 3000

--- Returns the user or the newer run that has asked the slot's holder to stop, or nil.
local function stop_requester(slot)
  if not slot.stop then return nil end

  -- `successor` describes the requester if that is a run.
  local successor = Records.table_or_empty(slot.successor)
  if successor.who == slot.stop then return successor end
  return {who = slot.stop}
end

--- Marks the holders of incompatible slots that a restored snapshot still shows. They had lost the lock before
--- `slot` was granted, and must not carry on as if they hadn't. Their records have to stay, because a token
--- that is only in the lock key would pass for a plain SET NX lock.
local function mark_stale_holders(keys, slot, now)
  for _, stale in ipairs(OwnSlot.incompatible_slots(keys, slot, now)) do
    if stale.token and stale.ends > 0 then
      stale.is_lost = true
      Slot.save(keys, stale, now)
    end
  end
end

--- Makes sure that `limit` covers a slot that was taken back, so that `tasklock status` shows the semaphore's size.
local function restore_limit(keys, lock, slot)
  local slots = Records.natural(slot.slots) or 1
  if slots > lock.limit then redis.call('HSET', keys.state, 'limit', slots) end
end

local function main()
  local keys = Request.read_keys(1)
  local request = Request.read()
  local now = Request.read_clock()
  Request.start_writing(keys)

  local slot, was_forgotten = OwnSlot.find(keys, request, now)
  if not slot then
    OwnSlot.record_loss(keys, request.token, KILL_GRACE, now)
    return Reply.build(keys, now, {lost = OwnSlot.explain_loss(keys, request, now)})
  end
  if slot.is_lost then return Reply.finish(keys, now, {lost = 'freed'}) end
  if not Slot.is_occupied(slot, now) then
    -- A run reports the loss of its lock itself, so the next run must not report a crash as well.
    if request.slot then
      slot.is_reported = true
      Slot.save(keys, slot, now)
    end
    return Reply.finish(keys, now, {lost = 'expired'})
  end
  if was_forgotten and Cluster.is_standalone(keys, request.in_cluster) then return Cluster.standalone_error() end

  -- After a stop request, a run keeps the lock until its command has exited. `tasklock refresh` has no
  -- command to stop, so it must not extend the lease.
  local requester = stop_requester(slot)
  if requester and not request.slot then return Reply.finish(keys, now, {stop_requested = requester}) end

  local was_key_missing = slot.slot == 0 and redis.call('EXISTS', keys.lock) ~= 1
  slot.ttl = request.ttl or slot.ttl or Slot.DEFAULT_TTL
  Slot.extend_lease(keys, slot, now)
  if was_forgotten then
    local lock = Lock.read(keys, now)
    mark_stale_holders(keys, slot, now)
    restore_limit(keys, lock, slot)
    Restore.records(keys, request, lock, slot)
    Restore.protect_other_holders(keys, lock, slot, now)
  end

  if requester then return Reply.build(keys, now, {stop_requested = requester}) end
  if was_forgotten or was_key_missing then return Reply.build(keys, now, 'retaken', slot) end
  return Reply.build(keys, now, 'held', slot)
end

return main()
