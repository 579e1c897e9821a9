//! `tasklock stop`, which is also called `unlock`.

use std::fs::File;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::run_job_exiting_with;
use crate::store::{LOCK_KEY, read_record, write_record};
use crate::support::process::{freeze, thaw};
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// `unlock` is another name for `stop`. A run that was stopped exits with 79.
#[rstest]
#[ignore = "slow"]
fn stop_waits_until_the_holder_has_released_the_lock(
    #[values("stop", "unlock")] subcommand: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let job = Job::start(host.tasklock("--name job --ttl 6s"));

    let stop = host.tasklock(subcommand).arg("job").run();

    stop.expect_code(0)
        .expect_exact_stdout("job: free\n")
        .expect_in_stderr("asked ")
        .expect_in_stderr("waiting until \"job\" is released");
    job.wait()
        .expect_code(79)
        .expect_in_stderr("asked this run to stop");

    let history = host.tasklock("history --json job").run().json();
    let user = history["runs"][0]["stopped_by"].as_str().unwrap();
    host.tasklock("status job")
        .run()
        .expect_in_stdout(&format!("last run: stopped by {user} after "));

    // Repeating the request is harmless.
    host.tasklock(subcommand)
        .arg("job")
        .run()
        .expect_code(0)
        .expect_silent();
}

/// Freezes a process at a moment when it hasn't locked the state file of `job`, which others need.
fn freeze_between_requests(host: &Host, pid: i32) {
    let state = host.locks.file("job.tasklock");

    freeze(pid);
    while File::open(&state).is_ok_and(|file| file.try_lock().is_err()) {
        thaw(pid);
        freeze(pid);
    }
}

#[rstest]
#[ignore = "slow"]
fn stop_succeeds_even_if_a_waiter_takes_over_before_it_sees_the_lock_free(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --ttl 6s"));
    let mut waiter = host
        .tasklock("--name job --wait 10s sleep 60")
        .start_waiting();

    // The holder is frozen until `stop` waits, and then `stop` is frozen during the handover.
    freeze(holder.running.pid());
    let mut stop = host.tasklock("stop -y job").start();
    stop.wait_for_stderr("waiting until");
    freeze_between_requests(&host, stop.pid());
    thaw(holder.running.pid());
    waiter.wait_for_stderr("got \"job\"");
    thaw(stop.pid());

    let stop = stop.wait();
    stop.expect_code(0);
    assert!(
        stop.stdout.starts_with("job: released, and now held by "),
        "{stop}"
    );
    holder
        .wait()
        .expect_code(79)
        .expect_in_stderr("asked this run to stop");
}

/// `stop` stores a request for the holder, and then waits for the release. It exits with 75 if the
/// lock is still held.
#[test]
fn the_request_remains_if_the_wait_times_out_or_is_interrupted() {
    let host = Host::new(Redis);
    let mut unresponsive = Job::start(host.tasklock("--name job"));
    freeze(unresponsive.running.pid());

    host.tasklock("stop --wait 0 job")
        .run()
        .expect_code(75)
        .expect_in_stderr("is still held by ")
        .expect_in_stderr("the request to stop \"job\" remains");

    let mut stop = host.tasklock("stop job").start();
    stop.wait_for_stderr("waiting until");
    stop.signal(Signal::SIGINT);
    stop.wait()
        .expect_signal(Signal::SIGINT)
        .expect_in_stderr("the request to stop \"job\" remains");

    host.tasklock("status job")
        .run()
        .expect_in_stdout("asked to stop by ");
    assert!(unresponsive.running.is_running());
}

/// A declined `stop` exits with 75, because the lock is still held. After a forced release, the
/// next holder's fencing token still has to be larger.
#[test]
fn at_a_terminal_force_frees_the_lock_only_after_confirmation() {
    let host = Host::new(LockFiles);
    let _job = Job::start(host.tasklock("--name job --ttl 1h"));

    let ctrl_d = "\x04";
    for refusal in ["\n", "n\n", ctrl_d] {
        let mut terminal = host.tasklock("stop --force job").on_terminal();
        assert!(terminal.wait_for("[y/N] ").contains("job: held by "));
        terminal.type_keys(refusal);
        terminal.wait_for("nothing was changed");
        assert_eq!(terminal.wait().code(), Some(75));
    }
    let status = host.tasklock("status --json job").run().json();
    let old_fence = status["holders"][0]["fence"].as_u64().unwrap();

    let mut terminal = host.tasklock("stop --force job").on_terminal();
    terminal.wait_for("[y/N] ");
    terminal.type_line("y");
    terminal.wait_for("job: free");
    assert_eq!(terminal.wait().code(), Some(0));

    let next = Job::start(host.tasklock("--name job"));
    assert!(next.fence > old_fence);
}

#[test]
fn yes_skips_the_confirmation() {
    let host = Host::new(LockFiles);
    let _job = Job::start(host.tasklock("--name job"));

    let mut terminal = host.tasklock("unlock --force --yes job").on_terminal();

    terminal.wait_for("job: free");
    assert!(!terminal.screen().contains("[y/N]"));
}

/// The user has agreed to stop the holder that the question named, and no other.
#[rstest]
fn a_run_that_takes_the_lock_during_the_confirmation_is_spared(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let first = Job::start(host.tasklock("--name job"));
    let mut terminal = host.tasklock("stop --force job").on_terminal();
    terminal.wait_for("[y/N] ");

    first.succeed();
    let second = Job::start(host.tasklock("--name job"));
    terminal.type_line("y");

    terminal.wait_for("job: released, and now held by ");
    assert_eq!(terminal.wait().code(), Some(0));
    second.succeed();
}

/// The test itself is the other program, with a plain `SET NX` lock or a file lock. `status` and
/// `stop` exit with 75 while the lock is held.
#[rstest]
fn only_force_frees_a_lock_that_another_program_holds(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let lock_file = File::create(host.locks.file("job.lock")).unwrap();
    if store == Redis {
        host.redis()
            .command(&["SET", "task_lock:job", "1", "NX", "EX", "60"]);
    } else {
        lock_file.lock().unwrap();
    }

    let status = host.tasklock("status job").run();
    status.expect_code(75);
    assert!(
        status
            .stdout
            .starts_with("job: held by a program other than tasklock"),
        "{status}"
    );

    host.tasklock("stop job")
        .run()
        .expect_code(75)
        .expect_in_stderr("cannot be asked to stop")
        .expect_in_stderr("--force");

    host.tasklock("stop --force job").run().expect_code(0);
    host.expect_free("job");
}

/// `--force` frees the lock at once, which would cut a job's cleanup short. After `acquire --ttl`,
/// which hands out a token, there may be no process left to react to a stop request.
#[test]
#[ignore = "slow"]
fn force_is_suggested_for_a_token_but_not_for_a_job_that_may_be_cleaning_up() {
    let host = Host::new(Redis);
    let _job = Job::start(host.tasklock("--name job"));
    host.tasklock("acquire token --ttl 1h").run().expect_code(0);

    let job = host.tasklock("stop job").run();
    let token = host.tasklock("stop token --wait 10ms").run();

    job.expect_code(0).expect_not_printed("--force");
    token.expect_code(75).expect_in_stderr("use --force");
}

/// Plain `stop` succeeds because no job is running, but it leaves the minimum hold in place.
#[rstest]
fn only_force_ends_a_minimum_hold(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let run = |args| host.tasklock(args).run();
    run("--name job --min-hold 1h true").expect_code(0);

    run("stop job")
        .expect_code(0)
        .expect_in_stdout("add --rerun");
    run("--name job true").expect_code(75);

    run("stop job --force").expect_exact_stdout("job: free\n");
    run("--name job true").expect_code(0);
}

/// Without a terminal to ask at, `stop` needs `-y`. It ignores `job-0`, which matches but is free.
#[rstest]
#[ignore = "slow"]
fn stopping_by_pattern_needs_confirmation_and_affects_only_matching_holders(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "job-0", 0);
    let matching =
        ["job-1", "job-2"].map(|lock| Job::start(host.tasklock("--ttl 6s --name").arg(lock)));
    let other = Job::start(host.tasklock("--name other"));

    host.tasklock("stop job-*")
        .run()
        .expect_code(64)
        .expect_exact_stdout("")
        .expect_in_stderr("add -y to stop all of these: job-1, job-2");

    let mut terminal = host.tasklock("stop job-*").on_terminal();
    let question = terminal.wait_for("[y/N] ");
    assert!(question.contains("job-1: held by "), "{question}");
    assert!(question.contains("job-2: held by "), "{question}");
    terminal.type_line("n");
    terminal.wait_for("nothing was changed");
    assert_eq!(terminal.wait().code(), Some(75));

    host.tasklock("stop -y job-*")
        .run()
        .expect_code(0)
        .expect_exact_stdout("job-1: free\njob-2: free\n");
    for job in matching {
        job.wait()
            .expect_code(79)
            .expect_in_stderr("asked this run to stop");
    }

    host.tasklock("stop job-*")
        .run()
        .expect_code(0)
        .expect_exact_stdout("job-*: no held lock found\n");
    other.succeed();
}

/// `job-1` is a plain `SET NX` lock, whose holder can't be asked to stop. `stop` exits with 75
/// because that lock stays held, and the stopped run exits with 79.
#[test]
#[ignore = "slow"]
fn the_other_matches_are_stopped_even_if_one_holder_cannot_be() {
    let host = Host::new(Redis);
    host.redis()
        .command(&["SET", "task_lock:job-1", "1", "NX", "EX", "60"]);
    let job = Job::start(host.tasklock("--name job-2 --ttl 6s"));

    let stop = host.tasklock("stop -y job-*").run();

    stop.expect_code(75)
        .expect_exact_stdout("job-2: free\n")
        .expect_in_stderr("\"job-1\" is held by a program other than tasklock");
    job.wait().expect_code(79);
}

/// Makes the lease of the lock `job`, which has a ttl of 10 minutes, look as if it was renewed that long ago.
fn backdate_renewal(host: &Host, seconds: u64) {
    let mut slot = read_record(host.redis(), "0");
    slot["ends"] = (slot["ends"].as_u64().unwrap() - seconds * 1000).into();
    write_record(host.redis(), "0", &slot.to_string());
    let left = (600 - seconds).to_string();
    host.redis().command(&["EXPIRE", LOCK_KEY, &left]);
}

#[rstest]
#[ignore = "slow"]
fn a_wait_says_once_that_the_holder_has_stopped_renewing(
    #[values("stop job --wait 2s", "pause job 1h --wait 2s")] args: &str,
) {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 10m"));
    freeze(job.running.pid());
    backdate_renewal(&host, 30);

    let wait = host.tasklock(args).run();

    wait.expect_code(75)
        .expect_in_stderr("; its lease expires in 9m")
        .expect_not_printed("--kill-after");
    assert_eq!(wait.stderr.matches("has stopped renewing").count(), 1);
}

#[test]
#[ignore = "slow"]
fn one_missed_renewal_is_no_sign_of_a_dead_host() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 10m"));
    freeze(job.running.pid());
    backdate_renewal(&host, 11);

    let stop = host.tasklock("stop job --wait 1s").run();

    stop.expect_code(75).expect_not_printed("stopped renewing");
}

#[test]
#[ignore = "slow"]
fn a_token_is_not_expected_to_renew_its_lease() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 10m").run().expect_code(0);
    backdate_renewal(&host, 300);

    let stop = host.tasklock("stop job --wait 1s").run();

    stop.expect_code(75).expect_not_printed("stopped renewing");
}

/// This happens if Redis restarts from a snapshot.
#[test]
#[ignore = "slow"]
fn a_renewal_that_redis_has_lost_is_no_sign_of_a_dead_host() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 10m"));
    freeze(job.running.pid());
    let mut stop = host.tasklock("stop job --wait 3s").start();
    stop.wait_for_stderr("waiting until");

    backdate_renewal(&host, 30);

    stop.wait()
        .expect_code(75)
        .expect_in_stderr("lease expires in 9m")
        .expect_not_printed("stopped renewing");
}
