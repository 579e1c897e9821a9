-- Ends the lease of a run that was killed, once all of its command's processes are gone. As with any
-- expired lease, the slot shows a crash until the next run starts.
--
-- Keys: lock, state, queue, waiters (see lib/request.lua)
--
-- Request:
--   token   The killed run's secret.
--   number  The number of its slot.
--
-- Replies:
--   done

local Lock = require('lib.lock')
local Queue = require('lib.queue')
local Reply = require('lib.reply')
local Request = require('lib.request')
local Slot = require('lib.slot')

local function main()
  local keys = Request.read_keys(1)
  local request = Request.read()
  local now = Request.read_clock()

  local lock = Lock.read(keys, now)
  Request.start_writing(keys)

  local slot = Slot.read(keys, request.number, request.token, now)
  if slot.token ~= request.token or not Slot.is_occupied(slot, now) then return Reply.finish(keys, now, 'done') end

  slot.ends = now
  slot.was_killed = true
  Slot.save(keys, slot, now)
  if slot.slot == 0 then Slot.sync_lock_key(keys, lock.pause, slot, now) end

  Queue.wake_first(keys, now)
  return Reply.finish(keys, now, 'done')
end

return main()
