//! `--slots`: several runs that hold the lock at a time.

use std::time::Duration;

use tasklock::model::{Acquire, Fence, Skip};
use tasklock::store::Location;

use super::pausing::{at_store, tasklock, waiting};
use crate::support::store::{Client, FAILED, SUCCEEDED, TRY};
use crate::support::{Cmd, Job, Scratch, TASKLOCK, wait_until};

promises_of_every_store! {
    the_lowest_free_slot_is_taken
    each_slot_is_refreshed_and_released_by_itself
    fences_grow_in_each_slot
    a_run_uses_only_the_slots_below_its_own_number
    a_run_without_slots_holds_the_lock_alone
    a_run_without_slots_waits_for_slots_that_the_last_run_could_not_use
    a_writer_does_not_starve
    stop_stops_one_slot_or_says_that_it_stops_all
    a_nested_reader_goes_before_a_waiting_writer_however_it_is_nested
    the_lock_is_not_free_after_a_run_that_was_nested_in_a_writer
    a_run_that_is_nested_in_a_reader_sees_that_it_would_wait_forever
    waiters_share_the_slots_that_become_free
    the_slot_of_a_crashed_holder_is_taken_again
    a_skip_is_recorded_at_the_run_that_caused_it
    a_repeated_request_just_after_runs_in_several_slots_is_granted_again
}

fn one_of(slots: u32, at: &Location, who: &str) -> Client {
    let mut run = Client::new(at, who);
    run.claim.slots = slots;
    run
}

fn the_lowest_free_slot_is_taken(at: &Location) {
    let mut runs = ["a", "b", "c"].map(|who| one_of(3, at, who));
    assert_eq!(runs.each_mut().map(|run| run.acquire().slot), [0, 1, 2]);
    let held = one_of(3, at, "late").expect_skipped();
    assert!(runs.iter().any(|run| run.holds(&held)));
    for slot in [2, 0] {
        runs[slot].finish(FAILED);
    }
    let mut next = ["d", "e"].map(|who| one_of(3, at, who));
    assert_eq!(next.each_mut().map(|run| run.acquire().slot), [0, 2]);
    one_of(3, at, "late").expect_skipped();
}

fn each_slot_is_refreshed_and_released_by_itself(at: &Location) {
    let mut runs = ["a", "b"].map(|who| one_of(2, at, who));
    let grants = runs.each_mut().map(Client::acquire);
    runs.iter_mut().for_each(Client::renew);
    let status = runs[0].status();
    assert_eq!((status.limit, status.is_free()), (2, false));
    for (held, (run, grant)) in status.held().zip(runs.iter().zip(&grants)) {
        assert!(run.holds(held));
        assert_eq!((held.slot, held.fence), (grant.slot, grant.fence));
    }
    let [low, high] = &mut runs;
    low.finish(FAILED);
    // The lower slot is free now, and still this run has the higher one.
    assert_eq!(high.acquire(), grants[1]);
    high.renew();
    let status = low.status();
    assert!(status.is_free());
    assert_eq!(status.held().map(|held| held.slot).collect::<Vec<_>>(), [1]);
    high.finish(FAILED);
}

fn a_skip_is_recorded_at_the_run_that_caused_it(at: &Location) {
    let [mut low, mut high] = ["a", "b"].map(|who| one_of(2, at, who));
    low.acquire();
    high.acquire();
    low.finish(FAILED);
    Client::new(at, "alone").expect_skipped();
    high.finish(FAILED);
    let blocked: Vec<_> = high
        .history()
        .iter()
        .map(|run| (run.slot, run.blocked))
        .collect();
    assert_eq!(blocked, [(0, 0), (1, 1)]);
}

fn fences_grow_in_each_slot(at: &Location) {
    let mut last = [Fence(0); 2];
    for _ in 0..10 {
        let mut runs = ["a", "b"].map(|who| one_of(2, at, who));
        let fences = runs.each_mut().map(|run| run.acquire().fence);
        assert!(fences[0] > last[0] && fences[1] > last[1]);
        last = fences;
        runs.iter_mut().for_each(|run| run.finish(FAILED));
    }
}

fn a_run_uses_only_the_slots_below_its_own_number(at: &Location) {
    let mut runs = [2, 3, 4].map(|slots| one_of(slots, at, "a"));
    assert_eq!(runs.each_mut().map(|run| run.acquire().slot), [0, 1, 2]);
    runs[2].finish(FAILED);
    one_of(2, at, "c").expect_skipped();
    one_of(3, at, "d").acquire();
}

fn a_run_without_slots_holds_the_lock_alone(at: &Location) {
    let alone = |who| one_of(1, at, who);
    let mut writer = alone("writer");
    writer.acquire();
    assert!(writer.holds(&one_of(3, at, "reader").expect_skipped()));
    let mut nested = one_of(3, at, "nested");
    nested.claim.ancestors = vec![writer.claim.holder.id.clone()];
    assert_eq!(nested.acquire().slot, 1);
    one_of(3, at, "reader").expect_skipped();
    nested.finish(SUCCEEDED);
    writer.finish(SUCCEEDED);

    let mut readers = ["a", "b", "c"].map(|who| one_of(3, at, who));
    readers.iter_mut().for_each(|run| _ = run.acquire());
    for reader in &mut readers {
        alone("writer").expect_skipped();
        reader.finish(SUCCEEDED);
    }
    alone("writer").acquire();
}

fn a_writer_does_not_starve(at: &Location) {
    let mut readers = ["a", "b"].map(|who| one_of(3, at, who));
    readers.iter_mut().for_each(|run| _ = run.acquire());
    let mut writer = one_of(1, at, "writer");
    writer.queue();
    readers[0].finish(SUCCEEDED);
    wait_until!({
        writer.queue();
        let reply = one_of(3, at, "late").request(TRY);
        matches!(reply, Acquire::Skipped(Skip::WaiterAhead(next)) if next == writer.claim.holder)
    });
    readers[1].finish(SUCCEEDED);
    writer.wait_for_grant();
}

fn a_run_that_is_nested_in_a_reader_sees_that_it_would_wait_forever(at: &Location) {
    let mut readers = ["a", "b"].map(|who| one_of(3, at, who));
    readers.iter_mut().for_each(|run| _ = run.acquire());
    let mut nested = one_of(1, at, "nested");
    nested.claim.ancestors = vec![readers[1].claim.holder.id.clone()];
    assert!(readers[1].holds(&nested.expect_skipped()));
}

fn waiters_share_the_slots_that_become_free(at: &Location) {
    let mut holders = ["a", "b"].map(|who| one_of(2, at, who));
    for holder in &mut holders {
        holder.acquire();
    }
    let mut waiters = ["c", "d"].map(|who| one_of(2, at, who));
    for waiter in &mut waiters {
        waiter.queue();
    }
    holders.iter_mut().for_each(|run| run.finish(FAILED));
    let mut slots = waiters.each_mut().map(|run| run.wait_for_grant().slot);
    slots.sort_unstable();
    assert_eq!(slots, [0, 1]);
}

fn the_slot_of_a_crashed_holder_is_taken_again(at: &Location) {
    let mut runs = ["a", "b"].map(|who| one_of(2, at, who));
    runs[1].claim.ttl = Some(Duration::from_millis(40));
    let [_low, crashed] = runs.each_mut().map(Client::acquire);
    let [_low_holder, holder] = runs;
    drop(holder);
    match one_of(2, at, "c").wait() {
        Acquire::Granted(grant) => {
            assert!(grant.slot == 1 && grant.fence > crashed.fence);
        }
        other => panic!("{other:?}"),
    }
}

fn a_repeated_request_just_after_runs_in_several_slots_is_granted_again(at: &Location) {
    let mut runs = ["a", "b"].map(|who| one_of(2, at, who));
    runs.iter_mut().for_each(|run| drop(run.acquire()));
    runs.iter_mut().for_each(|run| run.finish(SUCCEEDED));
    let mut next = Client::new(at, "c");
    assert_eq!(next.acquire(), next.acquire());
}

fn a_run_without_slots_waits_for_slots_that_the_last_run_could_not_use(at: &Location) {
    let mut runs = [2, 3, 3].map(|slots| one_of(slots, at, "a"));
    assert_eq!(runs.each_mut().map(|run| run.acquire().slot), [0, 1, 2]);
    runs[0].finish(FAILED);
    let mut last = one_of(2, at, "b");
    assert_eq!(last.acquire().slot, 0);
    last.finish(FAILED);
    runs[1].finish(FAILED);
    let held = Client::new(at, "c").expect_skipped();
    assert!(runs[2].holds(&held));
}

fn a_nested_reader_goes_before_a_waiting_writer_however_it_is_nested(at: &Location) {
    let reader = "\"$0\" --name job --slots 9";
    let prelude = "echo started; read _ <\"$1\"";

    for wait in ["", "--wait 1m"] {
        let inner = format!("{reader} {wait} -- echo ran");
        for script in [
            format!("{reader} -- sh -c '{prelude}; {inner}' \"$0\" \"$1\""),
            // sudo(8) removes TASKLOCK_CHAIN in the same way.
            format!("{reader} -- sh -c '{prelude}; unset TASKLOCK_CHAIN; {inner}' \"$0\" \"$1\""),
            format!("\"$0\" acquire job --slots 9 --while $$; {prelude}; {inner}; exit $?"),
        ] {
            let files = Scratch::new();
            let mut gate = files.gate("gate");
            let outer = Cmd::new("/bin/sh").args(["-c", &script, TASKLOCK]);
            let outer = at_store(outer.arg(gate.path()), at).start();
            wait_until!(outer.stdout() == "started\n");
            let writer = waiting(at, "--name job --wait 1h -- true");

            gate.open();

            let outer = outer.wait();
            outer.expect_code(0).expect_exact_stdout("started\nran\n");
            writer.wait().expect_code(0);
        }
    }
}

fn the_lock_is_not_free_after_a_run_that_was_nested_in_a_writer(at: &Location) {
    let script = "\"$0\" --name job --slots 2 -- true; \"$0\" status job";

    let run = tasklock(at, "--name job").sh(script).arg(TASKLOCK).run();

    run.expect_code(75);
    assert!(run.stdout.starts_with("job: held by "), "{run}");
}

fn stop_stops_one_slot_or_says_that_it_stops_all(at: &Location) {
    let [first, second, third] = [(); 3].map(|()| Job::start(tasklock(at, "--name job --slots 3")));
    let status = tasklock(at, "status job").run();
    status.expect_in_stdout("\n  slot 1: held by ");

    let one = tasklock(at, "stop job --slot 1").run();
    second.wait().expect_code(79);
    one.expect_exact_stdout("job: slot 1 was released; 2 of 3 slots are held\n");
    let again = tasklock(at, "stop job --slot 1").run();
    again.expect_exact_stdout("job: slot 1 is not held; 2 of 3 slots are held\n");
    tasklock(at, "stop job --slot 1000").run().expect_code(64);

    let all = tasklock(at, "stop job").run();
    all.expect_in_stderr("stopping all 2 holders of \"job\" (--slot N stops only one)");
    for job in [first, third] {
        job.wait().expect_code(79);
    }
}
