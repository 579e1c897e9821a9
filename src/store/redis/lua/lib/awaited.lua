-- The field `awaited` of the state hash, which keeps the lock's records from expiring while a run is waiting; see
-- lib/expiry.lua. The queue can't serve that purpose, because its keys have an expiry, so a full server evicts them.
--
-- The last waiter that leaves the queue deletes the field. After an eviction, however, the queue may lack waiters
-- that are asleep, so the field then stays until it lapses, as it does after a waiter was killed.

local Awaited = {}

--- How long the queue's keys and the field last if no waiter renews them. This exceeds the longest `Retry.interval`.
Awaited.LIFETIME = 60000

--- The field's values: every waiter is in the queue, or the queue has been evicted since the field was set.
local IN_QUEUE = 'in_queue'
local EVICTED = 'evicted'

--- Returns the field's stored `value`, or nil if the field is missing or has lapsed.
function Awaited.unless_lapsed(value, last_queued, now)
  if value and now < last_queued + Awaited.LIFETIME then return value end
  return nil
end

--- Whether runs may be waiting that the queue doesn't show. `awaited` is the result of `Awaited.unless_lapsed`. A
--- queue that the caller has emptied since it read the field counts as evicted too.
function Awaited.is_queue_evicted(keys, awaited)
  if not awaited then return false end
  return awaited == EVICTED or redis.call('EXISTS', keys.queue, keys.waiters) < 2
end

--- Returns the value that a waiter's request has to store. Call this before the request changes the queue.
function Awaited.next_value(keys, lock)
  if Awaited.is_queue_evicted(keys, lock.awaited) then return EVICTED end
  return IN_QUEUE
end

--- Deletes the field if the waiter that has just been removed from the queue was the last one.
function Awaited.clear_after_last_waiter(keys)
  if redis.call('ZCARD', keys.queue) > 0 then return end
  if redis.call('HGET', keys.state, 'awaited') == IN_QUEUE then redis.call('HDEL', keys.state, 'awaited') end
end

return Awaited
