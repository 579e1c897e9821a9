//! The queue of waiting runs.
//!
//! The kernel doesn't wake flock(2) waiters in any guaranteed order, and it knows nothing about
//! slots, reservations or pauses. So the waiters keep a queue of their own, in three kinds of files:
//!
//! | File | Says | Written by |
//! |---|---|---|
//! | the [list] | in which order the waiters may start | the process that has locked the state file |
//! | a [ticket] per waiter | whether the waiter is alive, and who it is | the waiter |
//! | a [bell] per waiter | that the waiter should make an attempt now | the process that has changed the lock |
//!
//! An entry in the list counts only while its ticket is live. A request examines just the tickets
//! that it needs, usually one, and removes the entries that no longer count. A waiter that was only
//! suspended puts its entry back, and its ticket number gives it its old place.
//!
//! # Properties to keep
//!
//! 1. **The cost of a handover doesn't depend on the length of the queue.** A request examines only the
//!    tickets that it needs, usually one. It does read the whole list, but the entries are tiny and
//!    need no parsing. A waiter's poll rehearses the rules on a copy of the state without locking
//!    anything, and locks the state file only if the result would change something. The rules in
//!    `src/store/local/state` must be idempotent, because otherwise every poll would see a change.
//! 2. **A freed slot is taken at once, and no waiter spins.** A process that changes the lock wakes the
//!    first waiter, and a waiter that starts or gives up wakes the next. A run that keeps waiting wakes
//!    nobody. Polling covers what nobody announces, such as a crash or the end of a pause: the first
//!    waiter polls ten times a second, and the waiters further back less often, down to every three
//!    seconds.
//! 3. **A suspended waiter blocks nobody for more than five seconds.** A waiter doesn't keep any lock
//!    file locked, so it can't block a nested run either. Readers wait behind a waiting writer only
//!    because of their place in the queue. A waiter that stops touching its ticket is passed over, and
//!    gets its place back when it continues. Ctrl-Z is delayed while a process has the state file
//!    locked. SIGSTOP can't be delayed, so in that case runs with `--wait` keep waiting, and the error
//!    of any other request names the suspended process.
//! 4. **Waiters are as visible as in Redis,** as far as the space for their tickets allows.
//! 5. **Users who share a directory don't damage each other by accident.** Ticket numbers are based on
//!    the time and aren't reused, so a killed waiter's files are in nobody's way, even if only their
//!    owner can delete them. Each user sweeps old files separately.
//! 6. **Losing the queue's files never lets two jobs overlap,** because mutual exclusion doesn't depend
//!    on the queue. If the queue's files are deleted or damaged, each waiter restores its ticket and
//!    its entry, under its old number.

mod bell;
mod list;
mod ticket;

use std::collections::BTreeSet;

pub use self::bell::Bell;
use self::list::{Entry, PipelineHash};
use self::ticket::Liveness;
pub use self::ticket::{LiveTicket, Ticket, TicketRecord};
use super::files::LockFiles;
use super::now;
use super::state::State;
use super::state_file::StateFile;
use crate::model::{Claim, Holder, StoreTime, Waiter};

/// How many waiters `status` lists. Redis lists as many.
const WAITERS_SHOWN: usize = 100;

/// How many ticket numbers to try before giving up. A number is normally free, because it is based
/// on the time.
const NUMBERS_TO_TRY: u64 = 5;

/// The waiters that a run takes turns with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Line {
    Everyone,
    /// The lock is reserved for this pipeline, so its steps wait only for each other.
    Steps(PipelineHash),
    /// The runs that are nested in a holder. They don't have to wait for anyone in the queue, which
    /// may be waiting for that holder. The line only decides which of them is woken.
    Nested,
}

impl Line {
    pub fn of(claim: &Claim, state: &State, now: StoreTime) -> Line {
        if state.is_nested(claim, now) {
            return Line::Nested;
        }
        match &claim.holder.step_of {
            Some(pipeline) if state.is_reserved_for(pipeline, now) => Line::steps_of(pipeline),
            _ => Line::Everyone,
        }
    }

    fn steps_of(pipeline: &str) -> Line {
        Line::Steps(PipelineHash::of(pipeline))
    }

    fn includes(self, entry: &Entry) -> bool {
        match self {
            Line::Everyone => true,
            Line::Steps(pipeline) => entry.pipeline == Some(pipeline),
            Line::Nested => entry.is_nested,
        }
    }
}

/// A copy of a lock's queue. Changes take effect when it is [saved](Queue::save).
pub struct Queue<'a> {
    files: &'a LockFiles,
    /// The list as it was read.
    stored: Vec<Entry>,
    /// The list with our changes, sorted by [`Entry::rank`].
    entries: Vec<Entry>,
    /// The ticket numbers of the killed waiters that we have come across.
    killed: Vec<u64>,
}

impl<'a> Queue<'a> {
    /// Reads the queue. An unreadable list counts as empty, because mutual exclusion doesn't depend on
    /// the queue, and a run that is out of order is better than a run that fails.
    pub fn read(files: &'a LockFiles) -> Queue<'a> {
        let entries = list::read(&files.queue_path()).unwrap_or_default();
        Queue {
            files,
            stored: entries.clone(),
            entries,
            killed: Vec::new(),
        }
    }

    pub fn has_changed(&self) -> bool {
        self.entries != self.stored
    }

    /// Writes the changes. The caller must have locked the state file before it read the queue.
    pub fn save(&mut self) {
        for number in self.killed.drain(..) {
            ticket::delete(self.files, number);
        }

        // If the disk is full, a new waiter waits without a place, and tries to join again later.
        if self.has_changed() {
            let _ = list::write(&self.files.queue_path(), &self.entries);
        }
    }

    /// Creates a ticket for the back of the queue. Returns `None` if its file can't be created. The
    /// run can still wait without a ticket, but every run that has one goes first.
    pub fn new_ticket(&self, now: StoreTime) -> Option<Ticket> {
        // The number is at least the time in microseconds. It therefore comes after the numbers of
        // suspended waiters, which aren't in the list, and differs from those of leftover files.
        let last = self.stored.iter().map(|entry| entry.ticket).max();
        let first = last.map_or(0, |last| last + 1).max(now.as_micros());
        (first..first + NUMBERS_TO_TRY).find_map(|number| Ticket::create(self.files, number))
    }

    /// Adds the entry for `ticket`, or brings it up to date. `goes_first` says whether the waiter had
    /// been moved to the front before its entry was removed.
    pub fn join(&mut self, ticket: u64, holder: &Holder, line: Line, goes_first: bool) {
        let is_nested = line == Line::Nested;
        if let Some(index) = self.index_of(ticket) {
            self.entries[index].is_nested = is_nested;
            return;
        }

        let entry = Entry {
            ticket,
            goes_first,
            is_nested,
            pipeline: holder.step_of.as_deref().map(PipelineHash::of),
        };
        let index = self
            .entries
            .partition_point(|other| other.rank() < entry.rank());
        self.entries.insert(index, entry);
    }

    /// Whether the waiter with this ticket has been moved to the front.
    pub fn goes_first(&self, ticket: u64) -> bool {
        self.index_of(ticket)
            .is_some_and(|index| self.entries[index].goes_first)
    }

    pub fn leave(&mut self, ticket: u64) {
        self.entries.retain(|entry| entry.ticket != ticket);
    }

    /// Moves the waiting steps of the pipeline that has the lock to the front. They stay there even
    /// if the pipeline's running step crashes or loses the lock.
    pub fn move_steps_to_front(&mut self, state: &State, now: StoreTime) {
        let Some(pipeline) = state.current_pipeline(now) else {
            return;
        };

        let steps = Line::steps_of(pipeline);
        for entry in &mut self.entries {
            entry.goes_first |= steps.includes(entry);
        }
        self.entries.sort_by_key(Entry::rank);
    }

    /// Where the waiter with this ticket stands in `line`, counted from 1.
    pub fn position(&self, ticket: u64, line: Line) -> Option<usize> {
        let ahead = &self.entries[..self.index_of(ticket)?];
        Some(ahead.iter().filter(|entry| line.includes(entry)).count() + 1)
    }

    /// Finds the first live waiter in `line`, and removes the entries before it.
    pub fn first(&mut self, line: Line) -> Option<LiveTicket> {
        self.first_among(self.entries.len(), line)
    }

    /// Finds a live waiter in `line` that is ahead of the waiter with this ticket, preferably the one
    /// directly ahead. Removes the killed waiters in between.
    pub fn ahead_of(&mut self, ticket: u64, line: Line) -> Option<LiveTicket> {
        let own_index = self.index_of(ticket)?;
        let mut killed = BTreeSet::new();
        let mut predecessor = None;

        let ahead = self.entries[..own_index].iter();
        for entry in ahead.rev().filter(|entry| line.includes(entry)) {
            match ticket::check(self.files, entry.ticket) {
                Liveness::Gone => {
                    killed.insert(entry.ticket);
                    continue;
                }
                Liveness::Live(ticket) => predecessor = Some(ticket),
                // On an overloaded host, many waiters are late. Removing their entries would only
                // add to the load, so a stalled waiter stays until it is in the way at the front.
                Liveness::Stalled => {}
            }
            break;
        }
        self.remove(&killed);
        self.killed.extend(killed);

        predecessor.or_else(|| self.first_among(self.index_of(ticket)?, line))
    }

    /// Like [`Queue::first`], but considers only the first `count` entries.
    fn first_among(&mut self, count: usize, line: Line) -> Option<LiveTicket> {
        let mut passed_over = BTreeSet::new();
        let mut first = None;

        for entry in self.entries[..count]
            .iter()
            .filter(|entry| line.includes(entry))
        {
            match ticket::check(self.files, entry.ticket) {
                Liveness::Live(ticket) => {
                    first = Some(ticket);
                    break;
                }
                Liveness::Stalled => {}
                Liveness::Gone => self.killed.push(entry.ticket),
            }
            passed_over.insert(entry.ticket);
        }
        self.remove(&passed_over);
        first
    }

    /// Saves the queue, unlocks the state file, and wakes the waiters that may be able to start now,
    /// which are the first of each line. Returns the state.
    ///
    /// A run that keeps waiting must not call this, or two waiters could wake each other forever.
    pub fn save_and_wake(mut self, state_file: StateFile) -> State {
        let pipeline = state_file.state().current_pipeline(now());
        let mut lines = vec![Line::Everyone, Line::Nested];
        lines.extend(pipeline.map(Line::steps_of));

        let firsts = lines.into_iter().filter_map(|line| self.first(line));
        let tickets: BTreeSet<u64> = firsts.map(|ticket| ticket.number).collect();
        self.save();

        // Unlock the state file first, because the waiters need it at once.
        let state = state_file.close();
        for number in tickets {
            ticket::wake(self.files, number);
        }
        state
    }

    /// Describes the live waiters at the front, and counts all waiters.
    pub fn describe(&self) -> (Vec<TicketRecord>, u32) {
        let mut records = Vec::new();
        let mut live = 0;

        let mut unexamined = self.entries.iter();
        while live < WAITERS_SHOWN
            && let Some(entry) = unexamined.next()
        {
            if let Liveness::Live(ticket) = ticket::check(self.files, entry.ticket) {
                live += 1;
                records.extend(ticket.read());
            }
        }

        (records, (live + unexamined.len()) as u32)
    }

    fn index_of(&self, ticket: u64) -> Option<usize> {
        self.entries.iter().position(|entry| entry.ticket == ticket)
    }

    fn remove(&mut self, tickets: &BTreeSet<u64>) {
        if !tickets.is_empty() {
            self.entries
                .retain(|entry| !tickets.contains(&entry.ticket));
        }
    }
}

/// Deletes the files of the waiter with this ticket if it has been killed.
pub fn delete_if_killed(files: &LockFiles, ticket: u64) {
    if matches!(ticket::check(files, ticket), Liveness::Gone) {
        ticket::delete(files, ticket);
    }
}

impl From<TicketRecord> for Waiter {
    fn from(record: TicketRecord) -> Waiter {
        Waiter {
            holder: record.holder,
            since: record.since,
            sequence: record.sequence,
            wait_limit: record.wait_limit,
            ..Waiter::default()
        }
    }
}
