//! A command that becomes another user, as with sudo: tasklock cannot signal it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::cancellation::on_both;
use super::terminal::{bash, suspend_and_resume};
use super::{Bench, requests, wait_until_heard};
use crate::run::wait_for_refresh;
use crate::support::process::{alive, freeze, guard_of, parent, send, stopped};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::sentinel::{Fake, url_of};
use crate::support::wait_until;

pub(super) const AS_NOBODY: [&str; 4] = [
    "setpriv",
    "--reuid=65534",
    "--regid=65530",
    "--clear-groups",
];

/// A program with which any user becomes root.
pub(super) fn become_root(bench: &Bench) -> String {
    let setpriv = fs::read("/usr/bin/setpriv").expect("no setpriv: apt-get install util-linux");
    let up = bench.scratch.program("up", setpriv);
    let open = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    open(&up, 0o4755);
    open(bench.scratch.path(), 0o777);
    up.display().to_string()
}

#[test]
fn a_job_that_uses_up_its_processes_keeps_the_lock() {
    const TTL: Duration = Duration::from_secs(6);

    needs!(LinuxHost, Root); // The limit would count the processes of this user.
    let server = Server::start();
    let monitor = server.monitor();
    let sentinels = [(); 3].map(|()| Fake::naming(&server).address());

    for url in [server.url(), url_of(&sentinels)] {
        let bench = Bench::on(url);
        let ttl = format!("--ttl={}s", TTL.as_secs());
        let run = bench.tasklock().arg(ttl).under(AS_NOBODY);
        // The command's parent is the guard, and the guard's parent is tasklock.
        let script = "tasklock=$(awk '/^PPid/ { print $2 }' /proc/$PPID/status)
            prlimit --nproc=1 --pid $tasklock && echo limited; exec sleep 1000";
        let mut run = run.args(["--", "sh", "-c", script]).start();
        wait_until!(run.stdout() == "limited\n");

        // Failed refreshes reach the server too, so the job has to outlive a whole lease.
        let limited_at = Instant::now();
        let before = requests(&monitor);
        let has_renewed = || limited_at.elapsed() > TTL && requests(&monitor) > before + 2;
        wait_until!(has_renewed() || !run.is_running());
        assert!(run.is_running(), "{}", run.stderr());

        run.signal(Signal::SIGTERM);
        run.wait().expect_signal(Signal::SIGTERM).expect_silent();
    }
}

#[test]
fn a_run_that_can_start_no_process_says_so() {
    needs!(LinuxHost, Root); // The limit would count the processes of this user.
    let server = Server::start();
    let limited = AS_NOBODY.into_iter().chain(["prlimit", "--nproc=1"]);
    let run = Bench::on(server.url())
        .tasklock()
        .arg("true")
        .under(limited)
        .run();
    run.expect_code(71)
        .expect_in_stderr("tasklock: cannot start a process for true: ");
}

#[test]
fn what_cannot_be_killed_keeps_the_lock_and_is_reported() {
    needs!(LinuxHost, Root, SetuidPrograms);
    let server = Server::start();
    let bench = Bench::on(server.url());
    let run = bench.tasklock().args([
        "--ttl",
        "6s",
        "--max-runtime",
        "1s",
        "--kill-after",
        "100ms",
    ]);
    let up = become_root(&bench);
    let run = run
        .args(["--", &up, "--reuid=0", "--regid=0", "--clear-groups"])
        .under(AS_NOBODY);
    let run = run.args(["sh", "-c", "trap '' TERM; echo $$ > pid; read _ < gate"]);
    let mut run = run.start();
    let pid = bench.child();
    run.wait_for_stderr(&format!("pid {pid} survived SIGKILL"));
    wait_for_refresh(&server);
    let other = bench.tasklock().args(["--", "true"]).run();
    other.expect_code(75);
    assert!(alive(pid));
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    let finished = run.wait();
    finished.expect_code(124);
    bench.expect_free();
}

#[test]
fn a_signal_that_cannot_be_delivered_is_reported_at_once() {
    needs!(LinuxHost, Root, SetuidPrograms);
    on_both(|bench| {
        fs::set_permissions(bench.scratch.path(), Permissions::from_mode(0o777)).unwrap();
        let up = format!("{} --reuid=0 --regid=0 --clear-groups", become_root(bench));
        if let Some(locks) = bench.url.strip_prefix("local:") {
            fs::set_permissions(locks, Permissions::from_mode(0o777)).unwrap();
        }
        // As the command itself, and as what it leaves.
        for (start, signal) in [("exec", Signal::SIGKILL), ("true;", Signal::SIGTERM)] {
            let script = format!("{start} {up} sh -c 'echo $$ > pid; exec sleep 1000'; true");
            let run = bench.tasklock().args(["--kill-after", "20s"]).sh(&script);
            let mut run = run.under(AS_NOBODY).start();
            let pid = bench.child();
            run.signal(Signal::SIGTERM);
            run.wait_for_stderr(&format!("cannot send TERM to pid {pid} ("));
            bench
                .tasklock()
                .under(AS_NOBODY)
                .arg("true")
                .run()
                .expect_code(75);
            assert!(alive(pid) && run.is_running());
            send(pid, Signal::SIGKILL);
            let run = run.wait();
            run.expect_signal(signal);
            assert_eq!(run.stderr.lines().count(), 1, "{run}");
            fs::remove_file(bench.scratch.file("pid")).unwrap();
        }
    });
}

/// With `hidepid`, /proc does not show processes of other users.
#[test]
fn a_command_that_proc_hides_can_be_suspended_and_resumed() {
    needs!(Root, SetuidPrograms, Namespaces);
    let server = Server::start();
    let bench = Bench::on(server.url());
    let script = format!(
        "mount -t proc -o hidepid=2 proc /proc
        exec {} {} {} --reuid=0 --regid=0 --clear-groups sh -c 'echo $$ > pid; exec sleep 1000'",
        AS_NOBODY.join(" "),
        bench.words(),
        become_root(&bench)
    );
    bench.scratch.write("script", script);
    let mut terminal = bash(&bench);
    terminal.type_line("unshare -m sh script");
    let child = bench.child();
    let run = parent(child).unwrap();
    // tasklock hears only after `fg` that the command was suspended.
    freeze(run);
    terminal.wait_for_prompt();
    send(child, Signal::SIGTSTP);
    wait_until!(stopped(child));
    wait_until_heard(guard_of(child).unwrap());
    terminal.type_line("fg");
    terminal.wait_for("sh script");
    wait_until_heard(run);
    suspend_and_resume(&mut terminal, [run, child]);
    send(child, Signal::SIGKILL);
    terminal.wait_for_prompt();
}
