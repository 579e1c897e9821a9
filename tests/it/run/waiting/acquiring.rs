//! A wait that ends with the lock.

use nix::sys::signal::Signal;

use super::{Store, on_every_store, start_waiting, tasklock};
use crate::support::proxy::{Loss, Proxy};
use crate::support::redis::Server;
use crate::support::script::ACQUIRE;
use crate::support::{Job, Scratch};

on_every_store! {
    the_waiter_runs_when_the_holder_has_ended_or_was_killed
    each_slot_has_one_holder_at_a_time
    a_command_that_cannot_be_started_counts_for_nothing
    of_many_runs_that_are_too_late_for_another_attempt_none_sends_a_mail
}

fn the_waiter_runs_when_the_holder_has_ended_or_was_killed(store: &Store) {
    for is_killed in [false, true] {
        let holder = Job::start(store.tasklock().args(["--ttl", "10m"]));
        let scratch = Scratch::new();
        let run = store.patient().arg("--report").arg(scratch.file("report"));
        let waiter = start_waiting(run, "echo ran");
        match is_killed {
            true => holder.running.signal(Signal::SIGKILL),
            false => drop(holder.succeed()),
        }
        waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
        let report: serde_json::Value = serde_json::from_str(&scratch.read("report")).unwrap();
        assert!(
            report["waited_ms"].as_u64().is_some_and(|ms| ms > 0),
            "{report}"
        );
    }
}

fn each_slot_has_one_holder_at_a_time(store: &Store) {
    let run = || store.patient().args(["--slots", "3"]);
    let mut holders = Vec::from([(); 3].map(|()| Job::start(run())));
    assert_eq!(
        holders.iter().filter_map(|it| it.slot).collect::<Vec<_>>(),
        [0, 1, 2]
    );
    let skipped = store.tasklock().args(["--slots", "3"]).sh("echo ran").run();
    skipped
        .expect_code(75)
        .expect_in_stderr("all 3 slots of \"job\" are taken; one is held by ");
    let waiters = [(); 2].map(|()| start_waiting(run(), "echo $TASKLOCK_SLOT"));
    holders.remove(1).succeed();
    for waiter in waiters {
        waiter.wait().expect_code(0).expect_exact_stdout("1\n");
    }
    holders
        .into_iter()
        .for_each(|holder| drop(holder.succeed()));
    assert_eq!(store.hold().slot, None);
}

fn a_command_that_cannot_be_started_counts_for_nothing(store: &Store) {
    let run = || {
        store
            .tasklock()
            .args(["--once-per", "1h", "--min-hold", "1h"])
    };
    for _ in 0..3 {
        run()
            .args(["--", "/nonexistent/job"])
            .run()
            .expect_code(127);
    }
    run()
        .sh("echo ran")
        .run()
        .expect_code(0)
        .expect_exact_stdout("ran\n");
    run()
        .sh("echo ran")
        .run()
        .expect_code(75)
        .expect_exact_stdout("");
}

fn of_many_runs_that_are_too_late_for_another_attempt_none_sends_a_mail(store: &Store) {
    let run = || store.tasklock().args(["--once-per", "1h"]);
    let quiet = || run().args(["-q", "false"]).run();
    quiet().expect_code(1).expect_silent();
    quiet()
        .expect_code(1)
        .expect_in_stderr("failed 2 times, so it will not be retried in this period");
    quiet().expect_code(75).expect_silent();
    let skipped = run().arg("false").run();
    skipped
        .expect_code(75)
        .expect_in_stderr("skipped: \"job\" failed 2 times\n");
}

#[test]
fn a_waiter_survives_an_outage_and_a_lost_reply() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    for is_outage in [true, false] {
        let holder = Job::start(tasklock(&server.url()));
        let waiter = start_waiting(tasklock(&proxy.url()).args(["--wait", "10m"]), "echo ran");
        if is_outage {
            proxy.refuse();
            proxy.cut();
            holder.succeed();
            proxy.accept();
        } else {
            proxy.lose_reply_to(&ACQUIRE, Loss::Cut);
            holder.succeed();
            proxy.wait_for_loss();
        }
        let finished = waiter.wait();
        finished.expect_code(0).expect_exact_stdout("ran\n");
        assert!(!finished.stderr.contains("trying again"), "{finished}");
    }
}
