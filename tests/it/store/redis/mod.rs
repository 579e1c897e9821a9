//! One Redis or Valkey server: what requests cost, what may fail, and what is said about it.

use std::time::{Duration, Instant};

use tasklock::config::url::TlsFiles;
use tasklock::model::StoreError;
use tasklock::store::Location;

use crate::support::redis::Server;
use crate::support::store::{Client, PREFIX, TRY, location};

mod clock;
mod connecting;
mod housekeeping;
mod keys;
mod killed_waiters;
mod name_servers;
mod names;
mod queue;
mod recovery;
mod refusals;
mod timeouts;

const KEY: &str = "task_lock:job";
const STATE: &str = "{task_lock:job}:state";

/// The timeout of requests that cannot succeed.
const BRIEF: Duration = Duration::from_millis(1500);
/// How much later a request may end on a busy machine.
const SLACK: Duration = Duration::from_secs(10);

fn start() -> (Server, Location) {
    let server = Server::start();
    let at = at(&server.unix_url());
    (server, at)
}

#[track_caller]
pub(crate) fn at(url: &str) -> Location {
    location(url, &TlsFiles::default(), PREFIX)
}

/// Why the lock cannot be taken.
#[track_caller]
pub(crate) fn failure(at: &Location) -> StoreError {
    let mut run = Client::new(at, "a");
    let start = Instant::now();
    let error = run.store.acquire(&run.claim, TRY, BRIEF).unwrap_err();
    let took = start.elapsed();
    assert!(took < BRIEF + SLACK, "{error} took {took:?}");
    assert!(
        !error.message.contains('\n') && !error.message.ends_with('.'),
        "{error}"
    );
    error
}
