//! The recipe for a lock that is held by its token. Unlike the other shells, zsh doesn't split the value
//! of a variable into words.

use rstest::rstest;

use crate::docs::text;
use crate::recipes::manual::block;
use crate::recipes::shell::{hold, run_bash};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun, SkipsSucceed};
use crate::support::rights::needs_tools;
use crate::support::{Host, Redis};

fn recipe() -> String {
    block("docs/scripts.md", "A lock that is held by its token")
}

fn acquire_line() -> String {
    recipe().lines().next().unwrap().to_owned()
}

#[rstest]
fn a_token_holds_its_lock_between_the_lines_of_the_recipe(
    #[values("sh", "bash", "zsh")] shell: &str,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    needs_tools!(shell);
    let host = Host::new(Redis);
    let other_run =
        "\necho $?; env -u TASKLOCK_TOKEN tasklock -q -E 75 --name staging true; echo $?\n";
    host.work.write("script", recipe().replace('\n', other_run));

    surroundings
        .bash(&host, &format!("{shell} script"))
        .run()
        .expect_exact_stdout("0\n75\n0\n75\n0\n0\n");
}

/// With `-E 0`, `acquire` succeeds and prints nothing. A bare `export` would print the environment.
#[rstest]
fn a_script_that_gets_no_token_stops_and_prints_no_environment(
    #[values("sh", "bash", "zsh")] shell: &str,
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    needs_tools!(shell);
    let host = Host::new(Redis);
    let _other = hold(&host, "staging");

    for options in ["--ttl", "-E 0 --ttl"] {
        let acquire = acquire_line().replace("--ttl", options);
        host.work
            .write("script", format!("{acquire} && echo working"));

        let run = surroundings.bash(&host, &format!("{shell} script")).run();

        assert_ne!(run.expect_exact_stdout("").code, Some(0));
    }
}

#[rstest]
fn a_traced_script_gets_its_own_fencing_token_and_records_no_secret(
    #[values("sh", "bash", "zsh")] shell: &str,
) {
    needs_tools!(shell);
    let host = Host::new(Redis);
    let acquire = acquire_line();
    let script = format!(
        "outer=$TASKLOCK_FENCE
        {acquire}
        printenv TASKLOCK_TOKEN >token
        [ $TASKLOCK_FENCE != $outer ] && exit 3"
    );
    host.work.write("script", script);

    let job = format!("tasklock --name outer --record-output {shell} -x script");
    run_bash(&host, &job).expect_code(3);

    host.tasklock("logs outer")
        .run()
        .expect_in_stdout("TASKLOCK_TOKEN=…")
        .expect_not_printed(host.work.read("token").trim());
}

#[test]
fn the_help_and_the_changelog_export_the_token_as_the_recipe_does() {
    let acquire = acquire_line();
    let (_, ending) = acquire.split_once("--format env) ").unwrap();

    let help = Host::new(Redis).tasklock("acquire --help").run();

    help.expect_in_stdout(&format!("--format env) {ending}\n"));
    assert!(text("CHANGELOG.md").contains(&format!("`{ending}`")));
}

#[test]
fn a_token_outlives_its_shell_and_learns_of_a_stop_when_it_is_renewed() {
    let host = Host::new(Redis);
    let acquire = acquire_line();
    let first_login = run_bash(&host, &format!("{acquire}; echo $TASKLOCK_TOKEN"));
    let with_token = |subcommand: &str| {
        let token = first_login.stdout.trim();
        host.tasklock(subcommand)
            .args(["staging", "--token", token])
            .run()
    };
    with_token("refresh").expect_code(0);

    let mut stop = host.tasklock("stop staging").start();
    stop.wait_for_stderr("to stop");
    with_token("refresh").expect_error(79, "asked to stop");
    with_token("release").expect_code(0);

    stop.wait().expect_code(0);
}
