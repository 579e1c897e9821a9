//! The data that the other modules share: locks, their records, and the requests and replies that
//! change them. Nothing here talks to a store, starts a process or prints a message.
//!
//! Start with `lock/`. Other modules import everything directly from `model`.
//!
//! | Folder | What is in it |
//! |---|---|
//! | `lock/` | a lock's name, slots, holders, pause and schedule |
//! | `request/` | a run's claim, and the store's replies |
//! | `run/` | a run in progress: its plan, events, notices and lease |
//! | `outcome/` | how a run turned out, what counts as a failure, and what has been reported |
//! | `history/` | past runs and their statistics |
//!
//! Types that are defined with the `record!` macro are stored as JSON, in the format that
//! `docs/formats.md` describes.

mod error;
mod event_code;
mod history;
pub mod limits;
mod lock;
mod outcome;
pub(crate) mod record;
mod request;
mod run;
mod store_time;

pub use self::error::{Failure, FailureKind, StoreError, StoreErrorKind};
pub use self::event_code::EventCode;
pub use self::history::past_run::{PastRun, RunOutcome};
pub use self::history::saved_output::{
    OutputChange, SAVED_OUTPUT_BYTES, SavedOutput, SavedOutputs,
};
pub use self::history::skips::SkipTally;
pub use self::history::snapshot::History;
pub use self::history::{attendance, statistics};
pub use self::lock::cron_mark::{Blocker, Clash, CronMark};
pub use self::lock::holder::{GrantedSequence, Holder, Waiter};
pub use self::lock::name::LockName;
pub use self::lock::participant::Participant;
pub use self::lock::pause::{Pause, PauseRequest};
pub use self::lock::schedule::{Due, Schedule};
pub use self::lock::sequence::{InvalidSequence, Sequence};
pub use self::lock::slot::{Slot, SlotState};
pub use self::lock::status::{Detail, Holders, Locks, Status};
pub use self::lock::token::{Fence, InvalidToken, Token, random_id};
pub use self::outcome::assessment::{Assessment, Circumstances, failures_in_a_row};
pub use self::outcome::ending::{Cleanup, Ending, MainProcess, TIME_TO_REACT};
pub use self::outcome::incident::{HookEvent, Incident, Retry, Subscription};
pub use self::outcome::reported::{
    Course, News, Occurrence, Reported, SENDING_TIME, expiry_in_days,
};
pub use self::outcome::summary::{LossCause, Outcome, Summary};
pub use self::outcome::verdict::{Displaced, Verdict};
pub use self::request::claim::{Attempt, Claim, ReleaseReason, Replace, Replacement, RunResult};
pub use self::request::replies::{
    Acquire, EndReservation, Forget, Grant, Loss, Queued, Refresh, Refusal, Release, Skip,
};
pub use self::request::warning::StoreWarning;
pub use self::run::cron_timing::{CronTiming, Starter, due_time_of};
pub use self::run::event::{AttemptOutcome, JobEvent, Leftover, Reach, Reply};
pub use self::run::held_slot::{HeldSlot, KnownHosts};
pub use self::run::lease;
pub use self::run::notice::{Notice, Outage, Reaction, ReleaseFailure, Repeat};
pub use self::run::plan::{CommandPolicy, OnLost, OnUnavailable, Plan, StoreArgument, Wait};
pub use self::store_time::StoreTime;
