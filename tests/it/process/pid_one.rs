//! tasklock as PID 1 of a container.

use crate::support::process::{self, is_reaped};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, wait_until};

/// PID 1 can't kill itself with the command's signal.
#[test]
fn a_signal_that_killed_the_command_is_reported_as_128_plus_its_number() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);

    for (script, code) in [
        ("kill -TERM $$", 143),
        ("kill -KILL $$", 137),
        ("kill -INT $$", 130),
        ("kill -HUP $$", 129),
        ("exit 7", 7),
    ] {
        host.tasklock("--name job")
            .sh(script)
            .under(process::pid_one())
            .run()
            .expect_code(code);
        host.expect_free("job");
    }
}

#[test]
fn a_job_that_exits_with_0_after_sigterm_is_reported_as_143() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    let script = "trap 'exit 0' TERM; kill -TERM 1; while :; do sleep 0.02; done";

    let run = host
        .tasklock("--name job")
        .sh(script)
        .under(process::pid_one());

    run.run().expect_code(143);
}

#[test]
fn orphans_are_reaped() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    // The script waits until each orphan is gone from /proc, where a zombie would stay forever.
    let script = "for i in 1 2 3; do
            orphan=$(sleep 0.02 & echo $!)
            while [ -e /proc/$orphan ]; do sleep 0.02; done
        done";

    let finished = host
        .tasklock("--name job")
        .sh(script)
        .under(process::pid_one())
        .run();

    finished.expect_code(0).expect_silent();
}

#[test]
fn inherited_children_are_reaped_while_the_run_waits_for_its_lock() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    // Through exec, the background process becomes a child of tasklock, as an orphan would for PID 1.
    let script = "sh -c 'until [ -e end ]; do sleep 0.02; done' & echo $! > pid
        exec tasklock --name job --wait 10m -- sh -c 'exit 7'";
    let waiter = host.shell(script).start_waiting();
    let child = host.work.wait_for_pid("pid");

    host.work.write("end", "");

    wait_until!(is_reaped(child));
    holder.succeed();
    waiter.wait().expect_code(7);
}

#[test]
#[ignore = "slow"]
fn an_orphan_that_ignores_sigterm_does_not_keep_the_container_beyond_max_runtime() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --max-runtime 300ms --kill-after 300ms")
        .sh("trap '' TERM; (setsid sleep 1000 &); sleep 1000")
        .under(process::pid_one())
        .run();

    finished.expect_code(124);
    wait_until!(finished.survivors().is_empty());
}

/// tasklock normally leaves daemons alone, but the kernel kills them without warning when PID 1 exits.
#[test]
fn a_daemon_gets_sigterm_and_time_to_clean_up_before_the_container_exits() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    let daemon = "trap 'sleep 0.1; echo cleaned up > done; exit' TERM
        echo > ready; while :; do sleep 0.02; done";
    host.work.write("daemon", daemon);
    let script = "setsid sh daemon & until [ -e ready ]; do sleep 0.02; done; exit 7";

    let finished = host
        .tasklock("--name job")
        .sh(script)
        .under(process::pid_one())
        .run();

    finished.expect_code(7);
    assert_eq!(host.work.read("done"), "cleaned up\n");
}

/// The kernel kills all processes of a container when its PID 1 exits, which would lose the log's last
/// line.
#[test]
#[ignore = "slow"]
fn a_slow_logger_can_finish_before_the_container_exits() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    let script = "exec > >(exec > log; read -r line; sleep 0.05; echo \"$line\")
        until [ -e log ]; do sleep 0.01; done; echo last";

    let finished = host
        .tasklock("--name job -- bash -c")
        .arg(script)
        .under(process::pid_one())
        .run();

    finished.expect_code(0);
    assert_eq!(host.work.read("log"), "last\n");
}

/// Before tasklock exits as PID 1, it sends SIGTERM to the remaining processes and waits for them.
/// Without a limit on that wait, this test would hang.
#[test]
#[ignore = "slow"]
fn a_leftover_that_ignores_sigterm_keeps_the_container_only_for_kill_after() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --kill-after 100ms")
        .sh("trap '' TERM; sleep 1000 & exit 7")
        .under(process::pid_one())
        .run();

    finished.expect_code(7).expect_silent();
}
