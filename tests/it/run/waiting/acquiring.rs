//! Waiters that get the lock.

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::Value;

use crate::run::expect_skipped;
use crate::support::proxy::{Loss, Proxy};
use crate::support::rights::needs;
use crate::support::script::ACQUIRE;
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

#[rstest]
fn a_waiter_runs_once_the_holder_has_finished_or_was_killed(
    #[values(LockFiles, Redis)] store: Store,
    #[values(false, true)] is_killed: bool,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --ttl 10m"));
    let waiter = host
        .tasklock("--name job --wait 10m --report report echo ran")
        .start_waiting();

    if is_killed {
        holder.running.signal(Signal::SIGKILL);
    } else {
        holder.succeed();
    }

    waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
    let report: Value = serde_json::from_str(&host.work.read("report")).unwrap();
    assert!(report["waited_ms"].as_u64().unwrap() > 0, "{report}");
}

#[rstest]
fn waiters_take_turns_in_the_slot_that_becomes_free(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let run = || host.tasklock("--name job --slots 3 --wait 10m");
    let [first, second, third] = [(); 3].map(|()| Job::start(run()));
    assert_eq!([first.slot, second.slot, third.slot], [0, 1, 2].map(Some));
    expect_skipped(host.tasklock("--name job --slots 3"))
        .expect_in_stderr("all 3 slots of \"job\" are taken; one is held by ");
    let waiters = [(); 2].map(|()| run().sh("echo $TASKLOCK_SLOT").start_waiting());

    second.succeed();

    for waiter in waiters {
        waiter.wait().expect_code(0).expect_exact_stdout("1\n");
    }

    first.succeed();
    third.succeed();
    let without_slots = Job::start(host.tasklock("--name job"));
    assert_eq!(without_slots.slot, None);
}

#[test]
fn a_waiter_gets_a_lock_that_was_released_while_it_was_disconnected() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let holder = Job::start(host.tasklock("--name job"));
    let waiter = host
        .tasklock("--name job --wait 10m")
        .url(&proxy.url())
        .sh("echo ran")
        .start_waiting();

    proxy.refuse();
    proxy.cut();
    holder.succeed();
    proxy.accept();

    waiter
        .wait()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_not_printed("trying again");
}

#[test]
fn a_waiter_gets_the_lock_despite_a_lost_reply() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let holder = Job::start(host.tasklock("--name job"));
    let waiter = host
        .tasklock("--name job --wait 10m")
        .url(&proxy.url())
        .sh("echo ran")
        .start_waiting();

    proxy.lose_reply_to(&ACQUIRE, Loss::Cut);
    holder.succeed();
    proxy.wait_for_loss();

    waiter
        .wait()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_not_printed("trying again");
}

/// A job's descendants get a deadlock error (64) for the job's own lock, but a daemon isn't part of the job.
#[rstest]
fn a_daemon_that_a_job_has_started_waits_like_any_other_run(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(Subreaper);
    let host = Host::new(store);
    let mut daemon_gate = host.work.gate("daemon-gate");
    let mut job_gate = host.work.gate("job-gate");
    let daemon_script = "read _ <daemon-gate
        tasklock --name job --slots 4 -- echo overlapped; echo $?
        tasklock --name job --wait forever -- echo acquired";
    host.work.write("daemon", daemon_script);

    // A new session alone doesn't make a daemon, as long as the job waits for the process.
    let job_script = "(setsid sh ./daemon >log 2>&1 &)
        setsid --wait sh -c 'tasklock --name job --wait forever -- echo nested'; echo $?
        read _ <job-gate";
    let mut job = host.tasklock("--name job").sh(job_script).start();
    job.wait_for_stdout("64\n");

    // The daemon's first run is skipped, and its second run waits.
    daemon_gate.open();
    wait_until!(host.work.read("log").contains("waiting for \"job\""));
    let log = host.work.read("log");
    assert!(
        log.contains("\n75\n") && !log.contains("overlapped\n"),
        "{log}"
    );

    job_gate.open();
    let finished = job.wait(); // Dropping the result would kill the daemon.
    finished.expect_code(0).expect_exact_stdout("64\n");
    wait_until!(host.work.read("log").contains("acquired\n"));
}
