//! Scenarios that once broke a rule, as the shrinker printed them.
//!
//! `run a` starts a tasklock process called `a`, whose job runs until a later step finishes it. `step.rs`
//! explains the other words. The rules in `rules/mod.rs` check the results that the comments describe.

use rstest::rstest;

use super::play_and_expect_no_broken_rule;

/// Run `a` holds the lock. A reply from Redis is lost, so `b` repeats its request and finds itself in
/// the queue. `b` must stop `a` and start, without mistaking its own entry for an older waiter to
/// replace.
#[test]
#[ignore = "slow"]
fn a_run_whose_request_is_repeated_does_not_replace_itself() {
    play_and_expect_no_broken_rule(
        "on redis-with-short-leases
        run a
        lose-reply
        run b --wait --replace=running",
    );
}

/// The job of `a` starts `b`, whose job starts `c` without tasklock's environment variables, as sudo
/// would. `a` and `b` hold the only two slots that `c` may use. `c` must still recognize them as its
/// ancestors and exit, because waiting would be a deadlock.
#[test]
#[ignore = "slow"]
fn a_reader_without_its_environment_does_not_wait_for_two_ancestors() {
    play_and_expect_no_broken_rule(
        "on redis
        run a
        run b --slots=3 inside=a
        run c --wait --slots=2 inside=b cleared-environment",
    );
}

/// Run `a` holds the lock. Build 4 (`b`) is next in the queue, and build 3 (`c`) may not run after a
/// higher number. Since `c` has no chance to start, it must leave `a` running and `b` waiting, despite
/// `--replace`.
#[test]
#[ignore = "slow"]
fn a_run_stops_nobody_if_a_higher_sequence_waits_ahead() {
    play_and_expect_no_broken_rule(
        "on lock-files
        run a
        run b --wait --sequence=4
        run c --wait --replace=running --sequence=3",
    );
}

/// `--once-per` allows two attempts. The first (`a`) fails, and `b` starts the second.
/// `c` must replace `b` and start, instead of stopping `b` and then being skipped for lack of attempts.
#[test]
#[ignore = "slow"]
fn a_run_that_replaces_the_last_attempt_of_a_period_gets_to_start() {
    play_and_expect_no_broken_rule(
        "on redis
        run a --once-per
        run b --wait --once-per
        fail a
        run c --wait --replace=running --once-per",
    );
}

/// The lock file of `a` is deleted, and `b` arrives at once (`&`), before `a` can restore it. `b` must
/// be refused because of its lower build number, and `a` must keep running.
#[test]
#[ignore = "slow"]
fn a_refused_run_does_not_stop_a_holder_whose_lock_file_was_deleted() {
    play_and_expect_no_broken_rule(
        "on lock-files
        run a --sequence=3
        delete-lock-files &
        run b --sequence=1",
    );
}

/// Run `b` takes the lock after `a` has crashed. The lock file and the state file are then deleted, and
/// `d` arrives at once (`&`), before `b` can restore them. `d` must be skipped, and `b` must keep
/// running.
#[test]
#[ignore = "slow"]
fn the_first_holder_after_a_crash_keeps_its_lock_when_all_files_are_deleted() {
    play_and_expect_no_broken_rule(
        "on lock-files
        run a
        crash a
        run b
        delete-all-files &
        run d",
    );
}

/// The script `b` takes the lock with `tasklock acquire --while`, starts `g` in the background, and
/// gets SIGTERM. `b` must exit, but `g` holds a slot of its own, so it may keep running.
#[test]
#[ignore = "slow"]
fn a_background_run_outlives_its_script_under_its_own_slot() {
    play_and_expect_no_broken_rule(
        "on lock-files
        run b script
        run g --slots=2 inside=b
        terminate b",
    );
}

/// Run `d` takes over from `b`. Its job ignores SIGTERM (`stubborn`) and starts the nested run `f`.
/// `tasklock stop` therefore leads to SIGKILL, which also kills the helper that would free the slot of
/// `f`. Both jobs must be gone, and `stop` must return once that slot's lease has expired.
#[test]
#[ignore = "slow"]
fn stop_returns_when_the_lease_of_a_killed_nested_run_has_expired() {
    play_and_expect_no_broken_rule(
        "on redis-with-short-leases
        run b
        run d --wait stubborn
        succeed b
        run f --slots=2 inside=d
        stop",
    );
}

/// Two holders die without a result: the tasklock of `b` gets SIGKILL, and `a` loses all its processes,
/// as in a host crash. The run `last` finds both crashes, and must report them. One notification that
/// names either run is enough.
#[test]
#[ignore = "slow"]
fn crashes_that_are_found_together_share_a_notification() {
    play_and_expect_no_broken_rule(
        "on lock-files
        run a --slots=3 --notify
        run b --slots=2
        kill b
        crash a
        run last --notify
        succeed last",
    );
}

/// Build 2 (`d`) normally may neither replace nor follow build 3 (`b`). Deleting the lock's files loses
/// the recorded number, so `d` is allowed to stop `b` and start. The two jobs still mustn't overlap.
#[test]
#[ignore = "slow"]
fn sequence_numbers_start_afresh_when_all_files_are_deleted() {
    play_and_expect_no_broken_rule(
        "on lock-files
        run b --sequence=3
        delete-all-files
        run d --wait --replace=running --sequence=2",
    );
}

/// Redis restarts from an old snapshot, in which the lease of `a` has expired although its job is still
/// running. The three waiters must keep waiting, so that `a` can take its lock back and no jobs
/// overlap.
#[test]
#[ignore = "slow"]
fn waiters_leave_the_lock_to_its_holder_after_a_restart_from_a_snapshot() {
    play_and_expect_no_broken_rule(
        "on redis-with-short-leases
        run a
        run b --wait
        run c --wait
        run d --wait
        restore-snapshot",
    );
}

/// Redis restarts empty. The holder `a` takes its slot back before the waiter `c` reconnects, and `b`
/// comes last. `c` must leave the second slot to `b`.
#[test]
#[ignore = "slow"]
fn a_waiter_leaves_a_slot_to_a_holder_that_is_slow_to_reconnect() {
    play_and_expect_no_broken_rule(
        "on redis
        run a --slots=2
        run b --slots=2
        run c --wait --slots=2
        lose-data b",
    );
}

#[test]
#[ignore = "slow"]
fn a_data_loss_with_a_slow_holder_may_erase_a_pause() {
    play_and_expect_no_broken_rule("on redis; run a; pause; lose-data a");
}

/// The job of `a` ignores SIGTERM and only then starts `b`, so `b` gets no signal and can succeed.
#[test]
#[ignore = "slow"]
fn a_run_that_is_started_after_an_ignored_signal_is_not_cancelled() {
    play_and_expect_no_broken_rule(
        "on redis
        run a stubborn
        terminate a
        run b --slots=3 inside=a",
    );
}

/// In the snapshot, the leases of both `a` and `b` have expired. `c` has seen only one of these holders,
/// but must take neither slot.
#[test]
#[ignore = "slow"]
fn a_waiter_leaves_a_semaphore_to_its_holders_after_a_restart_from_a_snapshot() {
    play_and_expect_no_broken_rule(
        "on redis-with-short-leases
        run a --slots=2
        run b --slots=2
        run c --wait --slots=2
        restore-snapshot",
    );
}

/// `a` takes its slot back after the data loss, which starts the recovery pause. `b` arrives during that
/// pause (`&`), and must get the other slot afterwards instead of being skipped.
#[test]
#[ignore = "slow"]
fn a_recovery_pause_does_not_skip_a_run_that_has_a_free_slot() {
    play_and_expect_no_broken_rule(
        "on redis
        run a --slots=2
        lose-data a &
        run b --slots=2",
    );
}

#[test]
#[ignore = "slow"]
fn a_recovery_pause_is_not_the_users_pause_that_was_lost() {
    play_and_expect_no_broken_rule("on redis; pause; run c --wait; lose-data; run d");
}

#[test]
#[ignore = "slow"]
fn a_run_that_arrives_after_a_flush_waits_for_the_holder() {
    play_and_expect_no_broken_rule("on redis; run a; flush &; run b --wait");
}

#[test]
#[ignore = "slow"]
fn a_minimum_hold_keeps_other_runs_out_after_a_waiting_step_has_crashed() {
    play_and_expect_no_broken_rule(
        "on redis-with-short-leases; run a --min-hold --step-of=P --keep=0; \
         run b --wait --step-of=P; crash b; succeed a; run c",
    );
}

/// `b` must report that `a` has used its key, and `d` is overtaken although no other run had the lock.
#[test]
#[ignore = "slow"]
fn the_rules_cover_a_shared_key_and_a_stopped_pipeline() {
    play_and_expect_no_broken_rule(
        "on redis
        run a --step-of=p --once-key=x
        succeed a
        run b --step-of=p --once-key=x --keep=0 --notify
        run c --step-of=q
        succeed c
        stop
        run d --step-of=q",
    );
}

#[test]
#[ignore = "slow"]
fn a_nested_run_finishes_normally_if_the_outer_job_survives_sigterm() {
    play_and_expect_no_broken_rule(
        "on redis; run a stubborn; run b --slots=2 inside=a; terminate a",
    );
}

/// `e` arrives while the record of its parent `b` is missing, and has no `TASKLOCK_CHAIN` that names `b`.
/// It must recognize `b` once that record is back. Otherwise it waits behind `c`, which waits for `b`.
#[rstest]
#[case::below_a_run("", "delete-all-files")]
#[case::below_a_script("script", "delete-state-file")]
#[ignore = "slow"]
fn a_nested_run_finds_a_parent_whose_record_was_lost(
    #[case] parent_options: &str,
    #[case] loss: &str,
) {
    play_and_expect_no_broken_rule(&format!(
        "on lock-files
        run a --slots=2
        run b --slots=2 {parent_options}
        run c --wait
        {loss} &
        run e --wait --slots=3 inside=b cleared-environment"
    ));
}
