//! Redis and lock files: what all stores promise, and what is special about each.

use std::time::{Duration, Instant};

use serde_json::Value;
use tasklock::config::url::TlsFiles;
use tasklock::model::StoreError;

use crate::support::redis::Server;
use crate::support::store::{Client, PREFIX, TRY, location};

mod cluster;
mod contract;
mod kvrocks;
mod local;
mod reconnecting;
mod records;
mod redis;
mod restarted_master;
mod sentinel;
mod servers;
mod tls_policies;

pub(crate) use self::sentinel::sentinel_monitoring;

/// The Redis keys of the lock `job`. `docs/formats.md` describes their contents.
pub(crate) const LOCK_KEY: &str = "task_lock:job";
const STATE_KEY: &str = "{task_lock:job}:state";

/// The timeout of requests that cannot succeed.
const SHORT_TIMEOUT: Duration = Duration::from_millis(1500);
/// How late something may be on a busy machine.
const BUSY_MACHINE_MARGIN: Duration = Duration::from_secs(10);

/// Tries to acquire a lock at `url`, and expects a timely error with a well-formed message.
#[track_caller]
fn acquire_error(url: &str) -> StoreError {
    acquire_error_with_tls(url, &TlsFiles::default())
}

#[track_caller]
fn acquire_error_with_tls(url: &str, files: &TlsFiles) -> StoreError {
    let mut run = Client::new(&location(url, files, PREFIX), "run");
    let started_at = Instant::now();
    let error = run
        .store
        .acquire(&run.claim, TRY, SHORT_TIMEOUT)
        .unwrap_err();
    let took = started_at.elapsed();

    assert!(
        took < SHORT_TIMEOUT + BUSY_MACHINE_MARGIN,
        "{error} took {took:?}"
    );
    assert!(!error.message.contains('\n'), "{error}");
    assert!(!error.message.ends_with('.'), "{error}");
    error
}

/// Reads a record of the lock `job`. The field of a slot's record is the slot's number.
#[track_caller]
pub(crate) fn read_record(server: &Server, field: &str) -> Value {
    serde_json::from_str(&server.text(&["HGET", STATE_KEY, field]).unwrap()).unwrap()
}

pub(crate) fn write_record(server: &Server, field: &str, record: &str) {
    server.command(&["HSET", STATE_KEY, field, record]);
}
