-- The rule that keeps a late host, or a host in another time zone, from repeating a job with --cron. The field
-- `due_taken_by` of the `once` record has the `holder` and the `mark` of the first run of the latest due time.
--
-- The twin for lock files is src/store/local/state/due_time.rs.

local Once = require('lib.once')
local Records = require('lib.records')

local DueTime = {}

local function due_time_of(mark)
  return Records.text_or_nil(Records.table_or_empty(mark).takes)
end

--- Returns the run that has taken the request's due time, on whichever host, or nil.
local function taker_for(request, once)
  local due_time = due_time_of(request.cron_mark)
  local taker = Records.table_or_empty(once.due_taken_by)
  if due_time and due_time_of(taker.mark) == due_time then return taker end
  return nil
end

--- Returns the holder record of another host's run that has taken the request's due time, or nil.
function DueTime.rival(request, once)
  local taker = taker_for(request, once)
  if not taker or taker.mark.host == request.cron_mark.host then return nil end
  return Records.table_or_empty(taker.holder)
end

--- Records a run that has been granted the lock, if it is the first of its due time.
function DueTime.take(keys, request, once)
  if not due_time_of(request.cron_mark) or taker_for(request, once) then return end

  once.due_taken_by = {holder = request.holder, mark = request.cron_mark}
  Once.save(keys, once)
end

--- Leaves the due time to the other hosts, because the run hasn't started its command.
function DueTime.give_back(keys, request, once)
  local taker = Records.table_or_empty(once.due_taken_by)
  if Records.table_or_empty(taker.holder).id ~= request.holder.id then return end

  once.due_taken_by = nil
  Once.save(keys, once)
end

return DueTime
