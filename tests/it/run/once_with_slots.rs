//! A `--once-*` option can't share a lock with parallel runs.

use rstest::rstest;

use super::expect_not_run;
use crate::support::{Host, Job, LockFiles, Redis, Store};

const ADVICE: &str = "-- tasklock --name POOL --slots N --wait forever -- COMMAND";

#[rstest]
#[case("--slots 3 --once-key k", "", 64)]
#[case("--slots 3 --once-per 1d", "", 64)]
#[case("--slots 3 --once-since 00:00", "", 64)]
#[case("--slots 3", "once-since = '00:00'", 78)]
#[case("--once-key k", "slots = 2", 78)]
fn more_than_one_slot_is_refused(
    #[case] args: &str,
    #[case] section: &str,
    #[case] code: i32,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let config = host.work.write("config", format!("[lock.job]\n{section}"));
    let run = host.tasklock(&format!("--name job {args}"));

    expect_not_run(run.env("TASKLOCK_CONFIG", config), code, ADVICE);
}

#[rstest]
fn one_slot_or_a_period_of_zero_is_accepted(
    #[values("--slots 1 --once-key k", "--slots 3 --once-per 0")] args: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    let run = host.tasklock(&format!("--name job {args} echo ran")).run();

    run.expect_code(0).expect_exact_stdout("ran\n");
}

#[rstest]
fn a_pool_inside_a_lock_for_each_piece_of_work_runs_each_piece_once(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let work = |name: &str| {
        host.tasklock(&format!(
            "--name {name} --once-key k -- tasklock --name pool --slots 2 --wait forever"
        ))
    };
    let running = ["eu", "us"].map(|name| Job::start(work(name)));
    let third = work("asia").arg("true").start();
    host.wait_for_waiters("pool", 1);

    work("eu").arg("true").run().expect_error(75, "is held");

    for job in running {
        job.succeed();
    }
    third.wait().expect_code(0);
    work("eu").arg("true").run().expect_error(75, "is done");
}
