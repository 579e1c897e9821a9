//! The node that has the lock fails, or hands over to its replica.

use std::thread;

use tasklock::model::Refresh;
use tasklock::store::Location;

use super::{KEY, through};
use crate::store::redis::at;
use crate::support::cluster::{Cluster, is_master};
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, TIMEOUT};
use crate::support::{Host, wait_until};

/// How a replica takes the place of its master.
#[derive(Clone, Copy, Debug)]
enum ReleaseReason {
    Killed,
    Frozen,
    HandsOver,
}

impl ReleaseReason {
    fn begin(self, master: &Server, replica: &Server) {
        match self {
            ReleaseReason::Killed => master.kill(),
            ReleaseReason::Frozen => master.freeze(),
            ReleaseReason::HandsOver => drop(replica.command(&["CLUSTER", "FAILOVER"])),
        }
    }
}

/// Waits until the replica has every write. WAIT counts only those of its own connection.
#[track_caller]
fn wait_for_replica(master: &Server) {
    master.command(&["SET", &format!("{{{KEY}}}:marker"), "1"]);
    wait_until!(master.number(&["WAIT", "1", "0"]) == 1);
}

/// At a time, because each of them waits for other nodes.
#[test]
fn a_lock_and_its_queue_survive_the_loss_of_their_node() {
    let ends = [
        ReleaseReason::Killed,
        ReleaseReason::Frozen,
        ReleaseReason::HandsOver,
    ];
    let tests = ends.map(|end| thread::spawn(move || survive(end)));
    tests.into_iter().for_each(|test| test.join().unwrap());
}

fn survive(end: ReleaseReason) {
    let cluster = Cluster::start();
    let (master, replica) = (cluster.master_of(KEY), cluster.replica_of(KEY));
    let at = at(&cluster.url());
    let (mut run, mut waiter) = (Client::new(&at, "a"), Client::new(&at, "b"));
    let fence = run.acquire().fence;
    waiter.queue();
    wait_for_replica(master);
    end.begin(master, replica);
    run.renew();
    wait_until!(is_master(replica));
    if matches!(end, ReleaseReason::Killed) {
        // The new master has none. The run waits half of this time for one.
        run.claim.replicas = 1;
        let kept = run.store.refresh(&run.claim, TIMEOUT / 3);
        assert_eq!(kept.unwrap(), Refresh::Held);
    }
    assert!(run.holds(&waiter.queue().held.unwrap()), "{end:?}");
    run.finish(FAILED);
    assert!(waiter.wait_for_grant().fence > fence, "{end:?}");
}

/// How often a command was called since the last CONFIG RESETSTAT. MONITOR does not show CLUSTER in Redis 6.
#[track_caller]
fn calls(server: &Server, command: &str) -> u64 {
    // Redis 7 counts each subcommand: `cmdstat_cluster|slots`.
    let stats = server.info("commandstats").into_iter();
    let is_it = |name: &str| name.split('|').next() == Some(&format!("cmdstat_{command}"));
    let counts = stats.filter(|(name, _)| is_it(name)).map(|(_, fields)| {
        let count = fields
            .strip_prefix("calls=")
            .and_then(|rest| rest.split(',').next());
        count.unwrap().parse::<u64>().unwrap()
    });
    counts.sum()
}

#[test]
fn the_only_node_of_the_url_may_fail_once_a_run_knows_the_others() {
    thread::scope(|scope| {
        scope.spawn(|| lose_the_only_node_of(through));
        scope.spawn(|| lose_the_only_node_of(|node| at(&node.url())));
    });
}

fn lose_the_only_node_of(url_of: fn(&Server) -> Location) {
    let cluster = Cluster::start();
    let (master, replica) = (cluster.master_of(KEY), cluster.replica_of(KEY));
    let mut run = Client::new(&url_of(master), "a");
    run.acquire();
    // A short run does not ask for them.
    master.command(&["CONFIG", "RESETSTAT"]);
    wait_until!({
        run.renew();
        calls(master, "cluster") > 0
    });
    wait_for_replica(master);
    ReleaseReason::Killed.begin(master, replica);
    run.renew();
    run.finish(FAILED);
}

#[test]
fn output_is_recorded_after_the_only_node_of_the_url_has_failed() {
    let cluster = Cluster::start();
    let (master, replica) = (cluster.master_of(KEY), cluster.replica_of(KEY));
    let host = Host::with_url(&master.url());
    let mut gate = host.work.gate("gate");
    master.command(&["CONFIG", "RESETSTAT"]);
    let job = host
        .tasklock("--name job --record-output")
        .sh("read reason <gate; echo $reason >&2; exit 3")
        .start();
    wait_until!(calls(master, "cluster") > 0);
    wait_for_replica(master);

    master.kill();
    wait_until!(is_master(replica));
    gate.send("disk full");
    job.wait().expect_code(3);

    let logs = host.tasklock("logs job").url(&replica.url()).run();
    logs.expect_in_stdout("disk full");
}

#[test]
fn nodes_that_refuse_us_do_not_end_a_job_or_a_wait_during_a_failover() {
    let cluster = Cluster::start();
    let (master, replica) = (cluster.master_of(KEY), cluster.replica_of(KEY));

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

    let at = at(&cluster.url().replace("://", "://job:secret@"));
    let (mut run, mut waiter) = (Client::new(&at, "a"), Client::new(&at, "b"));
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

#[test]
fn a_node_that_has_left_the_cluster_is_not_asked_again() {
    let cluster = Cluster::start();
    let (master, replica) = (cluster.master_of(KEY), cluster.replica_of(KEY));
    let stranger = Server::start();
    let proxy = Proxy::start(master.address());
    let slots_with = |other: &Server| {
        let ports = [proxy.address().port(), other.address().port()];
        let nodes = ports.map(|port| format!("\r\n*2\r\n$9\r\n127.0.0.1\r\n:{port}"));
        format!("*1\r\n*4\r\n:0\r\n:16383{}", nodes.concat())
    };
    let discoveries = || {
        proxy
            .requests()
            .iter()
            .filter(|words| words[0] == "CLUSTER")
            .count()
    };
    let mut run = Client::new(&at(&proxy.url()), "a");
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
    assert_eq!(calls(&stranger, "evalsha"), 0);
}
