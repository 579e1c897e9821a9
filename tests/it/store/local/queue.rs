//! The queue for lock files. `store::contract::queue` has the promises that it shares with Redis.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use nix::sys::signal::Signal;
use tasklock::model::{Acquire, ReleaseReason, Sequence, Skip};

use super::{SmallDisk, count_waiters, expect_run_succeeds};
use crate::support::process::{freeze, thaw};
use crate::support::rights::needs;
use crate::support::store::{Client, QUEUE, SUCCEEDED, TRY, wait_for_wake, wakes_within};
use crate::support::{Host, Job, LockFiles, wait_until};

/// The files that exist only while runs are waiting for `job`.
pub(super) fn queue_files(host: &Host) -> Vec<PathBuf> {
    let is_queue_file = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        ["job.wait.", "job.wake.", "job.tasklock-queue"]
            .iter()
            .any(|start| name.starts_with(start))
    };
    let entries = host.locks.path().read_dir().unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(is_queue_file).collect()
}

#[test]
fn every_freed_slot_wakes_the_next_waiter() {
    let host = Host::new(LockFiles);
    let mut holders = ["a", "b", "c"].map(|who| host.client(who).slots(3));
    for holder in &mut holders {
        holder.acquire();
    }
    let [mut first, mut second] = ["first", "second"].map(|who| host.client(who).slots(3));

    // A repeated request consumes any wakeup from joining the queue.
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

/// The writer has no `--slots`, so it waits for every slot, including that of `outer`. Since
/// `outer` waits for its nested run, that run has to jump the queue to avoid a deadlock.
#[test]
fn a_nested_waiter_is_woken_even_behind_a_writer() {
    let host = Host::new(LockFiles);
    let [mut other, mut outer, mut nested] =
        ["other", "outer", "nested"].map(|who| host.client(who).slots(2));
    other.acquire();
    outer.acquire();
    let mut writer = host.client("writer");
    writer.queue();

    // The nested run was started by the command of `outer`, so the writer can't go first.
    nested.claim.ancestors = vec![outer.claim.holder.id.clone()];
    nested.queue();

    other.finish(SUCCEEDED);
    writer.queue();

    wait_for_wake(&*nested.store);
    assert_eq!(nested.wait_for_grant().slot, 0);
}

#[test]
#[ignore = "slow"]
fn a_waiter_that_cannot_start_is_not_woken_again_and_again() {
    let host = Host::new(LockFiles);
    // The lock file is free, but the lock is reserved for another pipeline.
    host.tasklock("--name job --step-of 1 --keep 1h true")
        .run()
        .expect_code(0);

    let mut waiters = [host.client("a").slots(1), host.client("b").slots(2)];
    for _ in 0..3 {
        for waiter in &mut waiters {
            assert!(waiter.queue().retry_in >= Duration::from_millis(100));
        }
    }
    for waiter in &waiters {
        assert!(!wakes_within(&*waiter.store, Duration::from_millis(50)));
    }
}

/// A waiter locks the state file only if it has something to change, so that a long queue doesn't
/// slow down other runs. The test keeps that file locked, so any request that needed the lock would
/// fail.
#[test]
fn waiters_keep_waiting_without_locking_the_state_file() {
    let host = Host::new(LockFiles);
    let mut holder = host.client("holder");
    holder.acquire();
    let mut waiters = ["a", "b", "c"].map(|who| host.client(who));
    for waiter in &mut waiters {
        waiter.queue();
    }

    let state = File::open(host.locks.file("job.tasklock")).unwrap();
    state.lock().unwrap();

    for (position, waiter) in (1..).zip(&mut waiters) {
        assert_eq!(waiter.queue().position, Some(position));
    }

    // Not even a waiter that has lost its entry insists on the state file.
    fs::remove_file(host.locks.file("job.tasklock-queue")).unwrap();
    for waiter in &mut waiters {
        assert!(holder.holds(&waiter.queue().held.unwrap()));
    }
}

#[test]
fn an_unresponsive_waiter_keeps_its_position_until_it_is_at_the_front() {
    let host = Host::new(LockFiles);
    let mut holder = host.client("holder");
    holder.acquire();
    let [mut first, mut late, mut last] = ["first", "late", "last"].map(|who| host.client(who));
    for waiter in [&mut first, &mut late, &mut last] {
        waiter.queue();
    }

    // A waiter shows that it is alive by touching its ticket file. Make the second ticket stale.
    let mut tickets = queue_files(&host);
    tickets.retain(|path| path.to_string_lossy().contains(".wait."));
    tickets.sort();
    let late_ticket = File::open(&tickets[1]).unwrap();
    late_ticket.set_modified(SystemTime::UNIX_EPOCH).unwrap();

    first.queue();
    assert_eq!(last.queue().position, Some(3));

    first.release(ReleaseReason::Cancelled);
    assert_eq!(last.queue().position, Some(1));
}

/// Each waiter has a ticket file, but only the first 120 write their details into it.
#[test]
#[ignore = "slow"]
fn a_long_queue_leaves_the_state_file_and_most_tickets_small() {
    let host = Host::new(LockFiles);
    let mut holder = host.client("holder");
    holder.acquire();
    let last_line = || {
        host.locks
            .read("job.tasklock")
            .lines()
            .last()
            .unwrap()
            .len()
    };

    let mut waiters = Vec::new();
    let mut line_lengths = Vec::new();
    // This is 120, unless the machine stalls for so long that the earlier waiters are passed over.
    let mut near_front = 0;
    for number in 0..150 {
        let mut waiter = host.client("waiter");
        waiter.claim.holder.step_of = Some(format!("pipeline {number}"));
        near_front += usize::from(waiter.queue().position.unwrap() <= 120);
        waiters.push(waiter);
        line_lengths.push(last_line());
    }

    assert!(line_lengths[149] < 2 * line_lengths[0], "{line_lengths:?}");
    let files = queue_files(&host);
    let with_content = files
        .iter()
        .filter(|file| file.metadata().unwrap().len() > 0);

    // The file that lists the queue has content too.
    assert_eq!(with_content.count(), near_front + 1);

    // The status counts all waiters and describes 100. On a busy machine, some tickets have gone stale
    // by now, so the waiters repeat their requests.
    wait_until!({
        for waiter in &mut waiters {
            waiter.queue();
        }
        let status = holder.status();
        (status.waiting, status.waiters.len()) == (Some(150), 100)
    });
}

/// The disk has 16 pages, so it would be full if each of the 20 waiters wrote its details to a
/// file.
#[test]
fn waiters_do_not_use_up_a_small_disk() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let _disk = SmallDisk::mount(&host);
    let mut holder = host.client("holder");
    holder.acquire();

    let mut waiters: Vec<Client> = (0..20).map(|_| host.client("waiter")).collect();
    for waiter in &mut waiters {
        waiter.queue();
    }

    // There is still room for another lock, and for a file of a quarter of the disk.
    expect_run_succeeds(&host, "other");
    host.locks.write("room", [0; 16 * 1024]);
}

#[test]
#[ignore = "slow"]
fn a_suspended_writer_is_passed_over_and_gets_its_place_back() {
    let host = Host::new(LockFiles);
    let waiter = |options: &str, name: &str| {
        let run = host.tasklock(&format!("--name job {options}"));
        run.sh(&format!("echo {name} >> log")).start_waiting()
    };

    // With one of two slots held, a reader (--slots 2) can start, but a writer (no --slots) cannot.
    let slot_zero = Job::start(host.tasklock("--name job --slots 2"));
    let slot_one = Job::start(host.tasklock("--name job --slots 2"));
    slot_zero.succeed();
    let writer = waiter("--wait 1h", "writer");
    freeze(writer.pid());

    let reader = waiter("--wait 1h --slots 2", "reader");
    reader.wait().expect_code(0);

    let later = waiter("--wait 1h", "later");
    thaw(writer.pid());
    wait_until!(count_waiters(&host) == 2);
    slot_one.succeed();
    for run in [writer, later] {
        run.wait().expect_code(0);
    }
    assert_eq!(host.work.read("log"), "reader\nwriter\nlater\n");
}

#[test]
fn a_killed_waiter_delays_nobody_and_its_files_are_removed() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let waiter = host.tasklock("--name job --wait 1h true").start_waiting();

    waiter.signal(Signal::SIGKILL);
    waiter.wait();

    // The waiter has left its ticket, its wakeup FIFO and the list of the queue.
    assert_eq!(queue_files(&host).len(), 3);
    assert_eq!(count_waiters(&host), 0);
    holder.succeed();

    expect_run_succeeds(&host, "job");
    assert_eq!(queue_files(&host), [] as [PathBuf; 0]);
}

#[test]
fn waiters_keep_their_order_if_the_files_of_the_queue_are_deleted_or_damaged() {
    let host = Host::new(LockFiles);
    let mut holder = host.client("holder");
    holder.acquire();
    let mut waiters = ["a", "b", "c"].map(|who| host.client(who));
    for waiter in &mut waiters {
        waiter.queue();
    }

    for garbage in [None, Some(vec![0xff; 100]), Some(vec![0; 4096])] {
        for file in queue_files(&host) {
            fs::remove_file(file).unwrap();
        }
        if let Some(garbage) = garbage {
            host.locks.write("job.tasklock-queue", garbage);
        }

        // The waiters come back in reverse order.
        for waiter in waiters.iter_mut().rev() {
            waiter.queue();
        }
        for (position, waiter) in (1..).zip(&mut waiters) {
            assert_eq!(waiter.queue().position, Some(position));
        }
    }
}

/// A waiting step goes to the front of the queue if its pipeline (`--step-of`) has held the lock
/// during its wait. The pause only keeps both waiters from starting, so that the test can see their
/// order.
#[test]
fn the_next_step_of_a_pipeline_returns_to_the_front_after_the_queue_file_is_lost() {
    let host = Host::new(LockFiles);
    let [mut running, mut other, mut next] =
        ["running", "other", "next"].map(|who| host.client(who));
    for step in [&mut running, &mut next] {
        step.claim.holder.step_of = Some("1".to_owned());
    }
    running.acquire();
    other.queue();
    next.queue();

    // The running step crashes, so nothing in the state says any more that its pipeline goes first.
    drop(running);
    fs::remove_file(host.locks.file("job.tasklock-queue")).unwrap();
    host.tasklock("pause job 1h").run().expect_code(0);
    wait_until!(other.queue().held.is_none());

    assert_eq!(next.queue().position, Some(1));
}

#[test]
fn a_hard_link_in_place_of_the_queue_file_or_the_cleanup_marker_is_not_overwritten() {
    let host = Host::new(LockFiles);
    host.locks.write("precious", "content");
    for name in ["job.tasklock-queue", ".tasklock-cleaned"] {
        fs::hard_link(host.locks.file("precious"), host.locks.file(name)).unwrap();
    }

    let holder = Job::start(host.tasklock("--name job"));
    let waiter = host.tasklock("--name job --wait 1h true").start_waiting();
    assert_eq!(count_waiters(&host), 1);
    holder.succeed();
    waiter.wait().expect_code(0);

    assert_eq!(host.locks.read("precious"), "content");
}

/// The last request shows that `first` is still at the front: the free lock is kept for it, so a
/// run without `--wait` is skipped.
#[test]
#[ignore = "slow"]
fn a_waiter_that_leaves_moves_the_others_up() {
    let host = Host::new(LockFiles);
    let mut holder = host.client("holder");
    holder.acquire();
    let [mut first, mut second, mut third] =
        ["first", "second", "third"].map(|who| host.client(who));
    for waiter in [&mut first, &mut second, &mut third] {
        waiter.queue();
    }

    second.release(ReleaseReason::Cancelled);
    holder.finish(SUCCEEDED);

    assert_eq!(third.queue().position, Some(2));
    let skip = Skip::WaiterAhead(first.claim.holder.clone());
    assert_eq!(holder.request(TRY), Acquire::Skipped(skip));
}

/// `--min-hosts 2` is met only if the waiter's host counts too. `forget` refuses a lock that has a
/// waiter, and the pause keeps that waiter from starting once the holder has finished.
#[test]
fn waiters_show_up_in_every_subcommand() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job --holder ann@one"));
    let mut waiter = host
        .tasklock("--name job --holder bob@two --wait 1h true")
        .start_waiting();
    waiter.wait_for_stderr("position 1 in the queue");

    let status = host.tasklock("status job").run();
    status.expect_in_stdout("bob@two");
    let list = host.tasklock("list --json").run();
    list.expect_in_stdout("\"waiting\":1");
    let metrics = host.tasklock("list --format prometheus").run();
    let is_count = |line: &str| line.starts_with("tasklock_waiting{") && line.ends_with(" 1");
    assert!(metrics.stdout.lines().any(is_count), "{metrics}");
    let hosts = host.tasklock("status --min-hosts 2 job").run();
    hosts.expect_code(0);

    host.tasklock("pause job 1h").run().expect_code(0);
    holder.succeed();
    let forget = host.tasklock("forget job").run();
    forget.expect_code(75).expect_in_stderr("bob@two");

    host.tasklock("resume job").run().expect_code(0);
    waiter.wait().expect_code(0);
}

/// `--sequence` is a CI build number. A run with `--replace` reads it from the status, so that an
/// older build doesn't replace a newer build that is waiting.
#[test]
fn the_status_includes_the_sequence_number_of_a_waiter() {
    let host = Host::new(LockFiles);
    let [mut holder, mut waiter] = ["holder", "waiter"].map(|who| host.client(who));
    waiter.claim.sequence = Some(Sequence {
        source: "ci".to_owned(),
        number: 7,
    });
    holder.acquire();
    waiter.queue();

    assert_eq!(holder.status().waiters[0].sequence, waiter.claim.sequence);
}
