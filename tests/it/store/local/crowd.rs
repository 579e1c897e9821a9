//! Many holders of one lock file: a state file that is busy, and the records that they leave.

use std::fs::{self, File};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::{Value, json};

use super::{expect_run_succeeds, history_length};
use crate::support::process::{alive, freeze, send, thaw};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, wait_until};

/// The state file as a run sees it while other runs are taking their turns.
struct Crowd(File);

impl Crowd {
    fn arrive(host: &Host) -> Crowd {
        let file = File::open(host.locks.file("job.tasklock")).unwrap();
        file.lock().unwrap();
        Crowd(file)
    }

    fn take_turn(&self) {
        self.0.set_modified(SystemTime::now()).unwrap();
    }

    fn stay_for(self, time: Duration) {
        let started_at = Instant::now();
        while started_at.elapsed() < time {
            self.take_turn();
            thread::sleep(Duration::from_millis(20));
        }
    }
}

fn last_line(host: &Host) -> Value {
    let content = host.locks.read("job.tasklock");
    serde_json::from_str(content.lines().last().unwrap()).unwrap()
}

fn recorded_slots(host: &Host) -> Vec<String> {
    let state = last_line(host);
    Vec::from_iter(state["slots"].as_object().unwrap().keys().cloned())
}

fn holder(host: &Host, options: &str) -> Job {
    Job::start(host.tasklock(&format!("--name job --slots 9 {options}")))
}

#[test]
#[ignore = "slow"]
fn runs_that_start_together_all_get_a_slot_and_are_all_recorded() {
    let host = Host::new(LockFiles);
    let run = || host.tasklock("--name job --slots 80 --store-timeout 1s sleep 1");

    let runs = Vec::from_iter((0..80).map(|_| run().start()));
    for run in runs {
        run.wait().expect_code(0).expect_silent();
    }

    assert_eq!(history_length(&host, "job"), 80);
    assert_eq!(recorded_slots(&host), ["0"]);
}

#[rstest]
#[ignore = "slow"]
fn a_busy_state_file_is_waited_for_beyond_the_store_timeout(
    #[values("--name job true", "status job", "pause job 1h")] args: &str,
) {
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "job");

    let crowd = Crowd::arrive(&host);
    let request = host.tasklock(args).env("TASKLOCK_STORE_TIMEOUT", "1s");
    let request = request.start();
    crowd.stay_for(Duration::from_secs(3));

    request.wait().expect_code(0);
}

#[rstest]
#[case::twelve_timeouts("--store-timeout 500ms")]
#[case::wait("--store-timeout 1h --wait 1s")]
#[ignore = "slow"]
fn the_wait_for_a_busy_state_file_has_a_limit(#[case] options: &str) {
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "job");

    let crowd = Crowd::arrive(&host);
    let run = host.tasklock(&format!("--name job {options} echo ran"));
    let mut run = run.start();
    wait_until!({
        crowd.take_turn();
        !run.is_running()
    });

    run.wait()
        .expect_code(69)
        .expect_exact_stdout("")
        .expect_in_stderr("too many runs are using");
}

#[test]
#[ignore = "slow"]
fn a_state_file_that_stops_changing_is_stuck() {
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "job");

    let crowd = Crowd::arrive(&host);
    let run = host.tasklock("--name job --store-timeout 1s true").start();
    thread::sleep(Duration::from_millis(500));
    crowd.take_turn();

    run.wait()
        .expect_code(69)
        .expect_in_stderr("another process keeps");
}

#[test]
#[ignore = "slow"]
fn a_release_waits_for_a_busy_state_file_for_more_than_five_seconds() {
    let host = Host::new(LockFiles);
    let mut job = holder(&host, "");

    let crowd = Crowd::arrive(&host);
    job.let_command_exit(0);
    crowd.stay_for(Duration::from_secs(7));

    job.wait().expect_code(0).expect_silent();
    assert_eq!(last_line(&host)["ended"][0]["outcome"], json!({"exit": 0}));
}

#[test]
#[ignore = "slow"]
fn a_signal_ends_the_wait_of_a_release_for_a_busy_state_file() {
    let host = Host::new(LockFiles);
    let mut job = holder(&host, "--store-timeout 1h");

    let crowd = Crowd::arrive(&host);
    job.let_command_exit(0);
    wait_until!(!alive(job.child));

    // The first signal may arrive before tasklock has handled the command's exit.
    wait_until!({
        crowd.take_turn();
        send(job.running.pid(), Signal::SIGTERM);
        !job.running.is_running()
    });

    job.wait().expect_in_stderr("could not");
}

#[test]
#[ignore = "slow"]
fn the_release_of_a_cancelled_job_keeps_its_five_seconds() {
    let host = Host::new(LockFiles);
    let mut job = holder(&host, "");

    let crowd = Crowd::arrive(&host);
    send(job.running.pid(), Signal::SIGTERM);
    crowd.stay_for(Duration::from_secs(10));

    assert!(!job.running.is_running());
    job.wait().expect_in_stderr("could not release");
}

#[test]
fn only_slot_zero_minimum_holds_and_crashes_keep_their_records() {
    let host = Host::new(LockFiles);
    let [first, released, in_hold, crashed] =
        ["", "", "--min-hold 1h", ""].map(|options| holder(&host, options));

    send(crashed.running.pid(), Signal::SIGKILL);
    crashed.wait();
    wait_until!(!super::is_locked(&host, "job.lock.3"));
    for job in [first, released, in_hold] {
        job.succeed();
    }
    assert_eq!(recorded_slots(&host), ["0", "2", "3"]);

    holder(&host, "").succeed();
    assert_eq!(recorded_slots(&host), ["0", "2"]);
    assert_eq!(history_length(&host, "job"), 5);
}

#[rstest]
fn a_dropped_slot_keeps_its_tokens_growing_after_the_clock_has_gone_back(
    #[values(false, true)] is_forgotten: bool,
) {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let token_of_slot_one = || {
        let (first, second) = (holder(&host, ""), holder(&host, ""));
        let token = second.fence;
        second.succeed();
        first.succeed();
        token
    };

    // Slot 0's token must not be the one that keeps the file from being deleted.
    host.clock().stop_for_programs("2030-01-01T00:00Z");
    let first = holder(&host, "");
    host.clock().stop_for_programs("2030-01-03T00:00Z");
    let second = holder(&host, "");
    let before = second.fence;
    second.succeed();
    first.succeed();

    host.clock().stop_for_programs("2030-01-02T00:00Z");
    if is_forgotten {
        host.tasklock("forget job").run().expect_code(0);
    }
    assert!(token_of_slot_one() > before);
}

/// The suspended run still has its mark, which would make a slot without a record look held.
#[test]
fn a_slot_that_was_freed_by_force_stays_free_while_its_holder_is_suspended() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let (first, suspended) = (holder(&host, ""), holder(&host, ""));
    first.succeed();
    freeze(suspended.running.pid());

    host.tasklock("stop --force -y job").run().expect_code(0);
    expect_run_succeeds(&host, "job");

    thaw(suspended.running.pid());
    suspended.wait();
    expect_run_succeeds(&host, "job");
    assert_eq!(recorded_slots(&host), ["0"]);
}

#[test]
fn a_large_state_file_is_only_compacted_if_that_halves_it() {
    let host = Host::new(LockFiles);
    let large = json!({"name": "job", "from_the_future": "x".repeat(70_000)});
    let path = host.locks.write("job.tasklock", format!("{large}\n"));

    let line_counts = [(); 6].map(|()| {
        host.tasklock("pause job 1h").run().expect_code(0);
        fs::read_to_string(&path).unwrap().lines().count()
    });

    assert!(
        line_counts.contains(&1) && line_counts.contains(&3),
        "{line_counts:?}"
    );
    assert!(
        line_counts.iter().all(|&count| count <= 3),
        "{line_counts:?}"
    );
}
