//! An administrator frees a lock that a run holds.

use std::thread;

use super::{DONE, Job, NAME, QUEUE, expect_free, expect_skipped, tasklock, wait_for_refresh};
use crate::support::proxy::{Loss, Proxy};
use crate::support::redis::Server;
use crate::support::{Cmd, Finished, process, script, wait_until};

fn unlock(server: &Server, flags: &[&str]) -> Finished {
    let words = ["unlock", NAME].iter().chain(flags);
    Cmd::tasklock().args(words).url(&server.url()).run()
}

#[test]
fn a_forced_unlock_frees_at_once_and_the_old_holder_leaves_the_new_one_alone() {
    let server = Server::start();
    let old = Job::start(tasklock(&server.url()).args(["--ttl", "1h"]));
    // It must not refresh before there is another holder.
    process::freeze(old.running.pid());
    unlock(&server, &["--force"]).expect_code(0);
    let new = Job::start(tasklock(&server.url()));
    assert!(new.fence > old.fence);
    process::thaw(old.running.pid());
    let finished = old.wait();
    finished.expect_code(79).expect_in_stderr("taken over by ");
    finished.expect_in_stderr(&format!(" pid {} (/bin/sh);", new.running.pid()));
    wait_for_refresh(&server);
    expect_skipped(tasklock(&server.url()));
    new.finish().expect_code(DONE).expect_silent();

    // Also if no other run takes the lock.
    let job = Job::start(tasklock(&server.url()));
    unlock(&server, &["--force"]).expect_code(0);
    job.wait()
        .expect_code(79)
        .expect_in_stderr("freed by force");
    expect_free(&server);
}

#[test]
fn a_request_whose_reply_is_lost_does_not_reach_the_next_holder() {
    let server = Server::start();
    let digest = server
        .text(&["SCRIPT", "LOAD", script::text("stop")])
        .unwrap();
    for flags in [&[][..], &["--force"]] {
        let proxy = Proxy::start(server.address());
        let old = Job::start(tasklock(&server.url()));
        let next = thread::scope(|scope| {
            let next = scope.spawn(|| Job::start(tasklock(&server.url()).args(["--wait", "1m"])));
            wait_until!(server.number(&["ZCARD", QUEUE]) == 1);
            proxy.lose_reply_to(&digest, Loss::Silent);
            let words = ["unlock", NAME].iter().chain(flags);
            Cmd::tasklock()
                .args(words)
                .url(&proxy.url())
                .run()
                .expect_code(0);
            next.join().unwrap()
        });
        proxy.wait_for_loss();
        old.wait().expect_code(79);
        wait_for_refresh(&server);
        next.finish().expect_code(DONE);
    }
}
