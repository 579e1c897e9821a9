//! A run from its start to its report, on real servers and a network that fails.

use serde_json::from_str;
use tasklock::model::Slot;

use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::{Cmd, DONE, Finished, Job, wait_until};

mod credential_rotation;
mod dry_run;
mod environment;
mod exclusion;
mod lease_deadline;
pub(crate) mod listening;
mod lost_lock;
mod messages;
mod notify;
mod once_since;
mod outage;
mod recorded_output;
mod release;
mod report;
mod requests;
mod stop;
mod store_errors;
mod tls;
mod token_rotation;
mod waiting;

const NAME: &str = "job";
const KEY: &str = "task_lock:job";
const STATE: &str = "{task_lock:job}:state";
const QUEUE: &str = "{task_lock:job}:queue";

/// What happens to a server, or to the connection to it.
type Trouble = fn(&Server, &Proxy);

/// A run with a lease that is refreshed every two seconds, and that survives a busy machine.
pub(crate) fn tasklock(url: &str) -> Cmd {
    Cmd::lock(NAME, url).args(["--ttl", "12s"])
}

/// The messages, except that an outage is over, and how the job ended.
pub(crate) fn warnings(finished: &Finished) -> Vec<&str> {
    let is_news =
        |line: &str| line.contains("the outage is over") || line.contains(" failed: exit 7");
    finished
        .stderr
        .lines()
        .filter(|line| !is_news(line))
        .collect()
}

/// The job ended by itself, and there was at most one warning.
#[track_caller]
pub(crate) fn expect_done(finished: &Finished) {
    finished.expect_code(DONE);
    assert!(warnings(finished).len() <= 1, "{finished}");
}

/// What this server knows of the first slot.
#[track_caller]
fn slot(server: &Server) -> Slot {
    let record = server.text(&["HGET", STATE, "0"]);
    record.map_or_else(Slot::default, |record| from_str(&record).unwrap())
}

/// Waits until the lease is extended once more.
#[track_caller]
pub(crate) fn wait_for_refresh(server: &Server) {
    let ends = slot(server).ends;
    wait_until!(slot(server).ends > ends);
}

/// Waits until the server has replied with this error.
#[track_caller]
fn wait_for_error(server: &Server, code: &str) {
    // Redis 6.2 counts every error of a script as ERR.
    let fields = [format!("errorstat_{code}"), "errorstat_ERR".to_owned()];
    wait_until!({
        let seen = server.info("errorstats");
        fields.iter().any(|field| seen.contains_key(field))
    });
}

#[track_caller]
fn expect_free(server: &Server) {
    assert_eq!((server.text(&["GET", KEY]), slot(server).ends), (None, 0));
}

/// A run that is skipped, because another one holds the lock.
#[track_caller]
fn expect_skipped(tasklock: Cmd) -> Finished {
    let finished = tasklock.sh("echo ran").run();
    finished.expect_code(75).expect_exact_stdout("");
    finished
}

/// A run that ends with this code and this message before the command is started.
#[track_caller]
fn expect_refused(tasklock: Cmd, code: i32, words: &str) -> Finished {
    let finished = tasklock.sh("echo ran").run();
    finished
        .expect_code(code)
        .expect_exact_stdout("")
        .expect_in_stderr(words);
    finished.expect_in_stderr(" (nothing was run)\n");
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    finished
}

/// A password that occurs nowhere else.
fn secret() -> String {
    format!("s3cret-{}", std::process::id())
}
