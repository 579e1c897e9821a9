//! The guarantees and stores whose other tests depend on a short lease or timeout, for the quick tier.
//! These runs have the default timing, and each step follows from an event.

use nix::sys::signal::Signal;

use super::{LOCK_KEY, expect_released, expect_skipped, make_read_only, wait_for_error_reply};
use crate::store::sentinel_monitoring;
use crate::support::redis::Server;
use crate::support::sentinel::url_of;
use crate::support::{Host, Job, Redis, RedisCluster, process, wait_until};

#[test]
fn a_run_whose_lock_another_run_has_taken_is_stopped() {
    let host = Host::new(Redis);
    let loser = Job::start(host.tasklock("--name job"));
    let command_pid = loser.child;
    process::freeze(loser.running.pid());
    host.redis().command(&["FLUSHALL"]);
    let winner = Job::start(host.tasklock("--name job"));

    // A run renews its lease as soon as it is resumed.
    loser.running.signal(Signal::SIGCONT);

    loser.wait().expect_error(79, "lost \"job\"");
    assert!(!process::alive(command_pid));
    winner.succeed().expect_silent();
}

#[test]
fn a_job_keeps_its_lock_through_a_restart_without_data() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job"));

    host.redis().restart();

    wait_until!(host.redis().text(&["GET", LOCK_KEY]).is_some());
    expect_skipped(host.tasklock("--name job"));
    job.succeed();
    expect_released(host.redis());
}

#[test]
fn a_success_is_recorded_although_redis_refuses_writes_as_the_job_finishes() {
    let host = Host::new(Redis);
    let hourly = || host.tasklock("--name job --once-per 1h");
    let mut job = Job::start(hourly());

    make_read_only(host.redis());
    job.let_command_exit(0);
    wait_for_error_reply(host.redis(), "READONLY");
    host.redis().command(&["REPLICAOF", "NO", "ONE"]);

    job.wait().expect_code(0);
    expect_skipped(hourly()).expect_in_stderr("is done: ");
}

#[test]
fn runs_take_turns_on_the_master_that_a_sentinel_names() {
    let master = Server::start();
    let sentinel = sentinel_monitoring(master.address()).start();

    expect_runs_to_take_turns(&Host::with_url(&url_of(&[sentinel.address()])));
}

#[test]
fn runs_take_turns_in_a_cluster() {
    expect_runs_to_take_turns(&Host::new(RedisCluster));
}

#[track_caller]
fn expect_runs_to_take_turns(host: &Host) {
    let holder = Job::start(host.tasklock("--name job"));
    expect_skipped(host.tasklock("--name job"));
    let waiter = host
        .tasklock("--name job --wait 10m echo ran")
        .start_waiting();

    holder.succeed();

    waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
}
