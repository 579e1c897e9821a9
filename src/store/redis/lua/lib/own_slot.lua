-- Finds the slot of a holder that refreshes or releases its lock.
--
-- A run sends `request.slot`, its own copy of the slot from the last reply. `tasklock refresh` and
-- `tasklock release` know only the token.

local Channel = require('lib.channel')
local Expiry = require('lib.expiry')
local Lock = require('lib.lock')
local Records = require('lib.records')
local Slot = require('lib.slot')
local Slots = require('lib.slots')

local OwnSlot = {}

--- Returns the slot that was granted to `token` and hasn't been released, or nil. Its lease may have expired.
local function find_slot_by_token(keys, token, now)
  for _, number in ipairs(Slots.search_for_token(keys, token)) do
    local slot = Slot.read(keys, number, token, now)
    if slot.token == token and slot.ends > 0 then return slot end
  end
  return nil
end

--- Whether the holder of `slot` is connected to this server. A holder that only a restored snapshot shows is
--- not, whereas a holder is if two masters have each granted the lock.
local function has_live_holder(keys, slot, now)
  local id = Slot.state(slot, now) == 'held' and not slot.is_lost and Records.text_or_nil(slot.holder.id)
  return id and Channel.is_surely_subscribed(keys, id)
end

--- Whether the `stored` slot differs from the run's copy, `granted`, only because the server lost data.
local function has_forgotten_grant(keys, stored, granted, token, now)
  -- A damaged record doesn't show that the run lost the slot, so trust the run's copy.
  if stored.is_broken or stored.was_broken then return true end

  -- The run's copy of the lease is still valid. If the stored lease has expired, the server must have
  -- loaded a snapshot from before the last refresh. The exception is a killed run: expire.lua ends its
  -- lease early, and a delayed refresh can arrive after that.
  local has_own_lease_expired = stored.token == token and Slot.state(stored, now) == 'crashed'
  if has_own_lease_expired and not stored.was_killed then return true end

  -- Check whether the server is empty or has old data, for example after a restart or a failover. Old data
  -- has a lower fencing token. It shows either no holder, or a holder or a reservation that was last renewed
  -- before our grant.
  local is_known = stored.token or stored.reserved_for
  local predates_grant = is_known and stored.ends - (stored.ttl or 0) <= granted.since
  local is_stale = not Slot.is_occupied(stored, now) or predates_grant
  return is_stale and tonumber(stored.fence) < tonumber(granted.fence) and not has_live_holder(keys, stored, now)
end

--- Whether the user of `slot` keeps the holder of `other` out. The only run that may hold a slot beside an
--- exclusive holder is a run that is nested in that holder.
local function excludes(slot, other, limit)
  return Slot.is_exclusive(slot, limit) and other.nested_in ~= slot.fence
end

--- Returns the records of the other slots whose users can't share the lock with the holder of `granted`.
function OwnSlot.incompatible_slots(keys, granted, now)
  local limit = Lock.read(keys, now).limit

  -- A run that shares the lock can only conflict with an exclusive holder, which always has slot 0.
  local others = {Slot.decode(0, redis.call('HGET', keys.state, 0))}
  if Slot.is_exclusive(granted, limit) then others = Slots.read_records(keys) end

  local slots = {}
  for _, other in ipairs(others) do
    local is_incompatible = excludes(other, granted, limit) or excludes(granted, other, limit)
    if other.slot ~= granted.slot and is_incompatible then table.insert(slots, other) end
  end
  return slots
end

--- Returns an incompatible slot that has been in use since the run was `granted` its own, or nil. There can
--- only be such a slot after the server has lost data.
local function find_conflict(keys, granted, now)
  for _, other in ipairs(OwnSlot.incompatible_slots(keys, granted, now)) do
    -- A restored snapshot can show a holder that had in fact finished before our grant, so go by the time of
    -- the slot's last grant or renewal.
    local last_used = other.since or 0
    if other.token and other.ttl then last_used = math.max(last_used, other.ends - other.ttl) end
    if last_used > granted.since or has_live_holder(keys, other, now) then return other end
  end
  return nil
end

--- Returns the caller's slot, whose lease may have expired, or nil if the caller has lost the slot.
--- The second result is true if the server had forgotten the grant. The run then gets its slot back,
--- provided that its lease hasn't expired and no run that excludes it has had the lock in the meantime.
function OwnSlot.find(keys, request, now)
  local granted = request.slot
  if not granted then return find_slot_by_token(keys, request.token, now), false end
  Slot.clamp_lease(granted, now)

  local stored = Slot.read(keys, granted.slot, request.token, now)
  if granted.ends > now and has_forgotten_grant(keys, stored, granted, request.token, now) then
    if find_conflict(keys, granted, now) then return nil, false end
    return granted, true
  end
  if stored.token ~= request.token or stored.ends == 0 then return nil, false end

  -- The stored record may be incomplete, so the run's own details take precedence.
  stored.since = stored.since or granted.since
  stored.closed_until = granted.closed_until
  for field, value in pairs(granted.holder) do
    stored.holder[field] = value
  end
  return stored, false
end

--- Handles the case where a plain SET NX lock has overwritten the lock key. The caller has then lost the
--- lock, but slot 0 still has the caller's record. Marks the record as lost, and shortens the lease to
--- `grace`, the time within which the caller's command will exit.
function OwnSlot.record_loss(keys, token, grace, now)
  local record = Slot.decode(0, redis.call('HGET', keys.state, 0))
  if record.token ~= token or not Slot.is_occupied(record, now) then return end

  record.ends = math.min(record.ends, now + grace)
  record.is_lost = true
  Slot.save(keys, record, now)
  Expiry.update(keys, now)
end

--- Returns why the caller no longer has its slot: {taken_over = slot} or 'freed'.
function OwnSlot.explain_loss(keys, request, now)
  local slot
  if request.slot then
    slot = Slot.read(keys, request.slot.slot, request.token, now)
    local was_forgotten = tonumber(slot.fence) < tonumber(request.slot.fence)
    if was_forgotten then slot = find_conflict(keys, request.slot, now) or slot end
  else
    slot = Slots.find_occupied(keys, request.token, now)
  end

  if slot then slot.now = now end
  if slot and Slot.is_occupied(slot, now) and slot.token ~= request.token then return {taken_over = slot} end
  return 'freed'
end

return OwnSlot
