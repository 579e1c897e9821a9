//! Only `acquire` prints a token, even if a user passes it in the place of a lock name.

use rstest::rstest;

use super::{json_lines, run_job_exiting_with};
use crate::support::{Cmd, Host, Redis};

/// Acquires a lock, and returns its token.
fn acquire_token(host: &Host, args: &str) -> String {
    let grant = host
        .tasklock(&format!("acquire {args} --ttl 5m --json"))
        .run()
        .json();
    grant["token"].as_str().unwrap().to_owned()
}

/// Expects output without even the start of `token`, which a narrow table might leave.
#[track_caller]
fn expect_hidden(command: Cmd, token: &str) {
    let run = command.env("COLUMNS", "80").run();

    assert!(!run.stdout.is_empty() || !run.stderr.is_empty(), "{run}");
    run.expect_not_printed(&token[..8]);
    if run.stdout.starts_with('{') {
        // Masking must leave valid JSON.
        json_lines(&run);
    }
}

/// A token is the secret that releases a lock, and `release $token` is an easy mistake. The error
/// message would normally quote the lock's name.
#[test]
fn the_subcommands_that_take_a_token_hide_it_in_the_place_of_a_name() {
    let host = Host::new(Redis);
    let token = "s3cret-0123456789";

    for subcommand in ["refresh", "release", "check"] {
        for format in ["text", "json"] {
            let command = host
                .tasklock(subcommand)
                .arg(token)
                .env("TASKLOCK_LOG_FORMAT", format);
            let with_environment = command.clone().env("TASKLOCK_TOKEN", token).run();
            let with_option = command.args(["--token", token]).run();

            for run in [with_environment, with_option] {
                run.expect_code(79)
                    .expect_in_stderr("this token does not hold")
                    .expect_not_printed(token);
            }
        }
    }
}

/// A token is the secret that releases a lock. `acquire` generates a random token unless `--token`
/// chooses one.
#[test]
#[ignore = "slow"]
fn the_other_subcommands_hide_a_token_in_the_place_of_a_name() {
    let host = Host::new(Redis);
    let random = acquire_token(&host, "job");
    let chosen = acquire_token(&host, "other --token 1234567890");

    for args in [
        "status",
        "status --json",
        "status --max-age 1h",
        "history",
        "history --json",
        "forget",
        "forget --host",
        "unlock",
        "unlock --json",
        "config",
        "config --json",
        "doctor",
        "doctor --json",
        "list",
        "check",
        "resume",
    ] {
        // A random token is recognized by its form, even within a line that `acquire` printed.
        for name in [
            random.clone(),
            format!("TASKLOCK_TOKEN={random}"),
            format!("{random} 1"),
        ] {
            expect_hidden(host.tasklock(args).arg(name), &random);
        }

        // A chosen token is recognized because it is in the environment.
        let command = host
            .tasklock(args)
            .arg(&chosen)
            .env("TASKLOCK_TOKEN", &chosen);
        expect_hidden(command, &chosen);
    }
}

/// The test names a second lock after the secret token of `job`. That name is shown like any other,
/// unless `TASKLOCK_TOKEN` says that it is a secret.
#[rstest]
fn the_name_of_an_existing_lock_is_hidden_only_if_it_is_the_current_token(
    #[values("job", "job --token 1234567890")] acquire_args: &str,
) {
    let host = Host::new(Redis);
    let token = acquire_token(&host, acquire_args);
    run_job_exiting_with(&host, &token, 0);

    host.tasklock("status --json")
        .arg(&token)
        .run()
        .expect_in_stdout(&token);

    let mistyped = format!("status x{token}");
    for args in [
        "list",
        "list --json",
        "list --format prometheus",
        "history",
        "history --json",
        "history --format chart",
        &mistyped,
    ] {
        expect_hidden(host.tasklock(args).env("TASKLOCK_TOKEN", &token), &token);
    }
}

#[rstest]
fn the_whole_output_of_acquire_is_refused_with_advice_that_works(
    #[values("release", "refresh", "check")] subcommand: &str,
) {
    const ADVICE: &str = "pass only the first word";
    let host = Host::new(Redis);
    let acquired = host.tasklock("acquire job --ttl 5m").run();
    let printed = acquired.stdout.trim_end();
    let (token, _) = printed.split_once(' ').unwrap();
    let tasklock = |args: &str| host.tasklock(&format!("{subcommand} {args}"));

    for (command, code) in [
        (tasklock("job --token").arg(printed), 64),
        (tasklock(&format!("job --token {printed}")), 64),
        (tasklock(&format!("--token={printed} job")), 64),
        (tasklock("job").env("TASKLOCK_TOKEN", printed), 78),
    ] {
        command
            .run()
            .expect_error(code, ADVICE)
            .expect_not_printed(token);
    }

    // These numbers are meant as an exit code or a ttl.
    for command in [
        tasklock(&format!("job --token {token} 0")),
        tasklock(&format!("job --token {token} 86400")),
        tasklock("job --token").arg(format!("{token} 0")),
    ] {
        command
            .run()
            .expect_code(64)
            .expect_not_printed(ADVICE)
            .expect_not_printed(token);
    }

    tasklock("job --token")
        .arg("two words")
        .run()
        .expect_error(64, "8 to 128 characters");
    tasklock("job")
        .arg(token)
        .run()
        .expect_error(64, "pass a token with --token");
    tasklock("job --token").arg(token).run().expect_code(0);
}
