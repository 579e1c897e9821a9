//! The names that scripts, alerts and dashboards use: options, environment variables, configuration keys,
//! exit codes, the fields of JSON, metrics, and the codes of messages.
//!
//! `interface/names.txt` lists today's names, so that none is dropped or renamed by accident. With
//! `--nocapture`, the test prints the names that are not listed yet. `interface/lines.txt` has what command
//! lines do.

use std::collections::BTreeSet;

use clap::Command;
use nix::sys::signal::Signal;
use serde_json::Value;
use tasklock::cli::Syntax;
use tasklock::cli::options::{self, FileScope};
use tasklock::cli::topics::{ALIASES, SUBCOMMANDS};
use tasklock::model::{History, Holder, RunOutcome, Skip};

use crate::docs::values;
use crate::support::store::{TIMEOUT, open};
use crate::support::{Cmd, Finished, Host, Job, Redis, process};

mod lines;

const RELEASED_NAMES: &str = include_str!("interface/names.txt");

/// The previous release can read no other outcome, so a new one does not compile here: put what is new into a
/// field of its own.
fn stored_name(outcome: RunOutcome) -> &'static str {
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

/// Scripts and dashboards depend on the names in `interface/names.txt`: options, environment
/// variables, configuration keys, exit codes, JSON fields and metrics. An outcome says how a run
/// finished.
#[test]
#[ignore = "slow"]
fn every_released_name_still_exists_and_there_is_no_new_outcome() {
    // Use every feature, and collect the names that the program accepts or prints.
    let mut collector = NameCollector::new();
    collector.add_settings_and_events();
    collector.add_single_runs();
    collector.add_competing_runs();
    collector.add_pipelines();
    collector.add_scripting();
    collector.add_monitoring();
    collector.add_sequences();
    collector.add_hooks();
    collector.add_logs_and_dry_runs();
    let found = collector.found;

    for name in &found.0 {
        if !RELEASED_NAMES.lines().any(|listed| listed == name) {
            println!("not listed: {name}");
        }
    }

    let gone: Vec<_> = RELEASED_NAMES
        .lines()
        .filter(|name| !found.has(name))
        .collect();
    assert!(gone.is_empty(), "gone or renamed:\n{}", gone.join("\n"));

    let released_outcomes: BTreeSet<_> = RELEASED_NAMES.lines().filter_map(outcome_in).collect();
    for outcome in found.0.iter().filter_map(|name| outcome_in(name)) {
        assert!(
            released_outcomes.contains(outcome),
            "the previous release can't read the outcome {outcome}: use a new field"
        );
    }
}

/// The outcome in a name such as `report outcome "ran"`.
fn outcome_in(name: &str) -> Option<&str> {
    name.split_once(" outcome ").map(|(_, outcome)| outcome)
}

/// Names in the format of `names.txt`.
#[derive(Default)]
struct Names(BTreeSet<String>);

/// Runs tasklock, and collects the names that appear.
struct NameCollector {
    host: Host,
    found: Names,
}

impl Names {
    fn add(&mut self, line: impl Into<String>) {
        self.0.insert(line.into());
    }

    /// Whether a name of another release is still there. What was null may have a value now.
    fn has(&self, line: &str) -> bool {
        let is_value = |name: &String| {
            name.starts_with(&format!("{line}: ")) || name.starts_with(&format!("{line}."))
        };
        self.0.contains(line) || self.0.iter().any(is_value)
    }

    /// The fields of a JSON object, with their types, and the values that programs compare.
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
                    let is_word = ["outcome", "cause", "check", "level", "verdict"].contains(&name);
                    if let (true, Some(word)) = (is_word, value.as_str()) {
                        let object = path.split('.').next().unwrap();
                        self.add(format!("{object} {name} \"{word}\""));
                    }
                }
                return;
            }
            Value::Array(values) => {
                self.add(format!("{path}[]"));
                for value in values {
                    self.add_json(&format!("{path}[]"), value);
                }
                return;
            }
            Value::Null => return self.add(path),
            Value::Bool(_) => "bool",
            Value::Number(_) => "number",
            Value::String(_) => "string",
        };
        self.add(format!("{path}: {kind}"));
    }
}

impl NameCollector {
    fn new() -> NameCollector {
        NameCollector {
            host: Host::new(Redis),
            found: Names::default(),
        }
    }

    fn add(&mut self, line: impl Into<String>) {
        self.found.add(line);
    }

    fn add_settings_and_events(&mut self) {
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
        for event in values::events() {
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

    /// A run that logs every message as JSON, and writes a report.
    fn verbose_run(&self, lock: &str, args: &str) -> Cmd {
        let reporting = "--log-format json -vv --holder pod-7 --reason r --report report";
        self.host
            .tasklock(&format!("--name {lock} {reporting} {args}"))
    }

    /// Adds how a run ended, its report, and its messages.
    fn add_finished(&mut self, finished: &Finished) {
        let report: Value = serde_json::from_str(&self.host.work.read("report")).unwrap();
        let outcome = report["outcome"].as_str().unwrap();
        match finished.code {
            Some(code) => self.add(format!("exit code {code} after \"{outcome}\"")),
            None => self.add(format!("ended by a signal after \"{outcome}\"")),
        }
        self.found.add_json("report", &report);
        self.add_messages(finished);
    }

    fn add_messages(&mut self, finished: &Finished) {
        for message in finished.log_events() {
            self.found.add_json(
                &format!("message {}", message["event"].as_str().unwrap()),
                &message,
            );
        }
    }

    fn run_and_add(&mut self, run: Cmd) {
        let finished = run.run();
        self.add_finished(&finished);
    }

    /// Adds every way in which a run can finish while no other run is active.
    fn add_single_runs(&mut self) {
        for args in [
            "true",
            "/no/such/program",
            "/",
            "--nonsense true",
            "--max-runtime 0.1 sleep 1000",
            "--url redis://127.0.0.1:1 --store-timeout 0.1 true",
            "--url redis://127.0.0.1:1 --store-timeout 0.1 --on-unavailable skip true",
            "--url redis://127.0.0.1:1 --store-timeout 0.1 --on-unavailable run true",
        ] {
            self.run_and_add(self.verbose_run("job", args));
        }
        for (lock, args, count) in [
            ("short", "--min-hold 1h --slots 1 true", 2),
            ("hourly", "--once-per 1h true", 2),
            ("failing", "--once-per 1h false", 3),
            ("daily", "--once-key today true", 2),
        ] {
            for _ in 0..count {
                self.run_and_add(self.verbose_run(lock, args));
            }
        }
        self.run_and_add(self.verbose_run("job", "").sh("kill $$"));
        self.run_and_add(
            self.verbose_run("job", "")
                .env("TASKLOCK_CONFIG", "/no/such/file")
                .arg("true"),
        );
    }

    /// Adds runs that are skipped, interrupted, stopped or replaced, or that find a crash.
    fn add_competing_runs(&mut self) {
        let mut holder = Job::start(self.verbose_run("job", ""));
        holder.running.wait_for_stderr("renewed");
        self.run_and_add(self.verbose_run("job", "true"));
        self.run_and_add(self.verbose_run("job", "--wait 0.1 true"));
        let waiter = self.verbose_run("job", "--wait 10m true").start_waiting();
        waiter.signal(Signal::SIGTERM);
        self.add_finished(&waiter.wait());
        self.add_finished(&holder.succeed());

        // A lock is free with a waiter ahead too briefly for a run to hit that moment.
        let reserved = Skip::WaiterAhead(Holder::default());
        self.add(format!("report cause \"{}\"", reserved.cause()));

        let lost = Job::start(self.verbose_run("lost", "--ttl 12s"));
        self.add_subcommand("unlock --json lost");
        self.add_finished(&lost.wait());
        let replaced = Job::start(self.verbose_run("newest", "--ttl 12s"));
        let newest = Job::start(self.verbose_run("newest", "--wait 10m --replace running"));
        self.add_finished(&replaced.wait());
        self.add_finished(&newest.succeed());
        let crashed = Job::start(self.verbose_run("job", "--ttl 6s"));
        crashed.running.signal(Signal::SIGKILL);
        crashed.wait();
        self.run_and_add(self.verbose_run("job", "--wait 10m true"));
    }

    /// Adds the names that belong to `--step-of`, and leaves the lock `deploy` reserved.
    fn add_pipelines(&mut self) {
        self.run_and_add(self.verbose_run("deploy", "--step-of old --keep 1ms true"));
        let step = Job::start(self.verbose_run("deploy", "--step-of new --keep 1h --wait 10m"));
        self.add_subcommand("status --json deploy");
        self.add_finished(&step.succeed());

        // The first run finds the lock reserved, and the second one has been overtaken.
        self.run_and_add(self.verbose_run("deploy", "true"));
        self.run_and_add(self.verbose_run("deploy", "--step-of old true"));
        self.add_subcommand("status --json deploy");
        self.add_subcommand("history --json deploy");
    }

    /// Adds the names that belong to `--sequence` and `release --step-of`.
    fn add_sequences(&mut self) {
        self.run_and_add(self.verbose_run("shop", "--sequence shop:5 --step-of 5 true"));
        self.run_and_add(self.verbose_run("shop", "true"));
        self.add_subcommand("status --json shop");
        self.add_subcommand("release --step-of 5 shop");
        self.run_and_add(self.verbose_run("shop", "--sequence shop:4 true"));
        self.add_subcommand("status --json shop");
        self.add_subcommand("list --json shop");
    }

    /// Adds the names that belong to `--notify`.
    fn add_hooks(&mut self) {
        let with_hook = self
            .verbose_run("hooked", "--notify")
            .arg("env > hook")
            .sh("env > command; false");
        let with_failing_hook = self.verbose_run("hooked", "--notify false -- false");
        self.run_and_add(with_hook);
        self.run_and_add(with_failing_hook);

        for process in ["command", "hook"] {
            for line in self.host.work.read(process).lines() {
                if let Some((name, _)) = line.split_once('=')
                    && name.starts_with("TASKLOCK_")
                {
                    self.add(format!("variable of the {process} {name}"));
                }
            }
        }
    }

    /// Adds the names that belong to `--record-output`, `--notify-all` and `--dry-run`.
    fn add_logs_and_dry_runs(&mut self) {
        for script in ["echo disk full >&2; exit 3", "true"] {
            let run = self
                .host
                .tasklock("--name logged --record-output --notify-all");
            run.arg("cat > notification").sh(script).run();

            let notification = serde_json::from_str(&self.host.work.read("notification")).unwrap();
            self.found.add_json("notification", &notification);
        }

        let _holder = Job::start(self.host.tasklock("--name logged"));
        self.add_subcommand("logs --json logged");

        for args in ["--name free", "--name logged", "--name logged --wait 1m"] {
            let args = format!("{args} --dry-run --log-format json true");
            self.add_messages(&self.host.tasklock(&args).run());
        }
    }

    /// Adds the exit code of a subcommand, and what it prints if that is JSON.
    fn add_subcommand(&mut self, args: &str) -> String {
        let finished = self.host.tasklock(args).run();
        let name = args.split(' ').next().unwrap();
        self.add(format!("exit code {} of {name}", finished.code.unwrap()));
        for line in finished.stdout.lines().filter(|line| line.starts_with('{')) {
            self.found
                .add_json(name, &serde_json::from_str(line).unwrap());
        }
        finished.stdout
    }

    /// Adds the command's environment variables, and the subcommands that use a token.
    fn add_scripting(&mut self) {
        let variables = self.verbose_run("job", "--slots 2 env").run().stdout;
        for line in variables
            .lines()
            .filter(|line| line.starts_with("TASKLOCK_"))
        {
            self.add(format!(
                "variable of the command {}",
                line.split('=').next().unwrap()
            ));
        }

        let variables = self.add_subcommand("acquire --ttl 1h --format env release");
        for line in variables.lines() {
            self.add(format!(
                "acquire --format env {}",
                line.split('=').next().unwrap()
            ));
        }
        self.add_subcommand("release --token 12345678 release");
        self.add_subcommand("acquire --ttl 1h --json --token 12345678 job");
        self.add_subcommand("acquire --ttl 1h --json --token 23456789 job");
        self.add_subcommand("refresh --token 12345678 job");
        self.add_subcommand("check --token 12345678 job");
        self.add_subcommand("check --token 23456789 job");
        self.add_subcommand("release --token 12345678 job");
    }

    /// Adds what the subcommands print about the runs so far, and about a holder with a waiter.
    fn add_monitoring(&mut self) {
        let holder = Job::start(self.verbose_run("job", "--min-hold 1h"));
        let _waiter = self.verbose_run("job", "--wait 10m true").start_waiting();
        // While the holder is frozen, the request to stop it remains visible.
        process::freeze(holder.running.pid());
        self.add_subcommand("unlock --wait 0 job");
        self.add_subcommand("pause --reason r lost 1h");
        for args in [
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
            self.add_subcommand(args);
        }
        for name in ["job", "lost", "release"] {
            for run in open(&self.host.url)
                .admin()
                .history(&name.parse().unwrap(), History::WHOLE, TIMEOUT)
                .unwrap()
                .runs
            {
                self.add(format!("recorded outcome \"{}\"", stored_name(run.outcome)));
            }
        }
        let metrics = self.add_subcommand("list --format prometheus");
        for metric in metrics.lines().filter(|line| !line.starts_with('#')) {
            self.add(format!("metric {}", metric.split('"').next().unwrap()));
        }
    }
}
