//! No message contains a part of a key, a certificate or a URL, whatever file an option gets.

use std::fs;

use super::write_private;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Finished, Host, LockFiles};

const FILE_OPTIONS: [&str; 5] = [
    "--url-file",
    "--config",
    "--tls-ca",
    "--tls-cert",
    "--tls-key",
];

type Damage = fn(&str) -> Vec<u8>;

/// Ways in which a copy of a file differs from the original.
const DAMAGES: &[(&str, Damage)] = &[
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

/// Expects that no eight-byte piece of `secret` is printed, either as text or as a list of numbers.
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

/// Passes intact and damaged copies of secret files to every option that takes a file. A parser's
/// error message must not quote the content.
#[test]
#[ignore = "slow"]
fn no_file_is_quoted_whatever_is_wrong_with_it() {
    let certificates = Certificates::new();
    let client = certificates.client();
    let key = fs::read_to_string(&client.key).unwrap();
    let certificate = fs::read_to_string(&client.cert).unwrap();
    let password = "dWduMmh1bnRlcjI0Nzk4MTE";
    let url = format!("redis://user:{password}@127.0.0.1:1\n");

    let host = Host::new(LockFiles);
    let without_tls = host.tasklock("--name job --store-timeout 50ms");
    let with_tls = without_tls
        .clone()
        .url("rediss://127.0.0.1:1")
        .arg("--tls-ca")
        .arg(certificates.ca())
        .arg("--tls-cert")
        .arg(&client.cert)
        .arg("--tls-key")
        .arg(&client.key);

    // The data of a PEM file starts on its second line.
    for (original, secret) in [
        (&key, key.lines().nth(1).unwrap()),
        (&certificate, certificate.lines().nth(1).unwrap()),
        (&url, password),
    ] {
        for (case, damage) in DAMAGES {
            let file = write_private(&host.work.file("copy"), damage(original));

            for option in FILE_OPTIONS {
                let job = if option.starts_with("--tls") {
                    with_tls.clone()
                } else {
                    without_tls.clone()
                };
                let run = job.arg(option).arg(&file).arg("true").run();
                expect_hidden(&run, secret, &format!("{option}, {case}"));
            }
        }
    }
}

/// An easy mistake is `TASKLOCK_TLS_KEY="$(cat client.key)"`.
#[test]
#[ignore = "slow"]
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

/// A token is the secret that releases a lock, so a usage error (64) must not quote it.
#[test]
fn a_token_in_the_wrong_place_is_hidden() {
    let host = Host::new(LockFiles);
    let token = "hunter2-hunter2-";
    let too_long = token.repeat(9);
    // zsh doesn't split `$lock`, so all lines of `acquire --format env` end up in one value.
    let unsplit_name = format!("job\nTASKLOCK_TOKEN={token}\nTASKLOCK_FENCE=1");
    let unsplit_output = format!("TASKLOCK_NAME={unsplit_name}");

    for subcommand in ["refresh", "release", "check", "acquire"] {
        for args in [
            &["job", token][..],
            &[&unsplit_output],
            &["job", "--token", &too_long],
            &["job", &unsplit_output],
        ] {
            let run = host.tasklock(subcommand).args(args).run();
            expect_hidden(run.expect_code(64), token, subcommand);
        }

        let run = host
            .tasklock(subcommand)
            .env("TASKLOCK_NAME", &unsplit_name)
            .run();
        expect_hidden(&run, token, subcommand);
    }

    let run = host
        .tasklock(&format!("--name job --token={token} true"))
        .run();
    expect_hidden(&run, token, "a run");
}
