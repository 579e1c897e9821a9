-- How long the records of an unused lock are kept.
--
-- The twin for lock files is src/store/local/state/forget.rs.

local Limits = require('lib.limits')
local Lock = require('lib.lock')
local Pause = require('lib.pause')
local Slot = require('lib.slot')
local Slots = require('lib.slots')

local Expiry = {}

--- Whether the keys belong to `LockName::for_alerts`, which only holds the records of the late check.
local function is_for_alerts(keys)
  return keys.state:find('{alerts}}', 1, true) ~= nil
end

--- Whether the records include a --once-key or a --sequence. Losing either would let an old job run again.
function Expiry.is_permanent(once_key, sequences_text)
  return once_key or sequences_text
end

--- Reads the slots of a lock whose summary leads to no holder.
local function read_slots(keys, lock)
  -- During a recovery pause, a crowd of holders that no record shows may be exiting, and each of them would
  -- read every slot. After a data loss, the summary covers all slots but the first few.
  if Pause.is_recovery(lock.pause) then return Slots.read_first_records(keys) end
  return Slots.read_records(keys)
end

--- Returns how many milliseconds the lock's records have to be kept, or nil if they must not expire.
---
--- Some eviction policies delete any key that has an expiry, so the records have none while their loss would free
--- a held lock, end a user's pause or hide a late job. Nor do they have one while a run is waiting. That run would
--- take each eviction for a data loss and start another recovery pause, and couldn't learn that its job is done.
local function records_lifetime(keys, now)
  -- Look at slot 0 first, because that settles most requests for a busy lock.
  if Slot.state(Slot.decode(0, redis.call('HGET', keys.state, 0)), now) == 'held' then return nil end
  if Slots.find_held_by_summary(keys, now) then return nil end

  local lock = Lock.read(keys, now)
  if lock.is_newer or Expiry.is_permanent(lock.once.key, lock.sequences_text) then return nil end
  if Pause.is_by_user(lock.pause) or lock.has_schedule or is_for_alerts(keys) then return nil end
  if lock.awaited then return nil end

  local kept_until = now + Limits.KEPT_DAYS * Limits.DAY
  if next(lock.once) then kept_until = now + Limits.KEPT_DAYS_ONCE * Limits.DAY end
  for _, slot in ipairs(read_slots(keys, lock)) do
    if Slot.state(slot, now) == 'held' then return nil end
    kept_until = math.max(kept_until, Slot.taken_until(slot, now))
  end
  return kept_until - now
end

--- Sets or removes the expiry of the records after a script has changed them. If nobody holds the lock, this may
--- read every slot.
function Expiry.update(keys, now)
  local lifetime = records_lifetime(keys, now)
  if lifetime then
    redis.call('PEXPIRE', keys.state, lifetime)
  else
    redis.call('PERSIST', keys.state)
  end
end

--- Lets the records of a lock expire after its lease, pause or queue has run out. They had no expiry until then, and
--- a listing may be the only request that ever sees this lock again.
function Expiry.set_if_missing(keys, now)
  if redis.call('PTTL', keys.state) ~= -1 then return end

  local lifetime = records_lifetime(keys, now)
  if lifetime then redis.call('PEXPIRE', keys.state, lifetime) end
end

return Expiry
