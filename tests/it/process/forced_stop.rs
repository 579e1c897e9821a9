//! When tasklock stops a job, because of `--max-runtime`, `unlock` or a lost lock, no process is left.

use std::time::Duration;

use nix::sys::signal::Signal::{SIGTERM, SIGUSR1};
use rstest::rstest;

use super::fixtures::NO_PROCESSES;
use crate::support::process::{freeze, start_time};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

/// A shell with children in its own process group, children in other sessions, and an orphan.
const TREE_OF_8_PROCESSES: &str = "
    sleep 1000 & sleep 1000 &
    setsid sleep 1000 &
    setsid sh -c 'sleep 1000 & sleep 1000; :' &
    (setsid sleep 1000 &)
    wait";

#[rstest]
#[case::that_obeys_sigterm("")]
#[case::that_ignores_sigterm("trap '' TERM")]
#[ignore = "slow"]
fn max_runtime_kills_the_whole_process_tree(#[case] trap: &str) {
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --max-runtime 1s --kill-after 300ms")
        .sh(&format!("{trap}\n{TREE_OF_8_PROCESSES}"))
        .run();

    finished
        .expect_code(124)
        .expect_in_stderr("--max-runtime 1s");
    assert_eq!(finished.survivors(), NO_PROCESSES);
    host.expect_free("job");
}

#[rstest]
#[ignore = "slow"]
fn a_lost_lock_kills_the_whole_process_tree(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let run = host
        .tasklock("--name job --ttl 6s --kill-after 300ms")
        .sh(&format!("trap '' TERM; {TREE_OF_8_PROCESSES}"))
        .start();
    // The ninth process is tasklock.
    wait_until!(run.processes().len() == 9);

    host.tasklock("unlock --force job").run().expect_code(0);

    let finished = run.wait();
    finished.expect_code(79).expect_in_stderr("lost \"job\"");
    assert_eq!(finished.survivors(), NO_PROCESSES);
}

/// `unlock` is another name for `stop`. A stopped run exits with 79, whatever its command's exit code.
#[test]
fn a_command_that_handles_sigterm_has_time_to_clean_up() {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let script = "trap 'echo cleaning up; read _ < gate; echo finished; exit 3' TERM
        echo $$ > pid; while :; do sleep 0.02; done";
    let mut run = host
        .tasklock("--name job --kill-after 30s")
        .sh(script)
        .start();
    host.work.wait_for_pid("pid");

    host.ask_to_stop("job");
    run.wait_for_stdout("cleaning up");
    gate.open();

    run.wait().expect_code(79).expect_in_stdout("finished");
}

/// `unlock` is another name for `stop`. A stopped run exits with 79, whatever its command's exit code.
#[test]
fn the_stop_signal_can_be_chosen() {
    let host = Host::new(LockFiles);
    let script = "trap 'echo INT; exit 0' INT; trap 'echo TERM' TERM
        echo $$ > pid; while :; do sleep 0.02; done";
    let run = host.tasklock("--name job --signal INT").sh(script).start();
    host.work.wait_for_pid("pid");

    host.ask_to_stop("job");

    run.wait().expect_code(79).expect_exact_stdout("INT\n");
}

/// `unlock --force` takes the lock away. A suspended command can't run its SIGTERM handler until it is
/// resumed.
#[rstest]
#[case::that_handles_sigterm("echo cleaned up; exit 0", "cleaned up\n")]
#[case::that_ignores_sigterm("", "")]
#[ignore = "slow"]
fn a_lost_lock_resumes_and_terminates_a_suspended_command(
    #[case] handler: &str,
    #[case] output: &str,
) {
    let host = Host::new(LockFiles);
    let script = format!("trap '{handler}' TERM; echo $$ > pid; while :; do sleep 0.02; done");
    let run = host
        .tasklock("--name job --ttl 6s --kill-after 300ms")
        .sh(&script)
        .start();
    freeze(host.work.wait_for_pid("pid"));

    host.tasklock("unlock --force job").run().expect_code(0);

    let finished = run.wait();
    finished.expect_code(79).expect_exact_stdout(output);
    assert_eq!(finished.survivors(), NO_PROCESSES);
}

#[test]
#[ignore = "slow"]
fn a_command_that_forks_all_the_time_is_killed() {
    needs!(Subreaper);
    let host = Host::new(LockFiles);
    // Each process starts its successor in a new session and exits, for up to 5000 generations.
    let script = "trap '' TERM; echo $1 > count; [ $1 -lt 5000 ] && setsid sh ./next $(($1 + 1)) &";
    host.work.write("next", script);

    let finished = host
        .tasklock("--name job --max-runtime 300ms --kill-after 100ms")
        .sh("trap '' TERM; sh ./next 1; sleep 1000")
        .run();

    finished.expect_code(124);
    assert_eq!(finished.survivors(), NO_PROCESSES);
    assert_ne!(
        host.work.read("count"),
        "5000\n",
        "the chain ran out by itself"
    );
}

/// `unlock --force` takes the lock away, so tasklock stops the job, including its daemons, and exits
/// with 79.
#[test]
#[ignore = "slow"]
fn a_hundred_descendants_are_killed() {
    let host = Host::new(LockFiles);
    let script =
        "trap '' TERM; for i in $(seq 100); do setsid sleep 1000 & done; echo $$ > pid; wait";
    let run = host
        .tasklock("--name job --ttl 6s --kill-after 300ms")
        .sh(script)
        .start();
    host.work.wait_for_pid("pid");

    host.tasklock("unlock --force job").run().expect_code(0);

    let finished = run.wait();
    finished.expect_code(79);
    assert_eq!(finished.survivors(), NO_PROCESSES);
}

/// After `exec tasklock … > >(tee log)`, for example, tee is a child of tasklock but no part of the job.
#[test]
#[ignore = "slow"]
fn children_that_tasklock_inherited_through_exec_are_not_killed() {
    let host = Host::new(LockFiles);
    let script = "sleep 1000 & echo $! > pid
        exec tasklock --name job --max-runtime 1s -k 300ms -- sh -c 'sleep 1000 & sleep 1000; :'";

    let finished = host.shell(script).run();

    finished.expect_code(124);
    let inherited_child = host.work.wait_for_pid("pid");
    assert_eq!(finished.survivors(), [inherited_child]);
    assert!(start_time(inherited_child).is_some());
}

/// `unlock` is another name for `stop`: tasklock sends SIGTERM, follows up with SIGKILL after
/// `--kill-after`, and exits with 79.
#[test]
#[ignore = "slow"]
fn a_signal_during_a_stop_is_forwarded_and_does_not_shorten_kill_after() {
    let host = Host::new(LockFiles);
    let script = "trap 'echo TERM' TERM; trap 'echo USR1' USR1
        echo $$ > pid; while :; do sleep 0.02; done";
    let mut run = host
        .tasklock("--name job --kill-after 2s")
        .sh(script)
        .start();
    host.work.wait_for_pid("pid");
    host.ask_to_stop("job");
    run.wait_for_stdout("TERM");

    run.signal(SIGUSR1);

    let finished = run.wait();
    finished.expect_code(79).expect_exact_stdout("TERM\nUSR1\n");
    assert!(finished.elapsed >= Duration::from_secs(2), "{finished}");
}

/// Before tasklock forwards SIGTERM, it inspects the streams of the job's processes to find loggers
/// such as `tee`. That inspection must not block.
#[test]
fn a_job_is_stopped_even_if_its_input_is_on_a_file_server_that_hangs() {
    needs!(LinuxHost, Root, Namespaces, Fuse);
    needs_tools!("python3");
    let host = Host::new(LockFiles);
    // The job mounts a FUSE file system that never answers, and makes that its standard input.
    let script = "
import ctypes, os, time
options = b'fd=%d,rootmode=40000,user_id=0,group_id=0' % os.open('/dev/fuse', os.O_RDWR)
os.mkdir('server')
assert ctypes.CDLL(None).mount(b'hung', b'server', b'fuse', 0, options) == 0
os.dup2(os.open('server', os.O_PATH), 0)
print('mounted', flush=True)
time.sleep(30)
open('survived', 'w')";
    let mut run = host
        .tasklock("--name job -- unshare --mount python3 -c")
        .arg(script)
        .start();
    run.wait_for_stdout("mounted\n");

    run.signal(SIGTERM);

    run.wait().expect_signal(SIGTERM);
    assert!(!host.work.file("survived").exists());
}
