-- Tolerant readers for stored JSON. A record may come from a later version or may have been edited
-- by hand, so no field can be trusted to have the expected type. docs/formats.md has the rules.

local Limits = require('lib.limits')

local Records = {}

--- Larger records are treated as damaged. The limit is generous because --reason and --holder can each
--- be 128 KiB long before JSON escaping.
Records.RECORD_MAX_BYTES = 4000000
--- No version nests the tables of a record anywhere near this deep.
local DEPTH_MAX = 100

--- Returns the stored `text`, or false if it is missing or too large.
function Records.unless_oversized(text)
  return text and #text <= Records.RECORD_MAX_BYTES and text
end

--- Decodes a record. A missing or unreadable record becomes an empty table.
function Records.decode(text)
  if not Records.unless_oversized(text) then return {} end

  local is_json, record = pcall(cjson.decode, text)
  if is_json and type(record) == 'table' then return record end
  return {}
end

--- Returns a copy of `value` without infinite numbers, NaN, and tables that are nested too deep.
local function encodable_part(value, depth)
  if type(value) == 'number' then return math.abs(value) < math.huge and value or nil end
  if type(value) ~= 'table' then return value end
  if depth > DEPTH_MAX then return nil end

  local copy = {}
  for key, item in pairs(value) do
    copy[key] = encodable_part(item, depth + 1)
    -- cjson refuses an array with many gaps.
    if copy[key] == nil and type(key) == 'number' then copy[key] = cjson.null end
  end
  return copy
end

--- Encodes a record or a reply. cjson decodes some values that it can't encode, such as 1e999, so those are left out.
function Records.encode(value)
  local is_encoded, text = pcall(cjson.encode, value)
  if is_encoded then return text end
  return cjson.encode(encodable_part(value, 1) or {})
end

--- Returns `value` as a natural number, capped at Limits.NEVER, or nil if it isn't a non-negative integer.
function Records.natural(value)
  local number = tonumber(value)
  if number and number >= 0 and number % 1 == 0 then
    return math.min(number, Limits.NEVER)
  end
  return nil
end

--- Like `Records.natural`, but capped at Limits.COUNT_MAX.
function Records.count_or_nil(value)
  local number = Records.natural(value)
  return number and math.min(number, Limits.COUNT_MAX)
end

function Records.text_or_nil(value)
  if type(value) == 'string' then return value end
  return nil
end

function Records.table_or_empty(value)
  if type(value) == 'table' then return value end
  return {}
end

--- Returns the number of entries in `records`, and the key of the oldest entry. `time_of` gives the time of
--- an entry. An entry without a valid time counts as the oldest.
function Records.find_oldest(records, time_of)
  local count = 0
  local oldest_key, oldest_time
  for key, record in pairs(records) do
    count = count + 1
    local time = tonumber(time_of(record)) or 0
    if not oldest_key or time < oldest_time then oldest_key, oldest_time = key, time end
  end
  return count, oldest_key
end

--- Fencing tokens are stored as strings, because cjson would round such large numbers.
function Records.format_fence(number)
  return string.format('%.0f', number)
end

function Records.fence_or_nil(value)
  if type(value) == 'number' then value = Records.format_fence(value) end
  if type(value) == 'string' and #value <= 16 and value:find('^%d+$') then return value end
  return nil
end

return Records
