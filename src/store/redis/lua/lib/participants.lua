-- Tracks the participants: each user@host that has requested the lock, and why its latest run didn't start.

--- @include "limits"
--- @include "records"
--- @include "slot"
--- @include "lock"
--- @include "history"
--- @include "skips"

local function participant_field(who)
  return 'participant:' .. who
end

--- Returns two parallel arrays: the participants' fields in the state hash, and their undecoded records.
local function read_participants(keys)
  local fields = {}
  for _, field in ipairs(redis.call('HKEYS', keys.state)) do
    -- Only a hash that was edited by hand reaches this limit. `unpack` fails at 8,000 values.
    if #fields < SLOTS_MAX and field:find('^participant:') then table.insert(fields, field) end
  end

  if #fields == 0 then return fields, {} end
  return fields, redis.call('HMGET', keys.state, unpack(fields))
end

--- Trims the participants to PARTICIPANTS_MAX, preferring to keep regular ones and then recently seen ones.
--- Without this, containers with random host names would pile up, since each requests the lock only once.
local function prune_participants(keys)
  local fields, texts = read_participants(keys)

  local ranks = {}
  for index, field in ipairs(fields) do
    local participant = decode(texts[index])
    local regularity = math.min(natural(participant.days) or 1, REGULAR_DAYS)
    ranks[field] = regularity * NEVER + (natural(participant.at) or 0)
  end
  table.sort(fields, function(a, b) return ranks[a] > ranks[b] end)

  if #fields > PARTICIPANTS_MAX then
    redis.call('HDEL', keys.state, unpack(fields, PARTICIPANTS_MAX + 1))
  end
  redis.call('HSET', keys.state, 'participants', PARTICIPANTS_MAX)
end

local function read_participant(keys, who)
  return decode(redis.call('HGET', keys.state, participant_field(who)))
end

--- Whether we have already recorded why the run `holder` didn't start.
local function is_skip_recorded(keys, holder)
  local last = read_participant(keys, holder.who)
  return last.id == holder.id and last.cause and last.cause ~= 'waiting'
end

--- Records a participant's latest request. If the run didn't start, `cause` says why, and `blocker` is
--- the holder, the reservation or the pause that was in the way.
local function record_request(keys, request, cause, blocker, now)
  local holder = request.holder
  local started_at = request.came or now - request.waited
  local last = read_participant(keys, holder.who)
  local last_at = natural(last.at) or 0
  blocker = table_or_empty(blocker)

  local participant = {
    who = holder.who,
    id = holder.id,
    at = started_at,
    cause = cause,
    by = text_or_nil(blocker.who),
    reason = text_or_nil(blocker.reason),
    reserved_for = text_or_nil(blocker.reserved_for),
    days = natural(last.days) or 0,
    before = last_at,
  }
  if math.floor(last_at / DAY) < math.floor(started_at / DAY) then
    participant.days = participant.days + 1
  end
  -- `before` is the previous run's start time, so keep it unchanged when the same run repeats its request.
  if last.id == holder.id then participant.before = natural(last.before or 0) or last_at end
  if request.is_skipped then participant.waited = math.max(now - started_at, 0) end

  -- Pruning has to read every participant, so put it off until there are twice as many as the limit.
  local is_new = redis.call('HSET', keys.state, participant_field(holder.who), encode(participant)) ~= 0
  if is_new and increment(keys, 'participants', 1) >= 2 * PARTICIPANTS_MAX then
    prune_participants(keys)
  end
end

--- Copies the count of blocked runs from `slot` to the history record of the slot's last run.
local function copy_blocked_to_history(keys, slot)
  local newest = natural(redis.call('HGET', keys.state, 'runs')) or 0

  for number = newest, newest - HISTORY_MAX + 1, -1 do
    local text = redis.call('HGET', keys.state, history_field(number))
    if not text then return end

    -- Search the raw JSON for the fencing token, to avoid decoding the other records.
    local run = text:find('"' .. slot.fence .. '"', 1, true) and decode(text)
    if run and run.slot == slot.slot then
      run.blocked = slot.blocked
      run.blocked_at = slot.blocked_at
      run.blocked_who = slot.blocked_who
      redis.call('HSET', keys.state, history_field(number), encode(run))
      return
    end
  end
end

--- Counts a skipped run. If `slot` belongs to a run, also records that this run caused the skip. A repeated
--- request is counted only once.
local function count_skip(keys, holder, slot, now)
  if is_skip_recorded(keys, holder) then return end
  increment(keys, 'skips', 1)
  add_to_tally(keys, {first = now, last = now})
  if not slot or not slot.token then return end

  slot.blocked = (natural(slot.blocked) or 0) + 1
  slot.blocked_at = now
  slot.blocked_who = holder.who
  save_slot(keys, slot, now)

  -- If only a minimum hold was in the way, the slot's run has already finished. Update its history record
  -- too.
  if not is_occupied(slot, now) then copy_blocked_to_history(keys, slot) end
end

--- Counts a run that was skipped although the lock may have been free, for example because the job is done.
local function count_other_skip(keys, holder, now)
  if is_skip_recorded(keys, holder) then return end
  add_to_tally(keys, {others = 1, first = now, last = now})
end

--- The stored `cause` of a run that was skipped because it was another waiter's turn. Despite the spelling,
--- it has nothing to do with a pipeline's reservation.
local WAITER_AHEAD = 'reserved'

--- Records that a run was skipped because of `obstacle`, which may have a `pause`, an `occupied` slot
--- and a `first_waiter` whose turn it is. If it has none of them, the lock was just changing hands.
local function record_skip(keys, request, obstacle, now)
  if obstacle.first_waiter then
    count_skip(keys, request.holder, nil, now)
    record_request(keys, request, WAITER_AHEAD, obstacle.first_waiter.holder, now)
    return
  end

  count_skip(keys, request.holder, obstacle.occupied, now)
  if obstacle.pause then
    record_request(keys, request, 'paused', obstacle.pause, now)
  elseif obstacle.occupied then
    local holder = table_or_empty(obstacle.occupied.holder)
    local blocker = {who = holder.who, reason = holder.reason, reserved_for = obstacle.occupied.reserved_for}
    record_request(keys, request, 'held', blocker, now)
  else
    record_request(keys, request, WAITER_AHEAD, nil, now)
  end
end
