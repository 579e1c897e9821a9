-- Reads the record of reported problems, or replaces it if it hasn't changed since it was read. Only runs with
-- a problem get here, so they can afford two requests, and the rules need no copy in Lua. They are in
-- src/model/outcome/reported.rs.
--
-- Keys: state, and state again in place of lock (see lib/request.lua)
--
-- Request:
--   seen         The digest of the record that the caller has read. Optional.
--   replacement  With `seen`, the new record as JSON text.
--
-- Replies:
--   replaced
--   current(digest)  Nothing was changed. The record follows, unless there is none.
--   newer            Only a later version of tasklock may use this lock.

local Lock = require('lib.lock')
local Records = require('lib.records')
local Reply = require('lib.reply')
local Request = require('lib.request')

local function main()
  local keys = Request.read_keys(1)
  local request = Request.read()
  local now = Request.read_clock()

  local minimum_reader, stored = unpack(redis.call('HMGET', keys.state, 'minimum_reader', 'reported'))
  if Lock.needs_newer_version(minimum_reader) then return Reply.build(keys, now, 'newer') end

  local text = Records.unless_oversized(stored)
  local digest = redis.sha1hex(text or '')
  if request.seen ~= digest then return {now, Records.encode({current = digest}), text} end

  Request.start_writing(keys)
  redis.call('HSET', keys.state, 'reported', request.replacement)
  return Reply.finish(keys, now, 'replaced')
end

return main()
