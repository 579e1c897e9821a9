-- Reads or changes the output that --record-output saves. src/model/history/saved_output.rs explains the two records,
-- and has the same rules for lock files.
--
-- This script doesn't call `Request.start_writing`, so a server that is out of memory refuses to store more output.
--
-- Keys:
--   live    A string with the record of the running job.
--   failed  A string with the record of the latest failure.
--   state   The lock's other records (see lib/request.lua). Only "upload" needs this key.
--
-- Request:
--   action  "read", "upload", "fail" or "succeed".
--   record  With "upload" and "fail", the record to store, as JSON text.
--   fence   The run's fencing token.
--
-- Reply: the server's time. With "read", it is followed by the live and the failed record, each of which
-- may be missing.

local History = require('lib.history')
local Limits = require('lib.limits')
local Records = require('lib.records')
local Request = require('lib.request')

local OUTPUT_EXPIRY = 14 * Limits.DAY

--- Returns the text of a record, or false if the key is missing, too large or of the wrong type.
local function read_text(key)
  local text = redis.pcall('GET', key)
  return type(text) == 'string' and Records.unless_oversized(text)
end

local function keep_as_failure(failed_key, text, now)
  local stored_at = Records.natural(Records.decode(read_text(failed_key)).saved_at) or 0
  local is_more_recent = stored_at > (Records.natural(Records.decode(text).saved_at) or 0) and stored_at <= now
  if not is_more_recent then redis.call('SET', failed_key, text, 'PX', OUTPUT_EXPIRY) end
end

--- Whether the history shows that the run with this fencing token has succeeded. Such a run leaves its live
--- record behind if it can't reach the server once more after its release.
local function has_succeeded(state_key, fence_text)
  for number = 1, Limits.HISTORY_MAX do
    local text = redis.call('HGET', state_key, History.field(number))
    if text and text:find(fence_text, 1, true) then
      return Records.table_or_empty(Records.decode(text).outcome).exit == 0
    end
  end
  return false
end

local function main()
  local live_key, failed_key, state_key = unpack(KEYS)
  local request = Request.read()
  local now = Request.read_clock()

  local live_text = read_text(live_key)
  if request.action == 'read' then return {now, live_text, read_text(failed_key)} end

  local live_fence_text = Records.text_or_nil(Records.decode(live_text).fence)
  local live_fence = tonumber(live_fence_text)
  local fence = tonumber(request.fence)

  if request.action == 'upload' then
    if live_fence and live_fence ~= fence then
      if live_fence > fence and math.floor(live_fence / 1000) <= now then return {now} end
      if not has_succeeded(state_key, live_fence_text) then keep_as_failure(failed_key, live_text, now) end
    end
    redis.call('SET', live_key, request.record, 'PX', OUTPUT_EXPIRY)
    return {now}
  end

  if request.action == 'fail' then keep_as_failure(failed_key, request.record, now) end
  if live_fence == fence then redis.call('DEL', live_key) end
  return {now}
end

return main()
