//! `--notify-interval`: claims problems before they are sent, and records the result afterwards. The
//! rules are in `model/outcome/reported.rs`.
//!
//! A duplicate is better than silence, so if a record can't be read or written, the problem counts as
//! news.
//!
//! | Problems | Are recorded |
//! |---|---|
//! | of one run | with its lock, so that `tasklock forget` erases them |
//! | of `status --late` | under one hidden name, so that a single request claims all late jobs |
//! | of the host | under that name in the user's default lock directory |

use std::collections::HashSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use sha1_smol::Sha1;
use tracing::info;

use super::history::STORE_TIMEOUT_MAX;
use super::problem::{Problem, Scope};
use crate::config::Settings;
use crate::model::{CLAIM_TIME, EventCode, LockName, Reported, Reporter, random_id};
use crate::store::Location;
use crate::sys::Tick;
use crate::sys::final_wait::{FinalWait, WaitError};

/// A host's problem is over once nobody has met it for this long. A run that succeeds proves nothing,
/// because only one shard of a Cluster may be down.
const HOST_PROBLEM_OVER_AFTER: Duration = Duration::from_mins(30);

/// How long to wait for another sender. This outlasts the claim of a sender that has died.
pub(super) const LONGEST_WAIT: Duration = CLAIM_TIME.saturating_add(Duration::from_secs(2));
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Remembers what one hook has been told.
pub(super) struct Memory {
    pub(super) interval: Duration,
    /// The start of the IDs of this hook's problems. The hook itself is a secret.
    prefix: String,
    /// Where the problems of [`Scope::Store`] go, or `None` if the settings name no usable store.
    shared: Option<(Location, LockName)>,
    timeout: Duration,
}

/// The result of [`Memory::claim`].
#[derive(Default)]
pub(super) struct Claims {
    /// The positions of the problems that must not be sent.
    pub(super) repeats: HashSet<usize>,
    /// The scopes in which something was claimed.
    pub(super) scopes: Vec<Scope>,
    sender: String,
}

impl Memory {
    /// Returns `None` if the `interval` is zero.
    pub(super) fn new(hook: &OsStr, interval: Duration) -> Option<Memory> {
        (!interval.is_zero()).then(|| Memory {
            interval,
            prefix: digest(hook.as_bytes()),
            shared: None,
            timeout: STORE_TIMEOUT_MAX,
        })
    }

    /// Shares the problems with other hosts, in the records of the lock `name`.
    pub(super) fn in_store(self, name: LockName, settings: &Settings) -> Memory {
        Memory {
            shared: Some((settings.location.clone(), name)),
            timeout: self.timeout.min(settings.store_timeout),
            ..self
        }
    }

    /// Finds out which of the `problems` are repeats, and claims the others. The caller must not have
    /// a signal inbox open.
    pub(super) fn claim(&self, problems: &[Problem]) -> Claims {
        let Ok(sender) = random_id() else {
            return Claims::default();
        };
        let mut claims = Claims {
            sender,
            ..Claims::default()
        };

        for scope in [Scope::Store, Scope::Host] {
            let in_scope = problems
                .iter()
                .enumerate()
                .filter(|(_, problem)| problem.scope == scope);
            let (positions, ids): (Vec<usize>, Vec<String>) = in_scope
                .map(|(position, problem)| {
                    (
                        position,
                        self.prefix.clone() + &digest(problem.identity.as_bytes()),
                    )
                })
                .unzip();
            if ids.is_empty() {
                continue;
            }
            let Some(news) = self.claim_ids(scope, &ids, &claims.sender) else {
                continue;
            };

            let repeats = positions
                .into_iter()
                .zip(&ids)
                .filter(|(_, id)| !news.contains(*id));
            claims.repeats.extend(repeats.map(|(position, _)| position));
            if !news.is_empty() {
                claims.scopes.push(scope);
            }
        }
        claims
    }

    /// Returns the `ids` that are ours to send, or `None` if the record is out of reach. If another
    /// sender is busy with them, this waits, so that it can take over if that sender fails.
    fn claim_ids(&self, scope: Scope, ids: &[String], sender: &str) -> Option<HashSet<String>> {
        let reporter = self.reporter(scope, sender);
        let give_up_at = Tick::now() + LONGEST_WAIT;

        loop {
            let mut news = None;
            self.change(scope, |reported, now| {
                news = reported.claim(ids, &reporter, now)
            })?;

            // If we can't wait any longer, leave the problems to the other sender.
            if news.is_some() || Tick::now() >= give_up_at || !pause() {
                return Some(news.into_iter().flatten().collect());
            }
        }
    }

    /// Records whether the hook has been told of the claimed problems.
    pub(super) fn settle(&self, claims: &Claims, is_delivered: bool) {
        for &scope in &claims.scopes {
            let reporter = self.reporter(scope, &claims.sender);
            self.change(scope, |reported, now| {
                if is_delivered {
                    reported.confirm(&reporter, now);
                } else {
                    reported.withdraw(&reporter);
                }
            });
        }
    }

    /// Makes the lock's next problem news again, because the hook has been told that all is well.
    pub(super) fn reset(&self) {
        self.change(Scope::Store, |reported, _| reported.reset(&self.prefix));
    }

    fn reporter<'a>(&self, scope: Scope, id: &'a str) -> Reporter<'a> {
        Reporter {
            id,
            interval: self.interval,
            over_after: (scope == Scope::Host).then_some(HOST_PROBLEM_OVER_AFTER),
        }
    }

    /// Returns `None` if the record is out of reach.
    fn change(&self, scope: Scope, mut change: impl FnMut(&mut Reported, u64)) -> Option<()> {
        let (location, name) = match scope {
            Scope::Store => self.shared.clone()?,
            Scope::Host => (Location::Local(None), LockName::for_alerts()),
        };

        // The run itself has already shown the store's warnings.
        let mut store = location.open(|_| {});
        let result = store
            .admin()
            .change_reported(&name, &mut change, self.timeout);
        if let Err(error) = &result {
            info!(
                event = EventCode::NotifyNotRemembered.as_str(),
                "cannot hold back repeats: {error}"
            );
        }
        result.ok()
    }
}

/// Sleeps for [`POLL_INTERVAL`]. Returns false if a signal has asked tasklock to exit.
fn pause() -> bool {
    FinalWait::begin(Some(POLL_INTERVAL))
        .is_ok_and(|mut wait| matches!(wait.until(&[], || None::<()>), Err(WaitError::TimedOut)))
}

fn digest(bytes: &[u8]) -> String {
    const LENGTH: usize = 12;

    let mut hex = Sha1::from(bytes).digest().to_string();
    hex.truncate(LENGTH);
    hex
}
