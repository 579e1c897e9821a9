//! Some kernels have no lists of children in /proc (CONFIG_PROC_CHILDREN).

use std::process::Command;

use nix::sys::signal::Signal;

use super::cancellation::{SCRIPT, cancel};
use super::{Bench, NAME};
use crate::support::process::wait_for_end;
use crate::support::rights::needs;
use crate::support::{Cmd, TASKLOCK, wait_until};

/// A build that looks for lists with another name, and finds none.
fn without_lists(bench: &Bench) -> Cmd {
    let path = bench.scratch.file("tasklock");
    // Not by this process: others that it starts would keep the file open, and it could not run.
    let copy = "sed s/children/no-lists/g \"$1\" > \"$2\" && chmod 755 \"$2\"";
    let mut shell = Command::new("sh");
    shell
        .args(["-c", copy, "sh", TASKLOCK])
        .arg(&path)
        .env("LC_ALL", "C");
    assert!(shell.status().unwrap().success());

    let mut grep = Command::new("grep");
    grep.args(["-qF", "/proc/thread-self/no-lists"]).arg(&path);
    assert!(
        grep.status().unwrap().success(),
        "the binary doesn't contain the path that this test replaces"
    );

    bench.tasklock().with_binary(path.to_str().unwrap())
}

#[test]
fn nothing_outlives_tasklock() {
    needs!(LinuxHost);
    let bench = &Bench::new();
    let script = "setsid sleep 1000 & (sleep 1000 &); echo $$ > pid; sleep 1000";
    let run = without_lists(bench).sh(script).start();
    bench.child();
    run.signal(Signal::SIGKILL);
    let run = run.wait();
    wait_until!(run.survivors().is_empty());
}

#[test]
fn the_lock_is_held_until_the_work_has_ended() {
    needs!(LinuxHost);
    let bench = &Bench::new();
    let run = without_lists(bench).sh(SCRIPT);
    cancel(bench, run, |run, script| {
        run.signal(Signal::SIGTERM);
        wait_for_end(script);
    });
}

#[test]
fn a_forced_stop_finds_all_descendants() {
    needs!(LinuxHost);
    let bench = &Bench::new();
    let script = "setsid sleep 1000 & (sleep 1000 &); echo $$ > pid; sleep 1000";
    let run = without_lists(bench)
        .args(["--kill-after", "1s"])
        .sh(script)
        .start();
    bench.child();
    Cmd::tasklock().args(["unlock", NAME]).url(&bench.url).run();
    let run = run.wait();
    run.expect_code(79);
    assert_eq!(run.survivors(), [0; 0]);
}
