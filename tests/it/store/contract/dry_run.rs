//! The verdict of `--dry-run`. The random tests also compare it with that of the following request.

use std::fs;

use rstest::rstest;

use crate::support::{Host, Job, LockFiles, NO_SERVER, Redis, RedisCluster, Store};

/// A dry run exits with 75 if the run would wait or be skipped, even where `--ok-if-done` or `-E 0`
/// makes the real run exit with 0. Both exit with 79 if a higher `--sequence` number has already run.
#[rstest]
#[ignore = "slow"]
fn a_dry_run_gives_the_verdict_of_the_real_run(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let _holder = Job::start(host.tasklock("--name held --holder me@web2"));
    host.tasklock("pause paused 1h").run().expect_code(0);

    // Each row sees what the real runs of the earlier rows have left in the store.
    let hourly = "a --once-per 1h --ok-if-done";
    for (options, verdict, dry_code, real_code) in [
        (hourly, "run \"a\": ", 0, 0),
        (hourly, "skip \"a\": it is done: ", 75, 0),
        ("b --sequence 2 --min-hold 1h", "run \"b\": ", 0, 0),
        ("b --sequence 1", "skip \"b\": this run is outdated", 79, 79),
        ("b --wait 1h", "skip \"b\": it stays locked", 75, 75),
        ("held -E 0", "skip \"held\": it is held by me@web2", 75, 0),
        ("held -w 10ms", "wait for \"held\": it is held", 75, 75),
        (
            "paused -w 10ms",
            "wait for \"paused\": it is paused",
            75,
            75,
        ),
    ] {
        let args = format!("-q --name {options} -- echo ran");
        let dry_run = host.tasklock(&format!("--dry-run {args}")).run();
        let real_run = host.tasklock(&args).run();

        let url = host.location();
        dry_run.expect_code(dry_code).expect_exact_stdout("");
        dry_run.expect_in_stderr(&format!("tasklock: dry run: would {verdict}"));
        dry_run.expect_in_stderr(&format!("tasklock: dry run: store {url}, command /"));
        real_run.expect_code(real_code);
        assert_eq!(real_run.stdout == "ran\n", dry_code == 0, "{options}");
    }
}

#[rstest]
fn a_dry_run_says_whom_it_would_replace_and_replaces_nobody(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --holder me@web2"));
    let waiter = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();

    let dry_run = host
        .tasklock("--dry-run --log-format json --name job --wait 1h --replace running -- true")
        .run();

    let event = &dry_run.expect_code(75).log_events()[0];
    assert_eq!(event["event"], "dry_run");
    assert_eq!(event["verdict"], "wait");
    dry_run.expect_in_stderr("--replace would stop me@web2");
    dry_run.expect_in_stderr("and make the older waiters give up");
    holder.succeed();
    waiter.wait().expect_code(0);
}

/// A nested run that needs the whole lock would wait for its own parent, which is a usage error (64).
/// With `--slots`, it may run beside its parent.
#[rstest]
fn a_nested_dry_run_finds_the_deadlock(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    // Without TASKLOCK_CHAIN, as under sudo, the dry run has to recognize its parent in the store.
    let nested = "--name job -- env -u TASKLOCK_CHAIN tasklock --dry-run --name job";

    let exclusive = host.tasklock(&format!("{nested} true")).run();
    let shared = host.tasklock(&format!("{nested} --slots 2 true")).run();

    exclusive.expect_code(64).expect_in_stderr("deadlock");
    shared.expect_code(0).expect_in_stderr("would run");
}

#[test]
fn a_dry_run_creates_no_file_and_runs_no_hook_even_after_an_error() {
    let host = Host::new(LockFiles);
    let missing = format!("--url local:{}", host.work.file("missing").display());
    let down = format!("--url {NO_SERVER}");
    let run_if_down = format!("{down} --on-unavailable run");
    let skip_if_down = format!("{down} --on-unavailable skip");

    for (options, command, code, message) in [
        ("", "true", 0, "the notification hook was not tested"),
        ("--jitter 1h", "true", 0, "would run"),
        ("", "no-such-program", 127, "not found in PATH"),
        ("", "/etc/passwd", 126, "cannot run /etc/passwd"),
        ("", "/etc", 126, "cannot run /etc"),
        ("--report no/report", "true", 78, "cannot write no/report"),
        ("--report .", "true", 78, "cannot write ."),
        ("--ttl soon", "true", 64, "--ttl"),
        ("--timeout 1", "true", 64, "--max-runtime"),
        (&missing, "true", 78, "missing"),
        (&down, "true", 69, "127.0.0.1:1"),
        (
            &run_if_down,
            "true",
            0,
            "would run \"job\" without the lock",
        ),
        (&skip_if_down, "true", 75, "would skip"),
    ] {
        let dry_run = host
            .tasklock("--name job --report report")
            .args(["--notify", "touch hook"])
            .args(options.split_whitespace())
            .args(["--dry-run", command])
            .run();

        dry_run.expect_code(code).expect_in_stderr(message);
        // This is the password in the URL `NO_SERVER`.
        dry_run.expect_not_printed("secret");
        for directory in [host.work.path(), host.locks.path()] {
            assert_eq!(fs::read_dir(directory).unwrap().count(), 0, "{dry_run}");
        }
    }
}

/// A forgotten setting would silently keep every job from running. So the environment variable is
/// ignored, and the configuration key is an error (78).
#[test]
fn only_the_command_line_of_a_run_can_make_it_a_dry_run() {
    let host = Host::new(LockFiles);
    let config = host.work.write("config.toml", "dry-run = true");

    let in_environment = host
        .tasklock("--name job echo ran")
        .env("TASKLOCK_DRY_RUN", "1");
    in_environment.run().expect_exact_stdout("ran\n");

    let after_command = host.tasklock("--name job echo --dry-run");
    after_command.run().expect_exact_stdout("--dry-run\n");

    let in_file = host
        .tasklock("--name job true")
        .env("TASKLOCK_CONFIG", config);
    in_file.run().expect_code(78).expect_in_stderr("dry-run");

    let subcommand = host.tasklock("acquire job --ttl 1m --dry-run");
    subcommand
        .run()
        .expect_code(64)
        .expect_in_stderr("--dry-run");
}
