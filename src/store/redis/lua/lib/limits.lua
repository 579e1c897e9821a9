-- The limits that Redis and lock files share. A unit test compares them with the constants in Rust.
-- All times and durations in the scripts are in milliseconds.

--- The expiry time that stands for "never". It has only 14 digits, because cjson rounds longer numbers.
local NEVER = 99999999999999
--- The newest version of the stored format that these scripts can read.
local READER = 1
--- How far a recorded time may lie in the future before we assume that the clock was wrong.
local CLOCKS_DIFFER_MAX = 120000
--- The largest fencing token that is granted. Adding 1 to a number has no effect from 2^53 on.
local FENCE_MAX = 9000000000000000
--- The largest count that a reply may contain, because Rust reads counts as u32.
local COUNT_MAX = 4294967295

local SLOTS_MAX = 1000
local HISTORY_MAX = 100
local PARTICIPANTS_MAX = 100
local PIPELINES_MAX = 100
local SOURCES_MAX = 100

--- A run with --once-since gives up once this many runs have failed since it started.
local ATTEMPTS_MAX = 2
--- How long the lock stays reserved for a pipeline step that is already waiting.
local NEXT_STEP_MAX = 5000
--- A participant (a user@host) counts as regular once it has requested the lock on this many days.
local REGULAR_DAYS = 3
--- How many days an unused lock's records are kept.
local KEPT_DAYS = 100
--- How many days the records are kept for a job with --once-per or --once-since.
local KEPT_DAYS_ONCE = 400

local DAY = 86400000
