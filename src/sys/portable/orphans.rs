//! Keeps track of a command's orphans on a system without subreapers.
//!
//! When a process exits, its children are handed to PID 1, and nothing links them to the command
//! anymore. We count a process as part of the command's job if any of these holds:
//!
//! - It is in the process group that the command leads.
//! - It has inherited the run's [`Marker`].
//! - We have seen it among the job's descendants, which we list a few times per second.
//! - Its parent is part of the job.
//!
//! So we miss a process only if it isn't in the command's process group, has lost the marker, and
//! loses its parent before we first see it. The marker can also identify a process that isn't a
//! descendant, such as an application that the job has started with open(1). A process that keeps
//! forking and exiting can stay ahead of the search.
//!
//! We search all processes only when the job has to be stopped or awaited, because a regular search
//! would waste CPU time even while the job is idle.

use std::time::Duration;

pub use super::marker::Marker;
use super::process_table;
use crate::sys::process_table::Identity;
use crate::sys::{Pid, Tick};

/// The shortest and the longest time between two updates while the command is running.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(250);
const LONGEST_INTERVAL: Duration = Duration::from_secs(5);

/// The pause after an update is the update's duration times this factor. That limits the CPU time
/// that we spend on a job with very many processes.
const PAUSE_FACTOR: u32 = 250;

/// The time between checks after the command has exited. Nothing tells us when an orphan exits, so
/// this is how long the lock may stay held after the last orphan is gone.
const INTERVAL_AFTER_EXIT: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub struct OrphanTracker {
    command: Pid,
    marker: Marker,
    /// The job's processes that we have seen so far.
    known: Vec<Identity>,
    /// Whether a process group with the command's ID is still the command's. Once the command and
    /// its group are gone, the ID may be reused.
    owns_group_id: bool,
    next_update: Tick,
    /// The result of the last search, if the command had exited by then.
    last_search: Option<Search>,
}

#[derive(Debug)]
struct Search {
    finished_at: Tick,
    orphans: Vec<Pid>,
}

impl Search {
    /// Whether the search is recent, and all the orphans that it found are still running.
    fn is_current(&self) -> bool {
        Tick::now() < self.finished_at + LONGEST_INTERVAL
            && !self.orphans.is_empty()
            && !self.orphans.iter().any(|&pid| has_exited(pid))
    }
}

impl OrphanTracker {
    /// Starts tracking the job of `command`, which the caller has just started.
    pub fn new(command: Pid, marker: Marker) -> OrphanTracker {
        OrphanTracker {
            command,
            marker,
            known: Vec::from_iter(Identity::of(command)),
            owns_group_id: true,
            next_update: Tick::now() + SHORTEST_INTERVAL,
            last_search: None,
        }
    }

    /// Returns when the caller should next call [`OrphanTracker::update_if_due`] and check whether
    /// the orphans have exited. Only the Linux implementation returns `None`.
    pub fn next_update(&self) -> Option<Tick> {
        Some(self.next_update)
    }

    /// Records the job's current descendants, so that we can recognize them later as orphans.
    pub fn update_if_due(&mut self) {
        let started_at = Tick::now();
        if started_at < self.next_update {
            return;
        }

        self.forget_reusable_ids();
        self.remember(&with_descendants(self.known_pids()));

        let pause = Tick::now().since(started_at) * PAUSE_FACTOR;
        self.next_update = Tick::now() + pause.clamp(SHORTEST_INTERVAL, LONGEST_INTERVAL);
    }

    /// Returns the job's topmost processes: its orphans, and the command if it is still running.
    ///
    /// This usually searches all processes, which takes tens of milliseconds. If the command has
    /// exited, it also brings the next update forward.
    pub fn search(&mut self) -> Vec<Pid> {
        let topmost = match &self.last_search {
            // The wait for an orphan can take hours, so avoid searching again at every check.
            Some(search) if search.is_current() => search.orphans.clone(),
            _ => self.search_all_processes(),
        };

        if !topmost.contains(&self.command) {
            self.next_update = Tick::now() + INTERVAL_AFTER_EXIT;
        }
        topmost
    }

    fn search_all_processes(&mut self) -> Vec<Pid> {
        // If a process forks and exits while we are searching, we find neither the process nor its
        // child. So look a second time before concluding that the job is gone.
        let mut pids = self.find_running_processes();
        if pids.is_empty() {
            pids = self.find_running_processes();
        }
        self.remember(&pids);

        let children: Vec<_> = pids
            .iter()
            .flat_map(|&pid| process_table::children(pid))
            .collect();
        pids.retain(|pid| !children.contains(pid));

        self.last_search = (!pids.contains(&self.command)).then(|| Search {
            finished_at: Tick::now(),
            orphans: pids.clone(),
        });
        pids
    }

    /// Lists the processes that we have seen before, those that are in the command's process group
    /// or have the marker, and the descendants of all of them.
    fn find_running_processes(&mut self) -> Vec<Pid> {
        self.forget_reusable_ids();
        let mut pids = self.known_pids();

        // A process that is older than tasklock can't have the marker, so don't check it.
        let earliest_start = Identity::of(Pid::current()).map_or(0, |us| us.started_at);
        for process in process_table::all() {
            let is_in_job = self.is_in_command_group(process.pid)
                || (process.started_at >= earliest_start && self.marker.is_on(process.pid));
            if is_in_job && !pids.contains(&process.pid) {
                pids.push(process.pid);
            }
        }

        let mut pids = with_descendants(pids);
        pids.retain(|&pid| !has_exited(pid));
        pids
    }

    /// Forgets the processes and the process group that no longer exist, because their IDs may be
    /// given to unrelated processes.
    fn forget_reusable_ids(&mut self) {
        self.known.retain(|known| known.exists());

        if !self.known_pids().contains(&self.command) {
            let is_pid_reused = Identity::of(self.command).is_some();
            if is_pid_reused || !self.command.group_exists() {
                self.owns_group_id = false;
            }
        }
    }

    fn is_in_command_group(&self, pid: Pid) -> bool {
        self.owns_group_id && pid.group() == Some(self.command)
    }

    fn known_pids(&self) -> Vec<Pid> {
        self.known.iter().map(|known| known.pid).collect()
    }

    fn remember(&mut self, pids: &[Pid]) {
        for &pid in pids {
            if !self.known.iter().any(|known| known.pid == pid) {
                self.known.extend(Identity::of(pid));
            }
        }
    }
}

fn has_exited(pid: Pid) -> bool {
    process_table::state(pid).has_exited()
}

/// Returns `pids` followed by all of their descendants.
fn with_descendants(mut pids: Vec<Pid>) -> Vec<Pid> {
    let mut index = 0;
    while let Some(&parent) = pids.get(index) {
        for child in process_table::children(parent) {
            if !pids.contains(&child) {
                pids.push(child);
            }
        }
        index += 1;
    }
    pids
}
