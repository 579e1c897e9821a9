//! What happens to a script under `acquire --while` if it is killed or stopped, or loses its lock.

use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{ACQUIRE_JOB_AND_SLEEP, bash, helper_pid, start_until_ready};
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, Redis, Store, process, wait_until};

/// `acquire --while $$` leaves a helper process that holds the lock for the script. If the script
/// is killed, the helper has to stop its children, which would otherwise go on without the lock.
#[rstest]
#[case::bash("bash", "sleep 1000")]
#[case::child_that_ignores_sigquit("sh", "bash -c 'sleep 1000; exit'")]
#[ignore = "slow"]
fn a_killed_script_loses_its_children_and_its_lock_without_waiting_for_kill_after(
    #[case] shell: &str,
    #[case] child: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    // Both limits outlast the test, so neither SIGKILL nor the lease's expiry can free the lock.
    let acquire = "tasklock acquire job --while $$ --kill-after 10m --ttl 1h";
    let script = format!("{acquire} || exit; echo ready; {child}; exit");
    let script = start_until_ready(host.command(shell).args(["-c", &script]));
    let helper = helper_pid(&script);
    let is_sleep = |pid| process::command_line(pid) == "sleep 1000";
    wait_until!(script.processes().into_iter().any(is_sleep));
    // The helper looks for the script's children ten times a second.
    sleep(Duration::from_millis(500));

    script.signal(Signal::SIGKILL);

    host.wait_until_free("job");
    process::wait_for_end(helper);
    assert!(script.wait().survivors().is_empty());
}

/// The script holds the lock `job` with `acquire --while $$`, and sleeps.
#[rstest]
#[case::stop("stop job", "asked this run to stop; stopping pid ")]
#[case::replace(
    "--name job --replace running --wait 1m true",
    "replaced by a newer run"
)]
fn a_stop_request_sends_sigterm_to_the_script(
    #[case] request: &str,
    #[case] message: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let script = start_until_ready(bash(&host, ACQUIRE_JOB_AND_SLEEP));

    host.tasklock(request).run().expect_code(0);

    script
        .wait()
        .expect_signal(Signal::SIGTERM)
        .wait_for_stderr(message);
}

/// `acquire --while $$` leaves a helper process that holds the lock. On `stop`, it sends SIGTERM to
/// the script and its children. "clean" has to be printed by the time the lock is free.
#[rstest]
#[case::without_traps("")]
#[case::release_on_exit("trap 'exit 143' TERM; trap 'tasklock release job --exit-code $?' EXIT")]
#[ignore = "slow"]
fn a_stopped_script_keeps_its_lock_until_its_background_jobs_have_cleaned_up(
    #[case] traps: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let script = format!(
        r#"{traps}
        tasklock acquire job --while $$ || exit
        sleep 1000 &
        bash -c 'trap "sleep 0.5; echo clean; exit" TERM; echo ready; sleep 1001 & wait' &
        wait"#
    );
    let script = start_until_ready(bash(&host, &script));
    // The helper looks for the script's children ten times a second.
    sleep(Duration::from_millis(300));

    host.tasklock("stop job").run().expect_code(0);
    host.wait_until_free("job");

    assert_eq!(script.stdout(), "ready\nclean\n");
    assert_eq!(script.wait().survivors(), Vec::<i32>::new());
}

#[rstest]
#[ignore = "slow"]
fn max_runtime_stops_the_script(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let script = "tasklock acquire job --while $$ --max-runtime 1s || exit; sleep 1000; exit";

    let script = bash(&host, script).run();

    script
        .expect_signal(Signal::SIGTERM)
        .wait_for_stderr("ran longer than --max-runtime 1s");
    host.wait_until_free("job");
    host.tasklock("status job")
        .run()
        .expect_in_stdout("last run: timed out");
}

/// `stop --force` takes the lock away. The script carries on, and both `check` and `release` tell
/// it with exit code 79 that the lock is lost.
#[rstest]
fn with_on_lost_continue_a_lost_lock_is_only_reported(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut gate = host.work.gate("gate");
    let script = "tasklock acquire job --while $$ --on-lost continue || exit
        echo ready; read _ < gate
        tasklock check job; echo $?
        tasklock release job; echo $?";
    let mut script = start_until_ready(bash(&host, script));

    host.tasklock("stop --force job").run().expect_code(0);
    script.wait_for_stderr("keeps running (--on-lost continue)");
    gate.open();

    script
        .wait()
        .expect_code(0)
        .expect_exact_stdout("ready\n79\n79\n");
}

/// The script stays a zombie, because its parent never reaps it, so older kernels show its status too.
#[rstest]
#[case::killed("kill -KILL $$", true)]
#[case::terminated("kill -TERM $$", true)]
#[case::ctrl_c("kill -INT $$", false)]
#[case::exit("exit 3", false)]
fn a_script_without_release_has_failed_only_if_it_was_killed(
    #[case] end: &str,
    #[case] has_failed: bool,
) {
    needs!(Subreaper);
    let host = Host::new(LockFiles);
    host.work.write(
        "script",
        format!("tasklock acquire job --while $$; echo ready; {end}"),
    );
    let parent = host
        .command("perl")
        .args(["-e", "fork ? sleep : exec 'sh', 'script'"]);
    let _parent = start_until_ready(parent);

    host.wait_until_free("job");

    let problems = host.tasklock("status -q job").run();
    assert_eq!(!problems.stdout.is_empty(), has_failed, "{problems}");
}
