//! The directory of lock files: the default, and the path in a `local:` URL.

use std::fs;

use rstest::rstest;

use super::ConfigFiles;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, TASKLOCK, tools};

/// systemd 258 creates /run/lock for root only, or not at all. A service with `PrivateTmp=yes` and
/// a cron job see the same /run, but not the same /tmp. So the default lock directory is never in
/// /tmp, and the service's run is skipped (75).
#[rstest]
#[case::root_without_run_lock(0, "", "/run")]
#[case::root(0, "mkdir -m 755 /run/lock", "/run/lock")]
#[case::user_without_run_lock(33, "", "/dev/shm")]
#[case::user_who_cannot_write_there(33, "mkdir -m 755 /run/lock", "/dev/shm")]
#[case::user(33, "mkdir -m 1777 /run/lock", "/run/lock")]
fn a_service_with_its_own_tmp_shares_the_locks_of_its_user(
    #[case] uid: u32,
    #[case] create_run_lock: &str,
    #[case] expected_parent: &str,
) {
    needs!(Root, Namespaces);
    let as_user = format!("setpriv --reuid={uid} --regid=65530 --clear-groups");
    let with_lock = format!("{as_user} /run/program --url local: --name job");
    let script = format!(
        "mount -t tmpfs -o mode=755 tmpfs /run; mount -t tmpfs tmpfs /dev/shm
        {create_run_lock}
        touch /run/program; mount --bind {TASKLOCK} /run/program
        mkfifo -m 666 /run/ready /run/finish

        # The cron job takes the lock.
        {with_lock} sh -c 'echo >/run/ready; read _ </run/finish' & read _ </run/ready
        ls {expected_parent}/tasklock-{uid}/job.lock || exit

        # The service must find that lock, even if /run/lock has appeared since.
        mkdir -p /run/lock
        unshare -m sh -c 'mount -t tmpfs -o mode=1777 tmpfs /tmp; {with_lock} true'
        service_code=$?
        echo >/run/finish; wait; exit $service_code"
    );

    Cmd::new("unshare")
        .arg("-m")
        .sh(&script)
        .env("PATH", tools::machine_path())
        .run()
        .expect_code(75);
}

/// A hardening script or an upgrade of systemd can close /run/lock without a reboot. Until then, any user
/// could have put something at the path.
#[rstest]
#[case::own_directory("install -d -o 33 -m 700 $path", "/run/lock")]
#[case::of_another_user("install -d -o 34 -m 755 $path", "/dev/shm")]
#[case::writable_for_others("install -d -o 33 -m 777 $path", "/dev/shm")]
#[case::file("install -o 33 -m 600 /dev/null $path", "/dev/shm")]
#[case::link("install -d -o 33 -m 700 /run/own; ln -s /run/own $path", "/dev/shm")]
#[case::circular_link("ln -s $path $path", "/dev/shm")]
fn in_a_closed_run_lock_only_the_users_private_directory_stays_in_use(
    #[case] create_path: &str,
    #[case] expected_parent: &str,
) {
    needs!(Root, Namespaces);
    let script = format!(
        "set -e; mount -t tmpfs -o mode=755 tmpfs /run; mount -t tmpfs tmpfs /dev/shm
        touch /run/program; mount --bind {TASKLOCK} /run/program
        mkdir -m 755 /run/lock; path=/run/lock/tasklock-33; {create_path}

        setpriv --reuid=33 --regid=65530 --clear-groups /run/program --url local: --name job true
        find /run /dev/shm -name job.lock"
    );

    Cmd::new("unshare")
        .arg("-m")
        .sh(&script)
        .env("PATH", tools::machine_path())
        .run()
        .expect_exact_stdout(&format!("{expected_parent}/tasklock-33/job.lock\n"));
}

/// Every user has a default directory, so the system-wide file can't say in which of them a job is due.
#[test]
fn the_check_of_the_default_directory_covers_only_the_sections_of_the_users_own_file() {
    needs!(Root, Namespaces);
    let files = ConfigFiles::with_user_file("notify = 'true'\n[lock.own]\nschedule = '1h'");
    files.write_system_file("[lock.anyones]\nschedule = '1h'");
    let check = || {
        let script = format!(
            "mount -t tmpfs tmpfs /run/lock && mount --bind {} /etc && exec {TASKLOCK} status --late --alert",
            files.etc.path().display()
        );
        Cmd::new("unshare")
            .arg("--mount")
            .sh(&script)
            .env("HOME", files.home.path())
    };

    check()
        .run()
        .expect_in_stdout("OK: own")
        .expect_not_printed("anyones");

    let shared = check().env("TASKLOCK_URL", files.local_url()).run();
    shared
        .expect_in_stdout("OK: own")
        .expect_in_stdout("OK: anyones");
}

/// Another directory would be no safe fallback, because a process that sees a writable /run/lock would
/// keep using that one.
#[test]
fn a_read_only_default_directory_fails_with_advice_that_works() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let run = |url: &str| {
        let script = format!(
            "mount -t tmpfs -o ro none /run/lock && tasklock --url {url} --name job echo ran"
        );
        let shell = host.shell(&script).under(["unshare", "--mount"]);
        shell.run()
    };

    run("local:")
        .expect_error(77, "--url local:/DIR")
        .expect_exact_stdout("");
    run("local:$PWD").expect_exact_stdout("ran\n");
}

#[rstest]
#[case::space("my builds")]
#[case::several_spaces("a  b c")]
#[case::equals_sign_before_the_space("k=v w")]
#[case::number_sign_in_a_word("my C# code")]
#[case::literal_percent_sign("a%20b")]
fn a_run_and_its_nested_run_use_the_directory_as_it_is_written(#[case] name: &str) {
    let host = Host::new(LockFiles);
    let directory = host.work.file(name);
    fs::create_dir(&directory).unwrap();

    host.tasklock("--name outer")
        .env("TASKLOCK_URL", format!("local:{}/.", directory.display()))
        .url(&format!("local:{}", directory.display()))
        .sh("tasklock --name inner -- true")
        .run()
        .expect_code(0)
        .expect_silent();

    assert!(directory.join("outer.lock").exists());
    assert!(directory.join("inner.lock").exists());
}

#[rstest]
#[case::assignment(" REDIS_PASSWORD=hunter2", "text after the directory")]
#[case::later_assignment(" and more PASSWORD=hunter2", "text after the directory")]
#[case::url(" redis://:hunter2@h", "text after the directory")]
#[case::tab("\thunter2", "whitespace other than a space")]
#[case::tab_after_a_space(" a\thunter2", "whitespace other than a space")]
#[case::no_break_space("\u{a0}hunter2", "whitespace other than a space")]
fn text_after_the_directory_is_refused_without_being_shown(
    #[case] rest: &str,
    #[case] reason: &str,
) {
    let host = Host::new(LockFiles);
    let path = format!("{}{rest}", host.work.file("locks").display());
    fs::create_dir_all(&path).unwrap();

    host.tasklock("--name job -- true")
        .env("TASKLOCK_URL", format!("local:{path}"))
        .run()
        .expect_error(78, reason)
        .expect_not_printed("hunter2");
}

#[test]
fn a_number_sign_after_a_space_starts_a_comment_or_is_refused_inside_quotes() {
    let host = Host::new(LockFiles);
    host.work.write("quoted", format!("\"{} #2\"", host.url));
    host.work.write("plain", format!("{} # builds", host.url));

    let quoted = host.tasklock("--name job --url-file quoted true").run();
    let plain = host.tasklock("--name job --url-file plain true").run();

    quoted.expect_error(78, "text after the directory");
    plain.expect_code(0);
    assert!(host.locks.file("job.lock").exists());
}
