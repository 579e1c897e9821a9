//! A systemd service with `User=` and the system call filter that `systemd-analyze security` asks for.

use std::collections::BTreeSet;
use std::os::unix::fs::chown;

use nix::sys::signal::Signal::SIGSYS;
use rstest::rstest;

use super::{DefaultDirectories, ROOT, chmod};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, Job, LockFiles};

/// The service's user and primary group.
const APP: u32 = 65520;
/// Another group of that user.
const JOBS: u32 = 65521;

/// The system calls in one of systemd's sets, which can include other sets.
fn calls_in(host: &Host, set: &str) -> BTreeSet<String> {
    let command = host.command("systemd-analyze");
    let listing = command.args(["syscall-filter", set]).run();
    listing.expect_code(0);

    let mut calls = BTreeSet::new();
    for entry in listing.stdout.lines().skip(1).map(str::trim) {
        if entry.starts_with('@') {
            calls.extend(calls_in(host, entry));
        } else if !entry.starts_with('#') {
            calls.insert(entry.to_owned());
        }
    }
    calls
}

/// For `Cmd::under`: `SystemCallFilter=@system-service` and `SystemCallFilter=~@privileged @resources`.
fn hardened_service(host: &Host) -> Vec<String> {
    let denied = &calls_in(host, "@privileged") | &calls_in(host, "@resources");
    let allowed = &calls_in(host, "@system-service") - &denied;

    // The preprocessor knows the calls' numbers, and leaves the names that only other architectures have.
    let macros = String::from_iter(allowed.iter().map(|call| format!("SYS_{call}\n")));
    let preprocessor = host.shell("cc -E -P -include sys/syscall.h -");
    let expanded = preprocessor.input(&macros).run();
    let lines = expanded.stdout.lines();
    let numbers = Vec::from_iter(lines.filter(|line| line.parse::<u32>().is_ok()));

    let user = format!("setpriv --reuid={APP} --regid={APP} --groups={JOBS}");
    let mut service = Vec::from_iter(user.split(' ').map(str::to_owned));
    service.extend([host.work.compile("allow"), numbers.join(",")]);

    let forbidden = host.shell("ulimit -c 0; exec chgrp 0 .").under(&service);
    forbidden.run().expect_signal(SIGSYS);
    service
}

fn expect_service_to_wait_record_and_alert(host: &Host, options: &[&str]) {
    chmod(host.work.path(), 0o777);
    let service = hardened_service(host);
    let tasklock = |args| host.tasklock(args).under(&service);

    let holder = Job::start(tasklock("--name job"));
    let waiter = tasklock("--name job --wait 10m --record-output")
        .args(options)
        .args(["--notify", "printenv TASKLOCK_OUTPUT > alert"])
        .sh("echo broken >&2; exit 7")
        .start_waiting();
    holder.succeed().expect_silent();

    waiter.wait().expect_code(7);
    assert!(host.work.read("alert").contains("broken"));
    tasklock("logs job").run().expect_in_stdout("broken");
}

#[rstest]
#[case::run_lock(ROOT, ROOT, 0o1777)]
#[case::tutorial(APP, ROOT, 0o700)]
#[case::group_directory(ROOT, JOBS, 0o2770)]
#[case::build_locks(APP, APP, 0o755)]
#[case::given_to_the_user_by_root(APP, ROOT, 0o755)]
#[ignore = "slow"]
fn a_hardened_service_works_in_the_lock_directories_of_the_manual(
    #[case] owner: u32,
    #[case] group: u32,
    #[case] mode: u32,
) {
    needs!(LinuxHost, Root);
    needs_tools!("systemd-analyze");
    let host = Host::new(LockFiles);
    chown(host.locks.path(), Some(owner), Some(group)).unwrap();
    chmod(host.locks.path(), mode);

    expect_service_to_wait_record_and_alert(&host, &["--sequence", "1"]);
}

#[test]
#[ignore = "slow"]
fn a_hardened_service_works_in_its_default_directory() {
    needs!(LinuxHost, Root);
    needs_tools!("systemd-analyze");
    let candidates = ["/run/lock", "/tmp"].map(|parent| format!("{parent}/tasklock-{APP}").into());
    let _cleanup = DefaultDirectories(candidates);

    expect_service_to_wait_record_and_alert(&Host::with_url("local:"), &[]);
}
