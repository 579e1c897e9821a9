//! The guarantees of docs/guarantees.md, in their order, against every way of holding a lock. Each test
//! leaves out only the ways that the page exempts.

mod ways;

use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};
use rstest::rstest;

use self::ways::{Subject, Way, for_each_way_except};
use super::{LOCK_KEY, STATE_KEY};
use crate::support::process::{has_ended, send};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

/// A token can't hold a lock file.
fn impossible_in(store: Store) -> &'static [Way] {
    match store {
        LockFiles => &[Way::Token],
        _ => &[],
    }
}

#[rstest]
fn only_one_run_holds_a_lock(#[values(LockFiles, Redis)] store: Store) {
    for_each_way_except(impossible_in(store), |way| {
        let host = Host::new(store);
        let subject = Subject::start(&host, way, "--ttl 1h");

        subject.expect_rival_is_skipped();

        subject.succeed();
    });
}

#[test]
#[ignore = "slow"]
fn the_command_is_stopped_before_its_lease_can_expire() {
    for_each_way_except(&[Way::Token], |way| {
        let host = Host::new(Redis);
        let proxy = Proxy::start(host.redis().address());
        let mut subject = Subject::start(&host, way, &format!("--ttl 12s --url {}", proxy.url()));
        let stubborn_step = subject.begin_step("");

        proxy.set(Mode::BlackHole);

        wait_until!(subject.slot().is_none());
        assert!(has_ended(subject.shell) && has_ended(stubborn_step));
        let finished = subject.wait();
        finished.expect_in_stderr("lost \"job\" after ");
        wait_until!(finished.survivors().is_empty());
    });
}

/// `acquire --while` only protects a script that is alive, and has no tasklock to be cancelled.
#[rstest]
#[case::stopped(&[Way::Token], |host: &Host, _: &Subject<'_>| drop(host.client("admin").request_stop()))]
#[case::cancelled(&[Way::Token, Way::While], |_: &Host, job: &Subject<'_>| job.running.signal(SIGTERM))]
#[case::crashed(&[Way::Token, Way::While], |_: &Host, job: &Subject<'_>| send(job.shell, SIGKILL))]
#[ignore = "slow"]
fn the_lock_is_held_until_the_work_has_stopped(
    #[values(LockFiles, Redis)] store: Store,
    #[case] exceptions: &[Way],
    #[case] interrupt: fn(&Host, &Subject<'_>),
) {
    for_each_way_except(exceptions, |way| {
        let host = Host::new(store);
        let mut subject = Subject::start(&host, way, "--ttl 1h --kill-after 10m");
        let step = subject.begin_step("echo yes > cleaning");

        interrupt(&host, &subject);
        host.work.wait_for_line("cleaning");
        wait_until!(has_ended(subject.shell));

        let waiter = host.tasklock("--name job --wait 500ms true").run();
        waiter.expect_code(75);
        assert!(subject.slot().is_some());

        send(step, SIGKILL);
        wait_until!(subject.slot().is_none());
    });
}

#[rstest]
#[ignore = "slow"]
fn a_run_that_loses_its_lock_is_stopped(#[values(LockFiles, Redis)] store: Store) {
    for_each_way_except(&[Way::Token], |way| {
        let host = Host::new(store);
        let mut subject = Subject::start(&host, way, "--ttl 1h");
        let step = subject.begin_step("exit");
        let mut winner = host.client("winner");

        subject.without_renewals(|_| {
            winner.force_unlock();
            winner.acquire();
        });

        wait_until!(has_ended(subject.shell) && has_ended(step));
        subject.wait().wait_for_stderr("lost \"job\"");
        winner.renew();
    });
}

/// Restarts Redis from a snapshot that is so old that its leases have expired.
fn restart_from_old_snapshot(server: &Server) {
    for number in ["0", "1"] {
        if let Some(record) = server.text(&["HGET", STATE_KEY, number]) {
            let mut slot: serde_json::Value = serde_json::from_str(&record).unwrap();
            slot["ends"] = slot["since"].clone();
            server.command(&["HSET", STATE_KEY, number, &slot.to_string()]);
        }
    }
    server.command(&["DEL", LOCK_KEY]);
    server.command(&["SAVE"]);
    server.restart();
}

fn flush(server: &Server) {
    server.command(&["FLUSHDB"]);
}

/// The job's `check` reaches Redis before any holder has noticed the loss.
#[rstest]
#[case::empty_restart(Server::restart)]
#[case::old_snapshot(restart_from_old_snapshot)]
#[case::flush(flush)]
#[ignore = "slow"]
fn a_running_job_survives_a_data_loss(#[case] lose_data: fn(&Server)) {
    for_each_way_except(&[Way::Token], |way| {
        let host = Host::new(Redis);
        let mut subject = Subject::start(&host, way, "--ttl 1h --sequence 5");
        let fence = subject.slot().unwrap().fence;
        subject.wait_for_subscriptions();

        subject.without_renewals(|subject| {
            lose_data(host.redis());
            host.redis().command(&["CONFIG", "RESETSTAT"]);
            subject.order("tasklock check job --store-timeout 30s; echo $? > checked");
            wait_until!(
                host.redis()
                    .info("commandstats")
                    .contains_key("cmdstat_time")
            );
        });

        assert_eq!(host.work.wait_for_line("checked").trim(), "0");
        assert_eq!(subject.slot().unwrap().fence, fence);
        subject.expect_rival_is_skipped();
        subject.succeed();
        expect_build_4_is_outdated(&host);
    });
}

/// A flush breaks no connection, so the holders wouldn't notice it for ten seconds.
#[test]
#[ignore = "slow"]
fn a_run_that_arrives_after_a_flush_leaves_the_lock_to_the_running_job() {
    for_each_way_except(&[Way::Token], |way| {
        let host = Host::new(Redis);
        let subject = Subject::start(&host, way, "--ttl 1h");
        subject.wait_for_subscriptions();

        flush(host.redis());

        subject.expect_rival_is_skipped();
        subject.succeed();
    });
}

#[test]
#[ignore = "slow"]
fn a_result_is_recorded_after_a_brief_outage() {
    for_each_way_except(&[Way::Token], |way| {
        let host = Host::with_server(Server::with().persistent().start());
        let mut subject = Subject::start(&host, way, "--ttl 1h");
        let outage_seconds = match way {
            Way::OncePer | Way::OnceSince | Way::OnceKey | Way::FirstStep | Way::LastStep => 7,
            _ => 1,
        };

        host.redis().kill();
        subject.order("exit 0");
        thread::sleep(Duration::from_secs(outage_seconds));
        host.redis().start_again();

        subject.expect_success();
    });
}

#[rstest]
#[ignore = "slow"]
fn killing_tasklock_kills_the_job_and_then_frees_the_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    for_each_way_except(&[Way::Token, Way::While], |way| {
        let host = Host::new(store);
        let mut subject = Subject::start(&host, way, "--ttl 1h");
        let stubborn_step = subject.begin_step("");

        send(subject.slot().unwrap().holder.pid as i32, SIGKILL);

        wait_until!(subject.slot().is_none());
        assert!(has_ended(subject.shell) && has_ended(stubborn_step));
        wait_until!(!subject.running.is_running());
        let code = if way == Way::MinHold { 75 } else { 0 };
        subject.rival().run().expect_code(code);
    });
}

#[rstest]
fn an_older_build_never_starts_after_a_newer_one(#[values(LockFiles, Redis)] store: Store) {
    for_each_way_except(impossible_in(store), |way| {
        let host = Host::new(store);

        Subject::start(&host, way, "--ttl 1h --sequence 5").succeed();

        expect_build_4_is_outdated(&host);
    });
}

#[track_caller]
fn expect_build_4_is_outdated(host: &Host) {
    let older = host.tasklock("--name job --sequence 4 echo ran").run();
    older.expect_code(79).expect_exact_stdout("");
}
