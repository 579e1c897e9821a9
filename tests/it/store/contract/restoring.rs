//! A holder that finds its record lost also restores the other records of its grant.

use rstest::rstest;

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
        process::freeze(job.running.pid());
        host.lose_data();
        process::thaw(job.running.pid());
    } else {
        host.lose_data();
        job.let_command_exit(0);
    }

    wait_until!(observer.status().schedule.is_some());
    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(79);
}
