//! Random requests get the same replies from Redis and from lock files, and leave the same records. `tests/run --all` tries
//! the same ones each time, and `tests/release-checks random` thousands of others. The replies also have to follow the
//! rules in `docs/design.md`, which `rules.rs` checks. `exhaustive.rs` tries all short sequences instead of random ones,
//! and `data_loss.rs` covers what can't be compared because each store loses data in its own way.
//!
//! Both stores see a clock that stands still during a request, so they record the same times. What differs on purpose,
//! and is left out:
//!
//! - Only Redis has leases. So what follows a crash here does so after the end of the lease, and the clock is not set
//!   back before it. Lock files do not show when the crash was, which matters to runs that were delayed since.
//! - Only Redis has tokens. On lock files, a run takes their place. It knows which slot it has lost, and a token does not.
//! - Only lock files know that a waiter is dead. A release that drops the last waiter in Redis says nothing about retries.
//! - `forget` deletes a state file, but keeps the fences of Redis for two minutes, in case its clock is set back. If
//!   several runs hold the lock, it names any of them.
//! - Redis keeps the last fencing token of each slot, but lock files keep only the highest token of the released slots
//!   above slot 0. So the clock isn't set back past a grant of such a slot, and `fencing.rs` covers that case.

use std::env;
use std::fmt::Debug;
use std::panic::{self, AssertUnwindSafe};
use std::process::Command;
use std::{slice, thread};

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner, contextualize_config};

use self::steps::{Step, steps};
use self::world::World;
use crate::support::clock::Clock;
use crate::support::redis::Server;
use crate::support::rights::{leave_out, needs};

mod data_loss;
mod exhaustive;
mod fencing;
mod rules;
mod sequences;
mod steps;
mod summary;
mod world;

/// Set in the process that compares the stores.
const ALONE: &str = "COMPARES_STORES";

/// Something on Redis, and the same on lock files.
type Both<T> = [T; 2];

#[track_caller]
fn compare<T: PartialEq + Debug>(what: &str, [redis, files]: Both<T>) {
    assert!(
        redis == files,
        "{what}\n  Redis: {redis:?}\n  files: {files:?}"
    );
}

/// Where Valkey reads the CPU's own counter, its time advances by microseconds in spite of [`Clock`].
fn can_stop_clock_of(server: &Server) -> bool {
    let info = server.info("server");
    !info.contains_key("valkey_version") || info["monotonic_clock"].starts_with("POSIX")
}

/// Runs the current test again in a process of its own, and calls `test` there. The comparison stops the
/// clock of its process, which would upset the other tests.
fn in_own_process(test: impl FnOnce(&Clock, &Server)) {
    needs!(LinuxHost);
    if env::var_os(ALONE).is_some() {
        let clock = Clock::new();
        let server = Server::with().preload(clock.library()).start();
        if !can_stop_clock_of(&server) {
            return leave_out("a server whose clock can be stopped");
        }
        return test(&clock, &server);
    }

    // The test harness names each thread after its test.
    let current = thread::current();
    let output = Command::new(env::current_exe().unwrap())
        .args([
            "--exact",
            current.name().unwrap(),
            "--nocapture",
            "--include-ignored",
        ])
        .env(ALONE, "1")
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stdout.contains("1 passed"), "{stdout}{stderr}");
}

/// Takes the steps on two empty stores, and panics at the first difference.
fn compare_stores<'a>(clock: &'a Clock, server: &'a Server, steps: Vec<Step>) -> World<'a> {
    server.command(&["FLUSHALL"]);
    let mut world = World::new(clock, server, &steps);
    world.run(steps);
    world
}

/// Calls `test` with random values, and panics with the smallest value that makes it panic.
fn try_random<S: Strategy>(cases: u32, strategy: &S, test: impl Fn(S::Value)) {
    // The `PROPTEST_*` environment variables override these.
    let config = ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        max_shrink_time: 60_000,
        ..ProptestConfig::default()
    };

    // After a failure, proptest tries shorter sequences. Print only the shortest one that fails.
    panic::set_hook(Box::new(|_| {}));
    let result = TestRunner::new(contextualize_config(config)).run(strategy, |value| {
        test(value);
        Ok(())
    });
    drop(panic::take_hook());

    result.unwrap_or_else(|error| panic!("{error}"));
}

/// Calls `test` with every sequence of up to `length` of these steps, shortest first, or with one step
/// more in `tests/release-checks random`. `test` returns whether longer sequences that start with the given
/// steps are worth trying.
fn try_all<T: Clone + Debug>(length: usize, steps: &[T], test: impl Fn(&[T]) -> bool) {
    let length = length + usize::from(env::var_os("PROPTEST_CASES").is_some());

    let mut prefixes = vec![Vec::new()];
    for _ in 0..length {
        let mut sequences = Vec::new();
        for prefix in &prefixes {
            for step in steps {
                let sequence = [prefix, slice::from_ref(step)].concat();
                match panic::catch_unwind(AssertUnwindSafe(|| test(&sequence))) {
                    Ok(true) => sequences.push(sequence),
                    Ok(false) => {}
                    Err(_) => panic!("these steps fail: {sequence:?}"),
                }
            }
        }
        prefixes = sequences;
    }
}

/// Sends 64 random sequences of requests (runs, crashes, pauses and so on) to both stores. Their
/// replies and records must be equal, and must follow the rules in `docs/design.md`.
#[test]
#[ignore = "slow"]
fn redis_and_lock_files_have_the_same_rules() {
    in_own_process(|clock, server| {
        try_random(64, &steps(), |steps| {
            drop(compare_stores(clock, server, steps))
        });
    });
}
