//! Random arguments, files, URLs and server replies give a result or a clear message.
//!
//! To try more cases, set `PROPTEST_CASES=100000`.

use std::io::{Read, Write};
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{RngSeed, contextualize_config};
use tasklock::cli;
use tasklock::config::url::{self, PasswordFile, TlsFiles};
use tasklock::model::{Detail, Status, StoreError};
use tasklock::store::LockAdmin;
use tasklock::store::local::LocalStore;

use crate::support::listener::Listener;
use crate::support::store::PREFIX;
use crate::support::{Cmd, Finished, Host, LockFiles, Scratch};

/// A part of every password. It must not be printed.
const SECRET: &str = "S3cr3t";

/// Values that are right for some option. No path among them can be written to.
const VALUES: &[&str] = &[
    "",
    "0",
    "1",
    "-1",
    "60",
    "1h30m",
    "0.5s",
    "1e9",
    "forever",
    "18446744073709551616",
    "256",
    "TERM",
    "stop",
    "continue",
    "run",
    "skip",
    "json",
    "a",
    "{a}",
    "a\nb",
    "é",
    "\u{7f}",
    "--",
    "=",
    "--name=a",
    "-nq",
    "true",
    "local:",
    "/nonexistent/a\nb",
    "/",
];

/// A URL in the wrong place must not be printed either.
const URLS_WITH_PASSWORD: &[&str] = &["redis://:S3cr3t@127.0.0.1:1", "unix:///x?pass=S3cr3t"];

/// One of these samples, with some characters changed, removed or added.
fn mutated(samples: &'static [&'static str]) -> impl Strategy<Value = String> {
    let changes = vec(
        (any::<prop::sample::Index>(), "[^/\0]{0,2}", 0..3usize),
        0..3,
    );
    (select(samples), changes).prop_map(|(sample, changes)| {
        let mut text: Vec<char> = sample.chars().collect();
        for (index, new, removed) in changes {
            let at = index.index(text.len() + 1);
            let end = (at + removed).min(text.len());
            text.splice(at..end, new.chars());
        }
        text.into_iter().collect()
    })
}

/// A known exit code, and messages of one line each, without a password.
fn expect_known_code_and_clean_messages(finished: &Finished) -> Result<(), TestCaseError> {
    let known = [0, 1, 64, 69, 70, 75, 77, 78, 79, 124, 126, 127];
    prop_assert!(
        finished.code.is_some_and(|code| known.contains(&code)),
        "{finished}"
    );
    for line in finished.stderr.lines() {
        // `--log-format json` may be one of the arguments.
        let is_message = line.starts_with("tasklock: ") || line.starts_with("{\"event\"");
        let is_clean = is_message && !line.contains(char::is_control);
        prop_assert!(is_clean && line.len() < 2000, "{line:?}");
    }
    let printed = finished.stdout.clone() + &finished.stderr;
    prop_assert!(!printed.contains(SECRET), "{finished}");
    Ok(())
}

/// A subcommand or a run, followed by real options, mutated values and URLs in any order.
fn arguments() -> impl Strategy<Value = Vec<String>> {
    let subcommands = cli::topics::SUBCOMMANDS.iter().map(|(name, ..)| *name);

    let mut options = Vec::new();
    let syntaxes = subcommands.clone().filter_map(cli::Syntax::subcommand);
    for syntax in syntaxes.chain([cli::Syntax::run()]) {
        for option in syntax.definition().get_arguments() {
            options.extend(option.get_long().map(|name| format!("--{name}")));
            options.extend(option.get_short().map(|name| format!("-{name}")));
        }
    }
    let url = select(URLS_WITH_PASSWORD).prop_map(str::to_owned);
    let arg = prop_oneof![4 => select(options), 4 => mutated(VALUES), 1 => url];

    // A run is five times as likely as each subcommand.
    let first_args: Vec<&str> = subcommands.chain(["--name=a"; 5]).collect();
    (select(first_args), vec(arg, 0..8)).prop_map(|(first, mut args)| {
        args.insert(0, first.to_owned());
        args
    })
}

const CONFIG_LINES: &[&str] = &[
    "url = \"redis://:S3cr3t@127.0.0.1:1\"",
    "ttl = \"60s\"",
    "ttl = 90",
    "quiet = true",
    "key-prefix = \"x:\"",
    "tls-ca = \"/nonexistent\"",
    "[lock.job]",
    "[lock.\"a b\"]",
    "slots = 3",
    "wait = \"forever\"",
    "once-per = \"1h\"",
    "signal = \"INT\"",
    "on-lost = \"continue\"",
];

const URLS: &[&str] = &[
    "local:",
    "local:/var/lock/x",
    "redis://user:S3cr3t@127.0.0.1:6379/3",
    "rediss://:S3cr3t@[::1]:6380",
    "unix:///run/redis.sock?db=2",
    "redis+sentinel://u:S3cr3t@h1:26379,h2,h3/master/1?sentinel_user=s&sentinel_password=S3cr3t",
    "redis+cluster://u:S3cr3t@h1:7000,[::1]:7001",
];

/// The JSON in the replies of the Lua scripts.
const REPLIES: &[&str] = &[
    "{\"granted\":{\"slot\":0,\"token\":\"x\",\"fence\":\"7\",\"since\":1,\"ends\":9,\"ttl\":60000}}",
    "{\"held\":{\"slot\":0,\"ends\":99999999999999,\"holder\":{\"id\":\"1\",\"who\":\"\\u001b[2J\"}}}",
    "{\"queued\":{\"position\":1,\"retry_in\":2000}}",
    "{\"min_hold\":18446744073709551615}",
    "{\"stop\":\"a\\nb\"}",
    "\"refused\"",
    "\"released\"",
    "[]",
];

const STATE_WITH_THREE_SKIPS: &str = "{\"name\":\"a\",\"skips\":3,\"limit\":1}\n";

/// The status of the lock `a`, if its state file has this content.
fn status_from_state_file(content: &[u8]) -> Result<Status, StoreError> {
    let locks = Scratch::new();
    locks.write("a.tasklock", content);

    let mut store = LocalStore::new(Some(locks.path().to_owned()), drop);
    store.status(
        &"a".parse().unwrap(),
        Detail::Summary,
        Duration::from_secs(1),
    )
}

/// Most of the cases start the program. The environment can ask for more of them.
fn config() -> ProptestConfig {
    let few = ProptestConfig {
        cases: 64,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    };
    contextualize_config(few)
}

proptest! {
    #![proptest_config(config())]

    #[test]
    #[ignore = "slow"]
    fn any_arguments_give_a_result_or_a_clear_message(args in arguments()) {
        let host = Host::new(LockFiles);

        // There is no shell and nothing on the PATH, so that a random argument can't start a dangerous program.
        let command = host.tasklock("").args(args).env("PATH", "/nonexistent").env("SHELL", "/nonexistent");
        let finished = command.env("TASKLOCK_STORE_TIMEOUT", "50ms").run();

        expect_known_code_and_clean_messages(&finished)?;
    }

    #[test]
    #[ignore = "slow"]
    fn any_configuration_file_gives_settings_or_a_clear_message(lines in vec(mutated(CONFIG_LINES), 0..8)) {
        let scratch = Scratch::new();
        let file = scratch.write("config.toml", lines.join("\n"));

        let finished = Cmd::tasklock().args(["config", "job", "--config"]).arg(file).run();

        expect_known_code_and_clean_messages(&finished)?;
    }

    #[test]
    fn any_url_names_a_store_or_is_refused_without_its_password(url in mutated(URLS)) {
        let text = match url::parse(&url, &TlsFiles::default(), &PasswordFile::None, PREFIX) {
            Ok(location) => location.to_string(),
            Err(error) => error.message,
        };

        // If the mutation has removed the @, or moved it forward, the former password is part of the host name.
        let after_login = url.rsplit_once('@').map(|(_, rest)| rest.split('/').next().unwrap());
        let has_password = after_login.is_some_and(|host| !host.contains(SECRET)) && text.contains(SECRET);
        prop_assert!(!has_password && !text.contains(char::is_control), "{text:?}");
    }

    #[test]
    fn any_valid_url_is_shown_without_its_login_in_a_form_that_parses_again(
        scheme in select(vec!["redis", "redis+sentinel", "redis+cluster"]),
        login in "\\PC{0,9}",
        hosts in vec("[a-z0-9][a-z0-9.-]{0,9}(:[1-9][0-9]{0,3})?", 1..4),
    ) {
        // Only Sentinel and Cluster URLs can list several hosts.
        let hosts = if scheme.contains('+') { hosts.join(",") } else { hosts[0].clone() };
        let path = if scheme.contains("sentinel") { "/master" } else { "" };
        // The percent-encoded text serves as both the user name and the password.
        let login: String = format!("{login}{SECRET}").bytes().map(|byte| format!("%{byte:02X}")).collect();
        let url = format!("{scheme}://{login}:{login}@{hosts}{path}");

        let shown = |url: &str| url::parse(url, &TlsFiles::default(), &PasswordFile::None, PREFIX).unwrap().to_string();
        prop_assert!(!shown(&url).contains('@'));
        prop_assert_eq!(shown(&shown(&url)), shown(&url));
    }

    #[test]
    #[ignore = "slow"]
    fn an_incomplete_last_line_of_a_state_file_is_ignored(
        incomplete_line in vec(any::<u8>().prop_filter("a line break", |byte| *byte != b'\n'), 0..50),
    ) {
        let content = [STATE_WITH_THREE_SKIPS.as_bytes(), &incomplete_line].concat();

        let status = status_from_state_file(&content);

        prop_assert_eq!(status.unwrap().skips, 3);
    }

    #[test]
    #[ignore = "slow"]
    fn a_damaged_state_file_is_readable_or_gives_an_error_that_names_it(
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..5),
    ) {
        let mut content = STATE_WITH_THREE_SKIPS.repeat(2).into_bytes();
        for (position, byte) in damage {
            *position.get_mut(&mut content) = byte;
        }

        if let Err(error) = status_from_state_file(&content) {
            prop_assert!(error.message.contains("a.tasklock"));
            prop_assert!(!error.message.contains(char::is_control));
        }
    }

    #[test]
    #[ignore = "slow"]
    fn any_reply_of_a_server_ends_in_a_result_or_a_clear_message(reply in mutated(REPLIES)) {
        // The server answers every request like a Lua script: with an array of its time and some JSON.
        let reply = format!("*2\r\n:1\r\n${}\r\n{reply}\r\n", reply.len());
        let server = Listener::start(move |mut stream| {
            while stream.read(&mut [0; 65536]).is_ok_and(|length| length > 0) {
                // The client may have gone.
                let _ = stream.write_all(reply.as_bytes());
            }
        });
        let host = Host::with_url(&server.url());

        let finished = host.tasklock("--name a --ttl 1s --store-timeout 20ms -- true").run();

        expect_known_code_and_clean_messages(&finished)?;
    }
}
