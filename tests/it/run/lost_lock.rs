//! The lock is lost while the command runs: the command is stopped, and the new holder left alone.

use super::{Job, KEY, tasklock, wait_for_refresh};
use crate::support::process::alive;
use crate::support::redis::Server;

/// Another program overwrites the key.
fn steal(server: &Server) {
    server.command(&["SET", KEY, "thief", "PX", "60000"]);
}

#[track_caller]
fn expect_stolen(server: &Server) {
    assert_eq!(server.text(&["GET", KEY]).as_deref(), Some("thief"));
    assert!(server.number(&["PTTL", KEY]) > 20_000);
}

#[test]
fn a_lost_lock_stops_the_command() {
    let steal_later = |server: &Server| {
        wait_for_refresh(server);
        steal(server);
    };
    // A stray DEL lets a job in that uses the common recipe.
    let replace = |server: &Server| {
        server.command(&["DEL", KEY]);
        steal(server);
    };
    for take in [steal, steal_later, replace] {
        let server = Server::start();
        let job = Job::start(tasklock(&server.url()));
        let child = job.child;
        take(&server);
        let finished = job.wait();
        assert!(!alive(child));
        let line = format!(
            ": taken over by a program other than tasklock; stopping pid {child} (TERM, KILL in 2s)\n"
        );
        finished
            .expect_code(79)
            .expect_in_stderr("tasklock: lost \"job\" after ")
            .expect_in_stderr(&line);
        assert!(!finished.stderr.contains(" after 0"), "{finished}");
        assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
        expect_stolen(&server);
    }
}

#[test]
fn on_lost_continue_leaves_the_command_alone_and_exits_with_79() {
    let server = Server::start();
    let mut job = Job::start(tasklock(&server.url()).args(["--on-lost", "continue"]));
    steal(&server);
    job.running
        .wait_for_stderr("keeps running (--on-lost continue)");
    assert!(alive(job.child));
    let finished = job.finish();
    finished.expect_code(79);
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    expect_stolen(&server);
}

#[test]
fn a_loss_that_the_release_discovers_is_reported() {
    let server = Server::start();
    let job = Job::start(tasklock(&server.url()).args(["--log-format", "json"]));
    steal(&server);
    let finished = job.finish();
    finished
        .expect_code(79)
        .expect_in_stderr("noticed after the command had exited");
    finished.expect_in_stderr("\"cause\":\"taken_over\"");
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    expect_stolen(&server);
}
