-- The queue of waiters. Each waiter repeats its request periodically, which renews its record. It also
-- subscribes to its own Pub/Sub channel, so that it can be woken sooner.
--
-- A killed waiter can't leave the queue, so other requests drop it. A waiter is *gone* once its record has
-- expired. It is *absent* if it should have a subscription but has none, which means that it was killed or
-- is reconnecting. The first of several absent waiters in a row gets ABSENCE_GRACE to come back. If it
-- doesn't, the absent waiters behind it have had that time too, and are dropped with it. A waiter that was
-- dropped although it is alive gets its position back with its next request.
--
-- A release only wakes the first waiter. Granting it the lock as well would save 0.2 ms, but its job
-- would be stopped at once if Redis failed within the next 100 ms.

local Awaited = require('lib.awaited')
local Channel = require('lib.channel')
local Records = require('lib.records')

local Queue = {}

--- A woken waiter loses its turn unless it repeats its request within this many milliseconds.
Queue.TURN = 1000
--- The record of a waiter near the front of the queue expires within this many milliseconds. Waiters
--- further back sleep longer, so their records last longer.
local FRONT_EXPIRY = 6000
--- How many sleeping waiters are woken to watch the front of the queue. One isn't enough, as it may be stuck.
local WATCHERS = 4
--- How many milliseconds an absent waiter keeps its place.
local ABSENCE_GRACE = 1000
--- The most waiters that one search drops. Dropping this many blocks the server for about 5 milliseconds.
local DROPPED_MAX = 250
--- How soon a waiter continues a search that stopped at DROPPED_MAX.
local SEARCH_PAUSE = 20
--- How far `Queue.wake_nearest_subscribers` looks, and how many channels it checks with each command. By default,
--- Redis accepts no more than 10,000 clients.
local SUBSCRIBERS_MAX = 10000
local CHANNELS_PER_COMMAND = 500
--- A waiter's score is its arrival time in microseconds. Subtracting this number moves the waiter to the
--- front, because it is larger than any arrival time. Waiters that were moved stay in order.
local HEAD_START = 2 ^ 52

function Queue.read_waiter(keys, id)
  return Records.decode(redis.call('HGET', keys.waiters, id))
end

function Queue.is_waiting(waiter, now)
  return (Records.natural(waiter.expires) or 0) > now
end

function Queue.leave(keys, id)
  local had_place = redis.call('ZREM', keys.queue, id) == 1
  local had_record = redis.call('HDEL', keys.waiters, id) == 1

  -- If either was missing, its key may have been evicted, and an empty queue then proves nothing.
  if had_place and had_record then Awaited.clear_after_last_waiter(keys) end
end

--- Moves a waiter to the front of the queue. Waiters that have been moved stay in order of arrival.
function Queue.move_to_front(keys, id)
  local rank = redis.call('ZRANK', keys.queue, id)
  if not rank then return end

  local score = tonumber(redis.call('ZRANGE', keys.queue, rank, rank, 'WITHSCORES')[2])
  if score > 0 then redis.call('ZADD', keys.queue, score - HEAD_START, id) end
end

--- Returns the latest arrival time of any waiter in microseconds, or 0 if nobody is waiting.
function Queue.latest_arrival(keys)
  local last_score = tonumber(redis.call('ZRANGE', keys.queue, -1, -1, 'WITHSCORES')[2]) or 0

  -- A waiter that was moved to the front may have arrived later than all the waiters behind it.
  local moved = redis.call('ZRANGE', keys.queue, '-inf', 0, 'BYSCORE', 'WITHSCORES')
  if #moved == 0 then return last_score end
  return math.max(last_score, tonumber(moved[#moved]) + HEAD_START)
end

--- Starts the first waiter's turn: its record expires unless it requests the lock within Queue.TURN milliseconds.
local function start_turn(keys, id, waiter, now)
  local expires = Records.natural(waiter.expires)
  waiter.expires = math.min(expires, now + Queue.TURN)
  redis.call('HSET', keys.waiters, id, Records.encode(waiter))

  -- If this waiter is stuck, the waiters behind it have to notice. A far-off expiry means that this waiter
  -- was near the back when it went to sleep. The next waiters will then be in a long sleep too, so wake
  -- them.
  if expires > now + FRONT_EXPIRY then
    for _, next_id in ipairs(redis.call('ZRANGE', keys.queue, 1, WATCHERS)) do
      Channel.wake(keys, next_id)
    end
  end
end

--- Finds the first waiter from `rank` on that is neither gone nor has been absent for too long. The search
--- writes nothing, and stops at the caller, whose id is `own_id`. `has_subscriber` is either `Channel.wake` or
--- `Channel.is_subscribed`. Returns a table with these fields:
---
---   id, waiter     The waiter's id and record. Both are nil if the search found nobody.
---   is_absent      Whether that waiter is absent.
---   dropped        The ids of the waiters that were passed over.
---   absentee       The id of a waiter that was passed over because its grace period has run out.
---   is_unfinished  Whether the search stopped at DROPPED_MAX.
local function find_waiter(keys, rank, own_id, has_subscriber, now)
  local found = {dropped = {}}
  local grace_began = 0

  for next_rank = rank, rank + DROPPED_MAX - 1 do
    local id = redis.call('ZRANGE', keys.queue, next_rank, next_rank)[1]
    if not id or id == own_id then return found end

    local waiter = Queue.read_waiter(keys, id)
    if Queue.is_waiting(waiter, now) then
      local is_absent = waiter.polls ~= true and not has_subscriber(keys, id)
      local has_had_grace = (Records.natural(waiter.since) or 0) < grace_began
      if not (is_absent and has_had_grace) then
        found.id, found.waiter, found.is_absent = id, waiter, is_absent
        return found
      end
    end

    if not found.absentee and Records.natural(waiter.absent_since) then
      found.absentee = id
      grace_began = Records.natural(waiter.absent_since) + 1
    else
      table.insert(found.dropped, id)
    end
  end

  found.is_unfinished = true
  return found
end

--- Records the result of `find_waiter`: drops the waiters that it passed over, and starts the grace period of
--- an absent waiter. Returns in how many milliseconds somebody has to search again, or nil.
local function drop_waiters(keys, found, now)
  for _, id in ipairs(found.dropped) do
    Queue.leave(keys, id)
  end

  -- Keep the absentee for the next search, which learns from its record that the grace period is over.
  if found.is_unfinished then return SEARCH_PAUSE end
  if found.absentee then
    Queue.leave(keys, found.absentee)
    -- The waiter may have subscribed in the meantime without repeating its request.
    Channel.wake(keys, found.absentee)
  end
  if not found.is_absent then return nil end

  local waiter = found.waiter
  if not waiter.absent_since then
    waiter.absent_since = now
    waiter.expires = math.min(Records.natural(waiter.expires), now + ABSENCE_GRACE)
    redis.call('HSET', keys.waiters, found.id, Records.encode(waiter))
  end
  return Records.natural(waiter.expires) - now + 1
end

--- Finds the waiter whose turn it is. The arguments and the result are those of `find_waiter`, but `waiter` is
--- an empty record if the search couldn't finish.
function Queue.find_first(keys, own_id, has_subscriber, now)
  local first = find_waiter(keys, 0, own_id, has_subscriber, now)
  if first.is_unfinished then first.waiter = {} end
  return first
end

--- Returns the record of the first waiter that isn't absent, or nil. The record is empty if the search stopped at
--- DROPPED_MAX.
function Queue.first_present_waiter(keys, now)
  local ids = redis.call('ZRANGE', keys.queue, 0, DROPPED_MAX - 1)
  for _, id in ipairs(ids) do
    local waiter = Queue.read_waiter(keys, id)
    if Queue.is_waiting(waiter, now) and (waiter.polls == true or Channel.is_subscribed(keys, id)) then
      return waiter
    end
  end

  if #ids == DROPPED_MAX then return {} end
  return nil
end

--- Wakes the subscribers that are nearest to the front of the queue, so that they continue the search for the
--- first waiter. They may otherwise be in a long sleep while the lock is free.
function Queue.wake_nearest_subscribers(keys)
  local woken = 0

  for rank = 1, SUBSCRIBERS_MAX, CHANNELS_PER_COMMAND do
    local ids = redis.call('ZRANGE', keys.queue, rank, rank + CHANNELS_PER_COMMAND - 1)
    if #ids == 0 then return end

    local channels = {}
    for index, id in ipairs(ids) do
      channels[index] = Channel.name(keys, id)
    end

    -- The reply has two elements for each channel: its name and its number of subscribers.
    local counts = redis.pcall('PUBSUB', 'NUMSUB', unpack(channels))
    for index, id in ipairs(ids) do
      if counts[2 * index] ~= 0 and Channel.wake(keys, id) then woken = woken + 1 end
      if woken == WATCHERS then return end
    end
  end
end

--- Records the result of `Queue.find_first`, and starts the first waiter's turn. Returns the result of
--- `drop_waiters`.
function Queue.advance(keys, first, now)
  local search_in = drop_waiters(keys, first, now)
  if first.id and not first.is_absent then start_turn(keys, first.id, first.waiter, now) end
  return search_in
end

--- Gives the first waiter its turn, on behalf of a caller that isn't waiting. Returns that waiter's record,
--- or nil if nobody is waiting.
function Queue.wake_first(keys, now)
  local first = Queue.find_first(keys, nil, Channel.wake, now)
  if Queue.advance(keys, first, now) then Queue.wake_nearest_subscribers(keys) end
  return first.waiter
end

--- Drops the killed waiters at the front of the queue while the lock isn't available, on behalf of the waiter
--- `own_id`. Returns the result of `drop_waiters`.
function Queue.drop_waiters_at_front(keys, own_id, now)
  local first = find_waiter(keys, 0, own_id, Channel.is_subscribed, now)

  -- A waiter that has become the first has to time its next request to the end of the lease or pause.
  if first.id and (first.absentee or #first.dropped > 0) then Channel.wake(keys, first.id) end
  return drop_waiters(keys, first, now)
end

--- Drops the killed waiters that directly follow the waiter at `position`, which counts from 1. Every killed
--- waiter is either at the front or follows a live one, so the live waiters clean up the whole queue between
--- them. Returns the result of `drop_waiters`.
function Queue.drop_waiters_behind(keys, position, now)
  return drop_waiters(keys, find_waiter(keys, position, nil, Channel.is_subscribed, now), now)
end

return Queue
