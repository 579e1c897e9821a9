//! The hooks in the monitoring guide, which post to a mock of the service.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use serde_json::Value;

use crate::recipes::manual::{block, blocks};
use crate::recipes::shell::{adapt, bash, cron, crontab_commands, run_bash, stub};
use crate::support::{Cmd, Host, Redis, wait_until};

/// A name that would ping a channel, start a shell command, or make curl read a file.
const HOSTILE_NAME: &str = "@/etc/passwd <!channel> & *$(touch injected)* \"\\";

const ACCEPTED: &str = "200 OK";

/// Refusals that are worth retrying.
const BUSY: [&str; 2] = ["429 Too Many Requests", "503 Service Unavailable"];

struct Request {
    /// The request line and the headers.
    head: String,
    body: String,
}

/// An HTTP server that records the requests that it accepts.
struct Mock {
    url: String,
    requests: Receiver<Request>,
}

impl Mock {
    fn start() -> Mock {
        Mock::refusing(&[])
    }

    /// A server that answers its first requests with these `statuses`.
    fn refusing(statuses: &'static [&'static str]) -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, requests) = mpsc::channel();

        thread::spawn(move || {
            for (index, mut stream) in listener.incoming().map(Result::unwrap).enumerate() {
                let request = read_request(&stream);
                let status = statuses.get(index).unwrap_or(&ACCEPTED);
                if *status == ACCEPTED {
                    sender.send(request).unwrap();
                }
                let head = "Connection: close\r\nContent-Length: 2";
                write!(stream, "HTTP/1.1 {status}\r\n{head}\r\n\r\nok").unwrap();
            }
        });
        Mock { url, requests }
    }

    /// Points a recipe at the mock.
    fn adapt(&self, recipe: &str) -> String {
        let adapted = recipe
            .replace("https://hooks.slack.com", &self.url)
            .replace("https://ntfy.sh", &self.url);
        assert!(!adapted.contains("https://"), "{adapted}");
        adapted
    }

    #[track_caller]
    fn only_request(&self) -> Request {
        let mut requests: Vec<_> = self.requests.try_iter().collect();
        assert_eq!(requests.len(), 1);
        requests.remove(0)
    }
}

fn read_request(stream: &TcpStream) -> Request {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(reader.read_line(&mut head).unwrap() > 0, "{head}");
    }

    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("Content-Length: "));
    let mut body = String::new();
    let mut rest = reader.take(length.unwrap().parse().unwrap());
    rest.read_to_string(&mut body).unwrap();
    Request { head, body }
}

/// A host whose configuration file is `config`, and that has the script `notify-slack`.
fn host(mock: &Mock, config: &str) -> Host {
    let host = Host::new(Redis);
    let script = mock.adapt(&blocks("docs/monitoring.md", "Slack")[0]);
    host.work.program("notify-slack", script);
    host.work
        .write("config.toml", adapt(&host, &mock.adapt(config)));
    host
}

fn configured(host: &Host, script: &str) -> Cmd {
    let config = host.work.file("config.toml");
    let script = bash(host, script).env("HOME", host.work.path());
    script.env("TASKLOCK_CONFIG", config)
}

fn fail_with_hostile_name(host: &Host) {
    let run = configured(host, r#"tasklock --name "$NAME" --reason "$NAME" false"#);
    let run = run.env("NAME", HOSTILE_NAME).run();
    run.expect_code(1).expect_exact_stdout("").expect_silent();
    assert!(!host.work.file("injected").exists());
}

#[test]
fn slack_gets_names_and_reasons_as_plain_text() {
    let mock = Mock::refusing(&BUSY);
    let host = host(&mock, &blocks("docs/monitoring.md", "Slack")[1]);
    fail_with_hostile_name(&host);

    let Request { head, body } = mock.only_request();
    assert!(head.starts_with("POST /services/"), "{head}");
    assert!(
        head.contains("Content-Type: application/json\r\n"),
        "{head}"
    );

    let message: Value = serde_json::from_str(&body).unwrap();
    let escaped = "@/etc/passwd &lt;!channel&gt; &amp; *$(touch injected)* \"\\";
    assert_eq!(
        message["text"].as_str().unwrap().matches(escaped).count(),
        2,
        "{body}"
    );
    assert_eq!(message["mrkdwn"], false);
}

#[test]
fn ntfy_gets_the_message_as_the_body() {
    let mock = Mock::refusing(&BUSY);
    let host = host(&mock, &block("docs/monitoring.md", "ntfy"));
    fail_with_hostile_name(&host);

    let Request { head, body } = mock.only_request();
    assert!(head.starts_with("POST /YOUR-TOPIC "), "{head}");
    assert!(
        body.starts_with(&format!("\"{HOSTILE_NAME}\" on ")),
        "{body}"
    );
}

#[test]
fn the_test_message_arrives_and_leaves_no_record() {
    let mock = Mock::start();
    let host = host(&mock, &block("docs/monitoring.md", "ntfy"));
    let test = block("docs/monitoring.md", "Send a test message");
    configured(&host, &test).run().expect_code(0);

    assert!(mock.only_request().body.contains("failed: exit 1"));
    run_bash(&host, "tasklock list").expect_in_stdout("no lock found");
}

#[test]
fn a_hook_can_wait_for_the_third_failure() {
    let mock = Mock::start();
    let host = host(&mock, &blocks("docs/monitoring.md", "Fewer messages")[0]);
    for _ in 0..3 {
        assert!(mock.requests.try_recv().is_err());
        configured(&host, "tasklock --name poll false")
            .run()
            .expect_silent();
    }
    mock.only_request();

    host.redis().kill();
    configured(&host, "tasklock --name poll --store-timeout 0.1 true").run();
    mock.only_request();
}

#[test]
fn an_outage_causes_one_message_for_all_jobs() {
    let mock = Mock::refusing(&[ACCEPTED, ACCEPTED, "403 Forbidden"]);
    let host = host(&mock, &blocks("docs/monitoring.md", "Fewer messages")[1]);
    for _ in 0..2 {
        configured(&host, "tasklock --name job false")
            .run()
            .expect_silent();
        mock.only_request();
    }

    // The first message is refused, so it must not hold back the second.
    host.redis().kill();
    let jobs = "for job in a b c; do tasklock --name $job --store-timeout 0.1 true; done";
    let outage = configured(&host, jobs).run();
    assert_eq!(outage.stderr.matches("hook").count(), 1, "{outage}");
    assert!(mock.only_request().body.contains(r#"\"b\" on "#));

    configured(&host, "tasklock --name job --url-file missing true").run();
    mock.only_request();
}

#[test]
fn three_hosts_report_a_failure_a_final_failure_and_a_recovery() {
    let host = Host::new(Redis);
    let entry = crontab_commands(&blocks("README.md", "Cron")[1]).remove(0);
    let hook = r#"echo "$TASKLOCK_EVENT/$TASKLOCK_RETRY $TASKLOCK_MESSAGE" >>sent"#;

    // The job starts its work once all hosts are there.
    let night = |job: &str| {
        stub(
            &host,
            "backup.sh",
            &format!("until [ -e go ]; do sleep 0.02; done\n{job}"),
        );
        let _ = fs::remove_file(host.work.file("go"));
        let runs = ["web1", "web2", "web3"].map(|hostname| {
            let run = cron(&host, &entry).directory(host.work.path());
            let run = run.env("TASKLOCK_HOLDER", format!("root@{hostname}"));
            let run = run.env("TASKLOCK_NOTIFY_ALL", hook).start();
            wait_until!({
                let status = run_bash(&host, "tasklock status backup").stdout;
                let mut lines = status.lines();
                lines.any(|line| line.contains(&format!("root@{hostname} pid")))
            });
            run
        });
        host.work.write("go", "");
        for run in runs {
            run.wait();
        }
    };
    night("mkdir first || until [ -s sent ]; do sleep 0.02; done; exit 3");
    night("exit 0");

    // Here, all hosts have the same name, and jobs take less time than in the manual.
    let without_durations = |text: &str| {
        let mut text = text.to_owned();
        for verb in ["exit 3 after ", "succeeded after "] {
            let mut parts = Vec::from_iter(text.split(verb));
            for part in &mut parts[1..] {
                *part = part.trim_start_matches(|c: char| c.is_alphanumeric() || c == '.');
            }
            text = parts.join(verb);
        }
        text
    };
    let prefix = format!("{} (root@", tasklock::sys::host::name());
    let sent = host.work.read("sent").replace(&prefix, "").replace(')', "");

    let shown = block("docs/monitoring.md", "Does anyone have to get up?");
    let expected = ["failed/yes", "failed/no", "recovered/"]
        .iter()
        .zip(shown.lines());
    let expected = Vec::from_iter(expected.map(|(event, line)| format!("{event} {line}\n")));
    assert_eq!(
        without_durations(&sent),
        without_durations(&expected.concat())
    );
}

#[test]
fn the_statistics_have_the_columns_that_are_shown() {
    let host = Host::new(Redis);
    run_bash(&host, "tasklock --name import true");

    let shown = block("docs/monitoring.md", "Statistics");
    let mut lines = shown.lines();
    let command = lines.next().unwrap().strip_prefix("$ ").unwrap();
    let mut terminal = bash(&host, command).on_terminal();
    terminal.wait();

    let screen = terminal.screen();
    let header = screen.lines().next().unwrap().split_whitespace();
    assert!(
        header.eq(lines.next().unwrap().split_whitespace()),
        "{screen}"
    );
}
