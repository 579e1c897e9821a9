//! `--replicas`: a grant, each refresh and some results have to reach this many replicas.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tasklock::model::{Acquire, Claim, StoreErrorKind};
use tasklock::store::Location;

use super::{BRIEF, KEY, SLACK, demote, named_by, pair, promote};
use crate::run::{tasklock, wait_for_refresh};
use crate::store::redis::at;
use crate::support::proxy::{Loss, Proxy};
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, Watched, wait_for_copy};
use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, TRY, claim};
use crate::support::{Cmd, DONE, Job, cluster, wait_until};

fn replicated(at: &Location, replicas: u32) -> Client {
    Client::with(
        at,
        Claim {
            replicas,
            ..claim("replicated", "a")
        },
    )
}

/// How many commands the server has refused because of its ACL rules.
fn count_refusals(server: &Server) -> u32 {
    match server.info("errorstats").get("errorstat_NOPERM") {
        Some(field) => field.trim_start_matches("count=").parse().unwrap(),
        None => 0,
    }
}

#[test]
fn a_lock_that_too_few_replicas_have_is_given_back() {
    let (master, replica) = pair();
    let watched = Watched::start();
    for (at, replicas) in [
        (at(&master.url()), 1),
        (at(&watched.url()), 2),
        (at(&cluster::shared().url()), 1),
    ] {
        let mut run = replicated(&at, replicas);
        run.acquire();
        run.renew();
        run.finish(FAILED);
        let mut run = replicated(&at, replicas + 1);
        let start = Instant::now();
        let error = run.store.acquire(&run.claim, TRY, BRIEF).unwrap_err();
        assert!(start.elapsed() < BRIEF + SLACK);
        assert_eq!(error.kind, StoreErrorKind::NotReplicated, "{error}");
        let text = format!("{replicas} of {} replicas of redis://", replicas + 1);
        assert!(error.message.starts_with(&text), "{error}");
        assert_eq!(run.request(TRY), Acquire::Refused);
        let mut other = replicated(&at, 0);
        other.acquire();
        other.finish(FAILED);
    }
    drop(replica);
}

#[test]
fn a_refresh_that_too_few_replicas_have_is_repeated() {
    let (master, replica) = pair();
    let mut run = replicated(&at(&master.url()), 1);
    run.acquire();
    replica.freeze();
    let error = run.store.refresh(&run.claim, BRIEF).unwrap_err();
    assert_eq!(error.kind, StoreErrorKind::Unavailable, "{error}");
    replica.thaw();
    run.renew();
}

#[test]
fn a_refresh_counts_without_replicas_while_the_sentinels_name_this_master() {
    let (master, replica) = pair();
    let fake = Fake::naming(&master);
    let mut run = replicated(&named_by(&[&fake]), 1);
    run.acquire();
    // It may have been cut off before, and has to be confirmed after each refresh.
    replica.freeze();
    run.renew();
    replica.thaw();
    promote(&replica);
    fake.name(&replica);
    let new_master = replica.monitor();
    match run.store.refresh(&run.claim, BRIEF) {
        Err(error) => assert!(
            error.message.starts_with("0 of 1 replicas of redis://"),
            "{error}"
        ),
        // After a second, it asks the Sentinels earlier, and repeats the request.
        Ok(_) => assert!(new_master.names().iter().any(|name| name == "EVALSHA")),
    }
    demote(&master, &replica);
    wait_until!(run.store.refresh(&run.claim, BRIEF).is_ok());
}

#[test]
fn a_job_that_has_lost_its_replica_goes_on_and_says_so_once() {
    let (master, replica) = pair();
    let fake = Fake::naming(&master);
    let url = named_by(&[&fake]).to_string();
    let mut job = Job::start(tasklock(&url).args(["--ttl", "6s", "--replicas", "1"]));
    replica.kill();
    job.running
        .wait_for_stderr("\"job\" is on fewer replicas than requested (0 of 1 replicas of ");
    for _ in 0..3 {
        wait_for_refresh(&master);
    }
    let finished = job.finish();
    finished.expect_code(DONE);
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
}

#[test]
fn a_quiet_job_does_not_report_that_wait_was_briefly_refused() {
    let (master, _replica) = pair();
    let run = Cmd::lock("job", &master.url());
    let job = Job::start(run.args(["--quiet", "--ttl", "10m", "--replicas", "1"]));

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
fn a_command_is_stopped_when_no_replica_has_its_lease() {
    let (master, replica) = pair();
    let run = tasklock(&master.url()).args(["--ttl", "6s", "--replicas", "1"]);
    let job = Job::start(run.clone());
    replica.freeze();
    let finished = job.wait();
    finished
        .expect_code(79)
        .expect_in_stderr("lost \"job\" after");
    assert!(
        finished.elapsed < Duration::from_secs(6) + SLACK,
        "{finished}"
    );
    replica.thaw();
    Job::start(run).finish().expect_code(DONE);
}

#[test]
fn wait_is_never_repeated_on_a_connection_that_has_written_nothing() {
    let (master, replica) = pair();
    let proxy = Proxy::start(master.address());
    let mut run = replicated(&at(&proxy.url()), 1);
    replica.freeze();

    proxy.lose_reply_to("\r\nWAIT\r\n", Loss::Cut);
    for _ in 0..2 {
        let result = run.store.acquire(&run.claim, TRY, BRIEF);
        assert!(!matches!(result, Ok(Acquire::Granted(_))), "{result:?}");
    }
    proxy.wait_for_loss();
}

#[test]
fn replicas_are_counted_for_a_user_who_may_not_list_the_nodes() {
    let cluster = cluster::Cluster::with(|node| node.user("job on nopass ~* &* +@all -cluster"));
    let url = cluster.url().replace("://", "://job@");
    let mut holder = replicated(&at(&url), 1);
    let mut waiter = replicated(&at(&url), 1);
    holder.acquire();

    // The waiter's next request is the first that is late enough to be followed by CLUSTER SLOTS.
    waiter.queue();
    std::thread::sleep(Duration::from_secs(1));
    holder.finish(FAILED);

    waiter.wait_for_grant();
    waiter.renew();
}

#[test]
fn a_result_that_later_runs_depend_on_follows_a_failover() {
    let (master, replica) = pair();
    let fake = Fake::naming(&master);
    let url = named_by(&[&fake]).to_string();
    let run = tasklock(&url).args(["--ttl", "1m", "--once-key", "v1"]);
    let job = Job::start(run.clone().args(["--replicas", "1"]));
    wait_for_refresh(&master);
    wait_for_copy(&master, &replica);

    // The Sentinels name the new master only after the old one has recorded the result.
    promote(&replica);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            wait_until!(master.text(&["GET", KEY]).is_none());
            fake.name(&replica);
        });
        job.succeed();
    });

    run.arg("true")
        .run()
        .expect_code(75)
        .expect_in_stderr("done");
}

#[test]
fn a_result_is_accepted_with_a_warning_if_the_replica_is_down() {
    for has_sentinel in [true, false] {
        let (master, replica) = pair();
        let fake = Fake::naming(&master);
        let url = if has_sentinel {
            named_by(&[&fake]).to_string()
        } else {
            master.url()
        };
        let run = tasklock(&url).args(["--ttl", "5m", "--once-key", "v1"]);
        let job = Job::start(run.clone().args(["--replicas", "1"]));

        replica.kill();

        job.succeed()
            .expect_in_stderr("the result of \"job\" is recorded on fewer replicas");
        run.arg("true").run().expect_code(75);
    }
}

#[test]
fn a_result_that_nothing_depends_on_does_not_wait_for_replicas() {
    let (master, replica) = pair();
    let mut run = replicated(&at(&master.url()), 1);
    run.acquire();

    replica.freeze();

    run.store.release(&run.claim, &SUCCEEDED, TIMEOUT).unwrap();
}

#[test]
fn a_step_that_lacks_a_replica_leaves_the_reservation_alone() {
    let (master, replica) = pair();
    let step = |pipeline| tasklock(&master.url()).args(["--step-of", pipeline]);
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
