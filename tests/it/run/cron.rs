//! What `--cron` derives from the fields of a crontab entry.

use std::thread;
use std::time::Duration;

use rstest::rstest;

use crate::support::proxy::Proxy;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, Job, LockFiles, NO_SERVER, Redis, Store};

fn entry(host: &Host, fields: &str, args: &str) -> Cmd {
    host.tasklock("--name job --cron")
        .arg(fields)
        .args(args.split_whitespace())
}

fn with_section(run: Cmd, host: &Host, settings: &str) -> Cmd {
    run.env(
        "TASKLOCK_CONFIG",
        host.work.write("config", format!("[lock.job]\n{settings}")),
    )
}

#[rstest]
#[case("* * * * *", "", "--min-hold 40s, 13s of retries")]
#[case("*/5 * * * *", "min-hold = '1h'", "--min-hold 3m20s, 1m6s of retries")]
#[case::across_the_hour("*/7 * * * *", "", "--min-hold 2m40s, 53s of retries")]
#[case::across_midnight("0,55 0,23 * * 1", "", "--min-hold 3m20s, 1m6s of retries")]
#[case(
    "@daily UTC",
    "wait = '6h'",
    "--min-hold 30m, 10m of retries if the store is unavailable, at most 10m"
)]
#[case("@daily", "once-since = '01:00'", "no minimum hold, 10m of retries")]
#[case("@daily", "on-unavailable = 'skip'", "--min-hold 30m\n")]
fn a_dry_run_shows_what_was_derived(
    #[case] fields: &str,
    #[case] settings: &str,
    #[case] derived: &str,
) {
    let host = Host::new(Redis);

    let run = with_section(entry(&host, fields, "--dry-run true"), &host, settings).run();

    run.expect_code(0)
        .expect_in_stderr(&format!("--cron means -q, --require-redis, {derived}"));
    let (_, due_times) = run.stderr.split_once("next due at ").unwrap();
    assert_eq!(due_times.split(", ").count(), 3);
}

#[rstest]
#[case("61 * * * *", "", "the minute is invalid")]
#[case("61 * * * * Mars/Olympus", "", "the minute is invalid")]
#[case(
    "0 22-6 * * *",
    "",
    "the hour has a range that runs backwards: write 22-23,0-6,"
)]
#[case("0 12,23-6/2 * * *", "", "write 12,23,1-5/2,")]
#[case("0 0 * nov-FEB *", "", "write 11-12,1-2,")]
#[case("0 0 * * fri-mon", "", "write 5-6,0-1,")]
#[case("0 25-6 * * *", "", "the hour is invalid")]
#[case("*/5", "", "five fields in quotes")]
#[case("", "", "five fields in quotes")]
#[case("0 0 30 2 *", "", "never occurs")]
#[case("@reboot", "", "the shortcuts are")]
#[case("5m", "", "--once-per")]
#[case("@daily", "--schedule @daily", "--schedule cannot be used with --cron")]
#[case(
    "@daily",
    "--schedule nonsense",
    "--schedule cannot be used with --cron"
)]
#[case("@daily", "--min-hold 1m", "--min-hold cannot be used with --cron")]
#[case("@daily", "--slots 2", "--cron cannot be used with --slots")]
#[case("@daily", "--wait forever", "--wait can be at most 10m")]
#[case("@daily", "--jitter 11m", "--jitter can be at most 10m")]
#[case("@daily", "--wait 6m --jitter 5m", "add --once-since or --once-per")]
fn a_mistake_runs_nothing(#[case] fields: &str, #[case] args: &str, #[case] message: &str) {
    let host = Host::new(LockFiles);

    entry(&host, fields, args)
        .sh("touch ran")
        .run()
        .expect_error(64, message);

    assert!(!host.work.file("ran").exists());
}

#[test]
fn a_once_option_lifts_the_hold_and_the_limit_on_waiting() {
    let host = Host::new(Redis);
    let nightly = || {
        with_section(
            entry(&host, "@daily", "--once-per 1d --wait 6h"),
            &host,
            "min-hold = '1h'",
        )
    };

    nightly().sh("exit 3").run().expect_code(3);
    nightly().sh("true").run().expect_code(0);
    nightly().sh("true").run().expect_code(75).expect_silent();
}

#[test]
fn lock_files_have_to_be_chosen_on_purpose() {
    let host = Host::new(LockFiles);
    let job = |name| host.tasklock("--cron @daily --name").arg(name);
    let nested = "tasklock --name inner true";

    entry(&host, "@daily", "true")
        .run()
        .expect_error(78, "set require-redis = false");
    with_section(job("job"), &host, "require-redis = false")
        .sh(nested)
        .run()
        .expect_code(0);
    job("other")
        .args(["--url", &host.url])
        .sh(nested)
        .run()
        .expect_code(0);
}

#[test]
fn an_unknown_zone_warns_but_the_job_runs_once() {
    let host = Host::new(Redis);

    for (who, code) in [("web1", 0), ("web2", 75)] {
        let run = entry(
            &host,
            "@yearly Mars/Olympus",
            &format!("--holder {who} true"),
        )
        .run();
        run.expect_code(code)
            .expect_in_stderr("--cron \"@yearly Mars/Olympus\": this host has no time zone");
        assert_eq!(run.stderr.lines().count(), 1, "{run}");
    }
}

#[rstest]
#[case::on_time("02:00:01", false)]
#[case::early("01:59:56", false)]
#[case::within_the_hold("02:28:00", false)]
#[case::after_the_hold("02:30:01", true)]
#[case::too_early("01:58:00", true)]
fn a_skip_is_quiet_unless_the_fields_are_stale(#[case] time: &str, #[case] warns: bool) {
    needs!(SettableClock, LinuxHost);
    let host = Host::with_clock(Redis);
    host.clock().set(&format!("2030-01-01T{time}Z"));
    let job =
        |who| entry(&host, "0 2 * * * UTC", &format!("--holder {who} true")).under(host.cron());
    job("web1").run().expect_code(0).expect_silent();

    let second = job("web2").run();

    second.expect_code(75);
    if warns {
        second
            .expect_error(75, "not due now according to --cron")
            .expect_in_stderr("stays locked for another ")
            .expect_not_printed("--rerun");
    } else {
        second.expect_silent();
    }
}

#[rstest]
#[case::by_hand("0 2 * * *", "01:45:00", false, 0)]
#[case::within_the_hold_of_the_previous_due_time("*/15 * * * *", "01:52:00", false, 0)]
#[case::seconds_before("0 2 * * *", "01:59:40", false, 0)]
#[case::for_the_coming_due_time("0 2 * * *", "01:59:57", false, 75)]
#[case::by_cron("0 2 * * *", "01:45:00", true, 75)]
fn only_a_run_that_cron_has_started_keeps_its_hold_beyond_the_next_due_time(
    #[case] fields: &str,
    #[case] time: &str,
    #[case] is_started_by_cron: bool,
    #[case] code_when_due: i32,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock, LinuxHost);
    let host = Host::with_clock(store);
    let job = || {
        entry(&host, &format!("{fields} UTC"), "")
            .url(&host.url)
            .arg("true")
    };
    host.clock()
        .stop_for_programs(&format!("2030-01-01T{time}Z"));
    let first = if is_started_by_cron {
        job().under(host.cron())
    } else {
        job()
    };
    first.run().expect_code(0);

    host.clock().stop_for_programs("2030-01-01T02:00:01Z");
    job().under(host.cron()).run().expect_code(code_when_due);
}

#[test]
fn a_login_below_cron_counts_as_a_run_by_hand() {
    needs!(SettableClock, LinuxHost);
    let host = Host::with_clock(Redis);
    let job = || entry(&host, "0 2 * * * UTC", "true").under(host.cron());
    host.clock().stop_for_programs("2030-01-01T01:45Z");
    assert!(job().on_terminal().wait().success());

    host.clock().stop_for_programs("2030-01-01T02:00:01Z");
    job().run().expect_code(0);
}

#[test]
fn the_hold_of_a_run_by_hand_counts_from_the_end_of_its_wait() {
    needs!(SettableClock, LinuxHost);
    let host = Host::with_clock(Redis);
    let job = |args| entry(&host, "0 2 * * * UTC", args);
    host.clock().stop_for_programs("2030-01-01T01:20Z");
    let holder = Job::start(host.tasklock("--name job --ttl 1h"));
    let waiter = job("--wait 10m true").start();
    host.wait_for_waiters("job", 1);

    host.clock().stop_for_programs("2030-01-01T01:45Z");
    holder.succeed();
    waiter.wait().expect_code(0);

    host.clock().stop_for_programs("2030-01-01T02:00:01Z");
    job("true").under(host.cron()).run().expect_code(0);
}

#[test]
fn whoever_reruns_a_failed_job_is_told_how_to_get_past_its_hold() {
    needs!(LinuxHost);
    let host = Host::new(Redis);
    entry(&host, "@daily", "false")
        .under(host.cron())
        .run()
        .expect_code(1);

    let rerun = host.tasklock("--name job true").run();
    let mut terminal = entry(&host, "@yearly", "false").on_terminal();

    let advice = "(minimum hold of the last run); to run it anyway, add --rerun";
    rerun
        .expect_error(75, advice)
        .expect_not_printed("--min-hold");
    terminal.wait_for(advice);
    assert!(
        !terminal.screen().contains("--cron"),
        "{}",
        terminal.screen()
    );
    entry(&host, "@daily", "--rerun true").run().expect_code(0);
}

#[test]
#[ignore = "slow"]
fn a_success_during_a_restart_is_recorded() {
    let host = Host::new(Redis);
    let mut job = Job::start(entry(&host, "@daily", ""));
    host.redis().stop();

    job.let_command_exit(0);
    // Without a schedule, a run gives up after five seconds.
    thread::sleep(Duration::from_secs(7));
    host.redis().start_again();

    job.wait().expect_code(0).expect_silent();
    let status = host.tasklock("status --json job").run().json();
    assert_eq!(status["last_run"]["success"], true, "{status}");
}

#[test]
fn a_person_at_a_terminal_hears_of_a_skip_and_of_an_outage() {
    let host = Host::new(Redis);
    let _holder = Job::start(host.tasklock("--name job"));

    entry(&host, "@daily", "true")
        .on_terminal()
        .wait_for("skipped: ");

    let outage = entry(&host, "@daily", "--store-timeout 100ms")
        .url(NO_SERVER)
        .arg("true");
    assert_eq!(outage.on_terminal().wait().code(), Some(69));
}

#[test]
#[ignore = "slow"]
fn a_run_and_a_skip_send_as_many_requests_as_with_the_long_entry() {
    let host = Host::new(Redis);
    host.tasklock("--name load-scripts true").run();
    let count = |args: &str| {
        let proxy = Proxy::start(host.redis().address());
        for code in [0, 75] {
            host.tasklock(args)
                .url(&proxy.url())
                .run()
                .expect_code(code);
        }
        proxy.requests().len()
    };

    assert_eq!(
        count("--name short --cron @daily true"),
        count("--name long -q --require-redis --min-hold 30m --schedule @daily true")
    );
}

#[test]
#[ignore = "slow"]
fn a_retry_leaves_the_lock_to_the_job_that_has_outlived_a_restart() {
    let host = Host::new(Redis);
    let mut holder = Job::start(entry(&host, "@daily", "-vv"));
    holder.running.wait_for_stderr("renewed");
    host.redis().kill();
    let mut retry = entry(
        &host,
        "@daily",
        "-v --store-timeout 1s --report /dev/stdout true",
    )
    .start();
    retry.wait_for_stderr("trying again");

    host.redis().start_again();

    assert_eq!(retry.wait().expect_code(75).json()["cause"], "held");
    holder.succeed();
}
