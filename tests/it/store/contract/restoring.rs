//! A holder that finds its record lost also restores the other records of its grant.

use rstest::rstest;
use tasklock::model::Due;

use crate::support::{Host, Job, LockFiles, Redis, Store, process, wait_until};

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

/// Freezes the holder meanwhile, so that it can't write a file while its directory is being deleted.
fn lose_data_under(job: &Job, host: &Host) {
    process::freeze(job.running.pid());
    host.lose_data();
    process::thaw(job.running.pid());
}
