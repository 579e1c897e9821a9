//! `--notify` and `--notify-all`: tell a hook when something has happened that a person should know.
//!
//! Every problem gives one message, and a healthy system gives none. Where we can't have both, a
//! duplicate is better than silence.
//!
//! Start with [`Recipient`], through which every message is sent. What to send is decided in
//! `run/result/notifier` for a run, and in `commands/status/alert.rs` for a check.
//!
//! | File | What it does |
//! |---|---|
//! | `notification.rs` | builds a message |
//! | `wording.rs` | chooses the words about a run |
//! | `checklist.rs` | lays out the message of a check |
//! | `fingerprint.rs` | says which occurrences are the same problem |
//! | `repeats.rs` | holds back the repeats of a problem, without any I/O of its own |
//! | `records.rs` | reaches the stores that remember what was sent |
//! | `delivery.rs` | passes a message to the hook |
//! | `webhook/` | posts a message if the hook is a URL |
//! | `aborted.rs` | reports an error that has kept a run or a check from starting |
//! | `marker.rs` | reports that the store has lost its data |
//! | `nested.rs` | tells an enclosing run what has been reported |

mod aborted;
mod checklist;
mod delivery;
mod fingerprint;
mod marker;
pub(crate) mod nested;
mod notification;
mod records;
mod repeats;
mod webhook;
mod wording;

pub use self::aborted::after_error;
pub use self::checklist::{Checklist, ChecklistEntry, quoted_name};
pub use self::delivery::{Recipient, is_in_hook, log_result, validate};
pub use self::fingerprint::{Fingerprint, Scope};
pub use self::notification::Notification;
pub use self::records::{LONGEST_WAIT, STORE_TIMEOUT_MAX};
pub use self::repeats::{Dispatch, Message, Receipt, Records, Repeats};
pub use self::webhook::Webhook;
pub use self::wording::Facts;
