//! Files as people and editors save them: each gives the same result as a clean one, or a message
//! that names the cause.

use std::fs::{self, File};
use std::process::Command;

use nix::sys::stat::Mode;
use nix::unistd::mkfifo;

use super::{refused, write};
use crate::support::redis::Server;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Finished, Scratch, wait_until};

/// The file as it is saved, from its text.
type Save = fn(&str) -> Vec<u8>;
/// Words in the error message, or that the file works.
type Expected = Result<(), &'static str>;

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Any text file.
const ENCODINGS: &[(&str, Save)] = &[
    ("clean", |text| text.into()),
    ("byte-order mark", |text| format!("\u{feff}{text}").into()),
    ("Windows line ends", |text| {
        text.replace('\n', "\r\n").into()
    }),
    ("old Mac line ends", |text| text.replace('\n', "\r").into()),
    ("UTF-16", |text| utf16(&format!("\u{feff}{text}"))),
    ("UTF-16 without a byte-order mark", utf16),
    ("UTF-16, big-endian", |text| {
        format!("\u{feff}{text}")
            .encode_utf16()
            .flat_map(u16::to_be_bytes)
            .collect()
    }),
];

const URL_FILES: &[(&str, Expected)] = &[
    ("\n  redis://:hunter2@h  \n\n", Ok(())),
    ("\u{200b}redis://:hunter2@h\u{a0}", Ok(())),
    ("\"redis://:hunter2@h\"\n", Ok(())),
    ("TASKLOCK_URL=redis://:hunter2@h\n", Ok(())),
    ("export TASKLOCK_URL='redis://:hunter2@h'\n", Ok(())),
    ("url = \"redis://:hunter2@h\"\n", Ok(())),
    ("# production\nredis://:hunter2@h\n", Ok(())),
    ("A=b\nURL=redis://:hunter2@h\n\n# test\nC=d\n", Ok(())),
    (" \r\n", Err("is empty")),
    ("redis://:hunter2@h\n/5\n", Err("contains a line break")),
    (
        "URL=redis://:hunter2@h\r\n:7000/5\r\n",
        Err("contains a line break"),
    ),
    (
        "redis://:hunter2@a\nredis://:hunter2@b\n",
        Err("more than one store URL"),
    ),
    ("hunter2\n", Err("no known scheme")),
];

const CONFIGURATIONS: &[(&str, Expected)] = &[
    ("ttl = 0x2", Ok(())),
    ("ttl = +90", Ok(())),
    ("ttl = +1.5", Ok(())),
    ("[lock.\"Café\"]\nttl = 90", Ok(())),
    (
        "url = “redis://:hunter2@h”",
        Err(":1: this line has “ (U+201C) instead of \""),
    ),
    (
        "url =\u{a0}\"redis://:hunter2@h\"",
        Err(":1: this line has a no-break space (U+00A0)"),
    ),
    (
        "ttl\u{3000}= 90",
        Err(":1: this line has an unusual space (U+3000)"),
    ),
    (
        "\n[lock.Café]\nttl = 90",
        Err(": write [lock.NAME], or [lock.\"A.B\"] for"),
    ),
    (
        "[lock.a/b]",
        Err(": write [lock.NAME], or [lock.\"A.B\"] for"),
    ),
    (
        "[lock.“a b”]",
        Err(":1: this line has “ (U+201C) instead of \""),
    ),
    (
        "kill–after = 5",
        Err(":1: this line has – (U+2013) instead of -"),
    ),
    (
        "url = \"redis://:hunter2@h\",",
        Err(":1: unexpected key or value, expected newline"),
    ),
    (
        "[lock.a]\nonce-since = 01:00",
        Err(":2: once-since: must be a quoted string"),
    ),
    ("PASSWORD=hunter2", Err(":1: string values must be quoted")),
];

#[track_caller]
fn expect(finished: &Finished, expected: Expected, case: &str) {
    match expected {
        Ok(()) => {
            assert_eq!(
                (finished.code, &*finished.stderr),
                (Some(0), ""),
                "{case:?}: {finished}"
            )
        }
        Err(fragment) => {
            assert!(
                finished.stderr.contains(fragment),
                "{case:?}, {fragment:?}: {finished}"
            );
            refused(finished, 78, &[]);
        }
    }
}

#[test]
fn text_files_are_read_in_every_unicode_encoding() {
    let scratch = Scratch::new();
    let config = |words: &[&str], option: &str, bytes: Vec<u8>| {
        let file = write(&scratch.file("file"), bytes);
        Cmd::tasklock()
            .args(["config", option])
            .arg(file)
            .args(words.to_vec())
            .run()
    };
    for (encoding, save) in ENCODINGS {
        let url = config(&[], "--url-file", save("redis://:hunter2@h\n"));
        assert!(
            url.stdout.starts_with("# store: redis://h:6379\n"),
            "{encoding}: {url}"
        );
        let settings = config(
            &["Café"],
            "--config",
            save("[lock.\"Café\"]\nreason = \"nächtlich\"\n"),
        );
        assert!(
            settings.stdout.contains("reason = \"nächtlich\""),
            "{encoding}: {settings}"
        );
    }
    for option in ["--config", "--url-file"] {
        let latin1 = config(
            &[],
            option,
            b"# ok\nurl = \"redis://h\"\nreason = \"n\xe4chtlich\"".to_vec(),
        );
        refused(
            &latin1,
            78,
            &["file is not valid UTF-8: save it in that encoding"],
        );
    }
}

#[test]
fn a_url_is_found_in_its_file_and_a_setting_in_its_line() {
    let scratch = Scratch::new();
    for (option, table) in [("--url-file", URL_FILES), ("--config", CONFIGURATIONS)] {
        for (text, expected) in table {
            let file = write(&scratch.file("file"), text);
            let finished = Cmd::tasklock().args(["config", option]).arg(&file).run();
            expect(&finished, *expected, text);
            if expected.is_err() {
                finished.expect_in_stderr(file.to_str().unwrap());
            }
        }
    }
}

/// `docker run --env-file` keeps quotes and spaces.
#[test]
fn variables_may_be_quoted_but_the_key_prefix_is_taken_as_it_is() {
    let server = Server::start();
    let scratch = Scratch::new();
    let config = scratch.write("config.toml", "");
    let site = Cmd::tasklock()
        .env("TASKLOCK_URL", format!("\"{}\"\r", server.url()))
        .env("TASKLOCK_CONFIG", format!("'{}'", config.display()))
        .env("TASKLOCK_TTL", " \"2m\" ")
        .env("TASKLOCK_TLS_INSECURE", "\"false\"")
        .env("TASKLOCK_LOG_FORMAT", "“text”");
    let job = || site.clone().args(["--name", "job", "true"]);
    job().run().expect_code(0).expect_silent();
    job()
        .env("TASKLOCK_KEY_PREFIX", "\"locks:\"")
        .run()
        .expect_code(0)
        .expect_silent();
    assert_eq!(server.number(&["EXISTS", "{\"locks:\"job}:state"]), 1);
}

#[test]
fn an_error_names_the_file_of_the_url_and_the_line_that_names_it() {
    let scratch = Scratch::new();
    let url = write(&scratch.file("url"), "http://:hunter2@h");
    let config = write(
        &scratch.file("config.toml"),
        "ttl = 60\nurl-file = \"url\"\n",
    );
    let finished = Cmd::tasklock()
        .args(["config", "--config"])
        .arg(&config)
        .run();
    let line = format!("{}:2: url-file: {}: ", config.display(), url.display());
    refused(&finished, 78, &[&line]);
    write(&config, "url = \"rediss://h\"\ntls-ca = \"url\"\n");
    let finished = Cmd::tasklock()
        .args(["config", "--config"])
        .arg(&config)
        .run();
    let line = format!(
        "{}:2: tls-ca: {} has no certificate",
        config.display(),
        url.display()
    );
    refused(&finished, 78, &[&line]);
}

/// How certificates and keys are copied, and whether that works for `--tls-ca`, `--tls-cert` and
/// `--tls-key`.
const PEM: &[(&str, Save, [Expected; 3])] = &[
    (
        "escaped line ends",
        |text| text.replace('\n', "\\n").into(),
        [Ok(()); 3],
    ),
    (
        "spaces as line ends",
        |text| text.replace('\n', " ").into(),
        [Ok(()); 3],
    ),
    (
        "indented",
        |text| text.replace('\n', "\n    ").into(),
        [Ok(()); 3],
    ),
    (
        "four hyphens",
        |text| text.replace("-----BEGIN", "----BEGIN").into(),
        [Ok(()); 3],
    ),
    (
        "text before",
        |text| format!("Bag Attributes\n    name: é\n{text}").into(),
        [Ok(()); 3],
    ),
    (
        "encrypted",
        |text| text.replace("PRIVATE", "ENCRYPTED PRIVATE").into(),
        [
            Ok(()),
            Ok(()),
            Err("is encrypted: decrypt it with openssl pkey -in "),
        ],
    ),
    (
        "encrypted by an old OpenSSL",
        |text| {
            text.replace("KEY-----\nM", "KEY-----\nProc-Type: 4,ENCRYPTED\n\nM")
                .into()
        },
        [Ok(()), Ok(()), Err("is encrypted")],
    ),
    (
        "empty",
        |_| Vec::new(),
        [
            Err("no certificate in PEM"),
            Err("no certificate in PEM"),
            Err("no private key in PEM"),
        ],
    ),
    (
        "on the curve P-521",
        |_| {
            let words = [
                "genpkey",
                "-algorithm",
                "EC",
                "-pkeyopt",
                "ec_paramgen_curve:P-521",
            ];
            Command::new("openssl").args(words).output().unwrap().stdout
        },
        [
            Err("no certificate in PEM"),
            Err("no certificate in PEM"),
            Err("or not supported: use a P-256, P-384 or RSA key"),
        ],
    ),
    (
        "damaged",
        |text| text.replacen("\nM", "\nMIII", 1).into(),
        [Err("damaged"), Err("damaged"), Err("damaged")],
    ),
];

#[test]
fn certificates_and_keys_work_however_they_were_copied() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "yes").start();
    let scratch = Scratch::new();
    let client = certificates.client();
    let files = [certificates.ca(), client.cert.clone(), client.key.clone()];
    let texts = files.clone().map(|file| fs::read_to_string(file).unwrap());
    let options = ["--tls-ca", "--tls-cert", "--tls-key"];
    let run = |files: &[std::path::PathBuf; 3]| {
        let run = Cmd::tasklock()
            .env("TASKLOCK_URL", server.tls_url())
            .args(["--name", "job"]);
        let run = options.iter().zip(files).fold(run, |run, (option, file)| {
            run.env(
                &format!("TASKLOCK_{}", option[2..].replace('-', "_").to_uppercase()),
                file,
            )
        });
        run.arg("true").run()
    };
    let encodings = ENCODINGS
        .iter()
        .map(|(case, save)| (*case, *save, [Ok(()); 3]));
    for (case, save, expected) in encodings.chain(PEM.iter().copied()) {
        let copies = texts.clone().map(|text| save(&text));
        if expected.iter().all(Result::is_ok) {
            let copies: Vec<_> = copies
                .iter()
                .zip(options)
                .map(|(copy, name)| write(&scratch.file(name), copy))
                .collect();
            expect(&run(&copies.try_into().unwrap()), Ok(()), case);
            continue;
        }
        for (number, copy) in copies.iter().enumerate() {
            let mut files = files.clone();
            files[number] = write(&scratch.file("copy"), copy);
            expect(
                &run(&files),
                expected[number],
                &format!("{}, {case}", options[number]),
            );
        }
    }
}

#[test]
fn files_without_an_end_and_fifos_without_text_are_refused() {
    let scratch = Scratch::new();
    let fifo = scratch.file("fifo");
    mkfifo(&fifo, Mode::S_IRWXU).unwrap();
    let large = write(&scratch.file("large"), vec![b'\n'; (1 << 20) + 1]);
    for (file, reason) in [
        ("/dev/zero", "it is larger than 1 MiB"),
        (large.to_str().unwrap(), "it is larger than 1 MiB"),
        (
            fifo.to_str().unwrap(),
            "no program has opened it for writing",
        ),
    ] {
        for option in ["--config", "--url-file", "--tls-ca"] {
            let run = Cmd::tasklock().env("TASKLOCK_STORE_TIMEOUT", "100ms");
            let run = run
                .args(["config", option, file])
                .env("TASKLOCK_URL", "rediss://h")
                .run();
            run.expect_in_stderr(&format!("cannot read {file}: {reason}"));
        }
    }
    let silent = File::options().read(true).write(true).open(&fifo).unwrap();
    let run = Cmd::tasklock().env("TASKLOCK_STORE_TIMEOUT", "100ms");
    let run = run.args(["list", "--url-file"]).arg(&fifo);
    // On a busy machine, it may not even open the file in this time.
    wait_until!({
        run.clone()
            .run()
            .stderr
            .contains("the program writing to it has not finished")
    });
    drop(silent);
    // A writer that is slow is no error.
    let script = format!(
        "(sleep 0.2; echo local:) > {} & exec \"$@\"",
        fifo.display()
    );
    let run = Cmd::tasklock().args(["list", "--url-file"]).arg(&fifo);
    run.under(["sh", "-c", &script, "sh"])
        .run()
        .expect_code(0)
        .expect_silent();
}
