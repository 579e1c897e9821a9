//! Scheduled jobs that nest the lock `db`, which other jobs take too.

use std::thread;
use std::time::Duration;

use rstest::rstest;

use crate::docs::text;
use crate::recipes::manual::block;
use crate::recipes::shell::{cron, crontab_command, crontab_commands, log_lines, stub};
use crate::support::redis::Server;
use crate::support::{Host, Job, LockFiles, Redis, Store};

#[derive(Clone, Copy, Debug)]
enum Form {
    /// As in the guide's code blocks.
    Short,
    /// With the options from the guide's closing notes.
    Long,
}

/// Gives the inner run of each entry the options from the guide's closing notes.
fn with_more_options(crontab: &str) -> String {
    let options = ["--notify=", "--store-timeout 20s --ttl 2m"];
    for option in options {
        assert!(text("docs/scheduled-jobs.md").contains(&format!("`{option}`")));
    }

    assert!(crontab.contains("--name db"), "{crontab}");
    crontab.replace("--name db", &format!("--name db {}", options.join(" ")))
}

/// The command of the nightly backup, for either store.
fn entry(form: Form) -> String {
    let short = block("docs/scheduled-jobs.md", "A nightly job and deployments");
    let crontab = match form {
        Form::Short => short,
        Form::Long => with_more_options(&short),
    };
    format!("TASKLOCK_REQUIRE_REDIS=false {}", crontab_command(&crontab))
}

#[rstest]
fn the_backup_and_its_rerun_wait_for_a_deployment_and_then_run(
    #[values(Form::Short, Form::Long)] form: Form,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let entry = entry(form);
    stub(&host, "backup.sh", "echo ran >>log");

    let rerun = entry.replacen("tasklock", "tasklock --rerun", 1);

    for (earlier_backups, command) in [&entry, &rerun].into_iter().enumerate() {
        let deployment = Job::start(host.tasklock("--name db"));
        let backup = cron(&host, command).start();
        host.wait_for_waiters("db", 1);
        assert_eq!(log_lines(&host), earlier_backups);

        deployment.succeed();
        backup.wait().expect_code(0).expect_silent();
    }

    cron(&host, &entry).run().expect_code(75).expect_silent();
    assert_eq!(log_lines(&host), 2);
}

#[rstest]
#[case::short(Form::Short, "db failed\n")]
#[case::long(Form::Long, "backup failed\n")]
fn a_failure_is_reported_once_by_the_innermost_run_with_a_hook(
    #[case] form: Form,
    #[case] alerts: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let entry = entry(form);
    stub(&host, "backup.sh", "exit 3");

    let backup = cron(&host, &entry).env(
        "TASKLOCK_NOTIFY",
        "echo $TASKLOCK_NAME $TASKLOCK_EVENT >>sent",
    );

    backup.run().expect_code(3);
    assert_eq!(host.work.read("sent"), alerts);
}

/// By default, a run without a schedule tries for only five seconds to record its result.
#[test]
#[ignore = "slow"]
fn a_backup_that_finishes_during_a_redis_restart_is_a_success_for_both_locks() {
    let host = Host::with_server(Server::with().persistent().start());
    let mut gate = host.work.gate("gate");
    stub(&host, "backup.sh", "echo up >up; read _ <gate");
    let backup = cron(&host, &entry(Form::Long)).start();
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

#[rstest]
#[case::short(str::to_owned)]
#[case::long(with_more_options)]
fn two_cron_jobs_take_turns_without_an_email(#[case] rewrite: fn(&str) -> String) {
    let host = Host::new(Redis);
    let mut gate = host.work.gate("gate");
    stub(
        &host,
        "import.sh",
        "echo up >up; read _ <gate; echo import >>log",
    );
    stub(&host, "vacuum.sh", "echo vacuum >>log");
    let crontab = block(
        "docs/scheduled-jobs.md",
        "Two cron jobs that must not overlap",
    );
    let entries = crontab_commands(&rewrite(&crontab));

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
