//! Refuses a lock that an enclosing run has moved away from its other users.
//!
//! A nested run inherits the store of the run around it, whose `TASKLOCK_URL` overrides the configuration
//! files. That is usually wanted, but the same lock name in two stores makes two locks.

use super::settings::Settings;
use super::store;
use crate::cli::options::{KEY_PREFIX, URL};
use crate::model::{Failure, LockName};
use crate::store::Location;

/// Where a lock would be without the enclosing runs.
struct UsualPlace {
    /// `None` if the URL is invalid or out of this user's reach.
    store: Option<Location>,
    /// Whether anything sets a URL. Otherwise, `store` is only the default.
    is_configured: bool,
    /// Whether the lock's own section decides one of the settings that the enclosing runs override.
    is_chosen_by_section: bool,
}

impl UsualPlace {
    /// Whether the lock's other users certainly don't take it in the `inherited` store. A lock directory
    /// is chosen for one lock, so it must not replace a configured store. Redis may be meant for the
    /// whole job, so only a section contradicts it.
    fn contradicts(&self, inherited: &Location) -> bool {
        if self
            .store
            .as_ref()
            .is_some_and(|usual| usual.is_same(inherited))
        {
            return false;
        }
        self.is_chosen_by_section || (self.is_configured && inherited.is_local())
    }
}

impl Settings {
    /// Fails if a run or `acquire` has inherited a store in which the lock `name` doesn't belong.
    pub fn refuse_moved_lock(&self, name: &LockName) -> Result<(), Failure> {
        // If an enclosing run holds the lock, its store is the right one.
        let inherited = Vec::from_iter(self.layers.inherited_options());
        if inherited.is_empty() || self.chain_locks().may_include(name, &self.location) {
            return Ok(());
        }

        let lock = Some(name.as_str());
        let alone = self.layers.without_enclosing_runs();
        let overrides_prefix = inherited.contains(&&KEY_PREFIX);
        let usual = UsualPlace {
            store: store::selected_for(lock, &alone),
            is_configured: alone.has_url(lock),
            is_chosen_by_section: alone.section_decides(lock, &URL)
                || (overrides_prefix && alone.section_decides(lock, &KEY_PREFIX)),
        };
        if !usual.contradicts(&self.location) {
            return Ok(());
        }

        let options = Vec::from_iter(inherited.iter().map(|option| option.key)).join(" and --");
        let variables =
            Vec::from_iter(inherited.iter().map(|option| option.variable())).join(" -u ");
        Err(Failure::config(format!(
            "\"{name}\" would not exclude its other runs, because the enclosing run has moved it to {} \
             with --{options}: give this tasklock its own store options, or the TASKLOCK_* environment \
             variables that it has outside that run (\"env -u {variables}\" if that is unset there)",
            self.location
        )))
    }
}
