//! What still works if a configuration file has a mistake, or if other users can change it.

use std::fs;

use super::{refused, set_mode, write};
use crate::support::{Host, LockFiles, on_both_stores};

const HOOK: &str = "notify = 'echo \"$TASKLOCK_MESSAGE\" >sent'";

/// Runs a job with a broken file, and returns what the hook was told.
fn sent_with(host: &Host, text: impl AsRef<[u8]>, mode: u32) -> String {
    let _ = fs::remove_file(host.work.file("sent"));
    set_mode(&write(&host.work.file("config.toml"), text), mode);

    let run = host.tasklock("--config config.toml --name job true").run();
    run.expect_code(78);
    host.work.read("sent")
}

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
        let text = [HOOK.as_bytes(), b"\n", mistake].concat();
        let sent = sent_with(&host, &text, 0o600);
        assert!(sent.contains("config.toml"), "{}", mistake.escape_ascii());

        // The rules about permissions apply as usual.
        assert_eq!(sent_with(&host, &text, 0o660), "");
    }

    // An unknown key doesn't cast doubt on the keys below it.
    assert_ne!(sent_with(&host, format!("tlt = 5\n{HOOK}"), 0o600), "");
}

#[test]
fn a_hook_that_a_syntax_error_casts_doubt_on_is_not_run() {
    let host = Host::new(LockFiles);
    for text in [
        format!("ttl = 5m\n{HOOK}").as_bytes(),
        format!("[lock.job]\n[lock.other\n{HOOK}").as_bytes(),
        b"notify = \"echo cut >sent \"short\"\"",
        b"notify = \"\"\"\necho x >sent\n\\q\"\"\"",
        b"notify = 'echo caf\xe9 >sent'",
    ] {
        assert_eq!(sent_with(&host, text, 0o600), "", "{}", text.escape_ascii());
    }
}

#[test]
fn config_and_doctor_refuse_the_sections_that_runs_refuse() {
    on_both_stores(|host| {
        for (section, fragment) in [
            ("slots = 2\non-unavailable = 'run'", ":3: on-unavailable: "),
            ("once-since = '01:00'", "no time zone data"),
            ("key-prefix = 'a{b'", ":2: key-prefix "),
        ] {
            write(&host.work.file("c.toml"), format!("[lock.job]\n{section}"));
            let run = |args| {
                let run = host.tasklock(args).env("TASKLOCK_CONFIG", "c.toml");
                run.env("TZ", "Mars/Olympus").run()
            };

            let job = run("--name job echo ran");
            job.expect_exact_stdout("").expect_in_stderr(fragment);
            for args in ["config", "config job", "doctor job"] {
                refused(&run(args), 78, &[fragment]);
            }
            run("doctor").expect_code(1).expect_in_stdout(fragment);
            run("config other").expect_code(0);
        }
    });
}

#[test]
fn replace_without_wait_is_only_refused_for_the_lock_that_is_asked_about() {
    let host = Host::new(LockFiles);
    for section in ["replace = 'waiting'", "replace = 'waiting'\nwait = 0"] {
        write(&host.work.file("c.toml"), format!("[lock.job]\n{section}"));
        let run = |args| host.tasklock(args).env("TASKLOCK_CONFIG", "c.toml").run();

        refused(&run("--name job echo ran"), 64, &[":2: replace needs "]);
        for args in ["config job", "doctor job"] {
            refused(&run(args), 78, &[":2: replace needs "]);
        }
        for args in ["--name job --wait 1m true", "config", "doctor"] {
            run(args).expect_code(0);
        }
    }
}

#[test]
fn replace_for_all_locks_may_rely_on_the_jobs_command_lines() {
    let host = super::Host::with_user("replace = 'waiting'\n[lock.job]\nttl = '1m'");
    host.at_home().args(["config", "job"]).run().expect_code(0);
}

#[test]
fn config_checks_the_store_of_every_section() {
    let host = super::Host::with_user("[lock.job]\nurl = 'http://h'");
    let config = || host.at_home().arg("config").run();
    refused(
        &config(),
        78,
        &[":2: url: the store URL has no known scheme"],
    );

    host.user("[lock.job]\nurl = 'local:'\nrequire-redis = true");
    let warning = "selects local lock files instead of Redis (runs exit with 78";
    config().expect_code(0).expect_in_stdout(warning);
}

#[test]
fn a_file_that_everyone_can_change_cannot_set_a_report() {
    let host = Host::new(LockFiles);
    set_mode(host.work.path(), 0o755);
    fs::create_dir(host.work.file("a b")).unwrap();
    let config = host.work.file("a b/config.toml");
    let run = |modes: [u32; 2], more: &str, options: &str| {
        write(
            &config,
            format!("[lock.job]\nreport = '../precious'\n{more}"),
        );
        set_mode(&config, modes[0]);
        set_mode(&host.work.file("a b"), modes[1]);
        host.work.write("precious", "keep this");

        let run = host.tasklock(&format!("-q --name job {options} true"));
        run.env("TASKLOCK_CONFIG", &config).run()
    };

    let file = format!("'{}'", config.display());
    let directory = format!("'{}'", host.work.file("a b").display());
    for (modes, paths) in [
        ([0o646, 0o755], file.clone()),
        ([0o644, 0o757], directory.clone()),
        ([0o666, 0o777], format!("{file} {directory}")),
    ] {
        let remedy = format!("(chmod o-w {paths})");
        refused(&run(modes, "", ""), 0, &[":2: report is ignored", &remedy]);
        assert_eq!(host.work.read("precious"), "keep this");

        // A run that fails at the start writes its report in another way.
        for (mistake, option, code) in [("tlt = 1", "", 78), ("", "--ttl x", 64)] {
            run(modes, mistake, option).expect_code(code);
            assert_eq!(host.work.read("precious"), "keep this");
        }

        let overridden = run(modes, "", "--report other");
        overridden.expect_code(0).expect_silent();
    }

    for modes in [[0o664, 0o775], [0o644, 0o1777]] {
        run(modes, "", "").expect_code(0).expect_silent();
        assert!(host.work.read("precious").contains("\"outcome\""));
    }

    let hook = run([0o664, 0o775], "notify = 'true'", "");
    refused(&hook, 0, &[&format!("(chmod go-w {file} {directory})")]);
}
