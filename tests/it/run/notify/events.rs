//! Which event a hook is told, what `--notify-all` adds, and how failures are counted.

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::RECORD;
use crate::support::{Host, Job, LockFiles, Redis, TASKLOCK, on_both_stores, wait_until};

impl Host {
    fn statistics(&self, options: &str) -> Value {
        let stats = self.tasklock(&format!("stats --json {options} job")).run();
        serde_json::from_str(&stats.stdout).unwrap()
    }
}

#[test]
fn the_environment_and_the_json_name_the_event_and_the_retry() {
    on_both_stores(|host| {
        for (args, event, retry) in [
            ("--name a false", "failed", ""),
            ("--name b --once-per 1h ./missing", "failed", ""),
            ("--name c --once-per 1h false", "failed", "no"),
            ("--name c --once-per 1h false", "failed", "no"),
            ("--name d --url-file missing true", "misconfigured", ""),
        ] {
            let hook = format!("{RECORD}; echo $TASKLOCK_EVENT/$TASKLOCK_RETRY >variables");
            host.tasklock(args).env("TASKLOCK_NOTIFY", hook).run();

            let sent = host.expect_sent("");
            assert_eq!(sent["event"], event, "{args}");
            assert_eq!(sent["retry"].as_str().unwrap_or(""), retry, "{args}");
            assert_eq!(host.work.read("variables"), format!("{event}/{retry}\n"));
        }
    });
}

#[test]
fn only_the_success_that_ends_a_series_of_failures_is_a_recovery() {
    on_both_stores(|host| {
        host.notifying_all("--name job true").run();
        host.expect_nothing_sent();

        host.tasklock("--name job false").run();
        host.crash("job", "");
        host.notifying_all("--name job true").run().expect_code(0);
        let sent = host.take_sent();
        let events = Vec::from_iter(
            sent.iter()
                .map(|sent| json!([sent["event"], sent["failures"]])),
        );
        assert_eq!(events, [json!(["crashed", "2"]), json!(["recovered", "2"])]);

        host.notifying_all("--name job true").run();
        host.expect_nothing_sent();
    });
}

#[test]
fn the_count_passes_over_runs_that_say_nothing_about_the_job() {
    on_both_stores(|host| {
        let expect_count = |what: &str| {
            wait_until!(host.tasklock("status job").run().code == Some(0));
            let statistics = host.statistics("");
            assert_eq!(statistics["failures_in_a_row"], 1, "{what}");
            assert_eq!(statistics["failures"], 1, "{what}");
            host.expect_nothing_sent();
        };
        host.tasklock("--name job false").run();

        for request in [
            "stop job",
            "stop --force job",
            "--name job --wait 1m --replace running --step-of 1 --keep 1ms true",
        ] {
            let job = Job::start(host.notifying_all("--name job --ttl 12s"));
            host.notifying_all(request).run().expect_code(0);
            job.wait().expect_code(79);
            expect_count(request);
        }

        let job = Job::start(host.notifying_all("--name job"));
        job.running.signal(Signal::SIGINT);
        job.wait().expect_signal(Signal::SIGINT);
        expect_count("Ctrl-C");

        // Dropping the result would kill the background holder before it has released the lock.
        let script = host.tasklock("--name outer");
        let finished = script.sh("$T acquire job --while $$; true").run();
        finished.expect_code(0);
        expect_count("acquire --while");

        let step = "--name job --step-of 2";
        host.notifying_all(&format!("{step} true")).run();
        host.notifying_all(&format!("{step} --keep 0 false")).run();
        assert_eq!(host.expect_sent("failed")["failures"], "2");

        host.notifying_all("--name job true").run();
        host.expect_sent("following 2 failures");
    });
}

#[test]
fn a_job_that_a_signal_terminates_is_reported_once_on_request() {
    on_both_stores(|host| {
        for (signal, failures) in [(Signal::SIGTERM, "1"), (Signal::SIGHUP, "2")] {
            let job = Job::start(host.notifying_all("--name job"));
            job.running.signal(signal);
            job.wait().expect_signal(signal);

            let sent = host.expect_sent(&format!("was terminated by {signal} after "));
            assert_eq!(sent["event"], "terminated");
            assert_eq!(sent["failures"], failures);
        }

        let nested = host.notifying_all("--name outer");
        let nested = nested.args([TASKLOCK, "--name", "inner"]);
        let job = Job::start(nested.clone());
        job.running.signal(Signal::SIGTERM);
        job.wait();
        assert_eq!(host.expect_sent("was terminated")["name"], "outer");

        // The outer run stops the inner run with SIGTERM.
        let job = Job::start(nested);
        host.tasklock("stop outer").run().expect_code(0);
        job.wait().expect_code(79);
        host.expect_nothing_sent();
    });
}

#[test]
fn a_success_that_the_store_has_missed_is_reported_on_request() {
    let host = Host::new(Redis);
    let runs = [host.notifying("--name a"), host.notifying_all("--name b")];
    let jobs = runs.map(Job::start);
    host.server.as_ref().unwrap().kill();
    for job in jobs {
        job.succeed();
    }

    let sent = host.expect_sent("; it could not record that in the store");
    assert_eq!(
        (&sent["name"], &sent["event"]),
        (&json!("b"), &json!("outage"))
    );
}

#[test]
fn the_two_options_are_one_setting() {
    let host = Host::new(LockFiles);
    let run = |config: &str, options: &str| {
        host.tasklock("--name job false").run();
        let config = host
            .work
            .write("config.toml", config.replace("HOOK", "'echo >>calls'"));
        host.work.write("calls", "");
        let run = host.tasklock(&format!("--name job {options} true"));
        let code = run.env("TASKLOCK_CONFIG", config).run().code;
        (code.unwrap(), host.work.read("calls").len())
    };

    assert_eq!(run("notify-all = HOOK", ""), (0, 1));
    assert_eq!(run("notify = HOOK\nlock.job.notify-all = HOOK", ""), (0, 1));
    assert_eq!(run("notify-all = HOOK\nlock.job.notify = HOOK", ""), (0, 0));
    assert_eq!(
        run("notify-all = HOOK\nlock.job.notify = false", ""),
        (0, 0)
    );
    assert_eq!(run("notify-all = HOOK", "--notify true"), (0, 0));
    assert_eq!(run("notify-all = HOOK\nnotify = HOOK", ""), (78, 1));
    assert_eq!(run("", "--notify true --notify-all true"), (64, 0));
    assert_eq!(run("", "--notify-all true --notify true"), (64, 0));
}

#[test]
fn the_test_that_doctor_suggests_runs_the_hook_of_one_lock_and_leaves_no_record() {
    let host = Host::new(LockFiles);
    let section = format!("[lock.'-a b']\nonce-per = '1h'\nreport = 'r'\nnotify = '''{RECORD}'''");
    host.work.write("config.toml", section);

    let doctor = host.tasklock("doctor --config config.toml").run();
    let (_, advice) = doctor.stdout.split_once("message, run: tasklock").unwrap();
    let script = format!("$T {}", advice.lines().next().unwrap());
    host.tasklock("--name outer").sh(&script).run();

    assert_eq!(host.expect_sent("notify-test")["name"], "-a b");
    assert!(!host.tasklock("list").run().stdout.contains("-a b"));
    assert!(!host.work.file("r").exists());
}

#[test]
fn stats_counts_every_skip_in_the_period_and_times_only_the_successes() {
    on_both_stores(|host| {
        host.tasklock("--name job --once-per 1h sleep 0.2").run();
        for _ in 0..2 {
            let done = host.tasklock("--name job --once-per 1h true").run();
            done.expect_code(75);
        }
        host.tasklock("pause job 1h").run();
        host.tasklock("--name job true").run().expect_code(75);
        host.tasklock("resume job").run();
        assert_eq!(host.statistics("")["skips"], 3);

        // People alert on this counter, so a job that is merely done doesn't raise it.
        let status = host.tasklock("status --json job").run();
        status.expect_in_stdout("\"skips\":1");

        wait_until!(host.statistics("--since 1s")["skips"] == 0);
        for _ in 0..2 {
            host.tasklock("--name job false").run();
        }
        assert_eq!(host.statistics("--since 1s")["skips"], 0);

        let statistics = host.statistics("");
        assert_eq!(statistics["skips"], 3);
        assert!(statistics["median_success_ms"].as_u64().unwrap() >= 200);
    });
}

#[test]
fn a_waiter_with_another_key_is_no_retry() {
    on_both_stores(|host| {
        for (key, retry) in [("b", "no"), ("a", "yes")] {
            let job = Job::start(host.notifying("--name job --once-key a"));
            let args = format!("--name job --once-key {key} --wait 1h /bin/sh -c true");
            let mut waiter = host.tasklock(&args).start();
            waiter.wait_for_stderr("waiting for");

            job.finish();

            assert_eq!(host.expect_sent("failed")["retry"], retry, "{key}");
            waiter.wait().expect_code(0);
        }
    });
}
