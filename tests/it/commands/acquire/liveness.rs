//! `acquire --while` keeps its lock exactly as long as the process lives, even if that process is
//! hard to observe.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::{TASKLOCK, ask};
use crate::support::process::{has_ended, pid_one};
use crate::support::rights::needs;
use crate::support::site::Site;
use crate::support::{Cmd, Scratch, wait_until};

/// The kernel truncates this name after 15 bytes, in the middle of a character.
const CYRILLIC: &str = "резервная-копия.sh";

/// Several times as long as tasklock takes to notice that a process has exited.
const SEVERAL_CHECKS: Duration = Duration::from_millis(500);

fn script(site: &Site, name: &str, text: &str) -> Cmd {
    let text = format!("#!/bin/bash\n{}\n", text.replace("tasklock", TASKLOCK));
    let path = site.work.program(name, text);
    let run = Cmd::new(path.to_str().unwrap());
    run.env("TASKLOCK_URL", site.url())
}

fn is_free(url: &str) -> bool {
    ask("status job", url).run().code == Some(0)
}

fn open_to_all(directory: &Scratch) {
    fs::set_permissions(directory.path(), Permissions::from_mode(0o777)).unwrap();
}

#[test]
fn the_lock_is_held_until_the_process_has_really_exited() {
    let without_main_thread = "exec python3 -c 'import ctypes, threading, time
threading.Thread(target=time.sleep, args=[600]).start()
print(\"ready\", flush=True)
ctypes.CDLL(None).pthread_exit(None)'";

    for (name, rest) in [
        (CYRILLIC, "echo ready; while :; do sleep 0.1; done"),
        ("threads.sh", without_main_thread),
    ] {
        let site = Site::new();
        let text = format!("tasklock acquire job --while $$ || exit\n{rest}");
        let run = script(&site, name, &text).start();
        wait_until!(run.stdout() == "ready\n");

        sleep(SEVERAL_CHECKS);
        site.job().arg("true").run().expect_code(75);

        run.signal(Signal::SIGKILL);
        wait_until!(is_free(&site.url()));
    }
}

#[test]
fn a_truncated_name_does_not_hide_the_script_s_ancestors() {
    let site = Site::new();
    let inner = "tasklock check job && tasklock release job --exit-code 3; exit";
    script(&site, CYRILLIC, inner);
    let outer = format!("tasklock acquire job --while $$ && ./{CYRILLIC}; exit");
    let run = script(&site, "outer.sh", &outer).directory(site.work.path());
    run.run().expect_code(0).expect_silent();

    let status = ask("status job", &site.url()).run();
    status.expect_in_stdout("last run: exit 3");
}

/// With `hidepid`, /proc hides a process that isn't dumpable, such as ssh-agent, from its own user.
#[test]
fn a_process_that_proc_hides_keeps_its_lock() {
    needs!(Root, Namespaces);
    let site = Site::new();
    open_to_all(&site.locks);
    open_to_all(&site.work);
    let text = "tasklock acquire job --while $$ || exit
        exec /usr/bin/perl -e 'require \"syscall.ph\"; syscall(&SYS_prctl, 4, 0) == 0 or die;
            $| = 1; print \"ready\\n\"; sleep 600'";
    let hidden = "mount -t proc -o hidepid=2 proc /proc &&
        setpriv --reuid=65534 --regid=65530 --clear-groups \"$0\"; exit";
    let under = [pid_one(), ["sh", "-c", hidden].map(str::to_owned).into()];
    let run = script(&site, "job.sh", text).under(under.concat()).start();
    wait_until!(run.stdout() == "ready\n");

    sleep(SEVERAL_CHECKS);
    site.job().arg("true").run().expect_code(75);
}

#[test]
fn the_lock_is_released_even_if_no_thread_can_be_started() {
    needs!(LinuxHost, Root); // The limit would count the processes of this user.
    let site = Site::new();
    open_to_all(&site.locks);
    // No other test has processes of this user.
    let uid = 1_100_000_000 + std::process::id();
    let user = format!("setpriv --reuid={uid} --clear-groups");
    let watched = Cmd::new("sh").args(["-c", "echo ready; exec sleep 600"]);
    let watched = watched.under(user.split(' ')).start();
    wait_until!(watched.stdout() == "ready\n");

    // The watched process, `acquire` and its background process fill the limit. `acquire` keeps
    // counting after its exit, because this test doesn't reap it.
    let limited = format!("{user} prlimit --nproc=3");
    let acquire = Cmd::tasklock()
        .args(["acquire", "job", "--while", &watched.pid().to_string()])
        .url(&site.url())
        .under(limited.split(' '))
        .start();
    wait_until!(has_ended(acquire.pid()));
    sleep(SEVERAL_CHECKS);
    assert!(!is_free(&site.url()), "{}", acquire.stderr());

    watched.signal(Signal::SIGKILL);
    wait_until!(is_free(&site.url()));
}
