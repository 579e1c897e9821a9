-- The rules for --sequence SOURCE:N, where the source is, for example, a project and N is its build number.
-- For each source, the `sequences` record stores the highest build that has been granted the lock, or
-- that --once-key has found to be deployed already:
--
--   source, number  The two parts of the --sequence value.
--   holder, at      The most recent run with that number, and when it was granted the lock.
--
-- The twin for lock files is src/store/local/state/sequence.rs.

local Limits = require('lib.limits')
local Records = require('lib.records')

local Sequence = {}

--- Whether `sequence` is a later build than `other`. Builds from different sources can't be compared.
function Sequence.is_after(sequence, other)
  local number = Records.natural(sequence.number)
  local other_number = Records.natural(other.number)
  if not number or not other_number then return false end

  return sequence.source == other.source and number > other_number
end

--- If a later build than `sequence` has been granted the lock, returns that build's record. Otherwise
--- returns nil.
function Sequence.outdated_by(lock, sequence)
  local granted = Records.table_or_empty(Records.decode(lock.sequences_text)[sequence.source])
  if Sequence.is_after(granted, sequence) then return granted end
  return nil
end

--- Records `sequence` as its source's highest build. If there are too many sources, the least recently used
--- source is dropped.
function Sequence.record(keys, lock, sequence, holder, now)
  local sequences = Records.decode(lock.sequences_text)
  sequences[sequence.source] = nil

  local count, oldest = Records.find_oldest(sequences, function(granted) return Records.table_or_empty(granted).at end)
  if count >= Limits.SOURCES_MAX then sequences[oldest] = nil end

  sequences[sequence.source] = {source = sequence.source, number = sequence.number, holder = holder, at = now}
  redis.call('HSET', keys.state, 'sequences', Records.encode(sequences))
end

return Sequence
