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

--- @include "lib/request"
--- @include "lib/slot"
--- @include "lib/lock"
--- @include "lib/queue"

local function main()
  local keys = read_keys(1)
  local request = read_request()
  local now = read_clock()

  local lock = read_lock(keys, now)
  start_writing(keys)

  local slot = read_slot(keys, request.number, request.token, now)
  if slot.token ~= request.token or not is_occupied(slot, now) then return finish(keys, now, 'done') end

  slot.ends = now
  slot.was_killed = true
  save_slot(keys, slot, now)
  if slot.slot == 0 then sync_lock_key(keys, lock.pause, slot, now) end

  wake_first(keys, now)
  return finish(keys, now, 'done')
end

return main()
