-- The limits that Redis and lock files share. A unit test compares them with the constants in Rust.
-- All times and durations in the scripts are in milliseconds.

local Limits = {}

--- The expiry time that stands for "never". It has only 14 digits, because cjson rounds longer numbers.
Limits.NEVER = 99999999999999
--- The newest version of the stored format that these scripts can read.
Limits.READER = 1
--- How far a recorded time may lie in the future before we assume that the clock was wrong.
Limits.CLOCKS_DIFFER_MAX = 120000
--- The largest fencing token that is granted. Adding 1 to a number has no effect from 2^53 on.
Limits.FENCE_MAX = 9000000000000000
--- The largest count that a reply may contain, because Rust reads counts as u32.
Limits.COUNT_MAX = 4294967295

Limits.SLOTS_MAX = 1000
Limits.HISTORY_MAX = 100
Limits.PARTICIPANTS_MAX = 100
Limits.PIPELINES_MAX = 100
Limits.SOURCES_MAX = 100

--- A run with --once-since gives up once this many runs have failed since it started.
Limits.ATTEMPTS_MAX = 2
--- A participant (a user@host) counts as regular once it has requested the lock on this many days.
Limits.REGULAR_DAYS = 3
--- How many days an unused lock's records are kept.
Limits.KEPT_DAYS = 100
--- How many days the records are kept for a job with --once-per or --once-since.
Limits.KEPT_DAYS_ONCE = 400

Limits.DAY = 86400000

return Limits
