//! `status`, `list`, `history` and `unlock`, in Redis and on lock files.

mod chart;
mod patterns;
mod probes;

use std::fs::File;
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;
use tasklock::model::{Detail, RunOutcome};

use crate::support::process::{freeze, thaw};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::store::{TIMEOUT, open};
use crate::support::{Cmd, Finished, Job, Scratch, TASKLOCK, wait_until};

/// A store, and a directory to work in.
struct Site {
    url: String,
    work: Scratch,
    server: Option<Server>,
}

impl Site {
    fn redis() -> Site {
        let server = Server::start();
        Site {
            url: server.url(),
            work: Scratch::new(),
            server: Some(server),
        }
    }

    fn local() -> Site {
        let work = Scratch::new();
        std::fs::create_dir(work.file("locks")).unwrap();
        Site {
            url: format!("local:{}", work.file("locks").display()),
            work,
            server: None,
        }
    }

    fn each(test: impl Fn(&Site)) {
        test(&Site::redis());
        test(&Site::local());
    }

    fn run(&self, name: &str, options: &str) -> Cmd {
        Cmd::lock(name, &self.url).args(options.split_whitespace())
    }

    /// A run that ends at once.
    fn ran(&self, name: &str, code: i32) {
        self.run(name, "")
            .sh(&format!("exit {code}"))
            .run()
            .expect_code(code);
    }

    #[track_caller]
    fn hold(&self, name: &str, options: &str) -> Job {
        Job::start(self.run(name, options))
    }

    fn subcommand(&self, words: &str) -> Cmd {
        Cmd::tasklock()
            .args(words.split_whitespace())
            .env("TASKLOCK_URL", &self.url)
    }

    fn ask(&self, words: &str) -> Finished {
        self.subcommand(words).run()
    }

    #[track_caller]
    fn json(&self, words: &str) -> Value {
        let finished = self.ask(words);
        serde_json::from_str(&finished.stdout).unwrap_or_else(|error| panic!("{error}: {finished}"))
    }
}

#[test]
fn status_shows_the_holder_the_queue_and_the_last_run() {
    Site::each(|site| {
        site.ask("status job other")
            .expect_code(0)
            .expect_exact_stdout(
                "job: free\n  no run is recorded\nother: free\n  no run is recorded\n",
            );
        site.run("typo", "")
            .arg("/no/command")
            .run()
            .expect_code(127);
        let typo = site.ask("status typo");
        assert!(
            typo.stdout.contains("  last run: not started, tried "),
            "{typo}"
        );
        let chart = site.ask("history --format chart");
        assert!(chart.stdout.contains("  typo: not started on "), "{chart}");
        site.ran("job", 3);
        let job = site.hold("job", "--reason nightly");
        site.run("job", "-q").arg("true").run().expect_code(75);
        let _waiters = ["pod-7", "pod-8"].map(|holder| {
            let waiter = site
                .run("job", "--wait forever --holder")
                .args([holder, "true"]);
            let mut waiter = waiter.start();
            waiter.wait_for_stderr("waiting for");
            waiter
        });

        let status = site.ask("status other job");
        status.expect_code(75).expect_silent();
        let lines: Vec<_> = status.stdout.lines().collect();
        assert_eq!(lines[0], "other: free");
        assert!(
            lines[2].starts_with("job: held by ") && lines[2].ends_with("reason: nightly"),
            "{status}"
        );
        assert!(
            lines[2].contains(&format!(" pid {} (/bin/sh) since ", job.running.pid())),
            "{status}"
        );
        if site.url.starts_with("redis") {
            for (line, holder) in lines[3..].iter().zip(["pod-7", "pod-8"]) {
                assert!(
                    line.starts_with("  waiting for ") && line.contains(holder),
                    "{status}"
                );
            }
        }
        for part in [
            "  last run: exit 3 after ",
            "  no success is recorded",
            "  skipped (held by ",
        ] {
            assert!(
                lines.iter().any(|line| line.starts_with(part)),
                "{part}: {status}"
            );
        }
    });
}

#[test]
fn times_are_in_the_time_zone_of_the_user() {
    let site = Site::local();
    let _job = site.hold("job", "");
    let status = site.json("status --json job");
    let since = status["holders"][0]["started_at"].as_str().unwrap();
    // The same zones in several forms.
    for (zone, same) in [
        ("Asia/Tokyo", "Asia/Tokyo"),
        (":Asia/Tokyo", "Asia/Tokyo"),
        ("/usr/share/zoneinfo/Asia/Tokyo", "Asia/Tokyo"),
        ("posix/Asia/Tokyo", "Asia/Tokyo"),
        ("JST-9", "Asia/Tokyo"),
        ("CET-1CEST", "CET-1CEST,M3.2.0,M11.1.0"),
    ] {
        // If midnight has just passed in that zone, the date is shown, too.
        let date = Cmd::new("date").env("TZ", same).args(["-d", since]);
        let hours = date.arg("+since %H:%nsince %F %H:").run().stdout;
        let shown = site.subcommand("status job").env("TZ", zone).run();
        assert!(
            hours.lines().any(|hour| shown.stdout.contains(hour)),
            "{zone}: {hours} {shown}"
        );
    }
}

#[test]
fn a_job_without_tasklock_holds_the_lock_without_details() {
    let redis = Site::redis();
    redis
        .server
        .as_ref()
        .unwrap()
        .command(&["SET", "task_lock:job", "1", "NX", "EX", "60"]);
    let local = Site::local();
    let file = File::create(local.work.file("locks/job.lock")).unwrap();
    file.lock().unwrap();
    for site in [redis, local] {
        let status = site.ask("status job");
        status.expect_code(75);
        assert!(
            status
                .stdout
                .starts_with("job: held by a program other than tasklock"),
            "{status}"
        );
        let unlock = site.ask("unlock job");
        unlock
            .expect_code(75)
            .expect_in_stderr("cannot be asked to stop")
            .expect_in_stderr("--force");
        site.ask("unlock --force job").expect_code(0);
        site.ask("status job").expect_code(0);
    }
}

#[test]
fn a_probe_warns_if_the_last_success_is_too_old() {
    Site::each(|site| {
        let never = site.ask("status --max-age 26h job");
        never
            .expect_code(1)
            .expect_exact_stdout("WARNING: job: no success is recorded\n");
        site.ran("job", 0);
        site.ran("job", 3);
        let _job = site.hold("job", "");
        let recent = site.ask("status --max-age 26h job");
        recent.expect_code(0).expect_silent();
        assert!(
            recent.stdout.starts_with("OK: job: last success: "),
            "{recent}"
        );
        assert!(recent.stdout.contains(", last run: exit 3"), "{recent}");
        assert!(
            site.ask("status --max-age 1ms job")
                .stdout
                .starts_with("WARNING: job: last success: ")
        );
    });
}

#[test]
fn a_daemon_needs_one_run_and_another_that_waits() {
    let site = Site::redis();
    let check = |code, texts: &[&str]| {
        let probe = site.ask("status --min-hosts 2 app");
        probe.expect_code(code).expect_silent();
        assert!(
            texts.iter().all(|text| probe.stdout.contains(text)),
            "{probe}"
        );
        let quiet = site.ask("status -q --min-hosts 2 app").stdout;
        assert_eq!(quiet.is_empty(), code == 0, "{quiet}");
    };
    check(
        1,
        &["WARNING: app: free, only 0 of 2 hosts are holding or waiting for the lock\n"],
    );
    let active = site.hold("app", "--holder app@web1");
    check(
        1,
        &[
            "WARNING: app: held by app@web1 ",
            ", only 1 of 2 hosts are holding or waiting for the lock\n",
        ],
    );
    let standby = site
        .run("app", "--holder app@web2 --wait forever")
        .sh("sleep 1000");
    let mut standby = standby.start();
    standby.wait_for_stderr("waiting for");
    check(0, &["OK: app: held by app@web1 "]);
    // Someone tries it on the same hosts.
    for host in ["app@web1", "app@web2"] {
        site.run("app", &format!("--holder {host}"))
            .arg("true")
            .run()
            .expect_code(75);
    }
    check(0, &["OK: app: held by app@web1 "]);
    // Nobody does the work.
    site.ask("pause app 1h").expect_code(0);
    active.succeed();
    check(1, &["WARNING: app: paused by ", ", missing: app@web1 ("]);
}

#[test]
fn a_probe_says_on_standard_output_that_redis_is_down() {
    let server = Server::start();
    server.kill();
    let probe = Cmd::tasklock()
        .args(["status", "--max-age", "26h", "job"])
        .url(&server.url());
    let probe = probe.args(["--store-timeout", "1s"]).run();
    probe.expect_code(69).expect_in_stderr("connection refused");
    assert!(
        probe
            .stdout
            .starts_with("UNKNOWN: job: cannot reach redis://"),
        "{probe}"
    );
}

#[test]
fn the_history_shows_the_last_line_of_a_failed_run() {
    Site::each(|site| {
        let line = "\u{1b}[1;31mcannot \u{1b}(B\u{1b}[mreach redis://me:secret@web9\u{1b}[0m\r\n\u{1b}[31m╵\u{1b}[0m";
        for (text, code) in [("quiet", 3), (line, 4), ("7 files", 0)] {
            let options = if text == "quiet" {
                ""
            } else {
                "--record-last-line"
            };
            let script = format!("printf '10%%\\r%s\\r\\n\\n' \"$TEXT\" >&2; exit {code}");
            site.run("job", options)
                .env("TEXT", text)
                .sh(&script)
                .run()
                .expect_code(code);
        }
        let shown = "cannot reach redis://me:…@web9";
        for words in ["history job", "history job job", "history --format chart"] {
            let history = site.subcommand(words).env("COLUMNS", "200").run();
            assert_eq!(history.stdout.matches(shown).count(), 1, "{history}");
            assert!(!history.stdout.contains("files"), "{history}");
        }
        let runs = site.json("history --json job")["runs"].take();
        let lines = [0, 1, 2].map(|run| runs[run]["last_line"].as_str());
        assert_eq!(lines, [None, Some(shown), None]);

        let script = format!("echo {} >&2; exit 3", "é".repeat(300));
        site.run("job", "--record-last-line")
            .sh(&script)
            .run()
            .expect_code(3);
        let last = site.json("status --json job")["last_run"]["last_line"].take();
        assert_eq!(last, "é".repeat(200));

        let script = "{ echo start; yes . | head -c 3000000; } >&2; exit 3";
        site.run("job", "--record-last-line")
            .sh(script)
            .run()
            .expect_code(3);
        let last = site.json("status --json job")["last_run"]["last_line"].take();
        assert_eq!(last, Value::Null, "it is missing");
    });
}

#[test]
fn an_exit_code_can_count_as_a_success() {
    Site::each(|site| {
        let run = |options: &str, code: i32| {
            let options = format!("-q --print-failure {options}");
            site.run("job", &options)
                .sh("exit 24")
                .run()
                .expect_code(code)
                .stderr
                .clone()
        };
        assert_eq!(run("--success-codes 1,24", 0), "");
        for once in [
            "--once-since 00:00",
            "--once-per 1h --name hourly",
            "--once-key a",
        ] {
            let once = format!("--success-codes 24 --success-codes 1 {once}");
            let is_first = !once.contains("since");
            assert_eq!(run(&once, if is_first { 0 } else { 75 }), "");
            assert_eq!(run(&once, 75), "");
        }
        let failed = "tasklock: \"job\" failed: exit 24 after ";
        assert!(run("--success-codes 3", 24).starts_with(failed));

        site.ask("status --max-age 1h job").expect_code(0);
        let history = site.ask("history job").stdout;
        assert_eq!(history.matches("  ok (exit 24)  ").count(), 2, "{history}");
        let run = site.json("history --json job")["runs"][0].take();
        assert_eq!(
            (&run["success"], &run["child_exit"]),
            (&true.into(), &24.into())
        );
        // Earlier versions read only this.
        let runs = open(&site.url)
            .admin()
            .status(&"job".parse().unwrap(), Detail::Full, TIMEOUT)
            .unwrap()
            .runs;
        assert_eq!(runs[0].outcome, RunOutcome::Exit(0));
    });
}

#[test]
fn a_run_that_was_told_to_stop_is_never_a_success() {
    let site = &Site::local();
    for (number, (stop, trap, code, outcome)) in [
        ("kill -TERM $PID", 143, 143, "exit 143"),
        ("kill -INT $PID", 130, 130, "exit 130"),
        ("kill -QUIT $PID", 131, 131, "exit 131"),
        ("kill -HUP $PID", 129, 129, "exit 129"),
        ("kill -TERM $PID", 24, 24, "exit 24"),
        ("kill -TERM $PID", 0, 0, "stopped by TERM"),
        ("kill -INT $PID", 0, 0, "stopped by INT"),
        ("tasklock unlock $NAME", 0, 79, "stopped by "),
        (
            "tasklock --name $NAME --wait 1m --replace running false",
            0,
            79,
            "stopped by ",
        ),
        ("sleep 0", 0, 124, "timed out"),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("job-{number}");
        let limit = if code == 124 { "--max-runtime 0.5" } else { "" };
        let options = format!("--success-codes 24,129,130,131,143 --once-since 00:00 {limit}");
        let script =
            format!("trap 'exit {trap}' HUP INT QUIT TERM; echo up; while :; do sleep 0.01; done");
        let run = site.run(&name, &options).sh(&script).start();
        wait_until!(run.stdout() == "up\n");
        let stop = Cmd::new("sh").args(["-c", &stop.replace("tasklock", TASKLOCK)]);
        let stop = stop.env("PID", run.pid().to_string()).env("NAME", &name);
        stop.env("TASKLOCK_URL", &site.url).run();
        run.wait().expect_code(code);

        let history = site.ask(&format!("history {name}"));
        assert!(
            history.stdout.contains(&format!("  {outcome}")),
            "{history}"
        );
        let next = site.run(&name, "--once-since 00:00").sh("echo ran").run();
        next.expect_code(0).expect_exact_stdout("ran\n");
    }
}

#[test]
fn a_quiet_status_prints_only_what_is_wrong() {
    Site::each(|site| {
        let status = |words: &str, code: i32| {
            // The setting of a site is for its runs.
            let status = site.subcommand(words).env("TASKLOCK_QUIET", "1").run();
            status.expect_code(code).expect_silent();
            status.stdout
        };
        site.ran("good", 0);
        site.ran("bad", 3);
        assert!(status("status good", 0).starts_with("good: free"));
        assert_eq!(status("status -q good", 0), "");
        assert_eq!(status("status -q --max-age 12h good", 0), "");
        assert!(status("status -q good bad", 0).starts_with("bad: free\n  last run: exit 3 "));
        let late = status("status --quiet --max-age 12h good bad", 1);
        assert_eq!(
            late,
            "WARNING: bad: no success is recorded, last run: exit 3\n"
        );
        let _job = site.hold("good", "");
        assert_eq!(status("status -q good", 75), "");
    });
}

#[test]
fn list_shows_held_locks_first_and_only_those_that_match() {
    Site::each(|site| {
        for name in ["db-2", "db-1", "web"] {
            site.ran(name, 0);
        }
        let _job = site.hold("db-3", "--holder pod-7");
        let names = |words: &str| {
            let list = site.ask(words);
            list.expect_code(0).expect_silent();
            let lines = list
                .stdout
                .lines()
                .skip(1)
                .filter_map(|line| line.split(' ').next());
            lines.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(names("list"), "db-3 db-1 db-2 web");
        assert_eq!(names("list db-?"), "db-3 db-1 db-2");
        assert_eq!(names("list *b"), "web");
        site.ask("list nosuch*")
            .expect_code(0)
            .expect_exact_stdout("no lock found\n");

        assert_eq!(names("list --held"), "db-3");
        assert_eq!(names("list --held web"), "");

        let narrow = site.subcommand("list").env("COLUMNS", "40").run();
        assert!(
            narrow.stdout.lines().all(|line| line.chars().count() <= 40),
            "{narrow}"
        );
        assert!(narrow.stdout.contains("pod-"), "{narrow}");

        let lines = site.ask("list --json *3").stdout;
        let listed: Value = serde_json::from_str(&lines).unwrap();
        let status = site.json("status --json db-3");
        assert_eq!(
            listed["holders"][0]["holder"],
            status["holders"][0]["holder"]
        );
        assert_eq!(
            (&status["free"], &status["waiting"]),
            (&false.into(), &listed["waiting"])
        );
    });
}

#[test]
fn a_list_of_one_lock_asks_for_no_other() {
    let site = Site::redis();
    site.ran("job", 0);
    assert!(site.ask("list job").stdout.contains("job   free"));
    site.ask("list other")
        .expect_code(0)
        .expect_exact_stdout("no lock found\n");
    let asked = site
        .server
        .as_ref()
        .unwrap()
        .text(&["INFO", "commandstats"])
        .unwrap();
    assert!(!asked.contains("cmdstat_scan"), "{asked}");
}

#[test]
fn a_narrow_list_shows_the_start_of_everything_important() {
    Site::each(|site| {
        site.ran("a-lock-with-a-name-that-is-much-too-long", 3);
        site.ran("import", 0);
        let options = [
            "--reason",
            "pipeline 4711",
            "--holder",
            "gitlab-runner@ci-7",
        ];
        let _running = Job::start(site.run("import", "").args(options));
        site.run("import", "-q").arg("true").run().expect_code(75);
        let list = site.subcommand("list").env("COLUMNS", "80").run();
        assert!(
            list.stdout.lines().all(|line| line.chars().count() <= 80),
            "{list}"
        );
        for text in [
            "a-lock-with-a",
            "gitlab-runner",
            "  sh, pipeline",
            "exit 3 ",
        ] {
            assert!(list.stdout.contains(text), "{text}: {list}");
        }
        let history = site.subcommand("history").env("COLUMNS", "60").run();
        let times = history
            .stdout
            .lines()
            .filter(|line| line.as_bytes()[16..].starts_with(b":"));
        assert_eq!(times.count(), 3, "{history}");
    });
}

#[test]
fn metrics_are_grouped_as_prometheus_requires() {
    Site::each(|site| {
        site.ran("quo\"te\\", 3);
        site.ran("a", 0);
        let _job = site.hold("a", "");
        let metrics = site.ask("list --format prometheus");
        metrics.expect_code(0).expect_silent();
        let mut family = "";
        for line in metrics.stdout.lines() {
            if let Some(rest) = line.strip_prefix("# HELP ") {
                family = rest.split(' ').next().unwrap();
                assert_eq!(
                    metrics.stdout.matches(&format!("HELP {family} ")).count(),
                    1
                );
            } else if !line.starts_with('#') {
                assert!(line.starts_with(&format!("{family}{{name=\"")), "{line}");
                assert!(
                    line.rsplit(' ').next().unwrap().parse::<f64>().is_ok(),
                    "{line}"
                );
            }
        }
        for sample in [
            "tasklock_held{name=\"a\"} 1",
            "tasklock_held{name=\"quo\\\"te\\\\\"} 0",
            "tasklock_last_run_success{name=\"a\"} 1",
            "tasklock_last_run_exit_code{name=\"quo\\\"te\\\\\"} 3",
        ] {
            assert!(
                metrics.stdout.contains(&format!("{sample}\n")),
                "{sample}: {metrics}"
            );
        }
    });
}

#[test]
fn history_shows_skipped_runs_at_the_run_that_was_in_their_way() {
    Site::each(|site| {
        site.ask("history job")
            .expect_code(0)
            .expect_exact_stdout("job: free; no run has finished yet\n");
        let job = site.hold("job", "");
        let first = site.ask("history job");
        assert!(first.stdout.starts_with("job: held by "), "{first}");
        assert!(
            first.stdout.ends_with("; no run has finished yet\n"),
            "{first}"
        );
        site.run("job", "-q").arg("true").run().expect_code(75);
        site.run("job", "-q --holder pod-7 --wait 10ms")
            .arg("true")
            .run()
            .expect_code(75);
        // The last run does not wait until its message has arrived.
        wait_until!(site.json("status --json job")["skips"] == 2);
        job.succeed();
        site.ran("job", 3);

        let history = site.json("history --json job");
        let runs = history["runs"].as_array().unwrap();
        let seen: Vec<_> = runs
            .iter()
            .map(|run| (&run["child_exit"], &run["skips"]))
            .collect();
        assert_eq!(seen, [(&0.into(), &0.into()), (&3.into(), &2.into())]);
        assert_eq!(
            (&runs[0]["blocked"]["count"], &runs[1]["blocked"]),
            (&2.into(), &Value::Null)
        );
        assert_eq!(runs[0]["blocked"]["last_who"], "pod-7");
        let lines = site.ask("history job").stdout;
        let lines: Vec<_> = lines.lines().collect();
        assert!(
            lines[1].contains("  2, last pod-7  ") && !lines[2].contains("pod-7"),
            "{lines:?}"
        );

        assert!(
            lines[1].contains("  ok ") && lines[2].contains("  exit 3  "),
            "{lines:?}"
        );
        // From builds before the first release.
        let none = site.ask("history --limit 0 job").stdout;
        assert!(
            none.starts_with("job: free\n") && !none.contains("  ok "),
            "{none}"
        );
        assert!(
            site.ask("history --limit 1 job")
                .stdout
                .contains("job: free\n")
        );
    });
}

#[test]
fn unlock_asks_the_holder_and_waits_until_it_has_released_the_lock() {
    Site::each(|site| {
        let job = site.hold("job", "--ttl 6s");
        let unlock = site.ask("unlock job");
        unlock.expect_code(0).expect_exact_stdout("job: free\n");
        unlock
            .expect_in_stderr("asked ")
            .expect_in_stderr("waiting until \"job\" is released");
        job.wait()
            .expect_code(79)
            .expect_in_stderr("asked this run to stop");
        site.ask("unlock job").expect_code(0).expect_silent();
        let me = site.json("history --json job")["runs"][0]["stopped_by"].clone();
        let stopped = format!("last run: stopped by {} after ", me.as_str().unwrap());
        assert!(
            site.ask("status job").stdout.contains(&stopped),
            "{stopped}"
        );

        // Does not free the lock by force.
        let job = site.hold("other", "--ttl 6s");
        let mut next = site
            .run("other", "--wait 10s")
            .args(["sleep", "60"])
            .start();
        next.wait_for_stderr("waiting for");
        // It looks at the lock again when the next run has it.
        freeze(job.running.pid());
        let mut unlock = site.subcommand("unlock -y other").start();
        unlock.wait_for_stderr("waiting until");
        // Not while it reads the state, which the others need.
        let state = site.work.file("locks/other.tasklock");
        let is_read = || File::open(&state).is_ok_and(|file| file.try_lock().is_err());
        freeze(unlock.pid());
        while is_read() {
            thaw(unlock.pid());
            freeze(unlock.pid());
        }
        thaw(job.running.pid());
        next.wait_for_stderr("got \"other\"");
        thaw(unlock.pid());
        let unlock = unlock.wait();
        unlock.expect_code(0);
        assert!(
            unlock
                .stdout
                .starts_with("other: released, and now held by "),
            "{unlock}"
        );
        job.wait()
            .expect_code(79)
            .expect_in_stderr("asked this run to stop");
    });
}

#[test]
fn the_request_to_unlock_outlives_the_wait() {
    let site = Site::redis();
    let mut job = site.hold("job", "");
    freeze(job.running.pid()); // so that it does not react
    let over = site.ask("unlock --wait 0 job");
    over.expect_code(75)
        .expect_in_stderr("is still held by ")
        .expect_in_stderr("the request to stop \"job\" remains");
    let mut unlock = site.subcommand("unlock job").start();
    unlock.wait_for_stderr("waiting until");
    unlock.signal(Signal::SIGINT);
    let interrupted = unlock.wait();
    interrupted
        .expect_signal(Signal::SIGINT)
        .expect_in_stderr("the request to stop \"job\" remains");
    assert!(site.ask("status job").stdout.contains("asked to stop by "));
    assert!(job.running.is_running());
}

#[test]
fn force_frees_the_lock_and_asks_first_at_a_terminal() {
    Site::each(|site| {
        let job = site.hold("job", "--ttl 1h");
        for keys in ["\n", "n\n", "\x04"] {
            let mut terminal = site.subcommand("unlock --force job").on_terminal();
            assert!(terminal.wait_for("[y/N] ").contains("job: held by "));
            terminal.type_keys(keys);
            terminal.wait_for("nothing was changed");
            assert_eq!(terminal.wait().code(), Some(75));
        }
        let fence = site.json("status --json job")["holders"][0]["fence"]
            .as_u64()
            .unwrap();
        let mut terminal = site.subcommand("unlock --force job").on_terminal();
        terminal.wait_for("[y/N] ");
        terminal.type_line("y");
        terminal.wait_for("job: free");
        assert_eq!(terminal.wait().code(), Some(0));
        let next = site.run("job", "").sh("echo $TASKLOCK_FENCE").run();
        assert!(next.stdout.trim().parse::<u64>().unwrap() > fence, "{next}");
        drop(job);

        let _job = site.hold("other", "");
        let mut terminal = site.subcommand("unlock --force --yes other").on_terminal();
        terminal.wait_for("other: free");
        assert!(!terminal.screen().contains("[y/N]"));
    });
}

#[test]
fn a_run_that_takes_the_lock_while_unlock_asks_is_spared() {
    Site::each(|site| {
        let job = site.hold("job", "");
        let mut terminal = site.subcommand("unlock --force job").on_terminal();
        terminal.wait_for("[y/N] ");
        job.succeed();
        let next = site.hold("job", "");
        terminal.type_line("y");
        terminal.wait_for("job: released, and now held by ");
        assert_eq!(terminal.wait().code(), Some(0));
        next.succeed();
    });
}

#[test]
fn text_of_others_cannot_control_the_terminal() {
    Site::each(|site| {
        let evil = "\u{1b}]0;x\u{7}\u{9b}2J";
        let options = format!("--reason {evil} --holder {evil}");
        site.run("job", &options).arg("true").run().expect_code(0);
        let _job = site.hold("job", &options);
        for words in [
            "status job",
            "list",
            "history job",
            "unlock --wait 0 job",
            "--name job --report /dev/stdout true",
        ] {
            let run = site.ask(words);
            let is_safe = |c: char| !c.is_control() || c == '\n';
            assert!(
                run.stdout.chars().chain(run.stderr.chars()).all(is_safe),
                "{words}: {run}"
            );
        }
        // It would turn the direction of the text around.
        let name = "a\u{202e}b";
        site.run(name, "").arg("true").run().expect_code(0);
        let forget = site.ask(&format!("forget {name}"));
        assert!(
            forget.expect_code(0).stdout.ends_with(": forgotten\n"),
            "{forget}"
        );
        assert!(!forget.stdout.contains('\u{202e}'), "{forget}");
    });
}

#[test]
fn a_closed_reader_is_no_error_and_a_full_disk_is_one() {
    needs!(LinuxHost);
    let site = Site::local();
    site.ran("a", 0);
    let looking = [
        "status a",
        "list",
        "list --json",
        "history a",
        "list --format prometheus",
    ];
    for words in looking.into_iter().chain(["--help", "config"]) {
        for (output, expected) in [("| head -0", "0\n"), ("> /dev/full", "71\n")] {
            let script = format!("{{ {TASKLOCK} {words}; echo $? >&2; }} {output}");
            let mut run = Command::new("sh");
            run.args(["-c", &script]).env("TASKLOCK_URL", &site.url);
            let said = String::from_utf8(run.output().unwrap().stderr).unwrap();
            assert!(said.ends_with(expected), "{words} {output}: {said}");
            assert_eq!(
                said.contains("no space left on device"),
                expected == "71\n",
                "{said}"
            );
        }
    }
}
