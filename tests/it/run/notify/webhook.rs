//! A URL as the hook.

use std::fs::{self, Permissions};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::json;

use super::leave_crashed_run;
use crate::support::chat::Reply::{AcceptAfter, Disconnect, Hang, RetryAfter, Status};
use crate::support::chat::{Chat, Reply};
use crate::support::rights::{needs, needs_tools};
use crate::support::tls::Certificates;
use crate::support::{Cmd, Host, Job, LockFiles};

fn job_exiting_3_with_webhook(host: &Host, url: &str) -> Cmd {
    host.tasklock("-q --name job")
        .env("TASKLOCK_NOTIFY", url)
        .sh("exit 3")
}

#[test]
fn the_body_is_the_text_and_nothing_else() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    let url = chat.url() + "?tpl=yes&m={{.text}}";

    job_exiting_3_with_webhook(&host, &url)
        .run()
        .expect_code(3)
        .expect_silent();

    let message = chat.only_message();
    assert!(
        message
            .head
            .starts_with("POST /services/s3cret?tpl=yes&m={{.text}} "),
        "{message:?}"
    );
    assert!(
        message.head.contains("content-type: application/json\r\n"),
        "{message:?}"
    );
    assert!(
        message.text().contains(" failed: exit 3 after "),
        "{message:?}"
    );
    assert_eq!(message.body, json!({"text": message.text()}).to_string());
}

const DISCORD_PATH: &str = "/webhooks/1/token/slack";

#[rstest]
#[case::any_success(&[Status(204)], "")]
#[case::server_error(&[Status(503), Status(200)], "")]
#[case::rate_limit(&[Status(429), Status(200)], "")]
#[case::long_retry_after(&[RetryAfter(3600), Status(200)], DISCORD_PATH)]
#[case::slow_answer(&[AcceptAfter(Duration::from_secs(10))], "")]
#[case::connection_error(&[Disconnect, Status(200)], "")]
#[ignore = "slow"]
fn a_message_is_repeated_until_it_is_accepted(#[case] replies: &[Reply], #[case] path: &str) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(replies);

    job_exiting_3_with_webhook(&host, &(chat.url() + path))
        .run()
        .expect_code(3)
        .expect_silent();

    assert_eq!(chat.take_requests().len(), replies.len());
}

#[test]
#[ignore = "slow"]
fn a_handshake_that_hangs_leaves_time_for_another_attempt() {
    let host = Host::new(LockFiles);
    let chat = Chat::https(&[Reply::HangInHandshake]);

    let job = job_exiting_3_with_webhook(&host, &chat.url());
    job.env("SSL_CERT_FILE", chat.ca()).run().expect_silent();

    chat.only_message();
}

/// A date is rounded down to a whole second.
#[rstest]
#[case::seconds(RetryAfter(15))]
#[case::date(Reply::RetryAtDate(16))]
#[ignore = "slow"]
fn a_busy_server_is_left_alone_for_as_long_as_it_asks(#[case] refusal: Reply) {
    let host = Host::new(LockFiles);
    let chat = Chat::busy_for(Duration::from_secs(15), refusal);

    let run = job_exiting_3_with_webhook(&host, &chat.url()).run();

    run.expect_code(3).expect_silent();
    assert_eq!(chat.take_requests().len(), 2);
}

#[rstest]
fn a_wait_that_does_not_fit_ends_the_attempts_and_leaves_the_problem_unreported(
    #[values("", "/slack", "/webhooks/1/token")] path: &str,
) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[RetryAfter(30)]);
    let fail = || {
        let job = job_exiting_3_with_webhook(&host, &(chat.url() + path));
        job.env("TASKLOCK_NOTIFY_INTERVAL", "12h").run()
    };

    fail().expect_error(3, "HTTP status 429");
    assert_eq!(chat.take_requests().len(), 1);

    fail().expect_silent();
    assert_eq!(chat.take_messages().len(), 1);
}

/// Discord's `Retry-After` is in milliseconds.
#[rstest]
#[case::seconds(RetryAfter(1), "")]
#[case::milliseconds(RetryAfter(1000), DISCORD_PATH)]
#[ignore = "slow"]
fn twelve_jobs_that_fail_together_all_get_through_a_rate_limit(
    #[case] refusal: Reply,
    #[case] path: &str,
) {
    let host = Host::new(LockFiles);
    let chat = Chat::rate_limited(refusal);

    let jobs = (0..12).map(|number| {
        host.tasklock(&format!(
            "--name job-{number} --notify {}{path} false",
            chat.url()
        ))
    });
    for run in Vec::from_iter(jobs.map(Cmd::start)) {
        run.wait().expect_code(1).expect_silent();
    }

    assert_eq!(chat.take_messages().len(), 12);
}

/// A server that fails may have posted the message, so it gets fewer copies than a busy server.
#[rstest]
#[case::busy(429, 9..22)]
#[case::broken(500, 4..8)]
#[ignore = "slow"]
fn a_server_that_keeps_refusing_is_tried_until_the_deadline(
    #[case] status: u16,
    #[case] requests: Range<usize>,
) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[Status(status); 100]);

    let run = job_exiting_3_with_webhook(&host, &chat.url()).run();

    run.expect_error(
        3,
        &format!("could not post to localhost: HTTP status {status}"),
    );
    assert!(run.elapsed > Duration::from_secs(25), "{run}");
    let count = chat.take_requests().len();
    assert!(requests.contains(&count), "{count}");
}

/// tasklock follows no redirect. The run keeps the job's exit code, 3, and doesn't print the URL's
/// path, which contains "s3cret".
#[rstest]
#[case::not_found(&[Status(404)], 404)]
#[case::redirect(&[Status(302)], 302)]
fn a_refusal_gives_one_line_with_the_status(#[case] replies: &[Reply], #[case] status: u16) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(replies);

    let run = job_exiting_3_with_webhook(&host, &chat.url()).run();

    run.expect_error(
        3,
        &format!("could not post to localhost: HTTP status {status}"),
    );
    run.expect_not_printed("s3cret");
    assert_eq!(chat.take_requests().len(), replies.len());
}

#[test]
fn a_signal_cancels_a_request_that_hangs() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[Hang; 4]);
    let run = job_exiting_3_with_webhook(&host, &chat.url()).start();
    chat.wait_for_request();

    run.signal(Signal::SIGINT);

    run.wait().expect_error(3, "hook was stopped");
}

#[test]
fn a_crash_is_posted_while_the_next_job_runs() {
    let host = Host::new(LockFiles);
    let chat = Chat::https(&[]);
    leave_crashed_run(&host, "job");

    let next = host.tasklock("--name job --notify").arg(chat.url());
    let job = Job::start(next.env("SSL_CERT_FILE", chat.ca()));

    assert!(chat.wait_for_request().text().contains(" crashed"));
    job.succeed();
    assert!(chat.take_requests().is_empty());
}

/// The chat server has a private CA. `TASKLOCK_TLS_CA` only applies to Redis, so it doesn't help.
#[rstest]
#[case::system_cas("")]
#[case::built_in_cas("SSL_CERT_FILE=/dev/null")]
#[case::ca_of_the_store("TASKLOCK_TLS_CA=$CA")]
fn a_server_that_the_system_does_not_trust_gets_nothing(#[case] setting: &str) {
    let host = Host::new(LockFiles);
    let chat = Chat::https(&[]);

    let run = host.shell(&format!(
        "{setting} tasklock --name job --notify {} false",
        chat.url()
    ));
    let run = run.env("CA", chat.ca()).run();

    run.expect_in_stderr(
        "could not post to localhost: its certificate is not signed by a trusted CA",
    );
    assert!(chat.take_requests().is_empty());
}

#[test]
fn a_self_signed_certificate_is_accepted_only_if_the_host_trusts_it() {
    let host = Host::new(LockFiles);
    let chat = Chat::with_certificates(Certificates::self_signed());
    let job = job_exiting_3_with_webhook(&host, &chat.url());

    let untrusted = job.clone().run();
    untrusted.expect_error(3, "its certificate is self-signed (add a copy to");
    assert!(chat.take_requests().is_empty());

    job.env("SSL_CERT_FILE", chat.ca()).run().expect_silent();
    chat.only_message();
}

#[test]
fn an_expired_certificate_is_refused_in_plain_words() {
    let host = Host::new(LockFiles);
    let chat = Chat::with_certificates(Certificates::expired());

    let run = job_exiting_3_with_webhook(&host, &chat.url())
        .env("SSL_CERT_FILE", chat.ca())
        .run();

    run.expect_error(3, "its certificate expired ");
}

/// Like cron, the shell keeps the container's environment, and starts the job without it.
#[rstest]
#[case::proxy_for_a_url("TASKLOCK_NOTIFY=http://127.0.0.1:1/x http_proxy=$HTTP")]
#[case::proxy_for_a_command("TASKLOCK_NOTIFY='curl -d x http://127.0.0.1:1/x' http_proxy=$HTTP")]
#[case::certificate("TASKLOCK_NOTIFY=$HTTPS SSL_CERT_FILE=$CA")]
fn a_hook_from_the_cron_process_uses_that_process_s_proxy_and_certificates(
    #[case] environment: &str,
) {
    needs!(LinuxHost);
    needs_tools!("curl");
    let host = Host::new(LockFiles);
    let (proxy, chat) = (Chat::http(&[]), Chat::https(&[]));
    host.work.program("cron", fs::read("/bin/sh").unwrap());
    let job = r#"env -i HOME="$HOME" PATH="$PATH" tasklock --name job sh -c 'env; false'; exit"#;

    let container = host
        .shell(&format!(r#"{environment} ./cron -c "$JOB""#))
        .env("JOB", job);
    let run = container
        .env("HTTP", &proxy.origin)
        .env("HTTPS", chat.url())
        .env("CA", chat.ca())
        .run();

    run.expect_code(1)
        .expect_silent()
        .expect_not_printed("http_proxy");
    assert_eq!(proxy.take_messages().len() + chat.take_messages().len(), 1);
}

/// The proxy stands in for Slack, so nothing leaves this host.
#[test]
fn only_slack_gets_html_entities() {
    let host = Host::new(LockFiles);
    let proxy = Chat::http(&[]);

    for (server, expected) in [
        ("hooks.slack.com", "a &amp;&amp; &lt;!channel&gt;"),
        ("slack.com.test", "a && <\u{200b}!channel>"),
    ] {
        let run = host.tasklock(&format!(
            "--name job --record-output --notify http://{server}/x"
        ));
        let run = run
            .args(["--reason", "a && <!channel>"])
            .env("http_proxy", &proxy.origin);
        run.sh("echo 'a && <!channel>' >&2; exit 3").run();

        let text = proxy.only_message().text();
        assert_eq!(text.matches(expected).count(), 2, "{text}");
    }
}

#[rstest]
#[case("http_proxy", "", true)]
#[case("ALL_PROXY", "host", true)]
#[case("https_proxy", "", false)]
#[case("http_proxy", "other.test, localhost", false)]
#[case("http_proxy", "*", false)]
#[case("http_proxy", "127.0.0.0/8", true)] // The host is a name.
fn the_proxy_variables_choose_the_route(
    #[case] variable: &str,
    #[case] no_proxy: &str,
    #[case] is_proxied: bool,
) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    let proxy = Chat::http(&[]);

    let run = job_exiting_3_with_webhook(&host, &chat.url()).env(variable, &proxy.origin);
    run.env("no_proxy", no_proxy).run().expect_silent();

    let recipient = if is_proxied { proxy } else { chat };
    recipient.only_message();
}

#[test]
fn no_proxy_may_contain_a_cidr_range() {
    let host = Host::new(LockFiles);
    let (chat, proxy) = (Chat::http(&[]), Chat::http(&[]));

    let run = job_exiting_3_with_webhook(&host, &chat.url().replace("localhost", "127.0.0.1"));
    run.env("http_proxy", &proxy.origin)
        .env("no_proxy", "10.0.0.0/8, 127.0.0.0/8")
        .run();

    chat.only_message();
}

/// The path of the webhook's URL contains "s3cret".
#[test]
fn a_proxy_for_https_learns_only_the_host() {
    let host = Host::new(LockFiles);
    let chat = Chat::https(&[]);
    let proxy = Chat::http(&[Hang]);

    let _run = job_exiting_3_with_webhook(&host, &chat.url())
        .env("HTTPS_PROXY", &proxy.origin)
        .start();

    let head = proxy.wait_for_request().head;
    assert!(
        head.starts_with("CONNECT localhost:") && !head.contains("s3cret"),
        "{head}"
    );
}

#[test]
fn an_unusable_proxy_is_reported_and_not_bypassed() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);

    let run = job_exiting_3_with_webhook(&host, &chat.url())
        .env("all_proxy", chat.origin.replace("http", "socks5"))
        .run();

    run.expect_error(3, "all_proxy is not the URL of an HTTP proxy");
    assert!(chat.take_requests().is_empty());
}

/// Commands that check the setup fail because of the URL. The real run exits with 1 because `false`
/// ran.
#[rstest]
fn a_malformed_url_is_reported_but_does_not_keep_the_job_from_running(
    #[values(
        "https:///s3cret",
        "https:/localhost/s3cret",
        "htps://localhost/s3cret",
        "127.0.0.1/s3cret",
        "'https://localhost/s3cret'",
        "“https://localhost/s3cret”",
        "„localhost.test/s3cret“",
        "ntfy+h2://localhost/s3cret",
        "https://localhost:99999/s3cret",
        "https://localhost/a s3cret",
        "CHAT_URL=https://localhost/s3cret",
        "export CHAT_URL=\"https://localhost/s3cret?a=1&b\"",
        "CHAT_URL='https://localhost/s3cret'; # the team's channel\r\n",
        "CHAT_URL=“https://localhost/s3cret”",
        "\"export CHAT_URL=https://localhost/s3cret\"",
        "CHAT_URL=https://localhost/?key=1&api-version=2&token=s3cret",
        "CHAT_URL=https://localhost/${ROOM}/s3cret",
        "Environment=CHAT_URL=https://localhost/s3cret",
        "CHAT_URL=",
        "MAILTO=s3cret@localhost",
        "# Chat\nROOM='on call'\nCHAT_URL=https://localhost/s3cret"
    )]
    url: &str,
) {
    let host = Host::new(LockFiles);

    for (args, code) in [
        ("--name job --dry-run true", 78),
        ("status --alert --max-age 1h job", 78),
        ("doctor", 1),
        ("-v --name job false", 1),
    ] {
        let run = host.tasklock(args).env("TASKLOCK_NOTIFY", url).run();

        run.expect_code(code).expect_not_printed("s3cret");
        assert!(
            format!("{}{}", run.stdout, run.stderr).contains("malformed URL"),
            "{run}"
        );
    }
}

#[test]
fn a_hook_that_assigns_a_url_and_runs_a_program_is_a_command() {
    for hook in [
        "URL=https://localhost/x ./send",
        "URL=https://localhost/x\t./send --to=ops",
        "URL=https://localhost/x;./send",
        "URL=https://localhost/x|./send",
        "URL='https://localhost/x'&&./send",
        "export URL=https://localhost/x\n./send",
        "URL=https://localhost/x # the team's channel\n./send",
        "URL=https://localhost/#x ./send",
        r#"URL="https://localhost/\"" ./send "\"""#,
        r"URL='https://localhost/\' ./send",
        "URL=https://localhost/x \\\n./send",
        "URL=\"https://localhost/$(./send)\"",
        "URL=https://localhost/`./send`",
        "URL=https://localhost/x >sent",
    ] {
        let host = Host::new(LockFiles);
        host.work.program("send", "#!/bin/sh\ntouch sent");

        let run = job_exiting_3_with_webhook(&host, hook).run();

        assert!(host.work.file("sent").exists(), "{hook}");
        run.expect_code(3).expect_silent();
    }
}

/// The path of the webhook's URL contains "s3cret".
#[test]
fn inspecting_the_setup_neither_shows_the_url_nor_sends_anything() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    for args in [
        "config",
        "config --json",
        "doctor",
        "doctor --json",
        "-vv --name job --dry-run false",
    ] {
        let run = host.tasklock(args).env("TASKLOCK_NOTIFY", chat.url()).run();
        run.expect_code(0).expect_not_printed("s3cret");
    }
    assert!(chat.take_requests().is_empty());
}

#[rstest]
#[case(0o644, true)]
#[case(0o640, false)]
fn doctor_notes_a_url_that_everyone_can_read(#[case] mode: u32, #[case] is_noted: bool) {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[]);
    let config = host
        .work
        .write("config.toml", format!("notify = '{}'", chat.url()));
    fs::set_permissions(config, Permissions::from_mode(mode)).unwrap();

    let doctor = host.tasklock("doctor --config config.toml").run();

    doctor.expect_code(0).expect_in_stdout("posts to localhost");
    assert_eq!(doctor.stdout.contains("can read the hook's URL"), is_noted);
}

#[test]
fn verbose_shows_the_status_instead_of_claiming_success() {
    let host = Host::new(LockFiles);
    let chat = Chat::http(&[Status(202)]);
    let run = |hook: &str| {
        host.tasklock("-v --name job false")
            .env("TASKLOCK_NOTIFY", hook)
            .run()
    };

    run(&chat.url())
        .expect_in_stderr("HTTP status 202")
        .expect_not_printed("succeeded");
    run("true").expect_in_stderr("the --notify hook has succeeded");
}
