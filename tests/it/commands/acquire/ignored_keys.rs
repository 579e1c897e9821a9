//! Configuration keys that only apply to a run.

use rstest::rstest;

use super::bash;
use crate::support::{Host, Job, LockFiles, Redis, Store};

#[rstest]
#[case(LockFiles, "--while $$")]
#[case(Redis, "--while $$")]
#[case(Redis, "--ttl 1m")]
fn acquire_warns_that_it_ignores_the_schedule_of_its_lock(
    #[case] store: Store,
    #[case] mode: &str,
) {
    let host = Host::new(store);
    let config = "[lock.job]\nschedule = '1h'\n[lock.quiet]\nschedule = '1h'";
    host.work.write("config.toml", config);
    let acquire = |args: &str| {
        let script = format!("tasklock acquire --config config.toml {args} {mode} >token; exit");
        bash(&host, &script).run()
    };

    acquire("job")
        .expect_code(0)
        .expect_in_stderr("schedule: acquire ignores this key");
    acquire("quiet -q").expect_code(0).expect_silent();
    acquire("other").expect_code(0).expect_silent();
}

#[rstest]
#[case(LockFiles, "--while $$")]
#[case(Redis, "--while $$")]
#[case(Redis, "--ttl 1m")]
fn only_its_own_option_makes_acquire_exit_with_0_without_the_lock_and_never_with_while(
    #[case] store: Store,
    #[case] mode: &str,
) {
    let host = Host::new(store);
    let _other = Job::start(host.tasklock("--name job"));
    let with_zero = if mode.contains("--while") { 64 } else { 0 };

    for (config, option, code_of_acquire, code_of_run) in [
        ("conflict-exit-code = 0", "", 75, 0),
        ("lock.job.conflict-exit-code = 0", "", 75, 0),
        ("conflict-exit-code = 0", "-E 0", with_zero, 0),
        ("conflict-exit-code = 0", "-E 4", 4, 4),
        ("conflict-exit-code = 3", "", 3, 3),
        ("conflict-exit-code = 3", "-E 0", with_zero, 0),
    ] {
        let config = host.work.write("config.toml", config);
        let script = format!(
            "tasklock acquire job {mode} {option} >token; echo $?
            tasklock --name job {option} false; echo $?"
        );

        let run = bash(&host, &script).env("TASKLOCK_CONFIG", config).run();

        run.expect_exact_stdout(&format!("{code_of_acquire}\n{code_of_run}\n"));
    }
}

#[test]
fn acquire_while_refuses_to_hide_a_skip_even_if_the_lock_is_free() {
    let host = Host::new(LockFiles);

    let script = bash(
        &host,
        "tasklock acquire job --while $$ -E 0 || exit; echo ran",
    )
    .run();

    script.expect_error(64, "test for the exit code 75");
    host.expect_free("job");
}
