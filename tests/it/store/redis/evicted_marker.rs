//! A run repeats its release if it gets no reply. On a full server, the `released` key that marks the repeat is
//! evicted at once, so only the history can tell a repeat from the release of a run that has lost its lock.

use std::time::Duration;

use rstest::rstest;
use serde_json::Value;
use tasklock::model::{Loss, Release, ReleaseReason, RunOutcome, RunResult};
use tasklock::sys::Tick;

use super::eviction::{fill_memory, host_with_evicting_server};
use crate::support::proxy::{self, Proxy};
use crate::support::script::RELEASE;
use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT};
use crate::support::{Cmd, Host, Job, Redis};

const CENTURY: Duration = Duration::from_hours(36_500 * 24);

/// A run that reaches the server through `proxy`, and whose hook appends a line to the file `alerts`.
fn run_behind(proxy: &Proxy, host: &Host, options: &str) -> Cmd {
    let hook = "echo $TASKLOCK_EVENT/$TASKLOCK_FAILURES/$TASKLOCK_RETRY $TASKLOCK_MESSAGE >>alerts";
    host.tasklock("--name job --notify-all")
        .arg(hook)
        .args(options.split_whitespace())
        .url(&proxy.url())
}

fn recorded_runs(host: &Host) -> Vec<Value> {
    let history = host.tasklock("history --json job").run().json();
    history["runs"].as_array().unwrap().clone()
}

/// The result of a command that is exiting now.
fn ending_now(outcome: RunOutcome, is_neutral: bool) -> ReleaseReason {
    ReleaseReason::Ran(RunResult {
        outcome,
        is_neutral,
        elapsed: Duration::ZERO,
        finished_at: Some(Tick::now()),
        exit_code: None,
        last_line: None,
    })
}

#[track_caller]
fn evict_marker(host: &Host, run: &Client) {
    let marker = format!("{{task_lock:job}}:released:{}", run.claim.token.as_str());
    assert_eq!(host.redis().number(&["DEL", &marker]), 1);
}

/// The waiter keeps the lock's records from being evicted too.
#[rstest]
#[case::plain("")]
#[case::schedule("--schedule 1h")]
#[case::last_step("--step-of 4711 --keep 0")]
fn a_job_that_has_succeeded_is_recorded_once_and_sends_no_alert(#[case] options: &str) {
    let host = host_with_evicting_server();
    let proxy = Proxy::start(host.redis().address());
    let job = Job::start(run_behind(&proxy, &host, options));
    let _waiter = host.client("waiter").waiting();
    fill_memory(&host);

    proxy.lose_reply_to(&RELEASE, proxy::Loss::Cut);
    job.succeed().expect_silent();

    assert_eq!(host.work.read("alerts"), "");
    assert_eq!(recorded_runs(&host).len(), 1);
}

#[test]
fn a_job_that_has_failed_keeps_its_exit_code_and_counts_once() {
    let host = host_with_evicting_server();
    let proxy = Proxy::start(host.redis().address());
    host.client("first").once_per(CENTURY).run_job(FAILED);
    let job = Job::start(run_behind(&proxy, &host, "--once-per 36500d --schedule 1h"));
    fill_memory(&host);

    proxy.lose_reply_to(&RELEASE, proxy::Loss::Cut);
    job.exit_with(7).expect_code(7);

    let alerts = host.work.read("alerts");
    assert!(alerts.starts_with("failed/2/no "), "{alerts}");
    assert!(alerts.contains("exit 7"), "{alerts}");
    assert_eq!(recorded_runs(&host).len(), 2);
}

#[test]
fn the_holders_of_a_semaphore_free_only_their_own_slots() {
    let host = host_with_evicting_server();
    let proxy = Proxy::start(host.redis().address());
    let jobs = [(); 2].map(|()| Job::start(run_behind(&proxy, &host, "--slots 3")));
    let mut staying = host.client("staying").slots(3).holding();
    fill_memory(&host);

    for job in jobs {
        proxy.lose_reply_to(&RELEASE, proxy::Loss::Cut);
        job.succeed().expect_silent();
    }

    staying.renew();
    assert_eq!(host.work.read("alerts"), "");
    assert_eq!(staying.history().len(), 2);
}

#[test]
fn a_step_keeps_the_lock_for_its_pipeline() {
    let host = host_with_evicting_server();
    let proxy = Proxy::start(host.redis().address());
    let step = Job::start(run_behind(&proxy, &host, "--step-of 4711"));
    let _waiter = host.client("waiter").waiting();
    fill_memory(&host);

    proxy.lose_reply_to(&RELEASE, proxy::Loss::Cut);
    step.succeed().expect_silent();

    assert_eq!(recorded_runs(&host).len(), 1);
    let outsider = host.tasklock("--name job true").run();
    outsider.expect_error(75, "reserved for the next step of 4711");
}

#[test]
fn a_job_whose_lock_is_freed_by_force_before_its_release_exits_with_79() {
    let host = host_with_evicting_server();
    let proxy = Proxy::start(host.redis().address());
    let mut job = Job::start(run_behind(&proxy, &host, "--schedule 1h"));
    fill_memory(&host);
    proxy.hold_requests(&RELEASE);
    job.let_command_exit(0);
    proxy.wait_for_hold();

    host.client("admin").force_unlock();
    proxy.let_go();

    job.wait().expect_code(79);
    assert_eq!(recorded_runs(&host).len(), 1);
}

/// A stopped run reports `Lost`, and a script that exits without a release reports `Vanished`. A forced stop and a
/// takeover record the same two outcomes.
#[rstest]
fn only_the_record_of_its_own_result_makes_a_release_a_repeat(
    #[values(
        (RunOutcome::Exit(0), false),
        (RunOutcome::Signal(15), true),
        (RunOutcome::Timeout, false),
        (RunOutcome::NotStarted, false),
        (RunOutcome::Lost, true),
        (RunOutcome::Lost, false),
        (RunOutcome::Vanished, true),
        (RunOutcome::Vanished, false)
    )]
    result: (RunOutcome, bool),
) {
    let host = Host::new(Redis);
    let holder_after_its_job = |who: &str| {
        let mut run = host.client(who).holding();
        let reason = ending_now(result.0, result.1);

        // The run's estimate of the server's time is never ahead, so later records have a later time.
        run.wait_for_clock_tick();
        (run, reason)
    };
    let release_twice = |run: &mut Client, reason: ReleaseReason| {
        let reply = run.release(reason.clone());
        evict_marker(&host, run);
        [reply, run.release(reason)]
    };

    let (mut finished, reason) = holder_after_its_job("finished");
    for reply in release_twice(&mut finished, reason) {
        assert_eq!(reply, Release::Released);
    }

    let (mut forced, reason) = holder_after_its_job("forced");
    forced.force_unlock();
    for reply in release_twice(&mut forced, reason) {
        assert_eq!(reply, Release::Lost(Loss::Freed));
    }

    let (mut expired, reason) = holder_after_its_job("expired");
    let admin = expired.store.admin();
    admin.expire(&expired.claim, 0, TIMEOUT).unwrap();
    let mut next = host.client("next").holding();
    for reply in release_twice(&mut expired, reason) {
        assert!(matches!(reply, Release::Lost(Loss::TakenOver(slot)) if next.holds(&slot)));
    }

    next.renew();
    assert_eq!(next.history().len(), 3);
}

#[test]
fn a_repeat_is_recognized_after_the_waiter_has_started_and_after_it_has_finished() {
    let host = Host::new(Redis);
    let mut first = host.client("first").once_per(CENTURY).holding();
    let mut second = host.client("second").once_per(CENTURY).waiting();
    let retried = Release::Retried(vec![second.claim.holder.clone()]);
    assert_eq!(first.release(FAILED), retried);

    second.wait_for_grant();
    evict_marker(&host, &first);
    assert_eq!(first.release(FAILED), retried);

    second.finish(SUCCEEDED);
    evict_marker(&host, &first);
    assert_eq!(first.release(FAILED), retried);
    assert_eq!(first.store.series_length(), Some(1));
    assert_eq!(first.history().len(), 2);
}

/// When a server stalls, many runs may repeat their releases, and a search of the history takes up to 100 commands.
#[test]
fn only_a_release_with_neither_a_slot_nor_a_marker_searches_the_history_for_its_result() {
    let host = Host::new(Redis);
    let commands_of_release = |run: &mut Client| {
        let monitor = host.redis().monitor();
        run.release(SUCCEEDED);
        monitor.in_scripts().len()
    };
    let mut forced = host.client("forced").holding();
    forced.force_unlock();
    forced.release(SUCCEEDED);
    let mut costs = || {
        let mut holder = host.client("holder").holding();
        [&mut holder, &mut forced].map(commands_of_release)
    };

    // Each call adds a run to the history.
    assert_eq!(costs(), costs());
}
