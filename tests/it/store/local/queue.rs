//! The queue for lock files. `store::contract::queue` has the promises that it shares with Redis.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use nix::sys::signal::Signal;
use serde_json::Value;
use tasklock::config::url::TlsFiles;
use tasklock::model::{Acquire, Attempt, Release, ReleaseReason, Sequence, Skip};
use tasklock::store::Location;

use super::{FullDisk, expect_free, start_waiting, subcommand, url};
use crate::support::process::{freeze, guard_of, send, stopped, thaw, wait_for_end};
use crate::support::rights::{IS_PORTABLE, needs};
use crate::support::store::{
    Client, FAILED, PREFIX, QUEUE, SUCCEEDED, TRY, location, wait_for_wake, wakes_within,
};
use crate::support::{Cmd, Job, Scratch, wait_until};

pub(super) fn at(locks: &Scratch) -> Location {
    location(&url(locks), &TlsFiles::default(), PREFIX)
}

/// The files that exist only while runs are waiting for `job`.
pub(super) fn queue_files(locks: &Scratch) -> Vec<PathBuf> {
    let is_queue_file = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        ["job.wait.", "job.wake.", "job.tasklock-queue"]
            .iter()
            .any(|start| name.starts_with(start))
    };
    let entries = locks.path().read_dir().unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(is_queue_file).collect()
}

fn job(locks: &Scratch, options: &str) -> Cmd {
    Cmd::lock("job", &url(locks)).args(options.split_whitespace())
}

pub(super) fn with_slots(at: &Location, who: &str, slots: u32) -> Client {
    let mut run = Client::new(at, who);
    run.claim.slots = slots;
    run
}

fn is_locked(locks: &Scratch, file: &str) -> bool {
    let file = File::open(locks.file(file)).unwrap();
    file.try_lock_shared().is_err()
}

#[test]
fn every_freed_slot_wakes_the_next_waiter() {
    let locks = Scratch::new();
    let at = &at(&locks);
    let mut holders = ["a", "b", "c"].map(|who| with_slots(at, who, 3));
    for holder in &mut holders {
        holder.acquire();
    }
    let [mut first, mut second] = ["d", "e"].map(|who| with_slots(at, who, 3));
    for _ in 0..2 {
        first.queue();
        second.queue();
    }
    assert!(!wakes_within(&*first.store, Duration::ZERO));

    holders[2].finish(SUCCEEDED);
    holders[1].finish(SUCCEEDED);

    for (waiter, slot) in [(&mut first, 1), (&mut second, 2)] {
        wait_for_wake(&*waiter.store);
        let reply = waiter.request(QUEUE);
        assert!(matches!(reply, Acquire::Granted(grant) if grant.slot == slot));
    }
}

#[test]
fn a_nested_waiter_is_woken_even_behind_a_writer() {
    let locks = Scratch::new();
    let at = &at(&locks);
    let [mut other, mut outer, mut nested] = ["a", "b", "c"].map(|who| with_slots(at, who, 2));
    other.acquire();
    outer.acquire();
    let mut writer = Client::new(at, "writer");
    writer.queue();
    nested.claim.ancestors = vec![outer.claim.holder.id.clone()];
    nested.queue();

    other.finish(SUCCEEDED);
    writer.queue();

    wait_for_wake(&*nested.store);
    assert_eq!(nested.wait_for_grant().slot, 0);
}

#[test]
fn a_waiter_that_cannot_start_is_not_woken_again_and_again() {
    let locks = Scratch::new();
    let at = &at(&locks);
    // The lock file is free, but the lock is reserved for another pipeline.
    job(&locks, "--step-of 1 --keep 1h true")
        .run()
        .expect_code(0);

    let mut waiters = [with_slots(at, "a", 1), with_slots(at, "b", 2)];
    for _ in 0..3 {
        for waiter in &mut waiters {
            assert!(waiter.queue().retry_in >= Duration::from_millis(100));
        }
    }
    for waiter in &waiters {
        assert!(!wakes_within(&*waiter.store, Duration::from_millis(50)));
    }
}

#[test]
fn waiters_keep_waiting_without_locking_the_state_file() {
    let locks = Scratch::new();
    let at = &at(&locks);
    let mut holder = Client::new(at, "holder");
    holder.acquire();
    let mut waiters = ["a", "b", "c"].map(|who| Client::new(at, who));
    for waiter in &mut waiters {
        waiter.queue();
    }

    let state = File::open(locks.file("job.tasklock")).unwrap();
    state.lock().unwrap();

    for (position, waiter) in (1..).zip(&mut waiters) {
        assert_eq!(waiter.queue().position, Some(position));
    }

    // Not even a waiter that has lost its entry insists on the state file.
    fs::remove_file(locks.file("job.tasklock-queue")).unwrap();
    for waiter in &mut waiters {
        assert!(holder.holds(&waiter.queue().held.unwrap()));
    }
}

#[test]
fn a_late_waiter_keeps_its_entry_while_it_is_in_nobodys_way() {
    let locks = Scratch::new();
    let at = &at(&locks);
    let mut holder = Client::new(at, "holder");
    holder.acquire();
    let [mut first, mut late, mut last] = ["a", "b", "c"].map(|who| Client::new(at, who));
    for waiter in [&mut first, &mut late, &mut last] {
        waiter.queue();
    }

    let mut tickets = queue_files(&locks);
    tickets.retain(|path| path.to_string_lossy().contains(".wait."));
    tickets.sort();
    let late_ticket = File::open(&tickets[1]).unwrap();
    late_ticket.set_modified(SystemTime::UNIX_EPOCH).unwrap();

    first.queue();
    assert_eq!(last.queue().position, Some(3));

    first.release(ReleaseReason::Cancelled);
    assert_eq!(last.queue().position, Some(1));
}

#[test]
fn a_long_queue_leaves_the_state_file_and_most_tickets_small() {
    let locks = Scratch::new();
    let at = &at(&locks);
    let mut holder = Client::new(at, "holder");
    holder.acquire();
    let last_line = || locks.read("job.tasklock").lines().last().unwrap().len();

    let mut waiters = Vec::new();
    let mut line_lengths = Vec::new();
    // This is 120, unless the machine stalls for so long that the earlier waiters are passed over.
    let mut near_front = 0;
    for number in 0..150 {
        let mut waiter = Client::new(at, "waiter");
        waiter.claim.holder.step_of = Some(format!("pipeline {number}"));
        near_front += usize::from(waiter.queue().position.unwrap() <= 120);
        waiters.push(waiter);
        line_lengths.push(last_line());
    }

    assert!(line_lengths[149] < 2 * line_lengths[0], "{line_lengths:?}");
    let files = queue_files(&locks);
    let with_content = files
        .iter()
        .filter(|file| file.metadata().unwrap().len() > 0);
    // The list has content too.
    assert_eq!(with_content.count(), near_front + 1);

    // On a busy machine, some of the tickets have gone stale by now.
    wait_until!({
        for waiter in &mut waiters {
            waiter.queue();
        }
        let status = holder.status();
        (status.waiting, status.waiters.len()) == (Some(150), 100)
    });
}

#[test]
fn waiters_do_not_use_up_a_small_disk() {
    needs!(Root, Namespaces);
    let disk = FullDisk::new(&["known"]);
    let locks = &disk.0;
    fs::remove_file(locks.file("rest")).unwrap();
    let at = &at(locks);
    let mut holder = Client::new(at, "holder");
    holder.acquire();

    let mut waiters: Vec<Client> = (0..20).map(|_| Client::new(at, "waiter")).collect();
    for waiter in &mut waiters {
        waiter.queue();
    }

    expect_free(locks, "other");
    locks.write("room", [0; 16 * 1024]);
}

#[test]
fn a_suspended_writer_is_passed_over_and_gets_its_place_back() {
    let locks = Scratch::new();
    let log = Scratch::new();
    let waiter = |options: &str, name: &str| {
        let run = job(&locks, options).directory(log.path());
        start_waiting(run.sh(&format!("echo {name} >> log")))
    };
    let slot_zero = Job::start(job(&locks, "--slots 2"));
    let slot_one = Job::start(job(&locks, "--slots 2"));
    slot_zero.succeed();
    let writer = waiter("--wait 1h", "writer");
    freeze(writer.pid());

    let reader = waiter("--wait 1h --slots 2", "reader");
    reader.wait().expect_code(0);

    let later = waiter("--wait 1h", "later");
    thaw(writer.pid());
    wait_until!(waiting(&locks) == 2);
    slot_one.succeed();
    for run in [writer, later] {
        run.wait().expect_code(0);
    }
    assert_eq!(log.read("log"), "reader\nwriter\nlater\n");
}

fn waiting(locks: &Scratch) -> u64 {
    let status = subcommand(locks, "status --json job").run();
    let status: Value = serde_json::from_str(&status.stdout).unwrap();
    status["waiting"].as_u64().unwrap()
}

#[test]
fn a_waiter_that_gets_the_file_from_flock_unlocks_it_if_it_cannot_start() {
    let locks = Scratch::new();
    let flock = Job::start(Cmd::new("flock").arg(locks.file("job.lock")));
    let mut waiter = Client::new(&at(&locks), "a");
    waiter.queue();
    subcommand(&locks, "pause job 1h").run().expect_code(0);
    waiter.queue();

    flock.succeed();
    if !IS_PORTABLE {
        wait_for_wake(&*waiter.store);
    }
    waiter.queue();

    wait_until!(!is_locked(&locks, "job.lock"));
}

#[test]
fn a_waiter_does_not_get_the_lock_through_a_file_that_was_replaced() {
    let locks = Scratch::new();
    let [mut waiter, mut admin] = ["a", "b"].map(|who| Client::new(&at(&locks), who));
    let flock = || Job::start(Cmd::new("flock").arg(locks.file("job.lock")));
    let old_holder = flock();
    waiter.queue();
    admin.force_unlock();
    let new_holder = flock();

    old_holder.succeed();
    wait_for_wake(&*waiter.store);
    assert!(waiter.queue().held.is_some());

    new_holder.succeed();
    waiter.wait_for_grant();
}

#[test]
fn a_killed_waiter_delays_nobody_and_its_files_are_removed() {
    let locks = Scratch::new();
    let holder = Job::start(job(&locks, ""));
    let waiter = start_waiting(job(&locks, "--wait 1h true"));

    waiter.signal(Signal::SIGKILL);
    waiter.wait();
    assert_eq!(queue_files(&locks).len(), 3);
    assert_eq!(waiting(&locks), 0);
    holder.succeed();

    expect_free(&locks, "job");
    assert_eq!(queue_files(&locks), [] as [PathBuf; 0]);
}

#[test]
fn waiters_keep_their_order_if_the_files_of_the_queue_are_deleted_or_damaged() {
    let locks = Scratch::new();
    let at = &at(&locks);
    let mut holder = Client::new(at, "holder");
    holder.acquire();
    let mut waiters = ["a", "b", "c"].map(|who| Client::new(at, who));
    for waiter in &mut waiters {
        waiter.queue();
    }

    for garbage in [None, Some(vec![0xff; 100]), Some(vec![0; 4096])] {
        for file in queue_files(&locks) {
            fs::remove_file(file).unwrap();
        }
        if let Some(garbage) = garbage {
            locks.write("job.tasklock-queue", garbage);
        }

        for waiter in waiters.iter_mut().rev() {
            waiter.queue();
        }
        for (position, waiter) in (1..).zip(&mut waiters) {
            assert_eq!(waiter.queue().position, Some(position));
        }
    }
}

#[test]
fn a_step_returns_to_the_front_after_its_entry_was_lost() {
    let locks = Scratch::new();
    let at = &at(&locks);
    let [mut running, mut other, mut next] = ["a", "b", "c"].map(|who| Client::new(at, who));
    for step in [&mut running, &mut next] {
        step.claim.holder.step_of = Some("1".to_owned());
    }
    running.acquire();
    other.queue();
    next.queue();

    // The running step crashes, so nothing in the state says any more that its pipeline goes first.
    drop(running);
    fs::remove_file(locks.file("job.tasklock-queue")).unwrap();
    subcommand(&locks, "pause job 1h").run().expect_code(0);
    wait_until!(other.queue().held.is_none());

    assert_eq!(next.queue().position, Some(1));
}

#[test]
fn a_hard_link_in_place_of_the_list_or_the_marker_is_not_overwritten() {
    let locks = Scratch::new();
    locks.write("precious", "content");
    for name in ["job.tasklock-queue", ".tasklock-cleaned"] {
        fs::hard_link(locks.file("precious"), locks.file(name)).unwrap();
    }

    let holder = Job::start(job(&locks, ""));
    let waiter = start_waiting(job(&locks, "--wait 1h true"));
    assert_eq!(waiting(&locks), 1);
    holder.succeed();
    waiter.wait().expect_code(0);

    assert_eq!(locks.read("precious"), "content");
}

#[test]
fn a_waiter_that_leaves_moves_the_others_up() {
    let locks = Scratch::new();
    let at = &at(&locks);
    let mut holder = Client::new(at, "holder");
    holder.acquire();
    let [mut first, mut second, mut third] = ["a", "b", "c"].map(|who| Client::new(at, who));
    for waiter in [&mut first, &mut second, &mut third] {
        waiter.queue();
    }

    second.release(ReleaseReason::Cancelled);
    holder.finish(SUCCEEDED);

    assert_eq!(third.queue().position, Some(2));
    let skip = Skip::WaiterAhead(first.claim.holder.clone());
    assert_eq!(holder.request(TRY), Acquire::Skipped(skip));
}

#[test]
fn waiters_show_up_in_every_subcommand() {
    let locks = Scratch::new();
    let holder = Job::start(job(&locks, "--holder ann@one"));
    let mut waiter = start_waiting(job(&locks, "--holder bob@two --wait 1h true"));
    waiter.wait_for_stderr("position 1 in the queue");

    let status = subcommand(&locks, "status job").run();
    status.expect_in_stdout("bob@two");
    let list = subcommand(&locks, "list --json").run();
    list.expect_in_stdout("\"waiting\":1");
    let metrics = subcommand(&locks, "list --format prometheus").run();
    let is_count = |line: &str| line.starts_with("tasklock_waiting{") && line.ends_with(" 1");
    assert!(metrics.stdout.lines().any(is_count), "{metrics}");
    let hosts = subcommand(&locks, "status --min-hosts 2 job").run();
    hosts.expect_code(0);

    subcommand(&locks, "pause job 1h").run().expect_code(0);
    holder.succeed();
    let forget = subcommand(&locks, "forget job").run();
    forget.expect_code(75).expect_in_stderr("bob@two");

    subcommand(&locks, "resume job").run().expect_code(0);
    waiter.wait().expect_code(0);
}

#[test]
fn a_waiter_shows_its_build_number_so_that_an_older_build_displaces_nobody() {
    let locks = Scratch::new();
    let [mut holder, mut waiter] = ["a", "b"].map(|who| Client::new(&at(&locks), who));
    waiter.claim.sequence = Some(Sequence {
        source: "ci".to_owned(),
        number: 7,
    });
    holder.acquire();
    waiter.queue();

    assert_eq!(holder.status().waiters[0].sequence, waiter.claim.sequence);
}

#[test]
fn the_waiters_of_version_0_8_are_shown_while_they_live() {
    let locks = Scratch::new();
    let holder = r#"{"id":"1","who":"old@host","pid":1,"command":"x"}"#;
    let state = format!(r#"{{"name":"job","queue":{{"0":{{"holder":{holder}}},"1":{{}}}}}}"#);
    locks.write("job.tasklock", state + "\n");
    let tickets = ["job.wait.0", "job.wait.1"].map(|name| {
        let ticket = File::create(locks.file(name)).unwrap();
        ticket.lock().unwrap();
        ticket
    });

    wait_until!({
        for ticket in &tickets {
            ticket.set_modified(SystemTime::now()).unwrap();
        }
        expect_free(&locks, "job");
        let status = subcommand(&locks, "status job").run();
        status.stdout.contains("old@host") && waiting(&locks) == 2
    });

    for ticket in tickets {
        ticket.unlock().unwrap();
    }
    expect_free(&locks, "job");
    let state = locks.read("job.tasklock");
    assert!(!state.lines().last().unwrap().contains("queue"), "{state}");
    assert_eq!(queue_files(&locks), [] as [PathBuf; 0]);
}

#[test]
fn ctrl_z_never_suspends_a_run_that_has_the_state_file_locked() {
    needs!(LinuxHost);
    let locks = Scratch::new();
    // With `flock -s` in slot 0, every attempt locks the state file. Many busy slots make it last.
    let slots = (0..400).map(|slot| {
        let suffix = if slot == 0 {
            String::new()
        } else {
            format!(".{slot}")
        };
        let file = File::create(locks.file(&format!("job.lock{suffix}"))).unwrap();
        if slot == 0 {
            file.lock_shared()
        } else {
            file.lock()
        }
        .unwrap();
        file
    });
    let _slots: Vec<File> = slots.collect();
    // A process group without a parent in its session couldn't be suspended.
    let shell = ["bash", "-c", "set -m; \"$@\" & echo $!; wait -f $!", "bash"];
    let waiter = start_waiting(job(&locks, "--slots 400 --wait 1h true").under(shell));
    wait_until!(waiter.stdout().ends_with('\n'));
    let pid: i32 = waiter.stdout().trim().parse().unwrap();

    for _ in 0..5 {
        // `wait_until` would sleep through the attempts.
        let start = Instant::now();
        while !is_locked(&locks, "job.tasklock") {
            assert!(start.elapsed() < Duration::from_secs(60));
        }
        send(pid, Signal::SIGTSTP);
        wait_until!(stopped(pid));

        assert!(!is_locked(&locks, "job.tasklock"));
        thaw(pid);
    }
    send(pid, Signal::SIGKILL);
}

#[test]
fn a_suspended_process_with_the_state_file_is_named_and_outwaited() {
    needs!(LinuxHost);
    let locks = Scratch::new();
    let culprit = Job::start(Cmd::new("flock").arg(locks.file("job.tasklock")));
    let pid = culprit.running.pid();
    freeze(pid);

    let mut waiter = job(&locks, "--store-timeout 1s --wait 1h true").start();
    let refused = job(&locks, "--store-timeout 1s true").run();
    refused
        .expect_code(69)
        .expect_in_stderr(&format!("locked: pid {pid} (flock) is suspended"));
    waiter.wait_for_stderr("another process keeps");

    thaw(pid);
    culprit.succeed();
    waiter.wait().expect_code(0);
}

/// A waiter that only polled would never get its turn among several users of flock(1).
#[test]
fn the_kernel_wakes_a_waiter_even_if_the_records_do_not_show_flock() {
    needs!(Subreaper);
    for is_after_crash in [false, true] {
        let locks = Scratch::new();
        let mut waiter = Client::new(&at(&locks), "a");
        if is_after_crash {
            let crashed = Job::start(job(&locks, ""));
            let guard = guard_of(crashed.child).unwrap();
            crashed.running.signal(Signal::SIGKILL);
            wait_for_end(guard);
        } else {
            job(&locks, "--step-of 1 true").run().expect_code(0);
            waiter.claim.holder.step_of = Some("1".to_owned());
        }
        let flock = Job::start(Cmd::new("flock").arg(locks.file("job.lock")));
        waiter.queue();

        flock.succeed();

        wait_for_wake(&*waiter.store);
        waiter.wait_for_grant();
    }
}

/// A shared lock lets the run see the crash, but not take the file. The same happens if any other process locks
/// the file between those two steps.
#[test]
fn a_crash_uses_up_an_attempt_even_if_another_program_locks_the_file_next() {
    let hour = Some(Duration::from_hours(1));
    for (once_per, once_since) in [(hour, None), (None, hour)] {
        let locks = Scratch::new();
        let run = |who| {
            let mut run = Client::new(&at(&locks), who);
            run.claim.once_per = once_per;
            run.claim.once_since = once_since;
            run
        };
        let mut failing = run("failing");
        failing.acquire();
        failing.finish(FAILED);

        let mut crashing = run("crashing");
        crashing.wait_for_grant();
        drop(crashing);
        let file = File::open(locks.file("job.lock")).unwrap();
        file.lock_shared().unwrap();
        wait_until!(failing.status().held().count() == 0);
        Client::new(&at(&locks), "bystander").expect_skipped();

        let after_a_wait = Attempt {
            waits: true,
            waited: Duration::from_mins(1),
        };
        for skip in [Skip::CrashedInPeriod(2), Skip::FailedInPeriod(2)] {
            assert_eq!(run("waiter").request(after_a_wait), Acquire::Skipped(skip));
        }
    }
}

/// A run works out its start from the time that has passed, so each request gets a slightly different result.
#[test]
fn a_crash_from_before_a_run_started_does_not_use_up_that_runs_retry() {
    let locks = Scratch::new();
    let run = |who| {
        let mut run = Client::new(&at(&locks), who);
        run.claim.once_since = Some(Duration::from_hours(1));
        run
    };
    let mut crashing = run("crashing");
    crashing.acquire();
    let crashed_at = Instant::now();
    drop(crashing);
    wait_until!(crashed_at.elapsed() > Duration::from_millis(500));

    let started_at = Instant::now() - Duration::from_millis(20);
    let mut failing = run("failing");
    failing.wait_for_grant();
    let ReleaseReason::Ran(mut result) = FAILED else {
        unreachable!("a failure has a result");
    };
    result.waited = started_at.elapsed();

    assert_eq!(
        failing.release(ReleaseReason::Ran(result)),
        Release::Released
    );
}
