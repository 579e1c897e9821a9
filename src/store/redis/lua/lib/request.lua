-- What every script receives. src/store/redis/keys.rs names the keys, and request.rs beside it builds the requests.
--
-- KEYS lists the keys of a lock in this order. Each script's header says how many it needs.
--
--   lock      A string with the token that holds slot 0. A plain `SET key value NX EX 60` lock
--             uses the same key, so the two kinds of lock exclude each other.
--   state     A hash with all other records of the lock:
--               0, 1, ...          one record per slot
--               limit              the --slots of the last run
--               slot_summary       which slots of a large semaphore are worth reading
--               runs               how many runs have ever finished
--               run:0 ... run:99   the last 100 of those runs
--               skips              how many runs have found the lock busy or paused since the last grant
--               skip_tally         when they were skipped, and how many more for other reasons
--               success            when the last successful run or pipeline finished
--               success_started    when that run started
--               once               the results for --once-per, --once-since and --once-key
--               pause, last_pause  the latest pause, and a user's pause that was lifted or replaced
--               schedule           when the job is due
--               reported           the problems whose repeats --notify-interval holds back
--               last_queued        when a waiter last joined the queue or renewed its place
--               awaited            whether runs are waiting, even if the queue has been evicted
--               replaced_by        the latest run with --replace
--               steps              for each unfinished pipeline, its latest step's fencing token
--               finished           for each finished pipeline, its last step's fencing token
--               sequences          for each source of --sequence, the highest number granted
--               participant:WHO    the latest request of each user@host
--               participants       how many participants are recorded
--               minimum_reader     the oldest format version that may use this lock
--   queue     A sorted set with the ids of the waiters, scored by arrival.
--   waiters   A hash with one record per waiter.
--   released  A string per token. "released" or "lost" bars the token from acquiring the lock again.
--             Any other value is the id of a run that gave up, and bars only that run.
--
-- ARGV[1] is the request as a JSON object. lib/reply.lua describes the reply.
--
-- Durations are in milliseconds, and times are milliseconds since 1970 on the server's clock. A field or
-- variable named `fence` is a fencing token, a number that increases with each grant.

local Request = {}

--- Returns one lock's keys by name, starting from KEYS[first].
function Request.read_keys(first)
  local lock, state, queue, waiters, released = unpack(KEYS, first, first + 4)
  return {lock = lock, state = state, queue = queue, waiters = waiters, released = released}
end

--- Decodes the request. Fields that are null are removed, because cjson.null is truthy.
function Request.read()
  local request = cjson.decode(ARGV[1])
  for field, value in pairs(request) do
    if value == cjson.null then request[field] = nil end
  end
  return request
end

--- Returns the server's time in milliseconds and in microseconds.
function Request.read_clock()
  local time = redis.call('TIME')
  local micros = time[1] * 1000000 + time[2]
  return math.floor(micros / 1000), micros
end

--- Performs a no-op write. Call this before a script's real writes, for two reasons:
---
--- * On a replica, the script then fails before it has done anything.
--- * A server that is out of memory checks only a script's first write. This write needs no memory, so
---   the server accepts it and all the writes that follow.
function Request.start_writing(keys)
  redis.call('HDEL', keys.state, 'no such field')
end

return Request
