//! The nightly backup that nests the lock `db`, which deployments take too.

use rstest::rstest;

use crate::recipes::manual::exact_blocks;
use crate::recipes::shell::{cron, crontab_command, log_lines, stub};
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// The commands of the crontab entry and of the forced rerun, for either store.
fn entry_and_rerun() -> [String; 2] {
    let [crontab, rerun] = exact_blocks("docs/scheduled-jobs.md", "Share a lock with other jobs");
    [
        crontab_command(&crontab).replace("--require-redis", ""),
        rerun,
    ]
}

#[rstest]
fn the_backup_and_its_rerun_wait_for_a_deployment_and_then_run(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let [entry, rerun] = entry_and_rerun();
    stub(&host, "backup.sh", "echo ran >>log");

    for (earlier_backups, command) in [&entry, &rerun].into_iter().enumerate() {
        let deployment = Job::start(host.tasklock("--name db"));
        let backup = cron(&host, command).start();
        host.wait_for_waiters("db", 1);
        assert_eq!(log_lines(&host), earlier_backups);

        deployment.succeed();
        backup.wait().expect_code(0);
    }

    cron(&host, &entry).run().expect_code(75).expect_silent();
    assert_eq!(log_lines(&host), 2);
}

#[rstest]
fn a_failure_is_reported_once_under_the_name_of_the_job(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let [entry, _] = entry_and_rerun();
    stub(&host, "backup.sh", "exit 3");

    let backup = cron(&host, &entry).env(
        "TASKLOCK_NOTIFY",
        "echo $TASKLOCK_NAME $TASKLOCK_EVENT >>sent",
    );

    backup.run().expect_code(3);
    assert_eq!(host.work.read("sent"), "backup failed\n");
}
