//! One run at a time: tasklock against itself, and against jobs that use the common recipe.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use redis::Value;

use super::{DONE, Job, KEY, NAME, expect_free, expect_skipped, tasklock};
use crate::support::process::{freeze, guard_of, send, wait_for_end};
use crate::support::redis::Server;
use crate::support::rights::Right;
use crate::support::{Cmd, wait_until};

fn short(server: &Server) -> Cmd {
    Cmd::lock(NAME, &server.url()).args(["--ttl", "4s"])
}

#[test]
fn a_second_run_is_skipped_and_learns_who_holds_the_lock() {
    let server = Server::start();
    let holder = ["--reason", "nightly", "--holder", "root@web3"];
    let job = Job::start(tasklock(&server.url()).args(holder));
    let line = expect_skipped(tasklock(&server.url())).stderr;
    let pid = job.running.pid();
    let start =
        format!("tasklock: skipped: \"job\" is held by root@web3 pid {pid} (/bin/sh) since ");
    let (time, rest) = line
        .strip_prefix(&start)
        .expect(&line)
        .split_once(" (")
        .unwrap();
    assert_eq!(time.split(':').count(), 3, "{line}");
    let (_age, rest) = rest.split_once(')').unwrap();
    assert_eq!(rest, ", reason: nightly\n", "{line}");

    let quiet = tasklock(&server.url())
        .args(["-q", "-E", "0"])
        .sh("echo ran")
        .run();
    quiet.expect_code(0).expect_exact_stdout("").expect_silent();
    job.finish().expect_code(DONE).expect_silent();
    expect_free(&server);
}

#[test]
fn a_job_that_uses_the_common_recipe_excludes_tasklock_and_is_excluded() {
    let server = Server::start();
    let recipe = || server.command(&["SET", KEY, "1", "NX", "EX", "60"]);
    assert_eq!(recipe(), Value::Okay);
    let skipped = expect_skipped(tasklock(&server.url()));
    skipped.expect_in_stderr("held by a program other than tasklock, lease expires in ");
    server.command(&["DEL", KEY]);

    let job = Job::start(tasklock(&server.url()));
    assert_eq!(recipe(), Value::Nil);
    job.finish().expect_code(DONE).expect_silent();
    assert_eq!(recipe(), Value::Okay);
    server.command(&["DEL", KEY]);

    // The lock is reserved, also while it is paused for a moment.
    let step = || tasklock(&server.url()).args(["--step-of", "4711", "--keep", "2s"]);
    let start = Instant::now();
    step().arg("true").run().expect_code(0);
    let was_free = recipe() == Value::Okay;
    let pause = |words: &str| {
        Cmd::tasklock()
            .args(words.split(' '))
            .url(&server.url())
            .run()
    };
    pause("pause job 1h").expect_code(0);
    pause("resume job").expect_code(0);
    wait_until!(was_free || recipe() == Value::Okay);
    assert!(start.elapsed() >= Duration::from_secs(2));
    step().arg("true").run().expect_code(75);
}

#[test]
fn names_key_prefixes_and_databases_separate_locks() {
    let server = Server::start();
    let (url, third) = (server.url(), format!("{}/3", server.url()));
    let prefixed = || tasklock(&url).args(["--key-prefix", "other:"]);
    let others = [
        tasklock(&url),
        tasklock(&third),
        Cmd::lock("another", &url),
        prefixed(),
    ];
    for (number, holder) in others.iter().enumerate() {
        let job = Job::start(holder.clone());
        for (other, run) in others.iter().enumerate() {
            let code = if other == number { 75 } else { 0 };
            run.clone().sh("exit 0").run().expect_code(code);
        }
        job.finish().expect_code(DONE).expect_silent();
    }
}

#[test]
fn the_lease_ends_by_itself_if_tasklock_and_its_guard_are_killed() {
    let server = Server::start();
    let job = Job::start(short(&server));
    let (child, fence) = (job.child, job.fence);
    freeze(job.running.pid());
    send(guard_of(child).unwrap(), Signal::SIGKILL);
    job.running.signal(Signal::SIGKILL);
    if !Right::ParentDeathSignal.is_given() {
        send(child, Signal::SIGKILL);
    }
    wait_for_end(child);
    expect_skipped(short(&server));
    let next = short(&server)
        .args(["--wait", "1m"])
        .sh("echo $TASKLOCK_FENCE")
        .run();
    next.expect_code(0);
    assert!(next.stdout.trim().parse::<u64>().unwrap() > fence);
    expect_free(&server);
}
