//! Two crontab entries with `--cron` that have the same lock name by mistake.

use rstest::rstest;

use super::{expect_no_notification, expect_one_notification, with_notify};
use crate::support::process::pid_one;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, Job, LockFiles, Redis, Store};

const ADVICE: &str = "give each crontab entry its own --name";

/// A host on which it is 02:00, with the programs `./backup` and `./cleanup`.
fn host_at_two(store: Store) -> Host {
    let host = Host::with_clock(store);
    host.clock().stop_for_programs("2030-01-01T02:00:01Z");
    for program in ["backup", "cleanup"] {
        host.work.program(program, "#!/bin/sh\n");
    }
    host
}

fn entry(host: &Host, fields: &str) -> Cmd {
    with_notify(host, "--name job --ttl 3h --notify-interval 12h")
        .url(&host.url)
        .args(["--cron", fields])
}

fn by_hand(host: &Host, args: &str) -> Cmd {
    entry(host, "0 * * * * UTC").args(args.split_whitespace())
}

fn every_five_minutes(host: &Host) -> Cmd {
    entry(host, "*/5 * * * * UTC").under(host.cron())
}

fn by_cron(host: &Host, args: &str) -> Cmd {
    by_hand(host, args).under(host.cron())
}

#[rstest]
#[case::another_program(
    "./backup",
    "./cleanup",
    "did not run ./cleanup, because this host has used that name for ./backup;"
)]
#[case::other_arguments(
    "./backup shop",
    "./backup blog",
    "the same program with other arguments"
)]
#[case::another_user("--holder root@web1 ./backup", "--holder app@web1 ./cleanup", ADVICE)]
#[case::once_since("--once-since 00:00 ./backup", "--once-since 00:00 ./cleanup", ADVICE)]
#[case::once_per("--once-per 1d ./backup", "--once-per 1d ./cleanup", ADVICE)]
#[case::only_the_copy_runs_once("./backup", "--once-since 00:00 ./cleanup", ADVICE)]
fn a_copy_says_so_each_time_and_alerts_once(
    #[case] first: &str,
    #[case] copy: &str,
    #[case] message: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_at_two(store);
    by_cron(&host, first).run().expect_code(0).expect_silent();

    by_hand(&host, copy).run().expect_error(75, message);
    expect_no_notification(&host);

    for _ in 0..2 {
        by_cron(&host, copy)
            .run()
            .expect_error(75, message)
            .expect_in_stderr(&format!("{ADVICE}\n"));
    }
    let alert = expect_one_notification(&host, message);
    assert_eq!(alert["event"], "misconfigured");
    assert!(!alert.to_string().contains("blog"), "{alert}");
}

#[rstest]
fn a_running_job_is_only_a_copy_if_it_has_started_for_the_same_due_time(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_at_two(store);
    let job = Job::start(by_cron(&host, ""));

    for copy in ["./cleanup", "--wait 100ms ./cleanup"] {
        by_cron(&host, copy).run().expect_error(75, ADVICE);
    }
    expect_one_notification(&host, ADVICE);

    host.clock().stop_for_programs("2030-01-01T03:00:01Z");
    by_cron(&host, "--notify-interval 0 ./cleanup")
        .run()
        .expect_code(75)
        .expect_silent();
    expect_no_notification(&host);
    job.succeed();
}

#[rstest]
fn the_same_command_names_the_causes_but_sends_nothing(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock, BootId);
    let host = host_at_two(store);
    by_cron(&host, "-c ./backup").run().expect_code(0);

    by_cron(&host, "-c ./backup")
        .env("SHELL", "/bin/bash")
        .run()
        .expect_error(
            75,
            "a rerun, its crontab entry runs more often than its --cron says, or cron is",
        )
        .expect_in_stderr("stays locked for another 30m")
        .expect_not_printed("--rerun");

    expect_no_notification(&host);
}

#[rstest]
#[case::another_holder("--holder web1 ./backup", "--holder web2 ./backup")]
#[case::a_date_as_argument(
    "--once-since 00:00 ./backup monday",
    "--once-since 00:00 ./backup tuesday"
)]
#[case::a_key("--once-key week ./backup", "--once-key week ./cleanup")]
fn a_healthy_skip_stays_quiet(
    #[case] first: &str,
    #[case] second: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_at_two(store);
    by_cron(&host, first).run().expect_code(0);

    by_cron(&host, second).run().expect_code(75).expect_silent();

    expect_no_notification(&host);
}

/// The entry is due every hour. Another program can't be told from an edit, so the message allows for one.
#[rstest]
#[case::other_program("./cleanup", true)]
#[case::wrapped_program("nice ./backup", true)]
#[case::other_arguments("./backup --verbose", false)]
fn a_job_that_was_done_at_an_earlier_due_time_is_a_copy_if_its_program_differs(
    #[case] command: &str,
    #[case] is_copy: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_at_two(store);
    by_cron(&host, "--once-per 1d ./backup")
        .run()
        .expect_code(0);

    host.clock().stop_for_programs("2030-01-01T03:00:01Z");
    let second = by_cron(&host, &format!("--once-per 1d {command}")).run();

    if is_copy {
        second.expect_error(75, "before an edit");
        expect_one_notification(&host, ADVICE);
    } else {
        second.expect_code(75).expect_silent();
        expect_no_notification(&host);
    }
}

/// The first run's minimum hold is still in effect at 02:10, when an entry for every five minutes is due.
#[rstest]
#[case::on_time("02:05:01", false)]
#[case::just_early("02:04:58", false)]
#[case::end_of_the_minute("02:05:59", false)]
#[case::two_due_times_ago("02:00:01", false)]
#[case::after_the_minute("02:06:00", true)]
#[case::just_early_for_the_same_due_time("02:09:58", true)]
fn a_minimum_hold_from_an_earlier_due_time_is_no_sign_of_a_copy(
    #[case] first_start: &str,
    #[case] is_copy: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_at_two(store);
    host.clock()
        .stop_for_programs(&format!("2030-01-01T{first_start}Z"));
    by_cron(&host, "./backup").run().expect_code(0);

    host.clock().stop_for_programs("2030-01-01T02:10:01Z");
    let second = every_five_minutes(&host).args(["nice", "./backup"]).run();

    if is_copy {
        second.expect_error(75, ADVICE);
        expect_one_notification(&host, ADVICE);
    } else {
        second.expect_code(75).expect_not_printed(ADVICE);
        expect_no_notification(&host);
    }
}

#[rstest]
fn an_entry_that_was_sped_up_shows_the_old_hold_but_sends_nothing(
    #[values("./backup 0205", "--holder app@web1 ./backup 0205")] edited: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, BootId);
    let host = host_at_two(store);
    by_cron(&host, "./backup 0200").run().expect_code(0);

    host.clock().stop_for_programs("2030-01-01T02:05:01Z");
    let faster = every_five_minutes(&host).args(edited.split(' '));

    faster
        .run()
        .expect_error(75, "stays locked for another 25m");
    expect_no_notification(&host);
}

/// Version 0.17 records no start.
#[test]
fn without_a_start_in_the_mark_another_program_is_a_copy() {
    needs!(SettableClock, BootId);
    let host = host_at_two(Redis);
    by_cron(&host, "./backup").run().expect_code(0);
    let edit = "local slot = cjson.decode(redis.call('HGET', KEYS[1], '0'))
        slot.cron_mark.started = nil
        return redis.call('HSET', KEYS[1], '0', cjson.encode(slot))";
    host.redis()
        .command(&["EVAL", edit, "1", "{task_lock:job}:state"]);

    host.clock().stop_for_programs("2030-01-01T02:05:01Z");
    every_five_minutes(&host)
        .args(["./cleanup"])
        .run()
        .expect_error(75, ADVICE);
}

#[rstest]
fn only_a_marked_success_counts(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock, BootId);
    let host = host_at_two(store);
    let expect_quiet_skip = |args| {
        by_cron(&host, args)
            .run()
            .expect_code(75)
            .expect_silent()
            .code
    };

    // This run leaves no mark.
    host.tasklock("--name job --min-hold 1m --once-per 1d ./backup")
        .run()
        .expect_code(0);
    expect_quiet_skip("./cleanup");
    expect_quiet_skip("--once-per 1d ./cleanup");

    // The slot now has the mark of another program, but that program hasn't done the job.
    host.clock().stop_for_programs("2030-01-01T03:00:01Z");
    by_cron(&host, "--notify= false").run().expect_code(1);
    expect_quiet_skip("--once-per 1d ./backup");

    expect_no_notification(&host);
}

#[test]
fn a_pause_is_the_reason_even_if_a_copy_is_running() {
    needs!(SettableClock, BootId);
    let host = host_at_two(Redis);
    let job = Job::start(by_cron(&host, ""));
    host.tasklock("pause job 1h").run();

    by_cron(&host, "./cleanup")
        .run()
        .expect_code(75)
        .expect_silent();

    job.succeed();
}

#[test]
fn a_container_with_the_same_host_name_is_another_host() {
    needs!(SettableClock, BootId, Namespaces);
    let host = host_at_two(Redis);
    by_cron(&host, "./backup").run().expect_code(0);

    for args in ["./backup", "./backup --host-specific"] {
        let in_container = pid_one().into_iter().chain(host.cron());
        by_hand(&host, args)
            .under(in_container)
            .run()
            .expect_code(75)
            .expect_silent();
    }
    expect_no_notification(&host);
}

#[test]
fn the_mark_stays_out_of_json() {
    needs!(SettableClock, BootId);
    let host = host_at_two(Redis);
    let job = Job::start(by_cron(&host, ""));

    for args in [
        "status --json job",
        "list --json",
        "--name job --report /dev/stdout --log-format json true",
    ] {
        host.tasklock(args)
            .run()
            .expect_not_printed("mark")
            .expect_in_stdout("holder");
    }

    job.succeed();
}
