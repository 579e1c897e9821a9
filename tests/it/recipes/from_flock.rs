//! docs/from-flock.md

use rstest::rstest;

use crate::recipes::manual::{block, exact_blocks};
use crate::recipes::shell::{adapt, cron_email, crontab_command, run_bash, stub, with_config};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun, SkipsSucceed};
use crate::support::{Finished, Host, LockFiles, Redis, process, wait_until};

/// Runs the recipe `inner` while the recipe `outer` holds its lock, and passes on its exit code.
fn run_nested(host: &Host, outer: &str, inner: &str) -> Finished {
    stub(
        host,
        "backup.sh",
        &adapt(host, &inner.replace("./backup.sh", "true")),
    );
    run_bash(host, outer)
}

#[test]
fn the_backup_runs_at_every_stage_of_the_migration() {
    let host = Host::new(Redis);
    stub(&host, "backup.sh", "echo backing up");
    let [flock, local, _] = exact_blocks("docs/from-flock.md", "1. Replace flock on one host");
    let both = block("docs/from-flock.md", "A lock file with another name");
    let distributed = block("docs/from-flock.md", "3. Share the lock between hosts");

    for recipe in [flock, local, both, distributed] {
        run_bash(&host, &recipe)
            .expect_code(0)
            .expect_exact_stdout("backing up\n");
    }
}

/// The second recipe runs while the first holds its lock. A held lock makes `flock -n` exit with 1.
#[test]
fn flock_and_tasklock_exclude_each_other() {
    let host = Host::new(Redis);
    let [flock, tasklock, _] = exact_blocks("docs/from-flock.md", "1. Replace flock on one host");

    run_nested(&host, &flock, &tasklock).expect_code(75);
    run_nested(&host, &tasklock, &flock).expect_code(1);
}

/// The second command runs while the first holds its lock. Both begin with `flock -n` on the old lock
/// file, which exits with 1 if that file is locked.
#[test]
fn a_job_that_takes_both_locks_and_an_unconverted_job_exclude_each_other() {
    let host = Host::new(Redis);
    let unconverted = "flock -n /run/lock/backup ./backup.sh";
    let both = block("docs/from-flock.md", "A lock file with another name");

    run_nested(&host, unconverted, &both).expect_code(1);
    run_nested(&host, &both, unconverted).expect_code(1);
}

/// The crontab command that replaces flock, timeout and chronic.
fn converted_entry() -> String {
    let [_, converted] = exact_blocks(
        "docs/from-flock.md",
        "2. Replace chronic, cronic and timeout",
    );
    crontab_command(&converted)
}

/// The entry has `--output-on-failure --max-runtime 2h`.
#[test]
#[ignore = "slow"]
fn the_converted_entry_stops_a_hung_job_and_emails_its_output() {
    let host = Host::new(Redis);
    stub(&host, "backup.sh", "echo 1; exec sleep 1000");

    let email = cron_email(&host, &converted_entry().replace("2h", "1s"));

    assert!(email.contains("failed: timed out after "), "{email}");
    assert!(email.ends_with("\n1\n"), "{email}");
}

/// The entry has `--url local:/run/lock --name backup`, so it uses the same file as flock.
#[test]
fn the_converted_entry_is_skipped_while_flock_holds_the_old_lock_file() {
    let host = Host::new(Redis);
    stub(&host, "backup.sh", "exit 0");

    let under_flock = format!("flock /run/lock/backup.lock {}", converted_entry());

    run_bash(&host, &under_flock).expect_code(75);
}

/// procmail's `lockfile` creates a read-only file that contains a 0.
#[test]
fn a_lock_that_is_only_an_existing_path_does_not_exclude_tasklock() {
    let [_, tasklock, _] = exact_blocks("docs/from-flock.md", "1. Replace flock on one host");

    for take_lock in [
        "mkdir backup.lock",
        "printf 0 >backup.lock; chmod 444 backup.lock",
    ] {
        let host = Host::new(LockFiles);
        stub(&host, "backup.sh", "echo ran");

        run_bash(&host, &format!("{take_lock}\n{tasklock}")).expect_exact_stdout("ran\n");
    }
}

/// The last paragraph of "Jobs that lock with `SET` in Redis".
#[test]
fn only_the_subcommands_that_change_a_lock_pass_over_a_key_under_another_prefix() {
    let host = Host::new(Redis);
    host.redis().command(&["SET", "jobs:backup", "1"]);
    let run = |args| {
        host.tasklock(args)
            .env("TASKLOCK_KEY_PREFIX", "jobs:")
            .run()
    };

    for args in ["list back*", "status back*"] {
        run(args).expect_in_stdout("backup");
    }
    for args in ["stop --yes --force back*", "pause back* 1h", "forget back*"] {
        run(args).expect_in_stderr("passed over");
    }

    run("stop --force backup").expect_code(0);
    assert_eq!(host.redis().text(&["GET", "jobs:backup"]), None);
}

fn daemon_recipe() -> String {
    block(
        "docs/from-flock.md",
        "A script that starts and stops a daemon",
    )
}

fn daemon_script(host: &Host, surroundings: Surroundings, action: &str) -> Finished {
    let script = format!("set -o pipefail; set -- {action}\n{}", daemon_recipe());
    surroundings.bash(host, &script).run()
}

#[rstest]
#[ignore = "slow"]
fn a_daemon_is_started_once_and_stopped_right_after_a_start(
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
    #[values("exec sleep 600", "trap exit TERM; while :; do sleep 0.02; done")] work: &str,
) {
    let host = Host::new(LockFiles);
    stub(&host, "daemon", &format!("echo $$ >>pid; {work}"));
    let script = |action| daemon_script(&host, surroundings, action);

    // Dropping a result would kill what its script has started.
    let first = script("start");
    script("status")
        .expect_code(0)
        .expect_exact_stdout("running\n");
    let daemon = host.work.wait_for_pid("pid");
    let second = script("start");
    wait_until!(second.survivors().is_empty());

    script("stop").expect_code(0);

    process::wait_for_end(daemon);
    script("status")
        .expect_code(1)
        .expect_exact_stdout("stopped\n");
    first.expect_code(0).expect_silent();
    second.expect_code(0).expect_silent();
    assert_eq!(host.work.read("pid").lines().count(), 1);
}

#[rstest]
#[ignore = "slow"]
fn start_fails_if_the_daemon_fails_or_detaches(
    #[values("exit 3", "setsid sleep 600 &")] work: &str,
) {
    let host = Host::new(LockFiles);
    stub(&host, "daemon", work);

    daemon_script(&host, Alone, "start").expect_code(1);
}

#[rstest]
#[ignore = "slow"]
fn during_a_pause_start_and_status_succeed_only_if_the_daemon_is_already_running(
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let host = Host::new(LockFiles);
    stub(&host, "daemon", "exec sleep 600");
    let script = |action| daemon_script(&host, surroundings, action);
    let _first = script("start");
    let pause = "tasklock pause --url local:/run/lock --reason 'held by ops' daemon 1h";
    run_bash(&host, pause).expect_code(0);

    script("start").expect_code(0).expect_silent();
    script("status").expect_code(0);
    script("stop").expect_code(0);
    script("status").expect_code(1);
    host.work.write("daemon.log", "");

    script("start")
        .expect_code(1)
        .expect_in_stderr("not started: see daemon.log");
    assert!(host.work.read("daemon.log").contains("paused by"));
}

#[rstest]
#[ignore = "slow"]
fn the_daemons_script_works_with_the_name_in_a_variable(
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    let host = Host::new(LockFiles);
    stub(&host, "poller", "exec sleep 600");
    let recipe = daemon_recipe().replace("daemon", "${NAME}");
    let script = |action| {
        let script = format!("NAME=poller; set -- {action}\n{recipe}");
        surroundings.bash(&host, &script).run()
    };

    let first = script("start");

    first.expect_code(0).expect_silent();
    script("status").expect_exact_stdout("running\n");
    script("stop").expect_code(0);
    script("status").expect_exact_stdout("stopped\n");
}

#[test]
#[ignore = "slow"]
fn a_configured_wait_does_not_restart_the_daemon_after_stop() {
    let host = Host::new(LockFiles);
    stub(&host, "daemon", "echo $$ >>pid; exec sleep 600");
    let script = |action| {
        let script = format!("set -- {action}\n{}", daemon_recipe());
        with_config(&host, "wait = '1h'", &script).run()
    };
    let _first = script("start");
    let daemon = host.work.wait_for_pid("pid");

    let second = script("start");
    wait_until!(second.survivors().is_empty());
    script("stop").expect_code(0);

    process::wait_for_end(daemon);
    script("status").expect_code(1);
    assert_eq!(host.work.read("pid").lines().count(), 1);
}
