//! Lets nested runs free their locks while their job is being killed.
//!
//! Only a nested run's own guard (or the holder of an `acquire --while`) knows how to free its lock. We
//! therefore spare those *lock keepers* and kill every other process, including the nested tasklock. A
//! lock keeper then notices the death, cleans up and exits by itself. Nested locks are thus freed from
//! the inside out, and the next run to acquire the outer lock finds the inner locks free.

use std::collections::HashSet;
use std::iter;
use std::time::Duration;

use super::{holder_process, nesting};
use crate::process::kill::{KillRound, Relay};
use crate::process::table::scan;
use crate::sys::host::LOOKUP_PROCESS_NAME;
use crate::sys::process_table::{self, State};
use crate::sys::{Pid, Signal, Tick};

/// How long nested runs get to free their locks once all other processes are dead. Without a limit,
/// the outer lock would stay held for as long as a nested run's store was down.
const TIME_TO_FREE_LOCKS: Duration = Duration::from_secs(5);

/// The lock keepers of one job, through all rounds of SIGKILL.
pub struct LockKeepers {
    /// The job's main process. It is no lock keeper, although it has its guard's name until its exec.
    main: Pid,
    /// The lock keepers that the current round has found.
    spared: HashSet<Pid>,
    /// Since when nothing but lock keepers has been left.
    alone_since: Option<Tick>,
}

impl LockKeepers {
    pub fn of_job(main: Pid) -> LockKeepers {
        LockKeepers {
            main,
            spared: HashSet::new(),
            alone_since: None,
        }
    }

    /// Like [`KillRound::kill_trees`], but spares the lock keepers.
    pub fn kill_others(&mut self, round: &mut KillRound, roots: Vec<Pid>) {
        scan::walk(roots, |pid| {
            // Reading a command line can block, so only do that if there can be a lookup to spare.
            let is_keeper = frees_lock(pid) || (self.has_spared_parent(pid) && is_lookup(pid));
            if is_keeper && pid != self.main {
                self.spared.insert(pid);
            } else {
                round.kill(pid);
            }
        });
    }

    fn has_spared_parent(&self, pid: Pid) -> bool {
        !self.spared.is_empty()
            && process_table::parent(pid).is_some_and(|parent| self.spared.contains(&parent))
    }

    pub fn spared(&self) -> impl Iterator<Item = Pid> {
        self.spared.iter().copied()
    }

    /// The relays that need their final signal from us, because no nested guard is going to send it.
    pub fn unguarded_relays(&self, round: &KillRound) -> Vec<Relay> {
        let mut relays = round.relays().to_vec();
        relays.retain(|relay| {
            let mut lineage = iter::successors(Some(relay.pid), |&pid| process_table::parent(pid));
            !lineage.any(|pid| self.spared.contains(&pid))
        });
        relays
    }

    /// Resumes the lock keepers that are stopped, or kills them all if their time is up.
    pub fn finish_round(&mut self, round: &KillRound) {
        // The time only starts when the job's own processes are dead. A nested run's lock must stay held
        // until then, and its guard may be the only process with the lock file open.
        let has_exited = |pid| process_table::state(pid).has_exited();
        let are_alone = !self.spared.is_empty()
            && round.relays().is_empty()
            && round.killed().into_iter().all(has_exited);
        self.alone_since = are_alone.then(|| self.alone_since.unwrap_or_else(Tick::now));

        let is_overdue = are_alone && !self.are_awaited();
        for keeper in self.spared.drain() {
            if is_overdue {
                Signal::KILL.send(keeper);
            } else if process_table::state(keeper) == State::Stopped {
                Signal::CONT.send(keeper);
            }
        }
    }

    /// Whether only lock keepers are left, and they still have time.
    pub fn are_awaited(&self) -> bool {
        self.alone_since
            .is_some_and(|since| Tick::now() < since + TIME_TO_FREE_LOCKS)
    }
}

/// Whether `pid` is responsible for freeing a nested run's lock, or is looking up the address of
/// the Redis server for such a process.
pub fn is_lock_keeper(pid: Pid) -> bool {
    frees_lock(pid) || is_lookup(pid)
}

fn frees_lock(pid: Pid) -> bool {
    let name = process_table::name(pid).unwrap_or_default();
    name.starts_with(nesting::GUARD_PREFIX) || name.starts_with(holder_process::NAME_PREFIX)
}

fn is_lookup(pid: Pid) -> bool {
    scan::program_name(pid) == LOOKUP_PROCESS_NAME
}
