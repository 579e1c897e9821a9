//! `acquire --while` holds its lock exactly as long as the process lives, even if that is hard to see.

use std::fs;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::start_until_ready;
use crate::support::process::{has_ended, pid_one};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Cmd, Host, LockFiles, Scratch, wait_until};

/// The kernel truncates this name after 15 bytes, in the middle of a character.
const TRUNCATED_NAME: &str = "резервная-копия.sh";

/// Several times as long as tasklock takes to notice that a process has exited.
const SEVERAL_CHECKS: Duration = Duration::from_millis(500);

/// /proc shows this process as a zombie, although its second thread is running.
const EXIT_MAIN_THREAD: &str = "exec python3 -c 'import ctypes, threading, time
threading.Thread(target=time.sleep, args=[600]).start()
print(\"ready\", flush=True)
ctypes.CDLL(None).pthread_exit(None)'";

/// Writes a bash script, and returns the command that runs it.
fn write_script(host: &Host, name: &str, text: &str) -> Cmd {
    let path = host.work.program(name, format!("#!/bin/bash\n{text}\n"));
    host.command(path.to_str().unwrap())
}

fn open_to_all(directory: &Scratch) {
    fs::set_permissions(directory.path(), Permissions::from_mode(0o777)).unwrap();
}

/// `acquire --while` watches the script through /proc. Both scripts could be mistaken for dead
/// there: one has a name that is cut off within a character, and the other is shown as a zombie.
#[rstest]
#[case::name_that_is_not_utf8_in_proc(TRUNCATED_NAME, "echo ready; while :; do sleep 0.1; done")]
#[case::main_thread_has_exited("threads.sh", EXIT_MAIN_THREAD)]
#[ignore = "slow"]
fn the_lock_is_held_until_the_process_has_really_exited(
    #[case] file_name: &str,
    #[case] work: &str,
) {
    needs_tools!("python3");
    let host = Host::new(LockFiles);
    let text = format!("tasklock acquire job --while $$ || exit\n{work}");
    let script = start_until_ready(write_script(&host, file_name, &text));

    sleep(SEVERAL_CHECKS);
    host.tasklock("--name job true").run().expect_code(75);

    script.signal(Signal::SIGKILL);
    host.wait_until_free("job");
}

/// Without a token, `check` and `release` look for the holder among their ancestors in /proc. The
/// kernel cuts the inner script's name off within a character, so its entry isn't valid UTF-8.
#[test]
fn a_script_whose_name_proc_truncates_can_release_the_lock_of_its_parent() {
    let host = Host::new(LockFiles);
    let inner = "tasklock check job && tasklock release job --exit-code 3; exit";
    write_script(&host, TRUNCATED_NAME, inner);
    let outer = format!("tasklock acquire job --while $$ && ./{TRUNCATED_NAME}; exit");

    write_script(&host, "outer.sh", &outer)
        .run()
        .expect_code(0)
        .expect_silent();

    host.tasklock("status job")
        .run()
        .expect_in_stdout("last run: exit 3");
}

/// With `hidepid`, /proc hides a process that isn't dumpable, such as ssh-agent, from its own user.
#[test]
#[ignore = "slow"]
fn a_process_that_proc_hides_keeps_its_lock() {
    needs!(Root, Namespaces);
    needs_tools!("python3");
    let host = Host::new(LockFiles);
    open_to_all(&host.locks);
    open_to_all(&host.work);
    // Operation 4 of prctl(2) is PR_SET_DUMPABLE.
    let job = r#"tasklock acquire job --while $$ || exit
        exec python3 -uc 'import ctypes, time
assert ctypes.CDLL(None).prctl(4, 0, 0, 0, 0) == 0; print("ready"); time.sleep(600)'"#;
    write_script(&host, "job.sh", job);
    let init = "mount -t proc -o hidepid=2 proc /proc &&
        setpriv --reuid=65534 --regid=65530 --clear-groups ./job.sh; exit";

    let _container = start_until_ready(host.shell(init).under(pid_one()));
    sleep(SEVERAL_CHECKS);

    host.tasklock("--name job true").run().expect_code(75);
}

/// `acquire --while PID` leaves a helper process that releases the lock when PID exits. Threads
/// count towards the process limit, so here the helper has to manage without them.
#[test]
#[ignore = "slow"]
fn the_lock_is_released_even_if_no_thread_can_be_started() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    open_to_all(&host.locks);
    // The limit counts all processes of a user, so this test needs a user of its own.
    let uid = 1_100_000_000 + std::process::id();
    let as_user = format!("setpriv --reuid={uid} --clear-groups");
    let watched = start_until_ready(
        host.shell("echo ready; exec sleep 600")
            .under(as_user.split(' ')),
    );

    // The watched process, `acquire` and its helper process fill the limit. `acquire` keeps
    // counting after its exit, because this test doesn't reap it.
    let limited = format!("{as_user} prlimit --nproc=3");
    let acquire = host
        .tasklock("acquire job --while")
        .arg(watched.pid().to_string())
        .under(limited.split(' '))
        .start();
    wait_until!(has_ended(acquire.pid()));
    sleep(SEVERAL_CHECKS);
    host.expect_held("job");

    watched.signal(Signal::SIGKILL);
    host.wait_until_free("job");
}
