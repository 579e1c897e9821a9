//! Hooks in configuration files: which files may set one, and that it is never shown.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, lchown, symlink};
use std::path::PathBuf;

use rstest::rstest;

use super::{RECORDING_HOOK, expect_no_notification, expect_one_notification, take_notifications};
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, TASKLOCK};

const NOBODY: Option<u32> = Some(65534);

/// Writes `etc/config.toml`, which sets the recording hook for all locks. Only its owner can change it.
fn write_config_with_hook(host: &Host, more_settings: &str) -> PathBuf {
    fs::create_dir_all(host.work.file("etc")).unwrap();
    let text = format!("notify = '''{RECORDING_HOOK} # secret-webhook'''\n{more_settings}");
    let path = host.work.write("etc/config.toml", text);

    chmod(host, "etc", 0o755);
    chmod(host, "etc/config.toml", 0o644);
    path
}

fn chmod(host: &Host, path: &str, mode: u32) {
    fs::set_permissions(host.work.file(path), Permissions::from_mode(mode)).unwrap();
}

/// Runs a failing job with `config`, and expects a warning with this `reason` instead of a notification.
#[track_caller]
fn expect_hook_ignored(host: &Host, config: &str, reason: &str) {
    let run = host
        .tasklock(&format!("-q --name job --config {config}"))
        .sh("exit 3")
        .run();

    run.expect_error(3, ":1: notify is ignored, because ")
        .expect_in_stderr(reason)
        .expect_not_printed("secret");
    expect_no_notification(host);
}

/// The file sets a hook for all locks, which is the hook that the `expect_*` calls observe. The
/// sections and an empty `--notify=` override it.
#[test]
fn a_lock_can_have_its_own_hook_or_none() {
    let host = Host::new(LockFiles);
    let config = write_config_with_hook(
        &host,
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
    expect_no_notification(&host);
    assert!(host.work.file("own").exists());

    fail("--name job");
    expect_one_notification(&host, "failed");
}

#[test]
fn quotes_in_tasklock_notify_are_left_to_the_shell() {
    let host = Host::new(LockFiles);
    let run = host.tasklock("--name job false");
    let run = run.env("TASKLOCK_NOTIFY", "\"touch\" \"two words\"").run();

    run.expect_silent();
    assert!(host.work.file("two words").exists());
}

/// The number of failures in a row is empty, because it comes from the store, which this run never
/// opens.
#[test]
fn a_configuration_error_is_reported_to_the_hook_in_the_same_file() {
    let host = Host::new(LockFiles);
    // This setting conflicts with the lock files.
    write_config_with_hook(&host, "require-redis = true");

    let run = host.tasklock("--name job --config etc/config.toml true");
    run.run().expect_code(78);

    let notification = expect_one_notification(&host, "could not start: ");
    assert_eq!(notification["outcome"], "failed");
    assert_eq!(notification["TASKLOCK_FAILURES"], "");
}

/// A hook is a shell command, so anyone who can change the file could run code as the job's user.
/// `config/private_groups.rs` covers the permissions of the group.
#[test]
fn a_file_that_other_users_can_change_cannot_set_a_hook() {
    let host = Host::new(LockFiles);

    for (path, mode) in [("etc/config.toml", 0o646), ("etc", 0o757)] {
        write_config_with_hook(&host, "");
        chmod(&host, path, mode);
        let remedy = format!("(chmod go-w {})", host.work.file(path).display());
        expect_hook_ignored(&host, "etc/config.toml", &remedy);
    }

    // A symlink from a safe directory doesn't help.
    symlink("etc/config.toml", host.work.file("link")).unwrap();
    expect_hook_ignored(&host, "link", "other users can write to ");
    for subcommand in ["config", "doctor"] {
        let shown = host.tasklock(&format!("{subcommand} --config link")).run();
        shown.expect_in_stdout("notify is ignored");
    }

    // In a sticky directory such as /tmp, nobody else can replace the file.
    chmod(&host, "etc", 0o1777);
    host.tasklock("--name job --config link false").run();
    expect_one_notification(&host, "failed");
}

/// A hook is ignored if other users could replace its configuration file, because it runs as the
/// job's user. Here, both paths lead through the world-writable directory `shared`.
#[test]
fn no_spelling_of_a_path_hides_a_directory_that_others_can_write() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    write_config_with_hook(&host, "");
    fs::create_dir(host.work.file("shared")).unwrap();
    fs::rename(host.work.file("etc"), host.work.file("shared/etc")).unwrap();
    chmod(&host, "shared", 0o777);

    symlink("shared/etc", host.work.file("current")).unwrap();
    symlink("current/", host.work.file("link")).unwrap();
    expect_hook_ignored(&host, "link/config.toml", "other users can write to ");

    let config = host.work.file("shared/etc/config.toml");
    let through_descriptors = format!("/proc/self/fd/../root{}", config.display());
    expect_hook_ignored(&host, &through_descriptors, "other users can write to ");
}

/// A hook is a shell command, so the other user could run code as root.
#[test]
fn a_file_directory_or_symlink_of_another_user_cannot_set_a_hook() {
    needs!(Root);
    for path in ["etc/config.toml", "etc", "link"] {
        let host = Host::new(LockFiles);
        symlink(write_config_with_hook(&host, ""), host.work.file("link")).unwrap();
        lchown(host.work.file(path), NOBODY, None).unwrap();
        expect_hook_ignored(&host, "link", &format!("{path} belongs to another user"));
    }

    // The owner of a directory further up could replace everything below it.
    let host = Host::new(LockFiles);
    write_config_with_hook(&host, "");
    chown(host.work.path(), NOBODY, None).unwrap();
    expect_hook_ignored(&host, "etc/config.toml", "belongs to another user");
}

/// A hook is only accepted from a file that other users can't change. A pipe has to pass that check.
#[test]
fn a_hook_can_come_through_a_pipe() {
    let host = Host::new(LockFiles);
    write_config_with_hook(&host, "");
    let script = "tasklock --name job --config <(cat etc/config.toml) false";

    let run = host.command("bash").args(["-c", script]).run();

    run.expect_code(1).expect_silent();
    expect_one_notification(&host, "failed");
}

/// A hook often contains a secret URL. In this test, both hooks contain "secret-webhook".
#[test]
fn config_and_doctor_mention_a_hook_without_showing_or_running_it() {
    let host = Host::new(LockFiles);
    let config = write_config_with_hook(&host, "");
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
            shown.expect_not_printed("secret-webhook");
        }
    }
    expect_no_notification(&host);
}

#[test]
fn an_error_in_a_configuration_file_does_not_quote_the_hook() {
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
        run.run()
            .expect_error(78, fragment)
            .expect_not_printed("secret");
    }
}

#[test]
fn a_usage_error_does_not_quote_the_hook() {
    let host = Host::new(LockFiles);

    for (command, fragment) in [
        ("tasklock --name=x --notfy='curl secret' true", "--notify?"),
        (
            "tasklock acquire x --notify 'curl secret'",
            "unknown option",
        ),
        ("tasklock --notify 'curl secret' true", "missing --name"),
        ("tasklock --name=x --notify", "--notify needs a value"),
    ] {
        host.shell(command)
            .run()
            .expect_error(64, fragment)
            .expect_not_printed("secret");
    }
}

/// cron clears the environment of its jobs, so tasklock reads the environment of the daemon.
#[rstest]
#[case::inherited("", 1)]
#[case::turned_off("--notify ''", 0)]
#[case::refused_line("--notify true --typo 2>/dev/null", 1)]
fn a_cron_job_takes_the_hook_from_the_daemon_along_with_the_url(
    #[case] option: &str,
    #[case] notifications: usize,
) {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    // A shell called "cron" stands in for the daemon. The final `:` keeps it alive as the parent.
    let daemon = host.work.program("cron", fs::read("/bin/sh").unwrap());
    let entry = format!("env -i PATH=/usr/bin:/bin {TASKLOCK} --name job {option} false; :");
    let cron = host.command(daemon.to_str().unwrap()).args(["-c", &entry]);

    cron.env("TASKLOCK_NOTIFY", RECORDING_HOOK)
        .run()
        .expect_silent();

    assert_eq!(take_notifications(&host).len(), notifications);
}

/// Either name overrides the other: an option beats a lock's section, which beats the top of the
/// file. Both names in one place are an error, and the file's hook is told about an error in the
/// file.
#[rstest]
#[case::alone("notify-all = HOOK", "", 0, 1)]
#[case::lock_widens("notify = HOOK\nlock.job.notify-all = HOOK", "", 0, 1)]
#[case::lock_narrows("notify-all = HOOK\nlock.job.notify = HOOK", "", 0, 0)]
#[case::lock_turns_off("notify-all = HOOK\nlock.job.notify = false", "", 0, 0)]
#[case::option_overrides("notify-all = HOOK", "--notify true", 0, 0)]
#[case::conflict_in_a_file_is_reported("notify-all = HOOK\nnotify = HOOK", "", 78, 1)]
#[case::conflicting_options("", "--notify true --notify-all true", 64, 0)]
#[case::conflicting_options_reversed("", "--notify-all true --notify true", 64, 0)]
fn notify_and_notify_all_are_one_setting(
    #[case] config: &str,
    #[case] options: &str,
    #[case] code: i32,
    #[case] hook_calls: usize,
) {
    let host = Host::new(LockFiles);
    let config = host
        .work
        .write("config.toml", config.replace("HOOK", "'echo >>calls'"));
    // After this failure, a success is a recovery, which only notify-all reports.
    host.tasklock("--name job false").run().expect_code(1);

    let run = host
        .tasklock(&format!("--name job {options} true"))
        .env("TASKLOCK_CONFIG", config)
        .run();

    run.expect_code(code);
    assert_eq!(host.work.read("calls").lines().count(), hook_calls);
}

/// `doctor` prints a command that sends a test message by failing on purpose. That failure must not
/// reach the real lock's history or report.
#[test]
fn the_command_that_doctor_suggests_tests_the_hook_of_a_lock_and_leaves_no_record() {
    let host = Host::new(LockFiles);
    // The lock's name needs quotes, and looks like an option.
    let settings = format!("once-per = '1h'\nreport = 'report'\nnotify = '{RECORDING_HOOK}'");
    host.work
        .write("config.toml", format!("[lock.'-a b']\n{settings}"));
    let doctor = host.tasklock("doctor --config config.toml").run();
    let (_, advice) = doctor.stdout.split_once("message, run: ").unwrap();

    host.shell(advice.lines().next().unwrap()).run();

    let notification = expect_one_notification(&host, "notify-test");
    assert_eq!(notification["name"], "-a b");
    host.tasklock("list")
        .run()
        .expect_code(0)
        .expect_not_printed("-a b");
    assert!(!host.work.file("report").exists());
}

#[rstest]
fn the_command_that_doctor_suggests_does_not_wait_for_a_jitter(
    #[values("", "[lock.job]")] section: &str,
) {
    let host = Host::new(LockFiles);
    let hook = host.own_hook("touch alerted");
    host.work.write(
        "config.toml",
        format!("{section}\njitter = '20d'\nnotify = '{hook}'"),
    );
    let doctor = host.tasklock("doctor --config config.toml").run();
    let (_, advice) = doctor.stdout.split_once("message, run: ").unwrap();

    host.shell(advice.lines().next().unwrap()).run();

    assert!(host.work.file("alerted").exists());
}
