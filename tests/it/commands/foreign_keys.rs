//! Patterns under a key prefix that an application uses too.

use rstest::rstest;

use crate::support::{Host, Job, Redis};

#[rstest]
fn a_pattern_passes_over_the_keys_of_an_application(
    #[values("stop --yes --force *", "pause --wait 1h * 1h", "forget -y *")] command: &str,
) {
    let host = Host::new(Redis);
    let run = |args| {
        host.tasklock(args)
            .env("TASKLOCK_KEY_PREFIX", "staging:")
            .run()
    };
    let keys = ["staging:session:1", "staging:session:2"];
    for key in keys {
        host.redis().command(&["SET", key, "data"]);
    }
    run("pause session:2 1h").expect_code(0);

    run(command)
        .expect_code(0)
        .expect_in_stderr("passed over 2 keys")
        .expect_not_printed("session");

    for key in keys {
        assert_eq!(host.redis().text(&["GET", key]).unwrap(), "data");
    }
    run("pause --wait 1h session:* 1h")
        .expect_code(64)
        .expect_in_stderr("passed over 2 keys");
    run("resume *").expect_in_stdout("session:2");
}

#[rstest]
#[case::default_prefix("task_lock:", "other", "*")]
#[case::prefix_for_locks("staging:task_lock:", "other", "*")]
#[case::named("staging:", "other", "job")]
#[case::requested("staging:", "job", "*")]
fn a_plain_lock_can_be_freed(#[case] prefix: &str, #[case] requested: &str, #[case] name: &str) {
    let host = Host::new(Redis);
    let tasklock = |args| host.tasklock(args).env("TASKLOCK_KEY_PREFIX", prefix);
    let key = format!("{prefix}job");
    host.redis().command(&["SET", &key, "1"]);
    tasklock("--name").args([requested, "true"]).run();

    let stop = tasklock("stop --yes --force").arg(name).run();

    stop.expect_code(0).expect_not_printed("passed over");
    assert_eq!(host.redis().text(&["GET", &key]), None);
}

#[test]
fn a_pattern_matches_the_first_run_of_a_lock_under_any_prefix() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--key-prefix staging: --name job"));

    host.tasklock("stop --key-prefix staging: --yes *")
        .run()
        .expect_code(0);

    job.wait().expect_code(79);
}
