//! `acquire --while` in a PID namespace.

use rstest::rstest;

use super::{bash, start_until_ready};
use crate::support::process::{has_ended, pid_one};
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Redis, Store};

/// When a script is killed, `acquire --while` stops its orphans, which PID 1 adopts. In a
/// container, PID 1 also has children of its own, which must be left alone.
#[test]
#[ignore = "slow"]
fn the_children_of_pid_1_are_not_mistaken_for_orphans_of_the_script() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    // PID 1 keeps starting children while the script exits, and fails if one of them is killed.
    let init = "bash -c 'tasklock acquire job --while $$ || exit; sleep 0.3; exit' &
        for _ in $(seq 15); do sleep 0.1 || exit; done
        tasklock status job";

    bash(&host, init)
        .under(pid_one())
        .run()
        .expect_code(0)
        .expect_in_stdout("job: free");
}

/// In a GitHub Actions job with `container:`, the steps aren't children of PID 1. `--while 1`
/// therefore holds the lock for the whole container. `check` exits with 79 once it is lost.
#[test]
#[ignore = "slow"]
fn a_lock_for_pid_1_covers_every_step_in_the_container() {
    needs!(HiddenProcesses, Root, Namespaces);
    let host = Host::new(Redis);
    let container = Cmd::new("sleep").arg("1000").under(pid_one()).start();
    let init = container.pid_of_container_init();
    let enter_container = format!("nsenter --target {init} --pid --mount --");
    let step = |script| host.shell(script).under(enter_container.split(' '));

    let acquire = step("tasklock acquire job --while 1 --kill-after 1s").run();
    acquire.expect_code(0).expect_silent();
    step("tasklock check job")
        .run()
        .expect_code(0)
        .expect_silent();

    // `stop` kills the current step, but not the container.
    let deployment = start_until_ready(step("echo ready; sleep 1000"));
    host.tasklock("stop job").run().expect_code(0);
    assert_ne!(deployment.wait().code, Some(0));
    assert!(!has_ended(init));
    step("tasklock check job").run().expect_code(79);
}

/// The kernel protects PID 1 from signals that it doesn't handle. tasklock can't stop this script,
/// so releasing the lock would let two jobs overlap.
#[rstest]
#[ignore = "slow"]
fn the_lock_stays_held_if_the_script_is_pid_1_and_survives_sigkill(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(HiddenProcesses, Namespaces);
    let host = Host::new(store);
    let script = "tasklock acquire job --while $$ --kill-after 100ms || exit
        echo ready; exec sleep 1000";
    let mut container = start_until_ready(host.shell(script).under(pid_one()));

    let _stop = host.tasklock("stop job").start();
    container.wait_for_stderr("survived SIGKILL");

    host.tasklock("--name job true").run().expect_code(75);
}

/// The PIDs in such a /proc name other processes, so tasklock would watch the wrong one. 71 is the
/// exit code for a system error.
#[test]
fn while_is_refused_if_proc_belongs_to_another_pid_namespace() {
    needs!(HiddenProcesses, Namespaces);
    let host = Host::new(Redis);
    let without_own_proc = ["unshare", "--map-root-user", "--pid", "--fork"];

    let acquire = host
        .tasklock("acquire job --while 1")
        .under(without_own_proc)
        .run();

    acquire
        .expect_code(71)
        .expect_in_stderr("--while needs /proc");
    host.expect_free("job");
}
