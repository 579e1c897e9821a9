//! `--step-of` on hosts with different versions. Releases before 0.7 can't run a step, but they have to
//! respect the reservations of steps that run on other hosts.

use super::exclusion::{Site, mix};
use super::{earlier_program, earlier_version};
use crate::support::redis::Server;
use crate::support::store::{Client, SUCCEEDED, claim, open, status};
use crate::support::{Cmd, Job, Running, Scratch};

fn earlier_release_has_steps() -> bool {
    earlier_version() >= (0, 7)
}

/// Runs a test in which both versions run steps. If the earlier release is too old for that, this checks
/// instead that it refuses the option, rather than running a step without its reservation.
fn mix_steps(test: impl Fn(&Site)) {
    if earlier_release_has_steps() {
        return mix(test);
    }

    let locks = Scratch::new();
    let url = format!("local:{}", locks.path().display());
    let step = earlier(&url, "--name job --step-of 4711 -- echo ran").run();
    step.expect_code(64).expect_exact_stdout("");
}

fn current(url: &str, args: &str) -> Cmd {
    Cmd::tasklock()
        .args(args.split(' '))
        .env("TASKLOCK_URL", url)
}

fn earlier(url: &str, args: &str) -> Cmd {
    current(url, args).with_binary(&earlier_program())
}

fn start_waiting(run: Cmd) -> Running {
    let mut waiter = run.start();
    waiter.wait_for_stderr("waiting for");
    waiter
}

/// Runs a step of pipeline 4711 with the current version.
#[track_caller]
fn run_step(url: &str, keep: &str) {
    let args = format!("--name job --step-of 4711 --keep {keep} -- true");
    current(url, &args).run().expect_code(0);
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn either_version_continues_the_pipeline_of_the_other() {
    mix_steps(|site| {
        let step = |host, keep| site.run(host, "--step-of 4711 --keep").args([keep, "true"]);
        step(0, "1h").run().expect_code(0);
        let waiter = start_waiting(site.run(1, "--step-of 4712 --keep 0 --wait 1h true"));

        for next_host in [1, 0] {
            for host in [0, 1] {
                let other = site.run(host, "true").run();
                other.expect_code(75).expect_in_stderr("next step of 4711");
            }
            step(next_host, "1h").run().expect_code(0);
        }

        step(1, "0").run().expect_code(0);
        waiter.wait().expect_code(0);
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn either_version_notices_that_the_other_has_overtaken_a_pipeline() {
    mix_steps(|site| {
        site.run(0, "--step-of 4711 --keep 1h true")
            .run()
            .expect_code(0);
        site.subcommand(1, "unlock job").expect_code(0);
        site.run(1, "--step-of 4712 --keep 0 true")
            .run()
            .expect_code(0);

        for host in [0, 1] {
            let late = site.run(host, "--step-of 4711 echo ran").run();
            late.expect_code(79).expect_exact_stdout("");
        }
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn either_version_lets_a_waiting_step_of_the_other_go_first() {
    mix_steps(|site| {
        let log = Scratch::new();
        let start_waiter = |pipeline: &str| {
            let step = site.run(1, "--wait 1h --keep 0 --step-of").arg(pipeline);
            start_waiting(
                step.directory(log.path())
                    .sh(&format!("echo {pipeline} >> log")),
            )
        };
        let holder = Job::start(site.run(0, "--step-of old --keep 0"));
        let waiters = [start_waiter("new"), start_waiter("old")];

        holder.succeed();

        for waiter in waiters {
            waiter.wait().expect_code(0);
        }
        assert_eq!(log.read("log"), "old\nnew\n");
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn earlier_versions_wait_for_the_next_step_in_redis() {
    let server = Server::start();
    let url = &server.url();
    let obstacle = if earlier_release_has_steps() {
        "reserved for the next step of 4711"
    } else {
        "held by a program other than tasklock"
    };

    run_step(url, "1h");
    let skipped = earlier(url, "--name job -- true").run();
    skipped.expect_code(75).expect_in_stderr(obstacle);
    let waiter = start_waiting(earlier(url, "--name job --wait 1h -- true"));
    run_step(url, "0");
    waiter.wait().expect_code(0);

    // A reservation that expires is not a crash, and the run that follows it overtakes the pipeline.
    // This takes a new pipeline, because a step of the finished one would be a rollback.
    let step = "--name job --step-of 4712 --keep 2s -- true";
    current(url, step).run().expect_code(0);
    earlier(url, "--name job --wait 1m -- true")
        .run()
        .expect_code(0);
    let history = current(url, "history job").run();
    assert_eq!(history.stdout.matches("  ok ").count(), 5, "{history}");
    current(url, step).run().expect_code(79);
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn earlier_versions_leave_a_reserved_lock_file_alone() {
    let locks = Scratch::new();
    let url = &format!("local:{}", locks.path().display());

    run_step(url, "1h");
    earlier(url, "--name job --wait 1s -- true")
        .run()
        .expect_code(75);
    if earlier_version() == (0, 1) {
        // Version 0.1 drops the fields that it doesn't know, so the next step is skipped too.
        return;
    }

    // Before 0.7, the reservation looks like a minimum hold, which only `unlock --force` ends.
    if !earlier_release_has_steps() {
        earlier(url, "unlock job").run().expect_code(0);
    }
    let other = current(url, "--name job -- true").run();
    other.expect_code(75).expect_in_stderr("is reserved for ");

    run_step(url, "0");
    earlier(url, "--name job -- true").run().expect_code(0);
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn failures_in_a_row_include_the_runs_of_either_version() {
    let server = Server::start();
    let locks = Scratch::new();
    let versions: [fn(&str, &str) -> Cmd; 4] = [current, earlier, earlier, current];

    for url in [server.url(), format!("local:{}", locks.path().display())] {
        let failures = || status(open(&url).admin(), "job").failures_in_a_row;
        for (count, version) in (1..).zip(versions) {
            version(&url, "--name job -- false").run().expect_code(1);
            assert_eq!(failures(), count, "{url}");
        }

        earlier(&url, "--name job -- true").run().expect_code(0);
        assert_eq!(failures(), 0, "{url}");
    }
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn earlier_versions_keep_the_sequence_numbers() {
    let server = Server::start();
    let locks = Scratch::new();

    for url in [server.url(), format!("local:{}", locks.path().display())] {
        let mut build = Client {
            store: open(&url),
            claim: claim("job", "ci"),
        };
        build.claim.sequence = Some("shop:99999999999999".parse().unwrap());
        build.acquire();
        earlier(&url, "--name job -- true").run().expect_code(75);
        build.finish(SUCCEEDED);
        let recorded = build.status().sequences;

        earlier(&url, "--name job -- true").run().expect_code(0);
        assert_eq!(build.status().sequences, recorded, "{url}");
    }
}
