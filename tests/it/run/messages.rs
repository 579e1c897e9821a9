//! What tasklock says on standard error, and when it is silent.

use crate::support::process::pid_one;
use crate::support::rights::Right;
use crate::support::site::{Site, events};
use crate::support::{Cmd, Job, NO_SERVER, OwnLock};

#[test]
fn a_missing_url_is_reported_even_with_quiet() {
    let lock = OwnLock::new("missing");
    let name = &*lock.0;
    for words in [
        &["--name", name, "true"][..],
        &["--name", name, "-q", "true"],
    ] {
        let finished = Cmd::tasklock().args(words.to_vec()).run();
        finished
            .expect_code(0)
            .expect_in_stderr("tasklock: no Redis is configured: ");
        finished
            .expect_in_stderr("covers only your own jobs ")
            .expect_in_stderr(" (set url in ");
        assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    }
    if Right::Namespaces.is_given() && Right::HiddenProcesses.is_given() {
        let contained = Cmd::tasklock()
            .args(["--name", name, "true"])
            .under(pid_one())
            .run();
        contained.expect_in_stderr("only your own jobs in this container (set url in ");
    }
    let chosen = Cmd::lock(name, "local:").arg("true").run();
    chosen.expect_code(0).expect_silent();
}

#[test]
fn verbose_reports_acquire_and_release_and_twice_each_refresh() {
    let site = Site::new();
    let finished = site.job().args(["-v", "true"]).run();
    let lines: Vec<_> = finished.stderr.lines().collect();
    let [acquired, released] = lines[..] else {
        panic!("{finished}")
    };
    assert!(
        acquired.starts_with("tasklock: acquired \"job\" in "),
        "{finished}"
    );
    assert!(
        released.starts_with("tasklock: released \"job\" after "),
        "{finished}"
    );

    let mut job = Job::start(site.job().args(["-vv", "--ttl", "1s"]));
    job.running.wait_for_stderr("tasklock: renewed \"job\"");
    job.succeed();
}

#[test]
fn quiet_hides_that_a_run_waits_or_is_skipped() {
    let site = Site::new();
    let _job = Job::start(site.job());
    let skipped = site.job().arg("true").run();
    skipped
        .expect_code(75)
        .expect_in_stderr("tasklock: skipped: \"job\" is held by ");
    site.job()
        .args(["-q", "--wait", "0.1", "true"])
        .run()
        .expect_code(75)
        .expect_silent();
    for (value, is_silent) in [("1", true), ("yes", true), ("OFF", false), ("", false)] {
        let run = site.job().env("TASKLOCK_QUIET", value).arg("true").run();
        run.expect_code(75);
        assert_eq!(run.stderr.is_empty(), is_silent, "{value:?}: {run}");
    }
}

#[test]
fn json_messages_carry_their_data() {
    let site = Site::new();
    let json = || site.job().args(["--log-format", "json", "-v"]);
    let finished = json().arg("true").run();
    let [acquired, released] = &events(&finished)[..] else {
        panic!("{finished}")
    };
    assert_eq!(
        (&acquired["event"], &acquired["name"]),
        (&"acquired".into(), &"job".into())
    );
    assert!(
        acquired["fence"].is_u64() && acquired["waited_ms"].is_u64(),
        "{finished}"
    );
    assert_eq!(released["event"], "released");
    assert!(released["held_ms"].is_u64(), "{finished}");

    let finished = json().args(["--max-runtime", "0.1", "sleep", "1000"]).run();
    finished.expect_code(124);
    let timeout = events(&finished)
        .into_iter()
        .find(|it| it["event"] == "timeout")
        .unwrap();
    assert_eq!(timeout["limit_ms"], 100);

    let _job = Job::start(
        site.job()
            .args(["--reason", "nightly", "--holder", "pod-7"]),
    );
    for (wait, cause) in [("0", "held"), ("0.1", "wait_over")] {
        let finished = json().args(["--wait", wait, "true"]).run();
        let skipped = events(&finished).pop().unwrap();
        assert_eq!(
            (&skipped["event"], &skipped["cause"]),
            (&"skipped".into(), &cause.into())
        );
        assert_eq!(skipped["holder"]["who"], "pod-7");
        assert_eq!(skipped["holder"]["reason"], "nightly");
        assert!(skipped["age_ms"].is_u64(), "{finished}");
    }
}

#[test]
fn errors_before_the_run_are_json_too() {
    let site = Site::new();
    let variable = |run: Cmd| run.env("TASKLOCK_LOG_FORMAT", "json");
    for (run, code) in [
        (
            site.job()
                .args(["--log-format", "json", "--ttl", "0", "true"]),
            64,
        ),
        (
            site.job().args(["--log-format=json", "--nonsense", "true"]),
            64,
        ),
        (variable(Cmd::tasklock().arg("true")), 64),
        (
            variable(
                Cmd::tasklock()
                    .args(["--name", "x", "true"])
                    .env("TASKLOCK_URL", ""),
            ),
            78,
        ),
        (
            variable(site.job().args(["--report", "/no/such/file", "true"])),
            78,
        ),
        (
            variable(Cmd::lock("job", NO_SERVER).args(["--store-timeout", "0.2", "true"])),
            69,
        ),
    ] {
        let finished = run.run();
        finished.expect_code(code);
        assert_eq!(events(&finished).len(), 1, "{finished}");
    }
    // The same option of the command.
    for words in [
        "--waitt 3 -- cmd --log-format json",
        "-w 3 --ttl 0 cmd --log-format=json",
    ] {
        let finished = site.job().args(words.split(' ')).run();
        finished.expect_code(64).expect_in_stderr("tasklock: ");
    }
}
