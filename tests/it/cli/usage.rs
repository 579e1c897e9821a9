//! Mistakes on the command line: one line that says what would be right, and nothing is run.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use crate::support::Cmd;
use crate::support::redis::Server;
use crate::support::site::{Site, refused};

/// Words after `tasklock`, and what is said about them.
const WRONG: &[(&str, &str)] = &[
    ("", "missing --name NAME and COMMAND (see tasklock --help)"),
    ("./backup.sh", "missing --name NAME (see"),
    (
        "-n backup -- cmd",
        "missing --name NAME (-n means --nonblock)",
    ),
    ("--name x", "missing COMMAND"),
    ("--name x --", "missing COMMAND"),
    ("--name", "--name needs a value"),
    ("status", "missing NAME"),
    (
        "acquire x",
        "missing --while PID or --ttl DUR (to hold the lock until",
    ),
    // Unknown words.
    (
        "--name x --repot r cmd",
        "unknown option --repot (did you mean --report?)",
    ),
    (
        "--name x --tlt 9 cmd",
        "unknown option --tlt (did you mean --ttl?)",
    ),
    ("--name x -Z cmd", "unknown option -Z"),
    ("--name x --quiet=yes cmd", "--quiet takes no value"),
    (
        "unlock x y",
        "unknown argument y (see tasklock stop --help)",
    ),
    (
        "acquire x --ttl 9s --json --format env",
        "cannot be used with",
    ),
    // As chats and word processors change it.
    (
        "status -q –max-age 12h backup",
        "–max-age: an option must start with - or -- (this one has – (U+2013) instead of -)",
    ),
    (
        "status backup −−json",
        "−−json: an option must start with - or --",
    ),
    (
        "--name backup — ./x",
        "—: an option must start with - or --",
    ),
    (
        "—name backup -- ./x",
        "—name: an option must start with - or --",
    ),
    (
        "--name backup –q -- ./x",
        "–q: an option must start with - or --",
    ),
    (
        "--name backup –w5 ./x",
        "–w5: an option must start with - or --",
    ),
    (
        "\u{200b}--name backup -- ./x",
        "an option must start with - or -- (this one has an invisible character (U+200B))",
    ),
    (
        "--name\u{a0}backup -- ./x",
        "backup (it has a no-break space (U+00A0))",
    ),
    (
        "--name x --wait “5m” ./x",
        "(the value has “ (U+201C) instead of \")",
    ),
    ("release x –token=secret", "–token: an option must start"),
    ("--json list", "unknown option --json (see tasklock --help)"),
    ("stauts x", "(did you mean tasklock status?)"),
    ("help stauts", "(did you mean tasklock status?)"),
    (
        "cmd --name x",
        "missing --name NAME (options go before the command)",
    ),
    ("status x --frob check", "unknown option --frob"),
    // A URL without --url.
    (
        "--name x redis://:secret@h cmd",
        "pass the URL of the store with --url",
    ),
    (
        "--name redis://:secret@h cmd",
        "pass the URL of the store with --url",
    ),
    (
        "status redis://:secret@h",
        "pass the URL of the store with --url",
    ),
    (
        "--name x --config redis://:secret@h cmd",
        "pass the URL of the store with --url",
    ),
    (
        "--name x --key-prefix redis://:secret@h cmd",
        "pass the URL of the store with --url",
    ),
    (
        "unlock x redis://:secret@h",
        "pass the URL of the store with --url",
    ),
    ("unlock x https://:secret@h", "unknown argument https://…"),
    (
        "--name x --urls=redis://:secret@h cmd",
        "did you mean --url?",
    ),
    (
        "--name x --ttl redis://:secret@h cmd",
        "pass the URL of the store with --url",
    ),
    // Values.
    (
        "--name x --ttl abc cmd",
        "--ttl \"abc\": not a duration (examples: 500ms, 30s, 5m, 1h30m, 1d)",
    ),
    ("--name x --ttl= cmd", "--ttl \"\": not a duration"),
    (
        "--name x --ttl 0.5 cmd",
        "--ttl \"0.5\": must be at least 1s",
    ),
    (
        "--name x --wait 36601d cmd",
        "must be at most 100 years, or \"forever\"",
    ),
    (
        "--name x --ttl 36601d cmd",
        "--ttl \"36601d\": must be at most 100 years",
    ),
    (
        "--name x --kill-after 0 cmd",
        "--kill-after \"0\": must be more than zero",
    ),
    (
        "--name x --store-timeout 0 cmd",
        "--store-timeout \"0\": must be more than zero",
    ),
    (
        "--name x --once-per 1ms cmd",
        "--once-per \"1ms\": must be at least 1s",
    ),
    (
        "history --since 0200",
        "--since \"0200\": a time of day needs a colon, as in 02:00",
    ),
    (
        "history --since 25:00",
        "--since \"25:00\": not a time of day: write hours",
    ),
    ("history --since 0", "--since \"0\": must be more than zero"),
    (
        "--name x --once-since 25:00 cmd",
        "--once-since \"25:00\": not a time of day: write hours",
    ),
    (
        "--name x --once-since 6pm cmd",
        "from 00:00 to 23:59, such as 18:00",
    ),
    (
        "--name x --wait never cmd",
        "--wait \"never\": not a duration",
    ),
    (
        "--name x --slots 0 cmd",
        "--slots \"0\": 0 is not in 1 to 1000",
    ),
    (
        "--name x -E x cmd",
        "--conflict-exit-code \"x\": not a whole number",
    ),
    (
        "--name x --signal NOSUCH cmd",
        "--signal \"NOSUCH\": not a signal: give a name like TERM",
    ),
    (
        "--name x --on-lost maybe cmd",
        "--on-lost \"maybe\": must be stop or continue",
    ),
    (
        "--name x --on-unavailable maybe cmd",
        "--on-unavailable \"maybe\": must be fail, run or skip",
    ),
    (
        "--name x --key-prefix a{b cmd",
        "--key-prefix \"a{b\": a prefix ",
    ),
    (
        "--name a{b cmd",
        "--name \"a{b\": a lock name must not contain control characters, \"{\" or \"}\"",
    ),
    (
        "--name x --url http://:secret@h cmd",
        "--url: the store URL has no known scheme",
    ),
    (
        "--name x --on-unavailable run --slots 2 cmd",
        "--on-unavailable: \"run\" cannot be combined",
    ),
];

#[test]
fn every_mistake_is_answered_with_what_would_be_right() {
    for (words, fragment) in WRONG {
        let words = words.split(' ').filter(|word| !word.is_empty());
        refused(&Cmd::tasklock().args(words).run(), 64, fragment);
    }
}

#[test]
fn a_name_and_a_command_may_begin_with_a_long_dash() {
    let site = Site::new();
    site.work
        .write("–run", "#!/bin/sh\necho \"$TASKLOCK_NAME\"");
    let run = Cmd::lock("–x", &site.url()).directory(site.work.path());
    let run = run.args(["--", "sh", "–run"]).run();
    run.expect_code(0)
        .expect_exact_stdout("–x\n")
        .expect_silent();
    let status = |words: &[&str]| {
        Cmd::tasklock()
            .arg("status")
            .args(words.to_vec())
            .url(&site.url())
            .run()
    };
    refused(
        &status(&["–x"]),
        64,
        "–x: an option must start with - or --",
    );
    let status = Cmd::tasklock()
        .args(["status", "--url", &site.url(), "--", "–x"])
        .run();
    assert!(
        status.expect_code(0).stdout.starts_with("–x: free"),
        "{status}"
    );
}

#[test]
fn a_long_value_is_cut() {
    let long = "x".repeat(5000);
    let option = format!("--{long}");
    for words in [
        ["--ttl", &long],
        ["--name", &long],
        ["--config", &long],
        ["--quiet", &option],
    ] {
        let finished = Cmd::tasklock().arg("--name=x").args(words).arg("cmd").run();
        assert!(
            finished.stderr.contains(&long[..50]) && finished.stderr.len() < 300,
            "{finished}"
        );
    }
}

#[test]
fn names_and_keys_have_up_to_200_characters() {
    let site = Site::new();
    let (longest, too_long) = ("ü".repeat(200), "ü".repeat(201));
    let run = |name: &str, key: &str| {
        Cmd::lock(name, &site.url())
            .args(["--once-key", key, "echo", "ran"])
            .run()
    };
    refused(
        &run("", "v1"),
        64,
        "a lock name must be 1 to 200 characters long",
    );
    refused(
        &run(&too_long, "v1"),
        64,
        "a lock name must be 1 to 200 characters long",
    );
    refused(
        &run("x", &too_long),
        64,
        "a key must be 1 to 200 characters",
    );
    refused(&run("x", ""), 64, "a key must be 1 to 200 characters");
    run(&longest, &longest).expect_code(0).expect_silent();
    // Variables of a CI service that are not set.
    for id in ["", "-", &too_long] {
        let step = Cmd::lock("x", &site.url()).args(["--step-of", id, "echo", "ran"]);
        refused(&step.run(), 64, "an ID must be 1 to 200 characters");
    }
}

#[test]
fn a_ttl_without_room_to_stop_the_command_names_one_that_fits() {
    let server = Server::start();
    for (ttl, kill_after) in [("5s", "4s"), ("60s", "10m")] {
        let run =
            |url: &str, ttl: &str| Cmd::lock("job", url).args(["--ttl", ttl, "-k", kill_after]);
        let finished = run(&server.url(), ttl).arg("true").run();
        refused(&finished, 64, "is too short for a kill-after");
        let (_, rest) = finished
            .stderr
            .rsplit_once("use a ttl of at least ")
            .unwrap();
        let smallest = rest.split(' ').next().unwrap();
        run(&server.url(), smallest)
            .arg("true")
            .run()
            .expect_code(0)
            .expect_silent();
        // Lock files have no lease, however they are named.
        let site = Site::new();
        let file = site.work.write("url", site.url());
        let by_file = Cmd::tasklock().args(["--name", "job", "--url-file", file.to_str().unwrap()]);
        for local in [
            run(&site.url(), ttl),
            run(&site.url().replace("local", "LOCAL"), ttl),
            by_file.args(["--ttl", ttl, "-k", kill_after]),
        ] {
            local.arg("true").run().expect_code(0).expect_silent();
        }
    }
}

#[test]
fn wrong_variables_are_refused_by_name() {
    let site = Site::new();
    for (name, value, fragment) in [
        ("TTL", "abc", "TASKLOCK_TTL \"abc\": not a duration"),
        (
            "STORE_TIMEOUT",
            "0",
            "TASKLOCK_STORE_TIMEOUT \"0\": must be more than zero",
        ),
        (
            "LOG_FORMAT",
            "xml",
            "TASKLOCK_LOG_FORMAT \"xml\": must be text or json",
        ),
        ("QUIET", "maybe", "TASKLOCK_QUIET: must be true or false"),
    ] {
        site.refuses(
            site.job().env(&format!("TASKLOCK_{name}"), value),
            78,
            fragment,
        );
    }
    let url = Cmd::tasklock()
        .args(["--name", "x"])
        .env("TASKLOCK_URL", "http://:secret@h");
    site.refuses(url, 78, "TASKLOCK_URL: the store URL has no known scheme");
    let both = Cmd::tasklock()
        .args(["--name", "x"])
        .env("TASKLOCK_URL", site.url());
    let both = both.env("TASKLOCK_URL_FILE", "/x");
    site.refuses(
        both,
        78,
        "TASKLOCK_URL_FILE is also set (remove one of them)",
    );
}

#[test]
fn text_that_is_not_utf_8_is_refused_where_text_is_needed() {
    let site = Site::new();
    let not_utf8 = |before: &str| OsString::from_vec([before.as_bytes(), b"\xff"].concat());
    let url = Cmd::tasklock()
        .args(["--name", "x"])
        .arg(not_utf8("--url=redis://:secret@h"));
    site.refuses(url, 64, "--url is not valid UTF-8");
    let variable = site.job().env("TASKLOCK_TTL", not_utf8("secret"));
    site.refuses(variable, 78, "TASKLOCK_TTL is not valid UTF-8");
    let name = Cmd::tasklock()
        .arg("--name")
        .arg(not_utf8("secret"))
        .arg("true");
    site.refuses(
        name,
        64,
        "--name is not valid UTF-8: it contains the byte 0xFF",
    );
    // Text that is only shown, such as the title of a commit, keeps no job from running.
    let run = site
        .job()
        .env("TASKLOCK_HOLDER", not_utf8("ci"))
        .arg("--reason")
        .arg(not_utf8("fix"));
    run.arg("true").run().expect_code(0).expect_silent();
    let history = Cmd::tasklock()
        .args(["history", "--json", "job"])
        .url(&site.url())
        .run();
    for shown in ["\"who\":\"ci\u{fffd}\"", "\"reason\":\"fix\u{fffd}\""] {
        assert!(history.stdout.contains(shown), "{history}");
    }
    // Paths and the arguments of the command are any bytes.
    let report = site.work.path().join(not_utf8("report"));
    let run = site
        .job()
        .arg("--report")
        .arg(&report)
        .args(["printf", "%s"])
        .arg(not_utf8("x"));
    run.run().expect_code(0).expect_silent();
    assert!(report.exists());
}

#[test]
fn a_url_file_that_contains_no_url_is_refused() {
    let site = Site::new();
    let job = |file: &str| Cmd::tasklock().args(["--name", "x", "--url-file", file]);
    let empty = site.work.write("empty", " \n");
    site.refuses(job(empty.to_str().unwrap()), 78, "--url-file: ");
    site.refuses(
        job("/nonexistent/url"),
        78,
        "--url-file: no such file: /nonexistent/url",
    );
    site.refuses(job("/"), 78, "--url-file: cannot read /: is a directory");
}
