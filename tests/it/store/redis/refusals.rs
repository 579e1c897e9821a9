//! Servers that refuse a command in their own words.

use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, url_of};
use crate::support::{Cmd, DONE, Finished, Job};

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

fn tasklock(url: &str, args: &str) -> Finished {
    let tasklock = Cmd::tasklock().args(args.split(' '));
    tasklock.env("TASKLOCK_URL", url).run()
}

#[test]
fn any_refusal_of_cluster_slots_means_that_there_is_no_cluster() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let sentinel = Fake::naming_address("127.0.0.1", proxy.address().port());
    tasklock(&server.url(), "--name backup true").expect_code(0);

    for refusal in REFUSALS {
        proxy.answer("CLUSTER", refusal);
        for url in [proxy.url(), url_of(&[sentinel.address()])] {
            // Repeating the request until this timeout would make the test fail.
            for args in ["list", "history", "status back*"] {
                let finished = tasklock(&url, &format!("{args} --store-timeout 10m"));
                finished.expect_code(0).expect_in_stdout("backup");
            }
        }
    }
}

#[test]
fn a_list_fails_rather_than_leave_out_the_other_nodes_of_a_cluster() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let cluster_url = proxy.url().replace("redis:", "redis+cluster:");

    let mut cases = OUTAGES.map(|outage| (proxy.url(), outage)).to_vec();
    cases.push((cluster_url, REFUSALS[1]));
    for (url, reply) in cases {
        proxy.answer("CLUSTER", reply);
        let finished = tasklock(&url, "list --store-timeout 2s");
        finished.expect_code(69).expect_in_stderr(&reply[1..]);
    }
}

#[test]
fn a_waiter_polls_after_any_refusal_of_subscribe() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    proxy.answer(
        "SUBSCRIBE",
        "-ERR SUBSCRIBE is not supported in cluster mode yet",
    );
    let job = Job::start(Cmd::lock("job", &proxy.url()));

    tasklock(&proxy.url(), "--name job --wait 2s true").expect_code(75);

    let waiter = Cmd::lock("job", &proxy.url()).args(["--wait", "1m", "true"]);
    let mut waiter = waiter.start();
    waiter.wait_for_stderr("waiting for");
    job.finish().expect_code(DONE).expect_silent();
    waiter.wait().expect_code(0);
}

#[test]
fn a_command_that_scripts_may_not_call_is_not_an_outage() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    proxy.answer(
        "EVALSHA",
        "-ERR This Redis command is not allowed from script script: 53aa, on @user_script:13.",
    );

    let run = tasklock(&proxy.url(), "--name job --on-unavailable run echo ran");

    run.expect_code(78)
        .expect_in_stderr("cannot store locks")
        .expect_exact_stdout("");
}
