//! What earlier releases offer keeps working: options, variables, configuration keys, exit codes,
//! the fields of JSON, metrics, and the codes of messages.
//!
//! Scripts, alerts and dashboards use these names. `interface/names.txt` lists them as this test found them in
//! 0.8.0, which has all names of the releases before it. With `--nocapture`, the test prints the names that
//! are not listed yet, which belong in the file once they are released. `interface/lines.txt` has what
//! command lines do.

use std::collections::BTreeSet;

use clap::Command;
use nix::sys::signal::Signal;
use serde_json::Value;
use tasklock::cli::Syntax;
use tasklock::cli::options::{self, FileScope};
use tasklock::cli::topics::{ALIASES, SUBCOMMANDS};
use tasklock::model::{Detail, Holder, RunOutcome, Skip};

use crate::docs::man;
use crate::support::redis::Server;
use crate::support::store::{TIMEOUT, open};
use crate::support::{Cmd, Finished, Job, Scratch, process};

mod lines;

const NAMES: &str = include_str!("interface/names.txt");

/// Version 1 can read no other outcome, so a new one does not compile here: put what is new into a
/// field of its own.
fn word(outcome: RunOutcome) -> &'static str {
    match outcome {
        RunOutcome::Exit(_) => "exit",
        RunOutcome::Signal(_) => "signal",
        RunOutcome::Timeout => "timeout",
        RunOutcome::Lost => "lost",
        RunOutcome::NotStarted => "not_started",
        RunOutcome::Released => "released",
        RunOutcome::Vanished => "vanished",
        RunOutcome::Unknown => panic!("it is never written"),
    }
}

#[test]
fn nothing_that_earlier_releases_offer_is_gone() {
    let mut site = Site::new();
    site.name_options();
    site.end_in_every_way();
    site.run_pipeline();
    site.look();
    site.deploy_out_of_order();
    site.notify();
    let found = site.found;

    for name in &found.0 {
        if !NAMES.lines().any(|listed| listed == name) {
            println!("not listed: {name}");
        }
    }

    let gone: Vec<_> = NAMES.lines().filter(|line| !found.has(line)).collect();
    assert!(gone.is_empty(), "gone or renamed:\n{}", gone.join("\n"));

    let outcome = |line: &str| {
        line.split_once(" outcome ")
            .map(|(_, word)| word.to_owned())
    };
    let known: BTreeSet<_> = NAMES.lines().filter_map(outcome).collect();
    let is_new = |line: &&String| outcome(line).is_some_and(|word| !known.contains(&word));
    let new: Vec<_> = found.0.iter().filter(is_new).collect();
    assert!(
        new.is_empty(),
        "version 1 does not know {new:?}: use a new field"
    );
}

/// One line for each name.
#[derive(Default)]
struct Names(BTreeSet<String>);

struct Site {
    server: Server,
    work: Scratch,
    found: Names,
}

impl Names {
    fn add(&mut self, line: impl Into<String>) {
        self.0.insert(line.into());
    }

    /// Whether a name of another release is still there. What was null may have a value now.
    fn has(&self, line: &str) -> bool {
        let is_value = |it: &String| {
            [": ", "."]
                .iter()
                .any(|end| it.starts_with(&format!("{line}{end}")))
        };
        self.0.contains(line) || self.0.iter().any(is_value)
    }

    /// The fields of a JSON object, with their types, and the words that programs compare.
    fn add_json(&mut self, path: &str, value: &Value) {
        let kind = match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    // There is a line for each key anyway.
                    let name = if path == "config.settings" {
                        "KEY"
                    } else {
                        name
                    };
                    self.add_json(&format!("{path}.{name}"), value);
                    let is_word = ["outcome", "cause", "check", "level"].contains(&name);
                    if let (true, Some(word)) = (is_word, value.as_str()) {
                        let object = path.split('.').next().unwrap();
                        self.add(format!("{object} {name} \"{word}\""));
                    }
                }
                return;
            }
            Value::Array(values) => {
                self.add(format!("{path}[]"));
                return values
                    .iter()
                    .for_each(|value| self.add_json(&format!("{path}[]"), value));
            }
            Value::Null => return self.add(path),
            Value::Bool(_) => "bool",
            Value::Number(_) => "number",
            Value::String(_) => "string",
        };
        self.add(format!("{path}: {kind}"));
    }
}

impl Site {
    fn new() -> Site {
        Site {
            server: Server::start(),
            work: Scratch::new(),
            found: Names::default(),
        }
    }

    fn add(&mut self, line: impl Into<String>) {
        self.found.add(line);
    }

    fn name_options(&mut self) {
        self.add_options("tasklock", Syntax::run().definition());
        for (name, ..) in SUBCOMMANDS {
            self.add_options(name, Syntax::subcommand(name).unwrap().definition());
        }
        for (alias, _) in ALIASES {
            // `run` has no syntax of its own. `lines.txt` covers it.
            if let Some(syntax) = Syntax::subcommand(alias) {
                self.add_options(alias, syntax.definition());
            }
        }
        for option in options::with_variable() {
            self.add(format!("variable {}", option.variable()));
        }
        for option in options::keys() {
            let name = &option.key;
            self.add(format!("key [lock.NAME] {name}"));
            if option.file_scope == FileScope::Anywhere {
                self.add(format!("key {name}"));
            }
        }
        for event in man::events() {
            self.add(format!("event {event}"));
        }
    }

    fn add_options(&mut self, subcommand: &str, command: &Command) {
        for arg in command.get_opts() {
            let takes_value = arg.get_action().takes_values();
            let value = if takes_value { " VALUE" } else { "" };
            let long = arg.get_long().map(|long| format!("--{long}"));
            for name in long
                .into_iter()
                .chain(arg.get_short().map(|short| format!("-{short}")))
            {
                self.add(format!("option {subcommand} {name}{value}"));
                for value in arg.get_possible_values().iter().filter(|_| takes_value) {
                    self.add(format!("option {subcommand} {name} {}", value.get_name()));
                }
            }
        }
    }

    /// A run that reports everything.
    fn run(&self, name: &str, words: &str) -> Cmd {
        let run = Cmd::lock(name, &self.server.url());
        let run = run.args([
            "--log-format",
            "json",
            "-vv",
            "--holder",
            "pod-7",
            "--reason",
            "r",
        ]);
        run.arg("--report")
            .arg(self.work.file("report"))
            .args(words.split_whitespace())
    }

    /// Adds how a run ended, its report, and its messages.
    fn note(&mut self, finished: &Finished) {
        let report: Value = serde_json::from_str(&self.work.read("report")).unwrap();
        let outcome = report["outcome"].as_str().unwrap();
        match finished.code {
            Some(code) => self.add(format!("exit code {code} after \"{outcome}\"")),
            None => self.add(format!("ended by a signal after \"{outcome}\"")),
        }
        self.found.add_json("report", &report);
        for line in finished.stderr.lines() {
            let message: Value = serde_json::from_str(line).unwrap();
            self.found.add_json(
                &format!("message {}", message["event"].as_str().unwrap()),
                &message,
            );
        }
    }

    fn end(&mut self, run: Cmd) {
        let finished = run.run();
        self.note(&finished);
    }

    fn end_in_every_way(&mut self) {
        for words in [
            "true",
            "/no/such/program",
            "/",
            "--nonsense true",
            "--max-runtime 0.1 sleep 1000",
            "--min-hold 1h --slots 1 --name short true",
            "--min-hold 1h --slots 1 --name short true",
            "--once-per 1h --name hourly true",
            "--once-per 1h --name hourly true",
            "--once-per 1h --name failing false",
            "--once-per 1h --name failing false",
            "--once-per 1h --name failing false",
            "--once-key today --name daily true",
            "--once-key today --name daily true",
            "--url redis://127.0.0.1:1 --store-timeout 0.1 true",
            "--url redis://127.0.0.1:1 --store-timeout 0.1 --on-unavailable skip true",
            "--url redis://127.0.0.1:1 --store-timeout 0.1 --on-unavailable run true",
        ] {
            self.end(self.run("job", words));
        }
        self.end(self.run("job", "").sh("kill $$"));
        self.end(
            self.run("job", "")
                .env("TASKLOCK_CONFIG", "/no/such/file")
                .arg("true"),
        );

        let mut holder = Job::start(self.run("job", ""));
        holder.running.wait_for_stderr("renewed");
        self.end(self.run("job", "true"));
        self.end(self.run("job", "--wait 0.1 true"));
        let mut waiter = self.run("job", "--wait 10m true").start();
        waiter.wait_for_stderr("waiting for");
        waiter.signal(Signal::SIGTERM);
        self.note(&waiter.wait());
        self.note(&holder.succeed());
        // The lock is free, but only for a moment.
        let reserved = Skip::WaiterAhead(Holder::default());
        self.add(format!("report cause \"{}\"", reserved.cause()));

        let lost = Job::start(self.run("lost", "--ttl 12s"));
        self.subcommand("unlock --json lost");
        self.note(&lost.wait());
        let replaced = Job::start(self.run("newest", "--ttl 12s"));
        let newest = Job::start(self.run("newest", "--wait 10m --replace running"));
        self.note(&replaced.wait());
        self.note(&newest.succeed());
        let crashed = Job::start(self.run("job", "--ttl 6s"));
        crashed.running.signal(Signal::SIGKILL);
        crashed.wait();
        self.end(self.run("job", "--wait 10m true"));
    }

    /// Adds the names that belong to `--step-of`, and leaves the lock `deploy` reserved.
    fn run_pipeline(&mut self) {
        self.end(self.run("deploy", "--step-of old --keep 1ms true"));
        let step = Job::start(self.run("deploy", "--step-of new --keep 1h --wait 10m"));
        self.subcommand("status --json deploy");
        self.note(&step.succeed());

        // The first run finds the lock reserved, and the second one has been overtaken.
        self.end(self.run("deploy", "true"));
        self.end(self.run("deploy", "--step-of old true"));
        self.subcommand("status --json deploy");
        self.subcommand("history --json deploy");
    }

    /// Adds the names that belong to `--sequence` and `release --step-of`.
    fn deploy_out_of_order(&mut self) {
        self.end(self.run("shop", "--sequence shop:5 --step-of 5 true"));
        self.end(self.run("shop", "true"));
        self.subcommand("status --json shop");
        self.subcommand("release --step-of 5 shop");
        self.end(self.run("shop", "--sequence shop:4 true"));
        self.subcommand("status --json shop");
        self.subcommand("list --json shop");
    }

    /// Adds the names that belong to `--notify`.
    fn notify(&mut self) {
        let run = |hook: &str| {
            let run = self.run("hooked", "--notify").arg(hook);
            run.directory(self.work.path())
        };
        let with_hook = run("env > hook").sh("env > command; false");
        let with_failing_hook = run("false").arg("false");
        self.end(with_hook);
        self.end(with_failing_hook);

        for process in ["command", "hook"] {
            for line in self.work.read(process).lines() {
                if let Some((name, _)) = line.split_once('=')
                    && name.starts_with("TASKLOCK_")
                {
                    self.add(format!("variable of the {process} {name}"));
                }
            }
        }
    }

    /// Adds the exit code of a subcommand, and what it prints if that is JSON.
    fn subcommand(&mut self, words: &str) -> String {
        let run = Cmd::tasklock()
            .args(words.split(' '))
            .env("TASKLOCK_URL", self.server.url());
        let finished = run.run();
        let name = words.split(' ').next().unwrap();
        self.add(format!("exit code {} of {name}", finished.code.unwrap()));
        for line in finished.stdout.lines().filter(|line| line.starts_with('{')) {
            self.found
                .add_json(name, &serde_json::from_str(line).unwrap());
        }
        finished.stdout
    }

    fn look(&mut self) {
        let variables = self.run("job", "--slots 2 env").run().stdout;
        for line in variables
            .lines()
            .filter(|line| line.starts_with("TASKLOCK_"))
        {
            self.add(format!(
                "variable of the command {}",
                line.split('=').next().unwrap()
            ));
        }

        let variables = self.subcommand("acquire --ttl 1h --format env release");
        for line in variables.lines() {
            self.add(format!(
                "acquire --format env {}",
                line.split('=').next().unwrap()
            ));
        }
        self.subcommand("release --token 12345678 release");
        self.subcommand("acquire --ttl 1h --json --token 12345678 job");
        self.subcommand("acquire --ttl 1h --json --token 23456789 job");
        self.subcommand("refresh --token 12345678 job");
        self.subcommand("check --token 12345678 job");
        self.subcommand("check --token 23456789 job");
        self.subcommand("release --token 12345678 job");

        let holder = Job::start(self.run("job", "--min-hold 1h"));
        let mut waiter = self.run("job", "--wait 10m true").start();
        waiter.wait_for_stderr("waiting for");
        process::freeze(holder.running.pid()); // It would end at once.
        self.subcommand("unlock --wait 0 job");
        self.subcommand("pause --reason r lost 1h");
        for words in [
            "status --json job short lost",
            "status --max-age 1h job",
            "status --max-age 1ms job",
            "status --min-hosts 9 job",
            "list --json",
            "history --json job",
            "history --json lost",
            "stats --json",
            "config --json job",
            "doctor --json",
        ] {
            self.subcommand(words);
        }
        for name in ["job", "lost", "release"] {
            for run in open(&self.server.url())
                .admin()
                .status(&name.parse().unwrap(), Detail::Full, TIMEOUT)
                .unwrap()
                .runs
            {
                self.add(format!("recorded outcome \"{}\"", word(run.outcome)));
            }
        }
        let metrics = self.subcommand("list --format prometheus");
        for metric in metrics.lines().filter(|line| !line.starts_with('#')) {
            self.add(format!("metric {}", metric.split('"').next().unwrap()));
        }
    }
}
