//! `--replicas`: if no replica confirms a renewal or a result, it counts only while the host can reach
//! half of the masters.

use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Refresh, StoreErrorKind};

use crate::store::LOCK_KEY;
use crate::store::redis::host_names::swallow_connections;
use crate::support::cluster::{self, Cluster};
use crate::support::port::free_port;
use crate::support::process::with_file;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::rights::{leave_out, needs};
use crate::support::store::Client;
use crate::support::{Host, Job, wait_until};

/// Half of this is spent waiting for the replica.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How a master looks to the job's host.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Master {
    Up,
    Refusing,
    /// Connections time out, as in a partition.
    Silent,
    /// It accepts connections, but a login would take too long.
    Slow,
}
use Master::{Refusing, Silent, Slow, Up};

/// A Cluster whose masters go on accepting writes for as long as a test takes, whatever becomes of the others.
fn patient_cluster() -> Cluster {
    let cluster = Cluster::with(|node| node.user("unlisting on nopass ~* &* +@all -cluster"));
    for node in &cluster.nodes {
        node.command(&["CONFIG", "SET", "cluster-node-timeout", "600000"]);
    }
    cluster
}

/// The two masters that don't have the lock.
fn other_masters(cluster: &Cluster) -> impl Iterator<Item = &Server> {
    let own = cluster.master_of(LOCK_KEY).address();
    let masters = cluster.masters().iter();
    masters.filter(move |master| master.address() != own)
}

#[track_caller]
fn counts_without_replica(run: &mut Client) -> bool {
    run.claim.replicas = 1;
    match run.store.refresh(&run.claim, TIMEOUT) {
        Ok(reply) => {
            assert_eq!(reply, Refresh::Held);
            true
        }
        Err(error) => {
            assert_eq!(error.kind, StoreErrorKind::Unavailable, "{error}");
            assert!(error.message.starts_with("0 of 1 replicas"), "{error}");
            false
        }
    }
}

#[rstest]
#[case([Up, Up], true)]
#[case([Refusing, Up], true)]
#[case([Silent, Up], true)]
#[case([Slow, Slow], true)]
#[case([Refusing, Refusing], false)]
#[case([Silent, Silent], false)]
#[ignore = "slow"]
fn an_unconfirmed_renewal_needs_one_of_the_two_other_masters(
    #[case] others: [Master; 2],
    #[case] counts: bool,
) {
    let cluster = patient_cluster();
    let mut run = Host::with_url(&cluster.url()).client("run").holding();

    cluster.replica_of(LOCK_KEY).kill();
    let mut silent_ports = Vec::new();
    for (master, state) in other_masters(&cluster).zip(others) {
        match state {
            Up => {}
            Slow => master.freeze(),
            Refusing | Silent => master.kill(),
        }
        if state == Silent {
            silent_ports.push(swallow_connections(master.address()));
        }
    }

    assert_eq!(counts_without_replica(&mut run), counts);
}

/// The nodes keep 127.0.0.1 for each other and for the test, but the job only knows their names.
#[test]
#[ignore = "slow"]
fn a_job_outlives_a_missing_replica_after_the_other_masters_have_moved() {
    needs!(LinuxHost);
    let cluster = patient_cluster();
    let own_master = cluster.master_of(LOCK_KEY);
    let use_names = [
        "CONFIG",
        "SET",
        "cluster-preferred-endpoint-type",
        "hostname",
    ];
    if own_master.try_command(&use_names).is_err() {
        return leave_out("Redis 7 or later");
    }
    for master in other_masters(&cluster) {
        master.command(&["CONFIG", "SET", "cluster-announce-hostname", "other.test"]);
    }
    wait_until!({
        let nodes = own_master.text(&["CLUSTER", "NODES"]).unwrap();
        nodes.matches("other.test").count() == 2
    });

    let host = Host::with_url(&cluster::url_of([own_master]));
    let move_other_masters = |address: &str| {
        for master in other_masters(&cluster) {
            master.command(&["CONFIG", "SET", "bind", &format!("127.0.0.1 {address}")]);
        }
        host.work.write("hosts", format!("{address} other.test\n"))
    };
    let hosts = move_other_masters("127.0.0.2");
    let run = host.tasklock("--name job --ttl 20s --replicas 1");
    let mut job = Job::start(run.under(with_file("/etc/hosts", &hosts)));
    cluster.replica_of(LOCK_KEY).kill();
    job.running.wait_for_stderr("0 of 1 replicas");

    move_other_masters("127.0.0.3");

    let after_lease = own_master.first_slot().ends + Duration::from_secs(20);
    wait_until!(own_master.first_slot().ends > after_lease || !job.running.is_running());
    assert!(job.running.is_running(), "{}", job.running.stderr());
    job.succeed();
}

#[test]
#[ignore = "slow"]
fn a_master_that_refuses_to_list_the_others_is_trusted() {
    let cluster = patient_cluster();
    let url = cluster.url().replace("://", "://unlisting@");
    let mut run = Host::with_url(&url).client("run").holding();

    cluster.replica_of(LOCK_KEY).kill();
    for master in other_masters(&cluster) {
        master.kill();
    }

    assert!(counts_without_replica(&mut run));
}

/// A proxy stands in for Clusters of other sizes. A small one may announce addresses that no client can use.
#[rstest]
#[case(1, 0, true)]
#[case(2, 0, true)]
#[case(4, 2, true)]
#[case(4, 1, false)]
#[case(5, 3, true)]
#[case(5, 2, false)]
#[ignore = "slow"]
fn half_of_the_masters_are_enough_and_fewer_than_three_are_trusted(
    #[case] masters: usize,
    #[case] reachable: usize,
    #[case] counts: bool,
) {
    let node = Server::with().cluster_node().start();
    cluster::change_slots(&node, "ADDSLOTS", 0..cluster::SLOTS);
    wait_until!(cluster::is_ok(&node));
    let proxy = Proxy::start(node.address());
    let url = format!("redis+cluster://{}", proxy.address());
    let mut run = Host::with_url(&url).client("run").holding();

    let listeners = Vec::from_iter((0..reachable).map(|_| Proxy::start(node.address())));
    let mut reply = format!("*{masters}");
    for index in 0..masters {
        let listener = listeners.get(index);
        let port = listener.map_or_else(free_port, |listener| listener.address().port());
        reply += &format!("\r\n*3\r\n:{index}\r\n:{index}\r\n*2\r\n$9\r\n127.0.0.1\r\n:{port}");
    }
    proxy.answer("CLUSTER", &reply);

    assert_eq!(counts_without_replica(&mut run), counts);
}

/// The run repeats its release until its lease has run out.
#[rstest]
#[case::one_master_is_gone(1, "the result of \"job\" is recorded on fewer replicas")]
#[case::cut_off(2, "could not be recorded")]
#[ignore = "slow"]
fn an_unconfirmed_result_counts_only_if_the_master_is_not_cut_off(
    #[case] lost_masters: usize,
    #[case] message: &str,
) {
    let cluster = patient_cluster();
    let host = Host::with_url(&cluster.url());
    let job = Job::start(host.tasklock("--name job --ttl 30s --once-key v1 --replicas 1"));

    cluster.replica_of(LOCK_KEY).kill();
    for master in other_masters(&cluster).take(lost_masters) {
        master.kill();
    }

    job.succeed().expect_in_stderr(message);
}
