//! Kills processes without losing the means to stop those of another user.
//!
//! An ordinary user may signal sudo(8) or doas(1), but not the command that they run. Such a *relay*
//! must never get SIGKILL, because its command would keep running with nothing left to stop it.
//! Instead, a relay gets a *final signal*, which makes it kill its command two seconds later.

use std::collections::HashSet;
use std::{iter, mem};

use super::known_launchers::{LiveProcesses, final_signal, is_relay};
use super::table::scan;
use crate::sys::process_table::{self, Identity, State};
use crate::sys::{Pid, Signal};

#[derive(Clone, Copy)]
pub struct Relay {
    pub pid: Pid,
    final_signal: Signal,
}

impl Relay {
    /// Returns `None` unless `pid` is a relay that can be told to kill its command.
    fn at(pid: Pid) -> Option<Relay> {
        let final_signal = final_signal(pid)?;
        is_relay(&LiveProcesses, pid).then_some(Relay { pid, final_signal })
    }
}

/// The processes that a round stops first, and only kills in [`KillRound::kill_stopped`].
#[derive(Default)]
enum StopsFirst {
    #[default]
    Nothing,
    Group(Pid),
    EveryProcess,
}

/// One round of SIGKILL, which spares the relays.
#[derive(Default)]
pub struct KillRound {
    killed: HashSet<Pid>,
    spared: HashSet<Pid>,
    outermost_relays: Vec<Relay>,
    stops_first: StopsFirst,
    /// The stopped processes that have yet to be killed, each parent before its children.
    stopped: Vec<Pid>,
    /// The descendants of relays that have yet to be killed, in the same order. They aren't stopped, because
    /// sudo reacts to that by stopping its own process group, which can include the caller of tasklock.
    below_relays: Vec<Pid>,
}

impl KillRound {
    /// A round that only stops each process, until [`KillRound::kill_stopped`] kills them all.
    pub fn stopping_first() -> KillRound {
        KillRound {
            stops_first: StopsFirst::EveryProcess,
            ..KillRound::default()
        }
    }

    /// Halts a whole process group at once, with SIGSTOP because it may contain a relay. Its members
    /// are only killed by [`KillRound::kill_stopped`].
    pub fn stop_group(&mut self, group: Pid) {
        Signal::STOP.send_to_group(group);
        self.stops_first = StopsFirst::Group(group);
    }

    /// Kills `pid` unless it is a relay. Call this for a parent before its children.
    pub fn kill(&mut self, pid: Pid) {
        if self.killed.contains(&pid) || self.spared.contains(&pid) {
            return;
        }
        let Some(relay) = Relay::at(pid) else {
            match self.stops_first {
                StopsFirst::EveryProcess if self.is_below_relay(pid) => self.below_relays.push(pid),
                StopsFirst::EveryProcess => {
                    Signal::STOP.send(pid);
                    self.stopped.push(pid);
                }
                StopsFirst::Group(group) if pid.group() == Some(group) => self.stopped.push(pid),
                StopsFirst::Group(_) | StopsFirst::Nothing => {
                    Signal::KILL.send(pid);
                }
            }
            self.killed.insert(pid);
            return;
        };

        self.spared.insert(pid);
        if !process_table::parent(pid).is_some_and(|parent| self.spared.contains(&parent)) {
            self.outermost_relays.push(relay);
        }
        if process_table::state(pid) == State::Stopped {
            Signal::CONT.send(pid);
        }
    }

    fn is_below_relay(&self, pid: Pid) -> bool {
        let mut lineage = iter::successors(Some(pid), |&pid| process_table::parent(pid));
        !self.spared.is_empty() && lineage.any(|pid| self.spared.contains(&pid))
    }

    /// Kills `roots` and their descendants.
    pub fn kill_trees(&mut self, roots: Vec<Pid>) {
        scan::walk(roots, |pid| self.kill(pid));
    }

    /// Kills the processes that the round has put off. The relays in a stopped group are resumed instead.
    pub fn kill_stopped(&mut self) {
        if let StopsFirst::Group(group) = mem::take(&mut self.stops_first) {
            if self.spared.is_empty() {
                Signal::KILL.send_to_group(group);
            }
            for &relay in &self.spared {
                Signal::CONT.send(relay);
            }
        }

        // These are still running, so a script has to die before its current step, or it would carry on.
        for process in self.below_relays.drain(..) {
            Signal::KILL.send(process);
        }

        // A group's leader goes last. Without a subreaper its exit orphans the group, and the kernel sends
        // SIGHUP to an orphaned group that still has a stopped member.
        while let Some(process) = self.stopped.pop() {
            Signal::KILL.send(process);
        }
    }

    pub fn killed(&self) -> Vec<Pid> {
        self.killed.iter().copied().collect()
    }

    /// The relays that need their final signal. Of a chain of relays, only the outermost does.
    pub fn relays(&self) -> &[Relay] {
        &self.outermost_relays
    }
}

/// The signals that a job's relays have had. SIGKILL is repeated until the job is gone, but a final
/// signal must not be, because each repeat delays sudo-rs by another two seconds.
#[derive(Default)]
pub struct RelaySignals(Vec<(Signal, Identity)>);

impl RelaySignals {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn record(&mut self, signal: Signal, relay: Pid) {
        self.0.push((signal, Identity::of_visible_or_hidden(relay)));
    }

    pub fn send(&mut self, signal: Signal, relay: Pid) {
        self.record(signal, relay);
        signal.send(relay);
    }

    /// Has `send` deliver the final signal to each of `relays` that hasn't had that signal.
    pub fn send_final(&mut self, relays: &[Relay], mut send: impl FnMut(Signal, Pid)) {
        for relay in relays {
            if let Some(identity) = Identity::of(relay.pid)
                && !self.0.contains(&(relay.final_signal, identity))
            {
                self.0.push((relay.final_signal, identity));
                send(relay.final_signal, relay.pid);
            }
        }
    }
}
