//! Scenarios that once broke a rule, as the shrinker printed them.

use super::assert_holds;

#[test]
fn a_run_whose_request_is_repeated_does_not_replace_itself() {
    assert_holds(
        "on redis-with-short-leases
        run a
        lose-reply
        run b --wait --replace=running",
    );
}

#[test]
fn a_reader_without_its_environment_does_not_wait_for_two_ancestors() {
    assert_holds(
        "on redis
        run a
        run b --slots=3 inside=a
        run c --wait --slots=2 inside=b cleared-environment",
    );
}

#[test]
fn a_run_stops_nobody_if_a_higher_sequence_waits_ahead() {
    assert_holds(
        "on lock-files
        run a
        run b --wait --sequence=4
        run c --wait --replace=running --sequence=3",
    );
}

#[test]
fn a_run_stops_nobody_if_that_would_use_up_the_last_attempt() {
    assert_holds(
        "on redis
        run a --once-per
        run b --wait --once-per
        stop
        run c --wait --replace=running --once-per",
    );
}

#[test]
fn a_refused_run_does_not_stop_a_holder_whose_lock_file_was_deleted() {
    assert_holds(
        "on lock-files
        run a --sequence=3
        delete-lock-files &
        run b --sequence=1",
    );
}

#[test]
fn the_first_holder_after_a_crash_keeps_its_lock_when_all_files_are_deleted() {
    assert_holds(
        "on lock-files
        run a
        crash a
        run b
        delete-all-files &
        run d",
    );
}

#[test]
fn a_background_run_outlives_its_script_under_its_own_slot() {
    assert_holds(
        "on lock-files
        run b script
        run g --slots=2 inside=b
        terminate b",
    );
}

#[test]
fn stop_returns_when_the_lease_of_a_killed_nested_run_has_expired() {
    assert_holds(
        "on redis-with-short-leases
        run b
        run d --wait stubborn
        succeed b
        run f --slots=2 inside=d
        stop",
    );
}

#[test]
fn crashes_that_are_found_together_share_a_notification() {
    assert_holds(
        "on lock-files
        run a --slots=3 --notify
        run b --slots=2
        kill b
        crash a
        run last --notify
        succeed last",
    );
}

#[test]
fn sequence_numbers_start_afresh_when_all_files_are_deleted() {
    assert_holds(
        "on lock-files
        run b --sequence=3
        delete-all-files
        run d --wait --replace=running --sequence=2",
    );
}

#[test]
fn waiters_leave_the_lock_to_its_holder_after_a_restart_from_a_snapshot() {
    assert_holds(
        "on redis-with-short-leases
        run a
        run b --wait
        run c --wait
        run d --wait
        restore-snapshot",
    );
}
