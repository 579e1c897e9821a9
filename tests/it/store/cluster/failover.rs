//! The node that has the lock fails, or hands over to its replica.

use std::thread;

use rstest::rstest;
use tasklock::model::Refresh;

use crate::store::LOCK_KEY;
use crate::support::cluster::{Cluster, is_master};
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::store::{FAILED, TIMEOUT};
use crate::support::{Host, wait_until};

/// How a replica takes the place of its master.
#[derive(Clone, Copy, Debug)]
enum Failover {
    MasterKilled,
    MasterFrozen,
    Planned,
}

/// Waits until the replica has every write. WAIT counts only those of its own connection.
#[track_caller]
fn wait_for_replica(master: &Server) {
    master.command(&["SET", &format!("{{{LOCK_KEY}}}:marker"), "1"]);
    wait_until!(master.number(&["WAIT", "1", "0"]) == 1);
}

#[rstest]
#[ignore = "slow"]
fn a_lock_and_its_queue_survive_the_loss_of_their_node(
    #[values(Failover::MasterKilled, Failover::MasterFrozen, Failover::Planned)] failover: Failover,
) {
    let cluster = Cluster::start();
    let master = cluster.master_of(LOCK_KEY);
    let replica = cluster.replica_of(LOCK_KEY);
    let host = Host::with_url(&cluster.url());
    let [mut run, mut waiter] = ["run", "waiter"].map(|who| host.client(who));
    let fence = run.acquire().fence;
    waiter.queue();
    wait_for_replica(master);

    match failover {
        Failover::MasterKilled => master.kill(),
        Failover::MasterFrozen => master.freeze(),
        Failover::Planned => drop(replica.command(&["CLUSTER", "FAILOVER"])),
    }

    run.renew();
    wait_until!(is_master(replica));
    if matches!(failover, Failover::MasterKilled) {
        // The new master has no replica. The renewal waits half its timeout for one, and counts anyway.
        run.claim.replicas = 1;
        let kept = run.store.refresh(&run.claim, TIMEOUT / 3);
        assert_eq!(kept.unwrap(), Refresh::Held);
    }

    assert!(run.holds(&waiter.queue().held.unwrap()));
    run.finish(FAILED);
    assert!(waiter.wait_for_grant().fence > fence);
}

/// How often a command was called since the last CONFIG RESETSTAT. MONITOR does not show CLUSTER in Redis 6.
#[track_caller]
fn count_calls(server: &Server, command: &str) -> u64 {
    // Redis 7 counts each subcommand: `cmdstat_cluster|slots`.
    let stats = server.info("commandstats").into_iter();
    let is_command = |name: &str| name.split('|').next() == Some(&format!("cmdstat_{command}"));
    let counts = stats
        .filter(|(name, _)| is_command(name))
        .map(|(_, fields)| {
            let count = fields
                .strip_prefix("calls=")
                .and_then(|rest| rest.split(',').next());
            count.unwrap().parse::<u64>().unwrap()
        });
    counts.sum()
}

#[rstest]
#[ignore = "slow"]
fn the_only_node_of_the_url_may_fail_once_a_run_knows_the_others(
    #[values("redis+cluster", "redis")] scheme: &str,
) {
    let cluster = Cluster::start();
    let master = cluster.master_of(LOCK_KEY);
    let host = Host::with_url(&format!("{scheme}://{}", master.address()));
    let mut run = host.client("run");
    run.acquire();

    // A run fetches the list of nodes only after it has held the lock for a while.
    master.command(&["CONFIG", "RESETSTAT"]);
    wait_until!({
        run.renew();
        count_calls(master, "cluster") > 0
    });
    wait_for_replica(master);

    master.kill();

    run.renew();
    run.finish(FAILED);
}

#[test]
#[ignore = "slow"]
fn output_is_recorded_after_the_only_node_of_the_url_has_failed() {
    let cluster = Cluster::start();
    let master = cluster.master_of(LOCK_KEY);
    let replica = cluster.replica_of(LOCK_KEY);
    let host = Host::with_url(&master.url());
    let mut gate = host.work.gate("gate");
    master.command(&["CONFIG", "RESETSTAT"]);
    let job = host
        .tasklock("--name job --record-output")
        .sh("read reason <gate; echo $reason >&2; exit 3")
        .start();

    // The run has to learn of the other nodes first.
    wait_until!(count_calls(master, "cluster") > 0);
    wait_for_replica(master);

    master.kill();
    wait_until!(is_master(replica));
    gate.send("disk full");
    job.wait().expect_code(3);

    let logs = host.tasklock("logs job").url(&replica.url()).run();
    logs.expect_in_stdout("disk full");
}

/// While their master is down, both clients try the other nodes. A denial is normally a permanent
/// error, but here the clients have to keep trying until the replica has taken over.
#[test]
#[ignore = "slow"]
fn nodes_that_deny_access_stop_neither_a_holder_nor_a_waiter_during_a_failover() {
    let cluster = Cluster::start();
    let master = cluster.master_of(LOCK_KEY);
    let replica = cluster.replica_of(LOCK_KEY);

    // Of the nodes that never have the lock, one rejects the login, and one forbids scripts.
    let is_bystander = |node: &&Server| ![master.pid(), replica.pid()].contains(&node.pid());
    let bystanders: Vec<&Server> = cluster.nodes.iter().filter(is_bystander).collect();
    for node in &cluster.nodes {
        node.command(&[
            "ACL", "SETUSER", "job", "on", ">secret", "~*", "&*", "+@all",
        ]);
    }
    bystanders[0].command(&["ACL", "DELUSER", "job"]);
    bystanders[1].command(&["ACL", "SETUSER", "job", "-@scripting"]);

    let host = Host::with_url(&cluster.url().replace("://", "://job:secret@"));
    let [mut run, mut waiter] = ["run", "waiter"].map(|who| host.client(who));
    run.acquire();
    waiter.queue();
    wait_for_replica(master);

    master.kill();

    thread::scope(|scope| {
        scope.spawn(|| run.renew());
        scope.spawn(|| waiter.queue());
    });
    run.finish(FAILED);
    waiter.wait_for_grant();
}

/// The first list of nodes includes `stranger`, and the second doesn't. When the master fails, the
/// run must try only the nodes of the latest list.
#[test]
#[ignore = "slow"]
fn a_node_that_has_left_the_cluster_is_not_asked_again() {
    let cluster = Cluster::start();
    let master = cluster.master_of(LOCK_KEY);
    let replica = cluster.replica_of(LOCK_KEY);
    let stranger = Server::start();
    let proxy = Proxy::start(master.address());

    // This reply to CLUSTER SLOTS makes the proxy the master of all hash slots, with `other` as its replica.
    let slots_with = |other: &Server| {
        let ports = [proxy.address().port(), other.address().port()];
        let nodes = ports.map(|port| format!("\r\n*2\r\n$9\r\n127.0.0.1\r\n:{port}"));
        format!("*1\r\n*4\r\n:0\r\n:16383{}", nodes.concat())
    };
    let discoveries = || {
        proxy
            .requests()
            .iter()
            .filter(|args| args[0] == "CLUSTER")
            .count()
    };
    let mut run = Host::with_url(&proxy.url()).client("run");
    run.acquire();

    // A run fetches the list of nodes again after a reconnect.
    for node in [&stranger, replica] {
        proxy.answer("CLUSTER", &slots_with(node));
        proxy.cut();
        let before = discoveries();
        wait_until!({
            run.renew();
            discoveries() > before
        });
    }

    wait_for_replica(master);
    master.kill();
    run.renew();
    assert_eq!(count_calls(&stranger, "evalsha"), 0);
}
