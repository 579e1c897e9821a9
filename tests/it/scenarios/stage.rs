//! The real processes of a scenario. The stage carries out steps, and writes what it sees into the history.
//!
//! The jobs, the hooks and the shells that start the runs all append to one file, the journal.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::command_line::{dry_run_script, launch_command, shell, start_script};
use super::history::{
    DryRun, Exit, History, Moment, Notification, Pace, PlayedJob, PlayedRun, PlayedStep,
};
use super::status::Status;
use super::step::{Flag, Step, StoreSetup, Verb};
use super::store::{LOCK, ScenarioStore};
use crate::support::{Cmd, Gate, Scratch, process, some_within, wait_until};

/// The clock advances by at most this much between two observations. Time in which the driver gets no
/// CPU then hardly counts, and tasklock probably gets none either.
const LONGEST_TICK: Duration = Duration::from_millis(40);

pub(super) struct Stage {
    pub(super) history: History,
    program: String,
    journal: Tail,
    actors: BTreeMap<String, Actor>,
    shells: Vec<Child>,
    /// The subcommand of the last step, until it has exited.
    subcommand: Option<Child>,
    /// The steps that wait to catch a request: each one's index, and the number of requests before it.
    traps: Vec<(usize, usize)>,
    last_tick: Instant,
    /// Grows with everything that is observed.
    changes: usize,
    directory: Scratch,
    store: ScenarioStore,
}

/// What the stage needs to control and watch one run.
struct Actor {
    orders: Gate,
    log: Tail,
    /// The shell that will note the run's exit code.
    shell: Option<i32>,
    guard: Option<i32>,
}

impl Stage {
    pub(super) fn new(program: &str, store: StoreSetup, pace: Pace) -> Stage {
        let directory = Scratch::new();
        set_mode(directory.path(), 0o755);
        set_mode(&directory.write("job.sh", include_str!("job.sh")), 0o644);

        Stage {
            history: History::new(store, pace),
            program: program.to_owned(),
            journal: Tail::create(&directory, "journal"),
            actors: BTreeMap::new(),
            shells: Vec::new(),
            subcommand: None,
            traps: Vec::new(),
            last_tick: Instant::now(),
            changes: 0,
            directory,
            store: ScenarioStore::start(store),
        }
    }

    /// Begins a step. It may go on for as long as [`Stage::is_acting`] says.
    pub(super) fn act(&mut self, step: &Step) {
        self.history.steps.push(PlayedStep {
            step: step.clone(),
            began: self.history.now,
            wall_clock: SystemTime::now(),
            finished: self.history.now,
            result: None,
        });

        let target = step.target.as_str();
        let run = self.history.run(target);
        let pid = || run.unwrap().pid.unwrap();
        match step.verb {
            Verb::Run => self.launch(step),
            Verb::Succeed => self.order(target, "exit 0"),
            Verb::Fail => {
                let code = self.history.failure_code(run.unwrap());
                self.order(target, &format!("exit {code}"));
            }
            Verb::Release => {
                let (program, url) = (&self.program, self.store.url_for_subcommands());
                let release = format!("'{program}' release {LOCK} --url '{url}' --exit-code 0");
                let order = format!("echo finish {target} >>journal; {release}; exit");
                self.order(target, &order);
            }

            Verb::Stop => self.start_subcommand(&["stop", LOCK]),
            Verb::StopByForce => self.start_subcommand(&["stop", "--force", "--yes", LOCK]),
            Verb::Pause => self.start_subcommand(&["pause", LOCK, "1h"]),
            Verb::Resume => self.start_subcommand(&["resume", LOCK]),
            Verb::Forget => self.start_subcommand(&["forget", LOCK]),
            Verb::ReleasePipeline => self.start_subcommand(&["release", LOCK, "--step-of", target]),

            Verb::Terminate => process::send(pid(), Signal::SIGTERM),
            Verb::Kill => process::send(pid(), Signal::SIGKILL),
            Verb::Crash => kill_tree(pid()),
            Verb::Suspend => {
                let pid = pid();
                process::send(pid, Signal::SIGSTOP);
                wait_until!(process::stopped(pid) || process::has_ended(pid));
            }
            Verb::Continue => process::thaw(pid()),

            Verb::LoseReply | Verb::DelayRequest => {
                let index = self.history.steps.len() - 1;
                self.traps.push((index, self.store.requests()));
                self.store.harm(step.verb);
            }
            Verb::LoseData if !target.is_empty() => self.lose_data_with_straggler(target),
            Verb::RestoreSnapshot => self.store.restore_snapshot(self.history.pace.short_lease()),
            _ => self.store.harm(step.verb),
        }
    }

    /// Freezes the runs to fix the order in which they reconnect, which is otherwise left to chance.
    fn lose_data_with_straggler(&self, straggler: &str) {
        let mut runs = Vec::from_iter(self.history.runs.iter().filter(|run| {
            run.exit.is_none() && !run.has(Flag::Script) && !self.history.is_suspended(run)
        }));
        runs.sort_by_key(|run| run.name == straggler);
        let pids = Vec::from_iter(runs.iter().filter_map(|run| run.pid));

        for &pid in &pids {
            process::send(pid, Signal::SIGSTOP);
        }
        self.store.harm(Verb::LoseData);

        // A holder may take a second to notice. Once the recovery pause has begun, there is less time.
        let mut patience = Duration::from_secs(2);
        for pid in pids {
            let requests = self.store.requests();
            process::send(pid, Signal::SIGCONT);

            // The new server has to be sent the script first, so it takes two requests to have an effect.
            let has_reconnected = || (self.store.requests() >= requests + 2).then_some(());
            some_within(patience, has_reconnected);
            patience = Duration::from_millis(300);
        }
    }

    /// Whether the last step is a subcommand that still runs, or a run that has no process yet.
    pub(super) fn is_acting(&self) -> bool {
        let is_launching = |run: &PlayedRun| run.pid.is_none() && run.exit.is_none();
        self.subcommand.is_some() || self.history.runs.iter().any(is_launching)
    }

    fn launch(&mut self, step: &Step) {
        let mut run = PlayedRun::new(step, self.history.now);
        let name = &step.target;

        let actor = Actor {
            orders: self.directory.gate(&format!("{name}.orders")),
            log: Tail::create(&self.directory, &format!("{name}.log")),
            shell: None,
            guard: None,
        };
        set_mode(actor.orders.path(), 0o666);
        self.actors.insert(name.clone(), actor);

        if run.has(Flag::AfterDryRun) && self.history.arrived_in_calm(&run) {
            run.dry_run = Some(self.dry_run(&run));
        }

        let url = self.store.url_for_runs();
        let script = start_script(&self.history, &run, &self.program, &url);
        let script = self.directory.write(&format!("{name}.start"), script);
        set_mode(&script, 0o644);

        self.start_for(&run, &launch_command(&run));
        self.history.runs.push(run);
    }

    /// Makes a dry run, and waits for it.
    fn dry_run(&mut self, run: &PlayedRun) -> DryRun {
        let name = &run.name;
        let url = self.store.url_for_subcommands();
        let script = dry_run_script(&self.history, run, &self.program, &url);
        set_mode(&self.directory.write(&format!("{name}.dry"), script), 0o644);
        let mut log = Tail::create(&self.directory, &format!("{name}.dry-log"));

        // Holders and waiters write to the store all the time.
        let is_idle = self.survivors().is_empty();
        let before = is_idle.then(|| self.store.fingerprint());

        self.start_for(run, &format!("{} {name}.dry", shell(run)));
        let mut dry_run = DryRun::default();
        dry_run.code = some_within(self.history.pace.seconds(10), || {
            for line in log.new_lines() {
                self.history.look_for_panic(&line);
                let json: Value = serde_json::from_str(&line).unwrap_or_default();
                if let Some(code) = json.as_i64() {
                    return Some(code as i32);
                }
                if json["event"] == "dry_run" {
                    dry_run.verdict = json["verdict"].as_str().map(str::to_owned);
                    dry_run.cause = json["cause"].as_str().map(str::to_owned);
                }
            }
            None
        });

        dry_run.has_changed_store = before.is_some_and(|before| before != self.store.fingerprint());
        dry_run
    }

    /// Starts a shell command, inside the job of the run's parent if it has one.
    fn start_for(&mut self, run: &PlayedRun, command: &str) {
        if let Some(parent) = run.options.value(Flag::Inside) {
            self.order(parent, &format!("({command}) &"));
        } else {
            let shell = Cmd::new("/bin/sh").args(["-c", command]);
            let shell = self.spawn(shell, "shell.log");
            self.shells.push(shell);
        }
    }

    fn order(&mut self, name: &str, command: &str) {
        self.actors.get_mut(name).unwrap().orders.send(command);
    }

    fn start_subcommand(&mut self, args: &[&str]) {
        let command = Cmd::new(&self.program).args(args);
        let command = command.url(&self.store.url_for_subcommands());
        self.subcommand = Some(self.spawn(command, "subcommand.log"));
    }

    fn spawn(&self, command: Cmd, log: &str) -> Child {
        let log = File::create(self.directory.file(log)).unwrap();
        let home = self.directory.path();
        command.directory(home).start_bare(home, log)
    }

    /// Runs `tasklock status --json`. The error is whatever it printed instead of a status.
    pub(super) fn status(&mut self) -> Result<Status, String> {
        let url = self.store.url_for_subcommands();
        let output = Command::new(&self.program)
            .args(["status", LOCK, "--json", "--url", &url])
            .env_clear()
            .env("HOME", self.directory.path())
            .stdin(Stdio::null())
            .output()
            .unwrap();
        self.history
            .look_for_panic(&String::from_utf8_lossy(&output.stderr));

        let stdout = String::from_utf8_lossy(&output.stdout);
        let agrees_with_code =
            |status: &Status| output.status.code() == Some(if status.is_free { 0 } else { 75 });
        let status = Status::parse(&stdout).filter(agrees_with_code);
        status.ok_or_else(|| format!("{output:?}"))
    }

    /// The processes of this scenario that are still alive.
    pub(super) fn survivors(&self) -> Vec<i32> {
        let home = format!("HOME={}", self.directory.path().display());
        let mut pids = process::with_environment(&home);
        let guards = self.actors.values().filter_map(|actor| actor.guard);
        pids.extend(guards);
        pids
    }

    /// Brings the history up to date. Returns a number that changes whenever something has happened.
    pub(super) fn observe(&mut self) -> usize {
        self.history.now.time += self.last_tick.elapsed().min(LONGEST_TICK);
        self.last_tick = Instant::now();

        // The order matters. A shell writes its last line before it exits, a job has started before we
        // see that it is alive, and a run has logged everything before its exit is in the journal.
        let vanished = self.vanished_runs();
        for line in self.journal.new_lines() {
            self.read_journal_line(&line);
        }
        for index in vanished {
            let seen = self.history.now;
            let exit = &mut self.history.runs[index].exit;
            exit.get_or_insert(Exit { code: None, seen });
            self.changes += 1;
        }
        self.check_jobs();
        self.read_logs();

        self.check_subcommand();
        self.check_traps();
        self.changes
    }

    /// The nested runs that are gone along with the shell that would have noted their exit code.
    fn vanished_runs(&self) -> Vec<usize> {
        let has_vanished = |run: &PlayedRun| {
            let Some(parent) = self.history.parent(run).filter(|_| run.exit.is_none()) else {
                return false;
            };
            match (run.pid, self.actors[&run.name].shell) {
                (Some(pid), Some(shell)) => process::has_ended(pid) && process::has_ended(shell),
                _ => parent.exit.is_some(),
            }
        };

        let runs = &self.history.runs;
        let indexes = 0..runs.len();
        indexes.filter(|&i| has_vanished(&runs[i])).collect()
    }

    fn read_journal_line(&mut self, line: &str) {
        let now = self.history.now;
        let words: Vec<&str> = line.split(' ').collect();
        let mut runs = self.history.runs.iter_mut();
        let run = runs.find(|run| run.name == words[1]).unwrap();
        let actor = self.actors.get_mut(words[1]).unwrap();

        match words[..] {
            ["pid", _, pid, shell] => {
                run.pid = pid.parse().ok();
                actor.shell = shell.parse().ok();
            }
            ["start", _, pid, parent, slot, fence] => {
                actor.guard = parent.parse().ok().filter(|_| !run.has(Flag::Script));
                run.job = Some(PlayedJob {
                    pid: pid.parse().unwrap(),
                    slot: slot.parse().ok().filter(|_| !run.has(Flag::Script)),
                    fence: fence.parse().ok(),
                    started: now,
                    finished: None,
                });
            }
            ["finish", _] => {
                run.job.as_mut().unwrap().finished.get_or_insert(now);
            }
            ["exit", _, code] => {
                let code = code.parse().ok();
                run.exit = Some(Exit { code, seen: now });
            }
            ["notify", _, event, ..] => run.notifications.push(Notification {
                event: event.to_owned(),
                message: words[3..].join(" "),
            }),
            _ => panic!("unknown line in the journal: {line}"),
        }
        self.changes += 1;
    }

    fn check_jobs(&mut self) {
        let now = self.history.now;
        let runs = self.history.runs.iter_mut();
        for job in runs.filter_map(|run| run.job.as_mut()) {
            if job.finished.is_none() && process::has_ended(job.pid) {
                job.finished = Some(now);
                self.changes += 1;
            }
        }

        // Forget a guard as soon as it is gone, because its process ID may be reused.
        for actor in self.actors.values_mut() {
            actor.guard.take_if(|guard| process::has_ended(*guard));
        }
    }

    fn read_logs(&mut self) {
        for index in 0..self.history.runs.len() {
            let actor = self.actors.get_mut(&self.history.runs[index].name).unwrap();
            for line in actor.log.new_lines() {
                self.history.look_for_panic(&line);
                read_message(&mut self.history.runs[index], line);
                self.changes += 1;
            }
        }
    }

    fn check_subcommand(&mut self) {
        let Some(child) = &mut self.subcommand else {
            return;
        };
        let played = self.history.steps.last_mut().unwrap();
        played.finished = self.history.now;

        if let Some(status) = child.try_wait().unwrap() {
            let messages = self.directory.read("subcommand.log");
            played.result = Some((status.code().unwrap_or(-1), messages.clone()));
            self.history.look_for_panic(&messages);
            self.subcommand = None;
            self.changes += 1;
        }
    }

    fn check_traps(&mut self) {
        if self.traps.is_empty() {
            return;
        }
        for &(index, _) in &self.traps {
            self.history.steps[index].finished = self.history.now;
        }
        let requests = self.store.requests();
        self.traps.retain(|&(_, before)| before == requests);
    }

    pub(super) fn now(&self) -> Moment {
        self.history.now
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        // A process may start another one while it is being killed.
        some_within(Duration::from_secs(5), || {
            self.check_jobs();
            let survivors = self.survivors();
            for &pid in &survivors {
                process::send(pid, Signal::SIGKILL);
            }
            survivors.is_empty().then_some(())
        });

        for child in self.shells.iter_mut().chain(&mut self.subcommand) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn read_message(run: &mut PlayedRun, line: String) {
    let Ok(json) = serde_json::from_str::<Value>(&line) else {
        run.messages.push(line);
        return;
    };
    let text = |value: &Value| value.as_str().map(str::to_owned);

    match json["event"].as_str() {
        Some("waiting") => run.has_queued = true,
        Some("skipped") => run.skipped = text(&json["cause"]),
        Some("lost") => {
            run.lost = text(&json["cause"]);
            run.replaced_by = text(&json["replaced_by"]["who"]);
        }
        _ => {}
    }

    let message = text(&json["message"]).unwrap_or(line);
    if run.was_skipped_as("replaced") && run.replaced_by.is_none() {
        // The message ends with "(--replace): NAME pid …".
        let newer_run = message.split_once("): ").map(|(_, rest)| rest);
        let name = newer_run.and_then(|rest| rest.split(' ').next());
        run.replaced_by = name.map(str::to_owned);
    }
    run.messages.push(message);
}

/// Kills a process and its descendants so that none of them can react to the death of another.
fn kill_tree(root: i32) {
    let mut tree = vec![root];
    let mut next = 0;
    while let Some(&pid) = tree.get(next) {
        process::send(pid, Signal::SIGSTOP);
        // A parent can't stop while it waits for a child of vfork(2), so don't insist.
        let is_still = || (process::stopped(pid) || process::has_ended(pid)).then_some(());
        some_within(Duration::from_secs(1), is_still);

        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
        let children = children.unwrap_or_default();
        let children = children.split_whitespace();
        tree.extend(children.map(|child| child.parse::<i32>().unwrap()));
        next += 1;
    }

    // Children go first, because the kernel continues a stopped process group that loses its parent.
    for &pid in tree.iter().rev() {
        process::send(pid, Signal::SIGKILL);
    }

    // A killed job closes the lock file before it has ended, and that must not look like an overlap.
    wait_until!(tree.iter().all(|&pid| process::has_ended(pid)));
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// A file that processes of any user append lines to.
struct Tail {
    file: File,
    unread: Vec<u8>,
}

impl Tail {
    fn create(directory: &Scratch, name: &str) -> Tail {
        let path = directory.write(name, "");
        set_mode(&path, 0o666);
        Tail {
            file: File::open(path).unwrap(),
            unread: Vec::new(),
        }
    }

    fn new_lines(&mut self) -> Vec<String> {
        self.file.read_to_end(&mut self.unread).unwrap();
        let Some(last_break) = self.unread.iter().rposition(|&byte| byte == b'\n') else {
            return Vec::new();
        };

        let complete: Vec<u8> = self.unread.drain(..=last_break).collect();
        let text = String::from_utf8_lossy(&complete);
        text.lines().map(str::to_owned).collect()
    }
}
