//! The guard, which is the parent of the command: it changes nothing but what `kill -9` leaves.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use crate::support::rights::needs;
use nix::sys::signal::Signal;

use super::Bench;
use super::other_users::{AS_NOBODY, become_root};
use crate::support::process::{
    self, alive, descendants, freeze, guard_of, helpers_of, parent, send, thaw, wait_for_end,
};
use crate::support::redis::Server;
use crate::support::{Cmd, Host, Job, Redis, Running, wait_until};

/// `killall -9 tasklock` matches the name of a process, and `pkill -9 -f tasklock` matches its command line.
#[test]
fn it_does_not_look_like_tasklock() {
    let mut bench = Bench::new();
    let run = bench.tasklock().sh("echo $$ > pid; read _ < gate").start();
    let guard = guard_of(bench.child()).unwrap();
    // It starts as a copy, which still has our arguments.
    wait_until!(process::command_line(guard).starts_with("lock-guard"));
    wait_until!(process::name(guard).unwrap().starts_with("lock-guard"));
    assert!(!process::command_line(guard).contains("tasklock"));
    bench.gate.open();
    run.wait().expect_code(0);
}

#[test]
fn a_signal_for_it_reaches_the_command() {
    let script = "trap 'exit 7' TERM; echo $$ > pid; while :; do sleep 0.02; done";
    // As `pkill -TERM -P PID` does.
    let bench = Bench::new();
    let run = bench.tasklock().sh(script).start();
    send(guard_of(bench.child()).unwrap(), Signal::SIGTERM);
    run.wait().expect_code(7);

    let bench = Bench::new();
    let run = bench
        .tasklock()
        .sh(&script.replace("echo", "kill $PPID; echo"));
    run.run().expect_code(7);
}

#[test]
fn nothing_runs_on_if_only_the_guard_is_killed() {
    let bench = Bench::new();
    let script = "sleep 1000 & setsid sleep 1000 & (setsid sleep 1000 &)
        echo $$ > pid; while :; do sleep 0.02; done";
    let run = bench.tasklock().arg("-q").sh(script).start();
    send(guard_of(bench.child()).unwrap(), Signal::SIGKILL);
    let finished = run.wait();
    finished
        .expect_signal(Signal::SIGKILL)
        .expect_in_stderr("has died; killing the command");
    assert_eq!(finished.survivors(), [0; 0]);
    bench.expect_free();
}

#[test]
fn the_command_dies_even_if_tasklock_and_the_guard_are_killed_at_once() {
    needs!(ParentDeathSignal);
    let bench = Bench::new();
    let run = bench.tasklock().sh("echo $$ > pid; read _ < gate").start();
    let child = bench.child();
    let guard = guard_of(child).unwrap();
    // So it cannot notice the end of the guard. (The kernel would resume a stopped guard.)
    freeze(run.pid());
    assert!(alive(child));
    send(guard, Signal::SIGKILL);
    wait_for_end(child);
    run.signal(Signal::SIGKILL);
    run.wait().expect_signal(Signal::SIGKILL);
}

/// Starts a run that waits for the lock, and returns it with its guard.
fn start_waiter(run: Cmd) -> (Running, i32) {
    let mut waiter = run.args(["--wait", "1m"]).sh("echo ran; exit 7").start();
    waiter.wait_for_stderr("waiting");

    let guard = helpers_of(waiter.pid())[0];
    (waiter, guard)
}

#[test]
fn a_signal_for_the_guard_during_the_wait_does_not_affect_the_job() {
    for signal in [Signal::SIGKILL, Signal::SIGSTOP, Signal::SIGTERM] {
        let mut bench = Bench::new();
        let holder = bench.tasklock().sh("echo $$ > pid; read _ < gate").start();
        bench.child();
        let (waiter, guard) = start_waiter(bench.tasklock());

        send(guard, signal);
        if signal == Signal::SIGKILL {
            wait_until!(process::has_ended(guard));
        }
        bench.gate.open();

        holder.wait().expect_code(0);
        let finished = waiter.wait();
        finished.expect_code(7);
        assert_eq!(finished.stdout, "ran\n", "{signal}");
    }
}

#[test]
fn the_helpers_exit_silently_if_tasklock_is_killed_during_the_wait() {
    let bench = Bench::new();
    let _holder = bench.tasklock().sh("echo $$ > pid; read _ < gate").start();
    bench.child();
    let (waiter, _) = start_waiter(bench.tasklock().arg("--output-on-failure"));
    let helpers = helpers_of(waiter.pid());
    assert_eq!(helpers.len(), 2);

    waiter.signal(Signal::SIGKILL);

    let killed = waiter.wait();
    wait_until!(helpers.iter().all(|&pid| process::has_ended(pid)));
    let stderr = killed.stderr_now();
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
    assert_eq!(killed.stdout, "");
}

/// Its messages would surprise whoever has killed tasklock.
#[test]
fn it_is_silent_when_it_ends_the_command() {
    let bench = Bench::new();
    let script = "sleep 1000 & echo $$ > pid; sleep 1000";
    let run = bench.tasklock().sh(script).start();
    let guard = guard_of(bench.child()).unwrap();
    run.signal(Signal::SIGKILL);
    let run = run.wait();
    wait_until!(process::has_ended(guard));
    run.expect_signal(Signal::SIGKILL);
    assert_eq!(run.stderr_now(), "");
}

#[test]
fn an_exit_code_is_known_although_the_command_was_reaped_long_before() {
    let mut bench = Bench::new();
    let run = bench
        .tasklock()
        .sh("echo $$ > pid; read _ < gate; exit 7")
        .start();
    let command = bench.child();
    freeze(run.pid());
    bench.gate.open();
    wait_until!(parent(command).is_none());
    thaw(run.pid());
    run.wait().expect_code(7);
}

#[test]
fn a_limit_that_leaves_room_for_only_one_process_is_enough() {
    needs!(LinuxHost, Root); // The limit would count the processes of this user.
    let server = Server::start();
    let bench = Bench::on(server.url());
    // No other test has processes of this user.
    let uid = 1_000_000_000 + std::process::id();
    let limited = format!("setpriv --reuid={uid} --clear-groups prlimit --nproc=2");
    // With `--on-lost continue` there is no guard, so the store thread is what fills the limit.
    for options in [&[][..], &["--output-on-failure"], &["--on-lost=continue"]] {
        let run = bench
            .tasklock()
            .args(options)
            .sh("exit 7")
            .under(limited.split(' '))
            .run();
        run.expect_code(7);
        let reports_failure = options == ["--output-on-failure"];
        let lacks_guard = options != ["--on-lost=continue"];
        assert_eq!(
            run.stderr.contains("running the command without it"),
            lacks_guard,
            "{run}"
        );
        let lines = usize::from(reports_failure) + usize::from(lacks_guard);
        assert_eq!(run.stderr.lines().count(), lines, "{run}");
    }
}

#[test]
fn a_host_name_is_looked_up_even_if_there_is_no_room_for_a_thread() {
    needs!(Root, Namespaces);
    let server = Server::start();
    let bench = Bench::on(server.url().replace("127.0.0.1", "redis.test"));
    bench.scratch.write("hosts", "127.0.0.1 redis.test\n");
    let hosts = process::with_file("/etc/hosts", &bench.scratch.file("hosts"));
    // No other test has processes of this user.
    let uid = 1_100_000_000 + std::process::id();
    let limited = format!("setpriv --reuid={uid} --clear-groups prlimit --nproc=2");

    let wrappers = hosts.iter().map(String::as_str).chain(limited.split(' '));
    let run = bench.tasklock().sh("exit 7").under(wrappers).run();

    run.expect_code(7).expect_in_stderr("lock-guard");
    assert_eq!(run.stderr.lines().count(), 1, "{run}");
}

#[test]
fn there_is_none_where_it_has_nothing_to_do() {
    needs!(Namespaces);
    let mut bench = Bench::new();
    let script = "echo $$ > pid; read _ < gate";
    for run in [
        bench.tasklock().args(["--on-lost", "continue"]).sh(script),
        bench.tasklock().sh(script).under(process::pid_one()),
    ] {
        let run = run.start();
        assert_eq!(guard_of(bench.child()), None);
        bench.gate.open();
        run.wait().expect_code(0);
        fs::remove_file(bench.scratch.file("pid")).unwrap();
    }
}

/// cpulimit(1) stops and resumes all processes of a job.
#[test]
fn what_is_left_in_the_background_lives_on_although_the_guard_was_stopped() {
    let mut bench = Bench::new();
    let script = "(setsid sleep 1000 > /dev/null 2>&1 &); echo $$ > pid; read _ < gate";
    let run = bench.tasklock().sh(script).start();
    let guard = guard_of(bench.child()).unwrap();
    freeze(run.pid());
    freeze(guard);
    thaw(guard);
    thaw(run.pid());
    bench.gate.open();
    let finished = run.wait();
    finished.expect_code(0);
    assert_eq!(finished.survivors().len(), 1);
}

/// In the /proc of another pid namespace, the numbers belong to other processes.
#[test]
fn a_foreign_proc_is_not_believed() {
    needs!(Namespaces);
    let bench = Bench::new();
    let mut namespace = process::pid_one();
    namespace.retain(|word| word != "--mount-proc");
    // The run gets pid 2, which has children in most namespaces: they have the next numbers.
    let script = "\"$@\" & run=$!; sleep 1000 & other=$!; wait $run; code=$?
        kill -0 $other && echo $code > code";
    let run = bench
        .tasklock()
        .args(["--max-runtime", "300ms", "-k", "100ms"]);
    let run = run.sh("trap '' TERM; while :; do read _ < gate; done");
    let run = run.under(
        namespace
            .into_iter()
            .chain(["sh", "-c", script, "sh"].map(str::to_owned)),
    );
    run.run();
    assert_eq!(bench.scratch.wait_for_line("code"), "124");
}

/// A reader would wait for its end, which may be far away.
#[test]
fn it_keeps_the_lock_but_no_pipe_after_tasklock_until_nothing_is_left() {
    needs!(LinuxHost, Root, SetuidPrograms); // It takes a program that the guard cannot kill.
    let server = Server::start();
    for bench in [Bench::new(), Bench::on(server.url())] {
        let up = become_root(&bench);
        if bench.url.starts_with("local:") {
            let permissions = Permissions::from_mode(0o777);
            fs::set_permissions(bench.scratch.file("locks"), permissions).unwrap();
        }
        let script = format!(
            "exec 2> /dev/null > /dev/null; exec {up} --reuid=0 --regid=0 --clear-groups \
             sh -c 'echo $$ > pid; exec sleep 1000'"
        );
        let reader = "\"$@\" | cat; echo done > done";
        let run = bench.tasklock().sh(&script);
        let run = run
            .under(AS_NOBODY.into_iter().chain(["sh", "-c", reader, "sh"]))
            .start();
        let child = bench.child();
        let tasklock = parent(child).unwrap();
        send(tasklock, Signal::SIGKILL);
        bench.scratch.wait_for_line("done");
        assert!(alive(child));
        bench.tasklock().args(["--", "true"]).run().expect_code(75);
        send(child, Signal::SIGKILL);
        wait_for_end(child);
        run.wait();
        bench
            .tasklock()
            .args(["--wait", "10s", "--", "true"])
            .run()
            .expect_code(0);
        assert_eq!(descendants(tasklock), [0; 0]);
    }
}

#[test]
fn sigterm_ends_a_guard_that_has_neither_a_job_nor_a_server() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 1h"));
    let guard = guard_of(job.child).unwrap();
    host.redis().kill();
    job.running.signal(Signal::SIGKILL);
    wait_for_end(job.child);

    send(guard, Signal::SIGTERM);

    wait_until!(process::has_ended(guard));
}

/// systemd sends SIGTERM to the rest of a service as soon as its main process has died.
#[test]
fn sigterm_does_not_keep_the_guard_from_freeing_the_lock() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 1h --store-timeout 1m"));
    let guard = guard_of(job.child).unwrap();
    host.redis().freeze();
    job.running.signal(Signal::SIGKILL);
    wait_for_end(job.child);

    send(guard, Signal::SIGTERM);
    host.redis().thaw();

    host.wait_until_free("job");
}
