//! With Sentinel or a Cluster, the master restarts too quickly for a failover, and one request outlasts that outage.
//! `redis/restart.rs` has the same cases for a single server.

use std::time::{SystemTime, UNIX_EPOCH};

use rstest::rstest;
use serde_json::json;

use super::{LOCK_KEY, STATE_KEY, sentinel_monitoring, write_record};
use crate::support::cluster::Cluster;
use crate::support::proxy::{Loss, Proxy};
use crate::support::redis::{Builder, Server};
use crate::support::sentinel::url_of;
use crate::support::{Cmd, Finished, Host, Job, Running, process, wait_until};

/// With these options, neither a request nor a lease runs out during a test.
const PATIENT: &str = "--name job --ttl 10m --store-timeout 1m";

#[derive(Clone, Copy)]
enum Layout {
    Sentinel,
    Cluster,
}

enum Servers {
    Watched { master: Server, _sentinel: Server },
    Cluster(Cluster),
}

struct Deployment {
    servers: Servers,
    /// Leads to the Sentinel, or to a node that redirects to the master. It sees one request in each round.
    entrance: Proxy,
    host: Host,
}

impl Deployment {
    fn start(layout: Layout, settings: fn(Builder) -> Builder) -> Deployment {
        let (servers, entrance, url) = match layout {
            Layout::Sentinel => {
                let master = settings(Server::with()).start();
                let sentinel = sentinel_monitoring(master.address()).start();
                let entrance = Proxy::start(sentinel.address());
                let url = url_of(&[entrance.address()]);
                let servers = Servers::Watched {
                    master,
                    _sentinel: sentinel,
                };
                (servers, entrance, url)
            }
            Layout::Cluster => {
                let cluster = Cluster::with(|node| {
                    settings(node).config("cluster-replica-no-failover", "yes")
                });
                let entrance = Proxy::start(cluster.other_than(LOCK_KEY).address());
                let url = format!("redis+cluster://{}", entrance.address());
                (Servers::Cluster(cluster), entrance, url)
            }
        };
        Deployment {
            servers,
            entrance,
            host: Host::with_url(&url),
        }
    }

    fn master(&self) -> &Server {
        match &self.servers {
            Servers::Watched { master, .. } => master,
            Servers::Cluster(cluster) => cluster.master_of(LOCK_KEY),
        }
    }

    fn rounds(&self) -> usize {
        let starts_round = |word: &String| {
            let word = word.to_lowercase();
            word == "evalsha" || word == "get-master-addr-by-name"
        };
        let requests = self.entrance.requests();
        let rounds = requests.iter().filter(|args| args.iter().any(starts_round));
        rounds.count()
    }

    /// Starts the stopped master once another round has failed.
    fn come_back_after_a_round(&self) {
        let before = self.rounds();
        wait_until!(self.rounds() >= before + 2);
        self.master().start_again();
    }

    fn start_during_restart(&self, run: Cmd) -> Running {
        self.master().stop();
        let run = run.start();
        self.come_back_after_a_round();
        run
    }
}

fn has_had_pause(master: &Server) -> bool {
    // A node of a Cluster refuses requests for two seconds after its start.
    master.try_command(&["HEXISTS", STATE_KEY, "pause"]) == Ok(redis::Value::Int(1))
}

/// The holder is frozen, so that the new run is the first to reconnect. With `--wait`, that run starts once the
/// holder's job has exited.
#[rstest]
#[case::without_wait("", 75)]
#[case::with_wait("--wait 1m", 0)]
#[case::with_replace("--wait 1m --replace waiting", 0)]
#[case::with_cron("--cron @hourly", 75)]
#[ignore = "slow"]
fn a_run_whose_round_has_failed_gives_the_holder_time_to_take_back_its_lock(
    #[case] options: &str,
    #[case] code: i32,
    #[values(Layout::Sentinel, Layout::Cluster)] layout: Layout,
) {
    let deployment = Deployment::start(layout, |server| server);
    let host = &deployment.host;
    let mut holder = Job::start(host.tasklock("--name job --ttl 10m"));
    let run = host
        .tasklock(&format!("{PATIENT} {options}"))
        .sh(&format!("! kill -0 {} 2>/dev/null", holder.child));

    process::freeze(holder.running.pid());
    let mut run = deployment.start_during_restart(run);
    wait_until!(has_had_pause(deployment.master()) || !run.is_running());
    assert!(has_had_pause(deployment.master()), "{}", run.wait());
    process::thaw(holder.running.pid());

    holder
        .running
        .wait_for_stderr("the key of \"job\" had vanished");
    if code == 75 {
        wait_until!(!run.is_running());
    }
    holder.succeed();
    run.wait().expect_code(code);
}

#[rstest]
#[case::known_lock("job", "", false)]
#[case::known_lock_with_cron("job", "--cron @hourly", false)]
#[case::new_lock("other", "", true)]
#[case::new_lock_with_cron("other", "--cron @hourly", true)]
#[ignore = "slow"]
fn after_a_failed_round_only_a_lock_without_a_record_is_paused_and_the_run_then_starts(
    #[case] known: &str,
    #[case] options: &str,
    #[case] is_paused: bool,
    #[values(Layout::Sentinel, Layout::Cluster)] layout: Layout,
) {
    let deployment = Deployment::start(layout, Builder::persistent);
    let host = &deployment.host;
    host.tasklock(&format!("--name {known} true"))
        .run()
        .expect_code(0);
    let run = host.tasklock(&format!("{PATIENT} {options} echo ran"));

    let run = deployment.start_during_restart(run).wait();

    run.expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
    assert_eq!(has_had_pause(deployment.master()), is_paused);
}

/// A redirection is no failure.
#[rstest]
#[ignore = "slow"]
fn a_new_lock_on_healthy_servers_is_not_paused(
    #[values(Layout::Sentinel, Layout::Cluster)] layout: Layout,
) {
    let deployment = Deployment::start(layout, |server| server);

    let run = deployment.host.tasklock(&format!("{PATIENT} true")).run();

    run.expect_code(0);
    assert!(!has_had_pause(deployment.master()));
}

#[rstest]
#[ignore = "slow"]
fn the_failed_rounds_before_a_head_start_cause_no_pause_after_it(
    #[values(Layout::Sentinel, Layout::Cluster)] layout: Layout,
) {
    let deployment = Deployment::start(layout, |server| server);
    let run = deployment
        .host
        .tasklock("-v --name job --cron @hourly echo ran");

    deployment.master().stop();
    let mut run = run.start();
    run.wait_for_stderr("waiting for");
    deployment.come_back_after_a_round();

    run.wait().expect_code(0).expect_exact_stdout("ran\n");
    assert!(!has_had_pause(deployment.master()));
}

/// The stored pause stands for one that begins in the last two seconds of the start window.
#[rstest]
#[case::by_default("", 69, "")]
#[case::with_run("--on-unavailable run", 0, "ran\n")]
#[case::as_a_waiter("--on-unavailable run --wait 1m", 0, "ran\n")]
#[ignore = "slow"]
fn a_pause_that_outlasts_the_start_window_is_reported_as_the_outage(
    #[case] options: &str,
    #[case] code: i32,
    #[case] output: &str,
    #[values(Layout::Sentinel, Layout::Cluster)] layout: Layout,
) {
    let deployment = Deployment::start(layout, Builder::persistent);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let pause = json!({
        "who": "tasklock",
        "reason": "Redis has lost its data",
        "since": now.as_millis(),
        "until": now.as_millis() + 3_600_000,
    });
    write_record(deployment.master(), "pause", &pause.to_string());
    let run = deployment
        .host
        .tasklock(&format!("{PATIENT} --cron @hourly {options} echo ran"));

    let run = deployment.start_during_restart(run).wait();

    run.expect_code(code)
        .expect_exact_stdout(output)
        .expect_in_stderr(&deployment.master().address().to_string());
}

/// Runs tasklock through a Sentinel, and cuts the connection of its first request for a lock. That request has no
/// effect, because the master doesn't have the script in its cache.
fn run_with_cut_connection(master: &Server, args: &str) -> Finished {
    let proxy = Proxy::start(master.address());
    let sentinel = sentinel_monitoring(proxy.address()).start();
    master.command(&["SCRIPT", "FLUSH"]);
    proxy.lose_reply_to("follows_failure", Loss::Cut);

    let host = Host::with_url(&url_of(&[sentinel.address()]));
    host.tasklock(args).run()
}

#[test]
#[ignore = "slow"]
fn a_cut_connection_counts_as_a_failed_round() {
    let master = Server::start();

    let run = run_with_cut_connection(&master, &format!("{PATIENT} echo ran"));

    run.expect_code(0).expect_exact_stdout("ran\n");
    assert!(has_had_pause(&master));
}

/// Only the holder of the throwaway lock gets the stop request that `doctor` tries.
#[test]
#[ignore = "slow"]
fn doctor_gets_its_throwaway_lock_in_spite_of_a_failed_round() {
    let doctor = run_with_cut_connection(&Server::start(), "doctor");

    doctor.expect_in_stdout("ok       permissions");
}
