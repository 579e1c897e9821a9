//! The features of version 0.8 beside earlier releases, most of which don't have them. Neither version may lose
//! the other's records, apart from the exceptions in `docs/upgrading.md`.

use nix::sys::signal::Signal;
use serde_json::Value;

use super::versions::on_both_stores;
use super::{contains, earlier_version};
use crate::support::{Cmd, Job, Running, Scratch};

fn start_waiting(run: Cmd) -> Running {
    let mut waiter = run.start();
    waiter.wait_for_stderr("waiting for");
    waiter
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn the_new_features_leave_the_records_of_an_earlier_version_intact() {
    on_both_stores(|hosts| {
        let migrate = || hosts.earlier("--name job --once-key v1 -- true").run();
        let first_run = || {
            let history = hosts.earlier("history --json job").run();
            let history: Value = serde_json::from_str(&history.expect_silent().stdout).unwrap();
            history["runs"][0].clone()
        };
        migrate().expect_code(0);
        let recorded = first_run();
        assert_eq!(recorded["outcome"], "ran");

        for (args, code) in [
            ("--name job --sequence 5 --step-of 4711 -- true", 0),
            ("--name job -- true", 75),
            ("release job --step-of 4711", 0),
            ("--name job --sequence 4 -- true", 79),
            ("--name job --notify true -- false", 1),
            ("stats job", 0),
        ] {
            hosts.current(args).run().expect_code(code);
        }

        assert_eq!(first_run(), recorded);
        migrate().expect_code(75);

        // The earlier version must not mistake any new file or key for a lock.
        let list = hosts.earlier("list --json").run();
        list.expect_code(0).expect_silent();
        assert_eq!(list.stdout.lines().count(), 1, "{list}");
    });
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn releasing_a_reservation_lets_an_earlier_version_run() {
    on_both_stores(|hosts| {
        let step = "--name job --step-of 4711 --keep 1h -- true";
        let has_steps = earlier_version() >= (0, 7);
        if has_steps {
            hosts.earlier(step).run().expect_code(0);
        } else {
            hosts.current(step).run().expect_code(0);
        }
        hosts.earlier("--name job -- true").run().expect_code(75);

        let release = hosts.current("release job --step-of 4711").run();
        release.expect_code(0);
        if !hosts.earlier_keeps_unknown_fields() {
            // The skipped run has turned the reservation into a minimum hold.
            hosts.current("--name job -- true").run().expect_code(75);
            hosts.current("stop --force job").run().expect_code(0);
        }

        hosts.earlier("--name job -- true").run().expect_code(0);
    });
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_finished_pipeline_can_roll_back_after_a_run_of_an_earlier_version() {
    on_both_stores(|hosts| {
        let step = |keep| {
            let args = format!("--name job --step-of 4711 --keep {keep} -- true");
            hosts.current(&args).run()
        };
        step("0").expect_code(0);

        // This rollback stays unfinished. Only the record of the first finish keeps the pipeline from
        // being refused as overtaken.
        step("1h").expect_code(0);
        let release = hosts.current("release job --step-of 4711").run();
        release.expect_code(0);
        hosts.earlier("--name job -- true").run().expect_code(0);

        step("0").expect_code(0);
    });
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn waiters_keep_their_order_when_an_earlier_version_updates_the_lock() {
    on_both_stores(|hosts| {
        let log = Scratch::new();
        let holder = Job::start(hosts.earlier("--name job"));
        let waiters = [1, 2, 3].map(|number| {
            let run = hosts.current("--name job --wait 1h").directory(log.path());
            start_waiting(run.sh(&format!("echo {number} >> log")))
        });

        hosts.earlier("--name job -- true").run().expect_code(75);
        holder.succeed();

        for waiter in waiters {
            waiter.wait().expect_code(0);
        }
        let log = log.read("log");
        let mut order: Vec<_> = log.lines().collect();
        if !hosts.earlier_keeps_unknown_fields() {
            // The queue was dropped, so all waiters run, but in any order.
            order.sort_unstable();
        }
        assert_eq!(order, ["1", "2", "3"]);
    });
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn the_hook_reports_the_crashes_and_failures_of_an_earlier_version() {
    on_both_stores(|hosts| {
        let work = Scratch::new();
        let run_with_hook = |command| {
            let run = hosts.current("--name job --wait 1m --notify");
            let run = run.args(["echo $TASKLOCK_FAILURES >> failures", command]);
            run.directory(work.path()).run()
        };

        let crashed = Job::start(hosts.earlier("--name job --ttl 4s"));
        crashed.running.signal(Signal::SIGKILL);
        crashed.wait();
        run_with_hook("true").expect_code(0);
        assert_eq!(work.read("failures"), "1\n");

        hosts.earlier("--name job -- false").run().expect_code(1);
        run_with_hook("false").expect_code(1);
        assert_eq!(work.read("failures"), "1\n2\n");
    });
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn the_statistics_and_the_history_cover_the_runs_of_both_versions() {
    on_both_stores(|hosts| {
        let holder = Job::start(hosts.earlier("--name job"));
        let waiter = start_waiting(hosts.current("--name job --wait 1h -- true"));
        hosts.earlier("--name job -- true").run().expect_code(75);
        holder.succeed();
        waiter.wait().expect_code(0);
        let waited = hosts.json("history --json job")["runs"][1]["waited_ms"].clone();
        assert!(waited.as_u64().is_some_and(|ms| ms > 0), "{waited}");

        hosts.earlier("--name job -- false").run().expect_code(1);

        let history = hosts.json("history --json job");
        let waits = [0, 1, 2].map(|run| history["runs"][run]["waited_ms"].clone());
        assert_eq!(waits[1], waited);
        let earlier_records_waits = earlier_version() >= (0, 8);
        for wait in [&waits[0], &waits[2]] {
            assert_eq!(wait.is_null(), !earlier_records_waits, "{history}");
        }

        let stats = hosts.json("stats --json job");
        let expected = serde_json::json!({
            "runs": 3,
            "failures": 1,
            "skips": 1,
            "max_waited_ms": waited,
        });
        assert!(contains(&stats, &expected), "{stats}");
    });
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_run_of_an_earlier_version_keeps_the_reason_why_another_host_was_skipped() {
    on_both_stores(|hosts| {
        for (args, code) in [
            ("--name job --step-of 4711 --keep 1h -- true", 0),
            ("--name job --holder root@web1 -- true", 75),
            ("release job --step-of 4711", 0),
        ] {
            hosts.current(args).run().expect_code(code);
        }

        let other_host = hosts.earlier("--name job --holder root@web2 -- true");
        other_host.run().expect_code(0);

        let status = hosts.json("status --json job");
        let participants = status["participants"].as_array().unwrap();
        let skipped = participants.iter().find(|host| host["who"] == "root@web1");
        assert_eq!(skipped.unwrap()["reserved_for"], "4711", "{status}");
    });
}
