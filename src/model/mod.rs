//! The data that the other modules share: locks, their records, and the requests and replies that
//! change them. Nothing here talks to a store, starts a process or prints a message.
//!
//! Types that are defined with the `record!` macro are stored as JSON, in the format that
//! `docs/formats.md` describes. Their times are milliseconds since the Unix epoch, on the
//! store's clock.

mod assessment;
pub mod attendance;
mod claim;
pub mod duration;
mod ending;
mod error;
mod event;
mod excerpt;
mod history;
mod holder;
mod incident;
pub mod lease;
pub mod limits;
mod name;
mod notice;
mod outcome;
mod participant;
mod pause;
mod plan;
mod policy;
pub mod printable;
pub mod record;
pub mod redact;
mod replies;
mod saved_output;
mod sequence;
pub mod shell;
mod skips;
mod slot;
pub mod statistics;
mod status;
mod timing;
mod token;
mod verdict;
mod warning;

pub use self::assessment::{Assessment, Circumstances, failures_in_a_row};
pub use self::claim::{Attempt, Claim, ReleaseReason, Replace, Replacement, RunResult};
pub use self::ending::{Cleanup, Ending};
pub use self::error::{Failure, FailureKind, StoreError, StoreErrorKind};
pub use self::event::{AttemptOutcome, JobEvent, Leftover, Reach, Reply};
pub use self::excerpt::{Excerpt, last_line};
pub use self::history::{PastRun, RunOutcome};
pub use self::holder::{Holder, Waiter};
pub use self::incident::{HookEvent, Incident, Retry, Subscription};
pub use self::name::LockName;
pub use self::notice::{Notice, Outage, Reaction, ReleaseFailure, Repeat};
pub use self::outcome::{LossCause, Outcome, Summary};
pub use self::participant::{Participant, Refusal};
pub use self::pause::{Pause, PauseRequest};
pub use self::plan::{CommandPolicy, Plan};
pub use self::policy::{OnLost, OnUnavailable, Wait};
pub use self::replies::{
    Acquire, EndReservation, Forget, Grant, Loss, Queued, Refresh, Release, Skip,
};
pub use self::saved_output::{OutputChange, SAVED_OUTPUT_BYTES, SavedOutput, SavedOutputs};
pub use self::sequence::{GrantedSequence, InvalidSequence, Sequence};
pub use self::skips::SkipTally;
pub use self::slot::{Slot, SlotState};
pub use self::status::{Detail, Locks, Status};
pub use self::token::{Fence, Token, random_id};
pub use self::verdict::{Displaced, Verdict};
pub use self::warning::StoreWarning;
