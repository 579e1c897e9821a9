//! Tests for when and how the command is stopped.

use super::*;

#[test]
fn without_the_store_the_command_is_stopped_and_killed_before_its_lease_ends() {
    let mut run = Run::running(plan());
    let signals = run.signals_until(DEADLINE_MS);
    assert_eq!(signals[..2], [(STOP_MS, TERM), (KILL_MS, KILL)]);
    // SIGKILL is repeated, to catch processes that were forked in the meantime.
    assert!(signals[2..].iter().all(|(_, action)| *action == KILL) && signals.len() > 10);
    assert_eq!(run.exit(KILLED), [Action::Release(lost(DEADLINE_MS))]);
    let outcome = Outcome::Ran(RunOutcome::Lost);
    assert_eq!(run.released(Ok(Release::Released)), [finish(outcome)]);
}

#[test]
fn a_refresh_that_succeeds_after_errors_gives_the_lease_its_whole_length() {
    let mut run = Run::running(plan());
    assert_eq!(run.signals_until(STOP_MS - 1), []);
    run.now = STOP_MS - 1;
    run.sent_at = 40_000;
    assert_eq!(run.refreshed(Ok(Refresh::Retaken)), []);
    let signals = run.signals_until(40_000 + KILL_MS);
    assert_eq!(
        signals,
        [(40_000 + STOP_MS, TERM), (40_000 + KILL_MS, KILL)]
    );
}

#[test]
fn a_lost_lock_stops_the_command_at_once_and_is_not_released() {
    for loss in [Loss::TakenOver(held_by("a")), Loss::Freed, Loss::Expired] {
        let mut run = Run::running(plan());
        run.now = 1000;
        run.event(Event::Timer);
        assert_eq!(run.refreshed(Ok(Refresh::Lost(loss))), [TERM]);
        assert_eq!(run.signals_until(3000), [(3000, KILL)]);
        assert_eq!(run.exit(KILLED), [finish(Outcome::Ran(RunOutcome::Lost))]);
    }
}

#[test]
fn a_loss_during_a_stop_brings_kill_forward_and_repeats_no_signal() {
    let stopping = || {
        let mut run = Run::running(limited(Some(seconds(30))));
        run.now = 30_000;
        assert_eq!(run.event(Event::Timer), [Action::Refresh, TERM]);
        run
    };
    let lost = || Ok(Refresh::Lost(Loss::Freed));
    let mut run = stopping();
    assert_eq!(run.refreshed(lost()), []);
    assert_eq!(run.signals_until(32_000), [(32_000, KILL)]);

    let mut run = stopping();
    assert_eq!(run.signals_until(40_000), [(40_000, KILL)]);
    assert_eq!(run.refreshed(lost()), []);
}

#[test]
fn a_stop_request_leaves_the_command_its_time_and_the_lock_is_released() {
    let mut run = Run::running(plan());
    run.now = 1000;
    run.event(Event::Timer);
    let request = Refresh::StopRequested(Holder::user("root@adm".to_owned()));
    assert_eq!(run.refreshed(Ok(request)), [TERM]);
    assert_eq!(run.signals_until(11_000), [(11_000, KILL)]);

    let mut stopped = lost(11_000);
    if let ReleaseReason::Ran(result) = &mut stopped {
        result.is_neutral = true;
    }
    assert_eq!(run.exit(KILLED), [Action::Release(stopped)]);
}

#[test]
fn a_run_that_is_woken_refreshes_at_once() {
    let mut run = Run::running(plan());
    run.now = 500;
    assert!(run.supervisor.is_listening());
    assert_eq!(run.event(Event::Wake), [Action::Refresh]);
    assert_eq!(run.event(Event::Wake), [], "a refresh is under way");
    assert_eq!(run.refreshed(Ok(Refresh::Lost(Loss::Freed))), [TERM]);
    assert!(!run.supervisor.is_listening());
}

#[test]
fn sigurg_makes_a_run_check_its_lock_file_at_once() {
    let mut run = Run::running(lock_file());
    run.now = 500;
    assert!(!run.signal(Signal::USR1).contains(&Action::Refresh));
    assert!(run.signal(Signal::URG).contains(&Action::Refresh));
}

#[test]
fn the_lock_is_kept_until_the_descendants_of_a_stopped_command_are_gone() {
    let mut run = Run::running(limited(Some(seconds(30))));
    run.now = 30_000;
    assert_eq!(run.event(Event::Timer), [Action::Refresh, TERM]);
    assert_eq!(run.refreshed(Ok(Refresh::Held)), []);
    assert_eq!(run.event(ended(EXITED)), []);
    assert_eq!(run.signals_until(40_000), [(40_000, KILL)]);
    let end = ran(RunOutcome::Timeout, 40_000);
    assert_eq!(
        run.event(Event::Job(JobEvent::TreeGone)),
        [Action::Release(end)]
    );
    let outcome = Outcome::Ran(RunOutcome::Timeout);
    assert_eq!(run.released(Ok(Release::Released)), [finish(outcome)]);
}

#[test]
fn the_lock_is_kept_for_a_while_if_the_exit_code_says_cancelled() {
    let left = |status| leaves(status, false);
    let status = RunOutcome::Exit(143);
    let lingering = |max_runtime| {
        let mut run = Run::running(limited(max_runtime));
        run.now = 1000;
        assert_eq!(run.event(left(status)), [Action::Refresh]);
        assert_eq!(run.refreshed(Ok(Refresh::Held)), []);
        run.now = 5000;
        assert_eq!(run.event(left(status)), []);
        run
    };
    // The leftover process isn't stopped, and the lock is refreshed until it is released.
    let mut run = lingering(Some(seconds(7)));
    let actions = run.pass_without_store(11_000);
    assert_eq!(actions[0], (11_000, Action::Release(ran(status, 11_000))));

    let mut run = lingering(None);
    assert_eq!(run.signal(Signal::HUP), []);
    assert_eq!(
        run.signal(Signal::TERM),
        [Action::Release(ran(status, 5000))]
    );

    let mut run = lingering(None);
    let request = Refresh::StopRequested(Holder::user("root@adm".to_owned()));
    assert_eq!(
        run.refreshed(Ok(request)),
        [Action::Release(ran(status, 5000))]
    );

    let mut run = lingering(None);
    let lost = finish(Outcome::Ran(RunOutcome::Lost));
    assert_eq!(run.refreshed(Ok(Refresh::Lost(Loss::Freed))), [lost]);

    let mut run = lingering(None);
    assert_eq!(run.exit(status), [Action::Release(ran(status, 5000))]);
}

#[test]
fn on_lost_continue_leaves_the_command_alone() {
    let continuing = || {
        Run::running(Plan {
            command: CommandPolicy {
                on_lost: OnLost::Continue,
                ..CommandPolicy::default()
            },
            ..plan()
        })
    };
    let outcome = finish(Outcome::Ran(RunOutcome::Lost));
    let mut taken = continuing();
    assert_eq!(taken.refreshed(Ok(Refresh::Lost(Loss::Freed))), []);
    assert_eq!(taken.pass_without_store(600_000), []);
    assert_eq!(taken.exit(EXITED), slice::from_ref(&outcome));

    let mut cut_off = continuing();
    assert_eq!(cut_off.signals_until(600_000), []);
    assert_eq!(cut_off.exit(EXITED), [Action::Release(lost(600_000))]);
    assert_eq!(
        cut_off.released(Ok(Release::Lost(Loss::Expired))),
        [outcome]
    );
}

#[test]
fn a_run_that_slept_less_than_its_lease_may_refresh_it() {
    for (reply, signals) in [(Ok(Refresh::Held), &[][..]), (Err(unavailable()), &[TERM])] {
        let mut run = Run::running(plan());
        run.now = STOP_MS + 5000;
        assert_eq!(run.event(Event::Timer), [Action::Refresh]);
        run.now += 100;
        assert_eq!(run.refreshed(reply), signals);
    }
    let mut run = Run::running(plan());
    run.now = KILL_MS - 2000;
    assert_eq!(run.event(Event::Timer), [Action::Refresh]);
    run.now = KILL_MS - 1000;
    assert_eq!(run.event(Event::Timer), [TERM], "no reply");
}

#[test]
fn a_run_that_slept_through_its_lease_kills_the_command_when_it_wakes() {
    let mut run = Run::running(plan());
    run.now = DEADLINE_MS;
    assert_eq!(run.event(Event::Timer)[..1], [KILL]);
    // The lock counts as lost even if the command exited while tasklock was asleep.
    let mut run = Run::running(plan());
    run.now = DEADLINE_MS;
    assert_eq!(run.exit(EXITED), [Action::Release(lost(DEADLINE_MS))]);
}

#[test]
fn a_process_that_survives_kill_keeps_the_lock_as_long_as_possible() {
    let mut run = Run::running(plan());
    run.refreshed(Ok(Refresh::Lost(Loss::Freed)));
    let actions = run.pass_without_store(60_000);
    assert_eq!(
        actions.last(),
        Some(&(4900, finish(Outcome::Ran(RunOutcome::Lost))))
    );

    let mut run = Run::running(limited(Some(seconds(1))));
    let mut refreshed_at = 0;
    for now in (1000..600_000).step_by(1000) {
        run.now = now;
        let mut actions = run.event(Event::Timer);
        if actions.contains(&Action::Refresh) {
            refreshed_at = now;
            actions.extend(run.refreshed(Ok(Refresh::Held)));
        }

        assert!(
            now - refreshed_at <= 10_000,
            "no renewal since {refreshed_at}"
        );
        let is_expected = |action| [Action::Refresh, TERM, KILL].contains(action);
        assert!(actions.iter().all(is_expected), "{actions:?} at {now}");
    }
    assert_eq!(
        run.exit(KILLED),
        [Action::Release(ran(RunOutcome::Timeout, 599_000))]
    );
}

#[test]
fn a_lock_file_is_checked_every_second_and_never_expires() {
    let mut run = Run::running(lock_file());
    for second in 1..600 {
        run.now = second * 1000;
        assert_eq!(run.event(Event::Timer), [Action::Refresh]);
        assert_eq!(run.refreshed(Ok(Refresh::Held)), []);
    }
    assert_eq!(run.signals_until(1_200_000), []);
}
