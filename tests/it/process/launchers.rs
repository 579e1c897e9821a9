//! An ordinary user's job is stopped through the real sudo, doas, make, timeout and chronic.

use std::fs;
use std::os::unix::fs::symlink;

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};
use rstest::rstest;

use super::fixtures::{
    AS_NOBODY, calling_script, install_fake_sudo, logged_signals, open_to_all_users,
    tasklock_supervising, wait_for_logged_signals,
};
use crate::support::process::{self, alive, guard_of, parent, send};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Cmd, Host, LockFiles, Redis, wait_until};

/// Logs its signals, and takes a moment to clean up after SIGTERM, during which it would log a second
/// one. If the file `stubborn` exists, only SIGKILL stops it.
const JOB: &str = r#"#!/usr/bin/perl
    sub append { open my $file, '>>', $_[0] or die; print $file "$_[1]\n" }
    sub pause { select undef, undef, undef, 0.05 }
    $SIG{HUP} = sub { append 'signals', 'HUP' };
    $SIG{TERM} = sub { append 'signals', 'TERM'; $is_done = !-e 'stubborn' };
    append 'pid', $$;
    pause until $is_done;
    pause for 1..8;
    print STDERR "cleaning up\n";
    append 'cleaned', 'yes';"#;

/// The harness needs its environment variables to find the processes that a failed test leaves behind.
const SUDOERS: &str = "
Defaults use_pty, !env_reset, !syslog, !pam_session
ALL ALL=(ALL) NOPASSWD: ALL
";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    Sigterm,
    MaxRuntime,
    Stop,
    LostLease,
    Kill9,
}
use Ending::{Kill9, LostLease, MaxRuntime, Sigterm, Stop};

impl Ending {
    fn options(self) -> &'static str {
        match self {
            MaxRuntime => "--max-runtime 4s",
            LostLease => "--ttl 12s",
            Sigterm | Stop | Kill9 => "",
        }
    }

    fn bring_about(self, host: &Host, tasklock: i32) {
        match self {
            Sigterm => send(tasklock, SIGTERM),
            MaxRuntime => {}
            Stop => {
                host.ask_to_stop("job");
            }
            LostLease => {
                host.redis().command(&["SET", "task_lock:job", "thief"]);
            }
            Kill9 => send(tasklock, SIGKILL),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Cron,
    /// Only here does `use_pty` make sudo start a second sudo.
    Terminal,
}

fn host_with_job() -> Host {
    let host = Host::new(Redis);
    host.work.program("job", JOB);
    host.work
        .write("script", "trap 'exit 143' TERM; \"$@\"; touch next-line");
    host.work.write("Makefile", "all:\n\tsh script ./job\n");
    open_to_all_users(&host);
    host
}

fn as_sudoer(host: &Host, command: Cmd) -> Cmd {
    command.under(sudoer_prefix(host))
}

/// For [`Cmd::under`]: runs a command as a user who may use sudo and doas. The rules that allow this lie
/// over /etc in a private mount namespace, so the machine's own files stay as they are.
pub(super) fn sudoer_prefix(host: &Host) -> Vec<String> {
    let script = r#"set -e; umask 022
        mount -t tmpfs -o mode=755 tmpfs etc
        echo "$SUDOERS" >etc/sudoers
        echo 'permit nopass nolog keepenv 65534' >etc/doas.conf
        echo "127.0.0.1 localhost $(hostname)" >etc/hosts
        mount -t overlay -o lowerdir=etc:/etc overlay /etc
        exec "$@""#;
    fs::create_dir(host.work.file("etc")).unwrap();

    let mut prefix = vec!["env".to_owned(), format!("SUDOERS={SUDOERS}")];
    prefix.extend(["unshare", "--mount"].map(str::to_owned));
    prefix.extend(calling_script(script));
    prefix.extend(AS_NOBODY.map(str::to_owned));
    prefix
}

/// Runs tasklock with `args` until `ending`. Expects that the job is gone by the time the lock is free,
/// and that tasklock raises no alarm about the job's processes.
fn run_until(host: &Host, args: &str, place: Place, ending: Ending) {
    // The shell outlives tasklock, because the job would get SIGHUP if the terminal's leader exited.
    let options = ending.options();
    let script = format!("tasklock --name job {options} {args} 2>log; echo $? >code; sleep 1000");
    let shell = as_sudoer(host, host.shell(&script));
    let _running = match place {
        Place::Cron => (Some(shell.start()), None),
        Place::Terminal => (None, Some(shell.on_terminal())),
    };
    let job = host.work.wait_for_pid("pid");
    if place == Place::Terminal {
        let outer = parent(job).and_then(parent).unwrap();
        assert_eq!(process::name(outer).unwrap(), "sudo");
    }

    // doas installs its handler for SIGTERM after it has started the job, and then goes to sleep. An
    // earlier SIGTERM would kill doas, and leave the job running.
    wait_until!(parent(job).is_some_and(process::is_asleep));
    ending.bring_about(host, tasklock_supervising(job));

    if ending != LostLease {
        host.wait_until_free("job");
        assert!(!alive(job), "the job has outlived its lock");
    }
    let code = host.work.wait_for_line("code");
    let log = host.work.read("log");
    assert!(!alive(job), "{log}");
    assert!(!log.contains("another user"), "{log}");
    assert!(!host.work.file("next-line").exists());
    match ending {
        MaxRuntime => assert_eq!(code.trim(), "124"),
        Stop | LostLease => assert_eq!(code.trim(), "79"),
        Sigterm | Kill9 => {}
    }
}

fn count_of(host: &Host, signal: &str) -> usize {
    host.work.read("signals").matches(signal).count()
}

#[rstest]
#[case::sudo("sudo ./job", Place::Cron)]
#[case::sudo_to_another_user("sudo -u daemon ./job", Place::Cron)]
#[case::sudo_in_a_script("sh script sudo ./job", Place::Cron)]
#[case::sudo_with_use_pty("sudo ./job", Place::Terminal)]
#[case::doas("doas ./job", Place::Cron)]
#[case::make("make", Place::Cron)]
#[case::timeout("timeout 1000 ./job", Place::Cron)]
#[case::chronic("chronic ./job", Place::Cron)]
#[ignore = "slow"]
fn every_ending_stops_the_job_with_one_sigterm(
    #[case] command: &str,
    #[case] place: Place,
    #[values(Sigterm, MaxRuntime, Stop, LostLease, Kill9)] ending: Ending,
) {
    needs!(LinuxHost, Root, SetuidPrograms);
    needs_tools!("sudo", "doas", "make", "chronic");
    let host = host_with_job();

    run_until(&host, &format!("-- {command}"), place, ending);

    if ending == Kill9 {
        assert!(count_of(&host, "TERM") <= 1);
    } else {
        assert_eq!(logged_signals(&host), ["TERM"]);
        assert!(host.work.file("cleaned").exists());
    }
}

/// The job gets one `sign` for each request to kill it: SIGHUP from sudo, and SIGTERM from doas.
#[rstest]
#[case::sudo("-- sudo ./job", Place::Cron, "HUP")]
#[case::without_warning("--signal KILL -- sh script sudo ./job", Place::Cron, "HUP")]
#[case::sudo_with_use_pty("-- sudo ./job", Place::Terminal, "HUP")]
#[case::doas("-- doas ./job", Place::Cron, "TERM")]
#[ignore = "slow"]
fn the_launcher_is_told_once_to_kill_a_job_that_survives_sigterm(
    #[case] args: &str,
    #[case] place: Place,
    #[case] sign: &str,
    #[values(Stop, LostLease, Kill9)] ending: Ending,
) {
    needs!(LinuxHost, Root, SetuidPrograms);
    needs_tools!("sudo", "doas");
    let host = host_with_job();
    host.work.write("stubborn", "");

    run_until(&host, &format!("--kill-after 500ms {args}"), place, ending);

    assert_eq!(count_of(&host, sign), 1);
}

/// Killing the script orphans the launcher, which must not get the SIGTERM that other orphans get.
#[rstest]
#[case::sudo("sudo", 0)]
#[case::doas("doas", 1)]
#[ignore = "slow"]
fn a_launcher_that_is_killing_the_job_gets_no_further_sigterm(
    #[case] launcher: &str,
    #[case] sigterms: usize,
) {
    needs!(LinuxHost, Root, SetuidPrograms);
    needs_tools!("sudo", "doas");
    let host = host_with_job();
    host.work.write("stubborn", "");

    let args = format!("-vv --signal KILL -- sh script {launcher} ./job");
    run_until(&host, &args, Place::Cron, Stop);

    let log = host.work.read("log");
    assert_eq!(log.matches("sent TERM").count(), sigterms, "{log}");
}

/// doas exits without waiting for the job that it has killed, and a large job takes a while to die.
#[rstest]
#[case::sigterm("", Sigterm)]
#[case::stop("", Stop)]
#[case::without_warning("--signal KILL", Stop)]
#[ignore = "slow"]
fn a_job_that_doas_has_killed_raises_no_alarm_while_it_dies(
    #[case] options: &str,
    #[case] ending: Ending,
) {
    needs!(LinuxHost, Root, SetuidPrograms);
    needs_tools!("doas");
    let host = host_with_job();
    host.work.write("stubborn", "");
    let large_job = "#!/usr/bin/perl\nvec($ballast, 200e6, 8) = 1; do './job'";
    host.work.program("large-job", large_job);

    let args = format!("{options} -- doas ./large-job");
    run_until(&host, &args, Place::Cron, ending);

    assert_eq!(logged_signals(&host), ["TERM"]);
}

#[test]
#[ignore = "slow"]
fn a_step_that_doas_leaves_running_is_reported_and_keeps_the_lock() {
    needs!(LinuxHost, Root, SetuidPrograms);
    needs_tools!("doas");
    let host = host_with_job();
    let shell = host.shell("exec tasklock --name job -- doas sh script ./job 2>log");
    let run = as_sudoer(&host, shell).start();
    let step = host.work.wait_for_pid("pid");

    // doas installs its handler after it has started the script. An earlier SIGTERM would only kill doas.
    let doas = parent(step).and_then(parent).unwrap();
    wait_until!(process::catches(doas, SIGTERM));
    run.signal(SIGTERM);

    let alarm = format!("cannot send TERM to pid {step} (job) of another user");
    wait_until!(host.work.read("log").contains(&alarm));
    host.expect_held("job");
    send(step, SIGKILL);
    host.wait_until_free("job");
}

#[rstest]
#[case::on_lost_continue("tasklock --name job $LIMITS --on-lost continue -- sudo ./job")]
#[case::acquire_while("tasklock acquire --name job $LIMITS --while $$; sudo ./job; true")]
#[ignore = "slow"]
fn sudo_kills_the_job_of_a_run_without_a_guard(#[case] script: &str) {
    needs!(LinuxHost, Root, SetuidPrograms);
    needs_tools!("sudo");
    let host = host_with_job();
    host.work.write("stubborn", "");
    let shell = host
        .shell(script)
        .env("LIMITS", "--max-runtime 4s --kill-after 500ms");
    let _run = as_sudoer(&host, shell).start();
    let job = host.work.wait_for_pid("pid");

    host.wait_until_free("job");

    assert!(!alive(job));
    assert_eq!(count_of(&host, "HUP"), 1);
}

#[test]
#[ignore = "slow"]
fn sudo_kills_the_job_of_a_nested_run_after_kill_9() {
    needs!(LinuxHost, Root, SetuidPrograms);
    needs_tools!("sudo");
    let host = host_with_job();
    host.work.write("stubborn", "");
    let outer = host.tasklock("--name job -- tasklock --name inner -- sudo ./job");
    let run = as_sudoer(&host, outer).start();
    let job = host.work.wait_for_pid("pid");

    run.signal(SIGKILL);

    host.wait_until_free("job");
    assert!(!alive(job));
    host.expect_free("inner");
}

/// Older versions of sudo ignore a sender in their own process group, which tasklock can share. This
/// test has a wrapper of its own, because sudo does not show who has signalled it.
#[test]
fn a_wrapper_whose_child_cannot_be_signalled_gets_its_signal_from_the_guard() {
    needs!(LinuxHost, Root, SetuidPrograms);
    let host = Host::new(LockFiles);
    let become_root = install_fake_sudo(&host);
    let wrapper = r#"#!/usr/bin/perl
        use POSIX;
        my $log_sender = sub { open my $file, '>', 'signals'; print $file "$_[1]{pid}\n" };
        sigaction SIGTERM, POSIX::SigAction->new($log_sender, POSIX::SigSet->new, SA_SIGINFO);
        exec @ARGV unless fork;
        sleep while 1;"#;
    host.work.program("timeout", wrapper);
    let run = host
        .tasklock(&format!(
            "--name job --foreground -- ./timeout {become_root}"
        ))
        .sh("echo $$ > pid; exec sleep 1000")
        .under(AS_NOBODY)
        .start();
    let job = host.work.wait_for_pid("pid");

    run.signal(SIGTERM);

    wait_for_logged_signals(&host, 1);
    let guard = parent(job).and_then(guard_of).unwrap();
    assert_eq!(logged_signals(&host), [guard.to_string()]);
}

/// With coreutils-single, `timeout` is a `#!` line with an option. Its own process group would make any
/// other program look like a background job, which gets no signal.
#[test]
fn a_wrapper_that_is_a_script_is_known_by_its_name() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    symlink("/usr/bin/perl", host.work.file("coreutils")).unwrap();
    host.work.program(
        "timeout",
        "#!./coreutils -w\nsetpgrp; exec @ARGV unless fork; wait",
    );
    let script = "trap 'exit 7' TERM; ./timeout sh -c 'echo $$ > pid; exec sleep 1000'; exit 1";
    let run = host.tasklock("--name job").sh(script).start();
    let step = host.work.wait_for_pid("pid");

    run.signal(SIGTERM);

    wait_until!(!alive(step));
    run.wait().expect_code(7);
}
