//! `--replicas`: a grant, each renewal and some results have to reach this many replicas.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tasklock::model::{Acquire, StoreErrorKind};

use super::{demote, master_and_replica, promote, url_of_fakes};
use crate::store::{BUSY_MACHINE_MARGIN, LOCK_KEY, SHORT_TIMEOUT};
use crate::support::proxy::{Loss, Proxy};
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, Watched, wait_for_copy};
use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, TRY};
use crate::support::{DONE, Host, Job, Redis, cluster, wait_until};

/// The lock has its own name, because other tests use the shared Cluster too.
fn client_requiring_replicas(url: &str, replicas: u32) -> Client {
    let mut client = Host::with_url(url).client("run").lock("replicated");
    client.claim.replicas = replicas;
    client
}

/// How many commands the server has refused because of its ACL rules.
fn count_refusals(server: &Server) -> u32 {
    match server.info("errorstats").get("errorstat_NOPERM") {
        Some(field) => field.trim_start_matches("count=").parse().unwrap(),
        None => 0,
    }
}

/// With `--replicas N`, a grant counts only once N replicas have it. Each URL is paired with the
/// number of replicas that its master has.
#[test]
#[ignore = "slow"]
fn a_lock_that_too_few_replicas_have_is_given_back() {
    let (master, _replica) = master_and_replica();
    let watched = Watched::start();

    for (url, replicas) in [
        (master.url(), 1),
        (watched.url(), 2),
        (cluster::shared().url(), 1),
    ] {
        let mut run = client_requiring_replicas(&url, replicas);
        run.acquire();
        run.renew();
        run.finish(FAILED);

        // This run requires one more replica than there is.
        let mut run = client_requiring_replicas(&url, replicas + 1);
        let started_at = Instant::now();
        let error = run
            .store
            .acquire(&run.claim, TRY, SHORT_TIMEOUT)
            .unwrap_err();
        assert!(started_at.elapsed() < SHORT_TIMEOUT + BUSY_MACHINE_MARGIN);
        assert_eq!(error.kind, StoreErrorKind::NotReplicated, "{error}");
        let text = format!("{replicas} of {} replicas of redis://", replicas + 1);
        assert!(error.message.starts_with(&text), "{error}");

        // The lock is free, and the run may request it again once the replicas have its return.
        client_requiring_replicas(&url, 0).run_job(FAILED);
        run.claim.replicas = replicas;
        run.store.confirm_return(&run.claim, TIMEOUT).unwrap();
        run.run_job(FAILED);
    }
}

/// The reader finds a free slot, but the missing replica isn't what keeps it out.
#[test]
fn a_reader_behind_a_waiting_writer_is_only_skipped_while_the_replica_is_missing() {
    let host = Host::new(Redis);
    let _holder = Job::start(host.tasklock("--name job --slots 3"));
    let writer = host.tasklock("--name job --replicas 1 --wait 1h true");
    let _writer = writer.start_waiting();

    let reader = host.tasklock("--name job --replicas 1 --slots 3 true");

    reader.run().expect_error(75, "is next in the queue");
}

#[test]
#[ignore = "slow"]
fn a_renewal_fails_as_an_outage_until_the_replica_is_back() {
    let (master, replica) = master_and_replica();
    let mut run = client_requiring_replicas(&master.url(), 1);
    run.acquire();

    replica.freeze();
    let error = run.store.refresh(&run.claim, SHORT_TIMEOUT).unwrap_err();
    assert_eq!(error.kind, StoreErrorKind::Unavailable, "{error}");

    replica.thaw();
    run.renew();
}

#[test]
#[ignore = "slow"]
fn a_renewal_counts_without_replicas_only_while_the_sentinels_name_this_master() {
    let (master, replica) = master_and_replica();
    let sentinel = Fake::naming(&master);
    let mut run = client_requiring_replicas(&url_of_fakes(&[&sentinel]), 1);
    run.acquire();

    // The Sentinel confirms the master, which makes up for the missing replica.
    replica.freeze();
    run.renew();
    replica.thaw();

    // After a failover, a renewal on the old master no longer counts.
    promote(&replica);
    sentinel.name(&replica);
    let new_master = replica.monitor();
    match run.store.refresh(&run.claim, SHORT_TIMEOUT) {
        Err(error) => assert!(
            error.message.starts_with("0 of 1 replicas of redis://"),
            "{error}"
        ),
        // If a second has passed, the client asks the Sentinel first, and renews on the new master.
        Ok(_) => assert!(new_master.names().iter().any(|name| name == "EVALSHA")),
    }

    demote(&master, &replica);
    wait_until!(run.store.refresh(&run.claim, SHORT_TIMEOUT).is_ok());
}

#[test]
#[ignore = "slow"]
fn a_job_that_has_lost_its_replica_keeps_running_and_warns_once() {
    let (master, replica) = master_and_replica();
    let sentinel = Fake::naming(&master);
    let url = url_of_fakes(&[&sentinel]);
    let host = Host::with_url(&url);
    // A shorter ttl shortens the store timeout too, and a slow reply would add a second warning.
    let mut job = Job::start(host.tasklock("--name job --ttl 24s --replicas 1"));

    replica.kill();
    job.running
        .wait_for_stderr("\"job\" is on fewer replicas than requested (0 of 1 replicas of ");
    for _ in 0..3 {
        master.wait_for_renewal();
    }

    let finished = job.finish();
    finished.expect_code(DONE);
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
}

/// With `--replicas`, each renewal is followed by the Redis command WAIT. A failure that passes
/// long before the lease is at risk isn't worth a message under `--quiet`.
#[test]
fn a_quiet_job_does_not_report_that_wait_was_briefly_refused() {
    let (master, _replica) = master_and_replica();
    let host = Host::with_url(&master.url());
    let job = Job::start(host.tasklock("--name job --quiet --ttl 10m --replicas 1"));

    // SIGCONT makes the run refresh its lease at once. The run sends one request at a time, so the
    // second refresh shows that it has handled the error from the first.
    master.command(&["ACL", "SETUSER", "default", "-wait"]);
    for _ in 0..2 {
        let before = count_refusals(&master);
        wait_until!({
            job.running.signal(Signal::SIGCONT);
            count_refusals(&master) > before
        });
    }
    master.command(&["ACL", "SETUSER", "default", "+wait"]);

    job.succeed().expect_silent();
}

#[test]
#[ignore = "slow"]
fn a_command_is_stopped_when_no_replica_has_its_lease() {
    let (master, replica) = master_and_replica();
    let host = Host::with_url(&master.url());
    let run = host.tasklock("--name job --ttl 6s --replicas 1");
    let job = Job::start(run.clone());

    replica.freeze();

    let finished = job.wait();
    finished
        .expect_code(79)
        .expect_in_stderr("lost \"job\" after");
    assert!(
        finished.elapsed < Duration::from_secs(6) + BUSY_MACHINE_MARGIN,
        "{finished}"
    );

    replica.thaw();
    Job::start(run).finish().expect_code(DONE);
}

/// WAIT only covers the writes of its own connection, so it would succeed at once on a new connection.
#[test]
#[ignore = "slow"]
fn a_lost_reply_to_wait_does_not_turn_into_a_grant() {
    let (master, replica) = master_and_replica();
    let proxy = Proxy::start(master.address());
    let mut run = client_requiring_replicas(&proxy.url(), 1);
    replica.freeze();

    proxy.lose_reply_to("\r\nWAIT\r\n", Loss::Cut);
    for _ in 0..2 {
        let result = run.store.acquire(&run.claim, TRY, SHORT_TIMEOUT);
        assert!(!matches!(result, Ok(Acquire::Granted(_))), "{result:?}");
    }
    proxy.wait_for_loss();
}

/// The server refuses CLUSTER SLOTS, which a run sends once it is a second old. That refusal must
/// not disturb the WAIT command with which `--replicas 1` confirms the grant and the renewal.
#[test]
#[ignore = "slow"]
fn replicas_are_counted_for_a_user_who_may_not_list_the_nodes() {
    let cluster = cluster::Cluster::with(|node| node.user("job on nopass ~* &* +@all -cluster"));
    let url = cluster.url().replace("://", "://job@");
    let mut holder = client_requiring_replicas(&url, 1);
    let mut waiter = client_requiring_replicas(&url, 1);
    holder.acquire();

    // The waiter's next request is the first that is late enough to be followed by CLUSTER SLOTS.
    waiter.queue();
    std::thread::sleep(Duration::from_secs(1));
    holder.finish(FAILED);

    waiter.wait_for_grant();
    waiter.renew();
}

/// With `--replicas`, a success for `--once-key` has to reach a replica too. The old master has
/// lost its replica, so the run repeats its release on the new master. Otherwise, the job would run
/// again there.
#[test]
#[ignore = "slow"]
fn a_result_that_later_runs_depend_on_follows_a_failover() {
    let (master, replica) = master_and_replica();
    let sentinel = Fake::naming(&master);
    let url = url_of_fakes(&[&sentinel]);
    let host = Host::with_url(&url);
    let run = host.tasklock("--name job --ttl 1m --once-key v1");
    let job = Job::start(run.clone().args(["--replicas", "1"]));
    master.wait_for_renewal();
    wait_for_copy(&master, &replica);

    // The Sentinels name the new master only after the old one has recorded the result.
    promote(&replica);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            wait_until!(master.text(&["GET", LOCK_KEY]).is_none());
            sentinel.name(&replica);
        });
        job.succeed();
    });

    run.arg("true")
        .run()
        .expect_code(75)
        .expect_in_stderr("done");
}

#[test]
#[ignore = "slow"]
fn a_result_is_accepted_with_a_warning_if_the_replica_is_down() {
    for has_sentinel in [true, false] {
        let (master, replica) = master_and_replica();
        let sentinel = Fake::naming(&master);
        let url = if has_sentinel {
            url_of_fakes(&[&sentinel])
        } else {
            master.url()
        };
        let host = Host::with_url(&url);
        let run = host.tasklock("--name job --ttl 5m --once-key v1");
        let job = Job::start(run.clone().args(["--replicas", "1"]));

        replica.kill();

        job.succeed()
            .expect_in_stderr("the result of \"job\" is recorded on fewer replicas");
        run.arg("true").run().expect_code(75);
    }
}

/// With `--replicas`, a release waits for replicas only if later runs depend on its result, as with
/// `--once-key`. This run has no such option, so its release succeeds although the replica is
/// frozen.
#[test]
fn a_result_that_nothing_depends_on_does_not_wait_for_replicas() {
    let (master, replica) = master_and_replica();
    let mut run = client_requiring_replicas(&master.url(), 1);
    run.acquire();

    replica.freeze();

    run.store.release(&run.claim, &SUCCEEDED, TIMEOUT).unwrap();
}

/// A successful `--step-of` run reserves the lock for its pipeline's next step. A step that gives
/// its grant back because no replica confirmed it (69) must keep that reservation, so another
/// pipeline is still skipped (75).
#[test]
#[ignore = "slow"]
fn a_step_that_lacks_a_replica_leaves_the_reservation_alone() {
    let (master, replica) = master_and_replica();
    let host = Host::with_url(&master.url());
    let step = |pipeline| {
        host.tasklock("--name job --ttl 12s --step-of")
            .arg(pipeline)
    };
    let replicated_step = || step("first").args(["--replicas", "1", "true"]);
    replicated_step().run().expect_code(0);

    replica.freeze();
    replicated_step().run().expect_code(69);
    step("second")
        .args(["--wait", "0", "true"])
        .run()
        .expect_code(75);

    replica.thaw();
    replicated_step().run().expect_code(0);
}

/// On the same connection, the late reply would be taken for the reply to the next request.
#[test]
#[ignore = "slow"]
fn a_connection_is_not_used_again_after_wait_has_timed_out() {
    let (master, _replica) = master_and_replica();
    let proxy = Proxy::start(master.address());
    let mut run = client_requiring_replicas(&proxy.url(), 1);
    run.acquire();
    run.renew();

    proxy.hold_requests("\r\nWAIT\r\n");
    run.store.refresh(&run.claim, SHORT_TIMEOUT).unwrap_err();
    proxy.wait_for_hold();
    proxy.let_go();
    let connections = proxy.connections();

    run.renew();
    assert!(proxy.connections() > connections);
}
