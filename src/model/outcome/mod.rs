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

pub mod assessment;
pub mod ending;
pub mod incident;
pub mod reported;
pub mod summary;
pub mod verdict;
