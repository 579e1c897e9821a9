//! The store client that subcommands use to look up and change locks.
//!
//! Start with this file for lookups and retries. `wait.rs` waits for a lock's holders to finish.

pub mod wait;

use std::time::Duration;
use std::{iter, thread};

use tracing::error;

use crate::config::Settings;
use crate::model::{Detail, EventCode, History, LockName, Locks, Status, StoreError};
use crate::output::store_warning::log_store_warning;
use crate::output::{describe, spelling, tokens};
use crate::store::{self, Listed, Listing, Location, LockAdmin, LockClient, Sample};
use crate::sys::Tick;

/// The pattern that matches every lock.
pub const ALL_LOCKS: &str = "*";

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The time limits of [`Client::sample`].
const TIME_TO_FIND: Duration = Duration::from_millis(500);
const TIME_TO_READ: Duration = Duration::from_secs(2);

/// Locks that are read from the store as the iterator advances. An error means that the listing
/// can't continue.
pub type LockStream<'a, T = Status> = Box<dyn Iterator<Item = store::Result<(LockName, T)>> + 'a>;

/// What to do if a pattern matches a lock that can't be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// Log the error and skip that lock, so that one damaged lock doesn't hide the others.
    LeaveOut,
    /// Return the error, because the caller needs a complete result.
    Fail,
}

/// A store, together with the time limit for each request.
pub struct Client {
    store: Box<dyn LockClient>,
    timeout: Duration,
    /// The names to suggest. They are fetched on first use and then kept, because listing them is slow.
    known_names: Option<Vec<LockName>>,
    /// Whether the store has only this user's locks, and no warning has said so.
    is_silently_private: bool,
}

impl Client {
    pub fn new(location: &Location, timeout: Duration) -> Client {
        Client {
            store: location.open(log_store_warning),
            timeout,
            known_names: None,
            is_silently_private: false,
        }
    }

    /// Opens the configured store, and warns if the configuration seems incomplete.
    pub fn open(settings: &Settings) -> Client {
        settings.warn_if_incomplete();
        Client {
            is_silently_private: settings.names_default_directory(),
            ..Client::new(&settings.location, settings.store_timeout)
        }
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Sends a request without retrying it.
    pub fn send<T>(
        &mut self,
        request: impl FnOnce(&mut dyn LockAdmin, Duration) -> store::Result<T>,
    ) -> store::Result<T> {
        request(self.store.admin(), self.timeout)
    }

    /// Sends a request, and retries after transient errors until the timeout expires. Each attempt
    /// gets the remaining time as its own timeout.
    pub fn retry<T>(
        &mut self,
        mut request: impl FnMut(&mut dyn LockClient, Duration) -> store::Result<T>,
    ) -> store::Result<T> {
        retry_within(self.timeout, |timeout| {
            store::wait_for_lookups(timeout, || request(&mut *self.store, timeout))
        })
    }

    /// Reads the summary of one lock, with retries.
    pub fn status(&mut self, name: &LockName) -> store::Result<Status> {
        self.retry(|store, timeout| store.admin().status(name, Detail::Summary, timeout))
    }

    /// Looks up a name or pattern from the command line. A plain name always yields one lock, even
    /// if the store knows nothing about it. A pattern such as `backup-*` yields the matching locks.
    pub fn find(
        &mut self,
        name: &LockName,
        detail: Detail,
        unreadable: Unreadable,
    ) -> store::Result<Locks> {
        if name.is_pattern() {
            return self.list(name.as_str(), detail, unreadable)?.collect();
        }

        let lock = self.send(|store, timeout| store.status(name, detail, timeout))?;
        Ok(Locks::from([(shown_name(name, &lock), lock)]))
    }

    /// Like [`Client::find`], but also reads the runs that finished within `period`.
    pub fn find_histories(
        &mut self,
        name: &LockName,
        period: Duration,
    ) -> store::Result<LockStream<'_, History>> {
        if name.is_pattern() {
            return self.list_histories(name.as_str(), period);
        }

        let history = self.send(|store, timeout| store.history(name, period, timeout))?;
        let name = shown_name(name, &history.lock);
        Ok(Box::new(iter::once(Ok((name, history)))))
    }

    /// Like [`Client::find`], but for destructive subcommands. Lock names may contain `*` and `?`,
    /// so if a lock has exactly this name, only that lock is returned.
    pub fn find_preferring_exact(&mut self, name: &LockName) -> store::Result<Locks> {
        let mut locks = self.find(name, Detail::Summary, Unreadable::LeaveOut)?;
        if locks.contains_key(name) {
            locks.retain(|other, _| other == name);
        }
        Ok(locks)
    }

    /// Lists the locks that match `pattern`, sorted by name.
    pub fn list(
        &mut self,
        pattern: &str,
        detail: Detail,
        unreadable: Unreadable,
    ) -> store::Result<LockStream<'_>> {
        let listing = self.store.admin().list(pattern, detail, self.timeout)?;
        Ok(readable(listing, unreadable))
    }

    /// Lists the readable locks that match `pattern`, each with the runs that finished within `period`.
    pub fn list_histories(
        &mut self,
        pattern: &str,
        period: Duration,
    ) -> store::Result<LockStream<'_, History>> {
        let listing = self
            .store
            .admin()
            .list_histories(pattern, period, self.timeout)?;
        Ok(readable(listing, Unreadable::LeaveOut))
    }

    /// Returns the summaries of as many locks as can be found and read in a short time. Use this for
    /// anything that is optional, such as a suggestion.
    pub fn sample(&mut self) -> store::Result<Sample<Locks>> {
        let found = self
            .store
            .admin()
            .sample(Tick::now() + TIME_TO_FIND, self.timeout)?;
        let deadline = Tick::now() + TIME_TO_READ;

        let mut sample = Sample {
            locks: Locks::new(),
            is_complete: found.is_complete,
        };
        for lock in readable(found.locks, Unreadable::LeaveOut) {
            if Tick::now() >= deadline {
                sample.is_complete = false;
                break;
            }
            let (name, lock) = lock?;
            sample.locks.insert(name, lock);
        }
        Ok(sample)
    }

    /// A clause for a search that has found nothing, if the lock may be another user's. Otherwise it is empty.
    pub fn other_users_hint(&self) -> String {
        if self.is_silently_private {
            describe::separate_locks()
        } else {
            String::new()
        }
    }

    /// A clause with the likely reasons why the store has no record of `lock`. It is empty for a known lock.
    pub fn unknown_name_hint(&mut self, name: &LockName, lock: &Status) -> String {
        if lock.is_recorded() {
            return String::new();
        }
        self.other_users_hint() + &describe::suggestion(self.similar_name(name, lock))
    }

    /// If the store has no record of `lock`, returns the existing name that the user probably
    /// meant.
    pub fn similar_name(&mut self, name: &LockName, lock: &Status) -> Option<&str> {
        if lock.is_recorded() {
            return None;
        }

        let others = self.known_names().iter().filter(|other| *other != name);
        spelling::closest(name.as_str(), others.map(LockName::as_str))
    }

    /// Returns the names of a sample of the locks, or an empty list if listing them fails (for example, because
    /// the Redis user isn't allowed to run `SCAN`). The names are only used for suggestions, so a
    /// failure isn't reported or retried.
    fn known_names(&mut self) -> &[LockName] {
        let names = match self.known_names.take() {
            Some(names) => names,
            None => self
                .sample()
                .unwrap_or_default()
                .locks
                .into_keys()
                .collect(),
        };
        self.known_names.insert(names)
    }
}

/// Repeats `attempt` after transient errors until the `limit` is over, and passes it the remaining time.
pub fn retry_within<T>(
    limit: Duration,
    mut attempt: impl FnMut(Duration) -> store::Result<T>,
) -> store::Result<T> {
    let deadline = Tick::now() + limit;
    loop {
        let result = attempt(deadline.since(Tick::now()));

        // Retry only if there is enough time left for both the delay and the request.
        let has_time = Tick::now() + RETRY_DELAY * 2 < deadline;
        if !has_time || !result.as_ref().is_err_and(StoreError::is_transient) {
            return result;
        }
        thread::sleep(RETRY_DELAY);
    }
}

/// The name under which to show `lock`. An unknown name may be a secret token that was passed in the
/// wrong place, so it is kept out of our output.
fn shown_name(name: &LockName, lock: &Status) -> LockName {
    if lock.is_recorded() {
        name.clone()
    } else {
        tokens::conceal(name)
    }
}

fn readable<'a, T: 'a>(listing: Listing<'a, T>, unreadable: Unreadable) -> LockStream<'a, T> {
    Box::new(listing.filter_map(move |listed| match listed {
        Ok(Listed::Lock(name, lock)) => Some(Ok((name, lock))),
        Ok(Listed::Unreadable(_, error)) if unreadable == Unreadable::LeaveOut => {
            error!(event = EventCode::NotListed.as_str(), "{error}");
            None
        }
        Ok(Listed::Unreadable(_, error)) | Err(error) => Some(Err(error)),
    }))
}
