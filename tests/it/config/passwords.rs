//! A password stays secret wherever it is put, and only a password is treated as one.

use std::fs;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use tasklock::cli::options::{self, RunOption};

use super::{set_mode, write_private};
use crate::support::redis::Server;
use crate::support::{Cmd, Host, LockFiles, Redis, Scratch};

/// Every password starts and ends with these, so that a leak of either end is noticed.
const ENDS: [&str; 2] = ["Zq7x", "Wk9v"];

/// Saves everything that the hook receives.
const RECORDING_HOOK: &str = "cat >>seen-by-hook; env >>seen-by-hook";

#[derive(Clone, Copy, Debug)]
enum Place {
    Argument,
    Variable,
    TopOfFile,
    Section,
}

const PLACES: [Place; 4] = [
    Place::Argument,
    Place::Variable,
    Place::TopOfFile,
    Place::Section,
];

/// A store URL whose password has awkward characters. HOST and DIRECTORY are placeholders.
fn url() -> impl Strategy<Value = String> {
    let forms = vec![
        "redis://:PASSWORD@HOST",
        "REDIS://user:PASSWORD@HOST/2",
        "redis+cluster://user:PASSWORD@HOST",
        "valkey+sentinel://HOST/main?sentinel_password=PASSWORD",
        "unix://DIRECTORY/no.sock?pass=PASSWORD",
    ];
    let middle = "[/@:?#&%\"'`<>$\\\\,;*{}\\[\\]é1.-]{0,4}";
    (select(forms), middle).prop_map(|(form, middle)| form.replace("PASSWORD", &ENDS.join(&middle)))
}

/// Runs each of `commands` with `url` as the value of `option`, and returns everything that left
/// tasklock: its output, its report, and what the hook received.
fn outputs(host: &Host, commands: &[&str], option: &RunOption, place: Place, url: &str) -> String {
    let key = format!("{} = {}\n", option.key, serde_json::Value::from(url));
    let mut top = format!("url = \"{}\"\nnotify = '{RECORDING_HOOK}'\n", host.url);
    let mut section = "[lock.job]\nreport = 'report'\n".to_owned();
    match place {
        Place::TopOfFile => top += &key,
        Place::Section => section += &key,
        Place::Argument | Place::Variable => {}
    }
    let config = write_private(&host.work.file("config.toml"), top + &section);

    let mut seen = String::new();
    for command in commands {
        let mut run = Cmd::tasklock().directory(host.work.path());
        run = run.args(command.split(' ')).env("TASKLOCK_CONFIG", &config);
        run = match place {
            Place::Argument => run.arg(format!("--{}={url}", option.key)),
            Place::Variable => run.env(&option.variable(), url),
            Place::TopOfFile | Place::Section => run,
        };
        if command.starts_with("--") {
            run = run.arg("false");
        }

        let finished = run.run();
        assert_ne!(finished.code, Some(70), "{finished}");
        seen += &(finished.stdout + &finished.stderr + &host.work.read("report"));
    }
    seen + &host.work.read("seen-by-hook")
}

/// The names and contents of all lock files, or of all keys in Redis.
fn records(host: &Host) -> String {
    let directory = match &host.server {
        Some(server) => {
            server.command(&["CONFIG", "SET", "rdbcompression", "no"]);
            server.command(&["SAVE"]);
            server.directory()
        }
        None => host.locks.path(),
    };

    let mut records = String::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        records += &path.to_string_lossy();
        records += &String::from_utf8_lossy(&fs::read(&path).unwrap_or_default());
    }
    records
}

#[track_caller]
fn expect_no_password(text: &str, case: &str) {
    assert!(!ENDS.iter().any(|end| text.contains(end)), "{case}: {text}");
}

/// Gives each option a URL with a password: as an argument, in the environment and in a file.
/// The password must not reach the output, the report, the `notify` hook or the store.
#[test]
#[ignore = "slow"]
fn no_option_variable_or_key_reveals_a_password() {
    // This starts hundreds of runs, so it takes only the seed from the environment, and not the number of cases.
    let urls = vec(url(), 199)
        .new_tree(&mut TestRunner::default())
        .unwrap()
        .current();
    let mut urls = urls.iter().cycle();
    let files = Host::new(LockFiles);
    let redis = Host::new(Redis);
    let address = redis.redis().address().to_string();

    for option in options::all().chain([&options::NAME, &options::TOKEN]) {
        for place in PLACES {
            let url = urls.next().unwrap().replace("HOST", &address);
            let url = &url.replace("DIRECTORY", &files.work.path().to_string_lossy());
            let mut commands = vec!["--name job", "config"];
            if option.kind == options::ValueKind::Identifier || *option == options::TOKEN {
                commands.extend(["check", "doctor job"]);
            }

            // A plain value is refused before it can reach a store.
            let is_plain = option.kind == options::ValueKind::Plain;
            for host in [&files, &redis]
                .into_iter()
                .take(if is_plain { 1 } else { 2 })
            {
                let seen = outputs(host, &commands, option, place, url);
                expect_no_password(&seen, &format!("{} in {place:?}: {url}", option.key));
            }
        }
    }

    for host in [&files, &redis] {
        let records = records(host);
        assert!(records.contains("job"));
        expect_no_password(&records, &host.url);
        assert!(host.work.read("seen-by-hook").contains("TASKLOCK_MESSAGE="));
    }
}

/// tasklock refuses a world-readable configuration file that has a password, even in a comment. The
/// first five lines only have a `:` before an `@`, or a parameter that ends in `pass`.
#[test]
fn a_url_that_only_resembles_one_with_a_password_may_be_public() {
    let mut host = Host::new(LockFiles);
    host.work = Scratch::world_readable();
    let run_with_public_config = |line: &str| {
        set_mode(&host.work.write("config.toml", line), 0o644);
        host.tasklock("--config config.toml --name job true").run()
    };

    for line in [
        "notify = 'true http://h:8080/send?to=ops@example.com'",
        "notify = 'true http://h:8080/send?bypass=1'",
        "lock.other = {url='redis://h:1',holder='ops@example.com'}",
        "notify = 'true http://$HOST:$PORT/send?to=ops@example.com'",
        "lock.other.url = 'local:///srv/a:b@c'",
    ] {
        run_with_public_config(line).expect_code(0).expect_silent();
        let config = host.tasklock("config --config config.toml").run();
        assert!(!config.stdout.contains("chmod"), "{config}");
    }
    for line in [
        "notify = 'true https://ci:hunter2@h:8080/send'",
        "# redis://:hunter2/x@h",
        "# postgres://app:ab/hunter2@db/x",
    ] {
        run_with_public_config(line)
            .expect_error(78, "chmod 600")
            .expect_not_printed("hunter2");
    }
}

/// A reason is free text that others see in notifications, the history and pauses. Only the
/// password in its second link is replaced.
#[test]
fn a_reason_keeps_its_links_without_their_credentials() {
    let host = Host::new(LockFiles);
    const REASON: &str = "see https://h:8443/T-7?by=a@b and https://ci:hunter2@h/log, please";
    let shown = REASON.replace("hunter2", "…");

    write_private(
        &host.work.file("c.toml"),
        format!("lock.job.reason = '{REASON}'"),
    );
    let tasklock = |args| host.tasklock(args).env("TASKLOCK_CONFIG", "c.toml");

    let run = tasklock("--name job false").env("TASKLOCK_NOTIFY", "cat >sent");
    run.run().expect_code(1);
    let sent = host.work.read("sent");
    assert!(sent.contains(&shown), "{sent}");

    for args in ["config job", "history --json job"] {
        tasklock(args).run().expect_in_stdout(&shown);
    }
    let pause = tasklock("pause job 1h --reason").arg(REASON).run();
    pause.expect_in_stdout(&shown);
}

/// The hook saves its input and environment in `seen-by-hook`, and `TASKLOCK_MESSAGE` shows that it
/// ran. The last row misspells the environment variable on purpose.
#[test]
fn the_hook_gets_no_variable_with_a_password_even_if_the_url_is_invalid() {
    let server = Server::start();
    let address = server.address().to_string();

    for (name, value) in [
        ("TASKLOCK_URL", ":hunter2@HOST"),
        ("TASKLOCK_URL", "redis://:hunter2 x@HOST"),
        ("TASKLOCK_URL_FILE", "redis://:hunter2@HOST"),
        ("TASKLOCK_URL_FILE", "redis:/:hunter2@HOST"),
        ("TASKLOCK_URL_FILE", "unix:/missing.sock?pass=hunter2"),
        ("TASKLOCK_ULR", "redis://:hunter2@HOST"),
    ] {
        let host = Host::new(LockFiles);
        let value = value.replace("HOST", &address);
        let run = host.tasklock("--name job false").env(name, &value);
        run.env("TASKLOCK_NOTIFY", RECORDING_HOOK).run();

        let seen = host.work.read("seen-by-hook");
        let is_hidden = seen.contains("TASKLOCK_MESSAGE=") && !seen.contains("hunter2");
        assert!(is_hidden, "{name}: {seen}");
    }
}

/// A store URL is refused as a name or key, because its password would be recorded. These values
/// have `pass=` and `:…@`, but no password.
#[test]
fn a_name_that_only_resembles_a_store_url_works() {
    let host = Host::new(LockFiles);
    let args = "--name redis:/bypass=1 --once-key redis:/data:v2@eu true";
    host.tasklock(args).run().expect_code(0);
}

/// The first word that `acquire` prints is the secret token that releases the lock.
#[test]
fn a_token_in_the_place_of_another_value_is_not_printed() {
    let host = Host::new(Redis);
    let acquired = host.tasklock("acquire job --ttl 1m").run();
    let token = acquired.stdout.split_whitespace().next().unwrap();

    for args in ["release job --step-of", "config --key-prefix", "config"] {
        host.tasklock(args)
            .arg(token)
            .run()
            .expect_not_printed(token);
    }
}

#[test]
fn a_password_that_has_become_part_of_a_socket_s_path_is_refused_without_being_shown() {
    let host = Host::new(LockFiles);

    for typo in ["pass=", "&pass=", "/password=", "%3Fpass=", "#db=1&PASS="] {
        let run = host
            .tasklock("--name job --report /dev/stdout --notify")
            .args([RECORDING_HOOK, "true"])
            .env("TASKLOCK_URL", format!("unix:///r.sock{typo}{}", ENDS[0]))
            .run();

        run.expect_code(78)
            .expect_in_stderr("put a \"?\" between the path and its options")
            .expect_not_printed(ENDS[0]);
        assert!(!host.work.read("seen-by-hook").contains(ENDS[0]), "{typo}");
    }
}

#[test]
fn a_socket_s_path_may_contain_the_word_pass() {
    let url = "unix:///run/passenger/password.sock";

    let config = Cmd::tasklock().arg("config").url(url).run();

    config.expect_code(0).expect_in_stdout(url);
}
