//! No message contains a part of a key, a certificate or a URL, whatever file an option gets.

use std::fs;

use super::write;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Finished, Scratch};

const FILE_OPTIONS: [&str; 5] = [
    "--url-file",
    "--config",
    "--tls-ca",
    "--tls-cert",
    "--tls-key",
];

type Copy = fn(&str) -> Vec<u8>;

/// Ways in which a copy of a file differs from the original.
const DAMAGES: &[(&str, Copy)] = &[
    ("none", |text| text.into()),
    ("escaped line ends", |text| text.replace('\n', "\\n").into()),
    ("spaces as line ends", |text| text.replace('\n', " ").into()),
    ("no end", |text| text[..text.len() / 2].into()),
    ("fewer hyphens", |text| text.replace("--", "-").into()),
    ("encrypted", |text| {
        text.replace("PRIVATE", "ENCRYPTED PRIVATE").into()
    }),
    ("in TOML", |text| {
        format!("{text:?} = 1\n[lock.{text:?}]\nttl = {text:?}").into()
    }),
    ("not UTF-8", |text| [text.as_bytes(), b"\xff\n"].concat()),
];

/// Neither as text nor as the numbers of its bytes.
#[track_caller]
fn expect_hidden(finished: &Finished, secret: &str, case: &str) {
    let output = finished.stdout.clone() + &finished.stderr;
    for part in secret.as_bytes().as_chunks::<8>().0 {
        let text = str::from_utf8(part).unwrap();
        let numbers = format!("{part:?}");
        let is_hidden =
            !output.contains(text) && !output.contains(numbers.trim_matches(['[', ']']));
        assert!(is_hidden, "{case}: {text} is in the output: {finished}");
    }
}

#[test]
fn no_file_is_quoted_whatever_is_wrong_with_it() {
    let certificates = Certificates::new();
    let (scratch, client) = (Scratch::new(), certificates.client());
    let text = |path| fs::read_to_string(path).unwrap();
    let url = "redis://user:dWduMmh1bnRlcjI0Nzk4MTE@127.0.0.1:1\n".to_owned();
    for original in [text(&client.key), text(&client.cert), url] {
        let secret = original
            .lines()
            .find(|line| !line.starts_with('-'))
            .unwrap();
        let secret = secret.split(['@', ':']).nth(2).unwrap_or(secret);
        for (damage, copy) in DAMAGES {
            let file = write(&scratch.file("copy"), copy(&original));
            for option in FILE_OPTIONS {
                let mut run = Cmd::tasklock().args(["--name", "job", "--store-timeout", "50ms"]);
                if option.starts_with("--tls") {
                    run = run
                        .url("rediss://127.0.0.1:1")
                        .arg("--tls-ca")
                        .arg(certificates.ca());
                    run = run
                        .arg("--tls-cert")
                        .arg(&client.cert)
                        .arg("--tls-key")
                        .arg(&client.key);
                }
                let finished = run.arg(option).arg(&file).arg("true").run();
                expect_hidden(&finished, secret, &format!("{option}, {damage}"));
            }
        }
    }
}

/// `TASKLOCK_TLS_KEY="$(cat client.key)"`
#[test]
fn a_key_in_the_place_of_its_file_is_hidden() {
    let key = fs::read_to_string(&Certificates::new().client().key).unwrap();
    let secret = key.lines().nth(1).unwrap();
    for option in FILE_OPTIONS
        .into_iter()
        .chain(["--url", "--key-prefix", "--ttl", "--name"])
    {
        for value in [
            key.clone(),
            key.replace('\n', " "),
            key.replace('\n', "\\n"),
        ] {
            let run = Cmd::tasklock().args(["--name", "job", "--url", "rediss://127.0.0.1:1"]);
            let run = run
                .args(["--store-timeout", "50ms", option, &value, "true"])
                .run();
            expect_hidden(&run, secret, option);
        }
    }
}

/// As zsh makes them from `export $lock` and `tasklock refresh $lock`, and from a forgotten `--token`.
#[test]
fn a_token_in_the_wrong_place_is_hidden() {
    const SECRET: &str = "hunter2-hunter2-";
    let variables = format!("job\nTASKLOCK_TOKEN={SECRET}\nTASKLOCK_FENCE=1");
    let assigned = format!("TASKLOCK_NAME={variables}");
    let (long, option) = (SECRET.repeat(9), format!("--token={SECRET}"));
    for word in ["refresh", "release", "check", "acquire"] {
        for words in [
            &["job", SECRET][..],
            &[&assigned],
            &["job", "--token", &long],
            &["job", &assigned],
        ] {
            let run = Cmd::tasklock().arg(word).args(words.to_vec()).run();
            run.expect_code(64);
            expect_hidden(&run, SECRET, word);
        }
        let run = Cmd::tasklock()
            .env("TASKLOCK_NAME", &variables)
            .arg(word)
            .run();
        expect_hidden(&run, SECRET, word);
    }
    let run = Cmd::tasklock()
        .args(["--name", "job", &option, "true"])
        .run();
    expect_hidden(&run, SECRET, "a run");
}
