//! Files as people and editors save them either work, or get a message that names the problem.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use rstest::rstest;

use super::write_private;
use crate::support::redis::Server;
use crate::support::rights::needs_tools;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Finished, Host, LockFiles, Redis, Scratch, wait_until};

/// Turns the text of a file into the bytes that are saved.
type Save = fn(&str) -> Vec<u8>;
/// `Ok` if the file works, otherwise a fragment of the error message.
type Expected = Result<(), &'static str>;

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// These work for every kind of file.
const ENCODINGS: &[(&str, Save)] = &[
    ("clean", |text| text.into()),
    ("byte-order mark", |text| format!("\u{feff}{text}").into()),
    ("Windows line ends", |text| {
        text.replace('\n', "\r\n").into()
    }),
    ("UTF-16", |text| utf16(&format!("\u{feff}{text}"))),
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
    ("A=redis://:hunter2@h\nB='redis://:hunter2@h'\n", Ok(())),
    (
        "IMAGE=redis:7-alpine\nURL=redis://:hunter2@h\nHOST=redis:6379\n",
        Ok(()),
    ),
    (
        "A=redis://:hunter2@h/0\nB=redis://:hunter2@h/1\n",
        Err("they differ"),
    ),
    ("A=redis:/:hunter2@a\nB=redis://b\n", Err("they differ")),
    ("LOCKS=local:\nB=redis://:hunter2@h\n", Err("they differ")),
    (
        "A=redis://h\nB=redis://h\n/5\n",
        Err("contains a line break"),
    ),
    (
        "IMAGE=redis:7\nA=https://a\nB=postgres://:hunter2@b\n",
        Err("there is no store URL"),
    ),
    ("URL=redis:h\n", Err("has no \"//\"")),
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

const SKIPPED_BLOCK: Expected = Err("markers on lines of their own");

/// How certificates and keys are copied, and whether that works for `--tls-ca`, `--tls-cert` and
/// `--tls-key`.
const PEM_COPIES: &[(&str, Save, [Expected; 3])] = &[
    (
        "escaped line ends",
        |text| text.replace('\n', "\\n").into(),
        [Err("damaged"); 3],
    ),
    (
        "four hyphens",
        |text| text.replace("-----BEGIN", "----BEGIN").into(),
        [SKIPPED_BLOCK, SKIPPED_BLOCK, Err("no private key in PEM")],
    ),
    (
        "text in Latin-1 after",
        |text| [text.as_bytes(), b"name: caf\xe9\n"].concat(),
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
            let args = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521";
            Cmd::new("openssl")
                .args(args.split(' '))
                .run()
                .stdout
                .into()
        },
        [
            Err("no certificate in PEM"),
            Err("no certificate in PEM"),
            Err("or not supported: use a P-256, P-384 or RSA key"),
        ],
    ),
    (
        "damaged",
        |text| text.replacen("\nM", "\n!", 1).into(),
        [Err("damaged"), Err("damaged"), Err("damaged")],
    ),
    (
        "damaged, but still base64",
        |text| text.replacen("\nM", "\nMIIII", 1).into(),
        [Err("damaged"); 3],
    ),
];

#[track_caller]
fn expect_accepted_or_refused(run: &Finished, expected: Expected, case: &str) {
    println!("case: {case:?}");
    match expected {
        Ok(()) => run.expect_code(0).expect_silent(),
        Err(fragment) => run.expect_error(78, fragment).expect_not_printed("hunter2"),
    };
}

/// `save` encodes the text as an editor might: in UTF-8 or UTF-16, with a byte-order mark, or with
/// other line endings.
#[test]
fn text_files_are_read_in_every_unicode_encoding() {
    let host = Host::new(LockFiles);

    for (encoding, save) in ENCODINGS {
        println!("encoding: {encoding}");
        host.work.write("url", save("redis://:hunter2@h\n"));
        host.work.write(
            "config.toml",
            save("[lock.\"Café\"]\nreason = \"nächtlich\"\n"),
        );

        let config = host
            .tasklock("config Café --url-file url --config config.toml")
            .run();

        assert!(
            config.stdout.starts_with("# store: redis://h:6379\n"),
            "{config}"
        );
        config.expect_in_stdout("reason = \"nächtlich\"");
    }
}

#[test]
fn a_password_file_is_read_in_every_unicode_encoding() {
    let server = Server::with().user("job on >hünter2 ~* &* +@all").start();
    let host = Host::with_url(&server.url().replace("//", "//job@"));

    for (encoding, save) in ENCODINGS {
        write_private(&host.work.file("password"), save("hünter2\n"));

        let run = host
            .tasklock("--name job --password-file password true")
            .run();

        expect_accepted_or_refused(&run, Ok(()), encoding);
    }
}

#[rstest]
#[case::latin_1(b"# ok\nurl = \"redis://:hunter2@h\"\nreason = \"n\xe4chtlich\"".to_vec())]
#[case::utf_16_without_a_byte_order_mark(utf16("url = \"redis://:hunter2@h\"\n"))]
fn a_file_in_another_encoding_is_refused(
    #[case] content: Vec<u8>,
    #[values("--config", "--url-file")] option: &str,
) {
    let host = Host::new(LockFiles);
    host.work.write("file", content);

    let config = host.tasklock("config").args([option, "file"]).run();

    config
        .expect_error(78, "file is not valid UTF-8: save it in that encoding")
        .expect_not_printed("hunter2");
}

/// Each table pairs a file's text with `Ok`, or with a fragment of the expected error message.
#[rstest]
#[case::url_files("--url-file", URL_FILES)]
#[case::configuration_files("--config", CONFIGURATIONS)]
fn unusual_content_is_accepted_or_refused_with_the_file_s_name(
    #[case] option: &str,
    #[case] contents: &[(&str, Expected)],
) {
    let directory = Scratch::new();

    for (text, expected) in contents {
        let file = write_private(&directory.file("file"), text);

        let config = Cmd::tasklock().args(["config", option]).arg(&file).run();

        expect_accepted_or_refused(&config, *expected, text);
        if expected.is_err() {
            config.expect_in_stderr(file.to_str().unwrap());
        }
    }
}

/// `docker run --env-file` keeps quotes and spaces. Removing the quotes from a key prefix would
/// select other locks than those of hosts that keep the quotes.
#[test]
fn environment_variables_are_unquoted_except_for_the_key_prefix() {
    let host = Host::new(Redis);
    host.work.write("config.toml", "");
    let job = host
        .tasklock("--name job true")
        .env("TASKLOCK_URL", format!("\"{}\"\r", host.url))
        .env("TASKLOCK_CONFIG", "'config.toml'")
        .env("TASKLOCK_TTL", " \"2m\" ")
        .env("TASKLOCK_TLS_INSECURE", "\"false\"")
        .env("TASKLOCK_LOG_FORMAT", "“text”");

    job.clone().run().expect_code(0).expect_silent();

    job.env("TASKLOCK_KEY_PREFIX", "\"locks:\"")
        .run()
        .expect_code(0)
        .expect_silent();
    assert_eq!(host.redis().number(&["EXISTS", "{\"locks:\"job}:state"]), 1);
}

#[rstest]
#[case::url_file("ttl = 60\nurl-file = 'invalid'", "url-file", ": ")]
#[case::tls_ca(
    "url = 'rediss://h'\ntls-ca = 'invalid'",
    "tls-ca",
    " has no certificate"
)]
fn an_error_names_both_the_invalid_file_and_the_line_that_refers_to_it(
    #[case] settings: &str,
    #[case] key: &str,
    #[case] problem: &str,
) {
    let directory = Scratch::new();
    let invalid = write_private(&directory.file("invalid"), "http://:hunter2@h");
    let config = write_private(&directory.file("config.toml"), settings);

    let run = Cmd::tasklock()
        .args(["config", "--config"])
        .arg(&config)
        .run();

    let message = format!(
        "{}:2: {key}: {}{problem}",
        config.display(),
        invalid.display()
    );
    run.expect_error(78, &message).expect_not_printed("hunter2");
}

/// Each case changes the PEM files as an editor or copy and paste might. It has an expectation for
/// the CA, the certificate and the key: `Ok`, or a fragment of the error message.
#[test]
#[ignore = "slow"]
fn copied_certificates_and_keys_work_or_are_refused_with_the_reason() {
    needs_tools!("openssl");
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "yes").start();
    let host = Host::with_url(&server.tls_url());
    let client = certificates.client();
    let originals = [certificates.ca(), client.cert.clone(), client.key.clone()];
    let run_with = |[ca, cert, key]: [PathBuf; 3]| {
        host.tasklock("--name job true")
            .env("TASKLOCK_TLS_CA", ca)
            .env("TASKLOCK_TLS_CERT", cert)
            .env("TASKLOCK_TLS_KEY", key)
            .run()
    };

    let encodings = ENCODINGS
        .iter()
        .map(|&(case, save)| (case, save, [Ok(()); 3]));
    for (case, save, expected) in encodings.chain(PEM_COPIES.iter().copied()) {
        let copies = originals.each_ref().map(|original| {
            let copy = host.work.path().join(original.file_name().unwrap());
            write_private(&copy, save(&fs::read_to_string(original).unwrap()))
        });

        if expected == [Ok(()); 3] {
            expect_accepted_or_refused(&run_with(copies), Ok(()), case);
            continue;
        }

        // Only the first error is reported, so try each copy with the other two originals.
        for (index, copy) in copies.into_iter().enumerate() {
            let mut files = originals.clone();
            files[index] = copy;
            expect_accepted_or_refused(&run_with(files), expected[index], case);
        }
    }
}

/// `TASKLOCK_STORE_TIMEOUT` also limits how long tasklock waits for a FIFO.
#[test]
#[ignore = "slow"]
fn huge_files_and_fifos_without_a_writer_are_refused() {
    let host = Host::with_url("rediss://127.0.0.1:1");
    let fifo = host.work.file("fifo");
    mkfifo(&fifo, Mode::S_IRWXU).unwrap();
    let large = host.work.write("large", vec![b'\n'; 1024 * 1024 + 1]);

    for (file, reason) in [
        (Path::new("/dev/zero"), "it is larger than 1 MiB"),
        (&large, "it is larger than 1 MiB"),
        (&fifo, "no program has opened it for writing"),
    ] {
        for option in ["--config", "--url-file", "--tls-ca"] {
            let config = host
                .tasklock("config")
                .arg(option)
                .arg(file)
                .env("TASKLOCK_STORE_TIMEOUT", "100ms")
                .run();

            config.expect_in_stderr(&format!("cannot read {}: {reason}", file.display()));
        }
    }
}

/// `TASKLOCK_STORE_TIMEOUT` also limits how long tasklock waits for a FIFO.
#[test]
#[ignore = "slow"]
fn a_fifo_whose_writer_never_finishes_is_refused() {
    let host = Host::new(LockFiles);
    // A gate is a FIFO that the test keeps open for writing.
    let _writer = host.work.gate("fifo");
    let list = host
        .tasklock("list --url-file fifo")
        .env("TASKLOCK_STORE_TIMEOUT", "100ms");

    // On a busy machine, tasklock may time out before it has even opened the file.
    let message = "the program writing to it has not finished";
    wait_until!(list.clone().run().stderr.contains(message));
}

#[test]
#[ignore = "slow"]
fn a_fifo_with_a_late_writer_is_read() {
    let host = Host::new(LockFiles);
    let script = "mkfifo fifo
        (sleep 0.2; echo $TASKLOCK_URL > fifo) &
        tasklock list --url-file fifo";

    host.shell(script).run().expect_code(0).expect_silent();
}

/// `config` only shows the store, and doesn't connect to it.
#[test]
fn among_several_urls_a_socket_or_a_directory_needs_a_name_that_suggests_a_store() {
    let directory = Scratch::new();

    for (text, expected) in [
        (
            "DOCKER_HOST=unix:///d\nANY=redis://127.0.0.1:1",
            Some("redis://127.0.0.1:1"),
        ),
        (
            "export REDIS_URL=unix:///r\nDOCKER_HOST=unix:///d",
            Some("unix:///r"),
        ),
        (
            "BLOCK_BACKUP=local:/b\nLOCK_URL=unix:///r",
            Some("unix:///r"),
        ),
        ("ANY=unix:///r\nPORT=80", Some("unix:///r")),
        ("ANY=unix:///r\nDOCKER_HOST=unix:///d", None),
        ("TASKLOCK_URL=local:\nANY=redis://127.0.0.1:1", None),
        ("TASKLOCK_URL=local:\nDOCKER_HOST=unix:///d", Some("local:")),
        ("ANY=unix:///r\nFILE_STORE=local:/uploads", None),
        ("LOCKING_URL=unix:///r\nANY=redis://127.0.0.1:1", None),
        ("CACHE_URL=unix:///r\nANY=redis://127.0.0.1:1", None),
        ("unix:///r\nANY=redis://127.0.0.1:1", None),
    ] {
        let file = write_private(&directory.file(".env"), text);

        let config = Cmd::tasklock()
            .args(["config", "--url-file"])
            .arg(file)
            .run();

        match expected {
            Some(store) => config.expect_code(0).expect_in_stdout(store),
            None => config.expect_error(78, "they differ"),
        };
    }
}
