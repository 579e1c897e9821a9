-- Reads or searches all slots of a lock.

local Limits = require('lib.limits')
local Slot = require('lib.slot')
local Summary = require('lib.summary')

local Slots = {}

--- Returns two parallel arrays: the numbers of slot 0 and of every other slot that has a record, in
--- ascending order, and their undecoded records. The record of slot 0 is false if it is missing.
---
--- This lists the fields of the state hash instead of trusting `limit`, because that can be lost or out of date
--- while a slot is held.
function Slots.read_texts(keys)
  local numbers = {0}
  for _, field in ipairs(redis.call('HKEYS', keys.state)) do
    local number = tonumber(field)
    if number and number > 0 and number < Limits.SLOTS_MAX and number % 1 == 0 then table.insert(numbers, number) end
  end

  table.sort(numbers)
  return numbers, redis.call('HMGET', keys.state, unpack(numbers))
end

--- Returns slot 0 and every other slot that has a record, in ascending order.
function Slots.read(keys, token, now)
  local numbers, texts = Slots.read_texts(keys)

  local slots = {}
  for index, number in ipairs(numbers) do
    slots[index] = Slot.load(keys, number, texts[index], token, now)
  end
  return slots
end

--- Like `Slots.read`, but ignores the lock key. Not every request can name that key; see `LockKeys::minimal`.
function Slots.read_records(keys)
  local numbers, texts = Slots.read_texts(keys)

  local slots = {}
  for index, number in ipairs(numbers) do
    slots[index] = Slot.decode(number, texts[index])
  end
  return slots
end

--- Like `Slots.read_records`, but returns only the slots that a lock can use without having a summary.
function Slots.read_first_records(keys)
  local numbers = {}
  for number = 0, Summary.FEW_SLOTS - 1 do
    table.insert(numbers, number)
  end

  local slots = {}
  for index, text in ipairs(redis.call('HMGET', keys.state, unpack(numbers))) do
    if text then table.insert(slots, Slot.decode(numbers[index], text)) end
  end
  return slots
end

--- Returns a summary of the result of `Slots.read`, or nil if the lock is too small to need one.
function Slots.summarize(slots, now)
  local highest_number = slots[#slots].slot
  if highest_number < Summary.FEW_SLOTS then return nil end

  local entries = {}
  local next_end = Limits.NEVER
  for _, slot in ipairs(slots) do
    local entry, valid_until = Slot.summary_entry(slot, now)
    entries[slot.slot] = entry
    next_end = math.min(next_end, valid_until)
  end
  return Summary.new(entries, highest_number, next_end, now)
end

--- Returns the numbers of the slots that may belong to `token`. This searches the raw JSON, to avoid decoding up to
--- 1,000 records. Slot 0 is always included, because the lock key may still have the token even if the record doesn't.
function Slots.search_for_token(keys, token)
  local numbers, texts = Slots.read_texts(keys)

  local found = {}
  for index, text in ipairs(texts) do
    if index == 1 or (text and text:find(token, 1, true)) then table.insert(found, numbers[index]) end
  end
  return found
end

--- Returns a held slot other than slot 0 if the lock's summary leads to one, even if that summary has lapsed. A result
--- of nil doesn't prove that there is no such slot.
function Slots.find_held_by_summary(keys, now)
  local summary = Summary.read(keys)
  if not summary then return nil end

  for number in Summary.find_all(summary, Summary.OCCUPIED) do
    local slot = number > 0 and Slot.read(keys, number, nil, now)
    if slot and Slot.state(slot, now) == 'held' then return slot end
  end
  return nil
end

--- Returns an occupied slot, which is normally the lowest, or nil if no slot is occupied.
function Slots.find_occupied(keys, token, now)
  local slot_zero = Slot.read(keys, 0, token, now)
  if Slot.is_occupied(slot_zero, now) then return slot_zero end

  local held = Slots.find_held_by_summary(keys, now)
  if held then return held end

  for _, slot in ipairs(Slots.read(keys, token, now)) do
    if Slot.is_occupied(slot, now) then return slot end
  end
  return nil
end

return Slots
