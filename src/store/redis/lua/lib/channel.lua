-- Each run has a Pub/Sub channel, through which a script can make that run send its next request early.

local Channel = {}

--- A glob pattern that matches the id of a run.
local ANY_ID = string.rep('[0-9a-f]', 16)

--- Takes the lock's name from the state key, because not every request has the lock key; see `LockKeys::minimal`.
function Channel.name(keys, id)
  return keys.state:match('{(.*)}') .. ':' .. id
end

--- Tells the run with this id to repeat its request now. Returns false if the run has no subscription. If the
--- Redis user isn't allowed to publish, this assumes that it has one.
function Channel.wake(keys, id)
  return redis.pcall('PUBLISH', Channel.name(keys, id), 'ask') ~= 0
end

--- Answers the same question as `Channel.wake`, but lets the run sleep.
function Channel.is_subscribed(keys, id)
  return redis.pcall('PUBSUB', 'NUMSUB', Channel.name(keys, id))[2] ~= 0
end

--- Like `Channel.is_subscribed`, but returns false if the Redis user isn't allowed to find out.
function Channel.is_surely_subscribed(keys, id)
  return (redis.pcall('PUBSUB', 'NUMSUB', Channel.name(keys, id))[2] or 0) > 0
end

--- Returns the ids of the runs that may be holding the lock, judging by their channels alone. Unlike the lock's
--- records, a channel survives FLUSHDB. The result leaves out the run `own_id`, and the queued waiters if the
--- request has the queue's key. It is empty if the server refuses the search.
---
--- The server goes through all of its channels, so call this only if data may have been lost. Channels ignore
--- the database number, so the runs may belong to a lock with the same name in another database.
function Channel.find_possible_holders(keys, own_id)
  local prefix = Channel.name(keys, '')
  local escaped_prefix = prefix:gsub('[%*%?%[%]\\]', '\\%0')

  local ids = {}
  for _, channel in ipairs(redis.pcall('PUBSUB', 'CHANNELS', escaped_prefix .. ANY_ID)) do
    local id = channel:sub(#prefix + 1)
    local is_queued = keys.queue and redis.call('ZRANK', keys.queue, id)
    if id ~= own_id and not is_queued then table.insert(ids, id) end
  end
  return ids
end

function Channel.wake_all(keys, ids)
  for _, id in ipairs(ids) do
    Channel.wake(keys, id)
  end
end

return Channel
