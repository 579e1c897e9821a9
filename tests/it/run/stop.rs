//! What happens to a run on Redis when `tasklock stop`, also called `unlock`, takes its lock away.

use std::thread;

use rstest::rstest;

use super::{expect_released, expect_skipped};
use crate::support::proxy::{Loss, Proxy};
use crate::support::{Host, Job, Redis, process, script};

/// `unlock` is another name for `stop`. With `--force`, it doesn't wait for the holder to exit.
#[test]
#[ignore = "slow"]
fn force_frees_the_lock_at_once_and_the_old_holder_leaves_the_new_holder_alone() {
    let host = Host::new(Redis);
    let old = Job::start(host.tasklock("--name job --ttl 1h"));

    // The old holder must not notice anything before there is a new holder.
    process::freeze(old.running.pid());
    host.tasklock("unlock job --force").run().expect_code(0);
    let new = Job::start(host.tasklock("--name job --ttl 12s"));
    process::thaw(old.running.pid());

    assert!(new.fence > old.fence);
    old.wait()
        .expect_code(79)
        .expect_in_stderr("taken over by ")
        .expect_in_stderr(&format!(" pid {} (/bin/sh);", new.running.pid()));

    host.redis().wait_for_renewal();
    expect_skipped(host.tasklock("--name job"));
    new.exit_with(7).expect_code(7).expect_silent();
}

/// `unlock` is another name for `stop`. A holder takes back a lock that has merely vanished, but not
/// a lock that was freed by force.
#[test]
#[ignore = "slow"]
fn force_stops_the_holder_even_if_nobody_else_takes_the_lock() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 12s"));

    host.tasklock("unlock job --force").run().expect_code(0);

    job.wait()
        .expect_code(79)
        .expect_in_stderr("freed by force");
    expect_released(host.redis());
}

#[rstest]
#[ignore = "slow"]
fn a_stop_that_is_retried_after_a_lost_reply_spares_the_next_holder(
    #[values("stop job", "stop job --force")] stop: &str,
) {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let stop_script_hash = host
        .redis()
        .text(&["SCRIPT", "LOAD", script::text("stop")])
        .unwrap();
    let old = Job::start(host.tasklock("--name job --ttl 12s"));
    let waiter = host.tasklock("--name job --ttl 12s --wait 1m");
    // `Job::start` blocks until the waiter has the lock.
    let waiter = thread::spawn(|| Job::start(waiter));
    host.wait_for_waiters("job", 1);

    proxy.lose_reply_to(&stop_script_hash, Loss::Silent);
    host.tasklock(stop).url(&proxy.url()).run().expect_code(0);
    proxy.wait_for_loss();

    let next = waiter.join().unwrap();
    old.wait().expect_code(79);
    // A renewal would tell the next holder about a request to stop.
    host.redis().wait_for_renewal();
    next.exit_with(7).expect_code(7);
}
