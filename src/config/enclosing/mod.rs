//! What a nested tasklock knows about the runs around it, from the environment variables that they have set.
//!
//! [`EnclosingRuns::from_environment`] reads those variables once. Each part has the rules for its own data,
//! and reads neither the environment nor a store.
//!
//! | File | Says |
//! |---|---|
//! | `chain_locks.rs` | which locks the runs hold |
//! | `overrides.rs` | which store settings come from a run instead of the user, and what they have replaced |
//! | `password_files.rs` | which password file a run has used for which server |

mod chain_locks;
mod overrides;
mod password_files;

use std::env;
use std::ffi::{OsStr, OsString};

use serde::{Deserialize, Serialize};

pub use self::chain_locks::ChainLocks;
pub(super) use self::overrides::{Overrides, Replaced, SELECTING};
use self::password_files::PasswordFiles;
use crate::sys::spawn::Variable;

/// The environment variable with the [`InheritedStore`] as JSON, which never contains a password.
const STORE_VARIABLE: &str = "_TASKLOCK_INHERITED";

/// The runs in `TASKLOCK_CHAIN`, and what they have passed on.
#[derive(Clone, Debug, Default)]
pub struct EnclosingRuns {
    pub locks: ChainLocks,
    pub(super) store: InheritedStore,
}

impl EnclosingRuns {
    /// `run_ids` are the IDs in `TASKLOCK_CHAIN`.
    pub fn from_environment(run_ids: Vec<String>) -> EnclosingRuns {
        let locks = env::var(chain_locks::VARIABLE).unwrap_or_default();
        let innermost_name = env::var("TASKLOCK_NAME").ok();
        EnclosingRuns {
            locks: ChainLocks::parse(run_ids, &locks, innermost_name),
            store: InheritedStore::parse(env::var_os(STORE_VARIABLE).as_deref()),
        }
    }

    /// The variable with the store for a hook that gets these `exports`. It has no overrides, because a
    /// tasklock in the hook would lose the alert if it were refused.
    pub fn store_for_hook(&self, exports: &[Variable]) -> Variable {
        let mut store = match exports.iter().find(|(name, _)| name == STORE_VARIABLE) {
            Some((_, json)) => InheritedStore::parse(json.as_deref()),
            None => self.store.clone(),
        };
        store.overrides = Overrides::default();
        store.to_variable()
    }
}

/// What the ordinary environment variables, such as `TASKLOCK_URL`, can't say about the store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct InheritedStore {
    pub overrides: Overrides,
    pub password_files: PasswordFiles,
}

impl InheritedStore {
    fn parse(json: Option<&OsStr>) -> InheritedStore {
        let json = json.unwrap_or_default().as_encoded_bytes();
        serde_json::from_slice(json).unwrap_or_default()
    }

    /// The value has no spaces, so that a job can pass it on with `env -i $(env | grep TASKLOCK)`.
    pub(super) fn to_variable(&self) -> Variable {
        if *self == InheritedStore::default() {
            return (STORE_VARIABLE.to_owned(), None);
        }

        let json = serde_json::to_string(self).ok();
        let value = json.map(|json| OsString::from(json.replace(' ', r"\u0020")));
        (STORE_VARIABLE.to_owned(), value)
    }
}
