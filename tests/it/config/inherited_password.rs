//! The password file that a run passes on applies only to that run's server.

use rstest::rstest;

use super::write_private;
use crate::support::redis::Server;
use crate::support::{Finished, Host, LockFiles};

/// Runs `script` with two servers, $A and $B, that both accept the user's password in the file `secret`.
/// So a run that succeeds has sent that password.
fn run(config: &str, script: &str) -> Finished {
    let start = || {
        let server = Server::with().user("other on >hunter2 ~* &* +@all").start();
        server.command(&["CONFIG", "SET", "requirepass", "hunter2"]);
        server
    };
    let [a, b] = [start(), start()];
    let expand = |text: &str| {
        text.replace("$A", &a.address().to_string())
            .replace("$B", &b.address().to_string())
    };
    let host = Host::new(LockFiles);
    write_private(&host.work.file("secret"), "hunter2\n");
    let config = write_private(&host.work.file("config.toml"), expand(config));

    host.shell(&format!(
        "FILES=$TASKLOCK_URL; unset TASKLOCK_URL\n{}",
        expand(script)
    ))
    .env("TASKLOCK_CONFIG", config)
    .run()
}

const OUTER: &str = "tasklock --url redis://$A --password-file secret --name outer --";

#[rstest]
#[case::same_url("tasklock")]
#[case::other_directory(r#"sh -c 'cd / && exec tasklock "$@"' sh"#)]
#[case::other_database("env TASKLOCK_URL=redis://$A/2 tasklock")]
#[case::other_user("tasklock --url redis://other@$A")]
#[case::two_levels("tasklock --name middle -- tasklock")]
#[case::past_lock_files("tasklock --url $FILES --name middle -- tasklock --url redis://$A")]
#[case::scripts_own_variable(
    "env TASKLOCK_URL=redis://$B TASKLOCK_PASSWORD_FILE=$PWD/secret tasklock"
)]
#[case::own_option("tasklock --url redis://$B --password-file secret")]
fn an_inner_run_gets_the_password_for_the_same_server_or_by_its_own_choice(#[case] inner: &str) {
    run("", &format!("{OUTER} {inner} --name inner true"))
        .expect_code(0)
        .expect_silent();
}

#[rstest]
#[case::variable("", OUTER, "env TASKLOCK_URL=redis://$B")]
#[case::configuration("url = 'redis://$B'", OUTER, "env -u TASKLOCK_URL")]
#[case::configured_url(
    "url = 'redis://$A'",
    "tasklock --password-file secret --name outer --",
    "env TASKLOCK_URL=redis://$B"
)]
fn another_server_does_not_get_the_password(
    #[case] config: &str,
    #[case] outer: &str,
    #[case] prefix: &str,
) {
    let finished = run(
        config,
        &format!("{outer} {prefix} tasklock --name inner true"),
    );

    finished.expect_error(
        77,
        "password file applies only to that run's server; pass --password-file",
    );
}

#[test]
fn the_users_own_variable_applies_to_every_server() {
    let script = "TASKLOCK_URL=redis://$A TASKLOCK_PASSWORD_FILE=secret tasklock --name outer -- \
        env TASKLOCK_URL=redis://$B tasklock --name inner true";

    run("", script).expect_code(0).expect_silent();
}

#[test]
fn another_server_gets_its_configured_password() {
    let config = "url = 'redis://$B'\npassword-file = 'secret'";

    run(
        config,
        &format!("{OUTER} env -u TASKLOCK_URL tasklock --name inner true"),
    )
    .expect_code(0);
}

#[test]
fn a_hook_gets_the_password_for_the_runs_server() {
    let script = format!("TASKLOCK_NOTIFY='tasklock history outer >sent' {OUTER} false; cat sent");

    run("", &script).expect_in_stdout("exit 1");
}
