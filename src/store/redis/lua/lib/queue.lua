-- The queue of waiters. Each waiter repeats its request periodically, which renews its record. It also
-- subscribes to its own Pub/Sub channel, so that it can be woken sooner.

--- @include "records"

--- A woken waiter loses its turn unless it repeats its request within this many milliseconds.
local TURN = 1000
--- The record of a waiter near the front of the queue expires within this many milliseconds. Waiters
--- further back sleep longer, so their records last longer.
local FRONT_EXPIRY = 6000
--- A waiter's score is its arrival time in microseconds. Subtracting this number moves the waiter to the
--- front, because it is larger than any arrival time. Waiters that were moved stay in order.
local HEAD_START = 2 ^ 52

--- Tells the run with this id to repeat its request now. Returns the number of subscribers, or an
--- error table if the Redis user isn't allowed to publish.
local function wake(keys, id)
  return redis.pcall('PUBLISH', keys.lock .. ':' .. id, 'ask')
end

local function read_waiter(keys, id)
  return decode(redis.call('HGET', keys.waiters, id))
end

local function is_waiting(waiter, now)
  return (natural(waiter.expires) or 0) > now
end

local function leave_queue(keys, id)
  redis.call('ZREM', keys.queue, id)
  redis.call('HDEL', keys.waiters, id)
end

--- Moves a waiter to the front of the queue. Waiters that have been moved stay in order of arrival.
local function move_to_front(keys, id)
  local rank = redis.call('ZRANK', keys.queue, id)
  if not rank then return end

  local score = tonumber(redis.call('ZRANGE', keys.queue, rank, rank, 'WITHSCORES')[2])
  if score > 0 then redis.call('ZADD', keys.queue, score - HEAD_START, id) end
end

--- Returns the latest arrival time of any waiter in microseconds, or 0 if nobody is waiting.
local function latest_arrival(keys)
  local last_score = tonumber(redis.call('ZRANGE', keys.queue, -1, -1, 'WITHSCORES')[2]) or 0

  -- A waiter that was moved to the front may have arrived later than all the waiters behind it.
  local moved = redis.call('ZRANGE', keys.queue, '-inf', 0, 'BYSCORE', 'WITHSCORES')
  if #moved == 0 then return last_score end
  return math.max(last_score, tonumber(moved[#moved]) + HEAD_START)
end

--- Starts the first waiter's turn: its record expires unless it requests the lock within TURN milliseconds.
local function start_turn(keys, id, waiter, now)
  local expires = natural(waiter.expires)
  waiter.expires = math.min(expires, now + TURN)
  redis.call('HSET', keys.waiters, id, cjson.encode(waiter))

  -- If this waiter is stuck, the waiters behind it have to notice. A far-off expiry means that this waiter
  -- was near the back when it went to sleep. The next waiters will then be in a long sleep too, so wake
  -- them.
  if expires > now + FRONT_EXPIRY then
    for _, next_id in ipairs(redis.call('ZRANGE', keys.queue, 1, 4)) do
      wake(keys, next_id)
    end
  end
end

--- Finds the first live waiter ahead of the caller, whose id is `own_id`. This writes nothing, but it does
--- wake the waiter, because publishing is how we tell that it is alive. Returns a table with these fields:
---
---   id, waiter  The waiter's id and record. Both are nil if nobody is waiting before the caller.
---   dead        The ids of the dead waiters that were passed over.
local function find_first(keys, own_id, now)
  local dead = {}
  while true do
    local id = redis.call('ZRANGE', keys.queue, #dead, #dead)[1]
    if not id or id == own_id then return {dead = dead} end

    -- A waiter whose channel has no subscriber has crashed. If the waiter polls, or if we aren't allowed
    -- to publish, assume that it is alive. It will repeat its request without being woken.
    local waiter = read_waiter(keys, id)
    if is_waiting(waiter, now) and (waiter.polls == true or wake(keys, id) ~= 0) then
      return {id = id, waiter = waiter, dead = dead}
    end
    table.insert(dead, id)
  end
end

--- Records the result of `find_first`: drops the dead waiters, and starts the first waiter's turn.
local function advance_queue(keys, first, now)
  for _, id in ipairs(first.dead) do
    leave_queue(keys, id)
  end
  if first.waiter then start_turn(keys, first.id, first.waiter, now) end
end

--- Gives the first live waiter its turn. Returns that waiter's record, or nil if nobody is waiting.
local function wake_first(keys, now)
  local first = find_first(keys, nil, now)
  advance_queue(keys, first, now)
  return first.waiter
end
