//! `--replicas`: a free lock isn't granted while too few replicas are ready to confirm it.

use rstest::rstest;

use super::{demote, master_and_replica};
use crate::support::redis::Server;
use crate::support::{Cmd, Host, Job, Redis, cluster, wait_until};

const SHORTAGE: &str = "are ready to confirm the lock";

/// The message of a run that was granted the lock, and had to give it back.
const UNCONFIRMED: &str = "acknowledged the lock";

/// A run that requires one replica, and writes its alerts to the file `alerts`.
fn tasklock(host: &Host, args: &str) -> Cmd {
    let hook = host.own_hook("echo $TASKLOCK_EVENT >>alerts");
    host.tasklock(&format!("--name job --replicas 1 {args}"))
        .env("TASKLOCK_NOTIFY", hook)
}

fn add_replica(master: &Server) -> Server {
    master.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
    let replica = Server::start();
    demote(&replica, master);
    wait_until!(replica_field(master, "state").as_deref() == Some("online"));
    replica
}

/// A field of the first replica's line in the master's `INFO`.
fn replica_field(master: &Server, name: &str) -> Option<String> {
    let line = master.info("replication").remove("slave0")?;
    let mut fields = line.split(',').filter_map(|field| field.split_once('='));
    Some(fields.find(|field| field.0 == name)?.1.to_owned())
}

/// How many requests for a lock have looked at the replicas.
fn count_checks(commands: &[String]) -> usize {
    commands.iter().filter(|name| *name == "INFO").count()
}

fn syncing(master: &Server, replica: &Server) {
    master.command(&["CONFIG", "SET", "repl-diskless-sync", "yes"]);
    master.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "600"]);
    demote(replica, master);
    wait_until!(replica_field(master, "state").as_deref() == Some("wait_bgsave"));
}

/// The master calls the replica online, although that is still loading the data.
fn without_offset(master: &Server, replica: &Server) {
    master.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
    master.command(&["SET", "data", "1"]);
    replica.command(&["CONFIG", "SET", "key-load-delay", "600000000"]);
    demote(replica, master);
    wait_until!(replica_field(master, "state").as_deref() == Some("online"));
    master.command(&["SET", "data", "2"]);
    assert_eq!(replica_field(master, "offset").unwrap(), "0");
}

fn silent(master: &Server, replica: &Server) {
    master.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
    demote(replica, master);
    wait_until!({
        master.command(&["INCR", "data"]);
        replica_field(master, "offset").is_some_and(|offset| offset != "0")
    });
    replica.freeze();
    wait_until!(
        replica_field(master, "lag")
            .unwrap()
            .parse::<u32>()
            .unwrap()
            > 3
    );
}

#[rstest]
#[case::absent(|_: &Server, _: &Server| {})]
#[case::syncing(syncing)]
#[case::without_offset(without_offset)]
#[ignore = "slow"]
#[case::silent(silent)]
fn a_waiter_is_queued_and_told_why_if_the_replica_is(#[case] prepare: fn(&Server, &Server)) {
    let host = Host::new(Redis);
    let replica = Server::start();
    prepare(host.redis(), &replica);

    let waiter = tasklock(&host, "--wait 1h true").start_waiting();

    host.wait_for_waiters("job", 1);
    host.expect_free("job");
    let reason = format!("0 of 1 replicas of {} {SHORTAGE}", host.url);
    assert_eq!(
        waiter.stderr(),
        format!("tasklock: waiting for \"job\" for up to 1m: {reason}; position 1 in the queue\n")
    );
}

/// Until the master's first write, a healthy replica has the offset 0 too.
#[test]
fn the_replica_of_an_unused_master_is_ready() {
    let master = Server::with()
        .config("repl-ping-replica-period", "3600")
        .start();
    let _replica = add_replica(&master);
    let host = Host::with_url(&master.url());

    let run = tasklock(&host, "--wait 1h --store-timeout 20s --ttl 5m true").run();

    run.expect_code(0).expect_silent();
}

#[test]
#[ignore = "slow"]
fn the_ready_replicas_of_a_cluster_node_are_counted() {
    let host = Host::with_url(&cluster::shared().url());

    let run = host.tasklock("--name short-of-replicas --replicas 2 true");

    run.run()
        .expect_error(69, "1 of 2 replicas of redis://")
        .expect_in_stderr(SHORTAGE);
}

/// With `--on-unavailable run`, a waiter that gave up would run without a fencing token.
#[test]
#[ignore = "slow"]
fn waiters_keep_their_order_until_the_replica_is_back() {
    let (master, replica) = master_and_replica();
    let host = Host::with_url(&master.url());
    let holder = Job::start(tasklock(&host, "--ttl 10m"));
    let start_waiter = |number: usize| {
        let run = tasklock(&host, "-q --wait 1h --on-unavailable run");
        let script = format!("echo {number} ${{TASKLOCK_FENCE:+locked}} >>work");
        let waiter = run.sh(&script).start();
        host.wait_for_waiters("job", number);
        waiter
    };
    let mut waiters = vec![start_waiter(1), start_waiter(2)];
    master.wait_for_renewal();

    replica.kill();
    wait_until!(replica_field(&master, "state").is_none());
    holder.succeed();
    waiters.extend([start_waiter(3), start_waiter(4)]);
    replica.start_again();

    for waiter in waiters {
        waiter.wait().expect_code(0).expect_silent();
    }
    let work = host.work.read("work");
    assert_eq!(work, "1 locked\n2 locked\n3 locked\n4 locked\n");
    assert_eq!(host.work.read("alerts"), "");
}

#[rstest]
#[case::plain(&["--store-timeout", "1m", "--ttl", "10m"])]
#[case::cron(&["--cron", "0 * * * *"])]
#[ignore = "slow"]
fn a_run_without_a_wait_retries_until_the_replica_is_back(#[case] args: &[&str]) {
    let host = Host::new(Redis);
    let monitor = host.redis().monitor();
    let run = tasklock(&host, "").args(args).under(host.cron());
    let run = run.sh("echo ran").start();
    run.wait_until(|| count_checks(&monitor.in_scripts()) > 0);
    drop(monitor);

    let _replica = add_replica(host.redis());

    run.wait()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
    assert_eq!(host.work.read("alerts"), "");
}

/// A waiter that is ahead doesn't turn the outage into a skip.
#[rstest]
#[case::plain("", 69, "", "unavailable\n")]
#[case::waiting("--wait 1s", 69, "", "unavailable\n")]
#[case::skip("--on-unavailable skip", 75, "", "unavailable\n")]
#[case::waiting_to_skip("--wait 1s --on-unavailable skip", 75, "", "unavailable\n")]
#[case::waiting_to_run("--wait 1s --on-unavailable run", 0, "ran\n", "unavailable\n")]
#[ignore = "slow"]
fn giving_up_is_an_outage(
    #[case] args: &str,
    #[case] code: i32,
    #[case] output: &str,
    #[case] alerts: &str,
) {
    let host = Host::new(Redis);
    let _ahead = tasklock(&host, "--wait 1h true").start_waiting();

    let run = tasklock(&host, args).sh("echo ran").run();

    run.expect_code(code)
        .expect_exact_stdout(output)
        .expect_in_stderr(&format!("0 of 1 replicas of {} {SHORTAGE}", host.url));
    assert_eq!(host.work.read("alerts"), alerts);
    let status = host.tasklock("status --json job").run().json();
    assert_eq!(status["waiting"], 1);
    assert_eq!(status["skips"], 0);
}

/// Jobs without `--replicas` still work, so the alert doesn't stand for them.
#[test]
#[ignore = "slow"]
fn the_alert_does_not_hold_back_that_of_a_later_outage() {
    let host = Host::new(Redis);
    let run = tasklock(&host, "--notify-interval 1h --store-timeout 2s true");
    run.clone().run().expect_code(69);
    run.clone().run().expect_code(69);
    assert_eq!(host.work.read("alerts"), "unavailable\n");

    host.redis().kill();
    run.run().expect_code(69);

    assert_eq!(host.work.read("alerts"), "unavailable\nunavailable\n");
}

#[test]
#[ignore = "slow"]
fn acquire_waits_for_the_replica_too() {
    let host = Host::new(Redis);
    let acquire = host.tasklock("acquire job --ttl 5m --token some-token --replicas 1 --wait 1h");
    let acquire = acquire.start_waiting();

    let _replica = add_replica(host.redis());

    acquire.wait().expect_code(0).expect_in_stderr(SHORTAGE);
    host.expect_held("job");
}

#[rstest]
#[case::replace("--wait 1h --replace waiting", 69)]
#[case::run_without_a_wait("--on-unavailable run", 0)]
#[ignore = "slow"]
fn some_runs_take_the_lock_without_looking_at_the_replicas(#[case] args: &str, #[case] code: i32) {
    let host = Host::new(Redis);

    let run = tasklock(&host, args).arg("true").run();

    run.expect_code(code).expect_in_stderr(UNCONFIRMED);
}

#[rstest]
fn a_dry_run_does_not_look_at_the_replicas(#[values("", "--wait 1h")] wait: &str) {
    let host = Host::new(Redis);

    let run = tasklock(&host, wait).args(["--dry-run", "true"]).run();

    run.expect_code(0).expect_not_printed("replicas");
}

#[test]
fn a_run_without_the_option_does_not_look_at_the_replicas() {
    let host = Host::new(Redis);
    let monitor = host.redis().monitor();

    host.tasklock("--name job true").run().expect_code(0);

    assert_eq!(count_checks(&monitor.in_scripts()), 0);
}

#[rstest]
#[case::done("--name job --once-key v1 true", "is done")]
#[case::min_hold("--name job --min-hold 1h true", "stays locked")]
#[case::paused("pause job 1h", "paused by")]
#[case::held("acquire job --ttl 1h --token some-token", "held by")]
fn a_run_that_is_skipped_anyway_sends_no_alert(#[case] earlier: &str, #[case] reason: &str) {
    let host = Host::new(Redis);
    host.tasklock(earlier).run().expect_code(0);

    let run = tasklock(&host, "--once-key v1 true").run();

    run.expect_error(75, reason);
    assert_eq!(host.work.read("alerts"), "");
}

#[test]
#[ignore = "slow"]
fn if_the_server_does_not_say_the_grant_still_needs_its_confirmation() {
    let (master, replica) = master_and_replica();
    master.command(&["ACL", "SETUSER", "default", "-info"]);
    let host = Host::with_url(&master.url());
    let run = tasklock(&host, "--wait 1h true");
    run.clone().run().expect_code(0).expect_silent();

    replica.kill();

    run.run().expect_error(69, UNCONFIRMED);
}
