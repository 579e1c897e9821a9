//! The advice that `tasklock stop` gives is safe to follow.

use rstest::rstest;

use crate::support::{Host, Job, LockFiles, Redis, Store};

#[test]
fn force_is_suggested_for_a_token_but_not_for_a_job_that_may_be_cleaning_up() {
    let host = Host::new(Redis);
    let _job = Job::start(host.tasklock("--name job"));
    host.tasklock("acquire token --ttl 1h").run().expect_code(0);

    let job = host.tasklock("stop job").run();
    let token = host.tasklock("stop token --wait 10ms").run();

    job.expect_code(0).expect_not_printed("--force");
    token.expect_code(75).expect_in_stderr("use --force");
}

#[rstest]
fn force_is_suggested_for_a_minimum_hold_and_ends_it(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let run = |args| host.tasklock(args).run();
    run("--name job --min-hold 1h true").expect_code(0);

    run("stop job")
        .expect_code(0)
        .expect_in_stdout("add --force");
    run("--name job true").expect_code(75);

    run("stop job --force").expect_exact_stdout("job: free\n");
    run("--name job true").expect_code(0);
}
