//! Hooks in configuration files: which files may set one, and that it is never shown.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, lchown, symlink};
use std::path::PathBuf;

use super::RECORD;
use crate::support::rights::needs;
use crate::support::site::refused;
use crate::support::{Cmd, Host, LockFiles, TASKLOCK, on_both_stores};

const NOBODY: Option<u32> = Some(65534);

impl Host {
    /// Writes `etc/config.toml`, which sets a recording hook for all locks and then has `more`.
    fn configure(&self, more: &str) -> PathBuf {
        fs::create_dir_all(self.work.file("etc")).unwrap();
        let text = format!("notify = '''{RECORD} # secret-webhook'''\n{more}");
        let path = self.work.write("etc/config.toml", text);
        self.chmod("etc", 0o755);
        self.chmod("etc/config.toml", 0o644);
        path
    }

    fn chmod(&self, path: &str, mode: u32) {
        fs::set_permissions(self.work.file(path), Permissions::from_mode(mode)).unwrap();
    }

    /// The job runs, but its hook is ignored with one warning that contains `fragment`.
    #[track_caller]
    fn expect_ignored(&self, config: &str, fragment: &str) {
        let run = self.tasklock(&format!("-q --name job --config {config}"));
        let run = run.sh("exit 3").run();
        refused(&run, 3, ":1: notify is ignored, because ");
        run.expect_in_stderr(fragment);
        self.expect_nothing_sent();
    }
}

#[test]
fn a_lock_can_have_its_own_hook_or_none() {
    on_both_stores(|host| {
        let config = host.configure(
            "[lock.own]\nnotify = 'echo >own'\n[lock.off]\nnotify = false\n[lock.empty]\nnotify = ''",
        );
        let fail = |args: &str| {
            let run = host.tasklock(args).env("TASKLOCK_CONFIG", &config);
            run.arg("false").run().expect_code(1).expect_silent();
        };

        for args in [
            "--name own",
            "--name off",
            "--name empty",
            "--name job --notify=",
        ] {
            fail(args);
        }
        host.expect_nothing_sent();
        assert!(host.work.file("own").exists());

        fail("--name job");
        host.expect_sent("failed");
    });
}

#[test]
fn the_quotes_in_the_variable_are_left_to_the_shell() {
    let host = Host::new(LockFiles);
    let run = host.tasklock("--name job false");
    let run = run.env("TASKLOCK_NOTIFY", "\"touch\" \"two words\"").run();
    run.expect_silent();
    assert!(host.work.file("two words").exists());
}

#[test]
fn a_mistake_in_the_other_settings_is_reported() {
    let host = Host::new(LockFiles);
    host.configure("require-redis = true");
    let run = host.tasklock("--name job --config etc/config.toml true");
    run.run().expect_code(78);

    let sent = host.expect_sent("could not start: ");
    assert_eq!(sent["outcome"], "failed");
    assert_eq!(sent["failures"], "");
}

#[test]
fn a_file_that_other_users_can_change_cannot_set_a_hook() {
    let host = Host::new(LockFiles);
    for (path, mode) in [
        ("etc/config.toml", 0o646),
        ("etc/config.toml", 0o664),
        ("etc", 0o757),
        ("etc", 0o775),
    ] {
        host.configure("");
        host.chmod(path, mode);
        let remedy = format!("(chmod go-w {})", host.work.file(path).display());
        host.expect_ignored("etc/config.toml", &remedy);
    }

    // A symlink from a safe directory doesn't help.
    symlink("etc/config.toml", host.work.file("link")).unwrap();
    host.expect_ignored("link", "other users can write to ");
    for subcommand in ["config", "doctor"] {
        let shown = host.tasklock(&format!("{subcommand} --config link")).run();
        shown.expect_in_stdout("notify is ignored");
    }

    // In a sticky directory such as /tmp, nobody else can replace the file.
    host.chmod("etc", 0o1777);
    host.tasklock("--name job --config link false").run();
    host.expect_sent("failed");
}

#[test]
fn no_spelling_of_a_path_hides_a_directory_that_others_can_write() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    host.configure("");
    fs::create_dir(host.work.file("shared")).unwrap();
    fs::rename(host.work.file("etc"), host.work.file("shared/etc")).unwrap();
    host.chmod("shared", 0o777);

    symlink("shared/etc", host.work.file("current")).unwrap();
    symlink("current/", host.work.file("link")).unwrap();
    host.expect_ignored("link/config.toml", "other users can write to ");

    let config = host.work.file("shared/etc/config.toml");
    let through_descriptors = format!("/proc/self/fd/../root{}", config.display());
    host.expect_ignored(&through_descriptors, "other users can write to ");
}

#[test]
fn a_file_directory_or_symlink_of_another_user_cannot_set_a_hook() {
    needs!(Root);
    for path in ["etc/config.toml", "etc", "link"] {
        let host = Host::new(LockFiles);
        symlink(host.configure(""), host.work.file("link")).unwrap();
        lchown(host.work.file(path), NOBODY, None).unwrap();
        host.expect_ignored("link", &format!("{path} belongs to another user"));
    }

    // The owner of a directory further up could replace everything below it.
    let host = Host::new(LockFiles);
    host.configure("");
    chown(host.work.path(), NOBODY, None).unwrap();
    host.expect_ignored("etc/config.toml", "belongs to another user");
}

#[test]
fn a_hook_can_come_through_a_pipe() {
    let host = Host::new(LockFiles);
    host.configure("");
    let script = "$T --name job --config <(cat etc/config.toml) false";
    let run = host
        .tasklock("")
        .with_binary("bash")
        .args(["-c", script])
        .run();
    run.expect_code(1).expect_silent();
    host.expect_sent("failed");
}

#[test]
fn config_and_doctor_mention_a_hook_without_showing_or_running_it() {
    on_both_stores(|host| {
        let config = host.configure("");
        for (args, fragment) in [
            ("config", "notify = \"(hidden)\""),
            ("config job --json", "(hidden)"),
            ("doctor", "a hook is set ("),
            ("doctor job --json", "a hook is set ("),
        ] {
            let from_file = host.tasklock(args).env("TASKLOCK_CONFIG", &config);
            let from_variable = host.tasklock(args).env("TASKLOCK_NOTIFY", "secret-webhook");
            for shown in [from_file.run(), from_variable.run()] {
                shown.expect_in_stdout(fragment);
                assert!(!shown.to_string().contains("secret-webhook"), "{shown}");
            }
        }
        host.expect_nothing_sent();
    });
}

#[test]
fn no_error_quotes_a_hook() {
    let host = Host::new(LockFiles);
    for (text, fragment) in [
        ("notify = curl secret", "config.toml:1: "),
        ("notify = \"curl \"secret\"\"", "config.toml:1: "),
        (
            "notify = ['curl', 'secret']",
            "must be a URL or a shell command",
        ),
        ("notify = true", "must be a URL or a shell command"),
        ("notfy = 'curl secret'", "did you mean notify?"),
    ] {
        host.work.write("config.toml", text);
        let run = host.tasklock("--name job --config config.toml true");
        refused(&run.run(), 78, fragment);
    }

    for (args, fragment) in [
        (
            &["--name=x", "--notfy=curl secret", "true"][..],
            "--notify?",
        ),
        (
            &["acquire", "x", "--notify", "curl secret"],
            "unknown option",
        ),
        (&["--notify", "curl secret", "true"], "missing --name"),
        (&["--name=x", "--notify"], "--notify needs a value"),
    ] {
        refused(&Cmd::tasklock().args(args).run(), 64, fragment);
    }
}

#[test]
fn a_cron_job_takes_the_hook_from_the_daemon_along_with_the_url() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let daemon = host.work.program("cron", fs::read("/bin/sh").unwrap());

    for (options, is_sent) in [("", true), ("--notify ''", false)] {
        let entry = format!("env -i PATH=/usr/bin:/bin {TASKLOCK} --name job {options} false; :");
        let cron = Cmd::new(daemon.to_str().unwrap()).args(["-c", &entry]);
        let cron = cron
            .env("TASKLOCK_URL", &host.url)
            .env("TASKLOCK_NOTIFY", RECORD);
        cron.directory(host.work.path()).run().expect_silent();
        assert_eq!(host.take_sent().len(), usize::from(is_sent));
    }
}
