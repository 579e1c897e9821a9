-- Picks the locks that the check for late jobs has to read with status.lua. Most locks of a large site have no
-- schedule, and this script rules each of them out with one or two commands. It writes nothing.
--
-- Keys: the state of each lock (see lib/request.lua)
--
-- Request: empty
--
-- Reply: an array with the keys of the locks that have to be read.

local Expiry = require('lib.expiry')
local Lock = require('lib.lock')
local Records = require('lib.records')

local function must_be_read(state_key)
  -- A key of another type belongs to another program. status.lua tells that from other errors.
  local fields = redis.pcall('HMGET', state_key, 'schedule', 'minimum_reader', 'sequences', 'once')
  if fields.err then return true end

  -- A lock that needs a later version fails the check, because its schedule may be stored elsewhere.
  local schedule, minimum_reader, sequences, once = unpack(fields)
  if schedule or (minimum_reader and Lock.needs_newer_version(minimum_reader)) then return true end

  -- Any other lock without an expiry is in use, paused or abandoned, and status.lua lets abandoned records expire.
  local once_key = once and Records.text_or_nil(Records.decode(once).key)
  return not Expiry.is_permanent(once_key, sequences) and redis.call('PTTL', state_key) == -1
end

local function main()
  local picked = {}
  for _, state_key in ipairs(KEYS) do
    if must_be_read(state_key) then table.insert(picked, state_key) end
  end
  return picked
end

return main()
