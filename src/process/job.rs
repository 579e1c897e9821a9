//! The processes that a lock protects, as the event loop sees them. This file has the whole path of
//! a signal, from its arrival to the moment when the lock can be released:
//!
//! 1. [`Job::signal_arrived`] queues the signal, and [`Arrivals::take`] works out whether the
//!    job has received it too. That may take a word from the guard or the witness.
//! 2. [`Job::poll`] reports the signal to the supervisor. Unless the job has it already, or it merely
//!    repeats the last signal, the supervisor calls [`Job::forward`].
//! 3. [`Job::send_due_signals`] takes a snapshot of the processes, and sends the signals that
//!    `signals/shutdown.rs` chooses.
//! 4. Once the main process has exited, each poll repeats that step and reports what is left. When
//!    nothing is left, the supervisor releases the lock.
//!
//! Nothing here blocks, because the event loop has to renew the lease. To wait for something, we
//! set a time for the next poll.

use std::os::fd::BorrowedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use tracing::{debug, error};

use super::helpers::guard::Guard;
use super::helpers::holder_process;
use super::helpers::keepers::LockKeepers;
use super::helpers::witness::{NotKnownUntil, Witness};
use super::kill::RelaySignals;
use super::known_launchers::{final_signal, is_relay};
use super::signals::arrivals::Arrivals;
use super::signals::shutdown::{Recipients, Shutdown, Stop};
use super::signals::terminal::{Terminal, shares_our_group};
use super::table::scan::{OutOfTime, describe};
use super::table::snapshot::Snapshot;
use super::tracking::command::Command;
use super::tracking::script::Script;
use super::tracking::{Change, Main};
use crate::model::{EventCode, JobEvent, Leftover, MainProcess, Reach};
use crate::sys::{
    Delivery, Pid, SendError, Sender, Signal, SignalInbox, Tick, inherited_ignored_signals,
    process_table,
};

/// How often to check whether the job's processes have stopped after Ctrl-Z.
const SUSPENSION_INTERVAL: Duration = Duration::from_millis(10);

/// How often to repeat SIGKILL after the guard has died.
const UNGUARDED_KILL_INTERVAL: Duration = Duration::from_millis(100);

/// A main process and all of its descendants.
///
/// Dropping a job kills its guard, so any daemons that the job has started survive even if tasklock
/// is killed afterwards. To give up on a job that is still running, call [`Job::abort`].
pub struct Job {
    main: Box<dyn Main>,
    shutdown: Shutdown,
    terminal: Option<Terminal>,
    arrivals: Arrivals,
    /// The main process's exit, from when we learn of it until nothing is left to wait for.
    exit: Option<Exit>,
    /// The process that the lock was last known to be waiting for.
    leftover: Option<Leftover>,
    /// When the job is due to be killed unless the lease is renewed. A scan gives way at this time.
    kill_at: Option<Tick>,
    is_killed: bool,
    relay_signals: RelaySignals,
    keepers: LockKeepers,
    /// The process that the user was last told we won't signal.
    reported_suspect: Option<Pid>,
    poll_at: Option<Tick>,
}

#[derive(Clone, Copy)]
struct Exit {
    /// Only a process's parent gets its exit status, so a script usually has none.
    status: Option<ExitStatus>,
}

impl Job {
    /// Takes over a command that is waiting at its gate. The first poll lets it start.
    pub(super) fn of_command(
        command: Command,
        kind: MainProcess,
        terminal: Option<Terminal>,
        witness: Option<Witness>,
    ) -> Job {
        let session = Pid::current().session();
        let shutdown = Shutdown::new(command.pid(), kind, session, inherited_ignored_signals());
        Job {
            arrivals: Arrivals::new(terminal.is_some(), witness),
            terminal,
            ..Job::new(Box::new(command), shutdown)
        }
    }

    pub fn of_script(script: Script) -> Job {
        // We have inherited our ignored signals from the script.
        let ignored = inherited_ignored_signals();
        let shutdown = Shutdown::new(
            script.pid(),
            MainProcess::Program,
            script.session(),
            ignored,
        );
        Job::new(Box::new(script), shutdown)
    }

    fn new(main: Box<dyn Main>, shutdown: Shutdown) -> Job {
        Job {
            keepers: LockKeepers::of_job(main.pid()),
            main,
            shutdown,
            terminal: None,
            arrivals: Arrivals::default(),
            exit: None,
            leftover: None,
            kill_at: None,
            is_killed: false,
            relay_signals: RelaySignals::default(),
            reported_suspect: None,
            poll_at: Some(Tick::now()),
        }
    }

    /// The main process: the command or the script.
    pub fn pid(&self) -> Pid {
        self.main.pid()
    }

    /// The descriptors that become readable when the job needs polling.
    pub fn wake_fds(&self) -> Vec<BorrowedFd<'_>> {
        let main = self.main.wake_fd();
        main.into_iter().chain(self.arrivals.wake_fd()).collect()
    }

    /// When the job next needs polling, unless a descriptor or a signal comes first.
    pub fn next_poll(&self) -> Option<Tick> {
        let main = self.main.next_update();
        main.into_iter().chain(self.poll_at).min()
    }

    /// Tells the job when it will be killed unless the lease is renewed.
    pub fn set_kill_time(&mut self, kill_at: Option<Tick>) {
        self.kill_at = kill_at.filter(|_| !self.is_killed);
    }

    /// Takes note of a signal that tasklock has received. Call [`Job::poll`] next.
    pub fn signal_arrived(&mut self, delivery: Delivery) {
        // `tasklock release` sends the script's exit code to its holder in the form of a signal.
        if let Some(exit_code) = holder_process::exit_code_in(delivery) {
            if self.main.release() {
                // A raw wait status stores the exit code in bits 8 to 15.
                let status = Some(ExitStatus::from_raw(i32::from(exit_code) << 8));
                self.exit = Some(Exit { status });
            }
            return;
        }

        // A signal for our process group may have been sent before the command joined it. If the
        // command did get it, the two copies merge while it waits at the gate.
        let has_missed_job = self.main.is_at_gate();
        self.arrivals.push(delivery, has_missed_job);
    }

    /// Finds out what has happened to the job, and does whatever is due.
    pub fn poll(&mut self, signals: &mut SignalInbox) -> Vec<JobEvent> {
        self.poll_at = None;

        let mut events = self.update();
        events.extend(self.report_signals(signals));

        // Let the supervisor deal with every signal first. A signal may be the reason why the main
        // process has exited, and it may be a reason not to let the command start.
        if !self.arrivals.is_empty() {
            return events;
        }
        if !events.is_empty() || signals.has(Signal::is_termination) {
            self.poll_by(Tick::now());
            return events;
        }

        // If we have been suspended since the supervisor last checked, the lease may have expired.
        let is_lease_over = self.kill_at.is_some_and(|time| Tick::now() >= time);
        if !is_lease_over {
            self.main.open_gate();
        }
        events.extend(self.advance_suspension(signals));
        events.extend(self.advance_shutdown());
        if self.keepers.are_awaited() {
            events.push(JobEvent::FreeingNestedLocks);
        }
        events
    }

    /// Collects the changes to the main process and its helpers.
    fn update(&mut self) -> Vec<JobEvent> {
        let changes = self.main.update(self.shutdown.stop());
        if let Some(status) = self.main.script_status() {
            self.shutdown.script_exited(status, Tick::now());
        }

        let mut events = Vec::new();
        for change in changes {
            match change {
                Change::NotExecuted(failure) => events.push(JobEvent::NotStarted(failure)),
                Change::Stopped(signal) => self.main_stopped(signal),
                Change::Exited(status) => {
                    self.exit.get_or_insert(Exit { status });
                    if let Some(terminal) = &mut self.terminal {
                        terminal.resume_job();
                    }
                }
                // The sender was aiming at the command's parent (`kill $PPID`) or at tasklock's
                // child (`pkill -P`), and the guard sits between the two.
                Change::SignalForGuard(signal) => {
                    debug!(
                        event = EventCode::SignalReceived.as_str(),
                        "the guard received {signal}"
                    );
                    let delivery = Delivery {
                        signal,
                        sender: Sender::Unknown,
                        value: None,
                    };
                    let has_missed_job = true;
                    self.arrivals.push(delivery, has_missed_job);
                }
                Change::ManagerSignalledGuard(signal) => {
                    self.arrivals.manager_signalled_guard(signal)
                }
            }
        }
        events
    }

    /// Turns the queued signals into events, as far as we know who else has received them.
    fn report_signals(&mut self, signals: &mut SignalInbox) -> Vec<JobEvent> {
        let has_guard = self.main.guard().is_some();

        let mut events = Vec::new();
        loop {
            let list_job = || {
                let processes = self.main.scan(self.shutdown.stop(), self.kill_at).ok()?;
                let covered = self.shutdown.covered(&processes);
                Some(covered.iter().map(|process| process.pid).collect())
            };
            match self.arrivals.take(signals, has_guard, list_job) {
                Ok(Some((delivery, recipients))) => {
                    events.extend(self.report_signal(delivery, recipients));
                }
                Ok(None) => return events,
                Err(NotKnownUntil(time)) => {
                    self.poll_by(time);
                    return events;
                }
            }
        }
    }

    fn report_signal(&mut self, delivery: Delivery, recipients: Recipients) -> Option<JobEvent> {
        let signal = delivery.signal;

        if signal.is_suspension() {
            // Ctrl-Z isn't forwarded even if it has missed the command, just as it wouldn't have
            // reached the command without tasklock.
            let is_from_process = matches!(delivery.sender, Sender::Process(_));
            if recipients == Recipients::Nobody || is_from_process {
                self.forward(signal);
            }
            self.suspension_requested();
            return None;
        }
        if signal == Signal::CONT
            && let Some(terminal) = &mut self.terminal
        {
            terminal.cancel_suspension();
        }

        if signal.is_termination() {
            self.shutdown.signal_received(signal, Tick::now());
            if recipients != Recipients::Nobody {
                self.shutdown.terminate(signal, recipients);
                let _ = self.send_due_signals();
            }
        }

        let reason = match recipients {
            Recipients::Everybody => "a service manager sent it to every process",
            Recipients::Group(_) if shares_our_group(self.pid()) => {
                "it was sent to the whole process group"
            }
            Recipients::Group(_) | Recipients::Nobody => {
                return Some(JobEvent::Signal(signal, Reach::TasklockOnly));
            }
        };
        debug!(
            event = EventCode::SignalIgnored.as_str(),
            "not forwarding {signal}: {reason}"
        );
        Some(JobEvent::Signal(signal, Reach::WholeJob))
    }

    /// Passes on a signal that tasklock received.
    pub fn forward(&mut self, signal: Signal) {
        if signal.is_termination() {
            return self.terminate(signal);
        }
        if signal == Signal::CONT
            && let Some(terminal) = &mut self.terminal
        {
            return terminal.resume_job();
        }

        let targets = if signal == Signal::CONT || signal.is_suspension() {
            let processes = self.scan().unwrap_or_default();
            let covered = self.shutdown.covered(&processes);
            let proven = covered.iter().filter(|process| !process.is_suspect);
            proven.map(|process| process.pid).collect()
        } else {
            // Signals such as SIGUSR1 would kill the descendants, which don't expect them.
            Vec::from_iter(self.running_main())
        };

        for &pid in &targets {
            signal.send(pid);
        }
        log_sent(signal, &targets);
    }

    /// Terminates the job because tasklock itself decided to, for example after losing the lock.
    /// Unlike [`Job::forward`], this doesn't spare the job's daemons.
    pub fn stop(&mut self, signal: Signal) {
        self.shutdown.force();
        self.main.abandon_gate();

        if signal == Signal::KILL {
            self.kill();
        } else {
            self.terminate(signal);
        }
        self.poll_by(Tick::now());
    }

    fn kill(&mut self) {
        self.is_killed = true;
        self.kill_at = None;

        let has_known_relay = !self.relay_signals.is_empty();
        let round = self.main.kill(&mut self.keepers, has_known_relay);
        log_sent(Signal::KILL, &round.killed());

        for relay in round.relays() {
            self.leave_to_relay(relay.pid);
        }
        let relays = self.keepers.unguarded_relays(&round);
        self.relay_signals.send_final(&relays, |signal, relay| {
            signal_relay(self.main.guard(), signal, relay);
            log_sent(signal, &[relay]);
        });

        // SIGTERM would make a nested guard give up freeing its lock.
        self.shutdown.leave_alone(self.keepers.spared());
        self.keepers.finish_round(&round);
    }

    /// Sends no more signals to a relay that is told to kill its children, or to those children. Another
    /// signal would cut short the time that the relay gives them. And doas(1) exits while its child is
    /// still dying, which is no reason for an alarm.
    fn leave_to_relay(&mut self, relay: Pid) {
        self.shutdown.leave_alone([relay]);
        self.shutdown.leave_alone(process_table::children(relay));
    }

    /// Kills a job that tasklock can't supervise any longer. The guard then finishes the work and
    /// frees the lock, as if tasklock had been killed.
    pub fn abort(mut self) {
        self.kill();
        self.main.leave_to_guard();
    }

    fn terminate(&mut self, signal: Signal) {
        let mut recipients = Recipients::Nobody;

        // If we can't read /proc, the process group is the only way to reach the descendants.
        if let Some(group) = self.main.own_group()
            && !process_table::can_list_children(self.pid())
        {
            signal.send_to_group(group);
            debug!(
                event = EventCode::SignalSent.as_str(),
                "sent {signal} to process group {group}"
            );
            recipients = Recipients::Everybody;
        }

        self.shutdown.terminate(signal, recipients);
        let _ = self.send_due_signals();
    }

    /// Takes a snapshot if there is anything to decide, and sends the signals that are due. Returns
    /// the process that the lock has to wait for.
    fn send_due_signals(&mut self) -> Result<Option<Leftover>, OutOfTime> {
        if !self.shutdown.needs_snapshot() {
            return Ok(None);
        }

        let processes = self.scan()?;
        let decision = self.shutdown.decide(&processes, Tick::now());
        for &(signal, pid) in &decision.signals {
            let target = processes.get(pid);
            if target.is_some_and(|target| target.may_be_signalled && is_relay(&processes, pid)) {
                if final_signal(pid) == Some(signal) {
                    self.leave_to_relay(pid);
                }
                self.relay_signals.record(signal, pid);
                signal_relay(self.main.guard(), signal, pid);
            } else {
                send_or_complain(signal, pid);
            }
        }
        for batch in decision.signals.chunk_by(|a, b| a.0 == b.0) {
            let pids: Vec<_> = batch.iter().map(|&(_, pid)| pid).collect();
            log_sent(batch[0].0, &pids);
        }

        if let Some(time) = self.shutdown.next_decision(Tick::now()) {
            self.poll_by(time);
        }

        if self.shutdown.stop() == Stop::Forced
            && let Some(pid) = decision.leftover.and_then(Leftover::pid)
            && processes.get(pid).is_some_and(|process| process.is_suspect)
            && self.reported_suspect.replace(pid) != Some(pid)
        {
            error!(
                event = EventCode::Unkillable.as_str(),
                pid = pid.get(),
                "sending no signal to {}, because it may not belong to the script; the lock is held \
                 until that process exits",
                describe(pid)
            );
        }

        // If we can't see a single process although some are left, either the guard's report is on the
        // way, or /proc is missing or denied, or we are out of file descriptors. When in doubt, keep the lock.
        if self.shutdown.is_cancelled() && processes.is_empty() && self.main.has_processes_left() {
            return Ok(Some(Leftover::Unseen));
        }
        Ok(decision.leftover)
    }

    /// Sends any signals that are due, and reports how far the job is from being over.
    fn advance_shutdown(&mut self) -> Vec<JobEvent> {
        // If tasklock were killed after its guard, nothing would be left to stop the job.
        if self.main.has_lost_guard() {
            if !self.main.is_gone(self.leftover) {
                self.kill();
                self.poll_by(Tick::now() + UNGUARDED_KILL_INTERVAL);
                return Vec::new();
            }
            // Without a subreaper, the command's own status is lost with the guard.
            let status = Some(ExitStatus::from_raw(Signal::KILL.number()));
            self.exit.get_or_insert(Exit { status });
        }

        let Some(Exit { status }) = self.exit else {
            let _ = self.send_due_signals();
            return Vec::new();
        };
        let ending = self.shutdown.main_exited(status, Tick::now());
        let Ok(leftover) = self.send_due_signals() else {
            return Vec::new();
        };

        self.log_leftover(leftover);
        let mut events = vec![JobEvent::Exited {
            status: status.or(self.main.fatal_status()),
            ending,
            leftover,
        }];
        if self.shutdown.stop() != Stop::NotRequested && self.main.is_gone(leftover) {
            if let Some(terminal) = &self.terminal {
                terminal.restore_settings(self.pid());
            }
            events.push(JobEvent::TreeGone);
        }
        events
    }

    fn log_leftover(&mut self, leftover: Option<Leftover>) {
        if leftover != self.leftover
            && let Some(pid) = leftover.and_then(Leftover::pid)
        {
            debug!(
                event = EventCode::ProcessAwaited.as_str(),
                pid = pid.get(),
                "keeping the lock for {}, which has outlived the command",
                describe(pid)
            );
        }
        self.leftover = leftover;
    }

    fn main_stopped(&mut self, signal: Signal) {
        let command = self.pid();
        if let Some(terminal) = &mut self.terminal {
            terminal.command_stopped(command, signal);
        }
    }

    fn suspension_requested(&mut self) {
        let command = self.running_main();
        if let Some(terminal) = &mut self.terminal {
            terminal.suspension_requested(command);
        }
    }

    /// Stops the rest of a job whose command has been suspended, and reports when that is done.
    fn advance_suspension(&mut self, signals: &mut SignalInbox) -> Option<JobEvent> {
        let command = self.running_main();
        if let Some(time) = self.terminal.as_mut()?.resume_late_stoppers(command) {
            self.poll_by(time);
        }

        if !self.terminal.as_ref()?.is_suspending() {
            return None;
        }
        let processes = self.scan().ok()?;
        let terminal = self.terminal.as_mut()?;

        // A job that is being stopped by force has to be able to exit.
        if self.shutdown.stop() == Stop::Forced {
            terminal.cancel_suspension();
            return None;
        }
        if terminal.stop_job(command, &processes, signals) {
            return Some(JobEvent::Suspended);
        }
        self.poll_by(Tick::now() + SUSPENSION_INTERVAL);
        None
    }

    /// Suspends tasklock after [`JobEvent::Suspended`], and returns once it is resumed.
    pub fn suspend(&mut self, signals: &mut SignalInbox) {
        let command = self.running_main();
        if let Some(terminal) = &mut self.terminal {
            terminal.suspend(command, signals);
        }
    }

    /// Lists all of the job's processes, including those that the lock doesn't cover. If that takes
    /// too long, the next poll is due at once.
    fn scan(&mut self) -> Result<Snapshot, OutOfTime> {
        let processes = self.main.scan(self.shutdown.stop(), self.kill_at);
        if processes.is_err() {
            self.poll_by(Tick::now());
        }
        processes
    }

    /// Returns the main process, unless it has exited and its PID may have been reused.
    fn running_main(&self) -> Option<Pid> {
        self.main.is_running().then(|| self.pid())
    }

    fn poll_by(&mut self, time: Tick) {
        self.poll_at = Some(self.poll_at.map_or(time, |earlier| earlier.min(time)));
    }
}

/// Signals a program such as sudo(8), through the guard if there is one. Older versions of sudo
/// ignore signals from their own process group, which tasklock may share but the guard never does.
fn signal_relay(guard: Option<&Guard>, signal: Signal, relay: Pid) {
    let result = guard.map(|guard| guard.signal_relay(signal, relay));
    if result != Some(Ok(())) {
        signal.send(relay);
    }
}

fn send_or_complain(signal: Signal, pid: Pid) {
    if signal.try_send(pid) == Err(SendError::NotPermitted) && signal != Signal::CONT {
        error!(
            event = EventCode::Unkillable.as_str(),
            pid = pid.get(),
            "cannot send {signal} to {} of another user; the lock is held until that process exits",
            describe(pid)
        );
    }
}

fn log_sent(signal: Signal, pids: &[Pid]) {
    if pids.is_empty() {
        debug!(
            event = EventCode::SignalIgnored.as_str(),
            "not sending {signal}: no process needs it"
        );
    } else {
        debug!(
            event = EventCode::SignalSent.as_str(),
            "sent {signal} to {}",
            list(pids)
        );
    }
}

fn list(pids: &[Pid]) -> String {
    const MOST_SHOWN: usize = 10;

    let shown: Vec<_> = pids.iter().take(MOST_SHOWN).map(Pid::to_string).collect();
    match pids.len().saturating_sub(MOST_SHOWN) {
        0 => format!("pid {}", shown.join(", ")),
        more => format!("pid {} and {more} more", shown.join(", ")),
    }
}
