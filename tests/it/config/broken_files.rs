//! What still works if a configuration file has a mistake, or if other users can change it.

use std::fs;
use std::path::PathBuf;

use rstest::rstest;

use super::{ConfigFiles, set_mode, write_private};
use crate::support::chat::Chat;
use crate::support::rights::needs;
use crate::support::{Host, LockFiles};

const NOTIFY_LINE: &str = "notify = 'echo \"$TASKLOCK_MESSAGE\" >sent'";

/// Runs a job with a broken file, and returns what the hook was told.
fn notification_with_config(host: &Host, text: impl AsRef<[u8]>, mode: u32) -> String {
    let _ = fs::remove_file(host.work.file("sent"));
    set_mode(&write_private(&host.work.file("config.toml"), text), mode);

    let run = host.tasklock("--config config.toml --name job true").run();
    run.expect_code(78);
    host.work.read("sent")
}

/// A mistake in the file keeps jobs from running, which is just when a notification is needed. So a
/// `notify` command above the mistake is still run, and gets the error message.
#[test]
fn a_broken_file_still_supplies_its_hook() {
    let host = Host::new(LockFiles);
    for mistake in [
        &b"max-runtme = '1h'"[..],
        b"[lock.other]\nwiat = '1h'",
        b"once-since = '01:00'",
        b"ttl = 5m",
        b"ttl = 'never'",
        b"[lock.job",
        b"url-file = 'a'\nurl = 'b'\nquiet = 2",
        b"# caf\xe9",
    ] {
        let text = [NOTIFY_LINE.as_bytes(), b"\n", mistake].concat();
        let sent = notification_with_config(&host, &text, 0o600);
        assert!(sent.contains("config.toml"), "{}", mistake.escape_ascii());

        // As usual, the hook is ignored if other users can change the file.
        assert_eq!(notification_with_config(&host, &text, 0o662), "");
    }

    // An unknown key doesn't cast doubt on the keys below it.
    assert_ne!(
        notification_with_config(&host, format!("tlt = 5\n{NOTIFY_LINE}"), 0o600),
        ""
    );
}

/// A broken file's `notify` command normally reports the mistake. After a syntax error, the command
/// may be cut short or belong to another section. An empty result means that it wasn't run.
#[test]
fn a_hook_in_or_after_a_line_with_a_syntax_error_is_not_run() {
    let host = Host::new(LockFiles);
    for text in [
        format!("ttl = '5m\n{NOTIFY_LINE}").as_bytes(),
        format!("[lock.job]\n[lock.other\n{NOTIFY_LINE}").as_bytes(),
        b"notify = \"echo cut >sent \"short\"\"",
        b"notify = \"\"\"\necho x >sent\n\\q\"\"\"",
        b"notify = 'echo caf\xe9 >sent'",
        b"notfy = 'echo x >sent'",
        b"notify = '''\necho x >sent\n",
    ] {
        assert_eq!(
            notification_with_config(&host, text, 0o600),
            "",
            "{}",
            text.escape_ascii()
        );
    }
}

/// Unlike a command, a URL can do no harm if it was meant for another lock.
#[rstest]
#[case::below_a_syntax_error("url = 'local:\nnotify = 'URL'", 1)]
#[case::misspelled_key("notfy = 'URL'", 1)]
#[case::syntax_error_in_its_line("notify = 'URL'x'", 0)]
fn a_broken_file_supplies_a_webhook_whose_own_line_is_valid_toml(
    #[case] text: &str,
    #[case] messages: usize,
) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);

    notification_with_config(&host, text.replace("URL", &chat.url()), 0o600);

    assert_eq!(chat.take_messages().len(), messages);
}

/// 78 is a configuration error. `doctor` without a lock name only warns (1), and other locks aren't
/// affected.
#[test]
fn config_and_doctor_refuse_the_sections_that_runs_refuse() {
    let host = Host::new(LockFiles);
    // The unknown time zone makes `once-since` unusable.
    let run = |args| {
        host.tasklock(args)
            .env("TASKLOCK_CONFIG", "config.toml")
            .env("TZ", "Mars/Olympus")
            .run()
    };

    for (section, message) in [
        ("slots = 2\non-unavailable = 'run'", ":3: on-unavailable: "),
        ("once-since = '01:00'", "no time zone data"),
        ("key-prefix = 'a{b'", ":2: key-prefix "),
    ] {
        host.work
            .write("config.toml", format!("[lock.job]\n{section}"));

        run("--name job echo ran")
            .expect_exact_stdout("")
            .expect_in_stderr(message);
        for args in ["config", "config job", "doctor job"] {
            run(args).expect_error(78, message);
        }
        run("doctor").expect_code(1).expect_in_stdout(message);
        run("config other").expect_code(0);
    }
}

/// `replace` displaces older runs while this run waits for the lock, so it needs a wait. A run
/// reports that as a usage error (64), and the subcommands as a configuration error (78).
#[rstest]
fn replace_without_wait_is_refused_only_if_its_lock_is_named(#[values("", "wait = 0")] wait: &str) {
    let host = Host::new(LockFiles);
    host.work.write(
        "config.toml",
        format!("[lock.job]\nreplace = 'waiting'\n{wait}"),
    );
    let run = |args| {
        host.tasklock(args)
            .env("TASKLOCK_CONFIG", "config.toml")
            .run()
    };

    run("--name job echo ran").expect_error(64, ":2: replace needs ");
    for args in ["config job", "doctor job"] {
        run(args).expect_error(78, ":2: replace needs ");
    }

    // The file as a whole is valid, because the command line may add --wait.
    for args in ["--name job --wait 1m true", "config", "doctor"] {
        run(args).expect_code(0);
    }
}

/// `replace` needs a wait, but each job's command line may add `--wait`.
#[test]
fn replace_without_wait_is_accepted_at_the_top_level() {
    let files = ConfigFiles::with_user_file("replace = 'waiting'\n[lock.job]\nttl = '1m'");

    files.tasklock("config job").run().expect_code(0);
}

/// Writes a configuration file that other users can reach. Its path has a space, so that advice has
/// to quote it.
fn config_with_modes(host: &Host, text: &str, file_mode: u32, directory_mode: u32) -> PathBuf {
    set_mode(host.work.path(), 0o755);
    fs::create_dir(host.work.file("a b")).unwrap();
    set_mode(&host.work.file("a b"), directory_mode);

    let config = host.work.write("a b/config.toml", text);
    set_mode(&config, file_mode);
    config
}

/// `report` names a file that each run overwrites, so anyone who can edit the setting could destroy
/// the user's files. The configuration file is in a subdirectory beside `precious`.
#[rstest]
#[case::file(0o646, 0o755, "(chmod o-w 'DIR/config.toml')")]
#[case::directory(0o644, 0o757, "(chmod o-w 'DIR')")]
#[case::both(0o666, 0o777, "(chmod o-w 'DIR/config.toml' 'DIR')")]
fn report_is_ignored_in_a_file_that_everyone_can_change(
    #[case] file_mode: u32,
    #[case] directory_mode: u32,
    #[case] advice: &str,
) {
    let host = Host::new(LockFiles);
    host.work.write("precious", "keep this");
    let settings = "[lock.job]\nreport = '../precious'";
    let config = config_with_modes(&host, settings, file_mode, directory_mode);
    let run = |args| host.tasklock(args).env("TASKLOCK_CONFIG", &config).run();

    let advice = advice.replace("DIR", config.parent().unwrap().to_str().unwrap());
    run("-q --name job true")
        .expect_warning(":2: report is ignored")
        .expect_in_stderr(&advice);
    run("-q --name job --report other true")
        .expect_code(0)
        .expect_silent();

    // A run with an invalid option or key writes its report in another way.
    run("-q --name job --ttl x true").expect_code(64);
    fs::write(&config, format!("{settings}\ntlt = 1")).unwrap();
    run("-q --name job true").expect_code(78);

    assert_eq!(host.work.read("precious"), "keep this");
}

/// `report` names a file that each run overwrites, so it is ignored if everyone can edit the
/// setting. Its path is relative to the configuration file, which is in a subdirectory.
#[rstest]
#[case::group_writable(0o664, 0o775)]
#[case::sticky_directory(0o644, 0o1777)]
fn report_applies_in_a_file_that_not_everyone_can_change(
    #[case] file_mode: u32,
    #[case] directory_mode: u32,
) {
    let host = Host::new(LockFiles);
    let config = config_with_modes(
        &host,
        "[lock.job]\nreport = '../report'",
        file_mode,
        directory_mode,
    );

    let run = host
        .tasklock("-q --name job true")
        .env("TASKLOCK_CONFIG", config)
        .run();

    run.expect_code(0).expect_silent();
    assert!(host.work.read("report").contains("\"outcome\""));
}

/// `notify` runs a shell command, so tasklock ignores it if other users could have written it.
#[test]
fn a_hook_in_a_group_writable_file_gets_a_warning() {
    needs!(Root); // Any other user's group may be private.
    let host = Host::new(LockFiles);
    let config = config_with_modes(&host, "[lock.job]\nnotify = 'true'", 0o664, 0o775);

    let run = host
        .tasklock("-q --name job true")
        .env("TASKLOCK_CONFIG", &config)
        .run();

    let directory = config.parent().unwrap().display();
    run.expect_warning(&format!(
        "(chmod go-w '{directory}/config.toml' '{directory}')"
    ));
}
