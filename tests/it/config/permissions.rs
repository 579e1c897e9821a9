//! Files with secrets that other users can read.

use std::fs;
use std::os::unix::fs::{chown, symlink};

use super::locations::config;
use super::{Host, refused, set_mode, write};
use crate::support::process::pid_one;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Scratch};

#[test]
fn a_password_that_others_can_read_is_refused() {
    for secret in ["redis://:hunter2@h", "unix:///nonexistent?pass=hunter2"] {
        let host = Host::with_user(format!("[lock.other]\nurl = \"{secret}\"\n"));
        set_mode(host.home.path(), 0o755);
        set_mode(&host.user_file(), 0o644);
        refused(
            &config(&host),
            78,
            &[&format!("chmod 600 {}", host.user_file().display())],
        );
        // The group of a file is chosen by its owner.
        set_mode(&host.user_file(), 0o640);
        config(&host).expect_code(0);
        let url_file = write(&host.home.file("url"), secret);
        let run = || {
            host.at_home()
                .env("TASKLOCK_URL_FILE", &url_file)
                .args(["config", "job"])
                .run()
        };
        run().expect_code(0);
        set_mode(&url_file, 0o644);
        let advice = format!("chmod 600 {}", url_file.display());
        refused(&run(), 78, &["TASKLOCK_URL_FILE: ", &advice]);
    }
    let host = Host::with_user("url = \"redis://job@h\"\n");
    set_mode(host.home.path(), 0o755);
    set_mode(&host.user_file(), 0o644);
    config(&host).expect_code(0);
}

/// Docker and Kubernetes mount secrets like this, and `chmod` would not work.
#[test]
fn a_secret_on_a_read_only_mount_may_be_public() {
    needs!(Namespaces);
    let secrets = Scratch::new();
    let file = write(&secrets.file("url"), "redis://:hunter2@h");
    set_mode(secrets.path(), 0o755);
    set_mode(&file, 0o444);
    let path = secrets.path().display();
    let mount = format!("mount --bind {path} {path} && mount -o remount,ro,bind {path} && \"$@\"");
    let mounted = pid_one()
        .into_iter()
        .chain(["sh", "-c", &mount, "sh"].map(str::to_owned));
    let run = Cmd::tasklock().under(mounted);
    run.args(["config", "--url-file"])
        .arg(&file)
        .run()
        .expect_code(0);
    let public = Cmd::tasklock()
        .args(["config", "--url-file"])
        .arg(&file)
        .run();
    refused(&public, 78, &["chmod 600"]);
}

/// The user who runs tasklock can't change the mode of such a file.
#[test]
fn a_public_secret_that_a_sidecar_wrote_is_accepted() {
    needs!(Root); // Only root can give a file away.
    let server = Server::with().password("hunter2").start();
    let secrets = Scratch::new();
    let url = server.url().replace("//", "//:hunter2@");
    let file = write(&secrets.file("url"), url);
    set_mode(secrets.path(), 0o755);
    set_mode(&file, 0o644);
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

#[test]
fn a_file_in_a_private_directory_is_not_public() {
    let (private, public) = (Scratch::new(), Scratch::new());
    set_mode(public.path(), 0o755);
    fs::create_dir(private.file("below")).unwrap();
    let hidden = write(&private.file("below/url"), "redis://:hunter2@h");
    let exposed = write(&public.file("url"), "redis://:hunter2@h");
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

/// Earlier releases accepted these files, so runs still do.
#[test]
fn doctor_reports_the_public_secrets_that_do_not_stop_a_run() {
    let directory = Scratch::new();
    set_mode(directory.path(), 0o755);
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
        let file = write(&directory.file("secret"), content);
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
