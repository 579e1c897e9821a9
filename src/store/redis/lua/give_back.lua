-- Undoes a grant that too few replicas have confirmed. Unlike release.lua, this lets the run request the lock again.
--
-- The run repeats this request until the replicas have acknowledged it, so a delayed copy can arrive while the run's
-- job is running under a later grant.
--
-- Keys: lock, state, queue, waiters (see lib/request.lua). During a Cluster migration, the caller sends just the
-- first two keys, as for release.lua.
--
-- Request:
--   number, fence  The slot number and the fencing token of the grant.
--   token, holder, waited, came, once_per
--                  As for acquire.lua.
--
-- Replies:
--   done
--   stopped  Done, but a user or a newer run has stopped the run since the grant, so it has to give up.
--   newer    Only a later version of tasklock may use this lock.

local Counter = require('lib.counter')
local History = require('lib.history')
local Lock = require('lib.lock')
local Participants = require('lib.participants')
local Pipeline = require('lib.pipeline')
local Queue = require('lib.queue')
local Reply = require('lib.reply')
local Request = require('lib.request')
local Slot = require('lib.slot')
local UnusedGrant = require('lib.unused_grant')

--- Whether the run still has the grant in `slot`. An inherited slot belongs to another run with the same token.
local function has_grant(request, slot)
  local is_same_grant = slot.fence == request.fence and slot.token == request.token
  return is_same_grant and slot.ends > 0 and not slot.is_inherited
end

--- Whether the run has been stopped. `stop --force` replaces the slot's record, so only the history shows that.
local function was_stopped(keys, request, slot)
  if slot.fence == request.fence then return slot.stop ~= nil end

  local run = History.find_run(keys, request.holder.id)
  return run ~= nil and run.outcome == 'lost'
end

local function undo_grant(keys, request, lock, slot, now)
  -- A pipeline that has yet to begin can't be overtaken.
  if slot.is_first_step and request.holder.step_of then Pipeline.forget_steps(keys, request.holder.step_of) end

  local freed = UnusedGrant.undo(keys, request, lock, slot, now)
  -- The grant has moved the crashed run to the history, where the next holder wouldn't look for it.
  freed.unreported_crash = slot.after_crash
  Slot.save(keys, freed, now)
  if freed.slot == 0 then Slot.sync_lock_key(keys, lock.pause, freed, now) end

  if keys.queue then Queue.wake_first(keys, now) end
end

local function main()
  local keys = Request.read_keys(1)
  local request = Request.read()
  local now = Request.read_clock()

  local lock = Lock.read(keys, now)
  local slot = Slot.read(keys, request.number, request.token, now)
  if lock.is_newer and not has_grant(request, slot) then return Reply.build(keys, now, 'newer') end
  Request.start_writing(keys)

  local is_first_return = has_grant(request, slot)
  if is_first_return then
    undo_grant(keys, request, lock, slot, now)
  else
    -- WAIT only waits for its connection's last write, and would otherwise count a replica that has fallen silent.
    -- Adding zero changes nothing, but is replicated.
    Counter.increment(keys, 'skips', 0)
  end

  -- After a failover, the new master may have missed both the grant and its first return.
  if is_first_return or Participants.predates_wait_for_replicas(keys, request, now) then
    Participants.record_request(keys, request, 'waiting', Participants.MISSING_REPLICAS, now)
  end

  if was_stopped(keys, request, slot) then return Reply.finish(keys, now, 'stopped') end
  return Reply.finish(keys, now, 'done')
end

return main()
