//! `--dry-run`. The random tests also compare its verdict with that of the following request.

use std::fs;

use tasklock::store::Location;

use super::pausing::{tasklock, waiting};
use crate::support::site::{Site, events};
use crate::support::{Cmd, Job, NO_SERVER, TASKLOCK};

promises! { [local redis redis_cluster]
    a_dry_run_gives_the_verdict_of_the_real_run
}

promises_of_every_store! {
    a_dry_run_says_whom_it_would_replace_and_replaces_nobody
    a_nested_dry_run_finds_the_deadlock
}

fn a_dry_run_gives_the_verdict_of_the_real_run(at: &Location) {
    let once = "--once-per 1h --ok-if-done";
    let _holder = Job::start(tasklock(at, "--name held --holder me@web2"));
    tasklock(at, "pause paused 1h").run().expect_code(0);

    for (options, verdict, dry_code, real_code) in [
        (&*format!("a {once}"), "run \"a\": ", 0, 0),
        (&*format!("a {once}"), "skip \"a\": it is done: ", 75, 0),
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
        let dry_run = tasklock(at, &format!("--dry-run -q --name {options} -- echo ran")).run();
        let real_run = tasklock(at, &format!("-q --name {options} -- echo ran")).run();

        dry_run.expect_code(dry_code).expect_exact_stdout("");
        dry_run.expect_in_stderr(&format!("tasklock: dry run: would {verdict}"));
        dry_run.expect_in_stderr(&format!("tasklock: dry run: store {at}, command /"));
        real_run.expect_code(real_code);
        assert_eq!(real_run.stdout == "ran\n", dry_code == 0, "{options}");
    }
}

fn a_dry_run_says_whom_it_would_replace_and_replaces_nobody(at: &Location) {
    let holder = Job::start(tasklock(at, "--name job --holder me@web2"));
    let waiter = waiting(at, "--name job --wait 1h -- true");

    let options = "--dry-run --log-format json --name job --wait 1h --replace running -- true";
    let dry_run = tasklock(at, options).run();

    let event = &events(dry_run.expect_code(75))[0];
    assert_eq!([&event["event"], &event["verdict"]], ["dry_run", "wait"]);
    dry_run.expect_in_stderr("--replace would stop me@web2");
    dry_run.expect_in_stderr("and make the older waiters give up");
    holder.succeed();
    waiter.wait().expect_code(0);
}

fn a_nested_dry_run_finds_the_deadlock(at: &Location) {
    let inner = format!("env -u TASKLOCK_CHAIN {TASKLOCK} --dry-run --name job");

    let exclusive = tasklock(at, &format!("--name job -- {inner} true")).run();
    let shared = tasklock(at, &format!("--name job -- {inner} --slots 2 true")).run();

    exclusive.expect_code(64).expect_in_stderr("deadlock");
    shared.expect_code(0).expect_in_stderr("would run");
}

#[test]
fn a_dry_run_creates_no_file_and_runs_no_hook_even_after_an_error() {
    let site = Site::new();
    let path = site.work.path();
    let missing = format!("local:{}/missing", path.display());

    for (args, code, message) in [
        (&["true"][..], 0, "the notification hook was not tested"),
        (&["--jitter", "1h", "true"], 0, "would run"),
        (&["no-such-program"], 127, "not found in PATH"),
        (&["/etc/passwd"], 126, "cannot run /etc/passwd"),
        (&["/etc"], 126, "cannot run /etc"),
        (
            &["--report", "no/report", "true"],
            78,
            "cannot write no/report",
        ),
        (&["--report", ".", "true"], 78, "cannot write ."),
        (&["--ttl", "soon", "true"], 64, "--ttl"),
        (&["--timeout", "1", "true"], 64, "--max-runtime"),
        (&["--url", &missing, "true"], 78, "missing"),
        (&["--url", NO_SERVER, "true"], 69, "127.0.0.1:1"),
        (
            &["--url", NO_SERVER, "--on-unavailable", "run", "true"],
            0,
            "would run \"job\" without the lock",
        ),
        (
            &["--url", NO_SERVER, "--on-unavailable", "skip", "true"],
            75,
            "would skip",
        ),
    ] {
        let (command, options) = args.split_last().unwrap();
        let job = site.job().directory(path);
        let job = job.args(["--report", "report", "--notify", "touch hook"]);

        let finished = job.args(options).args(["--dry-run", command]).run();

        finished.expect_code(code).expect_in_stderr(message);
        assert!(!finished.stderr.contains("secret"), "{finished}");
        for directory in [path, site.locks.path()] {
            assert_eq!(fs::read_dir(directory).unwrap().count(), 0, "{args:?}");
        }
    }
}

#[test]
fn only_the_command_line_of_a_run_can_make_it_a_dry_run() {
    let site = Site::new();
    let config = site.work.write("config.toml", "dry-run = true");

    let in_variable = site
        .job()
        .env("TASKLOCK_DRY_RUN", "1")
        .args(["echo", "ran"]);
    in_variable.run().expect_exact_stdout("ran\n");
    let after_command = site.job().args(["echo", "--dry-run"]);
    after_command.run().expect_exact_stdout("--dry-run\n");

    let in_file = site.job().env("TASKLOCK_CONFIG", config).arg("true");
    in_file.run().expect_code(78);
    let acquire = Cmd::tasklock().args(["acquire", "job", "--ttl", "1m", "--dry-run"]);
    acquire.url(&site.url()).run().expect_code(64);
}
