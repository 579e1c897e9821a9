//! The messages that are sent while the run goes on: a crash, and an outage during a wait.

use std::fs;

use nix::sys::signal::Signal;

use super::RECORD;
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, on_both_stores, process, wait_until};

/// Keeps a hook running until the file `go` exists.
const PAUSE: &str = "echo $$ >sending; until [ -e go ]; do sleep 0.02; done";

impl Host {
    fn wait_for_message(&self) {
        self.work.wait_for_line("sent");
    }
}

#[test]
fn a_job_that_crashes_every_time_is_reported_every_time() {
    on_both_stores(|host| {
        host.crash("job", "--holder root@web3");
        for failures in ["1", "2", "3"] {
            let job = Job::start(host.notifying("--name job --holder root@web3"));
            host.wait_for_message();
            let sent = host.expect_sent("found that the previous run (root@web3");
            assert_eq!(sent["event"], "crashed");
            assert_eq!(sent["outcome"], "crashed");
            assert_eq!(sent["failures"], failures);

            let text = sent["text"].as_str().unwrap();
            let is_unsure =
                text.ends_with("had crashed or lost contact with the store, command: /bin/sh");
            assert_eq!(is_unsure, host.server.is_some(), "{text}");
            assert_eq!(text.contains(", started "), is_unsure, "{text}");

            job.running.signal(Signal::SIGKILL);
            let _killed = job.wait();
            wait_until!(host.tasklock("status job").run().code == Some(0));
        }
    });
}

#[test]
fn the_hook_for_a_crash_delays_neither_the_start_nor_the_release() {
    on_both_stores(|host| {
        host.crash("job", "");
        let hook = format!("env >environment; {PAUSE}; {RECORD}");
        let run = host.tasklock("--name job").args(["--notify", &hook]);
        let mut run = run.sh("echo $TASKLOCK_TOKEN >token").start();

        host.work.wait_for_pid("sending");
        let token = host.work.wait_for_line("token");
        wait_until!(host.tasklock("status job").run().code == Some(0));
        assert!(run.is_running());

        host.work.write("go", "");
        run.wait().expect_code(0).expect_silent();
        assert_eq!(host.expect_sent("had crashed")["failures"], "1");

        let environment = host.work.read("environment");
        assert!(!environment.contains(token.trim()), "{environment}");
        assert!(!environment.contains("TASKLOCK_CHAIN"), "{environment}");
    });
}

#[test]
fn the_hook_for_a_crash_is_no_part_of_the_job() {
    needs!(LinuxHost);
    // With `continue` there is no guard, and tasklock itself adopts the job's orphans.
    for on_lost in ["stop", "continue"] {
        let host = Host::new(LockFiles);
        host.crash("job", "");
        let hook = format!("(sleep 600 & echo $! >orphan); ls -l /proc/$$/fd >open; {PAUSE}");
        let options = format!("--name job --output-on-failure --on-lost {on_lost}");
        let job = Job::start(host.tasklock(&options).args(["--notify", &hook]));
        let pids = ["sending", "orphan"].map(|name| host.work.wait_for_pid(name));

        job.running.signal(Signal::SIGINT);
        wait_until!(host.tasklock("status job").run().code == Some(0));
        assert!(pids.into_iter().all(process::alive));

        let open = host.work.read("open");
        assert!(!open.contains(".lock"), "{open}");

        // The hook may only have a pipe that it has inherited from this test.
        let own = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let own = Vec::from_iter(own.flat_map(|entry| fs::read_link(entry.path())));
        for pipe in open
            .split_whitespace()
            .filter(|word| word.starts_with("pipe:"))
        {
            assert!(own.contains(&pipe.into()), "{open}");
        }
        host.work.write("go", "");
        job.wait().expect_signal(Signal::SIGINT);
    }
}

#[test]
fn a_crash_is_repeated_at_the_end_if_its_hook_failed() {
    on_both_stores(|host| {
        host.crash("job", "");
        let hook = format!("mkdir first && exit 22; {RECORD}");
        let run = host
            .tasklock("--name job")
            .args(["--notify", &hook, "true"]);
        run.run().expect_code(0).expect_in_stderr("exited with 22");

        let sent = host.expect_sent("; it found that the previous run");
        assert_eq!(sent["event"], "crashed");
        assert_eq!(sent["failures"], "1");
    });
}

#[test]
fn a_crash_is_reported_even_if_tasklock_is_killed_meanwhile() {
    let host = Host::new(LockFiles);
    host.crash("job", "");
    let hook = format!("{PAUSE}; {RECORD}");
    let job = Job::start(host.tasklock("--name job").args(["--notify", &hook]));
    host.work.wait_for_pid("sending");

    job.running.signal(Signal::SIGKILL);
    wait_until!(host.tasklock("status job").run().code == Some(0));
    host.work.write("go", "");
    host.wait_for_message();
    host.expect_sent("had crashed");
}

#[test]
fn a_waiter_reports_each_long_outage_once_and_only_on_request() {
    let host = Host::new(Redis);
    let server = host.server.as_ref().unwrap();
    let options = "--name job --wait 10m --store-timeout 0.3 true";

    host.tasklock("pause job 1h").run().expect_code(0);
    let mut waiters = [host.notifying(options), host.notifying_all(options)].map(|run| run.start());
    for waiter in &mut waiters {
        waiter.wait_for_stderr("waiting for");
    }

    server.freeze();
    host.wait_for_message();
    server.thaw();
    wait_until!(host.tasklock("resume job").run().code == Some(0));
    for waiter in waiters {
        waiter.wait().expect_code(0);
    }

    let sent = host.expect_sent("is waiting for the store: ");
    assert_eq!(sent["event"], "outage");
    assert_eq!(sent["failures"], "");
}

#[test]
fn a_hook_that_ctrl_c_has_killed_is_not_started_again() {
    let host = Host::new(LockFiles);
    host.crash("job", "");
    let hook = format!("mkdir first || exec touch second; {PAUSE}");
    let run = host.tasklock("--name job --report report");
    let run = run.args(["--notify", &hook, "true"]).start();
    host.work.wait_for_pid("sending");
    host.work.wait_for_line("report");

    run.signal(Signal::SIGINT);

    run.wait();
    assert!(!host.work.file("second").exists());
}
