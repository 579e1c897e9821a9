//! Files with secrets that other users can read.

use std::fs;
use std::os::unix::fs::{chown, symlink};

use rstest::rstest;

use super::{ConfigFiles, set_mode, write_private};
use crate::support::process::pid_one;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Host, LockFiles, Scratch};

#[rstest]
fn a_world_readable_file_with_a_password_is_refused(
    #[values("redis://:hunter2@h", "unix:///nonexistent?pass=hunter2")] url: &str,
) {
    let files = ConfigFiles::with_home(Scratch::world_readable());
    let user_file = files.write_user_file(format!("[lock.other]\nurl = '{url}'"));
    let url_file = write_private(&files.home.file("url"), url);

    set_mode(&user_file, 0o644);
    files
        .tasklock("config job")
        .run()
        .expect_error(78, &format!("chmod 600 {}", user_file.display()))
        .expect_not_printed("hunter2");

    // The group may read a password, because the file's owner has chosen that group.
    set_mode(&user_file, 0o640);
    files.tasklock("config job").run().expect_code(0);

    let with_url_file = files
        .tasklock("config job")
        .env("TASKLOCK_URL_FILE", &url_file);
    with_url_file.clone().run().expect_code(0);
    set_mode(&url_file, 0o644);
    with_url_file
        .run()
        .expect_error(78, "TASKLOCK_URL_FILE: ")
        .expect_in_stderr(&format!("chmod 600 {}", url_file.display()))
        .expect_not_printed("hunter2");
}

#[test]
fn a_url_with_only_a_user_name_may_be_world_readable() {
    let files = ConfigFiles::with_home(Scratch::world_readable());
    files.write_user_file("url = 'redis://job@h'");
    set_mode(&files.user_file(), 0o644);

    files.tasklock("config job").run().expect_code(0);
}

/// tasklock normally refuses a world-readable file with a password. But Docker and Kubernetes mount
/// secrets like this, and `chmod` would not work.
#[test]
fn a_secret_on_a_read_only_mount_may_be_world_readable() {
    needs!(Namespaces);
    let mut host = Host::new(LockFiles);
    host.work = Scratch::world_readable();
    set_mode(&host.work.write("url", "redis://:hunter2@h"), 0o444);
    let on_read_only_mount = "mount --bind $PWD $PWD && mount -o remount,ro,bind $PWD &&
        tasklock config --url-file $PWD/url";

    host.shell(on_read_only_mount)
        .under(pid_one())
        .run()
        .expect_code(0);

    host.tasklock("config --url-file url")
        .run()
        .expect_error(78, "chmod 600")
        .expect_not_printed("hunter2");
}

/// tasklock normally refuses a world-readable file with a password, and suggests `chmod`. That
/// advice is of no use for a file that another user owns, so `doctor` only adds a note.
#[test]
fn a_public_secret_that_a_sidecar_wrote_is_accepted() {
    needs!(Root); // Only root can give a file away.
    let server = Server::with().password("hunter2").start();
    let secrets = Scratch::new();
    let url = server.url().replace("//", "//:hunter2@");
    let file = write_private(&secrets.file("url"), url);
    set_mode(secrets.path(), 0o755);
    set_mode(&file, 0o644);

    // The sidecar runs as another user.
    chown(&file, Some(100), Some(1000)).unwrap();

    let tasklock = || Cmd::tasklock().env("TASKLOCK_URL_FILE", &file);
    let run = tasklock().args(["--name", "job", "true"]).run();
    run.expect_code(0).expect_silent();

    let doctor = tasklock().arg("doctor").run();
    let mut lines = doctor.stdout.lines();
    let line = lines.find(|line| line.contains(&file.display().to_string()));
    assert!(
        line.is_some_and(|line| line.starts_with("note")),
        "{doctor}"
    );
    assert!(!doctor.stdout.contains("chmod"), "{doctor}");
}

/// A file with a password is refused (78) only if other users can really reach it. A new `Scratch`
/// directory is private to its owner.
#[test]
fn a_file_in_a_private_directory_is_not_public() {
    let private = Scratch::new();
    let public = Scratch::world_readable();
    fs::create_dir(private.file("below")).unwrap();
    let hidden = write_private(&private.file("below/url"), "redis://:hunter2@h");
    let exposed = write_private(&public.file("url"), "redis://:hunter2@h");
    for file in [&hidden, &exposed] {
        set_mode(file, 0o644);
    }
    symlink(&hidden, public.file("link")).unwrap();
    symlink(&exposed, private.file("link")).unwrap();

    // Where the file is decides, not where a link to it is.
    for (path, code) in [
        (hidden, 0),
        (public.file("link"), 0),
        (private.file("link"), 78),
    ] {
        let run = Cmd::tasklock().args(["config", "--url-file"]).arg(path);
        run.run().expect_code(code);
    }
}

/// A world-readable file with a password is normally refused. These kinds of secret only
/// get advice from `doctor` and `config`.
#[test]
#[ignore = "slow"]
fn doctor_reports_the_public_secrets_that_do_not_stop_a_run() {
    let directory = Scratch::world_readable();
    let certificates = Certificates::new();
    let key = fs::read_to_string(&certificates.client().key).unwrap();
    let socket = "unix:///nonexistent?password=hunter2";
    let sentinel = "redis+sentinel://127.0.0.1:1/m?sentinel_password=hunter2";

    for (option, content) in [
        ("--url-file", socket.to_owned()),
        ("--url-file", sentinel.to_owned()),
        ("--config", format!("url = \"{sentinel}\"\n")),
        ("--tls-key", key),
    ] {
        let file = write_private(&directory.file("secret"), content);
        let tasklock = |subcommand: &str| {
            let mut run = Cmd::tasklock().args([subcommand, "--store-timeout=100ms"]);
            if option == "--tls-key" {
                run = run.url("rediss://127.0.0.1:1");
                run = run.arg("--tls-cert").arg(&certificates.client().cert);
            }
            run.arg(option).arg(&file).run()
        };

        let advice = format!("chmod 600 {}", file.display());
        assert!(!tasklock("doctor").stdout.contains(&advice), "{option}");

        set_mode(&file, 0o644);
        let doctor = tasklock("doctor");
        doctor.expect_in_stdout(&advice);
        assert!(!doctor.stdout.contains("hunter2"), "{doctor}");
        tasklock("config").expect_code(0).expect_in_stdout(&advice);
    }
}
