//! Limits on processes, open files and file sizes.
//!
//! A process limit counts all processes and threads of a user, so those tests need root to switch users.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal::SIGTERM;
use rstest::rstest;

use super::fixtures::{AS_NOBODY, calling_script, request_count};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::sentinel::{Fake, url_of};
use crate::support::{Host, LockFiles, Redis, Store, process, wait_until};

/// For `Cmd::under`: runs as a user who has no other processes, and may have two processes or threads.
fn limit_of_two_processes() -> Vec<String> {
    // The step is larger than any pid, so concurrent test processes get different users too.
    static NEXT_RANGE: AtomicU32 = AtomicU32::new(1_000_000_000);
    let uid = NEXT_RANGE.fetch_add(10_000_000, Ordering::Relaxed) + std::process::id();

    let wrapper = format!("setpriv --reuid={uid} --clear-groups prlimit --nproc=2");
    wrapper.split(' ').map(str::to_owned).collect()
}

/// The job lowers tasklock's process limit, which counts threads too, after the lock has been acquired.
#[rstest]
#[ignore = "slow"]
fn a_run_that_can_start_no_more_threads_keeps_renewing_its_lease(
    #[values(false, true)] uses_sentinel: bool,
) {
    needs!(LinuxHost, Root);
    let server = Server::start();
    let monitor = server.monitor();
    // Each fake Sentinel reports `server` as the master.
    let sentinels = [(); 3].map(|()| Fake::naming(&server));
    let url = if uses_sentinel {
        url_of(&sentinels.each_ref().map(Fake::address))
    } else {
        server.url()
    };
    let host = Host::with_url(&url);

    // The command's parent is the guard, and the guard's parent is tasklock.
    let script = "tasklock=$(awk '/^PPid/ { print $2 }' /proc/$PPID/status)
        prlimit --nproc=1 --pid $tasklock && echo limited; exec sleep 1000";
    let mut run = host
        .tasklock("--name job --ttl 6s")
        .sh(script)
        .under(AS_NOBODY)
        .start();
    run.wait_for_stdout("limited\n");

    // Failed renewals reach the server too, so the job has to outlive a whole lease.
    let lease_expiry = Instant::now() + Duration::from_secs(6);
    let before = request_count(&monitor);
    let has_renewed = || Instant::now() > lease_expiry && request_count(&monitor) > before + 2;
    wait_until!(has_renewed() || !run.is_running());
    assert!(run.is_running());

    run.signal(SIGTERM);
    run.wait().expect_signal(SIGTERM).expect_silent();
}

#[test]
fn a_run_that_can_start_no_process_exits_with_71() {
    needs!(LinuxHost, Root);
    let host = Host::new(Redis);
    let limited = AS_NOBODY.into_iter().chain(["prlimit", "--nproc=1"]);

    let finished = host.tasklock("--name job -- true").under(limited).run();

    finished
        .expect_code(71)
        .expect_in_stderr("tasklock: cannot start a process for true: ");
}

/// The limit counts threads too, and has room only for tasklock and the command.
#[test]
fn the_command_runs_without_helpers_if_the_process_limit_has_no_room_for_them() {
    needs!(LinuxHost, Root);
    let host = Host::new(Redis);
    let no_guard = "running the command without it";

    for (options, messages) in [
        ("", vec![no_guard]),
        ("--output-on-failure", vec![no_guard, "failed: exit 7"]),
        // This job may outlive its lock, so it needs no guard. tasklock makes room for the command by
        // giving up the thread that talks to Redis, which needs no warning.
        ("--on-lost continue", vec![]),
    ] {
        let finished = host
            .tasklock(&format!("--name job {options}"))
            .sh("exit 7")
            .under(limit_of_two_processes())
            .run();

        finished.expect_code(7);
        assert_eq!(finished.stderr.lines().count(), messages.len());
        for message in messages {
            finished.expect_in_stderr(message);
        }
    }
}

/// tasklock normally looks up the server's name in a separate thread, which counts towards the process
/// limit.
#[test]
fn a_host_name_is_looked_up_even_if_there_is_no_room_for_a_thread() {
    needs!(Root, Namespaces);
    let server = Server::start();
    let host = Host::with_url(&server.url().replace("127.0.0.1", "redis.test"));
    let hosts_file = host.work.write("hosts", "127.0.0.1 redis.test\n");
    let wrappers = process::with_file("/etc/hosts", &hosts_file)
        .into_iter()
        .chain(limit_of_two_processes());

    let finished = host
        .tasklock("--name job")
        .sh("exit 7")
        .under(wrappers)
        .run();

    // The only message says that there is no room for the guard either.
    finished.expect_code(7).expect_in_stderr("lock-guard");
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
}

#[rstest]
#[ignore = "slow"]
fn with_few_descriptors_the_command_runs_or_the_error_is_explained(
    #[values(LockFiles, Redis)] store: Store,
    #[values("", "--record-last-line")] options: &str,
) {
    needs!(LinuxHost);
    let host = Host::new(store);

    for limit in 6..26 {
        let finished = host
            .tasklock(&format!("--name job{limit} {options}"))
            .sh("exit 7")
            .under(["prlimit", &format!("--nofile={limit}")])
            .run();

        let message = finished.stderr.to_lowercase();
        let is_explained = finished.code.is_some() && message.contains("too many open files");
        assert!(
            finished.code == Some(7) || is_explained,
            "{limit}: {finished}"
        );
    }
}

#[test]
fn a_file_size_limit_of_zero_does_not_kill_tasklock() {
    let host = Host::new(Redis);

    // Both the report and standard error are files, so each write raises SIGXFSZ.
    let finished = host
        .tasklock("--name job -vv --report report")
        .sh("exit 3")
        .under(calling_script("ulimit -f 0; exec \"$@\""))
        .run();

    finished.expect_code(3);
}
