//! `--rerun` on the command line, and the messages about finished work. `store/contract/reruns.rs` has the rules.

use rstest::rstest;

use super::{expect_not_run, expect_skipped};
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Redis, Store};

const OFFER: &str = "to run it anyway, add --rerun";

fn screen_of(run: Cmd) -> String {
    let mut terminal = run.on_terminal();
    terminal.wait();
    terminal.screen()
}

#[rstest]
fn a_finished_job_runs_again_and_stays_finished(
    #[values("--once-since 00:00", "--once-per 1d", "--once-key k", "--min-hold 1h")] option: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2030-01-01T12:00Z");
    let job = || {
        host.tasklock(&format!("--name job {option}"))
            .env("TZ", "UTC")
    };
    job().arg("true").run().expect_code(0);

    job().args(["--rerun", "true"]).run().expect_code(0);

    expect_skipped(job());
    let history = host.tasklock("history --json job").run().json();
    assert_eq!(history["runs"].as_array().unwrap().len(), 2, "{history}");
}

#[rstest]
fn a_rerun_neither_needs_nor_uses_up_the_period_of_once_per(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let daily = |args| host.tasklock(&format!("--name job --once-per 1d {args}"));

    daily("--rerun true").run().expect_code(0);
    daily("false").run().expect_code(1);
    daily("false").run().expect_error(1, "by hand with --rerun");

    assert!(screen_of(daily("true")).contains(OFFER));
    daily("--rerun true").run().expect_code(0);
}

#[test]
fn only_the_command_line_of_a_run_can_ask_for_a_rerun() {
    let host = Host::new(Redis);
    let job = || host.tasklock("--name job --min-hold 1h");
    job().arg("true").run().expect_code(0);

    expect_skipped(job().env("TASKLOCK_RERUN", "true"));
    expect_skipped(host.tasklock("--name outer --rerun -- tasklock --name job"));
    let config = host.work.write("config", "[lock.job]\nrerun = true");
    expect_not_run(job().env("TASKLOCK_CONFIG", config), 78, "rerun");

    let acquire = || host.tasklock("acquire job --ttl 1m");
    acquire().arg("--rerun").run().expect_code(64);
    acquire()
        .run()
        .expect_error(75, "minimum hold")
        .expect_not_printed("--rerun");
}

#[rstest]
fn a_crontab_entry_with_cron_refuses_a_rerun(#[values("", "--once-since 00:00")] option: &str) {
    needs!(LinuxHost);
    let host = Host::new(Redis);
    let entry = || host.tasklock(&format!("--name job --cron @daily {option} --rerun"));

    expect_not_run(entry().under(host.cron()), 64, "remove it from the crontab");

    entry().arg("true").run().expect_code(0);
}

#[rstest]
#[case::since("--once-since 00:00", "--once-since 00:00")]
#[case::by_a_plain_run("", "--once-since 00:00")]
#[case::per("--once-per 1d", "--once-per 1d")]
#[case::key("--once-key k", "--once-key k --ok-if-done")]
#[case::dry_run("--once-key k", "--once-key k --dry-run")]
fn only_a_person_at_a_terminal_is_offered_a_rerun_of_finished_work(
    #[case] first: &str,
    #[case] second: &str,
) {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    host.clock().set("2030-01-01T12:00Z");
    let job = |options| {
        host.tasklock(&format!("--name job {options} true"))
            .env("TZ", "UTC")
    };
    job(first).run().expect_code(0);

    let screen = screen_of(job(second));

    assert_eq!(screen.matches(OFFER).count(), 1, "{screen}");
    job(second)
        .run()
        .expect_in_stderr("is done")
        .expect_not_printed("--rerun");
}

#[rstest]
#[case::release("v1.42", "v1.42")]
#[case::secret("https://ci:hunter2@example.com/app.tar", "https://")]
fn the_skip_and_the_history_name_the_key(
    #[case] key: &str,
    #[case] shown: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let deploy = || host.tasklock("--name job --once-key").arg(key);
    deploy().arg("true").run().expect_code(0);

    let skip = expect_skipped(deploy()).stderr;
    let table = screen_of(host.tasklock("history job"));
    let json = host.tasklock("history --json job").run().json();

    assert!(skip.contains(&format!("with --once-key {shown}")), "{skip}");
    for text in [&skip, &table, json["runs"][0]["once_key"].as_str().unwrap()] {
        assert!(text.contains(shown) && !text.contains("hunter2"), "{text}");
    }
    // Scripts pick the columns of the piped table by their position.
    host.tasklock("history job").run().expect_not_printed(shown);
}
