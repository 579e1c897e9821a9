-- What a script returns. Unless its header says otherwise, that is an array: the server's time, the result as
-- JSON and, in some replies, an attachment as JSON.

local Expiry = require('lib.expiry')
local Records = require('lib.records')

local Reply = {}

--- Builds the return value of a script. `result` has the form that serde gives an enum: either
--- 'variant' or {variant = data}. The `attachment` is optional. For a holder it is the slot, which
--- the holder sends back in later requests.
function Reply.build(keys, now, result, attachment)
  -- `tasklock doctor` uses a trial lock whose name contains the control character 127. Make that lock's
  -- records expire soon, in case the command fails to delete them.
  if keys.lock:find('\127', 1, true) then redis.call('PEXPIRE', keys.state, 60000) end

  return {now, Records.encode(result), attachment and Records.encode(attachment)}
end

--- Sets the expiry of the lock's records, and builds the script's reply. Every script that has changed those
--- records returns through this function, unless it has just started a lease or has set the expiry itself.
function Reply.finish(keys, now, result, attachment)
  Expiry.update(keys, now)
  return Reply.build(keys, now, result, attachment)
end

return Reply
