//! A holder that finds its record lost also restores the other records of its grant.

use std::fs;

use rstest::rstest;
use tasklock::model::{Due, ReleaseReason, Schedule};

use crate::support::store::{FAILED, SUCCEEDED};
use crate::support::{Host, Job, LockFiles, Redis, Store, process, wait_until};

const DAY: u64 = 86_400_000;

#[rstest]
fn a_holder_restores_its_sequence_and_schedule(
    #[values(LockFiles, Redis)] store: Store,
    #[values(false, true)] renews: bool,
) {
    let host = Host::new(store);
    let mut observer = host.client("observer");
    let mut job = Job::start(host.tasklock("--name job --sequence shop:5 --schedule 1d"));

    // A holder renews as soon as it is resumed. Otherwise, its release normally comes first.
    if renews {
        lose_data_under(&job, &host);
    } else {
        host.lose_data();
        job.let_command_exit(0);
    }

    wait_until!(observer.status().schedule.is_some());
    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(79);
}

/// Otherwise, a job that clears its cache and then fails would never be late.
#[rstest]
fn a_failed_run_leaves_the_due_time_as_it_was_before_the_loss(
    #[values(LockFiles, Redis)] store: Store,
    #[values("true", "false")] first_command: &str,
) {
    let host = Host::new(store);
    let daily = || host.tasklock("--name job --schedule 1d");
    let due_at = || Due::of(&host.client("observer").status()).unwrap().at;
    daily().arg(first_command).run();
    let before = due_at();

    for _ in 0..2 {
        let job = Job::start(daily());
        lose_data_under(&job, &host);
        job.finish();

        assert_eq!(due_at(), before);
    }
}

/// The other run can't know the job's clock, so it starts a new one. That clock only stays if the run has
/// also changed the schedule.
#[rstest]
#[case::same_schedule(DAY, true)]
#[case::changed_schedule(2 * DAY, false)]
fn a_run_that_is_skipped_before_the_holder_renews_leaves_the_due_time_as_it_was(
    #[values(LockFiles, Redis)] store: Store,
    #[values(SUCCEEDED, FAILED)] first_result: ReleaseReason,
    #[case] period: u64,
    #[case] is_unchanged: bool,
) {
    let host = Host::new(store);
    let scheduled = |period| {
        let mut run = host.client("run");
        run.claim.schedule = Some(Schedule {
            period: Some(period),
            ..Schedule::default()
        });
        run
    };
    scheduled(DAY).run_job(first_result);
    let mut holder = scheduled(DAY).holding();
    let before = Due::of(&holder.status()).unwrap().at;
    // With Redis, this also subscribes the holder to its channel.
    holder.renew();

    match store {
        // Without the holder's lock file, the other run would start instead of being skipped.
        LockFiles => fs::remove_file(host.locks.file("job.tasklock")).unwrap(),
        _ => host.lose_data(),
    }
    let mut operator = host.client("operator");
    operator.wait_for_clock_tick();
    assert!(scheduled(period).skip_reason().is_some());
    assert_ne!(Due::of(&operator.status()).unwrap().at, before);
    holder.refresh();

    let lock = operator.status();
    assert_eq!(Due::of(&lock).unwrap().at == before, is_unchanged);
    assert_eq!(lock.schedule.unwrap().period, Some(period));
}

#[rstest]
fn a_release_restores_the_step_of_its_pipeline(
    #[values(LockFiles, Redis)] store: Store,
    #[values(false, true)] is_overtaken: bool,
) {
    let host = Host::new(store);
    let mut step = host.client("step").step_of("p").holding();
    host.lose_data();
    step.finish(FAILED);

    if is_overtaken {
        host.tasklock("--name job true").run().expect_code(0);
    }

    let retry = host.tasklock("--name job --step-of p true").run();
    retry.expect_code(if is_overtaken { 79 } else { 0 });
}

/// Freezes the holder meanwhile, so that it can't write a file while its directory is being deleted.
fn lose_data_under(job: &Job, host: &Host) {
    process::freeze(job.running.pid());
    host.lose_data();
    process::thaw(job.running.pid());
}
