//! A run starts or a job fails while Redis is down, and Redis comes back with or without its data.

use rstest::rstest;

use super::killed_waiters::{expect_nothing_about_retries, job_with_alert};
use crate::store::STATE_KEY;
use crate::support::listener::Listener;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::{Cmd, Host, Job, Redis, Running, process, wait_until};

/// Restarts the server, and lets `run` reach it only after an attempt has failed.
fn start_during_restart(server: &Server, proxy: &Proxy, run: Cmd) -> Running {
    let outage = Listener::start(drop);
    proxy.lead_to(outage.address());
    server.stop();
    server.start_again();

    let run = run.env("TASKLOCK_URL", proxy.url()).start();
    wait_until!(proxy.connections() >= 2);
    proxy.lead_to(server.address());
    run
}

fn has_had_pause(server: &Server) -> bool {
    server.number(&["HEXISTS", STATE_KEY, "pause"]) == 1
}

/// The holder is frozen, so that the new run is the first to reconnect. With `--wait`, that run starts once the
/// holder's job has exited.
#[rstest]
#[case::without_wait("", 75)]
#[case::with_wait("--wait 1m", 0)]
#[case::with_replace("--wait 1m --replace waiting", 0)]
#[case::with_cron_but_no_head_start("--cron @hourly --on-unavailable skip", 75)]
#[ignore = "slow"]
fn a_new_run_gives_the_holder_time_to_take_back_its_lock(#[case] options: &str, #[case] code: i32) {
    let host = Host::new(Redis);
    let server = host.redis();
    let proxy = Proxy::start(server.address());
    let mut holder = Job::start(host.tasklock("--name job --ttl 10m"));
    let run = host
        .tasklock(&format!(
            "--name job --ttl 10m --store-timeout 1m {options}"
        ))
        .sh(&format!("! kill -0 {} 2>/dev/null", holder.child));

    process::freeze(holder.running.pid());
    let mut run = start_during_restart(server, &proxy, run);
    wait_until!(has_had_pause(server) || !run.is_running());
    assert!(has_had_pause(server), "{}", run.wait());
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
#[case::new_lock("other", "", true)]
#[case::new_lock_after_a_head_start("other", "--cron @hourly", false)]
#[ignore = "slow"]
fn after_an_outage_only_a_lock_without_a_record_is_paused_and_the_run_then_starts(
    #[case] known: &str,
    #[case] options: &str,
    #[case] is_paused: bool,
) {
    let host = Host::with_server(Server::with().persistent().start());
    let proxy = Proxy::start(host.redis().address());
    host.tasklock(&format!("--name {known} true"))
        .run()
        .expect_code(0);
    let run = host.tasklock(&format!(
        "--name job --ttl 10m --store-timeout 1m {options} echo ran"
    ));

    let run = start_during_restart(host.redis(), &proxy, run).wait();

    run.expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
    assert_eq!(has_had_pause(host.redis()), is_paused);
}

/// The waiter is frozen, so that it can't rejoin the queue before the release.
#[test]
#[ignore = "slow"]
fn a_release_that_finds_redis_empty_says_nothing_about_retries() {
    let host = Host::new(Redis);
    let mut holder = Job::start(job_with_alert(&host));
    let waiter = job_with_alert(&host).sh("echo retried").start_waiting();
    process::freeze(waiter.pid());

    host.redis().stop();
    holder.let_command_exit(3);
    wait_until!(process::is_reaped(holder.child));
    host.redis().start_again();
    holder.wait().expect_code(3);
    process::thaw(waiter.pid());

    waiter.wait().expect_exact_stdout("retried\n");
    expect_nothing_about_retries(&host);
}
