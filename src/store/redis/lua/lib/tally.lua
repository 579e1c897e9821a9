-- The tally of the runs that were skipped since the last grant. See `SkipTally` in src/model/history/skips.rs.

local Records = require('lib.records')

local Tally = {}

--- Returns a copy of `tally` with valid fields only, or nil if it doesn't count any run.
function Tally.checked(tally)
  tally = Records.table_or_empty(tally)
  local first, last = Records.natural(tally.first), Records.natural(tally.last)
  if not first or not last then return nil end
  return {others = Records.natural(tally.others), first = first, last = last}
end

local function read_tally(keys)
  return Tally.checked(Records.decode(redis.call('HGET', keys.state, 'skip_tally')))
end

--- Adds the tally `more`, which may be nil, to the lock's tally.
function Tally.add(keys, more)
  if not more then return end

  local tally = read_tally(keys) or {first = more.first, last = more.last}
  tally.first = math.min(tally.first, more.first)
  tally.last = math.max(tally.last, more.last)
  if more.others then tally.others = (tally.others or 0) + more.others end
  redis.call('HSET', keys.state, 'skip_tally', Records.encode(tally))
end

--- Removes the lock's tally and returns it, so that it can move into a slot.
function Tally.take(keys)
  local tally = read_tally(keys)
  if tally then redis.call('HDEL', keys.state, 'skip_tally') end
  return tally
end

return Tally
