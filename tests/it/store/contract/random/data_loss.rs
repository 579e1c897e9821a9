//! Mutual exclusion on each store by itself, while the store loses data.
//!
//! In Redis, a run that starts right after a loss may overlap with a holder that hasn't noticed the loss
//! yet. So the rules are about the runs that the store has *confirmed* since the last loss, by a grant or a
//! renewal:
//!
//! - The confirmed runs never exceed what the lock allows. With lock files, this holds for all runs.
//! - A holder loses its lock only if another run was granted the lock while the holder was unconfirmed.
//! - A writer that a holder keeps out is skipped, instead of being delayed by the recovery pause.

use std::fs;

use proptest::collection::vec;
use proptest::sample::select;
use tasklock::config::url::TlsFiles;
use tasklock::model::{Acquire, Refresh, Skip};
use tasklock::store::Location;

use super::rules::check_exclusion;
use super::world::BEGIN;
use super::{in_own_process, try_all, try_random};
use crate::support::Scratch;
use crate::support::clock::{Clock, hurry_time_limits};
use crate::support::redis::Server;
use crate::support::store::{Client, PREFIX, SUCCEEDED, TRY, location};

const KEYS: [&str; 2] = ["task_lock:job", "{task_lock:job}:state"];

/// The numbers count the current holders, oldest first.
#[derive(Clone, Copy, Debug)]
enum Step {
    Writer,
    Reader,
    /// A reader that is nested in the oldest holder.
    NestedReader,
    Renew(usize),
    Finish(usize),
    /// Redis restarts empty, or a cleanup job deletes every file.
    LoseAll,
    /// Redis saves a snapshot. The step loses nothing.
    Save,
    /// Redis restarts with the snapshot, or fails over to a replica that is behind.
    Restore,
    DeleteFile(&'static str),
}

struct Holder {
    run: Client,
    is_confirmed: bool,
    may_be_lost: bool,
    /// Whether this run has been a holder while it or another holder may have lost the lock.
    has_overlapped: bool,
}

struct LossyStore<'a> {
    server: &'a Server,
    directory: Scratch,
    location: Location,
    holders: Vec<Holder>,
}

impl LossyStore<'_> {
    /// Takes a step, and returns whether it had any effect.
    fn take(&mut self, step: Step) -> bool {
        match step {
            Step::Writer => self.start(1, Vec::new()),
            Step::Reader => self.start(3, Vec::new()),
            Step::NestedReader => {
                // A nested run dies with an outer run that has lost its lock.
                let outer = self.holders.first().filter(|outer| !outer.may_be_lost);
                let outer = outer.map(|outer| outer.run.claim.holder.id.clone());
                outer.is_some_and(|outer| self.start(3, vec![outer]))
            }
            Step::Renew(index) | Step::Finish(index) if index >= self.holders.len() => false,
            Step::Renew(index) => self.renew(index),
            Step::Finish(index) => {
                self.holders.remove(index).run.release(SUCCEEDED);
                true
            }
            Step::Save => {
                self.copy_keys("", "saved:");
                true
            }
            Step::Restore => {
                self.copy_keys("saved:", "");
                self.note_loss()
            }
            Step::LoseAll => {
                self.server.command(&[&["DEL"], &KEYS[..]].concat());
                for entry in fs::read_dir(self.directory.path()).unwrap() {
                    fs::remove_file(entry.unwrap().path()).unwrap();
                }
                self.note_loss()
            }
            Step::DeleteFile(name) => {
                fs::remove_file(self.directory.file(name)).is_ok() && self.note_loss()
            }
        }
    }

    fn start(&mut self, slots: u32, ancestors: Vec<String>) -> bool {
        let who = if slots == 1 { "a writer" } else { "a reader" };
        let mut run = Client::new(&self.location, who);
        run.claim.slots = slots;
        run.claim.ancestors = ancestors;
        let reply = run.request(TRY);
        if let Acquire::Skipped(Skip::Paused { pause, held, .. }) = &reply {
            assert!(
                pause.is_recovery() && (slots > 1 || held.is_none()),
                "{reply:?}"
            );
        }
        if !matches!(reply, Acquire::Granted(_)) {
            return false;
        }

        for holder in &mut self.holders {
            holder.may_be_lost |= !holder.is_confirmed;
        }
        self.holders.push(Holder {
            run,
            is_confirmed: true,
            may_be_lost: false,
            has_overlapped: false,
        });

        let has_overlap = self.holders.iter().any(|holder| holder.may_be_lost);
        for holder in &mut self.holders {
            holder.has_overlapped |= has_overlap;
        }
        true
    }

    fn renew(&mut self, index: usize) -> bool {
        let holder = &mut self.holders[index];
        let was_confirmed = holder.is_confirmed;
        holder.is_confirmed = true;

        if let Refresh::Lost(loss) = holder.run.refresh() {
            // If two runs overlap after a loss, either of them may be the one that has to stop.
            assert!(
                holder.has_overlapped,
                "a healthy run has lost its lock: {loss:?}"
            );
            self.holders.remove(index);
            return true;
        }
        !was_confirmed
    }

    fn copy_keys(&self, from: &str, to: &str) {
        for key in KEYS {
            let target = format!("{to}{key}");
            self.server.command(&["DEL", &target]);
            self.server
                .command(&["COPY", &format!("{from}{key}"), &target]);
        }
    }

    /// Returns whether the loss concerns any holder.
    fn note_loss(&mut self) -> bool {
        for holder in &mut self.holders {
            holder.is_confirmed = false;
        }
        !self.holders.is_empty()
    }

    fn check(&self) {
        let counts = |holder: &&Holder| holder.is_confirmed || self.location.is_local();
        let counted = self.holders.iter().filter(counts);
        check_exclusion(&counted.map(|holder| &holder.run.claim).collect::<Vec<_>>());
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Redis,
    LockFiles,
}

/// Takes the steps on an empty store, and then lets every holder renew. Returns whether the last step had
/// any effect.
fn play(kind: Kind, clock: &Clock, server: &Server, steps: &[Step]) -> bool {
    server.command(&["FLUSHALL"]);
    let directory = Scratch::new();
    let url = match kind {
        Kind::Redis => server.unix_url(),
        Kind::LockFiles => format!("local:{}", directory.path().display()),
    };
    let mut store = LossyStore {
        server,
        directory,
        location: location(&url, &TlsFiles::default(), PREFIX),
        holders: Vec::new(),
    };

    let mut now = BEGIN;
    let mut take = |store: &mut LossyStore<'_>, step| {
        now += 1;
        clock.stop_at(now);
        let has_effect = store.take(step);
        store.check();
        has_effect
    };

    let mut has_effect = false;
    for &step in steps {
        has_effect = take(&mut store, step);
    }
    for index in (0..store.holders.len()).rev() {
        take(&mut store, Step::Renew(index));
    }
    has_effect
}

fn check_exclusion_despite_losses(kind: Kind, losses: &[Step]) {
    use Step::{Finish, LoseAll, NestedReader, Reader, Renew, Writer};

    in_own_process(|clock, server| {
        // Each run would retry for half a second behind a holder whose record is lost, so skip that time.
        if matches!(kind, Kind::LockFiles) {
            hurry_time_limits();
        }

        let few = [Writer, Reader, Renew(0), Renew(1), Finish(0), LoseAll];
        try_all(5, &few, |steps| play(kind, clock, server, steps));

        let all = [
            &few[..],
            losses,
            &[NestedReader, Reader, Renew(2), Finish(1)],
        ]
        .concat();
        try_random(150, &vec(select(all), 1..25), |steps| {
            play(kind, clock, server, &steps);
        });
    });
}

/// Tries many sequences of grants, renewals and releases, during which Redis loses all its data or goes
/// back to a snapshot. The runs that were granted or have renewed the lock since the last loss must
/// never be more than the lock allows.
#[test]
#[ignore = "slow"]
fn holders_exclude_each_other_although_redis_loses_data() {
    check_exclusion_despite_losses(Kind::Redis, &[Step::Save, Step::Restore]);
}

/// Tries many sequences of grants, renewals and releases, during which the lock files of slots 0 and 1
/// or the state file are deleted. There must never be more holders than the lock allows.
#[test]
#[ignore = "slow"]
fn holders_exclude_each_other_although_files_are_deleted() {
    let files = ["job.lock", "job.lock.1", "job.tasklock"];
    check_exclusion_despite_losses(Kind::LockFiles, &files.map(Step::DeleteFile));
}
