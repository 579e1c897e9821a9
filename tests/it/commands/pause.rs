//! How `pause --wait` tells a job that has finished from a job that Redis has forgotten.

use serde_json::Value;

use crate::support::process::{freeze, thaw};
use crate::support::store::SUCCEEDED;
use crate::support::{Finished, Host, Redis};

const ACQUIRE_FOR_AN_HOUR: &str = "acquire job --ttl 1h --token build-4711";
const RELEASE: &str = "release job --token build-4711";

/// Runs `pause --wait LIMIT`, which is frozen during `change` and therefore sees only its result.
fn pause_and_wait_during(host: &Host, limit: &str, change: impl FnOnce()) -> Finished {
    let mut pause = host
        .tasklock(&format!("pause --wait {limit} --store-timeout 1m job 1h"))
        .start();
    pause.wait_for_stdout("paused");

    freeze(pause.pid());
    change();
    thaw(pause.pid());
    pause.wait()
}

/// Sends the requests directly, because on a busy machine 100 real runs can outlast `pause --wait`.
fn fill_history(host: &Host) {
    for _ in 0..100 {
        host.client("other").run_job(SUCCEEDED);
    }
}

/// `pause --wait` exits with 0 once the holder is gone. It first sees a lease of an hour, and must
/// not insist on that hour after the holder has shortened it.
#[test]
#[ignore = "slow"]
fn a_shortened_lease_is_awaited_only_until_it_expires() {
    let host = Host::new(Redis);
    host.tasklock(ACQUIRE_FOR_AN_HOUR).run().expect_code(0);

    let pause = pause_and_wait_during(&host, "30s", || {
        host.tasklock("refresh job --ttl 3s --token build-4711")
            .run()
            .expect_code(0);
    });

    pause.expect_code(0);
}

/// `pause --wait` waits for the current holder, and exits with 75 if time runs out. Repeating
/// `acquire` with the same token must not look as if that holder had finished.
#[test]
#[ignore = "slow"]
fn a_holder_that_repeats_acquire_is_still_awaited() {
    let host = Host::new(Redis);
    host.tasklock(ACQUIRE_FOR_AN_HOUR).run().expect_code(0);

    let pause = pause_and_wait_during(&host, "5s", || {
        host.tasklock(ACQUIRE_FOR_AN_HOUR).run().expect_code(0);
    });

    pause.expect_code(75).expect_in_stderr("is still");
}

/// If a holder vanishes without a record, `pause --wait` suspects that Redis has lost its data
/// while the job is still running. `forget` also deletes the record, but the job has really
/// finished.
#[test]
fn forget_is_not_mistaken_for_a_data_loss() {
    let host = Host::new(Redis);
    host.tasklock(ACQUIRE_FOR_AN_HOUR).run().expect_code(0);

    // A fencing token is the time of the grant, so an old one in slot 0 makes the job a long one.
    let state = "{task_lock:job}:state";
    let slot = host.redis().text(&["HGET", state, "0"]).unwrap();
    let mut slot: Value = serde_json::from_str(&slot).unwrap();
    slot["fence"] = "1700000000000000".into();
    host.redis()
        .command(&["HSET", state, "0", &slot.to_string()]);

    let pause = pause_and_wait_during(&host, "30s", || {
        host.tasklock(RELEASE).run().expect_code(0);
        host.tasklock("forget job").run().expect_code(0);
    });

    pause.expect_code(0);
}

/// If a holder vanishes without a record, its job may still be running, so `pause --wait` must not
/// succeed. A full history could suggest that newer runs have merely pushed the record out.
#[test]
#[ignore = "slow"]
fn a_full_history_does_not_hide_a_data_loss() {
    let host = Host::new(Redis);
    fill_history(&host);
    host.redis().command(&["SAVE"]);
    host.tasklock(ACQUIRE_FOR_AN_HOUR).run().expect_code(0);

    // Redis restarts from the snapshot, which lacks the holder.
    let pause = pause_and_wait_during(&host, "10s", || {
        host.redis().kill();
        host.redis().start_again();
        host.tasklock("--name job true").run().expect_code(0);
    });

    pause.expect_code(75).expect_in_stderr("lost its data");
}

/// If a holder vanishes without a record, `pause --wait` suspects that Redis has lost its data. But
/// the history keeps only 100 runs, which explains the missing record here.
#[test]
fn a_run_that_newer_runs_have_pushed_out_of_the_history_has_finished() {
    let host = Host::new(Redis);
    host.tasklock(ACQUIRE_FOR_AN_HOUR).run().expect_code(0);

    let pause = pause_and_wait_during(&host, "30s", || {
        host.tasklock(RELEASE).run().expect_code(0);
        host.tasklock("resume job").run().expect_code(0);
        fill_history(&host);
    });

    pause.expect_code(0);
}
