//! `status --late` for a job that has a schedule in the configuration, but none in the store.
//!
//! The tests set the clock to times in 2019, in UTC. `--late-after` is 90 minutes by default.

use std::fs;

use rstest::rstest;
use serde_json::json;

use crate::recipes::advice::recommended_user;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Finished, Host, LockFiles, Redis, RedisCluster, Store};

const NIGHTLY: &str = "[lock.job]\nschedule = '0 2 * * *'";

fn tasklock(host: &Host, config: &str, args: &str) -> Cmd {
    host.tasklock(args)
        .env("TASKLOCK_CONFIG", host.work.write("config.toml", config))
        .env(
            "TASKLOCK_NOTIFY",
            host.own_hook("printenv TASKLOCK_MESSAGE >>sent"),
        )
        .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
        .env("TZ", "UTC")
}

fn check_at(host: &Host, time: &str, config: &str) -> Finished {
    host.clock().set(&format!("2019-{time}Z"));
    tasklock(host, config, "status --late --alert").run()
}

#[rstest]
#[case::fields(
    "schedule = '0 2 * * *'",
    "01-08T03:29",
    "01-08T03:31",
    "0 2 * * * UTC"
)]
#[case::just_before(
    "schedule = '1 9 * * *'",
    "01-07T10:30",
    "01-07T10:32",
    "1 9 * * * UTC"
)]
#[case::period(
    "schedule = '1h'\nlate-after = '10m'",
    "01-07T10:09",
    "01-07T10:11",
    "1h"
)]
#[case::zone(
    "schedule = '@daily Asia/Tokyo'",
    "01-07T16:29",
    "01-07T16:31",
    "@daily Asia/Tokyo"
)]
#[case::other_mistakes(
    "schedule = '1h'\nlate-after = 0\nmin-hold = 'x'",
    "01-07T11:29",
    "01-07T11:31",
    "1h"
)]
fn a_job_is_first_due_after_the_check_has_seen_its_section(
    #[case] keys: &str,
    #[case] on_time: &str,
    #[case] late: &str,
    #[case] schedule: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let config = format!("[lock.job]\n{keys}");

    for time in ["01-07T09:00", on_time] {
        check_at(&host, time, &config)
            .expect_code(0)
            .expect_in_stdout("OK: job: due ");
    }
    assert_eq!(host.work.read("sent"), "");

    let place = format!(
        "schedule: {schedule} in {}:2",
        host.work.file("config.toml").display()
    );
    for _ in 0..2 {
        check_at(&host, late, &config)
            .expect_code(1)
            .expect_in_stdout("WARNING: job: due ")
            .expect_in_stdout("never reached the store")
            .expect_in_stdout(&place)
            .expect_in_stdout("move the schedule from the section to the entry");
    }
    let sent = host.work.read("sent");
    assert_eq!(sent.lines().count(), 1, "{sent}");
    assert!(sent.starts_with("\"job\" is late"), "{sent}");
    assert!(sent.contains("it has never run"), "{sent}");
}

#[rstest]
fn nothing_but_the_check_for_all_jobs_or_a_pattern_shows_the_job(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let run = |args| tasklock(&host, NIGHTLY, args).run();
    run("status --late --alert").expect_code(0);

    run("status --late j*")
        .expect_code(0)
        .expect_in_stdout("OK: job");
    let mut shown = run("status --late --json").json();
    assert_eq!(shown["schedule"].take(), "0 2 * * * UTC");
    assert_eq!(shown["late"].take(), json!(false));
    assert!(shown["due_at"].take().is_string());
    assert_eq!(shown, run("status --json job").json());

    run("status --late other-*")
        .expect_code(1)
        .expect_not_printed("job:");
    run("status --late job")
        .expect_code(1)
        .expect_in_stdout("no run with --cron or --schedule");
    for args in [
        "list",
        "list --format prometheus",
        "history",
        "status --max-age 1h *",
    ] {
        let output = run(args);
        output
            .expect_not_printed("job:")
            .expect_not_printed("\"job");
        assert!(!output.stdout.lines().any(|line| line.starts_with("job")));
    }
}

#[test]
fn a_check_without_alert_starts_no_clock() {
    let host = Host::new(LockFiles);

    let check = tasklock(&host, NIGHTLY, "status --late").run();

    check.expect_code(1).expect_in_stdout("WARNING: *: ");
    assert_eq!(fs::read_dir(host.locks.path()).unwrap().count(), 0);
    if let Some(server) = &host.server {
        assert_eq!(server.number(&["DBSIZE"]), 0);
    }
}

#[rstest]
#[case::run("tasklock --name job true", ":")]
#[case::pause("tasklock pause job 1h", "tasklock resume job")]
#[case::acquire("sh -c 'tasklock acquire job --while $$ && tasklock release job'", ":")]
fn the_clock_restarts_if_a_host_without_the_section_forgets_the_lock(
    #[case] record: &str,
    #[case] undo: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    check_at(&host, "01-07T09:00", NIGHTLY).expect_code(0);

    host.shell(record).run().expect_code(0);
    check_at(&host, "01-07T09:15", NIGHTLY).expect_not_printed("not run yet");
    host.shell(&format!("{undo} && tasklock forget job"))
        .run()
        .expect_code(0);

    check_at(&host, "01-09T09:00", NIGHTLY).expect_code(0);
    check_at(&host, "01-10T03:31", NIGHTLY).expect_code(1);
}

#[test]
fn each_schedule_has_its_own_clock() {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let changed = NIGHTLY.replace("0 2", "0 1");

    check_at(&host, "01-07T09:00", NIGHTLY).expect_code(0);
    check_at(&host, "01-08T03:00", &changed).expect_code(0);

    check_at(&host, "01-08T03:31", NIGHTLY).expect_code(1);
    check_at(&host, "01-08T03:31", &changed).expect_code(0);
}

#[rstest]
fn the_clock_of_a_yearly_job_outlasts_other_records(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    let yearly = "[lock.job]\nschedule = '300d'";

    for day in ["01-01", "03-15", "06-01", "08-15", "10-27"] {
        check_at(&host, &format!("{day}T09:00"), yearly).expect_code(0);
    }

    check_at(&host, "10-29T09:00", yearly).expect_code(1);
}

/// `URL` stands for the check's store.
#[rstest]
#[case::same_url("url = 'URL'\n[lock.job]", "", true)]
#[case::own_url("url = 'local:/nowhere'\n[lock.job]\nurl = 'URL'", "--url URL", true)]
#[case::other_login("url = 'URL'\n[lock.job]\nurl-file = 'login'", "", true)]
#[case::own_prefix("url = 'URL'\n[lock.job]\nkey-prefix = 'a:'", "--key-prefix a:", true)]
#[case::other_url("url = 'URL'\n[lock.job]\nurl = 'local:/nowhere'", "", false)]
#[case::other_database("url = 'URL'\n[lock.job]\nurl = 'URL/1'", "", false)]
#[case::other_prefix("url = 'URL'\n[lock.job]\nkey-prefix = 'a:'", "", false)]
#[case::url_of_the_check("url = 'URL/1'\n[lock.job]", "--url URL", false)]
#[case::prefix_of_the_check("url = 'URL'\n[lock.job]", "--key-prefix a:", false)]
#[case::missing_url_file("url = 'URL'\n[lock.job]\nurl-file = 'missing'", "", false)]
#[case::missing_password_file("url = 'URL'\n[lock.job]\npassword-file = 'missing'", "", true)]
#[case::unquoted_password_file("url = 'URL'\n[lock.job]\npassword-file = /missing", "", true)]
#[case::missing_common_password_file(
    "url = 'URL'\npassword-file = 'missing'\n[lock.job]",
    "--url URL",
    true
)]
#[case::missing_password_file_of_other_database(
    "url = 'URL'\n[lock.job]\nurl = 'URL/1'\npassword-file = 'missing'",
    "",
    false
)]
fn only_a_section_whose_job_would_use_the_checked_store_counts(
    #[case] config: &str,
    #[case] options: &str,
    #[case] counts: bool,
) {
    let host = Host::new(Redis);
    host.work
        .write("login", host.url.replace("//", "//someone@"));
    let config = format!("{config}\nschedule = '1h'").replace("URL", &host.url);
    let args = format!("status --late --alert {options}").replace("URL", &host.url);

    let check = tasklock(&host, &config, &args)
        .under(["env", "-u", "TASKLOCK_URL"])
        .run();

    check
        .expect_silent()
        .expect_in_stdout(if counts { "OK: job" } else { "WARNING: *" });
}

#[test]
fn the_documented_redis_user_watches_many_sections_with_a_few_requests() {
    let server = Server::with().user(&recommended_user("s3cret")).start();
    let host = Host::with_url(&server.url().replace("//", "//tasklock:s3cret@"));
    let config = String::from_iter((0..200).map(|n| format!("[lock.job{n}]\nschedule = '1h'\n")));
    let monitor = server.monitor();

    let check = tasklock(&host, &config, "status --late --alert").run();

    check.expect_code(0).expect_silent();
    assert_eq!(check.stdout.matches("OK: job").count(), 200);
    assert!(monitor.names().len() < 20, "{:?}", monitor.names());
}

#[test]
fn a_user_who_cannot_write_sees_the_clocks_that_others_have_started() {
    let server = Server::with().user("reader on >pw ~* +@all -hset").start();
    let host = Host::with_server(server);
    let config = format!("{NIGHTLY}\n[lock.new]\nschedule = '1h'");
    tasklock(&host, NIGHTLY, "status --late --alert")
        .run()
        .expect_code(0);

    let check = tasklock(&host, &config, "status --late --alert")
        .env("TASKLOCK_URL", host.url.replace("//", "//reader:pw@"))
        .run();

    check
        .expect_code(0)
        .expect_silent()
        .expect_in_stdout("OK: job")
        .expect_not_printed("new");
}

/// Otherwise whoever retires a job as its late message advises would get a second message.
#[test]
fn forget_says_that_a_section_keeps_the_job_watched() {
    let host = Host::new(LockFiles);
    let run = |args| tasklock(&host, NIGHTLY, args).run();
    run("--name job true").expect_code(0);
    run("--name other --schedule 1h true").expect_code(0);

    run("forget job")
        .expect_code(0)
        .expect_in_stdout("job: forgotten; status --late keeps watching its schedule in ")
        .expect_in_stdout("config.toml:2\n");
    run("forget other").expect_exact_stdout("other: forgotten\n");
}

#[rstest]
fn a_job_that_was_tried_by_hand_is_watched_until_it_is_requested_again(
    #[values(
        "tasklock --name job true",
        "tasklock --name job --once-per 30d true",
        "tasklock acquire job --while $$ && tasklock release job"
    )]
    request: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-05T08:00Z");
    host.tasklock("--name job --once-per 30d true")
        .run()
        .expect_code(0);

    check_at(&host, "01-07T09:00", NIGHTLY).expect_code(0);
    check_at(&host, "01-08T03:29", NIGHTLY).expect_code(0);
    check_at(&host, "01-08T03:31", NIGHTLY)
        .expect_in_stdout("WARNING: job: due ")
        .expect_not_printed("never reached");
    assert!(host.work.read("sent").starts_with("\"job\" is late"));

    host.shell(request).run();
    for time in ["01-08T03:45", "01-08T04:00", "01-20T09:00"] {
        check_at(&host, time, NIGHTLY).expect_not_printed(": job:");
    }
}

#[rstest]
fn a_pause_postpones_the_alarm_and_forget_restarts_the_clock(
    #[values(false, true)] was_tried: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-07T08:00Z");
    if was_tried {
        host.tasklock("--name job true").run().expect_code(0);
    }
    check_at(&host, "01-07T09:00", NIGHTLY).expect_code(0);

    host.tasklock("pause job 1d").run().expect_code(0);
    check_at(&host, "01-08T08:00", NIGHTLY)
        .expect_code(0)
        .expect_in_stdout("paused by");
    check_at(&host, "01-08T10:25", NIGHTLY).expect_code(0);
    check_at(&host, "01-08T10:35", NIGHTLY).expect_in_stdout("WARNING: job");

    // No check sees the lock without its records.
    tasklock(&host, NIGHTLY, "forget job").run().expect_code(0);
    host.tasklock("--name job true").run().expect_code(0);
    check_at(&host, "01-08T10:45", NIGHTLY).expect_in_stdout("OK: job");
    check_at(&host, "01-09T03:31", NIGHTLY).expect_in_stdout("WARNING: job");
}

#[rstest]
#[case::no_such_hour("'0 24 * * *'", Redis)]
#[case::no_such_day("'0 0 30 2 *'", LockFiles)]
#[case::no_such_zone("'0 2 * * * Europe/Atlantis'", LockFiles)]
#[case::wrong_type("['1h']", LockFiles)]
#[case::no_quotes("0 2 * * *", LockFiles)]
#[case::secret("'redis://:hunter2@h'", LockFiles)]
fn an_invalid_schedule_fails_the_check_and_is_reported_once(
    #[case] schedule: &str,
    #[case] store: Store,
) {
    let host = Host::new(store);
    let config = format!("[lock.job]\nschedule = {schedule}\n[lock.other]\nschedule = '1h'");
    let run = |args| tasklock(&host, &config, args).run();

    for args in [
        "status --late",
        "status --late --alert",
        "status --late --alert",
    ] {
        run(args)
            .expect_code(1)
            .expect_in_stdout("WARNING: job: ")
            .expect_not_printed("hunter2");
    }
    let sent = host.work.read("sent");
    assert_eq!(sent.lines().count(), 1, "{sent}");
    assert!(
        sent.contains("config.toml:2: ") && !sent.contains("hunter2"),
        "{sent}"
    );
    run("status --late o*").expect_code(0);

    // The job stays unwatched until a run has stored a schedule.
    run("--name job true").expect_in_stderr("the job still runs");
    run("status --late --alert").expect_code(1);
    run("--name job --schedule 1h true").expect_code(0);
    run("status --late --alert").expect_code(0);
}

#[test]
fn a_section_that_no_check_has_seen_is_listed_last() {
    let host = Host::new(LockFiles);
    let run = |args| tasklock(&host, NIGHTLY, args).run();
    let expect_listed = |code| {
        let check = run("status --late");
        check.expect_code(code);
        let [_, last] = Vec::from_iter(check.stdout.lines())[..] else {
            panic!("{check}")
        };
        assert!(last.starts_with("PENDING: job: not watched yet"), "{check}");
    };

    expect_listed(1);
    run("--name other --schedule 1h true").expect_code(0);
    expect_listed(0);
    run("status --late -q").expect_exact_stdout("");
    assert_eq!(run("status --late --json").json()["name"], "other");

    run("status --late --alert").expect_code(0);
    run("status --late").expect_in_stdout("OK: job");
}

/// A run reads the environment of cron only if nothing else gives it a URL.
#[rstest]
#[case::store_of_cron("", "", true)]
#[case::own_store("url = 'local:OWN'", "", false)]
#[case::check_of_own_store("url = 'local:OWN'", "--url local:OWN", true)]
#[case::check_of_other_store("", "--url local:OWN", false)]
fn under_the_cron_of_a_container_a_section_has_the_store_of_its_run(
    #[case] url: &str,
    #[case] options: &str,
    #[case] counts: bool,
) {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let own = host.work.path().to_str().unwrap();
    let config = format!("{NIGHTLY}\n{url}").replace("OWN", own);
    let args = format!("status --late --alert {options}").replace("OWN", own);
    // A shell called "cron" stands in for the daemon. The final `:` keeps it alive as the parent.
    host.work.program("cron", fs::read("/bin/sh").unwrap());
    let cron = [
        "sh",
        "-c",
        r#"./cron -c 'env -u TASKLOCK_URL "$@"; :' cron "$@""#,
        "sh",
    ];

    let check = tasklock(&host, &config, &args).under(cron).run();

    check
        .expect_silent()
        .expect_in_stdout(if counts { "OK: job" } else { "WARNING: *" });
}

#[rstest]
#[case::ca("tls-ca = 'missing'", "OK: job")]
#[case::client_certificate("tls-cert = 'missing'\ntls-key = 'missing'", "OK: job")]
#[case::other_prefix("tls-ca = 'missing'\nkey-prefix = 'a:'", "WARNING: *")]
fn a_section_s_tls_files_do_not_decide_whether_it_counts(#[case] keys: &str, #[case] result: &str) {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "no").start();
    let host = Host::with_url(&server.tls_url());
    let config = format!("tls-ca = {:?}\n{NIGHTLY}\n{keys}", certificates.ca());

    let check = tasklock(&host, &config, "status --late --alert").run();

    check.expect_silent().expect_in_stdout(result);
}
