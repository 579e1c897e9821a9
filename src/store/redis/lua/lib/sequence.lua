-- The rules for --sequence SOURCE:N, where the source is, for example, a project and N is its build number.
-- For each source, the `sequences` record stores the highest build that has been granted the lock, or
-- that --once-key has found to be deployed already:
--
--   source, number  The two parts of the --sequence value.
--   holder, at      The most recent run with that number, and when it was granted the lock.

--- @include "limits"
--- @include "records"

--- Whether `sequence` is a later build than `other`. Builds from different sources can't be compared.
local function is_after(sequence, other)
  local number = natural(sequence.number)
  local other_number = natural(other.number)
  if not number or not other_number then return false end

  return sequence.source == other.source and number > other_number
end

--- If a later build than `sequence` has been granted the lock, returns that build's record. Otherwise
--- returns nil.
local function outdated_by(lock, sequence)
  local granted = table_or_empty(decode(lock.sequences_text)[sequence.source])
  if is_after(granted, sequence) then return granted end
  return nil
end

--- Records `sequence` as its source's highest build. If there are too many sources, the least recently used
--- source is dropped.
local function record_sequence(keys, lock, sequence, holder, now)
  local sequences = decode(lock.sequences_text)
  sequences[sequence.source] = nil

  local count, oldest = find_oldest(sequences, function(granted) return table_or_empty(granted).at end)
  if count >= SOURCES_MAX then sequences[oldest] = nil end

  sequences[sequence.source] = {source = sequence.source, number = sequence.number, holder = holder, at = now}
  redis.call('HSET', keys.state, 'sequences', encode(sequences))
end
