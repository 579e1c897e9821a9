//! tasklock as PID 1 of a container.

use super::Bench;
use crate::support::process::{self, descendants};
use crate::support::rights::needs;
use crate::support::{Job, Running, wait_for_some, wait_until};

/// PID 1, by its number outside of the container.
pub(crate) fn first_process(run: &Running) -> i32 {
    wait_for_some!(descendants(run.pid()).first().copied())
}

#[test]
fn a_command_that_dies_from_a_signal_is_reported_by_the_exit_code() {
    needs!(Namespaces);
    let bench = Bench::new();
    for (signal, code) in [("TERM", 143), ("KILL", 137), ("INT", 130), ("HUP", 129)] {
        let run = bench.tasklock().sh(&format!("kill -{signal} $$"));
        run.under(process::pid_one()).run().expect_code(code);
        bench.expect_free();
    }
    let run = bench.tasklock().sh("exit 7").under(process::pid_one());
    run.run().expect_code(7);
}

#[test]
fn orphans_are_reaped() {
    needs!(Namespaces);
    let bench = Bench::new();
    // The command waits until its orphans are gone from /proc.
    let script = "for i in 1 2 3; do
            (sh -c \"echo \\$\\$ > orphan.$i\" &)
            while ! [ -s orphan.$i ]; do :; done
            read pid < orphan.$i
            while [ -e /proc/$pid ]; do :; done
        done";
    let run = bench.tasklock().sh(script).under(process::pid_one()).run();
    run.expect_code(0).expect_silent();
}

#[test]
fn orphans_are_reaped_while_the_run_waits_for_its_lock() {
    let bench = Bench::new();
    let holder = Job::start(bench.tasklock());
    // It becomes a child of tasklock.
    let orphan = "sh -c 'until [ -e end ]; do sleep 0.02; done' & echo $! > orphan; exec \"$@\"";
    let waiter = bench.tasklock().args(["--wait", "10m"]).sh("exit 7");
    let waiter = waiter.under(["sh", "-c", orphan, "sh"]).start();
    let orphan = bench.scratch.wait_for_pid("orphan");
    bench.let_end();
    wait_until!(process::parent(orphan).is_none());
    holder.succeed();
    waiter.wait().expect_code(7);
}

#[test]
fn a_forced_stop_ends_orphans_as_well() {
    needs!(Namespaces);
    let bench = Bench::new();
    let script = "trap '' TERM; (setsid sleep 1000 &); sleep 1000";
    let run = bench
        .tasklock()
        .args(["--max-runtime", "300ms", "-k", "300ms"]);
    let run = run.sh(script).under(process::pid_one()).run();
    run.expect_code(124);
    wait_until!(run.survivors().is_empty());
}

#[test]
fn what_the_command_leaves_behind_has_time_to_end() {
    needs!(Namespaces);
    let bench = Bench::new();
    let obeys = "trap 'sleep 0.1; echo clean > done; exit' TERM; echo > ready; while :; do sleep 0.02; done";
    bench.scratch.write("obeys", obeys);
    let script = "setsid sh obeys & while ! [ -e ready ]; do sleep 0.02; done; exit 7";
    let run = bench.tasklock().sh(script).under(process::pid_one()).run();
    run.expect_code(7);
    assert_eq!(bench.scratch.read("done"), "clean\n");

    // The log is complete, too.
    let script = "exec > >(exec > log; read -r line; sleep 0.05; echo \"$line\")
        until [ -e log ]; do sleep 0.01; done; echo last";
    let run = bench.tasklock().args(["--", "bash", "-c", script]);
    run.under(process::pid_one()).run().expect_code(0);
    assert_eq!(bench.scratch.read("log"), "last\n");

    let script = "(trap '' TERM; sleep 1000) & exit 7";
    let run = bench
        .tasklock()
        .args(["-k", "100ms"])
        .sh(script)
        .under(process::pid_one())
        .run();
    run.expect_code(7).expect_silent();
}
