//! How skipped and failed runs show up in `tasklock stats`.

use rstest::rstest;

use crate::support::{Host, LockFiles, Redis, Store, wait_until};

#[rstest]
#[ignore = "slow"]
fn stats_counts_every_skip_in_the_period_and_times_only_the_successes(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --once-per 1h sleep 0.2").run();

    // Two runs are skipped because the job is done, and one because of a pause.
    for _ in 0..2 {
        let done = host.tasklock("--name job --once-per 1h true").run();
        done.expect_code(75);
    }
    host.tasklock("pause job 1h").run();
    host.tasklock("--name job true").run().expect_code(75);
    host.tasklock("resume job").run();
    assert_eq!(host.tasklock("stats --json job").run().json()["skips"], 3);

    // People alert on this counter, so a job that is merely done doesn't raise it.
    let status = host.tasklock("status --json job").run();
    status.expect_in_stdout("\"skips\":1");

    // Once the skips are older than --since, newer runs don't bring them back.
    wait_until!(host.tasklock("stats --json job --since 1s").run().json()["skips"] == 0);
    for _ in 0..2 {
        host.tasklock("--name job false").run();
    }
    assert_eq!(
        host.tasklock("stats --json job --since 1s").run().json()["skips"],
        0
    );

    let statistics = host.tasklock("stats --json job").run().json();
    assert_eq!(statistics["skips"], 3);

    // The two quick failures don't lower the median.
    assert!(statistics["median_success_ms"].as_u64().unwrap() >= 200);
}
