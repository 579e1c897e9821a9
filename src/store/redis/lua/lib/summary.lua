-- A summary of the slots of a large semaphore, which tells a script which records are worth reading. Decoding
-- 1,000 records would block the server for over 10 milliseconds.
--
-- The summary never decides anything (lock rule 6 in docs/design.md). It may be incomplete after a data loss, or
-- damaged.
--
-- A decoded summary is a table with these fields:
--
--   made_at    When all records were last read.
--   lapses_at  When they have to be read again, which is no later than the end of any lease or minimum hold.
--   entries    A string with one entry for each slot, starting with slot 0. All further slots are available.
--              Searching this string is much faster than decoding JSON.

local Limits = require('lib.limits')

local Summary = {}

local FIELD = 'slot_summary'
--- A lock needs no summary until it has used more slots than this.
Summary.FEW_SLOTS = 16
--- How many milliseconds a summary is used for. This limits how long a wrong entry can go unnoticed.
local LIFETIME = 10000

--- An entry is one of the symbols below, followed by the end of the holder's token or by padding. A token contains
--- none of these symbols, so a search can't match across two entries.
local ENTRY_LENGTH = 4
Summary.OCCUPIED = '+'
Summary.CRASHED = '!'
Summary.MIN_HOLD = '#'
Summary.AVAILABLE = '='

--- Builds an entry. `token` is optional.
function Summary.entry(symbol, token)
  local token_end = (token or ''):sub(1 - ENTRY_LENGTH)
  return (symbol .. token_end .. '...'):sub(1, ENTRY_LENGTH)
end

--- Builds a summary from a table of entries by slot number. `next_end` is when the next lease or minimum hold ends.
function Summary.new(by_number, highest_number, next_end, now)
  local entries = {}
  for number = 0, highest_number do
    entries[number + 1] = by_number[number] or Summary.entry(Summary.AVAILABLE)
  end
  return {made_at = now, lapses_at = math.min(next_end, now + LIFETIME), entries = table.concat(entries)}
end

--- Returns a summary without entries. It has already lapsed, because nobody has read the records for it.
function Summary.empty()
  return {made_at = 0, lapses_at = 0, entries = ''}
end

--- Returns the stored summary, or nil if it is missing or unreadable.
function Summary.read(keys)
  local text = redis.call('HGET', keys.state, FIELD)
  if not text then return nil end

  local _, header_length, made_at, lapses_at = text:find('^(%d+) (%d+) ')
  if not header_length then return nil end

  local entries = text:sub(header_length + 1)
  if #entries % ENTRY_LENGTH ~= 0 or #entries > Limits.SLOTS_MAX * ENTRY_LENGTH then return nil end
  return {made_at = tonumber(made_at), lapses_at = tonumber(lapses_at), entries = entries}
end

function Summary.save(keys, summary)
  local header = string.format('%.0f %.0f ', summary.made_at, summary.lapses_at)
  redis.call('HSET', keys.state, FIELD, header .. summary.entries)
end

--- Whether the summary is too old, or the clock has been set back since it was made.
function Summary.has_lapsed(summary, now)
  return now < summary.made_at or now >= math.min(summary.lapses_at, summary.made_at + LIFETIME)
end

--- Returns the entry of the slot `number`.
function Summary.get(summary, number)
  local entry = summary.entries:sub(number * ENTRY_LENGTH + 1, (number + 1) * ENTRY_LENGTH)
  if entry == '' then return Summary.entry(Summary.AVAILABLE) end
  return entry
end

--- Stores a new `entry` for the slot `number`, which stays true until `valid_until`. Most renewals change nothing,
--- and so don't have to send the whole summary to the replicas.
function Summary.update(keys, summary, number, entry, valid_until)
  if entry == Summary.get(summary, number) and valid_until >= summary.lapses_at then return end

  local before = summary.entries:sub(1, number * ENTRY_LENGTH)
  local gap = Summary.entry(Summary.AVAILABLE):rep(number - #before / ENTRY_LENGTH)
  local after = summary.entries:sub((number + 1) * ENTRY_LENGTH + 1)

  summary.entries = before .. gap .. entry .. after
  summary.lapses_at = math.min(summary.lapses_at, valid_until)
  Summary.save(keys, summary)
end

--- Returns the lowest slot number from `first` on whose entry starts with `prefix`, or nil.
function Summary.find(summary, prefix, first)
  local position = summary.entries:find(prefix, first * ENTRY_LENGTH + 1, true)
  return position and math.floor((position - 1) / ENTRY_LENGTH)
end

--- Returns an iterator over the numbers of all slots whose entries start with `prefix`.
function Summary.find_all(summary, prefix)
  local number = -1
  return function()
    number = Summary.find(summary, prefix, number + 1)
    return number
  end
end

--- Returns the lowest slot number from `first` on that seems available. The number may exceed any limit.
function Summary.find_available(summary, first)
  return Summary.find(summary, Summary.AVAILABLE, first) or math.max(#summary.entries / ENTRY_LENGTH, first)
end

return Summary
