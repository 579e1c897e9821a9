//! `acquire --while $$`: a helper process holds the lock for the rest of a script.

use std::fs;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use rstest::rstest;

use super::{ACQUIRE_JOB_AND_SLEEP, bash, helper_pid, start_until_ready};
use crate::support::rights::{leave_out, needs, needs_tools};
use crate::support::{Host, LockFiles, Redis, Store, process, wait_until};

/// `acquire --while $$` leaves a helper process, `lock-holder`, that holds the lock for the script.
/// Each step fails with its own exit code. `status --max-age` checks that a success was recorded.
#[rstest]
fn a_script_can_check_renew_and_release_its_lock_without_a_token(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let script = r#"
        tasklock acquire job --while $$ || exit 1
        tasklock status job | grep -q "held by .* (lock-holder $$ sh) since " || exit 2
        tasklock check job && tasklock refresh job && sh -c "tasklock check job" || exit 3
        tasklock release job || exit 4
        tasklock status -q --max-age 1m job || exit 5
        tasklock --name job true || exit 6"#;

    host.command("sh")
        .args(["-c", script])
        .run()
        .expect_code(0)
        .expect_silent()
        .expect_exact_stdout("");
}

/// bash executes its last command without forking, so `release` itself is the watched process.
#[test]
fn release_works_as_the_last_command_of_bash() {
    let host = Host::new(LockFiles);

    let script = bash(
        &host,
        "tasklock acquire job --while $$; tasklock release job",
    )
    .run();

    script.expect_code(0).expect_silent();
}

/// If a script exits normally, `acquire --while` releases the lock and leaves the script's
/// background processes running.
#[rstest]
#[ignore = "slow"]
fn services_that_a_script_starts_outlive_its_lock(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let start_three_services = "tasklock acquire job --while $$ || exit
        sleep 1000 &
        setsid sleep 1001 &
        (nohup sleep 1002 >/dev/null 2>&1 &)
        sleep 0.5";

    // A script that was itself started in the background ignores SIGINT and SIGQUIT.
    for traps in ["", "trap '' INT QUIT"] {
        let script = bash(&host, &format!("{traps}\n{start_three_services}")).run();

        script.expect_code(0).expect_silent();
        host.wait_until_free("job");
        // The helper process exits a moment after the release.
        wait_until!(script.survivors().len() <= 3);
        assert_eq!(script.survivors().len(), 3, "{script}");
    }
}

/// `acquire --while $$` leaves a helper process that holds the lock. It inherits the script's file
/// descriptors, and has to close them.
#[rstest]
#[ignore = "slow"]
fn the_helper_keeps_no_pipe_or_file_lock_of_the_script_open(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    // An open pipe would hang `$(…)` or `cat`, and an open descriptor 9 would fail the second flock.
    let script = r#"
        exec 9>own.lock; flock -n 9 || exit 1
        output=$(tasklock acquire job --while $$ 2>&1) || exit 2
        [ -z "$output" ] || exit 3
        tasklock acquire other --while $$ 2>&1 | cat || exit 4
        exec 9>&-
        flock -n own.lock true || exit 5
        tasklock check job && tasklock check other || exit 6"#;

    let script = host.shell(script).run();

    script.expect_code(0).expect_silent();
    assert!(script.elapsed < Duration::from_secs(30), "{script}");
}

/// The helper process holds the lock for `acquire --while`. It must not keep a file system busy or
/// a pipe open, and must survive a signal to the script's process group.
#[test]
fn the_helper_leaves_the_directory_streams_and_process_group_of_the_script() {
    needs!(LinuxHost);
    let host = Host::new(Redis);

    let script = start_until_ready(bash(&host, ACQUIRE_JOB_AND_SLEEP));

    let helper = helper_pid(&script);
    let target = |link: &str| fs::read_link(format!("/proc/{helper}/{link}")).unwrap();
    assert_eq!(target("cwd"), Path::new("/"));
    // Standard error may stay open, because it is a file here, for which nothing waits.
    assert_eq!(target("fd/0"), Path::new("/dev/null"));
    assert_eq!(target("fd/1"), Path::new("/dev/null"));
    assert_eq!(process::group(helper), Some(helper));
}

/// The helper process renews the lease for `acquire --while`. Without it, the lock stays held until
/// the lease expires, so `status` exits with 75.
#[test]
fn killing_the_helper_neither_frees_the_lock_at_once_nor_stops_the_script() {
    let host = Host::new(Redis);
    let mut script = start_until_ready(bash(&host, ACQUIRE_JOB_AND_SLEEP));

    process::send(helper_pid(&script), Signal::SIGKILL);

    host.tasklock("status job")
        .run()
        .expect_code(75)
        .expect_in_stdout("held by ");
    assert!(script.is_running());
}

/// The helper process of `acquire --while` reports the lost lock long after `acquire` has exited.
/// It shares the log with the script, and neither may overwrite the other's lines.
#[rstest]
#[case::file(">log")]
#[case::appended_file(">>log")]
#[case::pipe("> >(tee log)")]
fn the_helper_s_messages_appear_in_order_in_the_script_s_log(#[case] redirection: &str) {
    let host = Host::new(LockFiles);
    if redirection.contains("tee") {
        needs!(OpenFilesOfOthers);
    }
    let script = format!(
        "exec {redirection} 2>&1
        tasklock acquire job --while $$ --on-lost continue || exit
        echo ready
        until grep -qs ' keeps running ' log; do sleep 0.01; done
        echo after"
    );
    let script = bash(&host, &script).start();
    wait_until!(host.work.read("log").contains("ready"));

    host.tasklock("stop --force job").run().expect_code(0);

    let script = script.wait();
    script.expect_code(0);
    // tee may still be writing after the script has exited.
    wait_until!(host.work.read("log").ends_with("after\n"));
    let log = host.work.read("log");
    assert!(log.starts_with("ready\ntasklock: lost \"job\""), "{log}");
}

/// `acquire --while $$` holds the lock until the script exits, so the script would wait for itself.
/// That is a usage error (64).
#[rstest]
fn requesting_the_script_s_own_lock_is_reported_as_a_deadlock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let script = "tasklock acquire job --while $$ || exit
        tasklock --name job true; echo $?
        tasklock --name job --wait 1m true; echo $?
        tasklock acquire job --while $$; echo $?
        tasklock --name other true; echo $?";

    host.shell(script)
        .run()
        .expect_code(0)
        .expect_exact_stdout("64\n64\n64\n0\n")
        .expect_in_stderr("deadlock: a parent tasklock or script already holds");
}

/// `acquire --while` starts a helper process to hold the lock. If the helper outlived a cancelled
/// wait, it would later take a lock that nobody wants.
#[rstest]
fn a_signal_cancels_the_wait_and_leaves_no_helper_behind(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let _holder = start_until_ready(bash(&host, ACQUIRE_JOB_AND_SLEEP));
    let test_pid = std::process::id();

    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGKILL] {
        let waiter = host
            .tasklock(&format!("acquire job --while {test_pid} --wait forever"))
            .start_waiting();
        waiter.signal(signal);

        let waiter = waiter.wait();
        waiter.expect_signal(signal);
        wait_until!(waiter.survivors().is_empty());
    }
}

#[rstest]
fn killing_a_waiting_script_leaves_no_process_behind(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let _holder = start_until_ready(bash(&host, ACQUIRE_JOB_AND_SLEEP));
    let script = host
        .shell("tasklock acquire job --while $$ --wait forever; exit")
        .start_waiting();

    script.signal(Signal::SIGKILL);

    let script = script.wait();
    wait_until!(script.survivors().is_empty());
}

/// A CI runner starts the steps of a job in threads, which may exit before the steps do.
#[test]
#[ignore = "slow"]
fn acquire_keeps_waiting_after_the_thread_that_started_it_has_exited() {
    needs_tools!("python3");
    let host = Host::new(LockFiles);
    let _holder = start_until_ready(bash(&host, ACQUIRE_JOB_AND_SLEEP));
    let runner = "import os, subprocess, threading, time
def start() -> None:
    global step
    args = ['acquire', 'job', '--while', str(os.getpid()), '--wait', 'forever']
    step = subprocess.Popen(['tasklock', *args])
    time.sleep(1)
thread = threading.Thread(target=start)
thread.start()
thread.join()
time.sleep(0.5)
print('waiting' if step.poll() is None else 'exited')
step.terminate()
step.wait()";

    host.command("python3")
        .args(["-c", runner])
        .run()
        .expect_code(0)
        .expect_exact_stdout("waiting\n");
}

/// `--while PID` holds the lock as long as that process lives. It can't be combined with
/// `--token`, which holds the lock without a process.
#[test]
fn an_invalid_use_of_while_is_refused_in_one_line() {
    let host = Host::new(Redis);

    for (options, message) in [
        ("--while 999999999", "there is no such process"),
        ("--while 0", "expected a process ID"),
        ("--while=-1", "--while -1: expected a process ID"),
        ("--while", "--while needs a value"),
        ("--while x", "--while \"x\": not a whole number"),
        ("--while 1 --token 12345678", "cannot be used with --token"),
    ] {
        host.tasklock(&format!("acquire job {options}"))
            .run()
            .expect_error(64, message);
    }

    // After `exec`, `$$` is tasklock itself, so no script is left to hold the lock for.
    host.shell("exec tasklock acquire job --while $$")
        .run()
        .expect_code(64)
        .expect_in_stderr("remove exec");
    host.expect_free("job");
}

/// tasklock has to be able to stop the process.
#[test]
fn the_process_of_another_user_is_refused() {
    let host = Host::new(Redis);
    let mut acquire = host.tasklock("acquire job --while 1");
    if geteuid().is_root() {
        needs!(Root); // Root may signal every process, and so has to become another user.
        acquire = acquire.under("setpriv --reuid=65534 --regid=65530 --clear-groups".split(' '));
    } else if kill(Pid::from_raw(1), None).is_ok() {
        return leave_out("a PID 1 of another user");
    }

    acquire
        .run()
        .expect_error(64, "that process belongs to another user");
    host.expect_free("job");
}

#[rstest]
fn the_ttl_that_a_long_kill_after_asks_for_is_accepted(#[values("30s", "5m")] kill_after: &str) {
    let host = Host::new(Redis);
    let acquire = format!("tasklock acquire job --while $$ --kill-after {kill_after}");
    let refused = host.shell(&format!("{acquire}; exit $?")).run();
    refused.expect_error(64, "use a ttl of at least ");
    let ttl = refused.stderr.split_whitespace().last().unwrap();

    let script = host.shell(&format!(
        "{acquire} --ttl {ttl} && tasklock release job; exit $?"
    ));

    script.run().expect_code(0).expect_exact_stdout("");
    host.expect_free("job");
}

#[test]
fn a_configured_ttl_does_not_request_a_token() {
    let host = Host::new(Redis);

    let acquire = host.tasklock("acquire job").env("TASKLOCK_TTL", "5m").run();

    acquire.expect_error(64, "missing --while PID or --ttl DUR");
}

/// With `--ttl` instead of `--while`, there is no process that tasklock could stop at the time limit.
#[test]
fn max_runtime_is_refused_without_while() {
    let host = Host::new(Redis);

    let acquire = host.tasklock("acquire job --ttl 5m --max-runtime 1h").run();

    acquire.expect_error(64, "--max-runtime");
    host.expect_free("job");
}

/// Exit code 79 means that the caller doesn't hold the lock.
#[test]
fn a_release_without_acquire_says_how_to_acquire_the_lock() {
    let host = Host::new(Redis);

    let release = host.tasklock("release job").run();

    release.expect_error(79, "tasklock acquire job --while $$");
    host.expect_free("job");
}
