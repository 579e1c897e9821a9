-- Returns the records of a lock's slots, so that a blocked run can look for its ancestors among the holders. The
-- caller decodes the records, because that takes much longer than sending them.
--
-- Keys: state, twice (see `LockKeys::minimal` in src/store/redis/keys.rs)
--
-- Request: empty
--
-- Reply: {the server's time, {slot numbers}, {their records as JSON, or nil}}

local Records = require('lib.records')
local Request = require('lib.request')
local Slots = require('lib.slots')

local function main()
  local keys = Request.read_keys(1)
  local now = Request.read_clock()

  local numbers, texts = Slots.read_texts(keys)
  for index, text in ipairs(texts) do
    texts[index] = Records.unless_oversized(text)
  end
  return {now, numbers, texts}
end

return main()
