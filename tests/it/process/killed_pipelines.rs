//! After `kill -9` of tasklock, no reader in the job sees the end of its input, so `dump | load` doesn't commit
//! half of a dump. strace(1) delays each signal, which gives a reader that is still running the time to commit.
//!
//! Without a subreaper, the guard probes every process on the host with kill(2), which that delay makes too slow.

use nix::sys::signal::Signal::SIGKILL;
use rstest::rstest;

use super::fixtures::{AS_NOBODY, open_to_all_users};
use super::launchers::sudoer_prefix;
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles, Redis, Running, Store, process, wait_until};

/// Starts a job in which `script` uses the programs `dump` and `load`, with `prefix` in front of tasklock. Returns
/// the run and the pid of its tasklock.
fn start_with_slow_signals(host: &Host, prefix: &[String], script: &str) -> (Running, i32) {
    host.work.write("dump", "echo $$ >writer; exec sleep 1000");
    host.work
        .write("load", "echo $$ >reader; read _; : >committed");
    let strace = "strace -f -o trace -e trace=kill -e inject=kill:delay_enter=300ms";

    let run = host
        .tasklock("--name job --ttl 10m bash -c")
        .arg(format!("echo $$ >shell; {script}"))
        .under(strace.split(' ').chain(prefix.iter().map(String::as_str)))
        .start();

    host.work.wait_for_pid("writer");
    let tasklock = process::parent(host.work.wait_for_pid("shell")).unwrap();
    (run, tasklock)
}

#[track_caller]
fn expect_no_commit(host: &Host) {
    host.wait_until_free("job");
    assert!(
        !host.work.file("committed").exists(),
        "{}",
        host.work.read("trace")
    );
}

#[rstest]
#[case::pipeline(LockFiles, "sh dump | sh load")]
#[case::pipeline_on_redis(Redis, "sh dump | sh load")]
#[case::reader_as_the_writers_parent(LockFiles, "exec sh load < <(sh dump)")]
#[case::reader_in_another_session(LockFiles, "sh dump | setsid sh load")]
#[case::nested_run(LockFiles, "tasklock --name inner -c 'sh dump | sh load'; :")]
#[ignore = "slow"]
fn a_reader_is_stopped_before_its_writer_is_killed(#[case] store: Store, #[case] script: &str) {
    needs!(Subreaper);
    needs_tools!("strace");
    let host = Host::new(store);
    let (_run, tasklock) = start_with_slow_signals(&host, &[], script);
    let [writer, reader] = ["writer", "reader"].map(|name| host.work.wait_for_pid(name));

    process::send(tasklock, SIGKILL);

    expect_no_commit(&host);
    assert!(!process::alive(writer) && !process::alive(reader));
    let trace = host.work.read("trace");
    let (before_kill, _) = trace
        .split_once(&format!("kill({writer}, SIGKILL"))
        .unwrap();
    assert!(
        before_kill.contains(&format!("kill({reader}, SIGSTOP")),
        "{trace}"
    );
}

/// The guard has already listed the shell's children when the shell starts the reader.
#[test]
#[ignore = "slow"]
fn a_reader_that_starts_just_before_its_parent_is_stopped_commits_nothing() {
    needs!(Subreaper);
    needs_tools!("strace");
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let script = "exec 3< <(sh dump); read _ <gate; sh load <&3; :";
    let (_run, tasklock) = start_with_slow_signals(&host, &[], script);
    let signal_to_shell = format!("kill({}, SIG", host.work.wait_for_pid("shell"));

    process::send(tasklock, SIGKILL);
    wait_until!(host.work.read("trace").contains(&signal_to_shell));
    gate.open();

    expect_no_commit(&host);
}

/// The writer belongs to tasklock's user again. If it were stopped, runuser(1) or a second sudo would stop too, and at a
/// terminal the outer sudo would then stop the script that has called tasklock.
#[test]
#[ignore = "slow"]
fn a_writer_under_sudo_is_killed_after_the_reader_is_stopped_but_is_never_stopped_itself() {
    needs!(Subreaper, Root, SetuidPrograms);
    needs_tools!("strace", "sudo");
    let host = Host::new(Redis);
    let as_nobody = AS_NOBODY.join(" ");
    let script = format!("sudo sh -c '{as_nobody} sh dump; :' | sh load");
    open_to_all_users(&host);
    let (_run, tasklock) = start_with_slow_signals(&host, &sudoer_prefix(&host), &script);
    let [writer, _reader] = ["writer", "reader"].map(|name| host.work.wait_for_pid(name));

    process::send(tasklock, SIGKILL);

    expect_no_commit(&host);
    assert!(!process::alive(writer));
    let trace = host.work.read("trace");
    assert!(
        !trace.contains(&format!("kill({writer}, SIGSTOP")),
        "{trace}"
    );
}
