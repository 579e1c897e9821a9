//! The guard: the helper process between tasklock and the command, which kills the job if tasklock dies.

use nix::sys::signal::Signal::{self, SIGKILL, SIGSTOP, SIGTERM};
use rstest::rstest;

use super::fixtures::NO_PROCESSES;
use crate::support::process::{
    self, alive, freeze, guard_of, has_ended, helpers_of, is_reaped, send, thaw, wait_for_end,
};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, wait_until};

/// `killall -9 tasklock` matches the name of a process, and `pkill -9 -f tasklock` matches its command line.
#[test]
fn the_guard_does_not_look_like_tasklock() {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name job"));
    let guard = guard_of(job.child).unwrap();

    // Right after the fork, the guard still has tasklock's name and arguments.
    wait_until!(process::command_line(guard).starts_with("lock-guard"));
    wait_until!(process::name(guard).unwrap().starts_with("lock-guard"));

    assert!(!process::command_line(guard).contains("tasklock"));
    job.succeed();
}

/// `pkill -P PID` signals the guard, because that is tasklock's child.
#[test]
fn a_signal_to_the_guard_reaches_the_command() {
    let host = Host::new(LockFiles);
    let script = "trap 'exit 7' TERM; echo $$ > pid; while :; do sleep 0.02; done";
    let run = host.tasklock("--name job").sh(script).start();
    let guard = guard_of(host.work.wait_for_pid("pid")).unwrap();

    send(guard, SIGTERM);

    run.wait().expect_code(7);
}

/// The command's parent is the guard, and a signal to the guard is forwarded like a signal to tasklock.
#[test]
fn a_signal_from_the_command_to_its_parent_comes_back_to_the_command() {
    let host = Host::new(LockFiles);
    let script = "trap 'exit 7' TERM; kill $PPID; while :; do sleep 0.02; done";

    host.tasklock("--name job").sh(script).run().expect_code(7);
}

#[test]
fn tasklock_kills_the_whole_job_if_the_guard_is_killed() {
    let host = Host::new(LockFiles);
    let script = "sleep 1000 & setsid sleep 1000 & (setsid sleep 1000 &)
        echo $$ > pid; while :; do sleep 0.02; done";
    let run = host.tasklock("--name job -q").sh(script).start();
    let guard = guard_of(host.work.wait_for_pid("pid")).unwrap();

    send(guard, SIGKILL);

    let finished = run.wait();
    finished
        .expect_signal(SIGKILL)
        .expect_in_stderr("has died; killing the command");
    assert_eq!(finished.survivors(), NO_PROCESSES);
    host.expect_free("job");
}

#[test]
fn the_command_dies_even_if_tasklock_and_the_guard_are_killed_at_once() {
    needs!(ParentDeathSignal);
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name job"));
    let guard = guard_of(job.child).unwrap();
    // A frozen tasklock can't react to the guard's death, so only the kernel can kill the command.
    freeze(job.running.pid());
    assert!(alive(job.child));

    send(guard, SIGKILL);

    wait_for_end(job.child);
    job.running.signal(SIGKILL);
    job.wait().expect_signal(SIGKILL);
}

/// A run starts its guard before it has the lock. It replaces a guard that has died, and resumes one
/// that is suspended.
#[rstest]
fn a_signal_to_the_guard_during_the_wait_does_not_affect_the_job(
    #[values(SIGKILL, SIGSTOP, SIGTERM)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let waiter = host
        .tasklock("--name job --wait 1m")
        .sh("echo ran; exit 7")
        .start_waiting();
    let guard = helpers_of(waiter.pid())[0];

    send(guard, signal);
    if signal == SIGKILL {
        wait_until!(has_ended(guard));
    }
    holder.succeed();

    waiter.wait().expect_code(7).expect_exact_stdout("ran\n");
}

#[test]
fn the_helpers_exit_silently_if_tasklock_is_killed_during_the_wait() {
    let host = Host::new(LockFiles);
    let _holder = Job::start(host.tasklock("--name job"));
    let waiter = host
        .tasklock("--name job --wait 1m --output-on-failure -- echo ran")
        .start_waiting();
    let helpers = helpers_of(waiter.pid());
    assert_eq!(helpers.len(), 2, "the guard and the output reader");

    waiter.signal(SIGKILL);

    let killed = waiter.wait();
    wait_until!(helpers.iter().copied().all(has_ended));
    // The only message is the one about waiting.
    assert_eq!(killed.stderr_now().lines().count(), 1);
    assert_eq!(killed.stdout_now(), "");
}

/// A message would surprise whoever has killed tasklock.
#[test]
fn the_guard_is_silent_when_it_kills_the_job() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh("sleep 1000 & echo $$ > pid; sleep 1000")
        .start();
    let guard = guard_of(host.work.wait_for_pid("pid")).unwrap();

    run.signal(SIGKILL);

    wait_until!(has_ended(guard));
    run.wait().expect_signal(SIGKILL).expect_silent();
}

/// The guard is the command's parent, so it collects the exit status and passes it on to tasklock.
#[test]
fn the_exit_code_is_known_even_if_the_guard_reaped_the_command_long_before() {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let run = host
        .tasklock("--name job")
        .sh("echo $$ > pid; read _ < gate; exit 7")
        .start();
    let command = host.work.wait_for_pid("pid");

    freeze(run.pid());
    gate.open();
    wait_until!(is_reaped(command));
    thaw(run.pid());

    run.wait().expect_code(7);
}

/// The guard exists to kill a job that would otherwise run without its lock, which this option allows.
#[test]
fn there_is_no_guard_with_on_lost_continue() {
    let host = Host::new(LockFiles);

    let job = Job::start(host.tasklock("--name job --on-lost continue"));

    assert_eq!(guard_of(job.child), None);
    job.succeed();
}

/// The kernel kills all processes of a container when its PID 1 dies.
#[test]
fn as_pid_one_tasklock_starts_the_command_without_a_guard() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job")
        .sh("echo $PPID")
        .under(process::pid_one())
        .run();

    finished.expect_code(0).expect_exact_stdout("1\n");
}

/// cpulimit(1) suspends and resumes all processes of a job. tasklock must not mistake that for the
/// guard's death, after which it would kill the whole job.
#[test]
fn a_daemon_survives_the_run_even_if_the_guard_was_suspended() {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let script = "(setsid sleep 1000 > /dev/null 2>&1 &); echo $$ > pid; read _ < gate";
    let run = host.tasklock("--name job").sh(script).start();
    let guard = guard_of(host.work.wait_for_pid("pid")).unwrap();

    freeze(run.pid());
    freeze(guard);
    thaw(guard);
    thaw(run.pid());
    gate.open();

    let finished = run.wait();
    finished.expect_code(0);
    assert_eq!(finished.survivors().len(), 1);
}

/// tasklock looks up the job's processes in /proc. The pids in another namespace's /proc would lead it
/// to unrelated processes.
#[test]
#[ignore = "slow"]
fn no_bystander_is_killed_if_proc_belongs_to_another_pid_namespace() {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    let mut namespace_without_proc = process::pid_one();
    namespace_without_proc.retain(|arg| arg != "--mount-proc");
    // tasklock gets pid 2. In the outer /proc, pid 2 usually has children, one of which has the
    // same number as the bystander.
    let script = "
        tasklock --name job --max-runtime 300ms -k 100ms -- sh -c 'trap \"\" TERM; exec sleep 1000' & run=$!
        sleep 1000 & bystander=$!
        wait $run; echo exit $?
        kill -0 $bystander && echo bystander is alive";

    let finished = host.shell(script).under(namespace_without_proc).run();

    finished.expect_exact_stdout("exit 124\nbystander is alive\n");
}

/// Once tasklock is killed, the guard kills the job and keeps trying to free the lock. Those retries
/// must not hold up a shutdown.
#[test]
fn sigterm_makes_the_guard_give_up_freeing_the_lock_on_a_dead_server() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 1h"));
    let guard = guard_of(job.child).unwrap();
    host.redis().kill();
    job.running.signal(SIGKILL);
    wait_for_end(job.child);

    send(guard, SIGTERM);

    wait_until!(has_ended(guard));
}

/// systemd sends SIGTERM to the rest of a service as soon as its main process has died.
#[test]
fn sigterm_does_not_keep_the_guard_from_freeing_the_lock() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 1h --store-timeout 1m"));
    let guard = guard_of(job.child).unwrap();
    host.redis().freeze();
    job.running.signal(SIGKILL);
    wait_for_end(job.child);

    send(guard, SIGTERM);
    host.redis().thaw();

    host.wait_until_free("job");
}
