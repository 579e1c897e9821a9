-- Reads the records that belong to the lock as a whole, rather than to one of its slots.

local Awaited = require('lib.awaited')
local Limits = require('lib.limits')
local Once = require('lib.once')
local Pause = require('lib.pause')
local Records = require('lib.records')

local Lock = {}

--- Whether the stored `minimum_reader` says that only later versions of tasklock may use the lock.
function Lock.needs_newer_version(minimum_reader)
  return (Records.natural(minimum_reader) or 0) > Limits.READER
end

--- Reads the lock-wide fields of the state hash, which request.lua describes.
function Lock.read(keys, now)
  local once, skips, limit, runs, success_started, minimum_reader, pause, replaced_by, sequences, last_queued,
    schedule, success, awaited = unpack(redis.call('HMGET', keys.state,
      'once', 'skips', 'limit', 'runs', 'success_started', 'minimum_reader', 'pause', 'replaced_by',
      'sequences', 'last_queued', 'schedule', 'success', 'awaited'))

  -- Delete an oversized record, because fetching it for every request would block the server.
  if once and #once > Records.RECORD_MAX_BYTES then redis.call('HDEL', keys.state, 'once') end

  limit = math.min(Records.natural(limit) or 1, Limits.SLOTS_MAX)
  last_queued = Records.natural(last_queued) or 0
  return {
    once = Once.decode(once),
    skips = Records.natural(skips) or 0,
    limit = limit,
    runs = Records.natural(runs) or 0,
    success = Records.natural(success),
    success_started = Records.natural(success_started),
    is_newer = Lock.needs_newer_version(minimum_reader),
    pause = Pause.decode(pause, now),
    -- Unlike `pause`, this includes a pause that is over.
    pause_text = pause,
    has_schedule = schedule ~= false,
    replaced_by = Records.decode(replaced_by),
    last_queued = last_queued,
    awaited = Awaited.unless_lapsed(awaited, last_queued, now),
    -- Only runs with --sequence need to decode this record.
    sequences_text = sequences,
  }
end

return Lock
