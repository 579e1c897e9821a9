-- Each run has a Pub/Sub channel, through which a script can make that run send its next request early.

local function channel_of(keys, id)
  return keys.lock .. ':' .. id
end

--- Tells the run with this id to repeat its request now. Returns false if the run has no subscription. If the
--- Redis user isn't allowed to publish, this assumes that it has one.
local function wake(keys, id)
  return redis.pcall('PUBLISH', channel_of(keys, id), 'ask') ~= 0
end

--- Answers the same question as `wake`, but lets the run sleep.
local function is_subscribed(keys, id)
  return redis.pcall('PUBSUB', 'NUMSUB', channel_of(keys, id))[2] ~= 0
end

--- Like `is_subscribed`, but returns false if the Redis user isn't allowed to find out.
local function is_surely_subscribed(keys, id)
  return (redis.pcall('PUBSUB', 'NUMSUB', channel_of(keys, id))[2] or 0) > 0
end
