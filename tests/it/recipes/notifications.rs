//! The hooks in the monitoring guide, which post to a mock of the service.

use std::net::TcpStream;
use std::{env, fs};

use percent_encoding::percent_decode_str;
use rstest::rstest;
use serde_json::Value;

use crate::docs::text;
use crate::recipes::manual::{block, blocks, exact_blocks, inline_code};
use crate::recipes::shell::{
    adapt, bash, cron, crontab_command, crontab_commands, run_bash, stub, with_config,
};
use crate::recipes::transcript::{expect_transcript, shape};
use crate::support::chat::Reply::{Disconnect, Status};
use crate::support::chat::{Chat, Reply, Request};
use crate::support::port::free_port;
use crate::support::rights::{needs, needs_tools};
use crate::support::{Cmd, Host, Job, Redis, wait_until};

/// A name that would ping a channel, start a shell command, or make curl read a file.
const HOSTILE_NAME: &str = "@/etc/passwd <!channel> & *$(touch injected)* \"\\";

/// Refusals that are worth retrying.
const BUSY: [Reply; 2] = [Status(429), Status(503)];

/// The tutorial's settings for alerts, and the line that the monitoring guide adds.
fn recommended_config() -> String {
    let [alerts, _] = exact_blocks("docs/getting-started.md", "A job fails");
    format!("{alerts}record-output = true\n")
}

/// Points a recipe at the mock, and makes sure that it names no other server.
fn redirect(recipe: &str, chat: &Chat) -> String {
    let recipe = recipe
        .replace("https://hooks.slack.com", "<origin>")
        .replace("https://teams.example.com", "<origin>")
        .replace("https://gotify.example.com", "<origin>")
        .replace("https://ntfy.sh", "<origin>");
    assert!(!recipe.contains("://"), "{recipe}");
    recipe.replace("<origin>", &chat.origin)
}

/// A host whose configuration file is `config`, with `chat` in place of its webhook.
fn host_posting_to(chat: &Chat, config: &str) -> Host {
    let host = Host::new(Redis);
    host.work
        .write("config.toml", adapt(&host, &redirect(config, chat)));
    host
}

/// A host whose hook is the block `index` below "Teams and Gotify".
fn host_with_curl_hook(chat: &Chat, index: usize, url: &str) -> Host {
    let recipe = &blocks("docs/alerts.md", "Teams and Gotify")[index];
    assert!(!recipe.contains("://"), "ps would show the URL: {recipe}");

    let host = host_posting_to(
        chat,
        &recipe.replace("-K /etc/tasklock/hook.curl", "-K hook.curl"),
    );
    host.work
        .write("hook.curl", redirect(&format!("url = \"{url}\"\n"), chat));
    host
}

/// Runs a crontab command with the host's configuration file, on a system that trusts `chat`.
fn under_cron(host: &Host, chat: &Chat, command: &str) -> Cmd {
    cron(host, command)
        .env("TASKLOCK_CONFIG", host.work.file("config.toml"))
        .env("SSL_CERT_FILE", chat.ca())
}

/// A script that uses the host's configuration file.
fn with_hook(host: &Host, script: &str) -> Cmd {
    let config = host.work.file("config.toml");
    let script = bash(host, script).env("HOME", host.work.path());
    script.env("TASKLOCK_CONFIG", config)
}

/// Runs a failing job whose name and reason are both [`HOSTILE_NAME`].
fn fail_with_hostile_name_and_reason(host: &Host) {
    let run = with_hook(host, r#"tasklock --name "$NAME" --reason "$NAME" false"#);
    let run = run.env("NAME", HOSTILE_NAME).run();
    run.expect_code(1).expect_exact_stdout("").expect_silent();
    assert!(!host.work.file("injected").exists());
}

#[test]
#[ignore = "slow"]
fn a_failure_arrives_with_its_reason_although_the_service_refuses_and_disconnects() {
    let config = recommended_config();
    let shown = block("docs/alerts.md", "Notifications");
    let chat = Chat::https(&[Status(503), Disconnect]);
    let host = host_posting_to(&chat, &config);
    stub(
        &host,
        "backup.sh",
        "echo pg_dump: error: disk full >&2; exit 3",
    );

    let run = under_cron(
        &host,
        &chat,
        "tasklock -q --name backup -- /usr/local/bin/backup.sh",
    )
    .run();

    run.expect_code(3).expect_not_printed("hook");

    // Apart from the host name, times and other numbers, the message is the one in the manual.
    let shown = adapt(&host, &shown).replace("web1", &tasklock::sys::host::name());
    let shapes = |text: &str| Vec::from_iter(text.lines().map(shape));
    assert_eq!(shapes(&chat.only_message().text()), shapes(&shown));
}

#[test]
#[ignore = "slow"]
fn a_check_with_max_age_reports_a_hung_job_and_a_job_that_never_ran() {
    // The chat server accepts the message only at the third attempt.
    let chat = Chat::https(&[Disconnect, Status(429)]);
    let config = &recommended_config();
    let host = host_posting_to(&chat, config);
    let check = "tasklock status -q --alert --max-age 26h backup import";
    let hung = Job::start(host.tasklock("--name backup"));

    under_cron(&host, &chat, check)
        .run()
        .expect_code(1)
        .expect_silent();

    let text = chat.only_message().text();
    assert!(
        text.contains("\"backup\" is late: no success is recorded, still running "),
        "{text}"
    );
    assert!(
        text.contains("\"import\" is late: no success is recorded"),
        "{text}"
    );

    // Once both jobs have succeeded, the check sends nothing.
    hung.succeed();
    host.tasklock("--name import true").run().expect_code(0);
    under_cron(&host, &chat, check)
        .run()
        .expect_code(0)
        .expect_exact_stdout("");
    assert!(chat.take_requests().is_empty());
}

/// Each run stands for a host. The clock starts on a Monday.
#[test]
fn the_recommended_setup_reports_a_failing_job_and_a_removed_entry_once_each() {
    needs!(SettableClock);
    let chat = Chat::http(&[]);
    let host = Host::with_clock(Redis);
    let config = redirect(&recommended_config(), &chat);
    host.work.write("config.toml", config);
    let transcript = block("docs/late-jobs.md", "Is anything late?");
    let crontab = "\
        */5 * * * * tasklock -q --name poll --min-hold 4m --schedule 5m -c 'cd /srv/app && ./poll'
        0 7 * * 1-5 tasklock -q --name report --min-hold 30m --schedule '0 7 * * 1-5' -c /srv/app/report
        */15 * * * * tasklock status --late --alert >/dev/null";
    let [poll, report, check] = crontab_commands(crontab).try_into().unwrap();
    let messages_at = |time: &str, entries: &[&String]| {
        host.clock().set(&format!("2019-01-07T{time}Z"));
        for entry in entries.repeat(3) {
            let run = cron(&host, entry).env("TZ", "UTC");
            run.env("TASKLOCK_CONFIG", host.work.file("config.toml"))
                .run();
        }
        Vec::from_iter(chat.take_messages().iter().map(Request::text))
    };
    fs::create_dir(host.work.file("app")).unwrap();
    stub(&host, "app/poll", "exit 0");
    stub(&host, "app/report", "echo no data >&2; exit 3");

    let [failed] = messages_at("07:00", &[&poll, &report, &check])
        .try_into()
        .unwrap();
    assert!(
        failed.contains("exit 3") && failed.contains("no data"),
        "{failed}"
    );
    assert!(messages_at("08:15", &[&poll, &check]).is_empty());

    let [late] = messages_at("08:45", &[&poll, &check]).try_into().unwrap();
    assert!(late.contains("\"report\" is late"), "{late}");
    expect_transcript(&host, &transcript);

    let [removed] = messages_at("10:30", &[&check]).try_into().unwrap();
    assert!(removed.starts_with("\"poll\" is late"), "{removed}");
    assert!(!removed.contains("report"), "{removed}");
    assert!(messages_at("10:45", &[&check]).is_empty());
}

#[test]
fn the_heartbeat_stops_if_a_job_is_late_or_the_check_cannot_run() {
    let host = Host::new(Redis);
    stub(&host, "curl", "for url; do :; done; echo $url >>log");
    let check = crontab_command(&block("docs/getting-started.md", "Cron is dead"));
    let pings = |hook: &str| {
        host.work.write("log", "");
        cron(&host, &check).env("TASKLOCK_NOTIFY", hook).run();
        host.work.read("log")
    };
    let hook = host.own_hook("false");

    host.tasklock("--name poll --schedule 5m true").run();
    assert_eq!(pings(&hook), "https://hc-ping.com/UUID\n");
    assert_eq!(pings(""), "");

    host.tasklock("--name late --schedule 5m --late-after 1ms false")
        .run();
    assert_eq!(pings(&hook), "");
}

#[test]
fn a_job_with_a_section_is_pending_and_then_late_if_it_never_runs() {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    let config = block("docs/late-jobs.md", "A job that has never run");
    let check_at = |time: &str, command: &str| {
        host.clock().set(&format!("2019-{time}Z"));
        let check = with_config(&host, &config, command).env("TZ", "UTC");
        check.env("TASKLOCK_NOTIFY", host.own_hook("true")).run()
    };
    check_at("01-07T08:00", "tasklock status --late").expect_in_stdout("PENDING: invoices");
    check_at("01-07T09:00", "tasklock status --late --alert").expect_code(0);

    check_at("02-01T07:00", "tasklock status --late")
        .expect_code(1)
        .expect_in_stdout("invoices: due 05:00:00 (2h ago), it has never reached the store");
}

#[test]
fn the_section_of_a_lock_turns_off_its_alerts() {
    let chat = Chat::http(&[]);
    let config =
        recommended_config() + &block("docs/alerts.md", "How do I turn off the alerts of one job?");
    let host = host_posting_to(&chat, &config);

    with_hook(
        &host,
        "tasklock --name poll false; tasklock --name sync false",
    )
    .run();

    assert!(chat.only_message().text().starts_with("\"sync\""));
}

#[rstest]
fn a_long_limit_turns_off_the_late_alerts_of_any_job(
    #[values("", "--once-since 01:00", "--once-since due")] option: &str,
) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);
    let check_after_failure = |limit: &str, year: u32| {
        host.clock().set(&format!("{year}-01-01T02:00Z"));
        let entry = format!("tasklock --name job --cron '0 2 * * * UTC' {option} {limit} false");
        run_bash(&host, &entry).expect_code(1);

        host.clock().set(&format!("{year}-12-31T02:00Z"));
        host.tasklock("status --late").run()
    };
    check_after_failure("", 2040).expect_code(1);

    let limit = format!("--late-after {}", inline_code("docs/alerts.md", "3650"));

    check_after_failure(&limit, 2041).expect_code(0);
}

/// The job is due every five minutes, and the section's `late-after` is 20 minutes.
#[rstest]
fn only_a_job_that_keeps_failing_causes_an_alert(#[values("--cron", "--schedule")] option: &str) {
    needs!(SettableClock);
    let host = Host::with_clock(Redis);

    // Without a schedule, the section silences the job, so the text above it has to ask for one.
    let page = text("docs/alerts.md");
    let (_, recipe) = page.split_once("a job that keeps failing?\n").unwrap();
    let (conditions, _) = recipe.split_once("```").unwrap();
    assert!(conditions.contains(&format!("`{option}`")), "{conditions}");

    let section = block(
        "docs/alerts.md",
        "How do I hear only about a job that keeps failing?",
    );
    let hook = host.own_hook("printenv TASKLOCK_EVENT >>alerts");
    let config = format!("url = '{}'\nnotify = '{hook}'\n{section}", host.url);
    let alerts_after = |time: &str, program: &str| {
        host.clock().set(&format!("2040-03-06T{time}Z"));
        let script = format!(
            "tasklock --name poll {option} '*/5 * * * *' {program}; tasklock status --late --alert"
        );
        with_config(&host, &config, &script).env("TZ", "UTC").run();
        host.work.read("alerts")
    };

    for (time, program) in [
        ("09:00", "true"),
        ("09:05", "false"),
        ("09:10", "true"),
        ("09:15", "false"),
        ("09:20", "false"),
        ("09:25", "false"),
        ("09:30", "false"),
    ] {
        assert_eq!(alerts_after(time, program), "", "{time}");
    }
    assert_eq!(alerts_after("09:40", "false"), "overdue\n");
}

/// Some `mail` programs execute a line that begins with `~`.
#[test]
fn an_email_has_the_message_as_its_subject_and_the_output_as_its_body() {
    let config = block("docs/alerts.md", "A command as the hook");
    let host = Host::new(Redis);
    host.work.write("config.toml", config);
    // The hook calls `mail -s SUBJECT`.
    stub(&host, "mail", r#"echo "$2" >subject; cat >body"#);
    stub(&host, "job", r"printf '~!first\n~!second\n' >&2; exit 3");

    with_hook(&host, "tasklock --name job --record-output job")
        .run()
        .expect_code(3);

    assert!(host.work.read("subject").contains(" failed: exit 3 "));
    assert_eq!(host.work.read("body"), "> ~!first\n> ~!second\n");
}

#[test]
#[ignore = "slow"]
fn the_hook_for_teams_sends_the_message_as_plain_text_in_an_adaptive_card() {
    needs_tools!("curl", "jq");
    let chat = Chat::http(&BUSY);
    let host = host_with_curl_hook(&chat, 0, "https://teams.example.com/WORKFLOW");

    fail_with_hostile_name_and_reason(&host);

    let message: Value = serde_json::from_str(&chat.only_message().body).unwrap();
    let attachment = &message["attachments"][0];
    assert_eq!(message["type"], "message");
    assert_eq!(
        attachment["contentType"],
        "application/vnd.microsoft.card.adaptive"
    );
    let text = attachment["content"]["body"][0]["inlines"][0]["text"]
        .as_str()
        .unwrap();
    assert!(
        text.starts_with(&format!("\"{HOSTILE_NAME}\" on ")),
        "{message}"
    );
}

#[test]
#[ignore = "slow"]
fn the_hook_for_gotify_sends_the_message_as_a_form_field() {
    needs_tools!("curl");
    let chat = Chat::http(&BUSY);
    let host = host_with_curl_hook(&chat, 1, "https://gotify.example.com/message?token=TOKEN");

    fail_with_hostile_name_and_reason(&host);

    let Request { head, body, .. } = chat.only_message();
    assert!(head.starts_with("POST /message?token=TOKEN "), "{head}");
    assert!(!body.contains('&'), "{body}");
    let body = body.replace('+', " ");
    let form = percent_decode_str(&body).decode_utf8().unwrap();
    assert!(
        form.starts_with(&format!("message=\"{HOSTILE_NAME}\" on ")),
        "{form}"
    );
}

/// The topic is also a directory in the job's output.
#[test]
#[ignore = "needs ntfy; see tests/release-checks"]
fn the_setup_of_the_readme_delivers_a_failure_with_its_output_to_a_real_ntfy() {
    needs_tools!("curl");
    let host = Host::new(Redis);
    let address = format!("127.0.0.1:{}", free_port());
    let ntfy = host.command(&env::var("NTFY").expect("NTFY must name the server program"));
    let _server = ntfy.args(["serve", "--listen-http", &address]).start();
    wait_until!(TcpStream::connect(&address).is_ok());

    let topic = format!("http://{address}/backups");
    let config = recommended_config().replace(
        "https://hooks.slack.com/services/T000/B000/XXXX",
        &format!("{topic}?tpl=yes&m={{{{.text}}}}"),
    );
    assert!(config.contains(&topic), "{config}");
    host.work.write("config.toml", config);
    stub(
        &host,
        "backup.sh",
        "echo 'cannot write <&> /var/backups/db.sql' >&2; exit 3",
    );

    let run = with_hook(
        &host,
        "tasklock -q --name backup -c /usr/local/bin/backup.sh",
    )
    .run();

    run.expect_code(3).expect_not_printed("hook");
    let received = run_bash(&host, &format!("curl -fsS '{topic}/json?poll=1'")).json();
    let message = received["message"]
        .as_str()
        .unwrap()
        .replace('\u{200b}', "");
    assert!(message.contains(" failed: exit 3 "), "{message}");
    let ending = "\n```\ncannot write <&> /var/backups/db.sql\n```\n\
                  this alert's repeats are held back for 12h";
    assert!(message.ends_with(ending), "{message}");
}

#[test]
fn the_test_message_can_be_repeated_verbosely_and_then_forgotten() {
    let chat = Chat::http(&[]);
    let host = host_posting_to(&chat, &recommended_config());
    let [_, recipe] = exact_blocks("docs/getting-started.md", "A job fails");

    for command in ["tasklock", "tasklock -v"] {
        with_hook(&host, &recipe.replace("tasklock", command)).run();
        assert!(chat.only_message().body.contains("failed: exit 1"));
    }

    run_bash(&host, "tasklock forget notify-test").expect_code(0);
    run_bash(&host, "tasklock list").expect_in_stdout("no lock found");
}

/// Starts a crontab command as web1, web2 and web3, in this order, and waits until all three have exited.
/// `job` stands in for `backup.sh`, and doesn't begin until all three runs have requested the lock.
fn run_on_three_hosts(host: &Host, command: &Cmd, job: &str) {
    stub(
        host,
        "backup.sh",
        &format!("until [ -e go ]; do sleep 0.02; done\n{job}"),
    );

    let runs = ["root@web1", "root@web2", "root@web3"].map(|holder| {
        let run = command.clone().env("TASKLOCK_HOLDER", holder).start();
        let status = || host.tasklock("status backup").run().stdout;
        wait_until!(status().contains(&format!("{holder} pid")));
        run
    });

    let go = host.work.write("go", "");
    for run in runs {
        run.wait();
    }
    fs::remove_file(go).unwrap();
}

/// The entry is the nightly backup, which gets two attempts. `TASKLOCK_RETRY` says whether a waiting
/// host will try again, and is empty after a success.
#[test]
fn three_hosts_report_a_failure_a_final_failure_and_a_recovery() {
    let host = Host::new(Redis);
    let entry = crontab_command(&block("docs/scheduled-jobs.md", "Once a night"));
    let hook =
        r#"echo "$TASKLOCK_EVENT/$TASKLOCK_RETRY" >>events; echo "$TASKLOCK_MESSAGE" >>sent"#;
    let nightly = cron(&host, &entry).env("TASKLOCK_NOTIFY_ALL", hook);

    // The retry waits for the first attempt's message, which keeps the messages in order.
    let failing_job = "mkdir first || until [ -s sent ]; do sleep 0.02; done; exit 3";
    run_on_three_hosts(&host, &nightly, failing_job);
    run_on_three_hosts(&host, &nightly, "exit 0");

    assert_eq!(
        host.work.read("events"),
        "failed/yes\nfailed/no\nrecovered/\n"
    );

    let sent = host.work.read("sent");
    let expected = [
        "another host will retry",
        "gave up after 2 attempts",
        "following 2 failures",
    ];
    for (message, fragment) in sent.lines().zip(expected) {
        assert!(message.contains(fragment), "{sent}");
    }
}
