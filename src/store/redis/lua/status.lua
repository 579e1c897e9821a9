-- Reads the records of one or more locks. It only writes to let the records of an abandoned lock expire.
--
-- The twin for lock files is src/store/local/state/status.rs.
--
-- Keys: lock, state, queue and waiters of each lock in turn (see lib/request.lua)
--
-- Request:
--   history            Return the runs that finished within this period. Without it, return only the
--                      last run.
--   with_participants  Whether to return the participants.
--
-- Reply: an array with the server's time, followed by one entry per lock. The script stops early once
-- it has read many records, and the caller then has to request the remaining locks again. An entry is
-- "newer" if only a later version of tasklock may use the lock. Otherwise it is this array, in which
-- records are JSON:
--   {limit, skips, success, pause, number of waiters, {waiters}, {runs}, {slots}, {participants},
--    failures in a row, {sequences}, skip tally, schedule, the pause before a recovery pause,
--    1 if the queue may lack waiters because of an eviction}

local Awaited = require('lib.awaited')
local Expiry = require('lib.expiry')
local History = require('lib.history')
local Limits = require('lib.limits')
local Lock = require('lib.lock')
local Participants = require('lib.participants')
local Pause = require('lib.pause')
local Queue = require('lib.queue')
local Records = require('lib.records')
local Request = require('lib.request')
local Slot = require('lib.slot')
local Slots = require('lib.slots')

local KEYS_PER_LOCK = 4
local WAITERS_SHOWN = 100
--- The script stops after reading about this many records. Reading them blocks the server for roughly 5 ms.
local RECORDS_PER_CALL = 2000

--- Returns the records of up to WAITERS_SHOWN waiters from the front of the queue, and the total number of
--- waiters.
local function read_waiters(keys, now)
  local ids = redis.call('ZRANGE', keys.queue, 0, WAITERS_SHOWN - 1)
  if #ids == 0 then return {}, 0 end

  local waiters = {}
  for _, text in ipairs(redis.call('HMGET', keys.waiters, unpack(ids))) do
    if Queue.is_waiting(Records.decode(text), now) then table.insert(waiters, text) end
  end

  if #ids < WAITERS_SHOWN then return waiters, #waiters end
  return waiters, #waiters + redis.call('ZCARD', keys.queue) - WAITERS_SHOWN
end

--- Returns the runs that finished within `period`, plus one older run, oldest first. Without a period,
--- returns only the last run.
local function read_history(keys, newest, period, now)
  local runs = {}
  for number = newest, newest - Limits.HISTORY_MAX + 1, -1 do
    local text = redis.call('HGET', keys.state, History.field(number))
    if not text then break end

    -- Skip a damaged record, but keep reading the older ones.
    local run = Records.decode(text)
    local started = Records.natural(run.started)
    if started then
      table.insert(runs, 1, text)
      if not period then break end

      -- Don't stop at a crashed run. It was added to the history late, so the
      -- records before it may still fall within the period.
      local is_old = started + (Records.natural(run.ms) or 0) < now - period and run.outcome ~= 'vanished'
      if is_old then break end
    end
  end
  return runs
end

--- Returns two arrays: the slots that have a record or a holder, and a history record for each crashed run.
--- Those records are built here because a crash isn't added to the history until the next run starts.
local function describe_slots(keys, now)
  local numbers, texts = Slots.read_texts(keys)

  local slots = {}
  local crashes = {}
  for index, text in ipairs(texts) do
    -- Slot 0 may have no record, because a plain SET NX lock can hold it without writing one.
    local slot = Slot.load(keys, numbers[index], text, nil, now)
    if text or slot.ends > 0 then table.insert(slots, Records.encode(slot)) end
    if Slot.state(slot, now) == 'crashed' then
      table.insert(crashes, Records.encode(History.past_run(slot, {}, now)))
    end
  end
  return slots, crashes
end

--- Returns the highest build number of each source (as in --sequence SOURCE:N), as an array of JSON
--- records.
local function describe_sequences(text)
  local texts = {}
  for _, granted in pairs(Records.decode(text)) do
    table.insert(texts, Records.encode(granted))
  end
  return texts
end

--- Replaces each oversized text with false, because sending it would make the listing of all locks time out.
local function without_oversized(texts)
  local bounded = {}
  for index, text in ipairs(texts) do
    bounded[index] = Records.unless_oversized(text)
  end
  return bounded
end

--- Returns the entry for one lock, and how many records were read for it.
local function read_status(keys, request, now)
  local texts = redis.call('HMGET', keys.state,
    'limit', 'skips', 'success', 'pause', 'runs', 'minimum_reader', 'last_pause', 'sequences', 'skip_tally', 'schedule',
    'awaited', 'last_queued')
  local limit, skips, success, pause, run_count, minimum_reader, last_pause, sequences_text, tally, schedule,
    awaited_text, last_queued = unpack(without_oversized(texts))
  if Lock.needs_newer_version(minimum_reader) then return 'newer', 1 end

  local waiters, waiter_count = read_waiters(keys, now)
  local awaited = Awaited.unless_lapsed(awaited_text, Records.natural(last_queued) or 0, now)
  local is_queue_evicted = Awaited.is_queue_evicted(keys, awaited)

  local newest_run = Records.natural(run_count) or 0
  local runs = read_history(keys, newest_run, request.history, now)

  local slots, crashes = describe_slots(keys, now)
  for _, crash in ipairs(crashes) do
    table.insert(runs, crash)
  end

  -- Ignore errors, because a replica or a Redis user that may only read has to get its answer too.
  local has_pause_expired = pause and not Pause.decode(pause, now)
  local have_waiters_vanished = awaited_text and not awaited
  if have_waiters_vanished then redis.pcall('HDEL', keys.state, 'awaited') end
  if #crashes > 0 or has_pause_expired or have_waiters_vanished then pcall(Expiry.set_if_missing, keys, now) end

  local participants = {}
  if request.with_participants then participants = without_oversized(select(2, Participants.read_all(keys))) end

  local failures = History.failures_in_a_row(keys, newest_run) + #crashes
  local sequences = describe_sequences(sequences_text)
  local pause_before_recovery = Pause.is_recovery(Records.decode(pause)) and last_pause

  local entry = {
    limit, skips, success, pause or last_pause, waiter_count, waiters, runs, slots, participants, failures, sequences,
    tally, schedule, pause_before_recovery, is_queue_evicted,
  }
  return entry, 1 + #waiters + #runs + #slots + #participants + #sequences
end

local function main()
  local request = Request.read()
  local now = Request.read_clock()

  local entries = {now}
  local records_read = 0
  for first = 1, #KEYS, KEYS_PER_LOCK do
    local entry, record_count = read_status(Request.read_keys(first), request, now)
    table.insert(entries, entry)

    records_read = records_read + record_count
    if records_read > RECORDS_PER_CALL then break end
  end
  return entries
end

return main()
