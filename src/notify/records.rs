//! Reaches the stores that remember which problems were reported.
//!
//! | Problems | Are recorded |
//! |---|---|
//! | of one run | with its lock, so that `tasklock forget` erases them |
//! | of `status --late` | under one hidden name, so that a single request covers all late jobs |
//! | of the host, and of `status --late` if the store refuses writes | under that name in the user's default lock directory, or in a substitute if that is read-only |

use std::time::Duration;

use tracing::info;

use super::fingerprint::Scope;
use super::repeats::Records;
use crate::config::Settings;
use crate::model::{EventCode, LockName, Reported, SENDING_TIME, StoreError, StoreTime};
use crate::store::{Location, LockClient, local};
use crate::sys::Tick;
use crate::sys::final_wait::{FinalWait, WaitError};

/// The longest that a request to the store may delay a notification.
pub const STORE_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// How long to wait for another sender. This outlasts the entry of a sender that has died.
pub const LONGEST_WAIT: Duration = SENDING_TIME.saturating_add(Duration::from_secs(2));
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The records for one message. All of its requests share a connection.
pub(super) struct StoredRecords {
    /// `None` if the settings name no usable store.
    shared: Option<(Box<dyn LockClient>, LockName)>,
    /// This is opened when it is first needed, because that may create a directory.
    host: Option<(Box<dyn LockClient>, LockName)>,
    store_error: Option<StoreError>,
    timeout: Duration,
    waiting_since: Option<Tick>,
}

impl StoredRecords {
    /// `shared` names the store and the lock through which the hosts agree.
    pub(super) fn open(shared: Option<(&Settings, LockName)>) -> StoredRecords {
        let timeout = shared
            .as_ref()
            .map_or(STORE_TIMEOUT_MAX, |(settings, _)| settings.store_timeout);

        // The run itself shows the store's warnings.
        StoredRecords {
            shared: shared.map(|(settings, name)| (settings.location.open(|_| {}), name)),
            host: None,
            store_error: None,
            timeout: timeout.min(STORE_TIMEOUT_MAX),
            waiting_since: None,
        }
    }
}

impl Records for StoredRecords {
    fn change<T>(
        &mut self,
        scope: Scope,
        mut change: impl FnMut(&mut Reported, StoreTime) -> T,
    ) -> Option<T> {
        let (store, name) = match scope {
            Scope::Store => self.shared.as_mut()?,
            Scope::Host => self.host.get_or_insert_with(open_host_record),
        };

        let mut result = None;
        let mut apply = |reported: &mut Reported, now| result = Some(change(reported, now));
        if let Err(error) = store
            .admin()
            .change_reported(name, &mut apply, self.timeout)
        {
            info!(
                event = EventCode::NotifyNotRemembered.as_str(),
                "cannot hold back repeats: {error}"
            );
            if scope == Scope::Store {
                self.store_error = Some(error);
            }
            return None;
        }
        result
    }

    fn store_error(&self) -> Option<&StoreError> {
        self.store_error.as_ref()
    }

    fn wait(&mut self) -> bool {
        let since = *self.waiting_since.get_or_insert_with(Tick::now);
        Tick::now() < since + LONGEST_WAIT && pause()
    }
}

fn open_host_record() -> (Box<dyn LockClient>, LockName) {
    let location = Location::Local(local::create_substitute_for_alerts());
    (location.open(|_| {}), LockName::for_alerts())
}

/// Sleeps for [`POLL_INTERVAL`]. Returns false if a signal has asked tasklock to exit.
fn pause() -> bool {
    FinalWait::begin(Some(POLL_INTERVAL))
        .is_ok_and(|mut wait| matches!(wait.until(&[], || None::<()>), Err(WaitError::TimedOut)))
}
