//! No word of a command line is silently taken from the job, or ignored.

use rstest::rstest;

use crate::support::{Cmd, Host, LockFiles};

fn host_with_job() -> Host {
    let host = Host::new(LockFiles);
    host.work.program("prune", "#!/bin/sh\ntouch ran\n");
    host
}

fn with_hook(host: &Host, args: &str) -> Cmd {
    let hook = host.own_hook("printenv TASKLOCK_MESSAGE >>sent");
    host.tasklock(args).env("TASKLOCK_NOTIFY", hook)
}

#[rstest]
#[case("-c ./prune -n", "inside the quotes")]
#[case("-c ./prune -h", "inside the quotes")]
#[case("-c ./prune -V", "inside the quotes")]
#[case("-c ./prune --help", "inside the quotes")]
#[case("-c ./prune --version", "inside the quotes")]
#[case("-c ./prune --version=hunter2", "inside the quotes")]
#[case("-c ./prune --version hunter2", "one pair of quotes")]
#[case("-c ./prune -phunter2", "inside the quotes")]
#[case("--command ./prune --quiet -w 5", "inside the quotes")]
#[case("-c ./prune hunter2", "one pair of quotes")]
#[case("--name hunter2 ./prune", "tasklock --name A -- tasklock --name B")]
#[case(
    "-u redis://:hunter2@127.0.0.1:1 --url local: ./prune",
    "keep only one"
)]
#[case("--url-file a --url-file b ./prune", "keep only one")]
#[case("--url local: --url-file hunter2 ./prune", "remove one of them")]
#[case("--key-prefix a --key-prefix hunter2 ./prune", "keep only one")]
#[case("--once-key a --once-key hunter2 ./prune", "one key")]
#[case("--cron @daily --cron @hourly ./prune", "all times in one value")]
fn a_word_that_would_get_lost_is_refused(#[case] args: &str, #[case] advice: &str) {
    let host = host_with_job();

    for dry_run in ["--dry-run", ""] {
        with_hook(&host, &format!("{dry_run} --name job {args}"))
            .run()
            .expect_error(64, advice)
            .expect_not_printed("hunter2");
    }

    assert_eq!(host.work.read("sent").matches(advice).count(), 1);
    assert!(!host.work.file("ran").exists());
}

#[rstest]
#[case("-n -c ./prune")]
#[case("-nc ./prune --quiet")]
#[case("./prune --version --help")]
#[case("--name job --once-key a --once-key=a --schedule 1h --schedule 1h -- ./prune")]
#[case("--wait 1 --wait 2 ./prune --name other -c x -n")]
fn a_harmless_order_or_repetition_is_accepted(#[case] args: &str) {
    let host = host_with_job();

    let run = host.tasklock(&format!("--name job {args}")).run();

    run.expect_code(0).expect_silent();
    assert!(host.work.file("ran").exists());
}

#[rstest]
fn help_and_version_still_work_before_the_text(#[values("--help", "--version")] option: &str) {
    let host = host_with_job();

    let run = host.tasklock(&format!("--name job {option} -c ./prune"));

    run.run().expect_code(0).expect_in_stdout("tasklock");
    assert!(!host.work.file("ran").exists());
}

#[test]
fn a_subcommand_refuses_two_stores_too() {
    let host = Host::new(LockFiles);

    let stop = host
        .tasklock("stop job --url local:/a --url local:/b")
        .run();

    stop.expect_error(64, "keep only one");
}

#[test]
fn a_repeated_schedule_counts_as_an_invalid_one() {
    let host = host_with_job();
    let run = |options| {
        let args = format!("--name job --schedule @daily --schedule @hourly {options} -- ./prune");
        with_hook(&host, &args).run()
    };

    run("--dry-run").expect_error(64, "all times in one value");
    run("--once-since due").expect_error(64, "all times in one value");
    assert!(!host.work.file("ran").exists());

    run("").expect_warning("the job still runs");
    assert!(host.work.read("sent").contains("the job still runs"));
    host.tasklock("status --json job")
        .run()
        .expect_not_printed("hourly");
}
