//! `--replace`: the newest run wins.

use std::thread;
use std::time::Duration;

use serde_json::Value;
use tasklock::model::{Acquire, Refresh, ReleaseReason, Replace};
use tasklock::store::Location;

use super::pausing::{tasklock, waiting};
use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, claim};
use crate::support::{Job, Scratch, TASKLOCK, wait_until};

promises_of_every_store! {
    the_newest_run_replaces_those_that_wait
    a_running_job_is_stopped_for_the_newest_run
    no_more_runs_are_stopped_than_slots_are_needed
    ten_deployments_end_with_the_newest_one
    a_paused_job_is_not_stopped_for_a_run_that_cannot_start
    a_run_never_replaces_the_one_that_started_it
    a_nested_run_without_the_chain_replaces_no_waiter
    a_run_hears_which_one_replaces_it_even_if_another_one_follows
    only_a_run_that_waits_can_replace_others
    a_run_that_would_give_up_displaces_nobody
    a_holder_is_stopped_once_its_minimum_hold_is_over
    a_run_whose_request_is_late_displaces_no_newer_run
    a_step_displaces_no_step_of_its_own_pipeline
    a_run_that_belongs_to_a_holder_displaces_no_waiter
    a_run_looks_again_as_soon_as_a_minimum_hold_expires
    no_holder_is_stopped_while_another_keeps_the_run_out
    only_replace_running_cuts_into_the_pipeline_that_has_the_lock
    a_replaced_run_leaves_its_attempt_to_the_newer_run
    a_later_step_is_as_old_as_its_pipeline
    an_early_resume_starts_the_newest_run_that_is_still_waiting
    a_pause_protects_neither_a_waiting_step_nor_a_waiter_that_times_out_first
}

fn the_newest_run_replaces_those_that_wait(at: &Location) {
    let job = Job::start(tasklock(at, "--name job --"));
    // In this order, only the newest run replaces any of them.
    let earlier = [
        "--replace waiting",
        "--report /dev/stdout",
        "--log-format json",
    ];
    let earlier =
        earlier.map(|options| waiting(at, &format!("--name job --wait 1h {options} -- echo ran")));
    let newest = "--name job --wait 1h --replace waiting --reason v4 -- echo ran";
    let newest = waiting(at, newest);
    let [replaced, reported, logged] = earlier.map(|run| run.wait());
    let report: Value = serde_json::from_str(&reported.stdout).unwrap();
    assert_eq!(report["cause"], "replaced");
    assert!(logged.stderr.contains("\"cause\":\"replaced\""), "{logged}");
    for run in [reported, logged, replaced] {
        run.expect_code(75)
            .expect_in_stderr("newer run")
            .expect_in_stderr("reason: v4");
    }
    // Later runs wait behind it.
    let later = waiting(at, "--name job --wait 1h -- echo ran");
    job.succeed();
    for run in [newest, later] {
        run.wait().expect_code(0).expect_exact_stdout("ran\n");
    }
}

fn a_running_job_is_stopped_for_the_newest_run(at: &Location) {
    let reported = "--name job --ttl 6s --report /dev/stdout --log-format json --";
    let job = Job::start(tasklock(at, reported));
    let waiter = waiting(at, "--name job --wait 1h -- true");
    let newest = "--name job --wait 1h --replace running --reason v4 -- echo ran";
    let newest = tasklock(at, newest).start();
    let pid = newest.pid();
    let stopped = job.wait();
    stopped
        .expect_code(79)
        .expect_in_stderr("replaced by a newer run: ");
    stopped.expect_in_stderr(&format!(" pid {pid} (echo), reason: v4; stopping pid "));
    for line in [&stopped.stdout, &stopped.stderr] {
        let told: Value = serde_json::from_str(line).unwrap();
        assert_eq!(
            (&told["cause"], &told["replaced_by"]["reason"]),
            (&"stop_requested".into(), &"v4".into())
        );
    }
    waiter.wait().expect_code(75).expect_in_stderr("newer run");
    newest.wait().expect_code(0).expect_exact_stdout("ran\n");
}

fn no_more_runs_are_stopped_than_slots_are_needed(at: &Location) {
    let job = || Job::start(tasklock(at, "--name job --slots 2 --ttl 6s --"));
    let first = job();
    let newest = || {
        tasklock(
            at,
            "--name job --slots 2 --wait 1h --replace running -- true",
        )
        .run()
    };
    newest().expect_code(0);
    let mut second = job();
    newest().expect_code(0);
    first.wait().expect_code(79);
    assert!(second.running.is_running());
    second.succeed();
}

fn ten_deployments_end_with_the_newest_one(at: &Location) {
    let mut runs = Vec::new();
    for number in 1..=10 {
        let run = tasklock(at, "--name job --ttl 6s --wait 1h --replace running");
        let script = format!("echo started; [ {number} = 10 ] || sleep 1000");
        let run = run.sh(&script).start();
        wait_until!(!run.stdout().is_empty() || !run.stderr().is_empty());
        runs.push(run);
    }
    let newest = runs.pop().unwrap().wait();
    newest.expect_code(0);
    for run in runs {
        let run = run.wait();
        // A command can be stopped before it has written anything.
        let (code, line) = match (run.code, run.stdout.as_str()) {
            (Some(75), "") => (75, "was requested by a newer run"),
            _ => (79, "replaced by a newer run"),
        };
        run.expect_code(code).expect_in_stderr(line);
        assert_eq!(run.stderr.matches(line).count(), 1, "{run}");
    }
}

fn a_paused_job_is_not_stopped_for_a_run_that_cannot_start(at: &Location) {
    let job = Job::start(tasklock(at, "--name job --ttl 6s --"));
    tasklock(at, "pause job 1h").run().expect_code(0);
    let newest = waiting(at, "--name job --wait 1h --replace running -- true");
    assert!(
        tasklock(at, "status --json job")
            .run()
            .stdout
            .contains("\"stop_requested_by\":null")
    );
    tasklock(at, "resume job").run().expect_code(0);
    job.wait().expect_code(79);
    newest.wait().expect_code(0);
}

fn a_run_never_replaces_the_one_that_started_it(at: &Location) {
    let nested = "\"$0\" --name job --wait 1h --replace running -- true";
    let outer = tasklock(at, "--name job --ttl 6s").sh(&format!("{nested}; echo $?"));
    let outer = outer.arg(TASKLOCK).run();
    outer.expect_code(0).expect_exact_stdout("64\n");
}

fn a_nested_run_without_the_chain_replaces_no_waiter(at: &Location) {
    let files = Scratch::new();
    let mut gate = files.gate("gate");

    // sudo(8) removes TASKLOCK_CHAIN in the same way.
    let script = "echo started; read _ <\"$1\"; unset TASKLOCK_CHAIN
        \"$0\" --name job --wait 1h --replace waiting -- true; echo $?";
    let outer = tasklock(at, "--name job").sh(script).arg(TASKLOCK);
    let outer = outer.arg(gate.path()).start();
    wait_until!(outer.stdout() == "started\n");

    let waiter = waiting(at, "--name job --wait 1h -- echo ran");
    gate.open();

    outer.wait().expect_exact_stdout("started\n64\n");
    waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
}

fn only_a_run_that_waits_can_replace_others(at: &Location) {
    let run = tasklock(at, "--name job --replace waiting -- echo ran").run();
    run.expect_code(64)
        .expect_exact_stdout("")
        .expect_in_stderr("--replace needs --wait");
}

fn a_run_hears_which_one_replaces_it_even_if_another_one_follows(at: &Location) {
    let mut run = Client::new(at, "a");
    run.acquire();
    let (name, slots) = (run.claim.name.clone(), run.status().slots);
    let replace = &|who| {
        let (mut store, by) = (at.open(drop), claim("job", who).holder);
        for _ in 0..50 {
            store
                .admin()
                .request_stop(&name, &slots, &by, TIMEOUT)
                .unwrap();
        }
    };
    thread::scope(|scope| {
        let newer = ["b", "c"].map(|who| scope.spawn(move || replace(who)));
        while newer.iter().any(|it| !it.is_finished()) {
            match run.refresh() {
                Refresh::Held => {}
                Refresh::StopRequested(by) => assert!(by.is_run(), "{by:?}"),
                other => panic!("{other:?}"),
            }
        }
    });
}

fn a_run_that_would_give_up_displaces_nobody(at: &Location) {
    for (holder, pause) in [("--min-hold 1h", None), ("", Some("pause job 2h"))] {
        let job = Job::start(tasklock(at, &format!("--name job {holder} --")));
        let mut older = Client::new(at, "older");
        older.queue();
        if let Some(pause) = pause {
            tasklock(at, pause).run().expect_code(0);
        }

        let newer = tasklock(at, "--name job --wait 1s --replace running -- true");
        newer.run().expect_code(75);

        older.queue();
        assert_eq!(older.status().slots[0].stop_requested_by, None);
        older.release(tasklock::model::ReleaseReason::Cancelled);
        job.succeed();
        older.force_unlock();
    }
}

fn a_holder_is_stopped_once_its_minimum_hold_is_over(at: &Location) {
    let job = Job::start(tasklock(at, "--name job --min-hold 2s --"));

    let newer = tasklock(at, "--name job --wait 1h --replace running -- true");

    newer.run().expect_code(0);
    job.wait().expect_code(79);
}

fn a_run_whose_request_is_late_displaces_no_newer_run(at: &Location) {
    let late_run = || {
        let mut run = Client::new(at, "late");
        run.claim.replace = Some(Replace::Running);
        let reply = run.first_attempt(Duration::from_mins(1));
        assert!(matches!(reply, Acquire::Queued(_)), "{reply:?}");
    };
    let mut holder = Client::new(at, "holder");
    holder.claim.holder.step_of = Some("newer".to_owned());
    holder.claim.keep = Duration::from_hours(1);
    holder.acquire();
    let mut waiter = Client::new(at, "waiter");
    waiter.queue();

    late_run();
    holder.renew();
    holder.finish(SUCCEEDED);
    late_run();

    assert!(waiter.queue().held.unwrap().reserved_for.is_some());
}

fn a_step_displaces_no_step_of_its_own_pipeline(at: &Location) {
    let step = "--name job --step-of 1 --wait 1h --replace running --";
    let job = Job::start(tasklock(at, step));

    let steps = [(); 2].map(|()| waiting(at, &format!("{step} true")));

    job.succeed();
    for step in steps {
        step.wait().expect_code(0);
    }
}

fn only_replace_running_cuts_into_the_pipeline_that_has_the_lock(at: &Location) {
    for (what, code) in [("waiting", 0), ("running", 75)] {
        let step = format!("--name job --step-of {what} --wait 1h");
        let job = Job::start(tasklock(at, &format!("{step} --")));
        let parallel = waiting(at, &format!("{step} --keep 0 -- true"));
        let other = waiting(at, "--name job --wait 1h -- true");

        let newer = tasklock(
            at,
            &format!("--name job --wait 1h --replace {what} -- true"),
        )
        .start();

        other.wait().expect_code(75);
        if what == "waiting" {
            job.succeed();
        } else {
            job.wait().expect_code(79);
        }
        parallel.wait().expect_code(code);
        newer.wait().expect_code(0);
    }
}

fn a_replaced_run_leaves_its_attempt_to_the_newer_run(at: &Location) {
    let hourly = "--name job --once-per 1h --wait 1h --replace running --";
    let mut job = Job::start(tasklock(at, hourly));

    for _ in 0..3 {
        let newer = Job::start(tasklock(at, hourly));
        job.wait().expect_code(79);
        job = newer;
    }

    job.succeed();
}

fn a_run_that_belongs_to_a_holder_displaces_no_waiter(at: &Location) {
    let mut first_step = Client::new(at, "step");
    first_step.claim.holder.step_of = Some("older".to_owned());
    first_step.claim.keep = Duration::from_hours(1);
    first_step.acquire();
    let newer = waiting(at, "--name job --wait 1h -- true");

    let mut nested = Client::new(at, "nested");
    nested.claim.slots = 2;
    nested.claim.replace = Some(Replace::Running);
    nested.claim.ancestors = vec![first_step.claim.holder.id.clone()];
    assert!(matches!(
        nested.first_attempt(Duration::ZERO),
        Acquire::Granted(_)
    ));
    nested.finish(SUCCEEDED);
    first_step.finish(SUCCEEDED);

    let last_step = "--name job --step-of older --keep 0 --wait 1h --replace running -- true";
    tasklock(at, last_step).run().expect_code(0);
    newer.wait().expect_code(0);
}

fn a_run_looks_again_as_soon_as_a_minimum_hold_expires(at: &Location) {
    const MIN_HOLD: Duration = Duration::from_millis(900);

    // On a busy machine, the minimum hold may be over before the newer run has looked.
    wait_until!({
        let mut holder = Client::new(at, "holder");
        holder.claim.min_hold = MIN_HOLD;
        holder.wait_for_grant();
        let mut newer = Client::new(at, "newer");
        newer.claim.replace = Some(Replace::Waiting);

        let reply = newer.first_attempt(Duration::ZERO);

        thread::sleep(MIN_HOLD);
        newer.release(ReleaseReason::Cancelled);
        holder.finish(SUCCEEDED);
        matches!(reply, Acquire::Queued(queued) if queued.retry_in <= MIN_HOLD)
    });
}

fn no_holder_is_stopped_while_another_keeps_the_run_out(at: &Location) {
    let reader = |who| {
        let mut run = Client::new(at, who);
        run.claim.slots = 2;
        run.acquire();
        run
    };
    let [mut other, own] = ["other", "own"].map(reader);
    let mut writer = Client::new(at, "writer");
    writer.claim.token = own.claim.token.clone();
    writer.claim.replace = Some(Replace::Running);
    thread::sleep(Duration::from_millis(50));

    assert!(matches!(
        writer.first_attempt(Duration::ZERO),
        Acquire::Queued(_)
    ));

    other.renew();
    let status = other.status();
    assert!(status.held().all(|slot| slot.stop_requested_by.is_none()));
}

fn a_later_step_is_as_old_as_its_pipeline(at: &Location) {
    let mut first_step = Client::new(at, "first");
    first_step.claim.holder.step_of = Some("older".to_owned());
    first_step.acquire();
    let newer = waiting(at, "--name job --wait 30s --replace running -- true");
    let later_step = waiting(at, "--name job --step-of older --wait 1h -- sleep 1000");

    first_step.finish(FAILED);

    newer.wait().expect_code(0);
    later_step.wait().expect_code(79);
}

fn an_early_resume_starts_the_newest_run_that_is_still_waiting(at: &Location) {
    for what in ["waiting", "running"] {
        let args = |wait| format!("--name job --wait {wait} --replace {what} -- true");

        let holder = Job::start(tasklock(at, "--name job --"));
        tasklock(at, "pause job 2h").run().expect_code(0);
        let builds = [75, 75, 0].map(|code| (waiting(at, &args("1h")), code));
        holder.succeed();
        tasklock(at, "resume job").run().expect_code(0);
        for (build, code) in builds {
            build.wait().expect_code(code);
        }

        tasklock(at, "pause job 2h").run().expect_code(0);
        let older = waiting(at, &args("1h"));
        tasklock(at, &args("1s")).run().expect_code(75);
        tasklock(at, "resume job").run().expect_code(0);
        older.wait().expect_code(0);
    }
}

fn a_pause_protects_neither_a_waiting_step_nor_a_waiter_that_times_out_first(at: &Location) {
    tasklock(at, "--name job --step-of 1 -- true")
        .run()
        .expect_code(0);
    tasklock(at, "pause job 2h").run().expect_code(0);
    let step = waiting(at, "--name job --step-of 1 --wait 3601s -- true");
    tasklock(at, "--name job --wait 2s -- true")
        .run()
        .expect_code(75);

    let newer = waiting(at, "--name job --wait 3600s --replace running -- true");
    step.wait().expect_code(75);

    // The deployment is still half finished, so maintenance must not begin.
    tasklock(at, "pause --wait 1s job 2h").run().expect_code(75);

    tasklock(at, "resume job").run().expect_code(0);
    newer.wait().expect_code(0);
}
