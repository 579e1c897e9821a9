//! After `kill -9` of tasklock itself, the guard kills the job and frees the lock.

use std::fs;

use nix::sys::signal::Signal::{SIGABRT, SIGKILL};
use rstest::rstest;

use super::fixtures::{AS_NOBODY, install_fake_sudo};
use crate::support::process::{self, alive, freeze, guard_of, has_ended, send};
use crate::support::proxy::{Mode, Proxy};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, Store, TASKLOCK, wait_until};

#[rstest]
#[ignore = "slow"]
fn no_process_of_the_job_outlives_tasklock_however_it_was_started(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let launchers = [
        "WORKER &",
        "sh -c 'WORKER; :' &",
        "(WORKER &)",
        "setsid WORKER &",
        "(setsid sh -c 'WORKER &' &)",
        "nohup WORKER &",
        "timeout 1000 WORKER &",
        "env -i PATH=$PATH WORKER &",
        "sh -c 'exec <&- >&- 2>&- 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- 9>&-; exec WORKER' &",
        "sh -c 'trap \"\" HUP INT QUIT TERM; exec WORKER' &",
        "tasklock --name other -- WORKER &",
    ];

    expect_no_worker_outlives_tasklock(&host, &launchers);
}

#[rstest]
#[ignore = "slow"]
fn no_process_of_another_user_outlives_tasklock(#[values(LockFiles, Redis)] store: Store) {
    needs!(LinuxHost, Root, SetuidPrograms);
    let host = Host::new(store);
    let sudo = install_fake_sudo(&host);
    let as_nobody = AS_NOBODY.join(" ");

    expect_no_worker_outlives_tasklock(
        &host,
        &[
            &format!("{as_nobody} WORKER &"),
            &format!("{as_nobody} {sudo} WORKER &"),
        ],
    );
}

/// The job starts one worker with each launcher, and each worker writes its pid to its own file.
fn expect_no_worker_outlives_tasklock(host: &Host, launchers: &[&str]) {
    host.work.write("worker", "echo $$ > $1; exec sleep 1000");
    let mut script = String::new();
    for (index, launcher) in launchers.iter().enumerate() {
        script += &launcher.replace("WORKER", &format!("sh worker pid{index}"));
        script += "\n";
    }
    script += "wait";
    let run = host.tasklock("--name job --ttl 6s").sh(&script).start();
    let workers: Vec<i32> = (0..launchers.len())
        .map(|index| host.work.wait_for_pid(&format!("pid{index}")))
        .collect();

    run.signal(SIGKILL);

    let killed = run.wait();
    killed.expect_signal(SIGKILL);
    host.tasklock("--name job --wait 30s -- true")
        .run()
        .expect_code(0);
    for (launcher, worker) in launchers.iter().zip(workers) {
        assert!(!alive(worker), "{launcher}");
    }
}

/// The guard frees the lock long before the lease would expire. With `--once-since`, waiting runs give
/// up after two failures, so the third run shows that both crashes were counted.
#[test]
fn a_killed_run_frees_its_lock_in_redis_and_counts_as_crashed() {
    let host = Host::new(Redis);
    let run = host
        .tasklock("--name job --ttl 10m --wait 10m --once-since 00:00")
        .sh("setsid sleep 1000 & echo started; sleep 1000");
    let mut first = run.clone().start();
    first.wait_for_stdout("started");
    let mut second = run.clone().start_waiting();
    let third = run.start_waiting();

    first.signal(SIGKILL);
    second.wait_for_stderr("left no result");
    second.wait_for_stdout("started");
    // SIGABRT stands for a crash of tasklock.
    second.signal(SIGABRT);

    third
        .wait()
        .expect_code(75)
        .expect_in_stderr("failed 2 times, and the last run left no result");
    let history = host.tasklock("history job").run();
    assert_eq!(history.stdout.matches("no result").count(), 2, "{history}");
}

/// CI runners cancel a step in this way. `--foreground` keeps the command in tasklock's process group,
/// but the guard has left that group, and survives to free the lock.
#[test]
fn the_lock_is_freed_if_the_whole_process_group_is_killed() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 10m --foreground"));
    let guard = guard_of(job.child).unwrap();

    job.running.signal_group(SIGKILL);

    wait_until!(has_ended(guard));
    host.tasklock("--name job -- true").run().expect_code(0);
}

/// A signal for a process group reaches its members one by one. So the guard can see the command die
/// while tasklock is still alive, and must not conclude that tasklock will release the lock.
#[test]
fn the_lock_is_freed_if_the_command_dies_faster_than_tasklock() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 10m --foreground"));
    let guard = guard_of(job.child).unwrap();

    freeze(job.running.pid());
    send(job.child, SIGKILL);
    // The guard changes its title once it has seen the command die.
    wait_until!(process::command_line(guard).contains("(done)"));
    job.running.signal_group(SIGKILL);

    wait_until!(has_ended(guard));
    host.tasklock("--name job -- true").run().expect_code(0);
}

/// The guard has to leave tasklock's process group before the command starts, or it would be killed
/// too. `--foreground` keeps the command in that group, so `kill -9 0` is the earliest signal possible.
#[test]
fn the_lock_is_freed_if_the_command_kills_the_process_group_at_once() {
    let host = Host::new(Redis);
    let tasklock = host.tasklock("--name job --ttl 10m --wait 30s --foreground");

    // Each run only gets the lock if the guard of the previous run has freed it.
    let mut killed_runs = Vec::new();
    for _ in 0..20 {
        let killed = tasklock.clone().sh("kill -9 0").run();
        killed.expect_signal(SIGKILL);
        // Dropping the value would kill the guard.
        killed_runs.push(killed);
    }

    tasklock.sh("true").run().expect_code(0);
}

/// A chroot may have no /proc. The guard then only knows the command and its process group, and with
/// `--foreground` the command has no group of its own.
#[rstest]
#[case::child_of_the_command("", "sleep 1000 & echo $! > pid; wait")]
#[case::foreground_command("--foreground", "echo $$ > pid; exec sleep 1000")]
fn the_job_is_killed_and_the_lock_is_freed_without_proc(
    #[values(LockFiles, Redis)] store: Store,
    #[case] options: &str,
    #[case] script: &str,
) {
    needs!(HiddenProcesses, Root, Namespaces);
    let host = Host::new(store);
    let hide_proc = "mount -t tmpfs none /proc && exec \"$@\"";
    let run = host
        .tasklock(&format!("--name job --ttl 10m {options}"))
        .sh(script)
        .under(["unshare", "--mount", "sh", "-c", hide_proc, "sh"])
        .start();
    let worker = host.work.wait_for_pid("pid");

    run.signal(SIGKILL);

    host.tasklock("--name job --wait 10s -- true")
        .run()
        .expect_code(0);
    assert!(!alive(worker));
}

/// A package upgrade replaces the binary, and a helper must not depend on what is there afterwards.
#[rstest]
fn a_run_whose_binary_was_replaced_while_it_waited_still_has_its_guard(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let installed = host.work.program("tasklock", fs::read(TASKLOCK).unwrap());
    let holder = Job::start(host.tasklock("--name job"));
    let run = host
        .tasklock("--name job --ttl 10m --wait 1m")
        .with_binary(installed.to_str().unwrap())
        .sh("sleep 1000 & echo $! > pid; wait")
        .start_waiting();

    let upgrade = host.work.program("upgrade", "#!/bin/sh\nexit 1\n");
    fs::rename(upgrade, installed).unwrap();
    holder.succeed();
    let worker = host.work.wait_for_pid("pid");
    run.signal(SIGKILL);

    host.tasklock("--name job --wait 30s -- true")
        .run()
        .expect_code(0);
    assert!(!alive(worker));
}

#[test]
#[ignore = "slow"]
fn a_guard_that_reaches_redis_late_does_not_free_the_lock_of_the_next_holder() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let job = Job::start(host.tasklock("--name job").url(&proxy.url()));
    let guard = guard_of(job.child).unwrap();

    // The guard connects to free the lock, but can't get through.
    proxy.set(Mode::BlackHole);
    let connections = proxy.connections();
    job.running.signal(SIGKILL);
    let killed = job.wait();
    killed.expect_signal(SIGKILL);
    wait_until!(proxy.connections() > connections);

    // The lock changes hands before the network recovers.
    host.tasklock("unlock --force job").run().expect_code(0);
    let next_holder = Job::start(host.tasklock("--name job"));
    proxy.set(Mode::Pass);
    wait_until!(has_ended(guard));

    host.tasklock("--name job -- true").run().expect_code(75);
    next_holder.succeed();
}

#[test]
#[ignore = "slow"]
fn the_next_run_does_not_overlap_with_a_killed_command_that_is_slow_to_die() {
    let host = Host::new(LockFiles);
    let _gate = host.work.gate("gate");
    // The kernel needs some milliseconds to free the command's 20 MB, and until then the command
    // keeps its flock on the file `detector`.
    let script = "exec 9>> detector; flock -n 9 || echo overlap
        memory=$(head -c 20000000 /dev/zero | tr '\\0' x)
        echo ready; read _ < gate";
    let run = host.tasklock("--name job --wait 10m").sh(script);
    let mut holder = run.clone().start();
    holder.wait_for_stdout("ready\n");

    for _ in 0..3 {
        let mut next_run = run.clone().start_waiting();

        holder.signal(SIGKILL);

        next_run.wait_for_stdout("ready\n");
        assert_eq!(next_run.stdout(), "ready\n");
        holder.wait().expect_signal(SIGKILL);
        holder = next_run;
    }
}
