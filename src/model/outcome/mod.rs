//! How a run turned out, and what that means.
//!
//! Start with `assessment.rs`, which decides what counts as a failure.
//!
//! | File | Question |
//! |---|---|
//! | `ending.rs` | Did the job finish, or was it cancelled? |
//! | `summary.rs` | What is known about the finished run? |
//! | `incident.rs` | What does the hook have to be told? |
//! | `reported.rs` | Has it been told that already? |
//! | `verdict.rs` | What would happen, in the case of a dry run? |
//!
//! Six types say how a run ended. `process/signals/shutdown.rs` makes the `Ending`, and for a run that
//! has got its lock, `run/supervisor/command.rs` makes the others:
//!
//! | Type | Made from | Says |
//! |---|---|---|
//! | [`Ending`](super::Ending) | The exit status, and the signals that tasklock received | Whether the job finished or was cancelled |
//! | [`RunOutcome`](super::RunOutcome) | The exit status and the `Ending`, unless a timeout or a lost lock overrules them | What became of the command |
//! | [`Outcome`](super::Outcome) | The `RunOutcome`, or the reason why nothing ran | How tasklock exits |
//! | [`Assessment`](super::Assessment) | The `RunOutcome` and its circumstances, such as a deliberate stop | Whether that is a success, a failure or neither |
//! | [`Summary`](super::Summary) | The `Outcome`, the `Assessment` and the run's times | What the messages, the report and the hook need |
//! | [`RunResult`](super::RunResult) | The `RunOutcome`, and whether the `Assessment` is neutral | What the release tells the store |
//!
//! Only the `RunOutcome` is stored as it is. The store turns the `RunResult` into a
//! [`PastRun`](super::PastRun), from which a reader works out the `Assessment` again.

pub mod assessment;
pub mod ending;
pub mod incident;
pub mod reported;
pub mod summary;
pub mod verdict;
