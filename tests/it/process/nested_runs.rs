//! Runs inside other runs: what `kill -9` does to their locks, and when they refuse to wait.

use nix::sys::signal::Signal;

use super::{Bench, NAME};
use crate::support::process::{alive, alive_in_shell, freeze, guard_of, has_ended, parent};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Job, Running, TASKLOCK, wait_until};

const DEADLOCK: &str = "deadlock: a parent tasklock or script already holds";

/// Starts the run `job`, whose command is `script`. The script finds tasklock in `$T`. No lease
/// expires during a test.
fn start(bench: &Bench, script: &str) -> Running {
    let run = bench.tasklock().env("T", TASKLOCK);
    run.env("TASKLOCK_TTL", "10m").sh(script).start()
}

/// Waits for the outer lock, and then runs `script` under it.
fn next_run(bench: &Bench, script: &str) -> Cmd {
    let run = bench.tasklock().env("T", TASKLOCK);
    run.args(["--wait", "1m"]).sh(script)
}

#[test]
fn killing_the_outer_run_frees_the_inner_locks_first() {
    let server = Server::start();
    let work = "sh -c 'setsid sleep 1000 & echo $! > pid; wait'";

    for script in [
        format!("exec $T --name a -- {work}"),
        format!("$T --name a -- $T --name b -- $T --name c -- {work}; :"),
        format!("$T acquire a --while $$ && $T --name b -- {work}; :"),
    ] {
        for bench in [Bench::new(), Bench::on(server.url())] {
            let outer = start(&bench, &script);
            let work = bench.child();

            outer.signal(Signal::SIGKILL);
            let _killed = outer.wait(); // Dropping the run would kill the guards too.

            // These runs don't wait, so the inner locks have to be free by now.
            let take_all = "$T --name a -- $T --name b -- $T --name c -- true";
            next_run(&bench, take_all).run().expect_code(0);
            assert!(!alive(work), "{script}");
        }
    }
}

#[test]
fn an_inner_lock_is_not_free_before_its_command_is_dead() {
    let server = Server::start();
    for bench in [Bench::new(), Bench::on(server.url())] {
        let script = "$T --name inner -- sh -c 'setsid sleep 1000 & echo $! > pid; wait'";
        let outer = start(&bench, script);
        let work = bench.child();
        let waiter = Cmd::lock("inner", &bench.url).args(["--wait", "1m"]);
        let mut waiter = waiter.sh(&format!("! {}", alive_in_shell(work))).start();
        waiter.wait_for_stderr("waiting for");

        outer.signal(Signal::SIGKILL);

        waiter.wait().expect_code(0);
    }
}

#[test]
fn a_stopped_inner_guard_still_frees_its_lock() {
    let server = Server::start();
    let bench = Bench::on(server.url());
    let script = "$T --name inner -- sh -c 'echo $$ > pid; exec sleep 1000'";
    let outer = start(&bench, script);
    // The inner tasklock would resume its guard.
    freeze(parent(bench.child()).unwrap());
    freeze(guard_of(bench.child()).unwrap());

    outer.signal(Signal::SIGKILL);

    let next = next_run(&bench, "$T --name inner -- true");
    next.run().expect_code(0);
}

#[test]
fn an_outage_of_the_inner_store_does_not_keep_the_outer_lock() {
    let server = Server::start();
    let bench = Bench::new();
    let inner = format!("$T --name inner --url {}", server.url());
    let script = format!("{inner} -- sh -c 'echo $$ > pid; exec sleep 1000'");
    let outer = start(&bench, &script);
    let inner_guard = guard_of(bench.child()).unwrap();
    server.kill();

    outer.signal(Signal::SIGKILL);

    next_run(&bench, "true").run().expect_code(0);
    assert!(has_ended(inner_guard));
}

#[test]
fn a_run_fails_if_its_ancestors_hold_all_slots() {
    let server = Server::start();
    for bench in [Bench::new(), Bench::on(server.url())] {
        let run = format!("{TASKLOCK} --name {NAME} --url {}", bench.url);
        let shared = format!("{run} --slots 2 --wait forever --");
        let acquire = format!("{TASKLOCK} acquire {NAME} --url {} --while $$", bench.url);

        for script in [
            format!("{shared} {shared} {shared} echo ran"),
            format!("{shared} {shared} {run} --slots 2 -- echo ran"),
            format!("{run} -- {shared} {shared} echo ran"),
            // Like `env -i`, sudo(8) drops TASKLOCK_CHAIN.
            format!("{shared} {shared} env -i {shared} echo ran"),
            format!("{run} -- env -i {shared} {shared} echo ran"),
            format!("{run} -- {shared} env -i {shared} echo ran"),
            format!("{acquire} --slots 2; {shared} {shared} echo ran; exit $?"),
        ] {
            let finished = Cmd::new("/bin/sh").args(["-c", &script]).run();

            finished.expect_code(64).expect_exact_stdout("");
            finished.expect_in_stderr(DEADLOCK);
            next_run(&bench, "true").run().expect_code(0);
        }
    }
}

#[test]
fn a_nested_run_waits_for_a_slot_that_an_unrelated_run_holds() {
    let server = Server::start();
    for mut bench in [Bench::new(), Bench::on(server.url())] {
        let script = format!(
            "echo $$ > pid; read _ < gate
            {TASKLOCK} --name {NAME} --slots 2 --wait 1m -- echo ran"
        );
        let mut outer = bench.tasklock().args(["--slots", "2"]).sh(&script).start();
        bench.child();
        let unrelated = Job::start(bench.tasklock().args(["--slots", "2"]));

        bench.gate.open();
        outer.wait_for_stderr("waiting for");
        unrelated.succeed();

        outer.wait().expect_code(0).expect_exact_stdout("ran\n");
    }
}

/// Once the command has exited, the guard's oldest child is an orphan. The exit code suggests a
/// cancellation, so the run waits for the leftover process, but not for the daemon.
#[test]
fn after_the_command_has_exited_only_its_leftovers_count_as_nested() {
    needs!(Subreaper);
    let mut bench = Bench::new();
    let mut daemon_gate = bench.scratch.gate("daemon-gate");
    let nested = format!("{TASKLOCK} --name {NAME} --wait 1m -- echo ran");
    let daemon = format!("echo $$ > daemon-pid; read _ < daemon-gate; {nested}");
    bench.scratch.write("daemon", daemon);
    let script = format!(
        "(setsid sh ./daemon > log 2>&1 &)
        until [ -s daemon-pid ]; do sleep 0.02; done
        (read _ < gate; {nested}) &
        echo $$ > pid; exit 143"
    );
    let run = bench.tasklock().args(["--kill-after", "5m"]);
    let run = run.sh(&script).start();
    let command = bench.child();
    wait_until!(parent(command).is_none());

    daemon_gate.open();
    let log = bench.scratch.wait_for_line("log");
    assert!(log.contains("waiting for"), "{log}");

    bench.gate.open();
    let finished = run.wait(); // Dropping the run would kill the daemon.
    finished.expect_code(143).expect_in_stderr(DEADLOCK);
    wait_until!(bench.scratch.read("log").contains("ran\n"));
}
