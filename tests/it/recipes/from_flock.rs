//! docs/from-flock.md

use crate::recipes::manual::{block, exact_blocks};
use crate::recipes::shell::{adapt, cron_email, crontab_command, run_bash, stub};
use crate::support::{Finished, Host, LockFiles, Redis};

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
