-- Grants a run the lowest available slot, queues the run, or says why the run is skipped. For an overview,
-- start with `main` at the end of this file.
--
-- All checks come before any write. The functions under "Checks" only read, and those under "Effects"
-- write what the checks have decided.
--
-- Keys: lock, state, queue, waiters, released (see lib/request.lua)
--
-- Request:
--   mode           "try": don't wait.
--                  "look": the run would wait, but hasn't subscribed to its Pub/Sub channel yet. It is
--                          queued only if the queue is long, and otherwise subscribes and asks again.
--                  "queue": wait, and be woken through the channel.
--                  "poll": wait without a channel.
--   token, holder  The run's secret and its public description.
--   ttl            The length of the lease.
--   waited         How long ago the run started.
--   wait_limit     The run's --wait, if that has a limit.
--   came           When the run started, as computed from its first reply. The first request omits it.
--   queued         How long ago the run joined the queue, or 0 if it hasn't.
--   expires        When the run stops waiting for this reply. Optional.
--   last_queued    The time of the previous reply, if that reply was `queued`.
--   seen           The occupied slot that the previous reply reported. Optional.
--   awaits_holder  Whether the holder of `seen` may still be on its way from another server.
--   ancestors      The ids of the runs that this run is nested in. Optional.
--   is_preview     Reply as usual, but change nothing and never queue the run. A grant has no details.
--   schedule       The run's --schedule, which is only recorded. Optional.
--   in_cluster     For a Cluster URL, how many servers the URL names.
--   slots, min_hold, keep, sequence, replace, once_per, once_attempts, once_since, once_key
--                  The command-line options of the same names.
--
-- Replies that deny the lock, in the order in which they are checked:
--    1. newer                               Only a later version of tasklock may use this lock.
--    2. refused                             The token was released or lost, or the run has given up.
--    3. error TIMEOUT                       The request arrived after `expires`.
--    4. skipped: outdated(sequence)         A run with a higher --sequence has been granted the lock.
--    5. skipped: replaced(holder)           A newer run with --replace takes this waiter's place.
--    6. skipped: done_in_period             The job already succeeded (--once-per, --once-since).
--    7. skipped: done_for_key               The job already succeeded with this --once-key.
--    8. skipped: failed_in_period(count)    The job has used up its attempts. The run that discovers
--                or crashed_in_period       that the last attempt crashed gets the second form.
--    9. skipped: overtaken(holder)          Another run held the lock between two steps of this pipeline.
--   10. skipped: min_hold(ms)               A minimum hold blocks the run, and no holder does. Runs never
--                                           wait for a minimum hold. A paused lock can give this reply too.
--   11. skipped: paused(pause, held, now)   The lock was paused by a user, or because Redis lost data.
--                                           Such a recovery pause is only reported if a slot is available.
--                                           No skip is recorded then, because the run will ask again.
--   12. skipped: held(slot)                 No slot is available.
--   13. error ERR                           The URL is a Cluster URL, but this is a standalone server.
--   14. skipped: waiter_ahead(holder)       A slot is available, but it is another waiter's turn. Nested
--                                           runs and steps with a reservation skip the queue.
--
-- Other replies:
--   queued(position, ask_in, held, pause, now)  Sent instead of 11, 12 or 14 if the run joins the queue.
--   granted(fence, slot, after_crash)           The run holds the slot.
--
-- A token that already holds a slot is granted that slot again, right after check 4; see `is_repeated`.

--- @include "lib/limits"
--- @include "lib/records"
--- @include "lib/request"
--- @include "lib/channel"
--- @include "lib/cluster"
--- @include "lib/slot"
--- @include "lib/lock"
--- @include "lib/slots"
--- @include "lib/history"
--- @include "lib/skips"
--- @include "lib/participants"
--- @include "lib/queue"
--- @include "lib/once"
--- @include "lib/pipeline"
--- @include "lib/sequence"
--- @include "lib/replace"
--- @include "lib/recovery"
--- @include "lib/schedule"

--- Once the queue is this long, a run may join it before subscribing to its wake-up channel, because its
--- turn is still far off.
local LONG_QUEUE = 200
--- How often the waiters at the back of a long queue repeat their requests. With thousands of waiters,
--- these requests make up most of the server's load.
local RETRY_CYCLE = 45000
--- How late a waiter's next request may be before the waiter's record expires.
local WAITER_GRACE = 4000
--- How long the queue's keys live if no waiter renews them. This exceeds the longest `retry_interval`.
local QUEUE_EXPIRY = 60000

---- Checks

--- Whether release.lua has already been called for this token or run, in which case this request is stale.
local function has_given_up(keys, request)
  local mark = redis.call('GET', keys.released)
  return mark == 'released' or mark == 'lost' or mark == request.holder.id
end

--- Whether the request is for the slot `own`, which its token already holds. Either the first reply was lost,
--- or `tasklock acquire` was called again with the same token.
local function is_repeated(request, lock, own)
  if not own then return false end
  if own.holder.id == request.holder.id then return true end

  -- Another run can't use the token to renew a slot after a stop request, or to turn it into the whole lock.
  return not own.stop and (request.slots > 1 or is_exclusive(own, lock.limit))
end

--- Returns the lowest available slot numbered `first` or higher, or nil if there is none.
local function next_available(request, survey, first, now)
  for number = first, request.slots - 1 do
    local slot = survey.by_number[number] or decode_slot(number, false)
    if taken_until(slot, now) <= now then return slot end
  end
  return nil
end

--- Finds a slot that the run could take. Returns nil if there is none, or else a table with these fields:
---
---   slot         The slot.
---   has_more     Whether another slot is available for the next waiter.
---   is_reserved  Whether the slot is reserved for the run's pipeline.
---   nested_in    The fencing token of the exclusive holder that the run is nested in, if any.
local function find_vacancy(request, lock, survey, now)
  local slot_zero = survey.by_number[0]

  -- A reservation covers only slot 0. A run that was nested in the previous step may still hold another slot.
  if is_reserved_for(slot_zero, request.holder.step_of, now) and survey.running == 0 then
    return {slot = slot_zero, has_more = false, is_reserved = true}
  end

  -- An exclusive holder blocks every slot, except for runs that are nested in that holder.
  local nested_in
  if taken_until(slot_zero, now) > now and is_exclusive(slot_zero, lock.limit) then
    if not is_nested_in(request, slot_zero.holder) then return nil end
    nested_in = slot_zero.fence
  end

  -- A run without --slots needs every slot to be available.
  if request.slots == 1 and survey.top > 0 then return nil end

  local slot = next_available(request, survey, 0, now)
  if not slot then return nil end
  local has_more = next_available(request, survey, slot.slot + 1, now) ~= nil
  return {slot = slot, has_more = has_more, is_reserved = false, nested_in = nested_in}
end

--- Checks whether the run must be skipped even if it is willing to wait. Returns the reason and the details
--- for the reply, or nil.
local function reason_to_give_up(keys, request, lock, survey, vacancy, now)
  local started_at = now - request.waited

  local later_build = request.sequence and outdated_by(lock, request.sequence)
  if later_build then return 'outdated', later_build end

  if request.mode ~= 'try' then
    -- Prefer `came`, the start time that the run sends with each repeated request. Unlike `started_at`, it
    -- doesn't vary with network delay.
    local newer_run = find_replacement(lock, request, request.came or started_at, now)
    if newer_run then return 'replaced', newer_run end
  end

  if is_done_in_period(request, lock, started_at, now) then return 'done_in_period' end
  if is_done_for_key(request, lock.once) then return 'done_for_key' end

  local unfinished = survey.running
  if survey.unused then unfinished = unfinished + 1 end
  local once = with_crashes(lock.once, survey.crashed)

  -- --once-since counts the failures since the run started. A delayed request makes `started_at` too late,
  -- and a clock that was set back makes `came` too late, so use the earlier of the two.
  local counts_from = started_at
  if request.once_since then counts_from = math.min(request.came or started_at, started_at) end
  local attempts = exhausted_attempts(request, once, unfinished, counts_from, now)
  if attempts then return 'failed_in_period', attempts end

  local pipeline = request.holder.step_of
  if pipeline and is_overtaken(keys, pipeline, survey.by_number[0]) then
    return 'overtaken', table_or_empty(survey.by_number[0].holder)
  end

  if survey.min_hold and not vacancy and not survey.occupied then
    return 'min_hold', survey.min_hold.closed_until - now
  end
  return nil
end

--- Whether a `reason` from `reason_to_give_up` says that the work is already done.
local function means_done(reason)
  return reason == 'done_in_period' or reason == 'done_for_key'
end

--- Whether the server has forgotten the holder that this run saw in its previous reply. Fencing tokens only
--- increase, so a stored token that is lower than that holder's means that data was lost.
local function has_lost_holder(keys, request, now)
  local seen = request.seen
  if not seen then return false end

  local stored = read_slot(keys, seen.slot, request.token, now)
  if request.awaits_holder then return tonumber(stored.fence) < tonumber(seen.fence) end

  -- Subtract 1 to ignore a loss that was already handled: `mark_lost_holder` stores a fencing token one
  -- below the holder's.
  return tonumber(stored.fence) < tonumber(seen.fence) - 1
end

--- Whether the server has forgotten this waiter's previous request. It may then also have forgotten a grant
--- that the waiter has never seen.
local function has_lost_request(request, lock)
  return request.last_queued ~= nil and lock.last_queued < request.last_queued
end

--- Whether the run has to search for holders that the server has forgotten. A lock without a record of any slot
--- is either new or has lost its data, and only the holders' channels can tell which.
local function must_search_for_holders(request, lock, survey)
  if request.is_preview then return false end

  for _, slot in pairs(survey.by_number) do
    if slot.fence ~= '0' then return false end
  end

  -- Search only once for each loss, because a run in another database would otherwise block this lock for good.
  return not is_recovery_pause(decode(lock.pause_text))
end

--- Whether the run has to leave the available slot to the waiter at the front of the queue.
local function must_yield_to(waiter, request, vacancy)
  if not vacancy.is_reserved then return true end

  -- The slot is reserved for this run's pipeline, so yield only to another step of the same pipeline.
  return table_or_empty(waiter.holder).step_of == request.holder.step_of
end

--- Returns the pause that applies to the run, or nil. A recovery pause only delays a grant, so it doesn't apply
--- to a run that finds no vacancy. It keeps the lock for its holder, so neither does it apply to a pipeline that
--- reserved the lock after the pause began. An older reservation may come from a snapshot that lacks the
--- pipeline's running step.
local function applicable_pause(pause, vacancy)
  if not is_recovery_pause(pause) then return pause end

  if not vacancy then return nil end
  if vacancy.is_reserved and (vacancy.slot.since or 0) >= pause.since then return nil end
  return pause
end

--- Returns whatever keeps the run from starting right now, as a table with these optional fields:
---
---   pause               The pause that applies to the run.
---   occupied            An occupied slot. It only blocks the run if no other slot is available.
---   has_lost_data       The holders need time to restore their records.
---   has_lost_holder     The lost data includes the grant of the holder that the run has seen.
---   possible_holders    The result of `find_possible_holders`, if the run had to search.
---   is_outside_cluster  The URL is a Cluster URL, but this is a standalone server.
---   queue_front         The result of `find_first`, if the run had to look at the queue.
---   first_waiter        The record of the waiter whose turn it is.
---   is_clear            Nothing is in the way.
local function find_obstacle(keys, request, lock, survey, vacancy, now)
  local obstacle = {pause = applicable_pause(lock.pause, vacancy), occupied = survey.occupied}
  if obstacle.pause then return obstacle end

  if not vacancy then
    -- The holder in the way may come from a snapshot, and renewing the run's place would hide the loss from the
    -- other waiters. A reservation is left alone, because a pause would delay the pipeline's next step.
    obstacle.has_lost_data = not lock.pause and survey.running > 0 and has_lost_request(request, lock)
    return obstacle
  end

  obstacle.has_lost_holder = has_lost_holder(keys, request, now)
  obstacle.has_lost_data = obstacle.has_lost_holder or survey.restored ~= nil or has_lost_request(request, lock)
  if obstacle.has_lost_data then return obstacle end

  obstacle.is_outside_cluster = is_outside_cluster(keys, request.in_cluster)
  if obstacle.is_outside_cluster then return obstacle end

  if must_search_for_holders(request, lock, survey) then
    obstacle.possible_holders = find_possible_holders(keys, request.holder.id)
    obstacle.has_lost_data = #obstacle.possible_holders > 0
    if obstacle.has_lost_data then return obstacle end
  end

  -- A nested run jumps the queue to avoid a deadlock. The waiters may be waiting for the run's ancestor,
  -- which in turn is waiting for the run.
  if not survey.is_nested then
    obstacle.queue_front = find_first(keys, request.holder.id, request.is_preview and is_subscribed or wake, now)
    local waiter = obstacle.queue_front.waiter

    -- An absent waiter has probably been killed, so a run that won't wait must not be skipped for its sake.
    if obstacle.queue_front.is_absent and request.mode == 'try' then waiter = first_present_waiter(keys, now) end
    if waiter and must_yield_to(waiter, request, vacancy) then obstacle.first_waiter = waiter end
  end

  obstacle.is_clear = not obstacle.first_waiter
  return obstacle
end

--- Builds the `skipped` result for a reason from `reason_to_give_up`.
local function skipped_for(reason, detail)
  if detail then return {skipped = {[reason] = detail}} end
  return {skipped = reason}
end

--- Builds the `skipped` result that says what blocks the run.
local function blocked_by(obstacle, now)
  if obstacle.first_waiter then
    return {skipped = {waiter_ahead = table_or_empty(obstacle.first_waiter.holder)}}
  end
  if obstacle.pause then
    return {skipped = {paused = {pause = obstacle.pause, held = obstacle.occupied, now = now}}}
  end
  return {skipped = {held = obstacle.occupied}}
end

--- Builds the result of a preview.
local function preview(reason, detail, obstacle, now)
  if reason then return skipped_for(reason, detail) end
  if obstacle.is_clear then return {granted = {slot = 0}} end
  return blocked_by(obstacle, now)
end

---- Effects

--- Counts new crashes as failed attempts and saves them. `reason_to_give_up` has already taken them into
--- account, but it can't write. `reason` is its result, which may be nil.
local function record_crashes(keys, request, lock, survey, reason, now)
  if reason == 'outdated' or reason == 'replaced' then return end
  if means_done(reason) then return end

  local is_out_of_attempts = reason == 'failed_in_period'
  if not is_out_of_attempts and not request.once_since then return end

  local new_crashes = count_crashes(lock.once, survey.crashed)
  if #new_crashes == 0 then return end

  for _, slot in ipairs(new_crashes) do
    if is_out_of_attempts then slot.is_reported = true end
    save_slot(keys, slot, now)
  end
  -- Remember which run reports the crash, so that the run gets the same reply if it repeats its request.
  if is_out_of_attempts then lock.once.reported_by = request.holder.id end
  save_once(keys, lock.once)
end

--- Handles a pipeline step that is skipped because its work is already done. The pipeline's reservation is
--- extended or ended, just as if the step had run and succeeded. A handover is never extended, because the
--- pipeline had finished or failed, and the lock was only being kept for this step's turn.
local function pass_reservation_on(keys, request, lock, reservation, now)
  local is_done = request.keep == 0 or not reservation.is_handover

  reservation.ends = 0
  local slot_zero = end_step(keys, request, reservation, is_done, now)
  save_slot(keys, slot_zero, now)
  sync_lock_key(keys, lock.pause, slot_zero, now)
end

--- Whether anybody but the run's own pipeline holds or reserves the lock.
local function is_in_use_by_others(request, survey, now)
  for _, slot in pairs(survey.by_number) do
    if is_occupied(slot, now) and not is_reserved_for(slot, request.holder.step_of, now) then return true end
  end
  return false
end

--- Skips the run for a reason from `reason_to_give_up`, and returns the result.
local function give_up(keys, request, lock, survey, vacancy, reason, detail, now)
  if reason == 'min_hold' then
    count_skip(keys, request.holder, survey.min_hold, now)
  else
    count_other_skip(keys, request.holder, now)
  end

  local blocker = detail
  if reason == 'outdated' then blocker = detail.holder end
  record_request(keys, request, reason, blocker, now)
  leave_queue(keys, request.holder.id)

  -- This build's content is already deployed, so no older build may follow it. But don't strand a deployment
  -- that is under way, whose next step would be outdated.
  if reason == 'done_for_key' and request.sequence and not is_in_use_by_others(request, survey, now) then
    record_sequence(keys, lock, request.sequence, request.holder, now)
  end

  local slot_zero = survey.by_number[0]
  if means_done(reason) and is_reserved_for(slot_zero, request.holder.step_of, now) then
    pass_reservation_on(keys, request, lock, slot_zero, now)
  end

  -- The next waiter may be able to start, or may have to give up too.
  if vacancy or not survey.occupied then wake_first(keys, now) end

  if reason == 'failed_in_period' and lock.once.reported_by == request.holder.id then
    return {skipped = {crashed_in_period = detail}}
  end
  return skipped_for(reason, detail)
end

--- Records that the server's loss of the slot `seen` has been noticed, so that no other waiter pauses the lock
--- for the same loss.
local function mark_lost_holder(keys, seen, now)
  -- The stored fencing token has to stay below the holder's, or the holder would conclude that another run
  -- had taken its slot.
  local fence = format_fence(tonumber(seen.fence) - 1)
  save_slot(keys, {slot = seen.slot, fence = fence, ends = 0}, now)
  restore_step(keys, seen.holder, fence)
end

--- Builds the `granted` result for the holder of `slot`.
local function granted(slot, now)
  local result = {fence = slot.fence, slot = slot.slot, since = slot.since}

  if type(slot.after_crash) == 'table' then
    result.after_crash = slot.after_crash
    result.after_crash.now = now
  end
  return {granted = result}
end

--- Grants `slot` again to the token that already holds it, and returns the result.
local function repeat_grant(keys, request, lock, slot, now)
  if slot.holder.id ~= request.holder.id then
    -- Another run acquired the slot with this token, so release.lua must not free it if this run gives up.
    slot.is_inherited = true
    -- That other run was already told of any crash.
    slot.after_crash = nil
  end

  slot.holder = request.holder
  slot.ttl = request.ttl
  extend_lease(keys, slot, now)
  if request.sequence then record_sequence(keys, lock, request.sequence, request.holder, now) end
  return granted(slot, now)
end

--- Moves the crashed runs to the history. Returns a summary of the first crash, or nil.
local function clear_crashes(keys, crashed_slots, now)
  for _, crashed in ipairs(crashed_slots) do
    append_to_history(keys, crashed, {}, now)
    crashed.ends = 0
    save_slot(keys, crashed, now)
  end

  local first = crashed_slots[1]
  if not first then return nil end
  return {
    slot = first.slot,
    fence = first.fence,
    since = first.since,
    holder = first.holder,
    stop = first.stop,
    successor = first.successor,
    is_reported = first.is_reported,
  }
end

--- Frees the slot of the run's `unused` grant, and gives `lock` back the attempt and the skipped runs that
--- went into that grant. The caller has to save `lock`.
local function undo_grant(keys, request, lock, unused, now)
  save_slot(keys, unused, now)
  if request.once_per then uncount_attempt(lock.once) end
  lock.skips = lock.skips + (unused.skips or 0)
  add_to_tally(keys, checked_tally(unused.skip_tally))
end

--- Makes the run the holder of the vacant slot. Returns the result and the new slot.
local function grant(keys, request, lock, survey, vacancy, now, micros)
  if request.queued > 0 then leave_queue(keys, request.holder.id) end
  local after_crash = clear_crashes(keys, survey.crashed, now)
  if survey.unused then
    undo_grant(keys, request, lock, survey.unused, now)
    after_crash = after_crash or survey.unused.after_crash
  end

  -- Basing the fencing token on the time keeps it increasing even if the lock's records were lost.
  local fence = math.max(tonumber(vacancy.slot.fence) + 1, micros)
  if fence > FENCE_MAX then fence = micros end
  local slot = {
    slot = vacancy.slot.slot,
    token = request.token,
    fence = format_fence(fence),
    since = now,
    waited = request.waited,
    ttl = request.ttl,
    closed_until = now + request.min_hold,
    holder = request.holder,
    skips = lock.skips,
    skip_tally = take_tally(keys),
    slots = request.slots,
    nested_in = vacancy.nested_in,
    schedule = request.schedule and schedule_for_holder(keys),
    -- Store the earlier run's crash, so that a repeated request gets the same reply.
    after_crash = after_crash,
  }
  if vacancy.is_reserved and not vacancy.slot.is_handover then slot.reserved_until = vacancy.slot.ends end
  extend_lease(keys, slot, now)
  record_request(keys, request, nil, nil, now)

  local top = math.max(survey.top, slot.slot + 1)
  if lock.limit ~= request.slots or lock.skips > 0 or top ~= lock.top then
    redis.call('HSET', keys.state, 'limit', request.slots, 'skips', 0, 'top', top)
  end
  if request.once_per then
    enter_period(lock.once, now - request.waited, request.once_per, now)
    lock.once.attempts = lock.once.attempts + 1
    save_once(keys, lock.once)
  end
  forget_other_key(keys, request, lock.once)
  if request.sequence then record_sequence(keys, lock, request.sequence, request.holder, now) end
  if request.holder.step_of then begin_step(keys, request.holder.step_of, slot.fence, now) end
  if vacancy.has_more then wake_first(keys, now) end

  return granted(slot, now), slot
end

--- Skips a run that is blocked and isn't joining the queue, and returns the result.
local function skip(keys, request, obstacle, now)
  if obstacle.queue_front and advance_queue(keys, obstacle.queue_front, now) then wake_nearest_subscribers(keys) end

  -- Only a run that won't wait counts as skipped. Any other run will subscribe and then ask again, and every
  -- run waits for the end of a recovery pause.
  if request.mode == 'try' and not is_recovery_pause(obstacle.pause) then record_skip(keys, request, obstacle, now) end
  return blocked_by(obstacle, now)
end

--- Adds the run to the queue unless it is already there, and returns its position, counting from 1.
local function join_queue(keys, request, survey, now, micros)
  local id = request.holder.id

  -- Fast path: most of the server's load comes from runs that are already in the queue.
  local rank = redis.call('ZRANK', keys.queue, id)
  if rank then return rank + 1 end

  -- Backdate the arrival time, so that a waiter gets its old position back after a server restart.
  local arrival = micros - request.queued * 1000

  -- If the clock was set back, the runs that are already waiting still come first.
  local latest = latest_arrival(keys)
  if latest > micros then arrival = latest + 1 end

  redis.call('ZADD', keys.queue, 'NX', arrival, id)
  local pipeline = request.holder.step_of
  if pipeline and has_lock(survey.by_number[0], pipeline, now) then move_to_front(keys, id) end

  record_request(keys, request, 'waiting', nil, now)
  return redis.call('ZRANK', keys.queue, id) + 1
end

--- Returns how long a waiter without a Pub/Sub channel sleeps before its next request: half a second at the
--- front of the queue, and up to 5 seconds further back.
local function polling_interval(position)
  -- Long intervals wrap around instead of being capped. Many runs start in the same second, and a cap
  -- would make them all repeat their requests in the same second too.
  local interval = position * 50
  return math.max(500, math.min(interval, 2500 + interval % 2500))
end

--- Returns how long the waiter `id` sleeps if it is at the back of a long queue: between 10 and 55 seconds
--- the first time, and one RETRY_CYCLE from then on.
---
--- Each of these waiters has a fixed point in the cycle, derived from its random id. That spreads their
--- requests evenly, even if they all arrived in the same second. The points are a quarter of a second apart,
--- because the server needs less CPU time for a small batch of requests than for the same requests one by one.
local function time_to_point_in_cycle(id, now)
  local point = (tonumber(id:sub(1, 4), 16) or 0) * 250

  -- A waiter closes its request connection only if it sleeps for at least 10 seconds (`LONG_WAIT` in run.rs).
  local earliest = now + 10000
  local retry_at = earliest + (point - earliest) % RETRY_CYCLE
  return retry_at - now
end

--- Returns how long a waiter sleeps before its next request, unless it is woken. The first 40 waiters sleep
--- for 2 seconds. Each further position adds 200 milliseconds, until the interval reaches RETRY_CYCLE.
local function retry_interval(id, position, first_waiter, now)
  local interval = 2000 + (position - 40) * 200
  if interval >= RETRY_CYCLE then return time_to_point_in_cycle(id, now) end

  -- If another waiter goes first, retry as soon as its turn expires, in case that waiter is stuck.
  if first_waiter then return math.max(interval, TURN + 1) end
  return math.max(interval, 2000)
end

--- Queues the run or renews its record, and returns the result.
local function enqueue(keys, request, lock, survey, obstacle, now, micros)
  local id = request.holder.id

  local search_front_in
  if obstacle.queue_front then
    search_front_in = advance_queue(keys, obstacle.queue_front, now)
  else
    search_front_in = drop_waiters_at_front(keys, id, now)
  end
  local position = join_queue(keys, request, survey, now, micros)
  local search_behind_in = drop_waiters_behind(keys, position, now)

  -- A load balancer can drop an idle subscription without telling the waiter. That waiter has to poll, or it
  -- would count as absent.
  local polls = request.mode == 'poll' or (request.mode == 'queue' and not is_subscribed(keys, id))

  local ask_in
  if polls then
    ask_in = polling_interval(position)
  else
    ask_in = retry_interval(id, position, obstacle.first_waiter, now)
  end

  local waiter = {
    holder = request.holder,
    came = request.came or now - request.waited,
    since = now - request.queued,
    expires = now + ask_in + WAITER_GRACE,
    polls = polls or nil,
    sequence = request.sequence,
    once_key = request.once_key,
    wait_limit = request.wait_limit,
  }
  redis.call('HSET', keys.waiters, id, encode(waiter))
  redis.call('PEXPIRE', keys.queue, QUEUE_EXPIRY)
  redis.call('PEXPIRE', keys.waiters, QUEUE_EXPIRY)

  -- The stored time must never decrease, or a clock that was set back would look like a data loss.
  if now > lock.last_queued then redis.call('HSET', keys.state, 'last_queued', now) end

  ask_in = math.min(ask_in, search_front_in or NEVER, search_behind_in or NEVER)

  -- Nothing wakes the first waiter when a pause or a lease expires, so schedule its retry for that moment.
  -- This includes a recovery pause that isn't in the run's way, because --replace stops no holder until then.
  if position == 1 and lock.pause then
    ask_in = math.min(ask_in, lock.pause['until'] - now + 1)
  elseif position == 1 and obstacle.occupied then
    ask_in = math.min(ask_in, survey.next_end - now + 1)
  end

  return {
    queued = {
      position = position,
      ask_in = ask_in,
      held = obstacle.occupied,
      pause = obstacle.pause,
      now = now,
    },
  }
end

local function main()
  local keys = read_keys(1)
  local request = read_request()
  local now, micros = read_clock()

  -- Reject the request if the lock needs a later version of tasklock, or if the request is stale (replies 1
  -- to 3 in this file's header).
  local lock = read_lock(keys, now)
  if lock.is_newer then return reply(keys, now, 'newer') end
  if has_given_up(keys, request) then return reply(keys, now, 'refused') end
  if request.expires and now > request.expires then
    -- The server was frozen when the request arrived, and the run may have exited since.
    return redis.error_reply('TIMEOUT the request came too late')
  end

  local survey = survey_slots(keys, request, now)
  local vacancy = find_vacancy(request, lock, survey, now)

  -- If the token already holds a slot, grant that slot again, unless the run is outdated.
  local is_outdated = request.sequence and outdated_by(lock, request.sequence)
  if is_repeated(request, lock, survey.own) and not is_outdated then
    start_writing(keys)
    save_repairs(keys, survey.repairs, now)
    return reply(keys, now, repeat_grant(keys, request, lock, survey.own, now), survey.own)
  end

  -- Check whether to skip the run even if it is willing to wait (replies 4 to 10 in this file's header).
  local reason, detail = reason_to_give_up(keys, request, lock, survey, vacancy, now)

  -- Check whether anything else keeps the run from starting now (replies 11 to 14 in this file's header). A
  -- run can wait for a pause, a holder or its turn, but a Cluster URL for a standalone server is an error.
  local obstacle = not reason and find_obstacle(keys, request, lock, survey, vacancy, now)
  if obstacle and obstacle.is_outside_cluster then return outside_cluster_error() end

  start_writing(keys)
  if request.is_preview then return reply(keys, now, preview(reason, detail, obstacle, now)) end

  save_repairs(keys, survey.repairs, now)
  record_crashes(keys, request, lock, survey, reason, now)
  if request.schedule then record_schedule(keys, lock, request.schedule, means_done(reason), now) end
  if reason then
    return finish(keys, now, give_up(keys, request, lock, survey, vacancy, reason, detail, now))
  end

  if obstacle.is_clear then
    if obstacle.queue_front then advance_queue(keys, obstacle.queue_front, now) end
    return reply(keys, now, grant(keys, request, lock, survey, vacancy, now, micros))
  end

  if obstacle.has_lost_holder then mark_lost_holder(keys, request.seen, now) end
  if obstacle.has_lost_data then
    lock.pause = pause_for_recovery(keys, now)
    if vacancy then obstacle.pause = lock.pause end
    wake_all(keys, obstacle.possible_holders or find_possible_holders(keys, request.holder.id))
    -- The server may refuse the search, but a waiter knows one holder anyway.
    if request.seen then wake(keys, request.seen.holder.id) end
  end
  if lock.pause then sync_lock_key(keys, lock.pause, survey.by_number[0], now) end

  local must_subscribe_first = request.mode == 'look' and redis.call('ZCARD', keys.queue) < LONG_QUEUE
  if request.mode == 'try' or must_subscribe_first then
    return finish(keys, now, skip(keys, request, obstacle, now))
  end
  return finish(keys, now, enqueue(keys, request, lock, survey, obstacle, now, micros))
end

return main()
