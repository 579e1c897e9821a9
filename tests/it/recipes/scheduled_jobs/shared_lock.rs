//! The nightly backup that nests the lock `db`, which deployments take too.

use std::thread;
use std::time::Duration;

use rstest::rstest;

use super::long_entry;
use crate::recipes::manual::block;
use crate::recipes::shell::{cron, crontab_command, crontab_commands, log_lines, stub};
use crate::support::redis::Server;
use crate::support::{Host, Job, LockFiles, Redis, Store};

const RERUN: &str = "tasklock --name backup --once-per 0 -- \
    tasklock --notify= --name db --wait forever -- /usr/local/bin/backup.sh";

/// The command of the crontab entry, now or in the manual of 0.15, for either store.
fn entry(is_current: bool) -> String {
    if !is_current {
        return long_entry("--name db").replace("--require-redis", "");
    }
    let crontab = block("docs/scheduled-jobs.md", "Share a lock with other jobs");
    format!("TASKLOCK_REQUIRE_REDIS=false {}", crontab_command(&crontab))
}

#[rstest]
fn the_backup_and_its_rerun_wait_for_a_deployment_and_then_run(
    #[values(true, false)] is_current: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let entry = entry(is_current);
    stub(&host, "backup.sh", "echo ran >>log");

    for (earlier_backups, command) in [&entry, RERUN].into_iter().enumerate() {
        let deployment = Job::start(host.tasklock("--name db"));
        let backup = cron(&host, command).start();
        host.wait_for_waiters("db", 1);
        assert_eq!(log_lines(&host), earlier_backups);

        deployment.succeed();
        let finished = backup.wait();
        finished.expect_code(0);
        assert_eq!(finished.stderr.is_empty(), command == entry, "{finished}");
    }

    cron(&host, &entry).run().expect_code(75).expect_silent();
    assert_eq!(log_lines(&host), 2);
}

#[rstest]
fn a_failure_is_reported_once_under_the_name_of_the_job(
    #[values(true, false)] is_current: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let entry = entry(is_current);
    stub(&host, "backup.sh", "exit 3");

    let backup = cron(&host, &entry).env(
        "TASKLOCK_NOTIFY",
        "echo $TASKLOCK_NAME $TASKLOCK_EVENT >>sent",
    );

    backup.run().expect_code(3);
    assert_eq!(host.work.read("sent"), "backup failed\n");
}

/// By default, a run without a schedule tries for only five seconds to record its result.
#[test]
#[ignore = "slow"]
fn a_backup_that_finishes_during_a_redis_restart_is_a_success_for_both_locks() {
    let host = Host::with_server(Server::with().persistent().start());
    let mut gate = host.work.gate("gate");
    stub(&host, "backup.sh", "echo up >up; read _ <gate");
    let backup = cron(&host, &entry(true)).start();
    host.work.wait_for_line("up");

    host.redis().stop();
    gate.open();
    thread::sleep(Duration::from_secs(10));
    host.redis().start_again();

    backup.wait().expect_code(0).expect_silent();
    for lock in ["backup", "db"] {
        let status = host.tasklock("status").arg(lock).run();
        status.expect_code(0).expect_in_stdout("last run: ok");
    }
}

#[test]
fn two_cron_jobs_take_turns_without_an_email() {
    let host = Host::new(Redis);
    let mut gate = host.work.gate("gate");
    stub(
        &host,
        "import.sh",
        "echo up >up; read _ <gate; echo import >>log",
    );
    stub(&host, "vacuum.sh", "echo vacuum >>log");
    let entries = crontab_commands(&block(
        "docs/scheduled-jobs.md",
        "Two cron jobs that must not overlap",
    ));

    let import = cron(&host, &entries[0]).start();
    host.work.wait_for_line("up");
    let vacuum = cron(&host, &entries[1]).start();
    host.wait_for_waiters("db", 1);
    gate.open();

    for job in [import, vacuum] {
        job.wait().expect_code(0).expect_silent();
    }
    assert_eq!(host.work.read("log"), "import\nvacuum\n");
}
