//! Hiding a token changes text values, and nothing else that a program reads.

use rstest::rstest;
use serde_json::{Value, from_str};

use crate::support::{Cmd, Finished, Host, LockFiles};

/// This has the same form as a generated token.
const MD5_SUM: &str = "d41d8cd98f00b204e9800998ecf8427e";

fn run_with_token(command: Cmd, token: &str) -> Finished {
    command.env("TASKLOCK_TOKEN", token).run()
}

/// tasklock prints `…` in place of the secret in `TASKLOCK_TOKEN`. Doing so in a number would make
/// the JSON invalid.
#[test]
fn a_token_is_hidden_in_json_text_but_not_in_a_number() {
    let host = Host::new(LockFiles);
    let job = host.tasklock("--name job --sequence 12345678 --holder ci-12345678 -- true");
    job.run().expect_code(0);

    let status = run_with_token(host.tasklock("status --json job"), "12345678").json();

    assert_eq!(status["sequences"][0]["number"], 12_345_678);
    assert_eq!(status["last_run"]["holder"]["who"], "ci-…");
}

/// tasklock prints `…` in place of the secret in `TASKLOCK_TOKEN`, but only in values. Programs
/// depend on field names and keywords, even if a token happens to be the same word.
#[rstest]
#[case("history --json job", "started_at")]
#[case("list --json", "last_run")]
#[case("list --format prometheus", "last_run")]
#[case("config --json", "settings")]
#[case("config", "kill-after")]
#[case("completions bash", "complete")]
fn a_token_that_matches_a_key_changes_nothing(#[case] args: &str, #[case] key: &str) {
    let host = Host::new(LockFiles);
    host.tasklock("--name job -- true").run().expect_code(0);

    let output = run_with_token(host.tasklock(args), key);

    output.expect_in_stdout(key).expect_not_printed("…");
}

/// The secret in `TASKLOCK_TOKEN` is replaced with `…` in values only. Here, `child_exit` is the
/// token, the lock's name and a JSON key.
#[test]
fn a_report_and_the_hooks_input_keep_their_keys() {
    let host = Host::new(LockFiles);
    let job = host.tasklock("--name child_exit --report report --notify cat>input -- false");

    run_with_token(job, "child_exit").expect_code(1);

    for file in ["report", "input"] {
        let json: Value = from_str(&host.work.read(file)).unwrap();
        assert_eq!(json["child_exit"], 1, "{file}");
        assert_eq!(json["name"], "…", "{file}");
    }
}

/// An MD5 sum looks like a generated token, which tasklock hides if it is given as a lock name.
#[rstest]
fn a_checksum_within_a_name_is_shown(
    #[values("config", "status", "history")] subcommand: &str,
    #[values("import-", "cache/")] prefix: &str,
) {
    let host = Host::new(LockFiles);
    let name = format!("{prefix}{MD5_SUM}");

    let output = host.tasklock(&format!("{subcommand} --json {name}")).run();

    assert_eq!(output.json()["name"], name);
}

/// An MD5 sum looks like a generated token, which is secret and printed as `…`. A section in the
/// configuration file shows that it really is a lock name.
#[test]
fn config_shows_a_name_that_looks_like_a_token_only_if_it_has_a_section() {
    let host = Host::new(LockFiles);
    host.work
        .write("config.toml", format!("[lock.{MD5_SUM}]\nttl = \"1m\"\n"));
    let config = host.tasklock("config --json").arg(MD5_SUM);

    let without_section = config.clone().run();
    let with_section = config.args(["--config", "config.toml"]).run();

    assert_eq!(without_section.json()["name"], "…");
    assert_eq!(with_section.json()["name"], MD5_SUM);
}

/// tasklock recognizes a generated token by its 32 hexadecimal digits, so an MD5 sum can stand in
/// for one.
#[rstest]
fn a_token_that_is_attached_to_a_mistyped_option_is_hidden(
    #[values("--token", "--token-", "--token:", "--")] option: &str,
) {
    let host = Host::new(LockFiles);

    let release = host
        .tasklock(&format!("release job {option}{MD5_SUM}"))
        .run();

    release
        .expect_error(64, "unknown option")
        .expect_not_printed(MD5_SUM);
}
