//! `--slots` makes a lock a semaphore. A "reader" is a run with slots, and a "writer" is a run without.

use rstest::rstest;
use tasklock::model::{Acquire, Fence, Skip};

use super::SHORT_TTL;
use crate::support::store::{FAILED, SUCCEEDED, TRY};
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

#[rstest]
fn the_lowest_free_slot_is_taken(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut runs = ["a", "b", "c"].map(|who| host.client(who).slots(3));

    assert_eq!(runs.each_mut().map(|run| run.acquire().slot), [0, 1, 2]);
    let slot = host.client("late").slots(3).expect_skipped();
    assert!(runs.iter().any(|run| run.holds(&slot)));

    runs[2].finish(FAILED);
    runs[0].finish(FAILED);

    let mut next = ["d", "e"].map(|who| host.client(who).slots(3));
    assert_eq!(next.each_mut().map(|run| run.acquire().slot), [0, 2]);
    host.client("late").slots(3).expect_skipped();
}

#[rstest]
fn each_slot_is_renewed_and_released_independently(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut first = host.client("first").slots(2);
    let mut second = host.client("second").slots(2);
    let grants = [first.acquire(), second.acquire()];

    first.renew();
    second.renew();

    let status = first.status();
    assert_eq!(status.limit, 2);
    assert!(!status.is_free());
    let held: Vec<_> = status.held().collect();
    assert!(first.holds(held[0]) && second.holds(held[1]));
    for (slot, grant) in held.iter().zip(&grants) {
        assert_eq!((slot.slot, slot.fence), (grant.slot, grant.fence));
    }

    first.finish(FAILED);

    // A repeated request keeps its slot, although a lower slot is free now.
    assert_eq!(second.acquire(), grants[1]);
    second.renew();

    // A lock counts as free if any of its slots is.
    let status = first.status();
    assert!(status.is_free());
    assert_eq!(status.held().map(|held| held.slot).collect::<Vec<_>>(), [1]);
    second.finish(FAILED);
}

/// The writer has no `--slots`, so it needs every slot to be free. In the history, `blocked` counts the
/// runs that were skipped because of a holder.
#[rstest]
fn a_skip_is_recorded_at_the_run_that_caused_it(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut in_slot_0 = host.client("a").slots(2).holding();
    let mut in_slot_1 = host.client("b").slots(2).holding();

    in_slot_0.finish(FAILED);
    host.client("writer").expect_skipped();
    in_slot_1.finish(FAILED);

    let history = in_slot_1.history();
    let skips_by_slot: Vec<_> = history.iter().map(|run| (run.slot, run.blocked)).collect();
    assert_eq!(skips_by_slot, [(0, 0), (1, 1)]);
}

#[rstest]
fn fences_grow_in_each_slot(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut previous = [Fence(0); 2];

    for _ in 0..10 {
        let mut runs = ["a", "b"].map(|who| host.client(who).slots(2));
        let fences = runs.each_mut().map(|run| run.acquire().fence);
        assert!(fences[0] > previous[0] && fences[1] > previous[1]);

        previous = fences;
        for run in &mut runs {
            run.finish(FAILED);
        }
    }
}

/// A run with `--slots N` may take slots 0 to N-1, whatever limit the other runs have.
#[rstest]
fn a_run_uses_only_the_slots_below_its_own_limit(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut runs = [2, 3, 4].map(|limit| host.client("a").slots(limit));
    assert_eq!(runs.each_mut().map(|run| run.acquire().slot), [0, 1, 2]);

    runs[2].finish(FAILED);

    host.client("b").slots(2).expect_skipped();
    host.client("c").slots(3).acquire();
}

#[rstest]
fn a_run_without_slots_excludes_all_runs_except_those_nested_in_it(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let reader = |who| host.client(who).slots(3);

    let mut writer = host.client("writer").holding();
    assert!(writer.holds(&reader("outsider").expect_skipped()));

    let mut nested = reader("nested").nested_in(&writer);
    assert_eq!(nested.acquire().slot, 1);
    reader("outsider").expect_skipped();
    nested.finish(SUCCEEDED);
    writer.finish(SUCCEEDED);

    // Conversely, a writer is skipped until the last reader has finished.
    for mut holder in ["a", "b", "c"].map(|who| reader(who).holding()) {
        host.client("writer").expect_skipped();
        holder.finish(SUCCEEDED);
    }
    host.client("writer").acquire();
}

/// A writer (a run without `--slots`) needs every slot to be free. It could wait forever if new readers
/// (runs with `--slots`) kept taking the free slots.
#[rstest]
fn a_waiting_writer_keeps_new_readers_out(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut readers = ["a", "b"].map(|who| host.client(who).slots(3).holding());
    let mut writer = host.client("writer").waiting();

    readers[0].finish(SUCCEEDED);
    let writer_ahead = Acquire::Skipped(Skip::WaiterAhead(writer.claim.holder.clone()));
    wait_until!({
        writer.expect_still_waiting();
        host.client("late").slots(3).request(TRY) == writer_ahead
    });

    readers[1].finish(SUCCEEDED);
    writer.wait_for_grant();
}

/// A writer (a run without `--slots`) needs every slot to be free, so it can never start inside the
/// command of a reader, which holds a slot.
#[rstest]
fn a_writer_nested_in_a_reader_is_told_that_its_parent_holds_the_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let _other = host.client("other").slots(3).holding();
    let parent = host.client("parent").slots(3).holding();

    let slot = host.client("writer").nested_in(&parent).expect_skipped();

    // If the store named the other reader, the writer wouldn't notice the deadlock.
    assert!(parent.holds(&slot));
}

#[rstest]
fn waiters_share_the_slots_that_become_free(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holders = ["a", "b"].map(|who| host.client(who).slots(2).holding());
    let mut waiters = ["c", "d"].map(|who| host.client(who).slots(2).waiting());

    for holder in &mut holders {
        holder.finish(FAILED);
    }

    let mut slots = waiters.each_mut().map(|run| run.wait_for_grant().slot);
    slots.sort_unstable();
    assert_eq!(slots, [0, 1]);
}

#[rstest]
fn the_slot_of_a_crashed_holder_is_granted_again_with_a_larger_fence(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let _in_slot_0 = host.client("other").slots(2).holding();
    let mut crashing = host.client("crashing").slots(2).ttl(SHORT_TTL);
    let old_fence = crashing.acquire().fence;

    crashing.crash();

    let grant = host.client("next").slots(2).wait_for_grant();
    assert_eq!(grant.slot, 1);
    assert!(grant.fence > old_fence);
}

/// A writer (a run without `--slots`) needs every slot to be free. When it repeats its request, as
/// after a lost reply, the records of the released slots mustn't keep it out.
#[rstest]
fn a_writer_can_repeat_its_request_right_after_readers_have_finished(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut readers = ["a", "b"].map(|who| host.client(who).slots(2).holding());
    for reader in &mut readers {
        reader.finish(SUCCEEDED);
    }

    let mut writer = host.client("writer");
    let grant = writer.acquire();

    assert_eq!(writer.acquire(), grant);
}

/// A writer (a run without `--slots`) needs every slot to be free, even if the readers disagree about
/// how many slots there are.
#[rstest]
fn a_writer_is_kept_out_by_a_slot_beyond_the_limit_of_the_latest_run(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut readers = [2, 3, 3].map(|limit| host.client("reader").slots(limit));
    assert_eq!(readers.each_mut().map(|run| run.acquire().slot), [0, 1, 2]);

    // The latest run knows only slots 0 and 1, and both become free.
    readers[0].finish(FAILED);
    assert_eq!(host.client("latest").slots(2).run_job(FAILED).slot, 0);
    readers[1].finish(FAILED);

    let slot = host.client("writer").expect_skipped();
    assert!(readers[2].holds(&slot));
}

/// The writer has no `--slots`, so it waits for the outer reader's slot. If the nested reader queued
/// behind the writer, all three would deadlock. A nested run normally learns of its parent from
/// `TASKLOCK_CHAIN`, which sudo removes.
#[rstest]
#[case::in_a_run("tasklock --name job --slots 9 -- sh inner.sh")]
#[case::as_under_sudo("tasklock --name job --slots 9 -- env -u TASKLOCK_CHAIN sh inner.sh")]
#[case::after_acquire("tasklock acquire job --slots 9 --while $$; . ./inner.sh")]
fn a_nested_reader_goes_before_a_waiting_writer(
    #[case] outer_script: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut gate = host.work.gate("gate");

    for wait in ["", "--wait 1m"] {
        // The final `exit` keeps the shell from replacing itself with the nested reader.
        let nested_reader = format!("tasklock --name job --slots 9 {wait} -- echo ran");
        let inner_script = format!("echo started; read _ <gate; {nested_reader}; exit $?");
        host.work.write("inner.sh", inner_script);
        let mut outer = host.shell(outer_script).start();
        outer.wait_for_stdout("started\n");
        let writer = host
            .tasklock("--name job --wait 1h -- true")
            .start_waiting();

        gate.open();

        let outer = outer.wait();
        outer.expect_code(0).expect_exact_stdout("started\nran\n");
        writer.wait().expect_code(0);
    }
}

/// A writer (a run without `--slots`) holds the whole lock, but its own command may start a reader (a
/// run with `--slots`). The exit code comes from `tasklock status`, which exits with 75 for a held
/// lock.
#[rstest]
fn a_writer_still_holds_the_lock_after_its_nested_reader_has_finished(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    let writer = host
        .tasklock("--name job")
        .sh("tasklock --name job --slots 2 -- true && tasklock status job")
        .run();

    writer.expect_code(75);
    assert!(writer.stdout.starts_with("job: held by "), "{writer}");
}

#[rstest]
fn stop_stops_one_slot_or_says_that_it_stops_all(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let in_slot_0 = Job::start(host.tasklock("--name job --slots 3"));
    let in_slot_1 = Job::start(host.tasklock("--name job --slots 3"));
    let in_slot_2 = Job::start(host.tasklock("--name job --slots 3"));
    host.tasklock("status job")
        .run()
        .expect_in_stdout("\n  slot 1: held by ");

    let stop_one = host.tasklock("stop job --slot 1").run();
    in_slot_1.wait().expect_code(79);
    stop_one.expect_exact_stdout("job: slot 1 was released; 2 of 3 slots are held\n");

    let stop_again = host.tasklock("stop job --slot 1").run();
    stop_again.expect_exact_stdout("job: slot 1 is not held; 2 of 3 slots are held\n");
    host.tasklock("stop job --slot 1000").run().expect_code(64);

    let stop_all = host.tasklock("stop job").run();
    stop_all.expect_in_stderr("stopping all 2 holders of \"job\" (--slot N stops only one)");
    in_slot_0.wait().expect_code(79);
    in_slot_2.wait().expect_code(79);
}
