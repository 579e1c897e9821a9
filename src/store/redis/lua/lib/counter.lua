-- The counters in the state hash.

local Records = require('lib.records')

local Counter = {}

--- Adds `count` to a counter in the state hash and returns the sum. A damaged counter counts as zero.
function Counter.increment(keys, field, count)
  local sum = redis.pcall('HINCRBY', keys.state, field, count)
  -- A huge sum counts as damaged too. Subtracting 1 doesn't change it, so a caller's loop would never finish.
  if Records.natural(sum) == sum then return sum end

  redis.call('HSET', keys.state, field, count)
  return count
end

return Counter
