//! A wait that ends without the lock.

use std::time::Duration;

use nix::sys::signal::Signal;

use super::{Store, on_every_store, start_waiting, tasklock};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Job, Scratch, TASKLOCK, wait_until};

on_every_store! {
    a_signal_ends_the_wait_and_nothing_is_run
    a_wait_that_is_over_is_skipped
    only_a_job_that_is_not_done_because_of_a_pause_is_reported_with_quiet
    a_run_does_not_wait_for_the_run_that_started_it
    a_daemon_that_a_job_has_started_waits_like_everyone_else
}

fn a_signal_ends_the_wait_and_nothing_is_run(store: &Store) {
    let holder = store.hold();
    for signal in [
        Signal::SIGINT,
        Signal::SIGTERM,
        Signal::SIGHUP,
        #[cfg(target_os = "linux")]
        Signal::SIGPWR,
    ] {
        let waiter = start_waiting(store.patient(), "echo ran");
        waiter.signal(signal);
        let finished = waiter.wait();
        finished.expect_signal(signal).expect_exact_stdout("");
        assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    }
    holder.succeed();
    store.expect_free();
    let delayed = store
        .tasklock()
        .args(["--jitter", "30d"])
        .sh("echo ran")
        .start();
    delayed.signal(Signal::SIGTERM);
    delayed
        .wait()
        .expect_signal(Signal::SIGTERM)
        .expect_exact_stdout("")
        .expect_silent();
}

fn a_wait_that_is_over_is_skipped(store: &Store) {
    let holder = store.hold();
    let run = |wait| store.tasklock().args(["--wait", wait]).sh("echo ran");
    let finished = run("300ms").run();
    finished
        .expect_code(75)
        .expect_exact_stdout("")
        .expect_in_stderr("skipped: \"job\" was not free within ");
    finished.expect_in_stderr("held by root@web3 pid ");
    assert!(finished.elapsed >= Duration::from_millis(300), "{finished}");
    let finished = store
        .tasklock()
        .args(["--wait", "0", "-E", "3"])
        .sh("echo ran")
        .run();
    finished.expect_code(3).expect_exact_stdout("");
    assert!(!finished.stderr.contains("waiting"), "{finished}");
    holder.succeed();
}

fn only_a_job_that_is_not_done_because_of_a_pause_is_reported_with_quiet(store: &Store) {
    let skipped = |options: &str| {
        let run = store
            .tasklock()
            .args(["-q"])
            .args(options.split(' '))
            .sh("echo ran")
            .run();
        run.expect_code(75).expect_exact_stdout("");
        run.stderr
    };
    let subcommand = |words: [&str; 3]| {
        let run = Cmd::tasklock().args(words).env("TASKLOCK_URL", &store.url);
        run.run().expect_code(0);
    };
    let holder = store.hold();
    subcommand(["pause", "job", "1h"]);
    assert_eq!(
        skipped("--once-key a --wait 300ms"),
        "",
        "the holder is still at work"
    );
    holder.finish();
    for once in [
        "--once-key a",
        "--once-per 1d",
        "--once-since 00:00 --once-key b",
    ] {
        let line = skipped(&format!("{once} --wait 300ms"));
        assert!(
            line.starts_with("tasklock: skipped: \"job\" was not free within "),
            "{line}"
        );
        assert!(
            line.contains(": paused by ") && line.lines().count() == 1,
            "{line}"
        );
        assert!(
            line.ends_with("; \"tasklock resume job\" ends the pause\n"),
            "{line}"
        );
    }
    assert_eq!([skipped("--wait 300ms"), skipped("--once-key a")], ["", ""]);
}

fn a_run_does_not_wait_for_the_run_that_started_it(store: &Store) {
    // Like env -i, sudo and su drop TASKLOCK_CHAIN.
    for (how, options) in [
        ("exec", ""),
        ("exec", "--wait forever"),
        ("exec \"$0\" --name other --url \"$1\" --", "--wait forever"),
        ("exec env -i", "--wait forever"),
        ("exec env -i", "--wait forever --replace running"),
    ] {
        let inner = format!("{how} \"$0\" --name job --url \"$1\" {options} -- echo inner");
        let outer = store.tasklock().args(["--", "/bin/sh", "-c", &inner]);
        let finished = outer.args([TASKLOCK, &store.url]).run();
        finished.expect_code(64).expect_exact_stdout("");
        finished.expect_in_stderr("deadlock: a parent tasklock or script already holds");
        store.expect_free();
    }
}

fn a_daemon_that_a_job_has_started_waits_like_everyone_else(store: &Store) {
    needs!(Subreaper);
    let files = Scratch::new();
    let (mut push, mut end) = (files.gate("push"), files.gate("end"));
    files.write(
        "daemon",
        "read _ <push
        $RUN --slots 4 -- echo beside; echo $?
        $RUN --wait forever -- echo pushed",
    );
    // The job restarts the daemon, and runs another program in a session of its own.
    let job = "(setsid sh ./daemon >log 2>&1 &)
        setsid --wait sh -c '$RUN --wait forever -- echo nested'; echo $?
        read _ <end";
    let run = format!("{} --name job --url {}", TASKLOCK, store.url);
    let mut job = store
        .tasklock()
        .directory(files.path())
        .env("RUN", run)
        .sh(job)
        .start();
    wait_until!(job.stdout() == "64\n" || !job.is_running());
    push.open();
    wait_until!(files.read("log").contains("waiting for \"job\""));
    let log = files.read("log");
    assert!(log.contains("\n75\n") && !log.contains("beside\n"), "{log}");
    end.open();
    let job = job.wait(); // a drop would kill the daemon
    job.expect_code(0).expect_exact_stdout("64\n");
    wait_until!(files.read("log").contains("pushed\n"));
}

#[test]
fn a_short_outage_is_reported_in_one_line_and_with_quiet_in_none() {
    let server = Server::start();
    server.kill();
    // With two slots, none of them waits for the other.
    let options = ["--slots", "2", "--wait", "10m", "--store-timeout", "2s"];
    let run = || tasklock(&server.url()).args(options);
    let [mut run, quiet] = [run(), run().arg("-q")].map(|it| it.args(["--", "true"]).start());
    run.wait_for_stderr("connection refused; trying again\n");
    server.start_again();
    let finished = run.wait();
    finished.expect_code(0);
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    quiet.wait().expect_code(0).expect_silent();
}

#[test]
fn a_store_that_stays_away_until_the_wait_is_over_is_unavailable() {
    let server = Server::start();
    let holder = Job::start(tasklock(&server.url()));
    let run = || tasklock(&server.url()).args(["--wait", "6s", "--store-timeout", "400ms"]);
    let waiter = start_waiting(run(), "echo ran");
    server.kill();
    let quiet = run().args(["-q", "--", "true"]).start();
    let finished = waiter.wait();
    finished
        .expect_code(69)
        .expect_exact_stdout("")
        .expect_in_stderr("(nothing was run)");
    assert!(finished.elapsed >= Duration::from_secs(6), "{finished}");
    for finished in [finished, quiet.wait()] {
        assert_eq!(
            finished.stderr.matches("; trying again").count(),
            1,
            "{finished}"
        );
    }
    drop(holder);
}
