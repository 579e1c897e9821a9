-- Makes a lock's holders renew their leases now, including holders whose records the server has lost.
--
-- Keys: lock, state, queue, waiters (see lib/request.lua)
--
-- Request: empty
--
-- Replies:
--   done

--- @include "lib/request"
--- @include "lib/channel"

local function main()
  local keys = read_keys(1)
  local now = read_clock()

  wake_all(keys, find_possible_holders(keys, nil))
  return reply(keys, now, 'done')
end

return main()
