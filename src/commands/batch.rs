//! Applies a subcommand to several locks.

use anyhow::{Error, Result};
use tracing::error;

use crate::commands::{Client, NO_LOCK_FOUND};
use crate::exit::Code;
use crate::model::{EventCode, LockName, Locks, Status};
use crate::output::stdout::print;
use crate::store;

/// Collects the locks that `find` returns for each name or pattern. If a pattern matches nothing,
/// this prints a line that says so.
pub fn collect(
    names: &[LockName],
    client: &mut Client,
    mut find: impl FnMut(&mut Client, &LockName) -> store::Result<Locks>,
) -> Result<Locks> {
    let mut locks = Locks::new();
    for name in names {
        let found = find(client, name)?;
        if found.is_empty() {
            print(&format!(
                "{name}: {NO_LOCK_FOUND}{}",
                client.other_users_hint()
            ))?;
        }
        locks.extend(found);
    }
    Ok(locks)
}

/// Calls `act` for each lock. Returns the exit code of the last failure, or `Code::Ok`.
///
/// A failure is logged, and the remaining locks are still processed. A store outage is the
/// exception: it is returned at once, because each remaining lock would wait for the full timeout.
pub fn for_each(locks: Locks, act: impl FnMut(LockName, Status) -> Result<()>) -> Result<Code> {
    for_each_with(locks, act, |error| {
        error!(event = EventCode::Failed.as_str(), "{error:#}")
    })
}

/// Like [`for_each`], but failures are passed to `log_failure`.
pub fn for_each_with(
    locks: Locks,
    mut act: impl FnMut(LockName, Status) -> Result<()>,
    log_failure: fn(&Error),
) -> Result<Code> {
    let mut code = Code::Ok;
    for (name, lock) in locks {
        if let Err(error) = act(name, lock) {
            code = Code::of(&error);
            if code == Code::Unavailable {
                return Err(error);
            }
            log_failure(&error);
        }
    }
    Ok(code)
}
