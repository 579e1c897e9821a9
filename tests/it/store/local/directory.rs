//! The lock directory: where it is, what else it may contain, and how it is cleaned up.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::PathBuf;

use super::{DefaultDirectories, as_user, chmod, expect_run_succeeds, set_age_in_days};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles};

#[test]
fn a_symbolic_link_is_refused_and_named() {
    for (file, target) in [("job.lock", "elsewhere"), ("job.tasklock", "missing")] {
        let host = Host::new(LockFiles);
        host.locks.write("elsewhere", "");
        symlink(target, host.locks.file(file)).unwrap();

        let run = host.tasklock("--name job echo ran").run();
        run.expect_code(78).expect_exact_stdout("");
        run.expect_in_stderr(&format!(
            "{} is a symbolic link: delete it",
            host.locks.file(file).display()
        ));
    }
}

#[test]
fn files_of_applications_are_neither_changed_nor_listed() {
    let host = Host::new(LockFiles);
    let content = "{\"name\":\"myapp\"}";
    for name in ["package.json", "data.json"] {
        host.locks.write(name, content);
    }

    expect_run_succeeds(&host, "package");

    assert_eq!(host.locks.read("package.json"), content);
    let list = host.tasklock("list").run();
    list.expect_code(0).expect_silent();
    list.expect_in_stdout("package").expect_not_printed("data");
}

#[test]
fn a_directory_that_does_not_exist_is_an_error() {
    let host = Host::with_url("local:/nonexistent/locks");

    let run = host.tasklock("--name job echo ran").run();

    run.expect_code(78).expect_exact_stdout("");
    run.expect_in_stderr(
        "cannot use the lock directory /nonexistent/locks: no such file or directory",
    );
}

#[test]
fn lock_files_get_the_sticky_bit_so_that_systemd_does_not_delete_them() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    // flock(1) creates the files without the bit.
    for file in ["old.lock", "old.tasklock"] {
        host.locks.write(file, "");
    }

    for name in ["old", "new"] {
        expect_run_succeeds(&host, name);

        for file in [format!("{name}.lock"), format!("{name}.tasklock")] {
            let mode = host.locks.file(&file).metadata().unwrap().mode();
            assert_eq!(
                mode & 0o1000,
                0o1000,
                "{file}: without the sticky bit, it is deleted"
            );
        }
    }
}

#[test]
fn locks_work_on_network_shares_and_without_links() {
    needs!(FileSystemTypes, LinuxHost);
    let host = Host::new(LockFiles);
    // This wrapper makes the file system behave like a network share.
    let share = host.work.compile("share");
    let on_share = |args| host.tasklock(args).under([&share]);

    let holder = Job::start(on_share("--name job"));
    let second = on_share("--name job true").run();
    second.expect_code(75).expect_in_stderr("is held by");

    let unlock = on_share("unlock job").run();
    unlock
        .expect_code(77)
        .expect_in_stderr("does not support symbolic links");

    let waiter = on_share("--name job --wait 1m true").start_waiting();
    holder.succeed();
    waiter.wait().expect_code(0);

    let history = on_share("history").run();
    assert_eq!(history.stdout.matches(" ok ").count(), 2, "{history}");
    on_share("doctor")
        .run()
        .expect_in_stdout("is on a network file system");
}

#[test]
fn the_man_page_names_the_default_directories() {
    let page = fs::read_to_string("man/tasklock.1").unwrap();

    assert!(page.contains("/run/lock/tasklock\\-UID"));
    assert!(page.contains("and \\fB/tmp\\fR."));
}

#[test]
fn the_default_directory_is_created_private_and_refused_once_it_is_not() {
    needs!(LinuxHost, Root);
    let unused_uid = 1_000_000_000 + std::process::id();
    let candidates = ["/run/lock", "/tmp"]
        .map(|parent| PathBuf::from(format!("{parent}/tasklock-{unused_uid}")));
    let _cleanup = DefaultDirectories(candidates.clone());
    let [in_run_lock, in_tmp] = &candidates;
    let is_world_writable =
        fs::metadata("/run/lock").is_ok_and(|parent| parent.mode() & 0o003 == 0o003);
    let (directory, other) = if is_world_writable {
        (in_run_lock, in_tmp)
    } else {
        (in_tmp, in_run_lock)
    };
    let host = Host::with_url("local:");
    let run = || {
        host.tasklock("--name job true")
            .under(as_user(unused_uid))
            .run()
    };

    run().expect_code(0).expect_silent();
    let created = directory.metadata().unwrap();
    assert_eq!(created.uid(), unused_uid);
    assert_eq!(created.mode() & 0o777, 0o700);
    assert!(!other.exists());

    chmod(directory, 0o777);
    run()
        .expect_code(78)
        .expect_in_stderr("others can write to it");

    // The test runs as root, so the new directory belongs to root.
    fs::remove_dir_all(directory).unwrap();
    fs::create_dir(directory).unwrap();
    run()
        .expect_code(78)
        .expect_in_stderr("belongs to another user");
}

#[test]
fn state_files_last_100_days_or_as_long_as_a_once_option_or_a_holder_needs_them() {
    let host = Host::new(LockFiles);
    for args in [
        "--name plain true",
        "--name once-per --once-per 1d true",
        "--name once-since --once-since 00:00 true",
        "--name once-key --once-key v1 true",
        "--name recent true",
    ] {
        host.tasklock(args).run().expect_code(0);
    }
    let job = Job::start(host.tasklock("--name held"));
    let aging = ["plain", "once-per", "once-since", "once-key", "held"];
    let state_file = |name| host.locks.file(&format!("{name}.tasklock"));

    for (days, deleted) in [
        (99, &[][..]),
        (101, &["plain"]),
        (401, &["plain", "once-per", "once-since"]),
    ] {
        for path in aging.map(state_file).iter().filter(|path| path.exists()) {
            set_age_in_days(path, days);
        }

        // A run cleans up if this marker is more than a day old.
        set_age_in_days(&host.locks.file(".tasklock-cleaned"), days);
        expect_run_succeeds(&host, &format!("cleaner-{days}"));

        for name in aging.into_iter().chain(["recent"]) {
            let is_kept = !deleted.contains(&name);
            assert_eq!(state_file(name).exists(), is_kept, "{name}, {days} days");
            assert!(host.locks.file(&format!("{name}.lock")).exists(), "{name}");
        }
    }
    job.succeed();
}

/// The saved output goes into a file that is named after the lock, so "." and ".." must not be
/// treated as paths.
#[test]
fn the_output_of_a_lock_that_is_named_like_a_directory_is_saved() {
    let host = Host::new(LockFiles);
    for name in [".", ".."] {
        let run = host.tasklock("--name").arg(name).arg("--record-output");
        run.sh("echo broken >&2; exit 3").run().expect_code(3);

        let logs = host.tasklock(&format!("logs {name}")).run();
        logs.expect_code(0).expect_in_stdout("broken");
    }
}

/// The check for late jobs keeps a marker in a state file, and reports a data loss if that marker is gone.
#[test]
fn the_cleanup_does_not_look_like_a_data_loss() {
    let host = Host::new(LockFiles);
    let messages_after_check = || {
        let check = host.tasklock("status --late --alert");
        check
            .env("TASKLOCK_NOTIFY", host.own_hook("cat >>messages"))
            .run();
        host.work.read("messages")
    };
    expect_run_succeeds(&host, "unused");
    host.tasklock("--name job --schedule 1h true")
        .run()
        .expect_code(0);
    messages_after_check();

    for file in host.locks.path().read_dir().unwrap() {
        set_age_in_days(&file.unwrap().path(), 101);
    }
    expect_run_succeeds(&host, "cleaner");

    assert!(!host.locks.file("unused.tasklock").exists());
    assert!(!messages_after_check().contains("has lost its data"));
    host.lose_data();
    assert!(messages_after_check().contains("has lost its data"));
}

/// A sweep deletes at most 100 files, and only a complete sweep is the last one of the day.
#[test]
fn the_next_run_continues_a_sweep_that_has_reached_its_limit() {
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "job");
    let state = host.locks.read("job.tasklock");
    let add_old_lock = |number| {
        let path = host.locks.write(&format!("old-{number}.tasklock"), &state);
        set_age_in_days(&path, 101);
        path
    };
    let paths = Vec::from_iter((0..150).map(add_old_lock));
    set_age_in_days(&host.locks.file(".tasklock-cleaned"), 2);

    for remaining in [50, 0] {
        expect_run_succeeds(&host, "job");
        assert_eq!(paths.iter().filter(|path| path.exists()).count(), remaining);
    }

    let for_tomorrow = add_old_lock(150);
    expect_run_succeeds(&host, "job");
    assert!(for_tomorrow.exists());
}
