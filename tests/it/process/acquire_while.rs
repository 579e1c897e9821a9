//! The processes of a script that has called `tasklock acquire --while`.

use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal::{SIGCHLD, SIGKILL, SIGTERM, SIGWINCH};
use rstest::rstest;

use super::fixtures::{let_job_finish, wait_for_signal_delivery, without_system_call};
use crate::support::process::{self, alive, freeze, send, thaw};
use crate::support::rights::{IS_PORTABLE, needs};
use crate::support::{Host, Job, LockFiles, Redis, Running, Store, wait_for_some};

/// The background process that holds the lock for `script`.
#[track_caller]
fn holder_process(script: &Running) -> i32 {
    let is_holder = |&pid: &i32| process::title(pid).starts_with("lock-holder");
    wait_for_some!(script.processes().into_iter().find(is_holder))
}

/// Any signal makes the holder look at the script's children, before it takes the next signal.
fn make_holder_scan_children(script: &Running) {
    let holder = holder_process(script);
    for _ in 0..3 {
        send(holder, SIGWINCH);
        wait_for_signal_delivery(holder);
    }
}

/// `acquire --while` leaves the lock to a background process, the holder. If the script fails, the
/// holder terminates the steps that it has seen running before it releases the lock.
#[test]
fn a_step_is_stopped_if_a_trap_exits_in_the_middle_of_it() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    // During `read`, bash runs a trap without waiting for the step.
    let script = "tasklock acquire job --while $$ || exit; trap 'exit 1' TERM
        read _ < <(sh -c 'echo $$ > pid; exec sleep 1000')";
    let script = host.command("bash").args(["-c", script]).start();
    let step = host.work.wait_for_pid("pid");
    make_holder_scan_children(&script);

    script.signal(SIGTERM);

    host.tasklock("--name job --wait 30s -- true")
        .run()
        .expect_code(0);
    assert!(!alive(step));
}

/// `acquire --while` leaves the lock to a background process, the holder, which polls the script's
/// children. An orphan that it never saw as a child may be unfinished work or an intended service.
#[rstest]
#[ignore = "slow"]
fn a_step_that_the_holder_has_never_seen_keeps_the_lock_but_gets_no_signal(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let step = "echo $$ > pid; until [ -e end ]; do sleep 0.02; done; echo finished > done";
    host.work.write("step", step);
    let script = "tasklock acquire job --while $$ || exit; echo > acquired
        while [ ! -e go ]; do :; done; sh step; :";
    let script = host.command("bash").args(["-c", script]).start();
    host.work.wait_for_line("acquired");
    let holder = holder_process(&script);
    let mut next_run = host
        .tasklock("--name job --wait 10m -- cat done")
        .start_waiting();

    // While the holder is frozen, the script starts its step and is killed.
    freeze(holder);
    host.work.write("go", "");
    let step = host.work.wait_for_pid("pid");
    script.signal(SIGKILL);
    let _killed = script.wait(); // Dropping the value would kill the step.
    thaw(holder);

    // The holder would need two polls to release the lock by mistake.
    thread::sleep(Duration::from_millis(500));
    assert!(next_run.is_running() && alive(step));
    let_job_finish(&host);
    next_run
        .wait()
        .expect_code(0)
        .expect_exact_stdout("finished\n");
}

/// `acquire --while` tries the lock in a child process, and the kernel discards a child's exit status
/// if the parent ignores SIGCHLD.
#[test]
fn a_held_lock_is_reported_even_if_sigchld_is_ignored() {
    let host = Host::new(LockFiles);
    let _holder = Job::start(host.tasklock("--name job"));

    let finished = host
        .tasklock(&format!("acquire job --while {}", std::process::id()))
        .ignoring(SIGCHLD)
        .run();

    finished.expect_code(75);
}

#[test]
fn a_process_that_reuses_the_watched_pid_does_not_keep_the_lock() {
    needs!(Namespaces, Subreaper);
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    // While `acquire` waits, the watched process dies, and ns_last_pid gives its pid to a new process.
    // The pause between the two is needed because start times have a resolution of 10 ms.
    let script = "sleep 1000 & watched=$!
        tasklock acquire job --while $watched --wait 1m 2> log & acquire=$!
        until grep -q waiting log; do sleep 0.02; done
        kill $watched; wait $watched; sleep 0.05
        echo $((watched - 1)) > /proc/sys/kernel/ns_last_pid
        sleep 1000 & echo $(($! - watched)) > pid-difference
        wait $acquire
        tasklock --name job --wait 20s true";
    let script = host
        .command("bash")
        .args(["-c", script])
        .under(process::pid_one())
        .start();
    assert_eq!(host.work.wait_for_line("pid-difference"), "0");

    holder.succeed();

    // The script's last line gets the lock, although the new process is still running.
    script.wait().expect_code(0);
}

/// `acquire --while` leaves the lock to a background process, the holder. Without a pidfd, the holder
/// can't learn the script's exit status, so the service looks just like a step of a script that was
/// killed. As a compromise, the holder waits for `--kill-after` and sends no signal.
#[test]
#[ignore = "slow"]
fn a_service_from_the_last_moment_of_a_script_keeps_the_lock_only_for_kill_after() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let script = "tasklock acquire job --kill-after 300ms --while $$ || exit; echo > acquired
        while [ ! -e go ]; do :; done
        perl -e 'exit if fork; exec qw(sh -c), q(echo $$ > pid; exec sleep 1000)'; exit 0";
    let script = host
        .command("bash")
        .args(["-c", script])
        .under(without_system_call(&host, "pidfd"))
        .start();
    host.work.wait_for_line("acquired");
    let holder = holder_process(&script);

    // While the holder is frozen, the script starts the service and exits.
    freeze(holder);
    host.work.write("go", "");
    let _finished = script.wait(); // Dropping the value would kill the service.
    thaw(holder);

    host.tasklock("--name job --wait 30s -- true")
        .run()
        .expect_code(0);
    let service = host.work.wait_for_pid("pid");
    assert!(alive(service));
    // Portable mode never uses a pidfd.
    assert_eq!(host.work.read("refused") == "pidfd", !IS_PORTABLE);
}

/// When a script exits, the background holder of `acquire --while` has to tell unfinished steps from
/// services. An ignored SIGINT normally shows that a process was started with `&`, but a handler hides
/// that. The holder then goes by the service's own session, or by the script's success.
#[rstest]
#[case::daemon_of_a_killed_script("setsid", "kill -KILL $$")]
#[case::child_of_a_successful_script("", "exit 0")]
fn a_service_that_handles_sigint_outlives_its_script(
    #[case] launcher: &str,
    #[case] last_line: &str,
) {
    needs!(Subreaper);
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let script = format!(
        "tasklock acquire job --while $$ || exit
        {launcher} perl -e '$SIG{{INT}} = sub {{}}; `echo $$ > pid`; sleep 1000' &
        read _ < gate; {last_line}"
    );
    let script = host.command("bash").args(["-c", &script]).start();
    let service = host.work.wait_for_pid("pid");
    make_holder_scan_children(&script);

    // The script stays a zombie until the end of the test, so any kernel has its exit status.
    gate.open();

    host.tasklock("--name job --wait 30s -- true")
        .run()
        .expect_code(0);
    assert!(alive(service));
}

/// `acquire --while` leaves the lock to a background process, the holder, which has to run to release
/// it.
#[test]
fn release_resumes_a_suspended_holder() {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let script = "tasklock acquire job --while $$ || exit; echo > acquired
        read _ < gate; tasklock release job; exit $?";
    let script = host.command("bash").args(["-c", script]).start();
    host.work.wait_for_line("acquired");

    freeze(holder_process(&script));
    gate.open();

    script.wait().expect_code(0);
    host.expect_free("job");
}
