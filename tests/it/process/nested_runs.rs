//! Runs inside other runs: what `kill -9` does to their locks, and when they refuse to wait.

use nix::sys::signal::Signal::SIGKILL;
use rstest::rstest;

use super::fixtures::tasklock_supervising;
use crate::support::process::{alive, alive_in_shell, freeze, guard_of, has_ended, is_reaped};
use crate::support::redis::Server;
use crate::support::rights::{IS_PORTABLE, needs, needs_tools};
use crate::support::{Host, Job, LockFiles, Redis, Store, TASKLOCK, wait_until};

const DEADLOCK_MESSAGE: &str = "deadlock: a parent tasklock or script already holds";

#[rstest]
#[case::one_level("exec tasklock --name a -- sh work")]
#[case::three_levels("tasklock --name a -- tasklock --name b -- tasklock --name c -- sh work; :")]
#[case::acquire("tasklock acquire a --while $$ && tasklock --name b -- sh work; :")]
fn killing_the_outer_run_frees_the_inner_locks_first(
    #[values(LockFiles, Redis)] store: Store,
    #[case] script: &str,
) {
    let host = Host::new(store);
    host.work
        .write("work", "setsid sleep 1000 & echo $! > pid; wait");
    let outer = host
        .tasklock("--name outer")
        .env("TASKLOCK_TTL", "10m")
        .sh(script)
        .start();
    let daemon = host.work.wait_for_pid("pid");

    outer.signal(SIGKILL);
    let _killed = outer.wait(); // Dropping the value would kill the guards too.

    // The inner runs don't wait, so their locks have to be free as soon as the outer lock is.
    let take_inner_locks = "tasklock --name a -- tasklock --name b -- tasklock --name c -- true";
    host.tasklock("--name outer --wait 1m")
        .sh(take_inner_locks)
        .run()
        .expect_code(0);
    assert!(!alive(daemon));
}

#[rstest]
fn an_inner_lock_is_not_free_before_its_job_is_dead(#[values(LockFiles, Redis)] store: Store) {
    if IS_PORTABLE {
        needs_tools!("ps");
    }
    let host = Host::new(store);
    let script =
        "tasklock --name inner --ttl 10m -- sh -c 'setsid sleep 1000 & echo $! > pid; wait'";
    let outer = host.tasklock("--name outer --ttl 10m").sh(script).start();
    let daemon = host.work.wait_for_pid("pid");
    let daemon_is_dead = format!("! {}", alive_in_shell(daemon));
    let waiter = host
        .tasklock("--name inner --wait 1m")
        .sh(&daemon_is_dead)
        .start_waiting();

    outer.signal(SIGKILL);

    waiter.wait().expect_code(0);
}

/// When the outer guard kills the job, it resumes the inner guard and gives it time to free the inner
/// lock.
#[test]
fn a_suspended_inner_guard_still_frees_its_lock() {
    let host = Host::new(Redis);
    let script = "tasklock --name inner --ttl 10m -- sh -c 'echo $$ > pid; exec sleep 1000'";
    let outer = host.tasklock("--name outer --ttl 10m").sh(script).start();
    let inner_command = host.work.wait_for_pid("pid");
    // Freeze the inner tasklock first, because it would resume its guard.
    freeze(tasklock_supervising(inner_command));
    freeze(guard_of(inner_command).unwrap());

    outer.signal(SIGKILL);

    host.tasklock("--name outer --wait 1m -- tasklock --name inner -- true")
        .run()
        .expect_code(0);
}

/// The outer guard gives the inner guard only a limited time to free the inner lock, and then kills it.
#[test]
#[ignore = "slow"]
fn an_outage_of_the_inner_store_does_not_keep_the_outer_lock() {
    let host = Host::new(LockFiles);
    let inner_store = Server::start();
    let script = format!(
        "tasklock --name inner --ttl 10m --url {} -- sh -c 'echo $$ > pid; exec sleep 1000'",
        inner_store.url()
    );
    let outer = host.tasklock("--name outer --ttl 10m").sh(&script).start();
    let inner_guard = guard_of(host.work.wait_for_pid("pid")).unwrap();
    inner_store.kill();

    outer.signal(SIGKILL);

    host.tasklock("--name outer --wait 1m -- true")
        .run()
        .expect_code(0);
    assert!(has_ended(inner_guard));
}

const STUBBORN_WORK: &str = "trap '' TERM; echo $$ > pid; exec sleep 1000";

#[rstest]
#[case::run("exec tasklock --name outer -k 100ms -- tasklock --name inner -- sh work")]
#[case::script("tasklock acquire outer -k 100ms --while $$; tasklock --name inner -- sh work; :")]
fn the_sigkill_of_an_outer_run_frees_the_inner_lock(#[case] script: &str) {
    let host = Host::new(Redis);
    host.work.write("work", STUBBORN_WORK);
    let _outer = host.shell(script).env("TASKLOCK_TTL", "10m").start();
    let work = host.work.wait_for_pid("pid");

    host.tasklock("stop outer").run().expect_code(0);

    host.expect_free("inner");
    assert!(!alive(work));
}

#[test]
#[ignore = "slow"]
fn an_inner_guard_without_its_store_is_killed_and_is_no_survivor() {
    let host = Host::new(LockFiles);
    host.work.write("work", STUBBORN_WORK);
    let inner_store = Server::start();
    let inner = format!(
        "tasklock --name inner --ttl 10m --url {} -- sh work",
        inner_store.url()
    );
    let outer = host
        .tasklock("--name outer -k 100ms --log-format json")
        .sh(&inner)
        .start();
    let inner_guard = guard_of(host.work.wait_for_pid("pid")).unwrap();
    inner_store.kill();

    host.tasklock("stop outer").run().expect_code(0);

    assert!(has_ended(inner_guard));
    outer
        .wait()
        .expect_code(79)
        .expect_not_printed("unkillable");
}

/// Each script nests three holders of a lock that has at most two slots. The innermost run would wait
/// forever for its own ancestors, so it exits with 64 (usage error).
#[rstest]
fn a_run_fails_if_its_ancestors_hold_all_slots(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    // The path and the URL are spelled out because `env -i` clears the environment.
    let run = format!("{TASKLOCK} --name job --url {}", host.url);
    let take_slot = format!("{run} --slots 2 --wait forever --");
    let acquire_slot = "tasklock acquire job --slots 2 --while $$";

    for script in [
        format!("{take_slot} {take_slot} {take_slot} echo ran"),
        format!("{take_slot} {take_slot} {run} --slots 2 -- echo ran"),
        format!("{run} -- {take_slot} {take_slot} echo ran"),
        // Like `env -i`, sudo(8) drops TASKLOCK_CHAIN, which lists the enclosing runs.
        format!("{take_slot} {take_slot} env -i {take_slot} echo ran"),
        format!("{run} -- env -i {take_slot} {take_slot} echo ran"),
        format!("{run} -- {take_slot} env -i {take_slot} echo ran"),
        format!("{acquire_slot}; {take_slot} {take_slot} echo ran; exit $?"),
    ] {
        let finished = host.shell(&script).run();

        finished
            .expect_code(64)
            .expect_exact_stdout("")
            .expect_in_stderr(DEADLOCK_MESSAGE);
        host.tasklock("--name job --wait 1m -- true")
            .run()
            .expect_code(0);
    }
}

/// Both slots are taken, but only one by the nested run's ancestor, so waiting is no deadlock.
#[rstest]
fn a_nested_run_waits_for_a_slot_that_an_unrelated_run_holds(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut gate = host.work.gate("gate");
    let script = "echo $$ > pid; read _ < gate
        tasklock --name job --slots 2 --wait 1m -- echo ran";
    let mut outer = host.tasklock("--name job --slots 2").sh(script).start();
    host.work.wait_for_pid("pid");
    let unrelated = Job::start(host.tasklock("--name job --slots 2"));

    gate.open();
    outer.wait_for_stderr("waiting for");
    unrelated.succeed();

    outer.wait().expect_code(0).expect_exact_stdout("ran\n");
}

/// Exit code 143 suggests a cancellation, so the run waits for the leftover process, but not for the
/// daemon. If both request the same lock, the leftover would therefore deadlock and is refused, while
/// the daemon can wait its turn.
#[test]
fn after_the_command_has_exited_only_its_leftovers_count_as_nested() {
    needs!(Subreaper);
    let host = Host::new(LockFiles);
    let mut daemon_gate = host.work.gate("daemon-gate");
    let mut leftover_gate = host.work.gate("leftover-gate");
    let take_lock = "tasklock --name job --wait 1m -- echo ran";
    host.work.write(
        "daemon",
        format!("echo $$ > daemon-pid; read _ < daemon-gate; {take_lock}"),
    );
    // The daemon starts first, so that it takes the command's place as the guard's oldest child.
    let script = format!(
        "(setsid sh ./daemon > daemon-log 2>&1 &)
        until [ -s daemon-pid ]; do sleep 0.02; done
        (read _ < leftover-gate; {take_lock}) &
        echo $$ > pid; exit 143"
    );
    let run = host
        .tasklock("--name job --kill-after 5m")
        .sh(&script)
        .start();
    let command = host.work.wait_for_pid("pid");
    wait_until!(is_reaped(command));

    daemon_gate.open();
    let log = host.work.wait_for_line("daemon-log");
    assert!(log.contains("waiting for"), "{log}");

    leftover_gate.open();
    let finished = run.wait();
    finished.expect_code(143).expect_in_stderr(DEADLOCK_MESSAGE);
    wait_until!(host.work.read("daemon-log").contains("ran\n"));
}

#[test]
fn tasklock_may_be_installed_and_run_in_a_directory_with_a_space() {
    let host = Host::new(LockFiles);
    let script = r#"mkdir "my jobs" && cd "my jobs" && cp "$(command -v tasklock)" . || exit
        export PATH="$PWD:$PATH"
        tasklock --name outer -c 'tasklock --name inner ls'"#;

    let run = host.shell(script).run();

    run.expect_code(0)
        .expect_silent()
        .expect_exact_stdout("tasklock\n");
}
