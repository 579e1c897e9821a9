//! tasklock stops the command: no process is left.

use std::time::Duration;

use nix::sys::signal::Signal;

use super::{Bench, NAME};
use crate::support::process::{freeze, start_time};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, Running, wait_until};

/// Eight processes: children in the same group and in other sessions, and orphans.
const TREE: &str = "
    sleep 1000 & sleep 1000 &
    setsid sleep 1000 &
    setsid sh -c 'sleep 1000 & sleep 1000; :' &
    (setsid sleep 1000 &)
    wait";
const TREE_SIZE: usize = 8;

/// The script and its descendants ignore TERM.
fn stubborn(script: &str) -> String {
    format!("trap '' TERM\n{script}")
}

/// The living processes of the command.
fn command_of(run: &Running) -> Vec<i32> {
    let mut processes = run.processes();
    processes.retain(|&pid| pid != run.pid());
    processes
}

#[track_caller]
fn expect_nothing_left(finished: &Finished) {
    assert_eq!(finished.survivors(), [0; 0], "{finished}");
}

/// Frees the lock by force, which the next refresh discovers.
fn lose(bench: &Bench) {
    let unlock = Cmd::tasklock().args(["unlock", "--force", NAME]);
    unlock.url(&bench.url).run().expect_code(0);
}

/// Asks a run to stop when its command has set its traps. A time limit might come before that.
fn stop(bench: &Bench) {
    bench.child();
    let unlock = Cmd::tasklock().args(["unlock", "--no-wait", NAME]);
    unlock.url(&bench.url).run().expect_code(0);
}

#[test]
fn a_time_limit_ends_the_whole_tree() {
    for script in [TREE.to_owned(), stubborn(TREE)] {
        let bench = Bench::new();
        let run = bench
            .tasklock()
            .args(["--max-runtime", "1s", "-k", "300ms"]);
        let finished = run.sh(&script).run();
        finished
            .expect_code(124)
            .expect_in_stderr("--max-runtime 1s");
        expect_nothing_left(&finished);
        bench.expect_free();
    }
}

#[test]
fn a_lost_lock_ends_the_whole_tree() {
    let server = Server::start();
    for bench in [Bench::new(), Bench::on(server.url())] {
        let run = bench.tasklock().args(["--ttl", "6s", "-k", "300ms"]);
        let run = run.sh(&stubborn(TREE)).start();
        wait_until!(command_of(&run).len() == TREE_SIZE);
        lose(&bench);
        let finished = run.wait();
        finished.expect_code(79).expect_in_stderr("lost \"job\"");
        expect_nothing_left(&finished);
    }
}

#[test]
fn a_command_that_obeys_has_time_to_clean_up() {
    let mut bench = Bench::new();
    let script = "trap 'echo TERM >> got; read _ < gate; echo clean > done; exit 3' TERM
        echo $$ > pid; while :; do sleep 0.02; done";
    let run = bench.tasklock().args(["-k", "30s"]).sh(script).start();
    stop(&bench);
    bench.wait_for_signals(1);
    bench.gate.open();
    run.wait().expect_code(79);
    assert_eq!(bench.scratch.read("done"), "clean\n");
}

#[test]
fn the_stop_signal_can_be_chosen() {
    let bench = Bench::new();
    let script = "trap 'echo INT >> got; exit 0' INT; trap 'echo TERM >> got' TERM
        echo $$ > pid; while :; do sleep 0.02; done";
    let run = bench
        .tasklock()
        .args(["--signal", "INT"])
        .sh(script)
        .start();
    stop(&bench);
    run.wait().expect_code(79);
    assert_eq!(bench.got(), ["INT"]);
}

#[test]
fn processes_that_a_command_leaves_behind_are_left_alone() {
    let bench = Bench::new();
    let script = "setsid sh -c 'echo $$ > pid; exec sleep 1000' & sleep 1000 &
        while ! [ -s pid ]; do :; done; exit 4";
    let finished = bench.tasklock().sh(script).run();
    finished.expect_code(4).expect_silent();
    assert!(finished.survivors().contains(&bench.child()));
    assert_eq!(finished.survivors().len(), 2);
    bench.expect_free();
}

#[test]
fn a_command_that_is_stopped_is_woken_and_ended() {
    for (script, signals) in [
        (
            "trap 'echo TERM >> got; exit 0' TERM; echo $$ > pid; while :; do sleep 0.02; done",
            1,
        ),
        (
            "trap '' TERM; echo $$ > pid; while :; do read _ < gate; done",
            0,
        ),
    ] {
        let bench = Bench::new();
        let run = bench.tasklock().args(["--ttl", "6s", "-k", "300ms"]);
        let run = run.sh(script).start();
        freeze(bench.child());
        lose(&bench);
        let finished = run.wait();
        finished.expect_code(79);
        expect_nothing_left(&finished);
        assert_eq!(bench.got().len(), signals);
    }
}

#[test]
fn a_command_that_forks_all_the_time_is_killed() {
    needs!(Subreaper);
    let bench = Bench::new();
    // Each process starts the next one in another session, and ends. After 5000 of them the test
    // has failed.
    let script = "trap '' TERM; echo $1 > count; [ $1 -lt 5000 ] && setsid sh ./next $(($1 + 1)) &";
    bench.scratch.write("next", script);
    let run = bench
        .tasklock()
        .args(["--max-runtime", "300ms", "-k", "100ms"]);
    let finished = run.sh("trap '' TERM; sh ./next 1; sleep 1000").run();
    finished.expect_code(124);
    expect_nothing_left(&finished);
    let count: u32 = bench.scratch.read("count").trim().parse().unwrap_or(0);
    assert!(count < 5000, "it ran out by itself");
}

#[test]
fn a_hundred_descendants_are_killed() {
    let bench = Bench::new();
    let script =
        "i=0; while [ $i -lt 100 ]; do setsid sleep 1000 & i=$((i + 1)); done; echo $$ > pid; wait";
    let run = bench.tasklock().args(["--ttl", "6s", "-k", "300ms"]);
    let run = run.sh(&stubborn(script)).start();
    bench.child();
    lose(&bench);
    let finished = run.wait();
    finished.expect_code(79);
    expect_nothing_left(&finished);
}

#[test]
fn children_from_before_exec_are_left_alone() {
    let bench = Bench::new();
    // After `exec tasklock … > >(tee log)`, the children of the shell are ours.
    let script = "sleep 1000 & echo $! > before; exec \"$@\"";
    let run = bench
        .tasklock()
        .args(["--max-runtime", "1s", "-k", "300ms"]);
    let run = run.sh("sleep 1000 & sleep 1000; :");
    let finished = run.under(["sh", "-c", script, "sh"]).run();
    finished.expect_code(124);
    let before = bench.scratch.wait_for_pid("before");
    assert_eq!(finished.survivors(), [before]);
    assert!(start_time(before).is_some());
}

#[test]
fn a_forwarded_signal_does_not_change_a_forced_stop() {
    let bench = Bench::new();
    let script = "trap 'echo TERM >> got' TERM; trap 'echo USR1 >> got' USR1
        echo $$ > pid; while :; do sleep 0.02; done";
    let run = bench.tasklock().args(["-k", "2s"]).sh(script).start();
    stop(&bench);
    bench.wait_for_signals(1);
    run.signal(Signal::SIGUSR1);
    bench.wait_for_signals(2);
    let finished = run.wait();
    finished.expect_code(79);
    assert_eq!(bench.got(), ["TERM", "USR1"]);
    assert!(finished.elapsed >= Duration::from_secs(2), "{finished}");
}

#[test]
fn a_job_is_stopped_although_its_input_is_on_a_file_server_that_hangs() {
    needs!(LinuxHost, Root, Namespaces, Fuse);
    // Nobody answers the requests for this file system.
    let script = "
import ctypes, os, time
options = b'fd=%d,rootmode=40000,user_id=0,group_id=0' % os.open('/dev/fuse', os.O_RDWR)
os.mkdir('server')
assert ctypes.CDLL(None).mount(b'hung', b'server', b'fuse', 0, options) == 0
os.dup2(os.open('server', os.O_PATH), 0)
with open('pid', 'w') as file:
    print(os.getpid(), file=file)
time.sleep(30)
open('survived', 'w')";
    let bench = Bench::new();
    let command = ["--", "unshare", "--mount", "python3", "-c", script];
    let run = bench.tasklock().args(command).start();
    bench.child();

    run.signal(Signal::SIGTERM);

    run.wait().expect_signal(Signal::SIGTERM);
    assert!(!bench.scratch.file("survived").exists());
}
