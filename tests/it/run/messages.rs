//! What a run prints on standard error, and how `-q`, `-v` and `--log-format` change that.

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::Value;

use crate::support::rights::needs;
use crate::support::{Cmd, Host, Job, LockFiles, NO_SERVER, OwnLock, process};

/// Without a URL, tasklock falls back to lock files, which don't exclude other hosts.
#[test]
fn a_run_without_a_url_warns_even_with_quiet() {
    // These runs use the default lock directory, so they need a unique name.
    let lock = OwnLock::new("missing");
    let without_url = || Cmd::tasklock().args(["--name", &lock.0]);

    for run in [without_url(), without_url().arg("-q")] {
        let finished = run.arg("true").run();
        finished
            .expect_code(0)
            .expect_in_stderr("tasklock: no Redis is configured: ")
            .expect_in_stderr("covers only your own jobs ")
            // The advice depends on what has started the tests, such as sudo.
            .expect_in_stderr(" (set ");
        assert_eq!(finished.stderr.lines().count(), 1);
    }

    let explicitly_local = without_url().url("local:").arg("true").run();
    explicitly_local.expect_code(0).expect_silent();
}

#[test]
fn the_warning_about_a_missing_url_mentions_the_container() {
    needs!(Namespaces, HiddenProcesses);
    let lock = OwnLock::new("container");
    // An ordinary user is root in this container, so give the container its own /run/lock.
    // Otherwise that user would own /run/lock/tasklock-0 on the host, which breaks root's locks.
    let hide_locks = "[ ! -d /run/lock ] || mount -t tmpfs tmpfs /run/lock && exec \"$@\"";
    let mut container = process::pid_one();
    container.extend(["sh", "-c", hide_locks, "sh"].map(str::to_owned));

    let run = Cmd::tasklock().args(["--name", &lock.0, "true"]);
    run.under(container).run().expect_in_stderr(
        "only your own jobs in this container (set url in /etc/tasklock/config.toml, ",
    );
}

#[test]
fn verbose_reports_the_acquisition_and_the_release() {
    let host = Host::new(LockFiles);

    let run = host.tasklock("--name job -v true").run();

    let lines = Vec::from_iter(run.stderr.lines());
    assert_eq!(lines.len(), 2);
    assert!(lines[0].starts_with("tasklock: acquired \"job\" in "));
    assert!(lines[1].starts_with("tasklock: released \"job\" after "));
}

#[test]
#[ignore = "slow"]
fn very_verbose_reports_renewals() {
    let host = Host::new(LockFiles);

    let mut job = Job::start(host.tasklock("--name job -vv --ttl 1s"));

    job.running.wait_for_stderr("tasklock: renewed \"job\"");
    job.succeed();
}

#[test]
#[ignore = "slow"]
fn quiet_hides_that_a_run_waits_or_is_skipped() {
    let host = Host::new(LockFiles);
    let _holder = Job::start(host.tasklock("--name job"));

    let normal = host.tasklock("--name job true").run();
    normal.expect_error(75, "tasklock: skipped: \"job\" is held by ");

    let quiet = host.tasklock("--name job -q --wait 0.1 true").run();
    quiet.expect_code(75).expect_silent();

    for (value, is_silent) in [("1", true), ("yes", true), ("OFF", false), ("", false)] {
        let run = host
            .tasklock("--name job true")
            .env("TASKLOCK_QUIET", value)
            .run();
        run.expect_code(75);
        assert_eq!(run.stderr.is_empty(), is_silent, "{value:?}");
    }
}

#[test]
fn the_json_events_of_a_successful_run_have_the_fence_and_the_durations() {
    let host = Host::new(LockFiles);

    let run = host.tasklock("--name job --log-format json -v true").run();

    let [acquired, released] = &run.log_events()[..] else {
        panic!("expected two events")
    };
    assert_eq!(acquired["event"], "acquired");
    assert_eq!(acquired["name"], "job");
    assert!(acquired["fence"].is_u64());
    assert!(acquired["waited_ms"].is_u64());
    assert_eq!(released["event"], "released");
    assert!(released["held_ms"].is_u64());
}

#[test]
#[ignore = "slow"]
fn the_json_event_for_a_timeout_has_the_limit() {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job --log-format json -v --max-runtime 0.1 sleep 1000")
        .run();

    let events = run.expect_code(124).log_events();
    let timeout = events.iter().find(|event| event["event"] == "timeout");
    assert_eq!(timeout.unwrap()["limit_ms"], 100);
}

#[rstest]
#[case::at_once("--wait 0", "held")]
#[case::after_a_wait("--wait 0.1", "wait_over")]
#[ignore = "slow"]
fn the_json_event_for_a_skip_has_the_cause_and_the_holder(#[case] wait: &str, #[case] cause: &str) {
    let host = Host::new(LockFiles);
    let _holder = Job::start(host.tasklock("--name job --reason nightly --holder pod-7"));

    let run = host
        .tasklock(&format!("--name job --log-format json -v {wait} true"))
        .run();

    let skipped = run.log_events().pop().unwrap();
    assert_eq!(skipped["event"], "skipped");
    assert_eq!(skipped["cause"], cause);
    assert_eq!(skipped["holder"]["who"], "pod-7");
    assert_eq!(skipped["holder"]["reason"], "nightly");
    assert!(skipped["age_ms"].is_u64());
}

#[test]
#[ignore = "slow"]
fn an_error_before_the_command_starts_is_one_json_event() {
    let host = Host::new(LockFiles);
    let with_json_in_env = |args| host.tasklock(args).env("TASKLOCK_LOG_FORMAT", "json");

    for (invalid_run, code) in [
        (host.tasklock("--name job --log-format json --ttl 0"), 64),
        (host.tasklock("--name job --log-format=json --nonsense"), 64),
        (with_json_in_env(""), 64), // --name is missing.
        (with_json_in_env("--name job").env("TASKLOCK_URL", ""), 78),
        (with_json_in_env("--name job --report /no/such/file"), 78),
        (
            with_json_in_env("--name job --store-timeout 0.2").url(NO_SERVER),
            69,
        ),
    ] {
        let finished = invalid_run.arg("true").run();

        finished.expect_code(code);
        assert_eq!(finished.log_events().len(), 1);
    }
}

#[rstest]
#[case::unknown_option("--name job --waitt 3 -- cmd --log-format json")]
#[case::invalid_value("--name job -w 3 --ttl 0 cmd --log-format=json")]
fn a_usage_error_stays_text_if_log_format_is_an_argument_of_the_command(#[case] args: &str) {
    let host = Host::new(LockFiles);

    host.tasklock(args).run().expect_error(64, "tasklock: ");
}

#[test]
fn the_messages_among_held_back_output_are_json_too() {
    let host = Host::new(LockFiles);
    let tasklock = host.tasklock("--name job --log-format json --output-on-failure");
    let expect_event = |stderr: &str, fragment: &str, event: &str| {
        let line = stderr.lines().find(|line| line.contains(fragment)).unwrap();
        let message: Value = serde_json::from_str(line).unwrap();
        assert_eq!([&message["event"], &message["name"]], [event, "job"]);
    };

    let long = tasklock.clone().sh("seq 200000 >&2; false").run();
    expect_event(&long.stderr, "are missing here", "output_omitted");

    let job = Job::start(tasklock);
    job.running.signal(Signal::SIGKILL);
    let killed = job.wait();
    killed.wait_until(|| killed.stderr_now().contains("was killed"));
    expect_event(&killed.stderr_now(), "was killed", "command_failed");
}
