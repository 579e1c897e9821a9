//! How the user's name and home directory are looked up.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use nix::unistd::geteuid;
use rstest::rstest;

use super::{ConfigFiles, Settings, set_mode};
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Scratch, TASKLOCK};

/// Takes a lock with a `tasklock` that has no arguments yet, and expects `user` as the holder.
#[track_caller]
fn expect_holder(tasklock: Cmd, user: &str) {
    let host = Host::new(LockFiles);
    let run = tasklock
        .url(&host.url)
        .args(["--name", "job", TASKLOCK, "status", "job"])
        .run();
    run.expect_in_stdout(&format!("held by {user}@"));
}

/// systemd starts root's services without HOME. tasklock then takes the home directory, which has
/// the configuration file, from /etc/passwd. Another user's entry must not get in the way, even if
/// it isn't UTF-8.
#[rstest]
#[case::ascii(b"rene:x:77:77::/x:\n")]
#[case::latin_1(b"rene:x:77:77:Ren\xe9:/x:\n")]
fn without_home_the_user_is_found_in_passwd(#[case] preceding_entry: &[u8]) {
    needs!(LinuxHost);
    let files = ConfigFiles::with_user_file("ttl = '4m'");
    let own_entry = format!("job:x:{}:0::{}:\n", geteuid(), files.home.path().display());
    files
        .etc
        .write("passwd", [preceding_entry, own_entry.as_bytes()].concat());
    files.etc.write("nsswitch.conf", "passwd: files\n");

    let tasklock = files.tasklock_with_etc("").env("HOME", "");

    assert_eq!(
        Settings::shown_by(tasklock.clone().args(["config", "job"])).value("ttl"),
        "4m"
    );
    expect_holder(tasklock, "job");
}

#[test]
fn a_user_from_a_directory_service_has_a_name_and_a_configuration() {
    needs!(LinuxHost);
    let files = ConfigFiles::with_user_file("ttl = '4m'");
    files.etc.write("passwd", "other:x:77:77::/x:\n");
    // This service calls our user alice, and reports DIRECTORY_HOME as her home directory.
    files.home.compile_directory_service();
    files
        .etc
        .write("nsswitch.conf", "passwd: files directory\n");

    let tasklock = files
        .tasklock_with_etc("")
        .env("LD_LIBRARY_PATH", files.home.path())
        .env("DIRECTORY_HOME", files.home.path())
        .env("HOME", "")
        .env("USER", "somebody-else");

    assert_eq!(
        Settings::shown_by(tasklock.clone().args(["config", "job"])).value("ttl"),
        "4m"
    );
    expect_holder(tasklock, "alice");
}

/// Containers often run under a UID that /etc/passwd lacks. The holder of a lock still needs a
/// name.
#[test]
fn an_unknown_user_is_named_after_the_environment_or_else_the_uid() {
    needs!(LinuxHost);
    let files = ConfigFiles::new();
    files.etc.write("passwd", "other:x:77:77::/x:\n");
    files.etc.write("nsswitch.conf", "passwd: files\n");
    let tasklock = || files.tasklock_with_etc("");
    let latin_1 = OsString::from_vec(b"ren\xe9".to_vec());

    expect_holder(tasklock().env("LOGNAME", "bob").env("USER", "carol"), "bob");
    expect_holder(tasklock().env("LOGNAME", "").env("USER", "carol"), "carol");
    expect_holder(tasklock().env("SUDO_USER", latin_1), "ren\u{fffd}");
    expect_holder(tasklock(), &geteuid().to_string());
}

/// supervisord's `user=` keeps root's HOME. A run that has a URL must keep its key prefix.
#[rstest]
#[case::denied(0o000, "", "own:")]
#[case::denied_with_url(0o000, "--url redis://h", "task_lock:")]
#[case::denied_with_named_file(0o000, "--config /dev/null", "task_lock:")]
#[case::accessible(0o100, "", "task_lock:")]
fn a_user_who_cannot_enter_home_and_has_no_url_gets_the_home_from_passwd(
    #[case] mode: u32,
    #[case] options: &str,
    #[case] prefix: &str,
) {
    needs!(Root, LinuxHost);
    let files = ConfigFiles::with_user_file("url = 'redis://h'\nkey-prefix = 'own:'");
    let entry = format!("job:x:{}:0::{}:\n", geteuid(), files.home.path().display());
    files.etc.write("passwd", entry);
    files.etc.write("nsswitch.conf", "passwd: files\n");
    let other_home = Scratch::new();
    set_mode(other_home.path(), mode);

    let config = files
        .tasklock_with_etc(&format!("config job {options}"))
        .env("HOME", other_home.path());

    assert_eq!(Settings::shown_by(config).value("key-prefix"), prefix);
}
