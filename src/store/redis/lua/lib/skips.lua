-- The tally of the runs that were skipped since the last grant. See `SkipTally` in src/model/history/skips.rs.

--- @include "records"

--- Returns a copy of `tally` with valid fields only, or nil if it doesn't count any run.
local function checked_tally(tally)
  tally = table_or_empty(tally)
  local first, last = natural(tally.first), natural(tally.last)
  if not first or not last then return nil end
  return {others = natural(tally.others), first = first, last = last}
end

local function read_tally(keys)
  return checked_tally(decode(redis.call('HGET', keys.state, 'skip_tally')))
end

--- Adds the tally `more`, which may be nil, to the lock's tally.
local function add_to_tally(keys, more)
  if not more then return end

  local tally = read_tally(keys) or {first = more.first, last = more.last}
  tally.first = math.min(tally.first, more.first)
  tally.last = math.max(tally.last, more.last)
  if more.others then tally.others = (tally.others or 0) + more.others end
  redis.call('HSET', keys.state, 'skip_tally', encode(tally))
end

--- Removes the lock's tally and returns it, so that it can move into a slot.
local function take_tally(keys)
  local tally = read_tally(keys)
  if tally then redis.call('HDEL', keys.state, 'skip_tally') end
  return tally
end
