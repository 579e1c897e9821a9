-- The counters in the state hash.

local Records = require('lib.records')

local Counter = {}

--- Adds `count` to a counter in the state hash and returns the sum. A damaged counter counts as zero.
function Counter.increment(keys, field, count)
  local sum = redis.pcall('HINCRBY', keys.state, field, count)
  -- A loop over huge run numbers would block the server forever, because subtracting 1 doesn't change them.
  if Records.natural(sum) == sum then return sum end

  redis.call('HSET', keys.state, field, count)
  return count
end

return Counter
