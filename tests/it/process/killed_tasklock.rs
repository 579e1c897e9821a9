//! `kill -9` of tasklock itself.

use std::time::{Duration, Instant};
use std::{env, fs, thread};

use nix::sys::signal::Signal;

use super::other_users::{AS_NOBODY, become_root};
use super::{Bench, NAME};
use crate::support::process::{alive, command_line, freeze, guard_of, has_ended, send};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::{IS_LINUX, Right, needs};
use crate::support::{Cmd, Job, TASKLOCK, wait_until};

/// How a command starts other programs. `JOB` writes its pid to a file, and goes on for ever.
const CHILDREN: [&str; 11] = [
    "JOB &",
    "sh -c 'JOB; :' &",
    "(JOB &)",
    "setsid JOB &",
    "(setsid sh -c 'JOB &' &)",
    "nohup JOB &",
    "timeout 1000 JOB &",
    "env -i PATH=$PATH JOB &",
    "sh -c 'exec <&- >&- 2>&- 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- 9>&-; exec JOB' &",
    "sh -c 'trap \"\" HUP INT QUIT TERM; exec JOB' &",
    "TASKLOCK JOB &",
];

#[test]
fn nothing_that_a_command_has_started_outlives_tasklock() {
    let server = Server::start();
    for bench in [Bench::new(), Bench::on(server.url())] {
        let mut kinds: Vec<String> = CHILDREN.iter().map(|&kind| kind.to_owned()).collect();
        if IS_LINUX && Right::Root.is_given() && Right::SetuidPrograms.is_given() {
            let up = become_root(&bench);
            let as_nobody = AS_NOBODY.join(" ");
            kinds.push(format!("{as_nobody} JOB &"));
            // As with sudo(8).
            kinds.push(format!(
                "{as_nobody} {up} --reuid=0 --regid=0 --clear-groups JOB &"
            ));
        }
        bench.scratch.write("job", "echo $$ > $1; exec sleep 1000");
        let mut script = String::new();
        for (number, kind) in kinds.iter().enumerate() {
            let job = format!("sh {} {number}", bench.scratch.file("job").display());
            let nested = bench.words().replacen(NAME, "other", 1);
            script += &kind.replace("JOB", &job).replace("TASKLOCK", &nested);
            script += "\n";
        }
        script += "wait";
        let run = bench.tasklock().args(["--ttl", "6s"]).sh(&script).start();
        let jobs: Vec<i32> = (0..kinds.len())
            .map(|it| bench.scratch.wait_for_pid(&it.to_string()))
            .collect();
        run.signal(Signal::SIGKILL);
        let finished = run.wait(); // a drop would kill them, too
        finished.expect_signal(Signal::SIGKILL);
        bench
            .tasklock()
            .args(["--wait", "30s", "--", "true"])
            .run()
            .expect_code(0);
        let left: Vec<&String> = kinds
            .iter()
            .zip(&jobs)
            .filter(|(_, pid)| alive(**pid))
            .map(|(kind, _)| kind)
            .collect();
        assert_eq!(left, [""; 0]);
    }
}

/// With lock files, the kernel does that.
#[test]
fn a_killed_run_frees_its_lock_in_redis_and_counts_as_crashed() {
    let server = Server::start();
    let bench = Bench::on(server.url());
    let mut runs = ["0", "1", "2"].map(|pid| {
        let run = bench
            .tasklock()
            .args(["--ttl", "10m", "--wait", "10m", "--once-since", "00:00"]);
        let mut run = run
            .sh(&format!("setsid sleep 1000 & echo $$ > {pid}; sleep 1000"))
            .start();
        match pid {
            "0" => drop(bench.scratch.wait_for_pid(pid)),
            _ => run.wait_for_stderr("waiting"),
        }
        run
    });
    // After a bug, tasklock ends itself.
    for (number, signal) in [Signal::SIGKILL, Signal::SIGABRT].into_iter().enumerate() {
        // Before, there is no guard yet.
        bench.scratch.wait_for_pid(&number.to_string());
        runs[number].signal(signal);
        runs[number + 1].wait_for_stderr("left no result");
    }
    let [.., last] = runs;
    let crashed = "failed 2 times, and the last run left no result";
    last.wait().expect_code(75).expect_in_stderr(crashed);
    let history = Cmd::tasklock()
        .args(["history", NAME])
        .url(&bench.url)
        .run();
    assert_eq!(history.stdout.matches("no result").count(), 2, "{history}");
}

/// As when a CI runner kills the process group of a step.
#[test]
fn the_lock_is_freed_if_the_whole_process_group_is_killed() {
    let server = Server::start();
    let bench = Bench::on(server.url());
    let run = bench.tasklock().args(["--ttl", "10m", "--foreground"]);
    let run = run.sh("echo $$ > pid; exec sleep 1000").start();
    let guard = guard_of(bench.child()).unwrap();

    run.signal_group(Signal::SIGKILL);

    wait_until!(has_ended(guard));
    bench.tasklock().args(["--", "true"]).run().expect_code(0);
}

/// A signal for a process group reaches its members one by one. So the guard can see the command die
/// while tasklock is still alive, and must not conclude that tasklock will release the lock.
#[test]
fn the_lock_is_freed_if_the_command_dies_faster_than_tasklock() {
    let server = Server::start();
    let bench = Bench::on(server.url());
    let run = bench.tasklock().args(["--ttl", "10m", "--foreground"]);
    let run = run.sh("echo $$ > pid; exec sleep 1000").start();
    let command = bench.child();
    let guard = guard_of(command).unwrap();

    freeze(run.pid());
    send(command, Signal::SIGKILL);
    wait_until!(command_line(guard).contains("(done)"));
    run.signal_group(Signal::SIGKILL);

    wait_until!(has_ended(guard));
    bench.tasklock().args(["--", "true"]).run().expect_code(0);
}

/// No signal from outside can come earlier than one that the command sends as its first act.
#[test]
fn the_lock_is_freed_if_the_group_is_killed_in_the_first_moment_of_the_command() {
    let server = Server::start();
    let bench = Bench::on(server.url());
    let options = ["--ttl", "10m", "--wait", "30s", "--foreground"];

    // Each run only gets the lock if the guard of the previous run has freed it.
    let mut killed_runs = Vec::new();
    for _ in 0..20 {
        let killed = bench.tasklock().args(options).sh("kill -9 0").run();
        killed.expect_signal(Signal::SIGKILL);
        // Dropping the value would kill the guard.
        killed_runs.push(killed);
    }

    let last = bench.tasklock().args(options).sh("true");
    last.run().expect_code(0);
}

/// A chroot may have no /proc, and then the guard can't list its descendants.
#[test]
fn the_command_is_killed_and_the_lock_is_freed_without_proc() {
    needs!(HiddenProcesses, Root, Namespaces);
    let hide_proc = "mount -t tmpfs none /proc && exec \"$@\"";
    let server = Server::start();

    // With --foreground, the command has no process group of its own to lead us to its children.
    let cases = [
        (&[][..], "sleep 1000 & echo $! > pid; wait"),
        (&["--foreground"], "echo $$ > pid; exec sleep 1000"),
    ];
    for (options, script) in cases {
        for bench in [Bench::new(), Bench::on(server.url())] {
            let run = bench.tasklock().args(["--ttl", "10m"]).args(options);
            let run = run.under(["unshare", "--mount", "sh", "-c", hide_proc, "sh"]);
            let run = run.sh(script).start();
            let process = bench.child();

            run.signal(Signal::SIGKILL);

            let next = bench.tasklock().args(["--wait", "10s", "--", "true"]);
            next.run().expect_code(0);
            assert!(!alive(process), "{options:?}");
        }
    }
}

/// A package upgrade replaces the binary, and a helper must not depend on what is there afterwards.
#[test]
fn a_run_whose_binary_was_replaced_while_it_waited_still_has_its_guard() {
    let server = Server::start();
    for bench in [Bench::new(), Bench::on(server.url())] {
        let installed = bench
            .scratch
            .program("tasklock", fs::read(TASKLOCK).unwrap());
        let holder = Job::start(bench.tasklock().arg("--"));
        let run = bench.tasklock().with_binary(installed.to_str().unwrap());
        let run = run.args(["--ttl", "10m", "--wait", "1m"]);
        let mut run = run.sh("sleep 1000 & echo $! > pid; wait").start();
        run.wait_for_stderr("waiting");

        let upgrade = bench.scratch.program("upgrade", "#!/bin/sh\nexit 1\n");
        fs::rename(upgrade, installed).unwrap();
        holder.succeed();
        let process = bench.child();
        run.signal(Signal::SIGKILL);

        let next = bench.tasklock().args(["--wait", "30s", "--", "true"]);
        next.run().expect_code(0);
        assert!(!alive(process));
    }
}

/// The guard could not reach the server, and the lock has changed hands in the meantime.
#[test]
fn a_killed_run_does_not_free_the_lock_of_another_one() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let bench = Bench::on(proxy.url());
    let run = bench.tasklock().sh("echo $$ > pid; sleep 1000").start();
    let guard = guard_of(bench.child()).unwrap();
    proxy.set(Mode::BlackHole);
    let connections = proxy.connections();
    run.signal(Signal::SIGKILL);
    // When dropped, this would kill the guard.
    let killed = run.wait();
    killed.expect_signal(Signal::SIGKILL);
    wait_until!(proxy.connections() > connections);
    let other = Bench::on(server.url());
    Cmd::tasklock()
        .args(["unlock", "--force", NAME])
        .url(&server.url())
        .run()
        .expect_code(0);
    let job = Job::start(other.tasklock().arg("--"));
    proxy.set(Mode::Pass);
    wait_until!(has_ended(guard));
    other.tasklock().args(["--", "true"]).run().expect_code(75);
    job.succeed();
}

/// `KILLS=400` repeats what the documentation says.
#[test]
fn nothing_is_left_whenever_tasklock_is_killed() {
    let kills: u32 = env::var("KILLS").map_or(40, |text| text.parse().unwrap());
    let server = Server::start();
    for bench in [Bench::new(), Bench::on(server.url())] {
        let start = Instant::now();
        bench.tasklock().args(["--", "true"]).run().expect_code(0);
        let span = start.elapsed().max(Duration::from_millis(6)) * 3 / 2;
        for moment in 0..kills / 2 {
            let name = format!("job{moment}");
            let run = Cmd::lock(&name, &bench.url);
            let run = run
                .sh("setsid sleep 1000 & (sleep 1000 &) ; sleep 1000")
                .start();
            thread::sleep(span * moment / (kills / 2));
            run.signal(Signal::SIGKILL);
            let finished = run.wait();
            wait_until!(finished.survivors().is_empty());
        }
    }
}

/// Each command takes the kernel some milliseconds to end, because it uses much memory, while the
/// next run is waiting already. The second lock shows whether they meet.
#[test]
fn no_run_meets_the_command_of_a_run_that_was_killed() {
    const ROUNDS: usize = 3;
    let bench = Bench::new();
    let start = |round: usize| {
        let script = format!(
            "exec 9>> there; flock -n 9 || echo {round} >> met
            memory=$(head -c 20000000 /dev/zero | tr '\\0' x)
            echo $$ > pid{round}; read _ < gate"
        );
        bench.tasklock().args(["--wait", "10m"]).sh(&script).start()
    };
    let mut run = start(0);
    for round in 1..=ROUNDS {
        bench.scratch.wait_for_pid(&format!("pid{}", round - 1));
        let mut next = start(round);
        next.wait_for_stderr("waiting");
        run.signal(Signal::SIGKILL);
        run.wait().expect_signal(Signal::SIGKILL);
        run = next;
    }
    bench.scratch.wait_for_pid(&format!("pid{ROUNDS}"));
    assert_eq!(bench.scratch.read("met"), "");
}
