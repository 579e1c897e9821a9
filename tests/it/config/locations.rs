//! Where configuration files are, and which of them are trusted.

use std::fs;
use std::os::unix::fs::{chown, symlink};

use nix::unistd::geteuid;
use rstest::rstest;

use super::{ConfigFiles, Settings, set_mode, write_private};
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Scratch, TASKLOCK};

/// tasklock finds the user's file even in cron's minimal environment. `TASKLOCK_SLOT` is only set
/// for a lock with `slots`, so the 0 shows that the file was read.
#[test]
fn a_crontab_entry_needs_nothing_but_the_name() {
    let files = ConfigFiles::new();
    files.write_user_file(format!(
        "url = '{}'\n[lock.backup]\nslots = 2",
        files.local_url()
    ));
    symlink(TASKLOCK, files.home.file("tasklock")).unwrap();
    let home = files.home.path().display();
    let cron_environment =
        format!("HOME={home} LOGNAME=root SHELL=/bin/sh PATH={home}:/usr/bin:/bin");
    let entry = "tasklock --name backup -- sh -c 'echo $TASKLOCK_NAME $TASKLOCK_SLOT'";

    let run = Cmd::new("env")
        .arg("-i")
        .args(cron_environment.split(' '))
        .args(["/bin/sh", "-c", entry])
        .run();

    run.expect_code(0)
        .expect_silent()
        .expect_exact_stdout("backup 0\n");
}

/// cron doesn't set it, so a shell and cron would read different files.
#[test]
fn xdg_config_home_is_ignored() {
    let files = ConfigFiles::with_user_file("ttl = '4m'");
    let xdg_home = Scratch::new();
    fs::create_dir(xdg_home.file("tasklock")).unwrap();
    write_private(&xdg_home.file("tasklock/config.toml"), "ttl = '3m'");

    let config = files
        .tasklock("config job")
        .env("XDG_CONFIG_HOME", xdg_home.path());

    assert_eq!(Settings::shown_by(config).value("ttl"), "4m");
}

#[rstest]
#[case::no_file("mkdir -p home/.config/tasklock")]
#[case::no_directory("mkdir home")]
#[case::a_file_instead_of_the_directory("mkdir home; touch home/.config")]
#[case::no_home("")]
fn a_missing_user_file_is_no_error(#[case] create_home: &str) {
    let host = Host::new(LockFiles);
    host.shell(create_home).run().expect_code(0);

    let run = host
        .tasklock("--name job true")
        .env("HOME", host.work.file("home"))
        .run();

    run.expect_code(0).expect_silent();
}

/// A file is "named" by `TASKLOCK_CONFIG` or `--config`. A setting without a value is shown as
/// `null`.
#[test]
fn a_named_file_replaces_the_user_file_but_not_the_system_file() {
    needs!(LinuxHost);
    let files = ConfigFiles::with_user_file("ttl = '4m'\nholder = 'user'");
    files.write_system_file("ttl = '6m'\njitter = 1");
    let named = write_private(&files.home.file("named.toml"), "ttl = '3m'");
    let config = files
        .tasklock_with_etc("config job")
        .env("TASKLOCK_CONFIG", named);

    let settings = Settings::shown_by(config.clone());
    assert_eq!(settings.value("ttl"), "3m");
    assert_eq!(settings.value("jitter"), "1");
    assert_eq!(settings.value("holder"), "null");

    // The option replaces the file of the environment variable in turn.
    let settings = Settings::shown_by(config.args(["--config", "/dev/null"]));
    assert_eq!(settings.value("ttl"), "6m");
}

#[test]
fn the_system_file_can_also_be_the_named_file() {
    needs!(LinuxHost);
    let files = ConfigFiles::new();
    files.write_system_file("url = 'redis://h'");

    let config = files
        .tasklock_with_etc("config job")
        .env("TASKLOCK_CONFIG", "/etc/tasklock/config.toml");

    assert_eq!(Settings::shown_by(config).store(), "redis://h:6379");
}

#[test]
fn a_named_file_has_to_exist() {
    let host = Host::new(LockFiles);

    let by_option = host
        .tasklock("--config /nonexistent/x --name job true")
        .run();
    let by_environment = host
        .tasklock("status job")
        .env("TASKLOCK_CONFIG", "/nonexistent/x")
        .run();

    by_option.expect_error(78, "--config: no such file: /nonexistent/x");
    by_environment.expect_error(78, "TASKLOCK_CONFIG: no such file: /nonexistent/x");
}

#[test]
fn relative_paths_still_work_for_a_nested_tasklock_in_another_directory() {
    let files = ConfigFiles::new();
    let url = files.local_url();
    write_private(&files.home.file("url"), &url);
    write_private(
        &files.home.file("named.toml"),
        "url-file = 'url'\nttl = '4m'",
    );

    let run = files
        .tasklock("--config named.toml --name outer")
        .sh(&format!("cd / && {TASKLOCK} config inner"))
        .run();

    run.expect_code(0)
        .expect_silent()
        .expect_in_stdout("ttl = \"4m\"")
        .expect_in_stdout(&format!("# store: {url}\n"));
}

/// `sudo` may keep the caller's HOME, whose file must not choose root's settings. Naming the file
/// in `TASKLOCK_CONFIG` or `--config` says that it is trusted.
#[test]
fn another_user_s_file_is_refused_unless_it_is_named() {
    needs!(Root); // Only root can give a file away.
    let files = ConfigFiles::with_user_file("ttl = '4m'");
    chown(files.user_file(), Some(65534), None).unwrap();

    files
        .tasklock("config job")
        .run()
        .expect_error(78, "belongs to another user")
        .expect_in_stderr("--config FILE");

    let named = files
        .tasklock("config job")
        .env("TASKLOCK_CONFIG", files.user_file());
    assert_eq!(Settings::shown_by(named).value("ttl"), "4m");
}

/// The file may name the store, so ignoring it could put the lock in the wrong place. But it may
/// also have a password that is meant for some users only, and the others can bring their own URL.
#[test]
fn an_unreadable_system_file_is_an_error_unless_the_store_is_set_elsewhere() {
    needs!(LinuxHost);
    let files = ConfigFiles::new();
    set_mode(
        &files.write_system_file("url = 'redis://:hunter2@h'"),
        0o000,
    );
    let url = files.local_url();
    let denied = "cannot read /etc/tasklock/config.toml: permission denied";

    files
        .tasklock_with_etc("-v --name job true")
        .run()
        .expect_error(78, denied)
        .expect_in_stderr("chmod 640")
        .expect_in_stderr("use sudo")
        .expect_not_printed("hunter2");

    files
        .tasklock_with_etc(&format!("-v --url {url} --name job true"))
        .run()
        .expect_code(0)
        .expect_in_stderr(&format!("{denied} (its settings do not apply)\n"));

    files.write_user_file(format!("url = '{url}'"));
    files
        .tasklock_with_etc("-v --name job true")
        .run()
        .expect_code(0);
    files
        .tasklock_with_etc("config")
        .run()
        .expect_in_stdout("# /etc/tasklock/config.toml: permission denied\n");
}

const AS_NOBODY: [&str; 4] = [
    "setpriv",
    "--reuid=65534",
    "--regid=65530",
    "--clear-groups",
];

#[test]
fn an_unreadable_user_file_is_refused() {
    needs!(LinuxHost);
    let files = ConfigFiles::with_user_file("ttl = '4m'");
    set_mode(files.home.path(), 0o755);
    set_mode(&files.user_file(), 0o000);

    let mut config = files.tasklock("config job");
    if geteuid().is_root() {
        needs!(Root); // Root can read every file, and so has to become another user.
        config = config.under(AS_NOBODY);
    }

    config
        .run()
        .expect_error(78, "cannot read")
        .expect_in_stderr("config.toml: permission denied");
}

/// In a container, HOME is often a directory of another user.
#[test]
fn an_inaccessible_home_directory_counts_as_empty() {
    needs!(LinuxHost, Root);
    let files = ConfigFiles::with_user_file("ttl = '4m'");
    set_mode(files.home.path(), 0o700);

    files
        .tasklock("config job")
        .under(AS_NOBODY)
        .run()
        .expect_code(0)
        .expect_silent();
}

/// A home directory on a network file system may fail in other ways than "not found".
#[test]
fn a_file_that_cannot_be_examined_does_not_count_as_missing() {
    let files = ConfigFiles::new();
    // The link points to itself.
    symlink("config.toml", files.user_file()).unwrap();

    files
        .tasklock("config job")
        .run()
        .expect_error(78, "cannot read")
        .expect_in_stderr("symbolic links");
}
