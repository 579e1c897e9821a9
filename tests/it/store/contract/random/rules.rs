//! A simple model of the lock rules in `docs/design.md`, which the stores' replies have to agree with.
//! Comparing the stores with each other would miss a mistake that both of them make.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tasklock::model::{Acquire, Claim, EndReservation, Skip, Slot, Status, StoreTime};

#[derive(Default)]
pub(super) struct Rules {
    /// The waiting runs, in order of arrival.
    waiters: Vec<Waiter>,
    /// The IDs of the runs whose first request was refused.
    refused: BTreeSet<String>,
    /// The IDs of the runs that have been granted the lock.
    granted: BTreeSet<String>,
    /// The claim and the start time of each run, by ID.
    runs: BTreeMap<String, (Claim, u64)>,
    /// The highest number that was recorded for each source.
    highest: BTreeMap<String, u64>,
    /// The `--once-key` whose work is done.
    done_key: Option<String>,
    key_done_at: Option<StoreTime>,
    last_success: Option<StoreTime>,
    /// The first run that was granted the lock for the latest due time of `--cron`.
    due_taken_by: Option<Claim>,
    /// The pipelines whose last step is done, and that haven't been rerun since.
    finished: BTreeSet<String>,
    /// The unfinished pipelines whose reservation a user has cancelled with `stop`.
    cancelled: BTreeSet<String>,
    /// The IDs of the runs that a user has asked to stop.
    asked_to_stop: BTreeSet<String>,
    /// The IDs of the runs that `stop` has ended.
    stopped: BTreeSet<String>,
    pub(super) was_set_back: bool,
}

struct Waiter {
    id: String,
    step_of: Option<String>,
    /// The run's pipeline has had the lock during the wait.
    goes_first: bool,
}

/// The lock just before and just after a request.
pub(super) struct Change<'a> {
    pub(super) before: &'a Status,
    pub(super) after: &'a Status,
}

impl Rules {
    /// The IDs of the waiting runs, in the order in which they have to start.
    pub(super) fn queue(&self) -> Vec<&str> {
        let mut waiters: Vec<&Waiter> = self.waiters.iter().collect();
        waiters.sort_by_key(|waiter| !waiter.goes_first);
        waiters
            .into_iter()
            .map(|waiter| waiter.id.as_str())
            .collect()
    }

    pub(super) fn begin(&mut self, claim: &Claim, started_at: u64) {
        let id = claim.holder.id.clone();
        self.runs.insert(id, (claim.clone(), started_at));
    }

    pub(super) fn stop_waiting(&mut self, id: &str) {
        self.waiters.retain(|waiter| waiter.id != id);
    }

    /// Notes whom a user's `stop` affects, for rule 10.
    pub(super) fn stop(&mut self, before: &Status, is_forced: bool) {
        for slot in before.held() {
            if let Some(pipeline) = &slot.reserved_for {
                if !self.finished.contains(pipeline) {
                    self.cancelled.insert(pipeline.clone());
                }
            } else if is_forced {
                self.stopped.insert(slot.holder.id.clone());
            } else {
                self.asked_to_stop.insert(slot.holder.id.clone());
            }
        }
    }

    /// Rule 10: a cancelled pipeline doesn't continue, and a stopped run uses up no attempt.
    fn check_effects_of_stop(&self, claim: &Claim, reply: &Acquire) {
        if let Some(pipeline) = &claim.holder.step_of
            && self.cancelled.contains(pipeline)
        {
            assert!(
                matches!(reply, Acquire::Skipped(_)),
                "{pipeline} was cancelled: {reply:?}"
            );
        }

        if let Acquire::Skipped(Skip::FailedInPeriod(attempts)) = reply {
            let unstopped = self.granted.difference(&self.stopped).count();
            assert!(
                unstopped >= *attempts as usize,
                "a stopped run has used up an attempt"
            );
        }
    }

    pub(super) fn check_reply(&mut self, claim: &Claim, reply: &Acquire, change: &Change<'_>) {
        let id = &claim.holder.id;
        let is_first_request = !self.queue().contains(&id.as_str());
        if let (Acquire::Granted(_), Some(pipeline)) = (reply, &claim.holder.step_of) {
            self.finished.remove(pipeline);
        }
        self.check_sequence(claim, reply, change);
        self.check_key(claim, reply, change.after.now);
        self.check_rerun(claim, reply, change.after.now);
        self.check_due_time(claim, reply);
        self.check_stops(claim, reply, change);
        self.check_effects_of_stop(claim, reply);

        match reply {
            Acquire::Granted(_) => {
                self.granted.insert(id.clone());
                self.check_grant(claim, change.before);
            }
            Acquire::Queued(_) if is_first_request => self.waiters.push(Waiter {
                id: id.clone(),
                step_of: claim.holder.step_of.clone(),
                goes_first: pipeline_with_lock(change.before)
                    .is_some_and(|pipeline| claim.holder.step_of.as_ref() == Some(pipeline)),
            }),
            Acquire::Queued(_) => {}
            Acquire::Skipped(skip) => {
                self.stop_waiting(id);
                self.check_skip(claim, skip, change);
                if is_first_request {
                    self.refuse(id);
                }
            }
            Acquire::Refused => panic!("every run has a new token"),
        }
    }

    /// Notes that the run with this ID was refused at once, and must therefore not affect others.
    pub(super) fn refuse(&mut self, id: &str) {
        self.refused.insert(id.to_owned());
    }

    fn check_sequence(&mut self, claim: &Claim, reply: &Acquire, change: &Change<'_>) {
        let is_outdated = claim
            .sequence
            .as_ref()
            .is_some_and(|sequence| self.highest.get(&sequence.source) > Some(&sequence.number));
        assert_eq!(
            matches!(reply, Acquire::Skipped(Skip::Outdated(_))),
            is_outdated,
            "{reply:?}"
        );

        let is_in_use_by_others = change.before.held().count()
            > usize::from(own_reservation(claim, change.before).is_some());
        let is_recorded = match reply {
            Acquire::Granted(_) => true,
            Acquire::Skipped(Skip::DoneForKey) => !is_in_use_by_others,
            _ => false,
        };
        if let Some(sequence) = claim.sequence.as_ref().filter(|_| is_recorded) {
            self.highest
                .insert(sequence.source.clone(), sequence.number);
        }

        let stored = change.after.sequences.iter();
        let stored = stored.map(|granted| (granted.source.clone(), granted.number));
        assert_eq!(stored.collect::<BTreeMap<_, _>>(), self.highest);
    }

    /// A key is done from its success until a run with another key gets the lock.
    fn check_key(&mut self, claim: &Claim, reply: &Acquire, now: StoreTime) {
        let has_done_key = claim.once_key.is_some() && claim.once_key == self.done_key;
        let is_done =
            has_done_key && (!claim.is_rerun || self.is_since_start(claim, self.key_done_at, now));

        // The model's start time of a rerun is of no use once the clock has been set back.
        let is_certain = !(claim.is_rerun && self.was_set_back);
        match reply {
            _ if !is_certain => {}
            Acquire::Skipped(Skip::DoneForKey) => assert!(is_done, "the key isn't done"),
            Acquire::Granted(_) | Acquire::Queued(_) => assert!(!is_done, "the key is done"),
            _ => {}
        }

        if matches!(reply, Acquire::Granted(_)) && claim.once_key.is_some() && !has_done_key {
            self.done_key = None;
        }
    }

    /// Rule 11: neither a minimum hold nor an earlier success skips a rerun.
    fn check_rerun(&self, claim: &Claim, reply: &Acquire, now: StoreTime) {
        match reply {
            _ if !claim.is_rerun => {}
            Acquire::Skipped(Skip::MinHold { .. }) => panic!("a minimum hold has skipped a rerun"),
            Acquire::Skipped(Skip::DoneInPeriod(_) | Skip::DoneByPlainRun(_)) => assert!(
                self.is_since_start(claim, self.last_success, now) || self.was_set_back,
                "an earlier success has skipped a rerun"
            ),
            _ => {}
        }
    }

    /// Rule 12: a due time goes to one host, and skips no other runs.
    fn check_due_time(&mut self, claim: &Claim, reply: &Acquire) {
        let due_time = |claim: &Claim| claim.cron_mark.as_ref()?.takes.clone();
        let host = |claim: &Claim| Some(claim.cron_mark.as_ref()?.host.clone());

        let taker = self.due_taken_by.as_ref();
        let taker = taker.filter(|taker| due_time(taker) == due_time(claim));
        let rival = taker.filter(|taker| host(taker) != host(claim));
        let rival = rival.map(|rival| &rival.holder.id);

        match reply {
            Acquire::Skipped(Skip::DueTimeTaken(by)) => {
                assert_eq!(Some(&by.id), rival, "that run hasn't taken the due time");
            }
            Acquire::Granted(_) => {
                assert_eq!(rival, None, "two hosts have got one due time");
                if due_time(claim).is_some() && taker.is_none() {
                    self.due_taken_by = Some(claim.clone());
                }
            }
            _ => {}
        }
    }

    /// Rule 12, for a run that has released the lock without starting its command.
    pub(super) fn give_back_due_time(&mut self, id: &str) {
        self.due_taken_by.take_if(|taker| taker.holder.id == id);
    }

    fn is_since_start(&self, claim: &Claim, time: Option<StoreTime>, now: StoreTime) -> bool {
        let started_at = StoreTime::from_millis(self.runs[&claim.holder.id].1);
        time.is_some_and(|time| started_at < time && time <= now)
    }

    /// Rule 9: the run `newer` may displace the run `older`.
    fn check_displacement(&self, newer: &str, older: &str) {
        let (newer, newer_started_at) = &self.runs[newer];
        let (older, older_started_at) = &self.runs[older];
        assert!(newer.replace.is_some() && !self.refused.contains(&newer.holder.id));
        assert!(
            !newer.is_nested_in(&older.holder),
            "a run has displaced its ancestor"
        );

        let is_in_older_pipeline = older.holder.step_of.is_some()
            && self.granted.iter().any(|id| {
                let (step, started_at) = &self.runs[id];
                step.holder.step_of == older.holder.step_of && started_at < newer_started_at
            });

        // The store orders runs by its clock, which may have been set back in between.
        let is_in_order = older_started_at < newer_started_at || is_in_older_pipeline;
        assert!(
            is_in_order || self.was_set_back,
            "a run has displaced a newer run"
        );

        let pipeline = &newer.holder.step_of;
        let is_same_pipeline = pipeline.is_some() && *pipeline == older.holder.step_of;
        assert!(!is_same_pipeline, "a step has displaced its own pipeline");

        let sequences = older.sequence.as_ref().zip(newer.sequence.as_ref());
        let is_by_older_build = sequences.is_some_and(|(older, newer)| older.is_after(newer));
        assert!(
            !is_by_older_build,
            "an older build has displaced a later build"
        );
    }

    /// Rules 8 and 9, for the holders that a request has asked to stop.
    fn check_stops(&self, claim: &Claim, reply: &Acquire, change: &Change<'_>) {
        for (before, after) in change.before.held().zip(change.after.held()) {
            if before.fence != after.fence || before.successor == after.successor {
                continue;
            }
            assert!(matches!(reply, Acquire::Queued(_)), "{reply:?}");
            assert!(
                !after.is_in_min_hold(after.now) || claim.is_rerun,
                "the newer run will give up"
            );
            self.check_displacement(&claim.holder.id, &after.holder.id);
        }
    }

    /// Rules 2 and 4: a run starts only when it is its turn.
    fn check_grant(&mut self, claim: &Claim, before: &Status) {
        let pipeline = &claim.holder.step_of;
        let is_nested = before
            .held()
            .any(|slot| claim.ancestors.contains(&slot.holder.id));

        let mut rivals = self.queue();
        if own_reservation(claim, before).is_some() {
            rivals.retain(|id| {
                self.waiters
                    .iter()
                    .any(|run| run.id == *id && run.step_of == *pipeline)
            });
        }
        let is_its_turn = rivals.first().is_none_or(|first| *first == claim.holder.id);
        assert!(
            is_its_turn || is_nested,
            "{} has overtaken {rivals:?}",
            claim.holder.id
        );

        self.stop_waiting(&claim.holder.id);
        for waiter in &mut self.waiters {
            waiter.goes_first |= pipeline.is_some() && waiter.step_of == *pipeline;
        }
    }

    /// Rule 1: a skip changes nothing for others. Rule 4 makes an exception for a step that is done.
    fn check_skip(&mut self, claim: &Claim, skip: &Skip, change: &Change<'_>) {
        if let Skip::Replaced(by) = skip {
            self.check_displacement(&by.id, &claim.holder.id);
        }
        if matches!(skip, Skip::DoneInPeriod(None) | Skip::DoneByPlainRun(None)) {
            assert!(
                self.last_success.is_some(),
                "the job is done without a success"
            );
        }

        if skip.means_done() && own_reservation(claim, change.before).is_some() {
            if claim.keep.is_zero() {
                self.finished.extend(claim.holder.step_of.clone());
            }
            Self::check_reservation(claim, claim.keep, change.after);
        } else {
            assert_eq!(holders(change.before), holders(change.after));
        }
    }

    /// Rules 3 and 4, for a holder that has released the lock after its command.
    pub(super) fn check_release(&mut self, claim: &Claim, is_success: bool, after: &Status) {
        let is_step = claim.holder.step_of.is_some();
        if is_success && (!is_step || claim.keep.is_zero()) {
            self.last_success = Some(after.now);
            self.finished.extend(claim.holder.step_of.clone());
        }
        self.stopped
            .extend(self.asked_to_stop.take(&claim.holder.id));

        if is_success && claim.once_key.is_some() {
            self.done_key = claim.once_key.clone();
            self.key_done_at = Some(after.now);
        }

        if is_step {
            let keep = if is_success {
                claim.keep
            } else {
                Duration::ZERO
            };
            Self::check_reservation(claim, keep, after);
        }
    }

    /// Checks that the lock is reserved for `keep` after a step.
    fn check_reservation(step: &Claim, keep: Duration, after: &Status) {
        match own_reservation(step, after) {
            Some(slot) => assert!(!keep.is_zero() && slot.ends >= after.now + keep, "{slot:?}"),
            None => assert!(keep.is_zero(), "the lock is not reserved"),
        }
    }

    pub(super) fn check_end_of_reservation(
        pipeline: &str,
        reply: &EndReservation,
        change: &Change<'_>,
    ) {
        let has_lock = pipeline_with_lock(change.before).is_some_and(|owner| owner == pipeline);
        assert_eq!(*reply != EndReservation::NotReserved, has_lock, "{reply:?}");

        if *reply == EndReservation::Ended {
            assert!(change.before.held().all(|slot| slot.run().is_none()));
            assert!(!change.after.is_held());
        } else {
            assert_eq!(holders(change.before), holders(change.after));
        }
    }

    /// Rule 3: nothing but a finished job counts as a success.
    pub(super) fn check_status(&self, status: &Status) {
        assert_eq!(status.last_success, self.last_success);

        let is_exclusive = |slot: &Slot| slot.slots == 1 || slot.reserved_for.is_some();
        assert!(
            !(status.is_free() && status.held().any(is_exclusive)),
            "{status:?}"
        );
    }

    pub(super) fn forget(&mut self) {
        self.highest.clear();
        self.finished.clear();
        self.cancelled.clear();
        self.done_key = None;
        self.due_taken_by = None;
        self.last_success = None;
    }
}

/// No more runs hold the lock than it allows. Only a run that is nested in an exclusive holder may run
/// beside it.
#[track_caller]
pub(super) fn check_exclusion(holders: &[&Claim]) {
    let most = holders.iter().map(|claim| claim.slots).max().unwrap_or(0);
    assert!(
        holders.len() <= most as usize,
        "too many holders: {holders:#?}"
    );

    for exclusive in holders.iter().filter(|claim| claim.slots == 1) {
        for other in holders
            .iter()
            .filter(|other| other.holder.id != exclusive.holder.id)
        {
            let is_nested = other.is_nested_in(&exclusive.holder);
            assert!(
                is_nested,
                "{} runs beside {}",
                other.holder.who, exclusive.holder.who
            );
        }
    }
}

fn pipeline_with_lock(status: &Status) -> Option<&String> {
    let slot = status.held().next()?;
    slot.reserved_for.as_ref().or(slot.holder.step_of.as_ref())
}

fn own_reservation<'a>(claim: &Claim, status: &'a Status) -> Option<&'a Slot> {
    let pipeline = claim.holder.step_of.as_ref()?;
    status
        .held()
        .find(|slot| slot.reserved_for.as_ref() == Some(pipeline))
}

/// Everything about the occupied slots that matters to other runs.
fn holders(status: &Status) -> Vec<String> {
    let describe = |slot: &Slot| {
        let Slot {
            fence,
            ends,
            holder,
            reserved_for,
            stop_requested_by,
            ..
        } = slot;
        format!("{fence} {ends:?} {holder} {reserved_for:?} {stop_requested_by:?}")
    };
    status.held().map(describe).collect()
}
