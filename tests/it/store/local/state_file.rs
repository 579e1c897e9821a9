//! State files that are corrupt, forged, huge or locked by another process.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::{expect_run_succeeds, is_locked};
use crate::support::process::{count_context_switches, freeze, send, stopped, thaw};
use crate::support::rights::needs;
use crate::support::store::SUCCEEDED;
use crate::support::{Host, Job, LockFiles, wait_until};

#[test]
fn a_corrupt_state_file_blocks_only_its_own_lock_until_it_is_deleted() {
    let host = Host::new(LockFiles);
    for broken in [
        "x",
        "{\n  \"name\": \"job\"\n}\n",
        "{\"name\":\"job\"}\nx\n",
    ] {
        let path = host.locks.write("job.tasklock", broken);
        let run = host.tasklock("--name job echo ran").run();
        run.expect_code(78).expect_exact_stdout("");
        run.expect_in_stderr(&format!(
            "{} is corrupt: fix its last line, or",
            path.display()
        ));
        assert_eq!(host.locks.read("job.tasklock"), broken);
    }

    expect_run_succeeds(&host, "other");
    let list = host.tasklock("list").run();
    list.expect_code(0)
        .expect_in_stderr("job.tasklock is corrupt");
    assert!(list.stdout.contains("other"), "{list}");

    fs::remove_file(host.locks.file("job.tasklock")).unwrap();
    expect_run_succeeds(&host, "job");
}

/// In a shared directory, anyone can write to the state file. A holder therefore ignores a record
/// that claims a later grant and a stop request. `renew` and `finish` panic if the lock is lost.
#[test]
fn what_others_write_into_the_state_file_does_not_stop_a_run() {
    let host = Host::new(LockFiles);
    let mut run = host.client("run");
    run.acquire();
    let forged =
        "{\"name\":\"job\",\"slots\":{\"0\":{\"fence\":\"9999999999999999999\",\"stop\":\"x\"}}}\n";

    for content in [forged, "broken"] {
        host.locks.write("job.tasklock", content);
        run.renew();
    }

    host.locks.write("job.tasklock", forged);
    run.finish(SUCCEEDED);
}

/// `list` must allocate memory neither for the four billion slots that `limit` claims, nor for a
/// terabyte of zeros before the last line.
#[test]
fn a_huge_sparse_state_file_is_listed_within_a_gigabyte_of_memory() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let state = "\n{\"name\":\"job\",\"limit\":4294967295}\n";
    for offset in [0, 1 << 40] {
        let file = File::create(host.locks.file("job.tasklock")).unwrap();
        file.write_all_at(state.as_bytes(), offset).unwrap();

        let list = host.tasklock("list").under(["prlimit", "--as=1000000000"]);
        list.run().expect_code(0);
    }
}

/// If runs polled a locked state file rapidly, hundreds of runs that start together would keep each
/// other from starting.
#[test]
#[ignore = "slow"]
fn a_run_that_waits_for_the_state_file_rarely_wakes() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "job");
    let state = File::open(host.locks.file("job.tasklock")).unwrap();
    state.lock().unwrap();

    let run = host.tasklock("--name job --store-timeout 1s true");
    let mut run = run.start();
    let mut wakes = 0;
    wait_until!({
        wakes = wakes.max(count_context_switches(run.pid()));
        !run.is_running()
    });

    run.wait()
        .expect_code(69)
        .expect_in_stderr("another process keeps");
    assert!(wakes < 300, "{wakes}");
}

/// A shared lock on the lock file may only be a check by `tasklock status`, so a run retries for half a
/// second before it skips. The wait for the state file must not use up that time.
#[test]
#[ignore = "slow"]
fn a_run_that_waited_for_the_state_file_still_retries_a_briefly_locked_slot() {
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "job");
    let slot = File::open(host.locks.file("job.lock")).unwrap();
    slot.lock_shared().unwrap();
    let state = File::open(host.locks.file("job.tasklock")).unwrap();
    state.lock().unwrap();

    let run = host.tasklock("--name job --store-timeout 1m true").start();
    thread::sleep(Duration::from_secs(1));
    let unlocked_at = Instant::now();
    state.unlock().unwrap();

    run.wait().expect_code(75);
    assert!(unlocked_at.elapsed() >= Duration::from_millis(500));
}

#[test]
fn trailing_zeros_from_a_host_crash_do_not_hide_the_state() {
    let host = Host::new(LockFiles);
    let run = || host.tasklock("--name job --once-key v1 echo ran").run();
    run().expect_exact_stdout("ran\n");

    // Extending a file pads it with zeros.
    for size in [5000, 100 << 20] {
        let state = File::options()
            .write(true)
            .open(host.locks.file("job.tasklock"))
            .unwrap();
        state.set_len(size).unwrap();
        run().expect_code(75).expect_in_stderr("is done");
    }
}

/// A run that was suspended with the state file locked would block all other runs of that lock, so
/// tasklock delays SIGTSTP until it has unlocked the file.
#[test]
#[ignore = "slow"]
fn ctrl_z_never_suspends_a_run_that_has_the_state_file_locked() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    // While slot 0 has a shared lock, each attempt of a waiter locks the state file. With 400 busy
    // slots, the attempt lasts long enough for the test to hit it.
    let slot_zero = File::create(host.locks.file("job.lock")).unwrap();
    slot_zero.lock_shared().unwrap();
    let other_slots: Vec<File> = (1..400)
        .map(|slot| File::create(host.locks.file(&format!("job.lock.{slot}"))).unwrap())
        .collect();
    for file in &other_slots {
        file.lock().unwrap();
    }

    // A process group without a parent in its session couldn't be suspended.
    let shell = ["bash", "-c", "set -m; \"$@\" & echo $!; wait -f $!", "bash"];
    let waiter = host
        .tasklock("--name job --slots 400 --wait 1h true")
        .under(shell)
        .start_waiting();
    waiter.wait_until(|| waiter.stdout().ends_with('\n'));
    let pid: i32 = waiter.stdout().trim().parse().unwrap();

    for _ in 0..5 {
        // `wait_until` would sleep through the attempts.
        let started_at = Instant::now();
        while !is_locked(&host, "job.tasklock") {
            assert!(started_at.elapsed() < Duration::from_secs(60));
        }
        send(pid, Signal::SIGTSTP);
        wait_until!(stopped(pid));

        assert!(!is_locked(&host, "job.tasklock"));
        thaw(pid);
    }
    send(pid, Signal::SIGKILL);
}

#[test]
#[ignore = "slow"]
fn a_suspended_process_that_locks_the_state_file_is_named_and_waited_for() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let culprit = Job::start(host.command("flock").arg(host.locks.file("job.tasklock")));
    let pid = culprit.running.pid();
    freeze(pid);

    let mut waiter = host
        .tasklock("--name job --store-timeout 1s --wait 1h true")
        .start();
    let refused = host.tasklock("--name job --store-timeout 1s true").run();
    refused
        .expect_code(69)
        .expect_in_stderr(&format!("locked: pid {pid} (flock) is suspended"));
    waiter.wait_for_stderr("another process keeps");

    thaw(pid);
    culprit.succeed();
    waiter.wait().expect_code(0);
}
