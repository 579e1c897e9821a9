//! Mutual exclusion between runs, and between tasklock and a plain `SET NX` lock.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::{LOCK_KEY, expect_released, expect_skipped};
use crate::support::redis::Server;
use crate::support::rights::Right;
use crate::support::{Host, Job, Redis, process, wait_until};

/// Tries to acquire `job` as a program with a plain `SET NX` lock would.
fn try_set_nx(server: &Server) -> bool {
    server.command(&["SET", LOCK_KEY, "1", "NX", "EX", "60"]) == redis::Value::Okay
}

#[test]
fn a_second_run_is_skipped_and_says_who_holds_the_lock() {
    let host = Host::new(Redis);
    let holder = Job::start(host.tasklock("--name job --reason nightly --holder root@web3"));
    let pid = holder.running.pid();

    let message = expect_skipped(host.tasklock("--name job")).stderr;

    // The message ends like this: "since 03:00:01 (2s), reason: nightly".
    let (who, rest) = message.split_once(" since ").unwrap();
    let (time, rest) = rest.split_once(" (").unwrap();
    let (_age, reason) = rest.split_once(')').unwrap();
    assert_eq!(
        who,
        format!("tasklock: skipped: \"job\" is held by root@web3 pid {pid} (/bin/sh)")
    );
    assert_eq!(time.split(':').count(), 3, "{message}");
    assert_eq!(reason, ", reason: nightly\n");

    let quiet = host.tasklock("--name job -q -E 0 echo ran").run();
    quiet.expect_code(0).expect_exact_stdout("").expect_silent();

    holder.exit_with(7).expect_code(7).expect_silent();
    expect_released(host.redis());
}

#[test]
fn a_plain_set_nx_lock_excludes_a_run() {
    let host = Host::new(Redis);
    assert!(try_set_nx(host.redis()));

    let skipped = expect_skipped(host.tasklock("--name job"));

    skipped.expect_in_stderr("held by a program other than tasklock, lease expires in ");
    host.redis().command(&["DEL", LOCK_KEY]);
    host.tasklock("--name job true")
        .run()
        .expect_code(0)
        .expect_silent();
}

#[test]
fn a_run_excludes_a_plain_set_nx_lock_until_it_finishes() {
    let host = Host::new(Redis);

    let job = Job::start(host.tasklock("--name job"));
    assert!(!try_set_nx(host.redis()));

    job.exit_with(7).expect_code(7).expect_silent();
    assert!(try_set_nx(host.redis()));
}

/// After a successful step, `--step-of` keeps the lock reserved for the pipeline's next step, here
/// for two seconds. Pausing and resuming the lock must not end that reservation early.
#[test]
#[ignore = "slow"]
fn a_reservation_excludes_a_plain_set_nx_lock_even_after_a_pause() {
    let host = Host::new(Redis);
    let step = "--name job --step-of 4711 --keep 2s true";
    let started_at = Instant::now();
    host.tasklock(step).run().expect_code(0);

    // On a busy machine, the reservation may have expired before this first attempt.
    let is_acquired = try_set_nx(host.redis());
    host.tasklock("pause job 1h").run().expect_code(0);
    host.tasklock("resume job").run().expect_code(0);
    wait_until!(is_acquired || try_set_nx(host.redis()));

    assert!(started_at.elapsed() >= Duration::from_secs(2));
    host.tasklock(step).run().expect_code(75);
}

#[test]
fn names_key_prefixes_and_databases_separate_locks() {
    let host = Host::new(Redis);
    let locks = [
        "--name job",
        "--name another",
        "--name job --key-prefix other:",
        &format!("--name job --url {}/3", host.url),
    ];

    for held in locks {
        let holder = Job::start(host.tasklock(held));
        for requested in locks {
            let code = if requested == held { 75 } else { 0 };
            host.tasklock(requested).arg("true").run().expect_code(code);
        }
        holder.exit_with(7).expect_code(7).expect_silent();
    }
}

/// The guard is the helper process that would normally free the lock of a killed tasklock.
#[test]
#[ignore = "slow"]
fn the_lease_expires_if_tasklock_and_its_guard_are_killed() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 4s"));

    // Freeze tasklock first, so that it can't react to the death of its guard process.
    process::freeze(job.running.pid());
    process::send(process::guard_of(job.child).unwrap(), Signal::SIGKILL);
    job.running.signal(Signal::SIGKILL);
    if !Right::ParentDeathSignal.is_given() {
        process::send(job.child, Signal::SIGKILL);
    }
    process::wait_for_end(job.child);

    expect_skipped(host.tasklock("--name job"));
    let next = Job::start(host.tasklock("--name job --wait 1m"));
    assert!(next.fence > job.fence);
    next.succeed();
    expect_released(host.redis());
}
