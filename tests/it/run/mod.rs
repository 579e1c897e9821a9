//! A run from its start to its report, on real servers and a network that fails.

use std::fs;

use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::{Cmd, Finished, Host, wait_until};
use tasklock::model::StoreTime;

mod busybox_crond;
mod credential_rotation;
mod cron;
mod dry_run;
mod due_times;
mod environment;
mod exclusion;
mod guarantees;
mod late_host;
mod lease_deadline;
mod listening;
mod lost_lock;
mod lost_output;
mod messages;
mod named_secrets;
mod notify;
mod on_unavailable;
mod once_since;
mod once_since_due;
mod once_with_slots;
mod outage;
mod recorded_output;
mod release;
mod repeated_command;
mod report;
mod requests;
mod rerun;
mod retries;
mod sequence;
mod shared_lock;
mod stalled_store;
mod statistics;
mod step_of;
mod stop;
mod stopped_attempts;
mod store_errors;
mod tls;
mod token_rotation;
mod waiting;
mod without_timers;

/// The Redis key that exists while the lock `job` is held.
const LOCK_KEY: &str = "task_lock:job";
/// The Redis hash with the holders and the results of the lock `job`.
const STATE_KEY: &str = "{task_lock:job}:state";

/// Something that goes wrong with a server, or with the connection to it.
type Mishap = fn(&Server, &Proxy);

/// The messages of a run, without the two that follow up on a warning: the all-clear and the job's result.
fn warnings(finished: &Finished) -> Vec<&str> {
    let is_follow_up =
        |line: &str| line.contains("the outage is over") || line.contains(" failed: exit 7");
    finished
        .stderr
        .lines()
        .filter(|line| !is_follow_up(line))
        .collect()
}

/// Turns the server into the replica of a primary that doesn't exist.
fn make_read_only(server: &Server) {
    server.command(&["REPLICAOF", "127.0.0.1", "1"]);
}

/// Waits until the server has replied to any client with this error `code`.
#[track_caller]
fn wait_for_error_reply(server: &Server, code: &str) {
    // Redis 6.2 counts every error of a script as ERR.
    let fields = [format!("errorstat_{code}"), "errorstat_ERR".to_owned()];
    wait_until!({
        let seen = server.info("errorstats");
        fields.iter().any(|field| seen.contains_key(field))
    });
}

/// Expects that the server has neither a key nor a lease for `job`, not even an expired lease.
#[track_caller]
fn expect_released(server: &Server) {
    assert_eq!(server.text(&["GET", LOCK_KEY]), None);
    assert_eq!(server.first_slot().ends, StoreTime::UNSET);
}

#[track_caller]
fn expect_no_lock_files(host: &Host) {
    assert_eq!(fs::read_dir(host.locks.path()).unwrap().count(), 0);
}

/// Gives `run` a command, and expects exit code 75 without that command having started.
#[track_caller]
fn expect_skipped(run: Cmd) -> Finished {
    let finished = run.sh("echo ran").run();
    finished.expect_code(75).expect_exact_stdout("");
    finished
}

/// Gives `run` a command, and expects `code` and a single `message` that says that nothing was run.
#[track_caller]
fn expect_not_run(run: Cmd, code: i32, message: &str) -> Finished {
    let finished = run.sh("echo ran").run();
    finished
        .expect_error(code, message)
        .expect_in_stderr(" (nothing was run)\n");
    finished
}
