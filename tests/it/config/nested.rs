//! What a configuration file for Redis means inside a run with `--url local:`.

use rstest::rstest;

use crate::support::{Finished, Host, Redis};

/// Runs `script` under the lock files `outer` and `inner`. In `config`, REDIS stands for the server's URL.
fn run_under_lock_files(host: &Host, config: &str, script: &str) -> Finished {
    let config = host
        .work
        .write("config.toml", config.replace("REDIS", &host.url));
    let url = format!("--url local:{}", host.locks.path().display());

    host.tasklock(&format!(
        "{url} --name outer -- tasklock {url} --name inner"
    ))
    .env("TASKLOCK_CONFIG", config)
    .sh(script)
    .run()
}

#[rstest]
#[case("check", 0)]
#[case("check outer", 0)]
#[case("history outer", 0)]
#[case("status inner outer", 75)]
#[case("status inner other", 78)]
#[case("pause other 1h", 78)]
#[case("list", 78)]
#[case("check --require-redis", 78)]
#[case("--name other true", 78)]
#[case("--name inner --slots 2 true", 78)]
#[case("acquire inner --slots 2 --while $PPID", 78)]
fn require_redis_spares_only_subcommands_about_an_enclosing_lock(
    #[case] args: &str,
    #[case] code: i32,
) {
    let host = Host::new(Redis);
    let config = "url = 'REDIS'\nrequire-redis = true";

    run_under_lock_files(&host, config, &format!("tasklock {args}")).expect_code(code);
}

#[rstest]
#[case("check", 0)]
#[case("pause other 1h", 78)]
fn a_job_that_forwards_only_the_public_variables_is_spared_only_for_its_own_lock(
    #[case] args: &str,
    #[case] code: i32,
) {
    let host = Host::new(Redis);
    let config = "url = 'REDIS'\nrequire-redis = true";
    let script = format!("env -u _TASKLOCK_CHAIN_LOCKS tasklock {args}");

    run_under_lock_files(&host, config, &script).expect_code(code);
}
