//! A command opens no more files in the lock directory than it needs.

use std::ffi::OsString;

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

use super::expect_run_succeeds;
use crate::support::{Cmd, Host, LockFiles};

/// The files in this directory that a command opens, once for each time. If the command lists the
/// directory, the result also has an empty name.
fn files_opened_by(run: Cmd, host: &Host) -> Vec<OsString> {
    let watch = Inotify::init(InitFlags::IN_NONBLOCK).unwrap();
    // The kernel reports a file once that is opened twice in a row, unless it is closed in between.
    let events = AddWatchFlags::IN_OPEN | AddWatchFlags::IN_CLOSE | AddWatchFlags::IN_ACCESS;
    watch.add_watch(host.locks.path(), events).unwrap();

    run.run().expect_code(0).expect_silent();

    let mut opened = Vec::new();
    while let Ok(events) = watch.read_events() {
        // A holder opens the directory in order to lock a byte of it, but it doesn't read it.
        let events = events.into_iter().filter(|event| match event.name {
            Some(_) => event.mask.contains(AddWatchFlags::IN_OPEN),
            None => event.mask.contains(AddWatchFlags::IN_ACCESS),
        });
        opened.extend(events.map(|event| event.name.unwrap_or_default()));
    }
    opened
}

#[test]
#[ignore = "slow"]
fn list_opens_two_files_per_lock() {
    let files_opened_for = |count| {
        let host = Host::new(LockFiles);
        expect_run_succeeds(&host, "job");
        let state = host.locks.read("job.tasklock");
        for number in 1..count {
            host.locks.write(&format!("job-{number}.lock"), "");
            let state = state.replace("\"job\"", &format!("\"job-{number}\""));
            host.locks.write(&format!("job-{number}.tasklock"), state);
        }

        let opened = files_opened_by(host.tasklock("list"), &host);
        let has_listed_directory = opened.iter().any(|name| name.is_empty());
        assert!(has_listed_directory);
        opened.iter().filter(|name| !name.is_empty()).count()
    };

    // Each further lock costs its lock file and its state file.
    assert_eq!(files_opened_for(1500) - files_opened_for(100), 2 * 1400);
}

#[test]
fn a_run_with_a_new_name_looks_at_no_other_lock() {
    let host = Host::new(LockFiles);

    // This run does the daily cleanup, which looks at all files.
    expect_run_succeeds(&host, "other");

    let opened = files_opened_by(host.tasklock("--name new true"), &host);

    let is_own = |name: &OsString| {
        ["new.", ".tasklock-"]
            .iter()
            .any(|start| name.to_string_lossy().starts_with(start))
    };
    let (own, others): (Vec<_>, Vec<_>) = opened.into_iter().partition(is_own);
    assert!(!own.is_empty() && others.is_empty(), "{others:?}");
}

#[test]
fn a_run_opens_no_lock_files_of_slots_that_are_free() {
    let host = Host::new(LockFiles);
    for slot in 1..300 {
        host.locks.write(&format!("job.lock.{slot}"), "");
    }
    // Without a state file, the first run has to look at all of them.
    expect_run_succeeds(&host, "job");

    for slots in ["1", "300"] {
        let run = host.tasklock("--name job").args(["--slots", slots, "true"]);
        let opened = files_opened_by(run, &host);
        assert!(opened.len() < 10, "{opened:?}");
    }
}
