//! `--notify`: when the hook runs, and what it receives.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::process::{freeze, thaw};
use crate::support::redis::Server;
use crate::support::{Cmd, Host, Job, LockFiles, NO_SERVER, Redis, on_both_stores, wait_until};

mod configuration;
mod content;
mod crashes;
mod events;
mod hook_process;
mod late_signal;
mod nested;
mod status_alert;
mod webhook;

/// A hook that appends its input to the file `sent`, with TASKLOCK_FAILURES as another field.
const RECORD: &str = r#"sed "s/^{/{\"failures\":\"$TASKLOCK_FAILURES\",/" >>sent"#;

impl Host {
    /// Like [`Host::tasklock`], but with a hook that records each notification.
    fn notifying(&self, args: &str) -> Cmd {
        self.tasklock(args).env("TASKLOCK_NOTIFY", RECORD)
    }

    fn notifying_all(&self, args: &str) -> Cmd {
        self.tasklock(args).env("TASKLOCK_NOTIFY_ALL", RECORD)
    }

    /// The notifications since the last call.
    fn take_sent(&self) -> Vec<Value> {
        let sent = self.work.read("sent");
        let _ = fs::remove_file(self.work.file("sent"));
        let parse = |line| serde_json::from_str(line).unwrap();
        sent.lines().map(parse).collect()
    }

    /// Returns the only notification since the last call, whose text has to contain `fragment`.
    #[track_caller]
    fn expect_sent(&self, fragment: &str) -> Value {
        let mut sent = self.take_sent();
        assert_eq!(sent.len(), 1, "{sent:?}");
        let text = sent[0]["text"].as_str().unwrap();
        assert!(text.contains(fragment), "{text}");
        sent.remove(0)
    }

    #[track_caller]
    fn expect_nothing_sent(&self) {
        assert_eq!(self.take_sent(), Vec::<Value>::new());
    }

    /// Kills a run that holds the lock `name`, and waits until the lock is free.
    fn crash(&self, name: &str, options: &str) {
        let job = Job::start(self.tasklock(&format!("--name {name} {options}")));
        job.running.signal(Signal::SIGKILL);
        let _killed = job.wait();
        wait_until!(self.tasklock(&format!("status {name}")).run().code == Some(0));
    }
}

#[test]
fn each_failure_is_reported_and_counted_until_the_next_success() {
    on_both_stores(|host| {
        for (args, code, fragment, failures) in [
            ("false", 1, "failed: exit 1 after ", "1"),
            ("./missing", 127, "could not start: ", "2"),
            ("--max-runtime 0.1 sleep 600", 124, "timed out after ", "3"),
        ] {
            let run = host.notifying(&format!("--name job {args}")).run();
            run.expect_code(code);
            let sent = host.expect_sent(fragment);
            assert_eq!(sent["failures"], failures, "{sent}");
            assert_eq!(sent["success"], false);
        }

        host.notifying("--name job true").run().expect_code(0);
        host.expect_nothing_sent();

        let killed = host.notifying("--name job").sh("kill -KILL $$").run();
        killed.expect_signal(Signal::SIGKILL).expect_silent();
        assert_eq!(host.expect_sent("killed by KILL")["failures"], "1");
    });
}

#[test]
fn the_hook_gets_the_report_and_a_message_after_the_lock_is_released() {
    on_both_stores(|host| {
        let hook = r#"cat >input; echo "$TASKLOCK_NAME|$TASKLOCK_MESSAGE" >variables
            $T status -- "$TASKLOCK_NAME" >status"#;
        let name = "$(touch injected) %s";
        let run = host.tasklock("--report report --reason nightly");
        let run = run.args(["--name", name, "--notify", hook]).sh("exit 3");
        run.run().expect_code(3).expect_silent();

        let mut input: Value = serde_json::from_str(&host.work.read("input")).unwrap();
        let fields = input.as_object_mut().unwrap();
        assert_eq!(fields.remove("event").unwrap(), "failed");
        assert_eq!(fields.remove("retry").unwrap(), Value::Null);
        let text = fields.remove("text").unwrap();
        let text = text.as_str().unwrap();
        let report: Value = serde_json::from_str(&host.work.read("report")).unwrap();
        assert_eq!(input, report);
        let fields_in_order = host.work.read("report").replace("}\n", ",");
        assert!(host.work.read("input").starts_with(&fields_in_order));

        let start = format!("\"{name}\" on {} failed", tasklock::sys::host::name());
        assert!(text.starts_with(&start), "{text}");
        assert!(text.ends_with(", reason: nightly"), "{text}");
        assert_eq!(host.work.read("variables"), format!("{name}|{text}\n"));
        assert!(host.work.read("status").contains(": free"));
        assert!(!host.work.file("injected").exists());
    });
}

#[test]
fn success_in_the_report_respects_the_success_codes() {
    on_both_stores(|host| {
        for (options, code, is_success) in [("--success-codes 24", 0, true), ("", 24, false)] {
            let run = host.notifying(&format!("--name job --report report {options}"));
            run.sh("exit 24").run().expect_code(code);

            let report: Value = serde_json::from_str(&host.work.read("report")).unwrap();
            assert_eq!(report["success"], is_success);
            assert_eq!(host.take_sent().is_empty(), is_success);
        }
    });
}

#[test]
fn skips_typos_and_acquire_are_not_reported() {
    on_both_stores(|host| {
        let holder = Job::start(host.notifying("--name job --once-key a"));
        for args in ["--name job true", "--name job --wait 0.1 true"] {
            host.notifying(args).run().expect_code(75);
        }
        holder.succeed();

        for (args, code) in [
            ("--name job --once-key a true", 75),
            ("pause job 1h", 0),
            ("--name job true", 75),
            ("--name job --ttl soon true", 64),
            (
                "acquire a --ttl 1m --store-timeout 0.1 --url redis://127.0.0.1:1",
                69,
            ),
        ] {
            host.notifying(args).run().expect_code(code);
        }
        host.expect_nothing_sent();
    });
}

#[test]
fn a_stop_that_someone_asked_for_is_not_reported() {
    on_both_stores(|host| {
        for request in [
            "stop job",
            "stop --force job",
            "--name job --wait 1m --replace running true",
        ] {
            let job = Job::start(host.notifying("--name job --ttl 12s"));
            host.notifying(request).run().expect_code(0);
            job.wait().expect_code(79);
            host.expect_nothing_sent();
        }

        for signal in [Signal::SIGINT, Signal::SIGTERM] {
            let job = Job::start(host.notifying("--name job"));
            job.running.signal(signal);
            job.wait().expect_signal(signal);
            host.expect_nothing_sent();
        }
    });
}

#[test]
fn ctrl_c_is_not_reported_even_if_the_command_handles_it() {
    let host = Host::new(LockFiles);
    let script = "trap 'exit 1' INT; echo ready; while :; do sleep 0.02; done";
    let mut terminal = host.notifying("--name job").sh(script).on_terminal();
    terminal.wait_for("ready");
    terminal.type_keys("\x03");
    assert_eq!(terminal.wait().code(), Some(1));
    host.expect_nothing_sent();
}

#[test]
fn a_lost_lock_is_reported() {
    let host = Host::new(Redis);
    let job = Job::start(host.notifying("--name job --ttl 6s"));
    freeze(job.running.pid());
    wait_until!(host.tasklock("status job").run().code == Some(0));
    thaw(job.running.pid());
    job.wait().expect_code(79);
    assert_eq!(host.expect_sent("lost its lock after ")["failures"], "1");

    // The run has left no result, but that is the same incident.
    host.notifying("--name job true").run().expect_code(0);
    host.expect_nothing_sent();

    let job = Job::start(host.notifying("--name other --ttl 6s"));
    let server = host.server.as_ref().unwrap();
    server.command(&["SET", "task_lock:other", "another program"]);
    job.wait().expect_code(79);
    host.expect_sent("lost its lock after ");

    let job = Job::start(host.notifying("--name third --ttl 6s"));
    server.kill();
    job.wait().expect_code(79);
    assert_eq!(host.expect_sent("lost its lock after ")["failures"], "");
}

#[test]
fn a_store_that_cannot_be_used_is_reported_without_a_count() {
    let host = Host::new(LockFiles);
    let locked = Server::with().password("right").start();
    let wrong_password = format!("redis://:secret@{}", locked.address());

    for (url, policy, code, fragment) in [
        (NO_SERVER, "fail", 69, "did not run: cannot reach"),
        (NO_SERVER, "skip", 75, "did not run: cannot reach"),
        (NO_SERVER, "run", 0, "ran without the lock"),
        (
            &wrong_password,
            "fail --store-timeout 5",
            77,
            "did not run: ",
        ),
    ] {
        let args = format!("--name job --url {url} --store-timeout 0.2 --on-unavailable {policy}");
        host.notifying(&args).arg("true").run().expect_code(code);

        let sent = host.expect_sent(fragment);
        let event = if code == 77 {
            "misconfigured"
        } else {
            "unavailable"
        };
        assert_eq!(sent["event"], event);
        assert_eq!(sent["failures"], "");
        assert!(!sent.to_string().contains("secret"), "{sent}");
    }
}

#[test]
fn only_one_of_many_waiters_reports_a_crash() {
    on_both_stores(|host| {
        let crashing = Job::start(host.notifying("--name job --holder root@web3"));
        let mut waiters = [(); 4].map(|()| host.notifying("--name job --wait 1m true").start());
        for waiter in &mut waiters {
            waiter.wait_for_stderr("waiting for");
        }

        crashing.running.signal(Signal::SIGKILL);
        for waiter in waiters {
            waiter.wait().expect_code(0);
        }
        let sent = host.expect_sent("the previous run (root@web3");
        assert_eq!(sent["failures"], "1");
    });
}

#[test]
fn a_crash_and_a_failure_are_two_incidents() {
    on_both_stores(|host| {
        host.crash("job", "");
        host.notifying("--name job false").run().expect_code(1);

        let sent = host.take_sent();
        let events = Vec::from_iter(sent.iter().map(|sent| [&sent["event"], &sent["failures"]]));
        assert_eq!(events, [["crashed", "1"], ["failed", "2"]]);
    });
}

#[test]
fn a_crash_that_uses_up_the_attempts_is_reported_once() {
    on_both_stores(|host| {
        let first = host.tasklock("--name job --once-per 1h false").run();
        first.expect_code(1);
        host.crash("job", "--once-per 1h");

        for _ in 0..2 {
            let skipped = host.notifying("--name job --once-per 1h true").run();
            skipped.expect_code(75);
        }
        host.notifying("--name job true").run().expect_code(0);
        assert_eq!(host.expect_sent("no attempts left")["failures"], "2");
    });
}

#[test]
fn the_hook_receives_no_secret() {
    let host = Host::new(LockFiles);
    let server = Server::with().password("s3cret-password").start();
    let url = format!("redis://:s3cret-password@{}", server.address());

    let run = host
        .tasklock("--name job --record-last-line --reason https://ci:s3cret@host/?key=s3cret")
        .env("TASKLOCK_TOKEN", "s3cret-token-of-an-outer-run")
        .env(
            "TASKLOCK_NOTIFY",
            "{ cat; env; } >received # s3cret-webhook",
        )
        .env("WEBHOOK", "inherited");
    for run in [run.clone().url(&url), run.env("TASKLOCK_URL", &url)] {
        let script = "echo $TASKLOCK_TOKEN >token; echo s3cret >&2; exit 1";
        run.sh(script).run().expect_code(1);

        let received = host.work.read("received");
        assert!(received.contains("WEBHOOK=inherited"), "{received}");
        assert!(!received.contains("s3cret"), "{received}");
        assert!(!received.contains(host.work.read("token").trim()));
    }
}
