-- Tracks the participants: each user@host that has requested the lock, and why its latest run didn't start.
--
-- The twin for lock files is src/store/local/state/participants.rs.

local Counter = require('lib.counter')
local Limits = require('lib.limits')
local Records = require('lib.records')

local Participants = {}

--- The blocker of a run that has given the lock back, and waits outside the queue.
Participants.MISSING_REPLICAS = {}

function Participants.field(who)
  return 'participant:' .. who
end

--- Returns two parallel arrays: the participants' fields in the state hash, and their undecoded records.
function Participants.read_all(keys)
  local fields = {}
  for _, field in ipairs(redis.call('HKEYS', keys.state)) do
    -- Only a hash that was edited by hand reaches this limit. `unpack` fails at 8,000 values.
    if #fields < Limits.SLOTS_MAX and field:find('^participant:') then table.insert(fields, field) end
  end

  if #fields == 0 then return fields, {} end
  return fields, redis.call('HMGET', keys.state, unpack(fields))
end

--- Trims the participants to Limits.PARTICIPANTS_MAX, preferring to keep regular ones and then recently seen ones.
--- Without this, containers with random host names would pile up, since each requests the lock only once.
local function prune_participants(keys)
  local fields, texts = Participants.read_all(keys)

  local ranks = {}
  for index, field in ipairs(fields) do
    local participant = Records.decode(texts[index])
    local regularity = math.min(Records.natural(participant.days) or 1, Limits.REGULAR_DAYS)
    ranks[field] = regularity * Limits.NEVER + (Records.natural(participant.at) or 0)
  end
  table.sort(fields, function(a, b) return ranks[a] > ranks[b] end)

  if #fields > Limits.PARTICIPANTS_MAX then
    redis.call('HDEL', keys.state, unpack(fields, Limits.PARTICIPANTS_MAX + 1))
  end
  redis.call('HSET', keys.state, 'participants', Limits.PARTICIPANTS_MAX)
end

local function read_participant(keys, who)
  return Records.decode(redis.call('HGET', keys.state, Participants.field(who)))
end

--- Whether we have already recorded why the run `holder` didn't start.
function Participants.is_skip_recorded(keys, holder)
  local last = read_participant(keys, holder.who)
  return last.id == holder.id and last.cause and last.cause ~= 'waiting'
end

--- Whether the participant's record is from before the run of `request` began to wait for replicas.
function Participants.predates_wait_for_replicas(keys, request, now)
  local last = read_participant(keys, request.holder.who)
  if last.id == request.holder.id then return last.cause == 'waiting' and not last.awaits_replicas end
  return (Records.natural(last.at) or 0) < (request.came or now - request.waited)
end

--- Records a participant's latest request. If the run didn't start, `cause` says why, and `blocker` is
--- the holder, the reservation or the pause that was in the way, or `Participants.MISSING_REPLICAS`.
function Participants.record_request(keys, request, cause, blocker, now)
  local holder = request.holder
  local started_at = request.came or now - request.waited
  local last = read_participant(keys, holder.who)
  local last_at = Records.natural(last.at) or 0
  blocker = Records.table_or_empty(blocker)

  local participant = {
    who = holder.who,
    id = holder.id,
    at = started_at,
    cause = cause,
    by = Records.text_or_nil(blocker.who),
    reason = Records.text_or_nil(blocker.reason),
    reserved_for = Records.text_or_nil(blocker.reserved_for),
    awaits_replicas = blocker == Participants.MISSING_REPLICAS or nil,
    days = Records.natural(last.days) or 0,
    before = last_at,
  }
  if math.floor(last_at / Limits.DAY) < math.floor(started_at / Limits.DAY) then
    participant.days = participant.days + 1
  end
  -- `before` is the previous run's start time, so keep it unchanged when the same run repeats its request.
  if last.id == holder.id then participant.before = Records.natural(last.before or 0) or last_at end
  if request.is_skipped then participant.waited = math.max(now - started_at, 0) end

  -- Pruning has to read every participant, so put it off until there are twice as many as the limit.
  local is_new = redis.call('HSET', keys.state, Participants.field(holder.who), Records.encode(participant)) ~= 0
  if is_new and Counter.increment(keys, 'participants', 1) >= 2 * Limits.PARTICIPANTS_MAX then
    prune_participants(keys)
  end
end

return Participants
