//! Random input: arguments, configuration files, URLs, and replies of a server. Each gives a result
//! or one clear line. `PROPTEST_CASES=100000` tries for longer.

use std::io::{Read, Write};
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{RngSeed, contextualize_config};
use tasklock::cli;
use tasklock::config::url::{self, TlsFiles};
use tasklock::model::Detail;
use tasklock::store::LockAdmin;
use tasklock::store::local::LocalStore;

use crate::support::store::{PREFIX, fake_server};
use crate::support::{Cmd, Scratch};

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

/// One of these words, with some characters changed, removed or added.
fn almost(words: &'static [&'static str]) -> impl Strategy<Value = String> {
    let changes = vec(
        (any::<prop::sample::Index>(), "[^/\0]{0,2}", 0..3usize),
        0..3,
    );
    (select(words), changes).prop_map(|(word, changes)| {
        let mut text: Vec<char> = word.chars().collect();
        for (index, new, removed) in changes {
            let at = index.index(text.len() + 1);
            let end = (at + removed).min(text.len());
            text.splice(at..end, new.chars());
        }
        text.into_iter().collect()
    })
}

/// A known exit code, and messages of one line each, without a password.
fn expect_clean(run: Cmd) -> Result<(), TestCaseError> {
    let finished = run.run();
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

fn arguments() -> impl Strategy<Value = Vec<String>> {
    let mut words: Vec<String> = Vec::new();
    let subcommands = cli::topics::SUBCOMMANDS
        .iter()
        .filter_map(|(name, ..)| cli::Syntax::subcommand(name));
    for syntax in subcommands.chain([cli::Syntax::run()]) {
        for option in syntax.definition().get_arguments() {
            words.extend(option.get_long().map(|name| format!("--{name}")));
            words.extend(option.get_short().map(|name| format!("-{name}")));
        }
    }
    let url = select(URLS_WITH_PASSWORD).prop_map(str::to_owned);
    let word = prop_oneof![4 => select(words), 4 => almost(VALUES), 1 => url];
    let start: Vec<&str> = cli::topics::SUBCOMMANDS
        .iter()
        .map(|it| it.0)
        .chain(["--name=a"; 5])
        .collect();
    (select(start), vec(word, 0..8)).prop_map(|(start, mut words)| {
        words.insert(0, start.to_owned());
        words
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

/// What the scripts answer: the time and JSON.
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
    fn any_arguments_give_a_result_or_a_clear_message(words in arguments()) {
        let scratch = Scratch::new();
        // PATH is useless, so that a random word cannot start a dangerous program.
        let run = Cmd::tasklock().args(words).directory(scratch.path()).env("PATH", "/nonexistent");
        let run = run.env("TASKLOCK_URL", format!("local:{}", scratch.path().display()));
        expect_clean(run.env("TASKLOCK_STORE_TIMEOUT", "50ms"))?;
    }

    #[test]
    fn any_configuration_file_gives_settings_or_a_clear_message(lines in vec(almost(CONFIG_LINES), 0..8)) {
        let scratch = Scratch::new();
        let file = scratch.write("config.toml", lines.join("\n"));
        expect_clean(Cmd::tasklock().args(["config", "job", "--config"]).arg(file))?;
    }

    #[test]
    fn any_url_names_a_store_or_is_refused_without_its_password(url in almost(URLS)) {
        let text = match url::parse(&url, &TlsFiles::default(), PREFIX) {
            Ok(location) => location.to_string(),
            Err(error) => error.message,
        };
        // Without @, it is a part of the host.
        let has_password = url.contains('@') && text.contains(SECRET);
        prop_assert!(!has_password && !text.contains(char::is_control), "{text:?}");
    }

    #[test]
    fn any_password_and_host_fit_into_a_url(
        scheme in select(vec!["redis", "redis+sentinel", "redis+cluster"]),
        login in "\\PC{0,9}",
        hosts in vec("[a-z0-9][a-z0-9.-]{0,9}(:[1-9][0-9]{0,3})?", 1..4),
    ) {
        let hosts = if scheme.contains('+') { hosts.join(",") } else { hosts[0].clone() };
        let path = if scheme.contains("sentinel") { "/master" } else { "" };
        let login: String = format!("{login}{SECRET}").bytes().map(|byte| format!("%{byte:02X}")).collect();
        let url = format!("{scheme}://{login}:{login}@{hosts}{path}");
        let shown = |url: &str| url::parse(url, &TlsFiles::default(), PREFIX).unwrap().to_string();
        prop_assert!(!shown(&url).contains('@'));
        prop_assert_eq!(shown(&shown(&url)), shown(&url));
    }

    #[test]
    fn what_a_crash_leaves_at_the_end_of_a_state_file_changes_nothing(
        rest in vec(any::<u8>().prop_filter("a whole line", |byte| *byte != b'\n'), 0..50),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..5),
    ) {
        let scratch = Scratch::new();
        let line = "{\"name\":\"a\",\"skips\":3,\"limit\":1}\n";
        let status = |content: &[u8]| {
            scratch.write("a.tasklock", content);
            let mut store = LocalStore::new(Some(scratch.path().to_owned()), drop);
            store.status(&"a".parse().unwrap(), Detail::Summary, Duration::from_secs(1))
        };
        prop_assert_eq!(status(&[line.as_bytes(), &rest].concat()).unwrap().skips, 3);
        let mut damaged = line.repeat(2).into_bytes();
        for (index, byte) in damage {
            let at = index.index(damaged.len());
            damaged[at] = byte;
        }
        if let Err(error) = status(&damaged) {
            prop_assert!(error.message.contains("a.tasklock") && !error.message.contains(char::is_control));
        }
    }

    #[test]
    fn any_reply_of_a_server_ends_in_a_result_or_a_clear_message(reply in almost(REPLIES)) {
        let reply = format!("*2\r\n:1\r\n${}\r\n{reply}\r\n", reply.len());
        let url = fake_server(move |mut stream| {
            while stream.read(&mut [0; 65536]).is_ok_and(|length| length > 0) {
                // The client may have gone.
                let _ = stream.write_all(reply.as_bytes());
            }
        });
        let run = Cmd::lock("a", &url).args(["--ttl", "1s", "--store-timeout", "20ms"]);
        expect_clean(run.args(["--", "true"]))?;
    }
}
