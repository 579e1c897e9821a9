//! Another program takes the lock while the command is running.

use rstest::rstest;

use super::LOCK_KEY;
use crate::support::redis::Server;
use crate::support::{Host, Job, Redis, process};

fn steal_lock(server: &Server) {
    server.command(&["SET", LOCK_KEY, "thief", "PX", "60000"]);
}

/// Expects that the old holder has neither deleted the thief's key nor set its own, shorter expiry.
#[track_caller]
fn expect_thief_keeps_lock(server: &Server) {
    assert_eq!(server.text(&["GET", LOCK_KEY]).as_deref(), Some("thief"));
    assert!(server.number(&["PTTL", LOCK_KEY]) > 20_000);
}

#[rstest]
#[case::at_once(|_: &Server| {})]
#[case::after_a_renewal(Server::wait_for_renewal)]
#[case::after_a_stray_del(|server: &Server| { server.command(&["DEL", LOCK_KEY]); })]
#[ignore = "slow"]
fn a_lost_lock_stops_the_command(#[case] before_the_theft: fn(&Server)) {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 12s"));
    let command_pid = job.child;

    before_the_theft(host.redis());
    steal_lock(host.redis());

    let finished = job.wait();
    assert!(!process::alive(command_pid));
    finished
        .expect_error(79, "tasklock: lost \"job\" after ")
        .expect_not_printed(" after 0");
    finished.expect_in_stderr(&format!(
        ": taken over by a program other than tasklock; stopping pid {command_pid} (TERM, KILL in 2s)\n"
    ));
    expect_thief_keeps_lock(host.redis());
}

#[test]
#[ignore = "slow"]
fn on_lost_continue_leaves_the_command_running_but_exits_with_79() {
    let host = Host::new(Redis);
    let mut job = Job::start(host.tasklock("--name job --ttl 12s --on-lost continue"));

    steal_lock(host.redis());

    job.running
        .wait_for_stderr("keeps running (--on-lost continue)");
    assert!(process::alive(job.child));
    job.exit_with(7).expect_error(79, "keeps running");
    expect_thief_keeps_lock(host.redis());
}

#[test]
#[ignore = "slow"]
fn a_loss_that_only_the_release_discovers_is_reported() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 12s --log-format json"));

    steal_lock(host.redis());
    let finished = job.exit_with(7);

    finished
        .expect_code(79)
        .expect_in_stderr("noticed after the command had exited");
    let events = finished.log_events();
    assert_eq!(events.len(), 1);
    assert_eq!(events[0]["cause"], "taken_over");
    expect_thief_keeps_lock(host.redis());
}
