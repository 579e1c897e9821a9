-- Reads all slots of a lock.

local Limits = require('lib.limits')
local Slot = require('lib.slot')

local Slots = {}

--- Returns two parallel arrays: the numbers of slot 0 and of every other slot that has a record, in
--- ascending order, and their undecoded records. The record of slot 0 is false if it is missing.
---
--- This lists the fields of the state hash instead of trusting `top` and `limit`, because those two can be
--- lost or out of date while a slot is held.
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

--- Returns the lowest occupied slot, or nil.
function Slots.find_occupied(keys, token, now)
  for _, slot in ipairs(Slots.read(keys, token, now)) do
    if Slot.is_occupied(slot, now) then return slot end
  end
  return nil
end

return Slots
