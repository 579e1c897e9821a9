//! What `tasklock config` prints, and what it hides.

use super::{Host, Settings, refused, set_mode, write};
use crate::support::Scratch;
use crate::support::rights::needs;

#[test]
fn the_settings_are_printed_as_a_file_that_says_the_same() {
    let host = Host::with_user(
        "url = \"redis://job:hunter2@a\"\nttl = 90\nquiet = true\n\
         [lock.\"a job\"]\nwait = \"forever\"\nreason = \"\\\"quoted\\\" \\u009b\"\nonce-key = \"007\"\n",
    );
    let shown = |run: crate::support::Cmd| {
        let run = run.args(["config", "a job"]).run();
        run.expect_code(0).expect_silent();
        assert!(!run.stdout.contains("hunter2"), "{run}");
        run.stdout.clone()
    };
    let settings = |text: &str| -> Vec<String> {
        let lines = text.lines().skip_while(|line| !line.starts_with('['));
        lines
            .map(|line| line.split(" # ").next().unwrap().trim().to_owned())
            .collect()
    };
    let first = shown(host.at_home());
    let copy = write(&host.home.file("copy.toml"), &first);
    let again = shown(host.at_home().env("TASKLOCK_CONFIG", copy));
    assert_eq!(settings(&first), settings(&again));
    for line in [
        "url = \"redis://a:6379\"",
        "ttl = 90",
        "quiet = true",
        "once-key = \"007\"",
    ] {
        assert!(
            settings(&first).iter().any(|it| it == line),
            "{line}: {first}"
        );
    }
}

#[test]
fn settings_that_were_probably_not_meant_are_pointed_out() {
    let host = Host::with_user("url = \"redis://h\"\nttl = 60000\n");
    let run = host
        .at_home()
        .env("TASKLOCK_WAIT", "2")
        .env("TASKLOCK_TOKEN", "x");
    let run = run
        .env("TASKLOCK_KEYPREFIX", "x:")
        .env("TASKLOCK_KEY_PREFIX", "\"staging:\"");
    let run = run.arg("config").run();
    run.expect_code(0).expect_silent();
    for line in [
        "ttl = 60000 ",
        "# warning: TASKLOCK_KEYPREFIX has no effect (did you mean TASKLOCK_KEY_PREFIX?)\n",
        "# warning: TASKLOCK_WAIT has no effect (tasklock has no such environment variable: use an option or a configuration file)\n",
        "# warning: TASKLOCK_KEY_PREFIX: the quotes in \"staging:\" are part of the prefix (",
        "ttl: if a host crashes, its lock stays held for 16h40m",
    ] {
        assert!(run.stdout.contains(line), "{line}: {run}");
    }
    assert_eq!(run.stdout.matches("# warning").count(), 4, "{run}");
}

/// A mistyped name in `[lock.NAME]` cannot be an error.
#[test]
fn the_sections_are_listed_and_the_one_that_applies_is_named() {
    needs!(LinuxHost);
    let host = Host::new();
    host.system("[lock.backup]\n");
    host.user("[lock.\"a b\"]\n[lock.bakcup]\n");
    let lines = |words: &[&str]| {
        let run = host.tasklock().arg("config").args(words.to_vec()).run();
        run.expect_code(0).expect_silent();
        run.stdout.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let has = |lines: &[String], start: &str, end: &str| {
        assert!(
            lines
                .iter()
                .any(|it| it.starts_with(start) && it.ends_with(end)),
            "{lines:?}"
        );
    };
    let all = lines(&[]);
    for section in ["[lock.backup]", "[lock.\"a b\"]", "[lock.bakcup]"] {
        has(&all, "# ", section);
    }
    has(
        &lines(&["backup"]),
        "[lock.backup]",
        "# this section applies",
    );
    has(
        &lines(&["--name", "other"]),
        "[lock.other]",
        "# no configuration file has this section",
    );
}

#[test]
fn a_url_from_a_file_of_its_own_is_shown_without_its_password() {
    let host = Host::new();
    let file = write(&host.home.file("url"), "redis://:hunter2@h/2");
    let settings = Settings::of(host.at_home().env("TASKLOCK_URL_FILE", &file), "job");
    assert_eq!(settings.store(), "redis://h:6379/2");
    assert_eq!(settings.value("url-file"), file.to_str().unwrap());
    assert_eq!(settings.value("url"), "null");
}

#[test]
fn without_a_name_every_section_is_checked() {
    let host = Host::with_user("[lock.a]\nttl = \"2m\"\n[lock.b]\nttl = \"x\"\n");
    let config = |words: &[&str]| host.at_home().arg("config").args(words.to_vec()).run();
    refused(&config(&[]), 78, &["config.toml:4: ttl \"x\""]);
    refused(&config(&["b"]), 78, &["config.toml:4: ttl \"x\""]);
    config(&["a"]).expect_code(0).expect_silent();
    host.user("[lock.a]\nkill-after = \"1h\"\n");
    config(&[]).expect_code(0).expect_silent();
    let doctor = host.at_home().args(["doctor", "a"]).run();
    doctor.expect_code(0).expect_silent();
    assert!(
        doctor
            .stdout
            .contains("warning  settings      no Redis is configured: "),
        "{doctor}"
    );
    host.at_home()
        .args(["doctor", "a", "--url", "local:"])
        .run()
        .expect_code(0)
        .expect_silent();
    host.user("[lock.a]\nkill-after = \"1h\"\nurl = \"redis://h\"\n");
    refused(
        &config(&[]),
        78,
        &["config.toml:2: kill-after: a ttl of 1m is too short"],
    );
}

#[test]
fn subcommands_use_the_section_of_their_lock() {
    let host = Host::with_user("[lock.a]\nurl = \"local:/nonexistent/locks\"\n");
    let ask = |words: &[&str]| host.at_home().args(words.to_vec()).run();
    for words in [
        &["status", "a"][..],
        &["status", "--name", "a"],
        &["forget", "a"],
    ] {
        refused(&ask(words), 78, &["/nonexistent/locks"]);
    }
    ask(&["status", "b", "c"]).expect_code(0);
    refused(
        &ask(&["status", "b", "a"]),
        64,
        &["in different stores: use a separate command for each store"],
    );
}

#[test]
fn doctor_finds_settings_that_do_not_do_what_was_meant() {
    needs!(LinuxHost);
    let host = Host::new();
    let locks = Scratch::new();
    let url = format!("url = \"local:{}\"\n", locks.path().display());
    host.user(&url);
    let tasklock = || host.tasklock().env("TASKLOCK_HOLDER", "a");
    tasklock()
        .args(["--name", "backup", "true"])
        .run()
        .expect_code(0);
    let doctor = |level: &str, text: &str, advice: &str| {
        let run = tasklock().arg("doctor").run();
        run.expect_code(i32::from(level == "warning"));
        let lines: Vec<_> = run.stdout.lines().collect();
        let at = lines
            .iter()
            .position(|line| line.starts_with(level) && line.contains(text));
        let at = at.unwrap_or_else(|| panic!("{text}: {run}"));
        assert!(
            advice.is_empty() || lines[at + 1].contains(advice),
            "{advice}: {run}"
        );
    };
    host.user(format!("{url}[lock.backup]\n[lock.import]\n"));
    doctor("ok", "[lock.import]: no run of this lock is recorded", "");
    host.user(format!("{url}[lock.bakup]\nmax-runtime = \"1h\"\n"));
    doctor(
        "warning",
        "[lock.bakup]: no run of this lock is recorded",
        "did you mean [lock.backup]?",
    );
    set_mode(&host.system("max-runtime = \"1h\"\n"), 0);
    doctor(
        "warning",
        "so its settings do not apply to your runs",
        "chmod 640",
    );
}
