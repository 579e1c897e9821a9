//! A command opens no more files in the lock directory than it needs.

use std::ffi::OsString;

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

use super::{expect_free, url};
use crate::support::{Cmd, Scratch};

/// The files in this directory that a command opens, once for each time. If the command lists the
/// directory, the result also has an empty name.
fn opened_by(run: Cmd, locks: &Scratch) -> Vec<OsString> {
    let watch = Inotify::init(InitFlags::IN_NONBLOCK).unwrap();
    // The kernel reports a file once that is opened twice in a row, unless it is closed in between.
    let events = AddWatchFlags::IN_OPEN | AddWatchFlags::IN_CLOSE | AddWatchFlags::IN_ACCESS;
    watch.add_watch(locks.path(), events).unwrap();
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
fn a_list_of_more_locks_opens_as_many_files_for_each() {
    let cost = |count| {
        let locks = Scratch::new();
        expect_free(&locks, "job");
        let state = locks.read("job.tasklock");
        for number in 1..count {
            locks.write(&format!("job-{number}.lock"), "");
            let state = state.replace("\"job\"", &format!("\"job-{number}\""));
            locks.write(&format!("job-{number}.tasklock"), state);
        }
        let opened = opened_by(Cmd::tasklock().arg("list").url(&url(&locks)), &locks);
        assert!(opened.iter().any(|name| name.is_empty()));
        opened.iter().filter(|name| !name.is_empty()).count()
    };
    // The lock file and the state file of each.
    assert_eq!(cost(1500) - cost(100), 2 * 1400);
}

#[test]
fn a_run_with_a_new_name_looks_at_no_other_lock() {
    let locks = Scratch::new();
    // Once a day, a run looks for old files.
    expect_free(&locks, "other");
    let opened = opened_by(Cmd::lock("new", &url(&locks)).arg("true"), &locks);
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
    let locks = Scratch::new();
    for slot in 1..300 {
        locks.write(&format!("job.lock.{slot}"), "");
    }
    // Without a state file, the first run has to look at all of them.
    expect_free(&locks, "job");

    for slots in ["1", "300"] {
        let run = Cmd::lock("job", &url(&locks)).args(["--slots", slots, "true"]);
        let opened = opened_by(run, &locks);
        assert!(opened.len() < 10, "{opened:?}");
    }
}
