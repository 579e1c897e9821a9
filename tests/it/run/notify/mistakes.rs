//! A mistake reaches the hook, and doesn't stop the job if it only concerns monitoring.

use rstest::rstest;

use super::repeats::{on_machine, set_time, take_events};
use super::{RECORDING_HOOK, expect_no_notification, expect_one_notification, with_notify};
use crate::support::chat::Chat;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Redis, Store};

/// Runs a shell command as cron would, with the hook and `config` in a file.
fn from_cron(host: &Host, config: &str, line: &str) -> Cmd {
    let hook = host.own_hook(RECORDING_HOOK);
    let file = host
        .work
        .write("config.toml", format!("notify = '{hook}'\n{config}\n"));
    host.shell(line).env("TASKLOCK_CONFIG", file)
}

#[rstest]
#[case::field(
    "",
    "--schedule '0 25 * * *' --late-after 6h -c 'echo ran'",
    "--schedule"
)]
#[case::zone("", "--schedule='@daily Europe/Berln' -- echo ran", "Europe/Berln")]
#[case::no_value("", "--schedule $EMPTY -c 'echo ran'", "--schedule")]
#[case::no_value_before_an_option("", "--notify-interval $EMPTY -n echo ran", "an interval of 1h")]
#[case::late_after("", "--schedule 5m --late-after 6hh echo ran", "--late-after")]
#[case::no_schedule("", "--late-after 6h echo ran", "needs --schedule")]
#[case::interval("", "--notify-interval soon echo ran", "an interval of 1h")]
#[case::in_section("[lock.job]\nschedule = 'daily'", "echo ran", "config.toml:3")]
#[case::in_file("late-after = 0", "echo ran", "config.toml:2")]
#[case::unquoted_interval("notify-interval = 12h", "echo ran", "config.toml:2")]
#[case::unquoted_schedule("[lock.job]\nschedule = 0 7 * * *", "echo ran", "config.toml:3")]
#[case::brackets("[lock.job]\nschedule = ['5m']", "echo ran", "config.toml:3")]
fn a_mistake_in_monitoring_is_reported_and_the_job_runs(
    #[case] config: &str,
    #[case] args: &str,
    #[case] fragment: &str,
) {
    let host = Host::new(LockFiles);
    let tasklock = |args: &str| from_cron(&host, config, &format!("tasklock {args}")).run();

    let run = tasklock(&format!("-q --name job {args}"));
    run.expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_in_stderr(fragment);
    let message = expect_one_notification(&host, fragment);
    assert_eq!(message["event"], "misconfigured");
    assert_eq!(message["name"], "job");

    let code = if config.is_empty() { 64 } else { 78 };
    tasklock(&format!("--dry-run --name job {args}")).expect_code(code);
    if !config.is_empty() {
        tasklock("config job").expect_code(78);
        tasklock("doctor job").expect_code(78);
    }
    expect_no_notification(&host);
}

#[test]
fn a_mistake_in_monitoring_does_not_stop_a_script() {
    let host = Host::new(LockFiles);
    let script = "tasklock acquire job --while $$ >/dev/null && echo ran";

    from_cron(&host, "[lock.job]\nschedule = 'daily'", script)
        .run()
        .expect_exact_stdout("ran\n");
}

#[test]
fn a_secret_in_an_ignored_value_does_not_reach_the_hook() {
    let host = Host::new(LockFiles);

    with_notify(&host, "--name job --schedule PGPASSWORD=hunter22 -c true").run();

    let message = expect_one_notification(&host, "--schedule");
    assert!(!message.to_string().contains("hunter22"), "{message}");
}

#[test]
fn a_time_zone_stops_the_job_only_if_the_lock_needs_it() {
    let host = Host::new(LockFiles);
    let run = |args| with_notify(&host, args).env("TZ", "Europe/Berln").run();

    run("--name job --schedule @daily echo ran").expect_exact_stdout("ran\n");
    expect_one_notification(&host, "the job still runs");

    run("--name job --schedule @daily --once-since 01:00 echo ran").expect_code(78);
    expect_one_notification(&host, "could not start");
}

#[rstest]
fn a_bad_schedule_keeps_the_stored_one_and_a_bad_late_after_gets_the_default(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    for (args, code) in [
        ("1h --late-after 1ms", 1),
        ("1hh --late-after 6h", 1),
        ("1h --late-after 1mss", 0),
    ] {
        let run = host
            .tasklock(&format!("--name job --schedule {args} -- false"))
            .run();
        run.expect_code(1);
        assert_eq!(
            run.stderr.contains("previous schedule stays in effect"),
            args.starts_with("1hh")
        );
        let check = host.tasklock("status --late").run();
        check.expect_code(code).expect_in_stdout("job: due");
    }
}

#[test]
fn the_message_about_an_ignored_setting_does_not_delay_the_job() {
    let host = Host::new(LockFiles);
    let hook = format!("until [ -e ran ]; do sleep 0.02; done; {RECORDING_HOOK}");

    let run = host.tasklock("--name job --schedule daily -- touch ran");
    run.env("TASKLOCK_NOTIFY", hook).run().expect_code(0);

    expect_one_notification(&host, "ignores a setting");
}

#[rstest]
#[case::another_mistake("late-after = 6h\nttl = 5m")]
#[case::two_settings_in_a_line("late-after = '6h' url = 'local:'")]
#[case::appended_section("[lock.job]\nschedule = '5m'[lock.other]\nslots = 3")]
#[case::appended_with_crlf("[lock.job]\r\nlate-after = 6h[ lock.'a b' ] # new\r\nslots = 3")]
fn a_file_that_is_broken_beyond_monitoring_stops_the_job(#[case] config: &str) {
    let host = Host::new(LockFiles);

    let run = from_cron(&host, config, "tasklock --name job echo ran").run();

    run.expect_code(78).expect_exact_stdout("");
    expect_one_notification(&host, "could not start");
}

#[rstest]
#[case::unknown_option(
    "--name job --min-hlod s3cret -c ./job",
    "--min-hlod (did you mean --min-hold"
)]
#[case::before_the_name("--min-hlod 4m --name job ./job s3cret", "--min-hlod")]
#[case::attached_value("--name job --notifyhttps://127.0.0.1/s3cret ./job", "--notifyhttps")]
#[case::invalid_value("--name job --ttl s3cret ./job", "correct its --ttl")]
#[case::combination("--name job --replace running ./job s3cret", "correct its --replace")]
#[case::unquoted_fields(
    "--name job --schedule 0 ./job s3cret -c ./job",
    "correct its --schedule"
)]
#[case::unquoted_before_dashes("--name job --schedule 0 ./job -- ./job", "correct its --schedule")]
#[case::program_as_value("--name job --late-after $EMPTY cat ./job", "correct its --late-after")]
#[case::job_as_hook("--name job --notify $EMPTY ./job", "missing COMMAND")]
#[case::program_before_its_c(
    "--name job --late-after $EMPTY cat -c ./job",
    "correct its --late-after"
)]
#[case::program_before_its_dashes(
    "--name job --schedule $EMPTY cat -- ./job",
    "correct its --schedule"
)]
#[case::no_hook_before_monitoring(
    "--name job --notify $EMPTY --notify-interval 12h ./job s3cret",
    "correct its --notify"
)]
#[case::no_key_before_a_typo(
    "--name job --once-key $EMPTY --late-after 6hh nice ./job",
    "correct its --once-key"
)]
#[case::job_with_c_as_hook("--name job --notify $EMPTY ./job --full -c s3cret", "--full")]
#[case::job_as_hook_after_parsing(
    "--name job --replace running --notify-all $EMPTY ./job s3cret",
    "correct its --replace"
)]
#[case::malformed_url("--name job --notify htps://127.0.0.1/s3cret --typo ./job", "--typo")]
#[case::quoted_with_the_name("'--name=job -- env PGPASSWORD=s3cret ./job'", "missing COMMAND")]
#[case::quoted_as_the_name("--name 'job\t./job -ps3cret {}'", "correct its --name")]
#[case::check("status --lat --alert", "unknown option --lat")]
#[case::check_with_url(
    "status --late --alert https://127.0.0.1/s3cret",
    "correct its --alert"
)]
fn an_invalid_command_line_is_reported_without_its_arguments(
    #[case] args: &str,
    #[case] fragment: &str,
) {
    let host = Host::new(LockFiles);
    host.work.program("job", "#!/bin/sh\ntouch ran");

    from_cron(&host, "", &format!("tasklock {args}"))
        .run()
        .expect_code(64);

    let message = expect_one_notification(&host, fragment);
    assert_eq!(message["event"], "misconfigured");
    assert_eq!(message["name"] == "job", args.contains("--name"));
    assert!(!message.to_string().contains("s3cret"), "{message}");
    assert!(!host.work.file("ran").exists());
}

#[test]
fn a_refused_line_may_still_name_a_webhook_or_turn_the_hook_off() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);

    for hook in ["", &chat.url()] {
        let run = with_notify(&host, &format!("--name job --notify={hook} --typo true"));
        run.run().expect_code(64);
    }

    expect_no_notification(&host);
    assert_eq!(chat.take_messages().len(), 1);
}

#[test]
fn a_command_on_a_valid_line_hears_of_a_mistake_elsewhere() {
    let host = Host::new(LockFiles);
    let run = host.tasklock("--name job --url-file missing --notify");

    run.args([RECORDING_HOOK, "true"]).run().expect_code(78);

    expect_one_notification(&host, "no such file");
}

#[test]
fn a_name_with_a_space_stays_whole_if_the_line_has_a_command() {
    let host = Host::new(LockFiles);

    let run = from_cron(&host, "", "tasklock --name 'my job' --ttl soon true");
    run.run().expect_code(64);

    assert_eq!(expect_one_notification(&host, "--ttl")["name"], "my job");
}

#[test]
fn an_invalid_command_line_is_not_reported_unless_it_is_an_unattended_job_or_alert() {
    let host = Host::new(LockFiles);

    for args in [
        "--typo true",
        "--name job --typo --dry-run true",
        "--name job --schedule 0 7 * * * --dry-run -c true",
        "status --late --typo",
        "history job --typo",
    ] {
        with_notify(&host, args).run().expect_code(64);
    }
    let mut terminal = with_notify(&host, "--name job --typo true").on_terminal();
    assert_eq!(terminal.wait().code(), Some(64));

    expect_no_notification(&host);
}

#[rstest]
#[case::command_line("--name job --typo true", "12h", &["09:00", "21:01"])]
#[case::check("status --lat --alert", "12h", &["09:00", "21:01"])]
#[case::settings("--name job --url-file missing true", "12h", &["09:00", "21:01"])]
#[case::schedule("--name job --schedule daily -c true", "12h", &["09:00", "21:01"])]
#[case::interval("--name job true", "soon", &["09:00", "20:59"])]
#[case::interval_in_check("status --late --alert", "soon", &["09:00", "20:59"])]
#[ignore = "slow"]
fn a_mistake_is_held_back_for_the_whole_interval(
    #[case] args: &str,
    #[case] interval: &str,
    #[case] expected: &[&str],
) {
    needs!(Root, Namespaces, SettableClock);
    let host = Host::with_clock(LockFiles);

    let mut sent_at = Vec::new();
    for time in ["09:00", "09:55", "20:59", "21:01"] {
        set_time(&host, time);
        on_machine(&host, "web1", args)
            .env("TASKLOCK_NOTIFY_INTERVAL", interval)
            .run();
        sent_at.extend(take_events(&host).iter().map(|_| time));
    }

    assert_eq!(sent_at, expected);
}

#[rstest]
#[case::before_an_option("--name $UNSET --min-hold 4m -- true", "")]
#[case::before_the_command("--name $UNSET -- true", "")]
#[case::at_the_end("-c true --name $UNSET", "")]
#[case::latin_1(r"--name $(printf 'caf\351') true", "caf\u{fffd}")]
#[case::attached_latin_1(r"--name=$(printf 'caf\351') true", "caf\u{fffd}")]
fn a_missing_or_unreadable_name_is_reported(#[case] args: &str, #[case] name: &str) {
    let host = Host::new(LockFiles);

    from_cron(&host, "", &format!("tasklock {args}"))
        .run()
        .expect_code(64);

    let message = expect_one_notification(&host, "invalid command line");
    assert_eq!(message["event"], "misconfigured");
    assert_eq!(message["name"], name);
}
