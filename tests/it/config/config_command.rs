//! What `tasklock config` and `tasklock doctor` say about the settings.

use super::{ConfigFiles, Settings, set_mode, write_private};
use crate::support::rights::needs;
use crate::support::{Finished, Host, LockFiles};
use rstest::rstest;
use std::collections::BTreeSet;

/// The lines that `config` prints for a lock's section, without their comments.
fn section_lines(config: &Finished) -> BTreeSet<&str> {
    let lines = config
        .stdout
        .lines()
        .skip_while(|line| !line.starts_with('['));
    lines
        .map(|line| line.split(" # ").next().unwrap().trim())
        .collect()
}

#[test]
fn the_output_is_a_configuration_file_with_the_same_settings_but_no_password() {
    let files = ConfigFiles::with_user_file(
        r#"
        url = "redis://job:hunter2@a"
        ttl = 90
        quiet = true
        [lock."a job"]
        wait = "forever"
        reason = "\"quoted\" \u009b"
        once-key = "007"
        "#,
    );

    let original = files.tasklock("config").arg("a job").run();
    write_private(&files.home.file("copy.toml"), &original.stdout);
    let copy = files
        .tasklock("config --config copy.toml")
        .arg("a job")
        .run();

    for config in [&original, &copy] {
        config
            .expect_code(0)
            .expect_silent()
            .expect_not_printed("hunter2");
    }
    assert_eq!(section_lines(&original), section_lines(&copy));
    for line in [
        "url = \"redis://a:6379\"",
        "ttl = 90",
        "quiet = true",
        "once-key = \"007\"",
    ] {
        assert!(
            section_lines(&original).contains(&line),
            "{line}: {original}"
        );
    }
}

/// A bare number means seconds, so this TTL was probably meant as milliseconds. `TASKLOCK_TOKEN` is
/// a real environment variable, and gets no warning.
#[test]
fn settings_that_were_probably_not_meant_are_pointed_out() {
    let files = ConfigFiles::with_user_file("url = 'redis://h'\nttl = 60000");

    let run = files
        .tasklock("config")
        .env("TASKLOCK_WAIT", "2")
        .env("TASKLOCK_TOKEN", "x")
        .env("TASKLOCK_KEYPREFIX", "x:")
        .env("TASKLOCK_KEY_PREFIX", "\"staging:\"")
        .run();

    run.expect_code(0).expect_silent();
    for line in [
        "ttl = 60000 ",
        "# warning: TASKLOCK_KEYPREFIX has no effect (did you mean TASKLOCK_KEY_PREFIX?)\n",
        "# warning: TASKLOCK_WAIT has no effect (tasklock has no such environment variable: use an option or a configuration file)\n",
        "# warning: TASKLOCK_KEY_PREFIX: the quotes in \"staging:\" are part of the prefix (",
        "ttl: if a host crashes, its lock stays held for 16h40m",
    ] {
        run.expect_in_stdout(line);
    }
    assert_eq!(run.stdout.matches("# warning").count(), 4, "{run}");
}

/// Kubernetes describes each Service of a namespace to all of its pods.
#[rstest]
fn the_environment_variables_of_a_kubernetes_service_are_no_mistake(
    #[values("TASKLOCK_REDIS", "TASKLOCK")] service: &str,
    #[values("config", "doctor")] subcommand: &str,
) {
    let host = Host::new(LockFiles);
    let others = ["SERVICE_PORT", "SERVICE_PORT_TLS", "PORT", "PORT_6379_TCP"];
    let others = others.map(|suffix| format!("{service}_{suffix}"));
    let mistakes = ["TASKLOCK_REDIS_URL", "TASKLOCK_VALKEY_PORT"];
    let names = others.iter().map(String::as_str).chain(mistakes);
    let command = names.fold(host.tasklock(subcommand), |command, name| {
        command.env(name, "6379")
    });

    let without_host = command.clone().run();
    let with_host = command
        .env(&format!("{service}_SERVICE_HOST"), "192.0.2.1")
        .run();

    let count = |output: &str| output.matches("has no effect").count();
    assert_eq!(count(&without_host.stdout), 6, "{without_host}");
    assert_eq!(count(&with_host.stdout), 2, "{with_host}");
    for name in mistakes {
        with_host.expect_in_stdout(&format!("{name} has no effect"));
    }
}

/// Any name is valid in `[lock.NAME]`, so this output is how a user notices a typo such as
/// `bakcup`.
#[test]
fn the_sections_are_listed_and_the_one_that_applies_is_named() {
    needs!(LinuxHost);
    let files = ConfigFiles::new();
    files.write_system_file("[lock.backup]\n");
    files.write_user_file("[lock.\"a b\"]\n[lock.bakcup]\n");

    for (args, line_start, line_end) in [
        ("config", "# ", "[lock.backup]"),
        ("config", "# ", "[lock.\"a b\"]"),
        ("config", "# ", "[lock.bakcup]"),
        ("config backup", "[lock.backup]", "# this section applies"),
        (
            "config --name other",
            "[lock.other]",
            "# no configuration file has this section",
        ),
    ] {
        let config = files.tasklock_with_etc(args).run();

        config.expect_code(0).expect_silent();
        let matches = |line: &str| line.starts_with(line_start) && line.ends_with(line_end);
        assert!(config.stdout.lines().any(matches), "{line_end}: {config}");
    }
}

#[test]
fn a_url_from_a_url_file_is_shown_without_its_password() {
    let files = ConfigFiles::new();
    let url_file = write_private(&files.home.file("url"), "redis://:hunter2@h/2");

    let settings = Settings::shown_by(
        files
            .tasklock("config job")
            .env("TASKLOCK_URL_FILE", &url_file),
    );

    assert_eq!(settings.store(), "redis://h:6379/2");
    assert_eq!(settings.value("url-file"), url_file.to_str().unwrap());
    assert_eq!(settings.value("url"), "null");
}

#[test]
fn without_a_name_every_section_is_checked() {
    let files = ConfigFiles::with_user_file("[lock.good]\nttl = '2m'\n[lock.bad]\nttl = 'x'");

    for args in ["config", "config bad"] {
        files
            .tasklock(args)
            .run()
            .expect_error(78, "config.toml:4: ttl \"x\"");
    }
    files
        .tasklock("config good")
        .run()
        .expect_code(0)
        .expect_silent();
}

/// Lock files have no lease that the grace period has to fit into. Without a `url`, tasklock uses
/// lock files.
#[test]
fn a_kill_after_longer_than_the_ttl_is_refused_only_for_redis() {
    let files = ConfigFiles::with_user_file("[lock.a]\nkill-after = '1h'");

    files
        .tasklock("config")
        .run()
        .expect_code(0)
        .expect_silent();
    files
        .tasklock("doctor a --url local:")
        .run()
        .expect_code(0)
        .expect_silent();
    files
        .tasklock("doctor a")
        .run()
        .expect_code(0)
        .expect_silent()
        .expect_in_stdout("warning  settings      no Redis is configured: ");

    files.write_user_file("[lock.a]\nkill-after = '1h'\nurl = 'redis://h'");
    files
        .tasklock("config")
        .run()
        .expect_error(78, "config.toml:2: kill-after: a ttl of 1m is too short");
}

#[test]
fn an_invalid_url_in_any_section_is_refused() {
    let files = ConfigFiles::with_user_file("[lock.job]\nurl = 'http://h'");

    files
        .tasklock("config")
        .run()
        .expect_error(78, ":2: url: the store URL has no known scheme");
}

#[test]
fn a_section_that_requires_redis_but_selects_lock_files_gets_a_warning() {
    let files = ConfigFiles::with_user_file("[lock.job]\nurl = 'local:'\nrequire-redis = true");

    files
        .tasklock("config")
        .run()
        .expect_code(0)
        .expect_in_stdout("selects local lock files instead of Redis (runs exit with 78");
}

/// Finds doctor's line with this `level` and `text`, and returns the next line, which has the advice.
#[track_caller]
fn expect_finding_and_get_advice<'a>(doctor: &'a Finished, level: &str, text: &str) -> &'a str {
    let mut lines = doctor.stdout.lines();
    let is_found = lines.any(|line| line.starts_with(level) && line.contains(text));
    assert!(is_found, "no {level} {text:?}: {doctor}");
    lines.next().unwrap_or_default()
}

#[test]
fn doctor_warns_about_an_unused_section_only_if_its_name_looks_like_a_typo() {
    let host = Host::new(LockFiles);
    host.tasklock("--name backup true").run().expect_code(0);

    host.work
        .write("config.toml", "[lock.backup]\n[lock.import]");
    let doctor = host.tasklock("doctor --config config.toml").run();
    doctor.expect_code(0);
    expect_finding_and_get_advice(
        &doctor,
        "note",
        "[lock.import]: no run of this lock is recorded",
    );

    host.work
        .write("config.toml", "[lock.bakup]\nmax-runtime = '1h'");
    let doctor = host.tasklock("doctor --config config.toml").run();
    doctor.expect_code(1);
    let advice = expect_finding_and_get_advice(
        &doctor,
        "warning",
        "[lock.bakup]: no run of this lock is recorded",
    );
    assert!(advice.contains("did you mean [lock.backup]?"), "{advice}");
}

#[test]
fn doctor_warns_about_an_unreadable_system_file() {
    needs!(LinuxHost);
    let files = ConfigFiles::new();
    files.write_user_file(format!("url = '{}'", files.local_url()));
    set_mode(&files.write_system_file("max-runtime = '1h'"), 0o000);

    let doctor = files.tasklock_with_etc("doctor").run();

    doctor.expect_code(1);
    let advice = expect_finding_and_get_advice(
        &doctor,
        "warning",
        "so its settings do not apply to your runs",
    );
    assert!(advice.contains("chmod 640"), "{advice}");
}

#[test]
fn a_section_with_a_wildcard_is_said_not_to_be_a_pattern() {
    let files = ConfigFiles::with_user_file("[lock.\"deploy-*\"]\nwait = 5\n[lock.db]\nwait = 5");

    for args in ["config", "config deploy-web", "doctor"] {
        files
            .tasklock(args)
            .url(&files.local_url())
            .run()
            .expect_code(0)
            .expect_in_stdout("[lock.\"deploy-*\"] is not a pattern")
            .expect_not_printed("[lock.db] is not");
    }
}

#[test]
fn redis_url_is_mentioned_only_if_it_is_set_and_no_store_is_configured() {
    let files = ConfigFiles::new();
    let url = "redis://:hunter2@127.0.0.1:1";

    for args in [
        "config",
        "doctor",
        "--name job --dry-run true",
        "--name job --require-redis true",
    ] {
        let with_variable = files.tasklock(args).env("REDIS_URL", url);

        let finished = with_variable.clone().run();
        let output = format!("{}{}", finished.stdout, finished.stderr);
        assert!(output.contains("does not read REDIS_URL"), "{finished}");
        finished
            .expect_not_printed("hunter2")
            .expect_not_printed("127.0.0.1");

        let with_store = with_variable.env("TASKLOCK_URL", files.local_url());
        with_store.run().expect_not_printed("REDIS_URL");
        files.tasklock(args).run().expect_not_printed("REDIS_URL");
    }
}

#[test]
fn the_warning_about_a_missing_redis_names_a_guessed_environment_variable() {
    let run = ConfigFiles::new()
        .tasklock("--name job --dry-run true")
        .env("TASKLOCK_REDIS_URL", "redis://:hunter2@127.0.0.1:1")
        .run();

    run.expect_in_stderr("does not read TASKLOCK_REDIS_URL")
        .expect_not_printed("hunter2");
}
