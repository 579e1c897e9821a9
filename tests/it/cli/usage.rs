//! Mistakes on the command line: one line that says what would be right, and nothing is run.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;

use rstest::rstest;
use tasklock::cli::Syntax;
use tasklock::cli::topics::SUBCOMMANDS;

use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Redis};

/// The arguments, and a fragment of the error message.
const MISTAKES: &[(&str, &str)] = &[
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
    // Unknown options and arguments.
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
    // Characters that chat programs and word processors substitute.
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

/// `MISTAKES` pairs a command line with a part of its usage error, such as "did you mean --ttl?".
/// Some of the command lines contain the password "secret".
#[test]
fn every_mistake_is_answered_with_what_would_be_right() {
    for (args, message) in MISTAKES {
        // A no-break space has to stay within its argument.
        let run = Cmd::tasklock().args(args.split_ascii_whitespace()).run();

        run.expect_error(64, message).expect_not_printed("secret");
    }
}

/// Word processors turn `--` into an en dash (`–`), so tasklock refuses one where an option could
/// stand.
#[test]
fn an_en_dash_may_start_a_value_or_an_argument_after_the_double_hyphen() {
    let host = Host::new(LockFiles);
    host.work.write("–script", "echo \"$TASKLOCK_NAME\"");

    host.tasklock("--name –x -- sh –script")
        .run()
        .expect_code(0)
        .expect_exact_stdout("–x\n")
        .expect_silent();

    host.tasklock("status –x")
        .run()
        .expect_error(64, "–x: an option must start with - or --");
    let status = host.tasklock("status -- –x").run();
    status.expect_code(0);
    assert!(status.stdout.starts_with("–x: free"), "{status}");
}

#[rstest]
fn a_long_argument_is_shortened_in_the_error_message(
    #[values(
        "--name=x --ttl ",
        "--name ",
        "--name=x --config ",
        "--name=x --quiet --"
    )]
    prefix: &str,
) {
    let host = Host::new(LockFiles);
    let long = "x".repeat(5000);

    let run = host.tasklock(&format!("{prefix}{long} true")).run();

    run.expect_in_stderr(&long[..50]);
    assert!(run.stderr.len() < 300, "{run}");
}

#[rstest]
#[case::name("--name", "a lock name must be 1 to 200 characters long")]
#[case::key("--name job --once-key", "a key must be 1 to 200 characters")]
#[case::step("--name job --step-of", "an ID must be 1 to 200 characters")]
fn an_empty_or_overlong_identifier_is_refused(#[case] options: &str, #[case] message: &str) {
    let host = Host::new(LockFiles);

    for value in ["", &"ü".repeat(201)] {
        host.tasklock(options)
            .args([value, "echo", "ran"])
            .run()
            .expect_error(64, message);
    }
}

/// Names and keys may have 200 characters, and `ü` takes two bytes.
#[test]
fn the_length_limit_counts_characters_rather_than_bytes() {
    let host = Host::new(LockFiles);
    let longest = "ü".repeat(200);

    host.tasklock(&format!("--name {longest} --once-key {longest} true"))
        .run()
        .expect_code(0)
        .expect_silent();
}

/// `--step-of` takes a pipeline's ID. `$RUN_ID-$ATTEMPT` becomes `-` if neither environment
/// variable is set, and all pipelines would then share one ID.
#[test]
fn a_lone_hyphen_is_refused_as_an_id() {
    let host = Host::new(LockFiles);

    host.tasklock("--name job --step-of - echo ran")
        .run()
        .expect_error(64, "an ID must be 1 to 200 characters");
}

#[test]
fn a_ttl_too_short_for_kill_after_is_refused_with_one_that_fits() {
    let host = Host::new(Redis);

    for (ttl, kill_after) in [("5s", "4s"), ("60s", "10m")] {
        let refused = host
            .tasklock(&format!("--name job --ttl {ttl} -k {kill_after} true"))
            .run();
        refused.expect_error(64, "is too short for a kill-after");

        let (_, advice) = refused
            .stderr
            .rsplit_once("use a ttl of at least ")
            .unwrap();
        let suggested = advice.split(' ').next().unwrap();
        host.tasklock(&format!(
            "--name job --ttl {suggested} -k {kill_after} true"
        ))
        .run()
        .expect_code(0)
        .expect_silent();
    }
}

/// Lock files have no lease that the grace period has to fit into.
#[rstest]
fn any_kill_after_is_accepted_for_lock_files_however_they_are_selected(
    #[values("--ttl 5s -k 4s", "--ttl 60s -k 10m")] options: &str,
) {
    let host = Host::new(LockFiles);
    host.work.write("url", &host.url);
    let uppercase = host.url.replace("local:", "LOCAL:");

    for store in [
        ["--url", &host.url],
        ["--url", &uppercase],
        ["--url-file", "url"],
    ] {
        host.tasklock(options)
            .args(store)
            .args(["--name", "job", "true"])
            .run()
            .expect_code(0)
            .expect_silent();
    }
}

#[track_caller]
fn expect_no_lock_files(host: &Host) {
    assert_eq!(fs::read_dir(host.locks.path()).unwrap().count(), 0);
}

/// The host already sets `TASKLOCK_URL`, with which `TASKLOCK_URL_FILE` conflicts.
#[rstest]
#[case("TASKLOCK_TTL", "abc", " \"abc\": not a duration")]
#[case("TASKLOCK_STORE_TIMEOUT", "0", " \"0\": must be more than zero")]
#[case("TASKLOCK_LOG_FORMAT", "xml", " \"xml\": must be text or json")]
#[case("TASKLOCK_QUIET", "maybe", ": must be true or false")]
#[case(
    "TASKLOCK_URL",
    "http://:secret@h",
    ": the store URL has no known scheme"
)]
#[case::beside_url("TASKLOCK_URL_FILE", "/x", " is also set (remove one of them)")]
fn an_invalid_environment_variable_is_refused_by_name(
    #[case] variable: &str,
    #[case] value: &str,
    #[case] problem: &str,
) {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job echo ran")
        .env(variable, value)
        .run();

    run.expect_error(78, &format!("{variable}{problem}"))
        .expect_not_printed("secret");
    expect_no_lock_files(&host);
}

fn with_invalid_byte(text: &str) -> OsString {
    OsString::from_vec([text.as_bytes(), b"\xff"].concat())
}

#[test]
fn invalid_utf_8_in_a_setting_is_refused_without_quoting_it() {
    let host = Host::new(LockFiles);
    let url = host
        .tasklock("--name job")
        .arg(with_invalid_byte("--url=redis://:secret@h"));
    let ttl = host
        .tasklock("--name job")
        .env("TASKLOCK_TTL", with_invalid_byte("secret"));
    let name = host.tasklock("--name").arg(with_invalid_byte("secret"));

    for (job, code, message) in [
        (url, 64, "--url is not valid UTF-8"),
        (ttl, 78, "TASKLOCK_TTL is not valid UTF-8"),
        (
            name,
            64,
            "--name is not valid UTF-8: it contains the byte 0xFF",
        ),
    ] {
        job.args(["echo", "ran"])
            .run()
            .expect_error(code, message)
            .expect_not_printed("secret");
    }

    expect_no_lock_files(&host);
}

/// Text that is only shown, such as the title of a commit, must not keep a job from running.
#[test]
fn invalid_utf_8_in_a_holder_or_reason_is_replaced() {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job --reason")
        .arg(with_invalid_byte("fix"))
        .env("TASKLOCK_HOLDER", with_invalid_byte("ci"))
        .arg("true")
        .run();

    run.expect_code(0).expect_silent();
    host.tasklock("history --json job")
        .run()
        .expect_in_stdout("\"who\":\"ci\u{fffd}\"")
        .expect_in_stdout("\"reason\":\"fix\u{fffd}\"");
}

#[test]
fn the_command_s_arguments_may_be_any_bytes() {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job printf %s")
        .arg(with_invalid_byte("x"))
        .run();

    run.expect_code(0).expect_exact_stdout("x\u{fffd}");
}

/// A Mac's file systems refuse such a name.
#[test]
fn a_path_may_be_any_bytes() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let report = host.work.path().join(with_invalid_byte("report"));

    let run = host.tasklock("--name job --report").arg(&report);

    run.arg("true").run().expect_code(0).expect_silent();
    assert!(report.exists());
}

#[rstest]
#[case::blank("blank", "is empty")]
#[case::missing(
    "/nonexistent/url",
    "--url-file: no such file: /…; this option takes a file's path"
)]
#[case::directory("/", "--url-file: cannot read /: is a directory")]
fn a_url_file_without_a_url_is_refused(#[case] path: &str, #[case] message: &str) {
    let host = Host::new(LockFiles);
    host.work.write("blank", " \n");

    let run = host
        .tasklock(&format!("--name job --url-file {path} echo ran"))
        .run();

    run.expect_error(78, "--url-file: ")
        .expect_in_stderr(message);
    expect_no_lock_files(&host);
}

#[test]
fn every_option_is_in_the_help() {
    let subcommands = SUBCOMMANDS
        .iter()
        .map(|(name, ..)| Syntax::subcommand(name).unwrap());

    for syntax in subcommands.chain([Syntax::run()]) {
        for option in syntax.definition().get_opts() {
            assert!(!option.is_hide_set(), "{option} is hidden");
        }
    }
}

#[rstest]
#[case("1H", "units are lowercase")]
#[case("5Min", "units are lowercase")]
#[case("1.5d", "write 36h for 1.5d")]
#[case("1.5h30m", "only the last part can have a fraction")]
fn a_refused_duration_names_its_mistake(
    #[case] duration: &str,
    #[case] cause: &str,
    #[values(
        "--name job --wait DUR true",
        "--name job --dry-run --schedule DUR -- true",
        "pause job DUR"
    )]
    args: &str,
) {
    let host = Host::new(LockFiles);

    let run = host.tasklock(&args.replace("DUR", duration)).run();

    run.expect_error(64, cause);
}
