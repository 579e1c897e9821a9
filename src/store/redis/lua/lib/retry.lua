-- How long a waiter sleeps before it repeats its request. Waiters at the back sleep longer, because 5,000 waiters at
-- the full rate would use half a CPU core on the server.

local Queue = require('lib.queue')

local Retry = {}

--- How often the waiters at the back of a long queue repeat their requests. With thousands of waiters,
--- these requests make up most of the server's load.
local RETRY_CYCLE = 45000

--- Returns how long a waiter without a Pub/Sub channel sleeps before its next request: half a second at the
--- front of the queue, and up to 5 seconds further back.
function Retry.polling_interval(position)
  -- Long intervals wrap around instead of being capped. Many runs start in the same second, and a cap
  -- would make them all repeat their requests in the same second too.
  local interval = position * 50
  return math.max(500, math.min(interval, 2500 + interval % 2500))
end

--- Returns how long the waiter `id` sleeps if it is at the back of a long queue: between 10 and 55 seconds
--- the first time, and one RETRY_CYCLE from then on.
---
--- Each of these waiters has a fixed point in the cycle, derived from its random id. That spreads their
--- requests evenly, even if they all arrived in the same second. The points are a quarter of a second apart,
--- because the server needs less CPU time for a small batch of requests than for the same requests one by one.
local function time_to_point_in_cycle(id, now)
  local point = (tonumber(id:sub(1, 4), 16) or 0) * 250

  -- A waiter closes its request connection only if it sleeps for at least 10 seconds (`LONG_WAIT` in run.rs).
  local earliest = now + 10000
  local retry_at = earliest + (point - earliest) % RETRY_CYCLE
  return retry_at - now
end

--- Returns how long a waiter sleeps before its next request, unless it is woken. The first 40 waiters sleep
--- for 2 seconds. Each further position adds 200 milliseconds, until the interval reaches RETRY_CYCLE.
function Retry.interval(id, position, first_waiter, now)
  local interval = 2000 + (position - 40) * 200
  if interval >= RETRY_CYCLE then return time_to_point_in_cycle(id, now) end

  -- If another waiter goes first, retry as soon as its turn expires, in case that waiter is stuck.
  if first_waiter then return math.max(interval, Queue.TURN + 1) end
  return math.max(interval, 2000)
end

return Retry
