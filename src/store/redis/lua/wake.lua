-- Makes a lock's holders renew their leases now, including holders whose records the server has lost.
--
-- Keys: lock, state, queue, waiters (see lib/request.lua)
--
-- Request: empty
--
-- Replies:
--   done

local Channel = require('lib.channel')
local Reply = require('lib.reply')
local Request = require('lib.request')

local function main()
  local keys = Request.read_keys(1)
  local now = Request.read_clock()

  Channel.wake_all(keys, Channel.find_possible_holders(keys, nil))
  return Reply.build(keys, now, 'done')
end

return main()
