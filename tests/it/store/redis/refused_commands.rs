//! Servers that refuse a command in their own words.

use rstest::rstest;

use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, url_of};
use crate::support::{DONE, Host, Job, cluster};

const REFUSALS: [&str; 3] = [
    "-ERR Cluster mode is not enabled",
    "-ERR command is not allowed",
    "-UNSUPPORTED not on this plan",
];

const OUTAGES: [&str; 4] = [
    "-LOADING Redis is loading the dataset in memory",
    "-BUSY Redis is busy running a script",
    "-MASTERDOWN Link with MASTER is down",
    "-ERR max number of clients reached",
];

/// Subcommands that list locks send CLUSTER SLOTS to find any other nodes. Servers word their
/// refusals differently, and none of these may be retried as if it were an outage.
#[test]
fn any_refusal_of_cluster_slots_means_that_there_is_no_cluster() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let sentinel = Fake::naming_address("127.0.0.1", proxy.address().port());
    let host = Host::with_url(&server.url());
    host.tasklock("--name backup true").run().expect_code(0);

    for refusal in REFUSALS {
        proxy.answer("CLUSTER", refusal);
        for url in [proxy.url(), url_of(&[sentinel.address()])] {
            // Repeating the request until this timeout would make the test fail.
            for args in ["list", "history", "status back*"] {
                let finished = host
                    .tasklock(&format!("{args} --store-timeout 10m"))
                    .url(&url)
                    .run();
                finished.expect_code(0).expect_in_stdout("backup");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_list_fails_rather_than_leave_out_the_other_nodes_of_a_cluster() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let cluster_url = proxy.url().replace("redis:", "redis+cluster:");

    // An outage leaves open whether there are other nodes. With a Cluster URL, so does a refusal.
    let mut cases = OUTAGES.map(|outage| (proxy.url(), outage)).to_vec();
    cases.push((cluster_url, REFUSALS[1]));
    for (url, reply) in cases {
        proxy.answer("CLUSTER", reply);
        let host = Host::with_url(&url);
        let finished = host.tasklock("list --store-timeout 2s").run();
        finished.expect_code(69).expect_in_stderr(&reply[1..]);
    }
}

#[rstest]
#[case::unsupported("-ERR SUBSCRIBE is not supported in cluster mode yet")]
#[case::memory_is_full("-OOM command not allowed when used memory > 'maxmemory'.")]
#[ignore = "slow"]
fn a_waiter_polls_after_any_refusal_of_subscribe(#[case] refusal: &str) {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    proxy.answer("SUBSCRIBE", refusal);
    let host = Host::with_url(&proxy.url());
    let job = Job::start(host.tasklock("--name job"));

    host.tasklock("--name job --wait 2s true")
        .run()
        .expect_code(75);

    let waiter = host.tasklock("--name job --wait 1m true").start_waiting();
    job.finish().expect_code(DONE).expect_silent();
    waiter.wait().expect_code(0);
}

/// In an outage, `--on-unavailable run` starts the command without a lock. This error is permanent,
/// so tasklock exits with 78 instead.
#[test]
fn a_command_that_scripts_may_not_call_is_not_an_outage() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    proxy.answer(
        "EVALSHA",
        "-ERR This Redis command is not allowed from script script: 53aa, on @user_script:13.",
    );

    let host = Host::with_url(&proxy.url());
    let run = host
        .tasklock("--name job --on-unavailable run echo ran")
        .run();

    run.expect_code(78)
        .expect_in_stderr("cannot store locks")
        .expect_exact_stdout("");
}

#[test]
#[ignore = "slow"]
fn the_late_check_fails_if_a_cluster_node_refuses_to_name_the_others() {
    let proxy = Proxy::start(cluster::shared().masters()[0].address());
    proxy.answer(
        "CLUSTER",
        "-NOPERM this user has no permissions to run the 'cluster|slots' command",
    );

    let check = Host::with_url(&proxy.url()).tasklock("status --late").run();

    check.expect_code(77).expect_in_stdout("UNKNOWN");
}
