//! Where configuration files are, and which of them are trusted.

use std::fs;
use std::os::unix::fs::{chown, symlink};

use nix::unistd::geteuid;

use super::{Host, Settings, refused, set_mode, write};
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, Scratch, TASKLOCK};

#[test]
fn a_cron_line_needs_nothing_but_the_name() {
    let locks = Scratch::new();
    let url = format!(
        "url = \"local:{}\"\n[lock.backup]\nslots = 2\n",
        locks.path().display()
    );
    let host = Host::with_user(url);
    symlink(TASKLOCK, host.home.file("tasklock")).unwrap();
    let home = host.home.path().display();
    // All that cron sets.
    let run = Cmd::new("env").args([
        "-i".to_owned(),
        format!("HOME={home}"),
        "LOGNAME=root".to_owned(),
        "SHELL=/bin/sh".to_owned(),
        format!("PATH={home}:/usr/bin:/bin"),
        "/bin/sh".to_owned(),
        "-c".to_owned(),
        "tasklock --name backup -- sh -c 'echo \"$TASKLOCK_NAME $TASKLOCK_SLOT\"'".to_owned(),
    ]);
    run.run()
        .expect_code(0)
        .expect_silent()
        .expect_exact_stdout("backup 0\n");
}

#[test]
fn a_shell_and_cron_read_the_same_file() {
    let host = Host::with_user("ttl = \"4m\"\n");
    let elsewhere = Scratch::new();
    fs::create_dir(elsewhere.file("tasklock")).unwrap();
    write(&elsewhere.file("tasklock/config.toml"), "ttl = \"3m\"\n");
    let run = host.at_home().env("XDG_CONFIG_HOME", elsewhere.path());
    assert_eq!(Settings::of(run, "job").value("ttl"), "4m");
}

#[test]
fn a_host_without_files_is_no_error() {
    let host = Host::new();
    let url = host.url();
    let job = || {
        host.at_home()
            .args(["--url", &url, "--name", "job", "true"])
    };
    job().run().expect_code(0).expect_silent();
    fs::remove_dir_all(host.home.file(".config")).unwrap();
    job().run().expect_code(0).expect_silent();
    host.home.write(".config", "");
    job().run().expect_code(0).expect_silent();
    job()
        .env("HOME", "/nonexistent")
        .run()
        .expect_code(0)
        .expect_silent();
}

#[test]
fn a_named_file_replaces_the_user_s() {
    needs!(LinuxHost);
    let host = Host::new();
    host.system("ttl = \"6m\"\njitter = 1\n");
    host.user("ttl = \"4m\"\nholder = \"user\"\n");
    let named = write(&host.home.file("named.toml"), "ttl = \"3m\"\n");
    let settings = Settings::of(host.tasklock().env("TASKLOCK_CONFIG", &named), "job");
    for (key, value) in [("ttl", "3m"), ("jitter", "1"), ("holder", "null")] {
        assert_eq!(settings.value(key), value, "{key}");
    }

    // The option replaces the file of the environment variable in turn.
    let tasklock = host.tasklock().env("TASKLOCK_CONFIG", &named);
    let settings = Settings::of(tasklock.args(["--config", "/dev/null"]), "job");
    assert_eq!(settings.value("ttl"), "6m");
}

/// systemd starts services of root without HOME.
#[test]
fn without_home_the_directory_of_the_user_is_looked_up() {
    needs!(LinuxHost);
    let host = Host::with_user("ttl = \"4m\"\n");
    let uid = geteuid();
    let home = host.home.path().display();
    fs::write(
        host.etc.file("passwd"),
        format!("x:x:77:77::/x:\njob:x:{uid}:0::{home}:/bin/sh\n"),
    )
    .unwrap();
    let settings = Settings::of(host.tasklock().env("HOME", ""), "job");
    assert_eq!(settings.value("ttl"), "4m");
}

#[test]
fn the_file_of_the_system_can_be_named() {
    needs!(LinuxHost);
    let host = Host::new();
    host.system("url = \"redis://h\"\n");
    let settings = Settings::of(
        host.tasklock()
            .env("TASKLOCK_CONFIG", "/etc/tasklock/config.toml"),
        "job",
    );
    assert_eq!(settings.store(), "redis://h:6379");
}

#[test]
fn a_named_file_has_to_exist() {
    let host = Host::new();
    let run = host
        .at_home()
        .args(["--config", "/nonexistent/x", "--name", "job", "true"])
        .run();
    refused(&run, 78, &["--config: no such file: /nonexistent/x"]);
    let run = host
        .at_home()
        .env("TASKLOCK_CONFIG", "/nonexistent/x")
        .args(["status", "job"]);
    refused(
        &run.run(),
        78,
        &["TASKLOCK_CONFIG: no such file: /nonexistent/x"],
    );
}

/// Relative paths have to work for the command, too, which may change its directory.
#[test]
fn relative_paths_mean_the_same_everywhere() {
    let host = Host::new();
    let url = host.url();
    write(&host.home.file("url"), &url);
    write(
        &host.home.file("named.toml"),
        "url-file = \"url\"\nttl = \"4m\"\n",
    );
    let inner = format!("cd / && {} config inner", TASKLOCK);
    let run = host.at_home().directory(host.home.path());
    let run = run
        .args(["--config", "named.toml", "--name", "outer"])
        .sh(&inner)
        .run();
    run.expect_code(0).expect_silent();
    assert!(run.stdout.contains("ttl = \"4m\""), "{run}");
    assert!(run.stdout.contains(&format!("# store: {url}\n")), "{run}");
}

pub(super) fn config(host: &Host) -> Finished {
    host.at_home().args(["config", "job"]).run()
}

#[test]
fn another_user_s_file_is_refused_unless_it_is_named() {
    needs!(Root); // Only root can give a file away.
    let host = Host::with_user("ttl = \"4m\"\n");
    chown(host.user_file(), Some(65534), None).unwrap();
    refused(
        &config(&host),
        78,
        &["belongs to another user", "--config FILE"],
    );
    let named = host.at_home().env("TASKLOCK_CONFIG", host.user_file());
    assert_eq!(Settings::of(named, "job").value("ttl"), "4m");
}

/// Its URL may have a password, which is for some users only.
#[test]
fn a_system_file_for_other_users_is_refused_unless_the_store_is_known() {
    needs!(LinuxHost);
    let host = Host::new();
    set_mode(&host.system("url = \"redis://:hunter2@h\"\n"), 0o000);
    let job = || host.tasklock().args(["-v", "--name", "job"]);
    let denied = "cannot read /etc/tasklock/config.toml: permission denied";
    refused(
        &job().arg("true").run(),
        78,
        &[denied, "chmod 640", "url-file"],
    );
    let url = host.url();
    let run = job().args(["--url", &url, "true"]).run();
    run.expect_code(0)
        .expect_in_stderr(&format!("{denied} (its settings do not apply)\n"));
    host.user(format!("url = \"{url}\"\n"));
    job().arg("true").run().expect_code(0);
    let shown = host.tasklock().arg("config").run();
    assert!(
        shown
            .stdout
            .contains("# /etc/tasklock/config.toml: permission denied\n"),
        "{shown}"
    );
}

/// In a container, HOME is often a directory of another user.
#[test]
fn an_unreadable_file_is_refused_and_a_closed_home_is_empty() {
    needs!(LinuxHost);
    let host = Host::with_user("ttl = \"4m\"\n");
    set_mode(host.home.path(), 0o755);
    if geteuid().is_root() {
        needs!(Root); // Root can read every file, and so has to become another user.
    }
    let nobody = [
        "setpriv",
        "--reuid=65534",
        "--regid=65530",
        "--clear-groups",
    ];
    let job = || match geteuid().is_root() {
        true => host.at_home().under(nobody).args(["config", "job"]).run(),
        false => host.at_home().args(["config", "job"]).run(),
    };
    if !geteuid().is_root() {
        set_mode(&host.user_file(), 0o000);
    }
    refused(
        &job(),
        78,
        &["cannot read", "config.toml: permission denied"],
    );
    set_mode(host.home.path(), 0o700);
    if geteuid().is_root() {
        job().expect_code(0).expect_silent();
    }
}

/// A home directory on a network file system may fail in other ways than "not found".
#[test]
fn a_file_that_cannot_be_examined_does_not_count_as_missing() {
    let host = Host::new();
    symlink("config.toml", host.user_file()).unwrap();
    refused(&config(&host), 78, &["cannot read", "symbolic links"]);
}
