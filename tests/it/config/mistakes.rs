//! A mistake in a file is reported with file, line and key, and nothing is run.

use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, proptest};
use proptest::test_runner::RngSeed;
use rstest::rstest;

use super::{ConfigFiles, write_private};

/// The text of a file, and the message that follows the file's name.
const MISTAKES: &[(&str, &str)] = &[
    // Keys.
    ("tttl = 5", ":1: unknown key tttl: did you mean ttl?"),
    ("tlt = 5", ":1: unknown key tlt: did you mean ttl?"),
    (
        "\n\nkill_after = 5",
        ":3: unknown key kill_after: did you mean kill-after?",
    ),
    ("TTL = 5", ":1: unknown key TTL: did you mean ttl?"),
    (
        "[lock.job]\nwaitt = 5",
        ":2: unknown key waitt: did you mean wait?",
    ),
    ("name = \"x\"", ":1: unknown key name"),
    ("\"\\u001b[2J\" = 1", ":1: unknown key \\u{1b}[2J"),
    (
        "slots = 4",
        ":1: slots can only be set for a single lock: move it to [lock.NAME]",
    ),
    // Sections.
    (
        "[locks.backup]\nttl = 5",
        ":1: unknown section: write [lock.NAME]",
    ),
    (
        "[backup]\nttl = 5",
        ":1: unknown section: write [lock.NAME]",
    ),
    (
        "[lock.a.b]\nttl = 5",
        ":1: unknown section: write [lock.NAME], or [lock.\"A.B\"] for",
    ),
    (
        "[lock]\nttl = 5",
        ":2: the name of the lock is missing: [lock.NAME]",
    ),
    (
        "[lock.\"a{b}\"]",
        ":1: a lock name must not contain control characters",
    ),
    // Values.
    (
        "ttl = \"5x\"",
        ":1: ttl \"5x\": not a duration (examples: 500ms, 30s, 5m, 1h30m, 1d)",
    ),
    ("ttl = 0.5", ":1: ttl \"0.5\": must be at least 1s"),
    (
        "ttl = [1]",
        ":1: ttl: must be a quoted string, a number, true or false",
    ),
    ("quiet = 2", ":1: quiet: must be true or false"),
    (
        "on-lost = \"explode\"",
        ":1: on-lost \"explode\": must be stop or continue",
    ),
    (
        "conflict-exit-code = 256",
        ":1: conflict-exit-code \"256\": 256 is not in 0 to 255",
    ),
    (
        "url = \"redis://h\"\nttl = 5\nkill-after = 50",
        ":2: ttl: a ttl of 5s is too short for a kill-after of 50s",
    ),
    (
        "on-unavailable = \"run\"\n[lock.job]\nonce-per = \"1d\"",
        ":1: on-unavailable: \"run\" cannot be combined with --slots, --once-since, --once-per or",
    ),
    (
        "[lock.job]\nslots = 1.5",
        ":2: slots \"1.5\": not a whole number",
    ),
    // Stores.
    (
        "url = \"http://:hunter2@h\"",
        ":1: url: the store URL has no known scheme",
    ),
    ("url = \"\"", ":1: url: the value is empty"),
    (
        "url-file = \"/nonexistent/url\"",
        ":1: url-file: no such file: /…",
    ),
    (
        "url = \"local:\"\nurl-file = \"/x\"",
        ":2: url-file is also set (remove one of them)",
    ),
    (
        "url = \"rediss://h\"\ntls-ca = \"/nonexistent\"",
        "/nonexistent",
    ),
    // What is not TOML.
    (
        "ttl = 5\n\n'ttl' = 6",
        ":3: duplicate key \"ttl\", which line 1 has too",
    ),
    (
        "ttl = 5\n[lock.a]\nttl = 6\n[lock.b]\nttl = 7\nttl = 8",
        ":6: duplicate key \"ttl\", which line 5 has",
    ),
    (
        "[lock.a]\n[lock.b]\n[lock.a]",
        ":3: duplicate key \"a\", which line 1 has",
    ),
    ("quiet = true\n[lock.x\nttl = 5", ":2: unclosed table"),
    ("redis://:hunter2@host", ":1: key with no value"),
];

/// `MISTAKES` pairs a file's text with a part of its message, such as `:1: unknown key tttl`. Some
/// of the files contain the password "hunter2".
#[test]
fn every_mistake_is_reported_with_file_and_line() {
    for (text, fragment) in MISTAKES {
        let files = ConfigFiles::with_user_file(text);

        let run = files.tasklock("--name job -- echo ran").run();

        run.expect_error(78, fragment).expect_not_printed("hunter2");
        let start = format!("tasklock: {}:", files.user_file().display());
        assert!(run.stderr.starts_with(&start), "{text:?}: {run}");
    }
}

#[test]
fn a_mistake_is_reported_in_the_format_that_the_file_asks_for() {
    let files = ConfigFiles::with_user_file("log-format = 'json'\nttl = 'x'");

    let run = files.tasklock("--name job true").run();

    let events = run.expect_code(78).log_events();
    assert_eq!(events.len(), 1, "{run}");
    let message = events[0]["message"].as_str().unwrap();
    assert!(message.contains(":2: ttl "), "{message}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 50, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// The only control character in an error message is its final newline.
    #[test]
    #[ignore = "slow"]
    fn any_file_is_accepted_or_refused_in_one_printable_line(
        bytes in vec(any::<u8>(), 0..50),
        // Section headers, assignments, other characters and newlines, in any order.
        text in "(\\[(lock\\.)?[a-z.\"]{0,5}\\]|(ttl|slots|url|quiet|wait|[a-z]{3}) = (\"\\PC{0,5}\"|[0-9.e-]{1,9}|true|inf|\\[1\\]|\\{\\})|\\PC{0,3}|\n){0,9}",
    ) {
        let files = ConfigFiles::new();
        for content in [bytes, text.into_bytes()] {
            let file = write_private(&files.home.file("random"), content);
            let run = files.tasklock("config job --config").arg(&file).run();
            if run.code != Some(0) {
                run.expect_error(78, file.to_str().unwrap());
                assert_eq!(run.stderr.chars().filter(|c| c.is_control()).count(), 1, "{run}");
            }
        }
    }
}

#[rstest]
#[case::hook("notify = true", 78)]
#[case::store("url = ['local:']", 78)]
#[case::time("once-since = 01:00:00", 78)]
#[case::monitoring("schedule = [\n'5m',\n]", 0)]
fn a_value_of_the_wrong_type_affects_only_its_lock(#[case] line: &str, #[case] code: i32) {
    let files = ConfigFiles::new();
    let url = files.local_url();
    files.write_user_file(format!("url = '{url}'\n[lock.broken]\n{line}"));
    let run = |args| files.tasklock(args).run();

    run("--name other true").expect_code(0).expect_silent();
    run("--name other --dry-run true").expect_code(0);
    run("list").expect_code(0);

    run("--name broken true")
        .expect_code(code)
        .expect_in_stderr("config.toml:3: ");
    run("status broken").expect_code(if line.starts_with("url") { 78 } else { 0 });
    run("config").expect_error(78, "config.toml:3: ");
    run("doctor").expect_in_stdout("config.toml:3: ");
}

#[test]
fn a_lock_whose_unquoted_name_ends_in_a_key_does_not_run_without_its_section() {
    let files = ConfigFiles::with_user_file("[lock.daily.report]\nonce-per = '1d'");

    let run = files.tasklock("--name daily.report true").run();

    run.expect_error(78, "config.toml:1: ");
}
