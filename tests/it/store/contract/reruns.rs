//! `--rerun` ignores a minimum hold and the successes that finished before it started, and nothing else.

use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, Refresh, Replace, Skip};

use super::HOUR;
use crate::support::store::{Client, FAILED, SUCCEEDED};
use crate::support::{Host, LockFiles, Redis, Store};

type Options = fn(Client) -> Client;

const SINCE: Options = |client| client.once_since_ago(HOUR);
const KEY: Options = |client| client.once_key("v1");

#[rstest]
fn a_failed_rerun_leaves_the_work_done(
    #[values(SINCE, KEY)] options: Options,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let job = || options(host.client("a"));
    job().run_job(SUCCEEDED);
    job().wait_for_clock_tick();

    job().rerun().run_job(FAILED);

    assert!(job().skip_reason().unwrap().means_done());
}

#[rstest]
fn a_rerun_is_skipped_if_the_job_succeeds_while_it_waits(
    #[values(SINCE, KEY)] options: Options,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let job = |who| options(host.client(who));
    job("a").run_job(SUCCEEDED);
    job("a").wait_for_clock_tick();
    let [mut failing, mut succeeding, mut last] = ["a", "b", "c"].map(|who| job(who).rerun());
    failing.acquire();
    succeeding.queue();
    last.queue();

    failing.finish(FAILED);
    succeeding.wait_for_grant();
    succeeding.wait_for_clock_tick();
    succeeding.finish(SUCCEEDED);

    assert!(matches!(last.wait(), Acquire::Skipped(skip) if skip.means_done()));
}

#[rstest]
fn a_success_without_the_key_does_not_skip_a_waiting_rerun(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    KEY(host.client("a")).run_job(SUCCEEDED);
    let mut backup = host.client("backup").holding();
    backup.wait_for_clock_tick();
    let mut rerun = KEY(host.client("b")).rerun().waiting();

    backup.wait_for_clock_tick();
    backup.finish(SUCCEEDED);

    rerun.wait_for_grant();
}

#[rstest]
fn a_rerun_waits_its_turn_and_then_ignores_the_minimum_hold(
    #[values(1, 2)] slots: u32,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let rerun = |who| host.client(who).slots(slots).rerun();
    let mut holder = host.client("a").min_hold(HOUR).holding();
    assert!(holder.holds(&rerun("b").expect_skipped()));
    let mut waiter = host.client("c").rerun().waiting();

    holder.finish(FAILED);

    assert!(matches!(
        rerun("b").skip_reason(),
        Some(Skip::WaiterAhead(_))
    ));
    waiter.wait_for_grant();
}

#[rstest]
fn a_rerun_obeys_a_pause_a_reservation_and_a_higher_sequence(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let rerun = || host.client("b").rerun();
    let mut step = host.client("a").step_of("p").keep(HOUR).sequence("2");
    step.run_job(SUCCEEDED);

    assert_eq!(rerun().expect_skipped().reserved_for.unwrap(), "p");
    let outdated = rerun().sequence("1").skip_reason();
    assert!(matches!(outdated, Some(Skip::Outdated(_))));

    host.client("a").step_of("p").run_job(SUCCEEDED);
    step.pause(HOUR);
    assert!(matches!(rerun().skip_reason(), Some(Skip::Paused { .. })));
}

#[rstest]
fn a_rerun_reports_the_crash_whose_minimum_hold_it_ignores(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.client("crashed").min_hold(HOUR).holding().kill();

    let grant = host.client("b").rerun().acquire();

    assert_eq!(grant.after_crash.unwrap().holder.who, "crashed");
}

#[rstest]
fn a_rerun_can_replace_a_holder_with_a_minimum_hold(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("a").min_hold(HOUR).holding();
    let mut rerun = host.client("b").rerun().replace(Replace::Running);
    holder.wait_for_clock_tick();

    rerun.first_attempt(Duration::ZERO);

    assert!(matches!(holder.refresh(), Refresh::StopRequested(_)));
}
