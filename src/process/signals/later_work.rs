//! Tells which processes a command started after it had survived a signal. That signal can't cancel
//! them. For example, someone presses Ctrl-C in a Python REPL, goes on working, starts a server in the
//! background, and exits.
//!
//! A command has survived a signal if it is still running [`TIME_TO_REACT`] later. Whatever exists by
//! then is *earlier work*, so a step that was forked just as the signal arrived is never spared.

use std::collections::HashSet;

use crate::model::TIME_TO_REACT;
use crate::process::table::snapshot::Snapshot;
use crate::sys::{Pid, Tick};

#[derive(Debug, Default)]
pub enum LaterWork {
    /// The command hasn't survived a signal.
    #[default]
    None,
    /// The command has until this time to exit because of the latest signal.
    Reacting(Tick),
    Survived {
        earlier_work: HashSet<Pid>,
    },
    /// The command has exited, and these processes are the later work that it has left behind.
    Known(HashSet<Pid>),
}

impl LaterWork {
    pub fn signal_received(&mut self, now: Tick) {
        *self = LaterWork::Reacting(now + TIME_TO_REACT);
    }

    /// When [`LaterWork::observe`] has to be called.
    pub fn next_snapshot(&self) -> Option<Tick> {
        match self {
            LaterWork::Reacting(until) => Some(*until),
            _ => None,
        }
    }

    /// Takes a snapshot of the job while the command is running.
    pub fn observe(&mut self, processes: &Snapshot, now: Tick) {
        if self.next_snapshot().is_some_and(|time| now >= time) {
            let earlier_work = processes.iter().map(|process| process.pid).collect();
            *self = LaterWork::Survived { earlier_work };
        }
    }

    /// Settles the answer with the first snapshot after the command's exit. A child of earlier work
    /// isn't later work, even if it is orphaned afterwards.
    pub fn main_exited(&mut self, processes: &Snapshot) {
        match self {
            LaterWork::Reacting(_) => *self = LaterWork::None,
            LaterWork::Survived { earlier_work } => {
                let orphans = processes.iter().filter(|process| process.parent.is_none());
                let mut roots = Vec::from_iter(orphans.map(|orphan| orphan.pid));
                roots.retain(|pid| !earlier_work.contains(pid));

                let later_work = processes.with_descendants(&roots);
                *self = LaterWork::Known(later_work.iter().map(|process| process.pid).collect());
            }
            LaterWork::None | LaterWork::Known(_) => {}
        }
    }

    pub fn contains(&self, pid: Pid) -> bool {
        matches!(self, LaterWork::Known(pids) if pids.contains(&pid))
    }
}
