//! The runs, and the faults that are injected into them.

use std::fs::File;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ExitStatus};
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::store::TorturedStore;
use super::{NAMES, Round, SLOTTED, TTL_MAX};
use crate::support::rng::Rng;
use crate::support::{Cmd, process};
use crate::upgrades::versions::{earlier_binary, has_earlier_binary};

/// How the command starts other programs: see `job.sh`.
const KINDS: [&str; 6] = ["plain", "plain", "stubborn", "forking", "daemon", "closing"];

/// What is known of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct TorturedRun {
    pub(super) number: usize,
    lock: &'static str,
    kind: &'static str,
    code: i32,
    /// Set until the process is reaped, so it never names another process.
    pid: Option<i32>,
    /// If tasklock or the command was stopped for a while, when the last of those freezes ends.
    frozen_until: Option<Instant>,
    /// The signals that tasklock or the command was sent.
    signals: Vec<i32>,
    /// The command was killed, and not what it has started.
    has_lost_command: bool,
}

impl TorturedRun {
    fn was_frozen(&self) -> bool {
        self.frozen_until.is_some()
    }

    /// No lock can prevent that a frozen host wakes up after its lease, or that a command leaves
    /// processes behind when only the command is killed.
    pub(super) fn may_outlive_lock(&self, store: &TorturedStore) -> bool {
        self.was_frozen() && !store.is_local() || self.kind != "plain" && self.has_lost_command
    }
}

impl Round {
    /// Runs one job after the other.
    pub(super) fn run_jobs(&self, mut rng: Rng) {
        while !self.is_over() {
            let lock = *rng.pick(&NAMES);
            let kind = *rng.pick(&KINDS);
            let code = rng.below(60) as i32; // tasklock's own codes start at 64.

            // Half of the runs use the earlier release, if there is one.
            let uses_earlier = has_earlier_binary() && rng.one_in(2);
            let number = {
                let mut runs = self.runs.lock().unwrap();
                let number = runs.len();
                runs.push(TorturedRun {
                    number,
                    lock,
                    kind,
                    code,
                    ..TorturedRun::default()
                });
                number
            };

            // Some jobs take longer than a lease, so they depend on its renewal.
            let lasts = if rng.one_in(20) {
                rng.millis(500, 4000)
            } else {
                rng.millis(1, 30)
            };
            let started_at = Instant::now();
            let child = {
                let run = self
                    .random_command(&mut rng, lock, uses_earlier.then(earlier_binary))
                    .env("RUN", number.to_string())
                    .env("KIND", kind)
                    .env("CODE", code.to_string())
                    .env("LASTS", lasts.as_secs_f64().to_string());
                let log = File::create(self.scratch.file(&format!("log-{number}"))).unwrap();
                let mut runs = self.runs.lock().unwrap();
                let child = run.start_bare(self.scratch.path(), log);
                runs[number].pid = Some(child.id().cast_signed());
                child
            };
            let status = self.wait(number, child);
            self.check_exit(number, started_at, status);
        }
    }

    /// A run of `job.sh` on the lock `name`, with a random lease and wait.
    fn random_command(&self, rng: &mut Rng, name: &str, earlier: Option<String>) -> Cmd {
        let ttl = rng.millis(1000, TTL_MAX.as_millis() as usize);
        let run = if rng.one_in(2) {
            Cmd::lock(name, &self.store.url())
        } else {
            self.store.through_network(name)
        };
        let run = match earlier {
            Some(program) => run.with_binary(&program),
            None => run,
        };
        let mut run = run
            .args(["-vv", "--ttl", &format!("{}ms", ttl.as_millis())])
            .args(["--replicas", self.store.replicas()])
            .env("DIR", self.scratch.path());
        if !rng.one_in(3) {
            // Mostly short. Otherwise, nearly all clients soon wait for the same few stuck holders.
            let wait = if rng.one_in(3) {
                rng.millis(1000, 6000)
            } else {
                rng.millis(100, 1000)
            };
            run = run.args(["--wait", &format!("{}ms", wait.as_millis())]);
        }
        if name == SLOTTED {
            run = run.args(["--slots", "3"]);
        }
        run.args(["--", "/bin/sh", "-c", include_str!("job.sh")])
    }

    /// Waits for a run to exit, and reaps it with the mutex held, so that no signal hits a reused pid.
    fn wait(&self, number: usize, mut child: Child) -> ExitStatus {
        let pid = Pid::from_child(&child);
        while waitid(
            WaitId::Pid(pid),
            WaitIdOptions::EXITED | WaitIdOptions::NOWAIT,
        )
        .is_err()
        {}
        let mut runs = self.runs.lock().unwrap();
        runs[number].pid = None;
        child.wait().unwrap()
    }

    /// The exit code has to say what happened.
    fn check_exit(&self, number: usize, started_at: Instant, status: ExitStatus) {
        let run = self.runs.lock().unwrap()[number].clone();
        let progress = self.scratch.read(&format!("run-{number}"));
        let has_started = progress.contains("started");
        self.grants
            .fetch_add(usize::from(has_started), Ordering::Relaxed);
        self.skips
            .fetch_add(usize::from(status.code() == Some(75)), Ordering::Relaxed);

        let is_right = match (status.code(), status.signal()) {
            (Some(code), _) if code == run.code => progress == "started\nended\n",
            (Some(75), _) => !has_started,
            (Some(69), _) if self.store.can_fail() => !has_started,
            (Some(69), _) => !has_started && self.was_blocked_by_frozen_run(&run, started_at),
            (Some(79), _) => run.was_frozen() || self.store.can_fail(),
            (_, Some(signal)) => run.signals.contains(&signal),
            _ => false,
        };
        if !is_right {
            self.report_breach(format!(
                "{status} after {progress:?}: {run:?}{}",
                self.log(&run)
            ));
        }
    }

    /// A run that is frozen while it has the state file locked makes that lock unavailable to the other runs.
    /// Their message usually says that the process "is suspended", but they can't always identify the process.
    fn was_blocked_by_frozen_run(&self, run: &TorturedRun, started_at: Instant) -> bool {
        let runs = self.runs.lock().unwrap();
        let was_lock_frozen = runs
            .iter()
            .any(|other| other.lock == run.lock && other.frozen_until > Some(started_at));

        was_lock_frozen && self.log(run).contains("another process keeps")
    }

    /// Freezes or signals random runs and their commands until the round is over.
    pub(super) fn harm_runs(&self, mut rng: Rng) {
        thread::scope(|scope| {
            while !self.is_over() {
                thread::sleep(rng.millis(20, 300));
                let mut runs = self.runs.lock().unwrap();
                let mut living: Vec<&mut TorturedRun> =
                    runs.iter_mut().filter(|run| run.pid.is_some()).collect();
                if living.is_empty() {
                    continue;
                }

                let index = rng.below(living.len());
                let run = &mut *living[index];
                let tasklock = run.pid.unwrap();
                let to_command = rng
                    .one_in(2)
                    .then(|| process::descendants(tasklock).first().copied())
                    .flatten();
                let pid = to_command.unwrap_or(tasklock);

                if rng.one_in(3) {
                    process::send(pid, Signal::SIGSTOP);
                    let long = rng.one_in(2);
                    let pause = if long {
                        rng.millis(1200, 5000)
                    } else {
                        rng.millis(30, 400)
                    };
                    run.frozen_until = run.frozen_until.max(Some(Instant::now() + pause));
                    let (number, started) = (run.number, process::start_time(pid));
                    scope.spawn(move || self.thaw(number, pid, started, pause));
                    self.count_fault("STOP");
                } else {
                    let signals = [
                        Signal::SIGKILL,
                        Signal::SIGTERM,
                        Signal::SIGINT,
                        Signal::SIGHUP,
                    ];
                    let signal = *rng.pick(&signals);
                    run.signals.push(signal as i32);
                    run.has_lost_command |= signal == Signal::SIGKILL && pid != tasklock;
                    process::send(pid, signal);
                    self.count_fault(signal.as_str());
                }
            }
        });
    }

    /// Continues a process, unless its pid belongs to another one by now.
    fn thaw(&self, number: usize, pid: i32, started: Option<String>, pause: Duration) {
        thread::sleep(pause);
        let runs = self.runs.lock().unwrap();

        // If the command was killed, we may have stopped a daemon that it left behind. The daemon
        // outlives the run, and would stay stopped forever.
        let may_be_alive = runs[number].pid.is_some() || runs[number].has_lost_command;
        if may_be_alive && process::start_time(pid) == started {
            process::send(pid, Signal::SIGCONT);
        }
    }
}
