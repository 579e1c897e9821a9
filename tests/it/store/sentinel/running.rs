//! The program through real failovers.

use tasklock::model::Slot;

use crate::store::redis::at;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::sentinel::{Watched, url_of};
use crate::support::store::{first_slot, status};
use crate::support::{Cmd, DONE, Job, wait_until};

/// Its lease survives a failover.
fn tasklock(watched: &Watched) -> Cmd {
    Cmd::lock("job", &watched.url()).args(["--ttl", "30s"])
}

fn slot(server: &Server) -> Slot {
    first_slot(at(&server.url()).open(drop).admin(), "job")
}

fn wait_for_refresh(server: &Server) {
    let before = slot(server).ends;
    wait_until!(slot(server).ends > before);
}

#[test]
fn a_job_and_a_waiter_survive_the_loss_of_their_master() {
    let watched = Watched::start();
    for is_killed in [true, false] {
        let old = watched.master();
        let job = Job::start(tasklock(&watched));
        let waiter = tasklock(&watched)
            .args(["--wait", "60s"])
            .sh("echo $TASKLOCK_FENCE")
            .start();
        wait_until!(status(at(&old.url()).open(drop).admin(), "job").waiting == Some(1));
        wait_for_refresh(old);
        watched.wait_for_copies();
        let new = if is_killed {
            old.kill();
            watched.wait_for_successor_of(old)
        } else {
            watched.fail_over()
        };
        tasklock(&watched).sh("echo ran").run().expect_code(75);
        wait_for_refresh(new);
        let fence = job.fence;
        job.finish().expect_code(DONE);
        let finished = waiter.wait();
        finished.expect_code(0);
        assert!(
            finished.stdout.trim().parse::<u64>().unwrap() > fence,
            "{finished}"
        );
        if is_killed {
            watched.bring_back(old);
        }
        watched.wait_until_whole();
    }
}

#[test]
fn a_run_that_begins_while_there_is_no_master_waits_for_one() {
    let watched = Watched::start();
    watched.master().kill();
    let run = tasklock(&watched).args(["--store-timeout", "10s", "--ttl", "60s"]);
    run.sh("echo ran")
        .run()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
}

#[test]
fn no_run_starts_beside_one_whose_sentinels_refuse_connections() {
    let watched = Watched::start();
    // The old master is demoted after four of these periods. Until then, it still grants locks.
    for sentinel in &watched.sentinels {
        let _ = sentinel.try_command(&["SENTINEL", "DEBUG", "publish-period", "3000"]); // unknown to Redis 6
    }
    let proxies: Vec<_> = watched
        .sentinels
        .iter()
        .map(|it| Proxy::start(it.address()))
        .collect();
    let addresses: Vec<_> = proxies.iter().map(Proxy::address).collect();
    let run = |url: &str| Cmd::lock("job", url).args(["--ttl", "6s"]);
    let job = Job::start(run(&url_of(&addresses)));
    let script = format!("! kill -0 {}", job.child);
    let next = run(&watched.url())
        .args(["--wait", "60s"])
        .sh(&script)
        .start();
    wait_for_refresh(watched.master());
    watched.wait_for_copies();
    proxies.iter().for_each(Proxy::refuse);
    watched.fail_over();
    next.wait().expect_code(0);
    job.wait().expect_code(79);
}
