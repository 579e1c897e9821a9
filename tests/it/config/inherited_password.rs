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
#[case::forwarded_by_a_pattern(
    r#"sh -c 'exec env -i $(env | grep TASKLOCK) "$(command -v tasklock)" "$@"' sh"#
)]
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

#[test]
fn another_user_of_the_same_server_gets_its_configured_password() {
    let config = "url = 'redis://other@$A'\npassword-file = 'secret'";
    let script = "redis-cli -u redis://$A -a hunter2 config set requirepass changed
        (umask 077; echo changed >outer)
        tasklock --url redis://$A --password-file outer --name outer -- \
            env -u TASKLOCK_URL tasklock --name inner true";

    run(config, script).expect_code(0);
}

#[test]
fn a_password_file_that_replaces_the_configured_one_also_does_so_in_an_inner_run() {
    let config = "url = 'redis://$A'\npassword-file = 'missing'";
    let script = "tasklock --password-file secret --name outer -- tasklock --name inner true";

    run(config, script).expect_code(0);
}

#[rstest]
#[case::missing_file("--url redis://$A/1 --password-file outer", "rm outer")]
#[case::pipe("--url redis://$A/1 --password-file /dev/stdin", ":")]
fn a_configured_url_keeps_its_own_password_file(#[case] outer: &str, #[case] first_step: &str) {
    let config = "url = 'redis://$A'\npassword-file = 'secret'";
    let script = format!(
        "cp -p secret outer; cat secret | tasklock {outer} --name outer -- \
        sh -c '{first_step}; env -u TASKLOCK_URL tasklock --name inner true'"
    );

    run(config, &script).expect_code(0);
}

#[test]
fn a_section_keeps_its_own_password_file() {
    let config =
        "url = 'redis://$A'\n[lock.inner]\nurl = 'redis://other@$A'\npassword-file = 'secret'";
    let script = "cp -p secret outer; tasklock --password-file outer --name outer -- \
        sh -c 'rm outer; tasklock --name inner true'";

    run(config, script).expect_code(0);
}

#[rstest]
fn the_users_variable_does_not_get_past_an_outer_url(
    #[values("--url $FILES", "--url redis://$B --password-file secret")] outer: &str,
) {
    let script = format!(
        "TASKLOCK_PASSWORD_FILE=secret tasklock {outer} --name outer -- \
        env -u TASKLOCK_URL -u TASKLOCK_PASSWORD_FILE tasklock --name inner true"
    );

    run("url = 'redis://$A'", &script).expect_code(77);
}

#[rstest]
#[case::url("", "TASKLOCK_URL=redis://$A TASKLOCK_PASSWORD_FILE=secret", "")]
#[case::url_file(
    "",
    "TASKLOCK_URL_FILE=url TASKLOCK_PASSWORD_FILE=secret",
    "-u TASKLOCK_URL"
)]
#[case::section(
    "[lock.inner]\nurl = 'redis://$A'",
    "TASKLOCK_PASSWORD_FILE=secret",
    "-u TASKLOCK_URL"
)]
fn the_advice_for_a_moved_lock_restores_the_users_variables(
    #[case] config: &str,
    #[case] variables: &str,
    #[case] unset: &str,
) {
    let advice = "the TASKLOCK_* environment variables that it has outside that run";
    let script = format!(
        "echo redis://$A >url; {variables} tasklock --url $FILES --name outer -- \
        sh -c 'tasklock --name inner true; env {unset} {variables} tasklock --name inner true'"
    );

    run(config, &script).expect_code(0).expect_in_stderr(advice);
}

#[test]
fn an_inner_tasklock_names_the_outer_run_as_the_source_of_the_file() {
    let config = "url = 'redis://$A'\npassword-file = 'configured'";
    let script = "tasklock --password-file secret --name outer -- \
        sh -c 'tasklock config; rm secret; tasklock --name inner true'";

    run(config, script)
        .expect_code(78)
        .expect_in_stdout("/secret")
        .expect_in_stderr("--password-file of the enclosing run: no such file");
}

#[test]
fn an_inner_run_can_do_without_the_password() {
    let script = "redis-cli -u redis://$A -a hunter2 acl setuser default nopass >/dev/null 2>&1
        tasklock --url redis://other@$A --password-file secret --name outer -- \
            env -u _TASKLOCK_INHERITED tasklock --url redis://$A --name inner true";

    run("", script).expect_code(0);
}

#[test]
fn what_a_run_passes_on_does_not_depend_on_the_password_in_its_url() {
    let script = "redis-cli -u redis://$A -a hunter2 acl setuser default '>second' >/dev/null 2>&1
        for password in hunter2 second; do
            tasklock -q --url redis://:$password@$A --name job printenv _TASKLOCK_INHERITED
        done";

    let finished = run("", script);

    let lines = Vec::from_iter(finished.expect_code(0).stdout.lines());
    assert_eq!(lines, [lines[0]; 2]);
}
