//! `--report`: the outcome as one line of JSON.

use std::fs;

use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use serde_json::{Value, json};

use crate::support::redis::Server;
use crate::support::rights::{IS_LINUX, needs};
use crate::support::site::Site;
use crate::support::{Cmd, Job, NO_SERVER, process, wait_until};

const FIELDS: [&str; 13] = [
    "cause",
    "child_exit",
    "child_signal",
    "fence",
    "held_ms",
    "holder",
    "name",
    "outcome",
    "slot",
    "started_at",
    "store",
    "success",
    "waited_ms",
];

impl Site {
    fn reporting(&self, run: Cmd) -> Cmd {
        run.arg("--report").arg(self.work.file("report"))
    }

    #[track_caller]
    fn report(&self) -> Value {
        parse(&self.work.read("report"))
    }
}

/// One line, with all fields.
#[track_caller]
fn parse(text: &str) -> Value {
    assert!(
        text.ends_with('\n') && text.lines().count() == 1,
        "{text:?}"
    );
    let report: Value = serde_json::from_str(text).unwrap();
    let fields: Vec<_> = report.as_object().unwrap().keys().collect();
    assert_eq!(fields, FIELDS);
    let started_at = report["started_at"].as_str().unwrap();
    assert!(
        started_at.starts_with("20") && started_at.ends_with('Z'),
        "{report}"
    );
    report
}

#[test]
fn a_report_says_how_the_command_ended() {
    let site = Site::new();
    let run = site
        .reporting(site.job())
        .sh("echo $TASKLOCK_FENCE; exit 79")
        .run();
    run.expect_code(79).expect_silent();
    let report = site.report();
    for (field, value) in [
        ("name", json!("job")),
        ("outcome", json!("ran")),
        ("child_exit", json!(79)),
        ("child_signal", Value::Null),
        ("fence", json!(run.stdout.trim().parse::<u64>().unwrap())),
        ("slot", Value::Null),
        ("store", json!(site.url())),
    ] {
        assert_eq!(report[field], value, "{field}");
    }
    site.reporting(site.job())
        .sh("kill -9 $$")
        .run()
        .expect_signal(Signal::SIGKILL);
    assert_eq!(site.report()["child_signal"], 9);
}

#[test]
fn a_report_says_why_nothing_was_run_or_the_command_was_stopped() {
    let site = Site::new();
    let run = |run: Cmd, code: i32, outcome: &str| {
        site.reporting(run)
            .args(["sleep", "1000"])
            .run()
            .expect_code(code);
        let report = site.report();
        assert_eq!(report["outcome"], outcome);
        report
    };
    let timeout = run(site.job().args(["--max-runtime", "0.2"]), 124, "timeout");
    assert_eq!(timeout["child_signal"], 15);
    assert!(timeout["held_ms"].as_u64().unwrap() >= 200);
    let away = Cmd::lock("job", NO_SERVER).args(["--store-timeout", "200ms"]);
    assert_eq!(
        run(away.clone(), 69, "unavailable")["store"],
        "redis://127.0.0.1:1"
    );
    let skipped = run(
        away.args(["--on-unavailable", "skip", "-E", "9"]),
        9,
        "skipped",
    );
    assert_eq!(skipped["cause"], "unavailable");
    site.reporting(site.job())
        .arg("/no/such")
        .run()
        .expect_code(127);
    assert_eq!(site.report()["outcome"], "failed");

    let _job = Job::start(site.job().args(["--holder", "pod-7"]));
    let skipped = run(site.job(), 75, "skipped");
    assert_eq!(
        (&skipped["cause"], &skipped["fence"]),
        (&json!("held"), &Value::Null)
    );
    assert_eq!(skipped["holder"]["who"], "pod-7");
}

#[test]
fn a_report_says_which_run_has_done_the_work() {
    let (site, server) = (Site::new(), Server::start());
    for url in [site.url(), server.url()] {
        for (name, option) in [("since", "--once-since=00:00"), ("key", "--once-key=a")] {
            let run = || Cmd::lock(name, &url);
            run()
                .args([option, "--holder", "root@web3", "true"])
                .run()
                .expect_code(0);
            // For another job, the key does not count.
            if name == "key" {
                run()
                    .args(["--holder", "root@web4", "true"])
                    .run()
                    .expect_code(0);
            }
            let skipped = site.reporting(run()).args([option, "true"]).run();
            skipped
                .expect_code(75)
                .expect_in_stderr("is done: root@web3 did it at ");
            let report: Value = serde_json::from_str(&site.work.read("report")).unwrap();
            assert_eq!(report["done_by"]["holder"]["who"], "root@web3", "{report}");
            assert!(report["done_by"]["started_at"].is_string(), "{report}");
        }
    }
}

#[test]
fn a_report_says_that_a_signal_ended_the_wait() {
    needs!(LinuxHost);
    let site = Site::new();
    let server = Server::start();
    server.freeze();
    let running = site
        .reporting(Cmd::lock("job", &server.url()))
        .arg("true")
        .start();
    // From then on a signal is an event.
    wait_until!(process::catches(running.pid(), Signal::SIGTERM));
    running.signal(Signal::SIGTERM);
    running.wait().expect_signal(Signal::SIGTERM);
    assert_eq!(site.report()["outcome"], "interrupted");
}

#[test]
fn a_path_that_cannot_be_written_is_an_error_before_the_command_starts() {
    let site = Site::new();
    let directory = site.work.path().to_str().unwrap();
    for (path, fragment) in [
        (
            "/no/such/report",
            "--report: cannot write /no/such/report: no such file or directory",
        ),
        (directory, "is a directory"),
        (
            "/dev/fd/77",
            "--report: cannot write /dev/fd/77: bad file descriptor",
        ),
    ] {
        site.refuses(site.job().args(["--report", path]), 78, fragment);
    }
}

/// Otherwise a script would read the outcome of the run before.
#[test]
fn a_report_says_that_nothing_was_run_because_of_a_mistake() {
    let site = Site::new();
    for (mistake, code) in [
        (&["--ttl", "x"][..], 64),
        (&["--on-unavailable", "run", "--slots", "2"], 64),
        (&["--config", "/nonexistent"], 78),
    ] {
        site.reporting(site.job()).arg("true").run().expect_code(0);
        let run = site.reporting(site.job().args(mistake.to_vec()));
        run.arg("true").run().expect_code(code);
        let report = site.report();
        assert_eq!(
            (&report["name"], &report["outcome"]),
            (&json!("job"), &json!("failed"))
        );
    }
    site.reporting(site.job())
        .args(["--unknown", "true"])
        .run()
        .expect_code(64);
    assert_eq!(site.report()["outcome"], "failed");
    site.reporting(site.job())
        .args(["--name", "redis://u:secret@h", "true"])
        .run()
        .expect_code(64);
    assert_eq!(site.report()["name"], "redis://…");
}

#[test]
fn a_report_from_a_configuration_file_is_replaced_after_any_mistake() {
    let site = Site::new();
    let section = b"[lock.job]\nreport = \"report\"\n";
    for (options, other_settings, code) in [
        (&["--ttl", "x"][..], &b""[..], 64),
        (&["--outpt-on-failure"], b"", 64),
        (&["--replace", "running"], b"", 64),
        (&["--require-redis"], b"", 78),
        (&[], b"ttl = \"x\"", 78),
        (&[], b"unknown-key = 1", 78),
        (&[], b"holder = no quotes", 78),
        (&[], b"# Latin-1: caf\xe9", 78),
    ] {
        site.work.write("report", "yesterday's success\n");
        let config = site
            .work
            .write("config.toml", [section, other_settings].concat());
        let run = Cmd::tasklock().args(options).arg("--config").arg(config);
        let run = run.args(["--name", "job"]).url(&site.url()).arg("true");
        run.run().expect_code(code);

        let report = site.work.read("report");
        assert!(
            report.contains("\"failed\""),
            "{options:?} {}",
            other_settings.escape_ascii()
        );
        assert_eq!(site.report()["name"], "job");
    }
}

#[test]
fn the_last_report_stays_until_there_is_a_new_one() {
    let site = Site::new();
    let run = || {
        site.job()
            .directory(site.work.path())
            .args(["--report", "report"])
    };
    run().sh("exit 3").run().expect_code(3);
    let script = format!("cd /; cat {}", site.work.file("report").display());
    let second = run().sh(&script).run();
    assert_eq!(parse(&second.stdout)["child_exit"], 3);
    assert_eq!(site.report()["child_exit"], 0);
}

#[test]
fn a_report_may_go_to_a_pipe_or_follow_the_command_s_own_output() {
    let site = Site::new();
    let fifo = site.work.file("fifo");
    mkfifo(&fifo, Mode::S_IRWXU).unwrap();
    let reader = Cmd::new("cat").arg(&fifo).start();
    site.job()
        .arg("--report")
        .arg(&fifo)
        .sh("exit 6")
        .run()
        .expect_code(6)
        .expect_silent();
    assert_eq!(parse(&reader.wait().stdout)["child_exit"], 6);
    let mut paths = vec!["/dev/stderr", "/dev/fd/2"];
    if IS_LINUX {
        paths.push("/proc/self/fd/2");
    }
    for path in paths {
        let run = site
            .job()
            .args(["--report", path])
            .sh("echo before >&2")
            .run();
        let (first, report) = run.stderr.split_once('\n').unwrap();
        assert_eq!(first, "before");
        parse(report);
    }
    // Not opened for appending.
    let output = site.work.file("output");
    let script = "(echo a; \"$@\"; echo c) >output";
    let run = site
        .job()
        .args(["--report", "/dev/stdout", "echo", "b"])
        .directory(site.work.path());
    run.under(["sh", "-c", script, "sh"]).run().expect_code(0);
    let output = fs::read_to_string(output).unwrap();
    let report = output
        .strip_prefix("a\nb\n")
        .and_then(|rest| rest.strip_suffix("c\n"));
    parse(report.unwrap_or_else(|| panic!("{output}")));
}
