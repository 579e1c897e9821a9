//! What has happened in a scenario so far, as far as a user could tell. The rules judge only this.
//!
//! A scenario is divided into *rounds*. A round is a step, or several hurried steps, and lasts until the
//! rules hold again. Events in different rounds have a certain order. Within a round, only the fencing
//! tokens give an order, and the rules are otherwise unsure.

use std::iter;
use std::ops::RangeBounds;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::status::Status;
use super::step::{Flag, Options, Scenario, Step, StoreSetup, Verb};
use crate::support::rights::Right;

/// The steps after which the store may not know who holds the lock.
pub(super) const LOSSES: [Verb; 6] = [
    Verb::Flush,
    Verb::LoseData,
    Verb::RestoreSnapshot,
    Verb::DeleteLockFiles,
    Verb::DeleteStateFile,
    Verb::DeleteAllFiles,
];

/// The steps that break a run's connection to Redis, or keep a request from being answered.
pub(super) const OUTAGES: [Verb; 7] = [
    Verb::DropConnections,
    Verb::LoseReply,
    Verb::DelayRequest,
    Verb::DeliverRequest,
    Verb::Restart,
    Verb::LoseData,
    Verb::RestoreSnapshot,
];

/// How generous the time limits are. A failure only counts if it also occurs at the slow pace.
#[derive(Clone, Copy)]
pub(super) enum Pace {
    Quick,
    Slow,
}

impl Pace {
    pub(super) fn seconds(self, seconds: u64) -> Duration {
        match self {
            Pace::Quick => Duration::from_secs(seconds),
            Pace::Slow => Duration::from_secs(seconds * 3),
        }
    }

    /// The `--ttl` for [`StoreSetup::RedisWithShortLeases`].
    pub(super) fn short_lease(self) -> Duration {
        self.seconds(6)
    }
}

/// When the driver did or noticed something.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Moment {
    pub(super) round: usize,
    pub(super) time: Duration,
}

pub(super) struct PlayedStep {
    pub(super) step: Step,
    pub(super) began: Moment,
    /// When the step began, on the clock that Redis reads.
    pub(super) wall_clock: SystemTime,
    /// When a subcommand exited, or when a trap in the network caught its request.
    pub(super) finished: Moment,
    /// The exit code and the messages of a subcommand.
    pub(super) result: Option<(i32, String)>,
}

pub(super) struct PlayedJob {
    pub(super) pid: i32,
    /// A script learns neither its slot nor its fencing token.
    pub(super) slot: Option<u32>,
    pub(super) fence: Option<u64>,
    pub(super) started: Moment,
    pub(super) finished: Option<Moment>,
}

#[derive(Clone, Copy)]
pub(super) struct Exit {
    /// As a shell reports it. It is unknown if that shell was killed along with the enclosing job.
    pub(super) code: Option<i32>,
    pub(super) seen: Moment,
}

pub(super) struct Notification {
    pub(super) event: String,
    pub(super) message: String,
}

#[derive(Debug, Default)]
pub(super) struct DryRun {
    /// `None` if the dry run hangs.
    pub(super) code: Option<i32>,
    /// The fields of the message that says what the run would do, if there is such a message.
    pub(super) verdict: Option<String>,
    pub(super) cause: Option<String>,
    pub(super) has_changed_store: bool,
}

pub(super) struct PlayedRun {
    pub(super) name: String,
    pub(super) options: Options,
    pub(super) launched: Moment,
    pub(super) dry_run: Option<DryRun>,
    /// The process of tasklock, or of a script.
    pub(super) pid: Option<i32>,
    pub(super) has_queued: bool,
    pub(super) job: Option<PlayedJob>,
    pub(super) exit: Option<Exit>,
    /// The `cause` of the message that says that the run was skipped.
    pub(super) skipped: Option<String>,
    /// The `cause` of the message that says that the run lost its lock.
    pub(super) lost: Option<String>,
    pub(super) replaced_by: Option<String>,
    pub(super) notifications: Vec<Notification>,
    pub(super) messages: Vec<String>,
}

impl PlayedRun {
    pub(super) fn new(step: &Step, launched: Moment) -> PlayedRun {
        PlayedRun {
            name: step.target.clone(),
            options: step.options.clone(),
            launched,
            dry_run: None,
            pid: None,
            has_queued: false,
            job: None,
            exit: None,
            skipped: None,
            lost: None,
            replaced_by: None,
            notifications: Vec::new(),
            messages: Vec::new(),
        }
    }

    pub(super) fn has(&self, flag: Flag) -> bool {
        self.options.has(flag)
    }

    pub(super) fn has_hook(&self) -> bool {
        self.has(Flag::Notify) || self.has(Flag::NotifyAll)
    }

    pub(super) fn is(&self, other: &PlayedRun) -> bool {
        self.name == other.name
    }

    pub(super) fn is_exclusive(&self) -> bool {
        !self.has(Flag::Slots)
    }

    pub(super) fn slots(&self) -> u32 {
        self.options.number(Flag::Slots).unwrap_or(1)
    }

    pub(super) fn sequence(&self) -> Option<u32> {
        self.options.number(Flag::Sequence)
    }

    pub(super) fn pipeline(&self) -> Option<&str> {
        self.options.value(Flag::StepOf)
    }

    pub(super) fn shares_pipeline_with(&self, other: &PlayedRun) -> bool {
        self.pipeline().is_some() && self.pipeline() == other.pipeline()
    }

    pub(super) fn replaces_holders(&self) -> bool {
        self.options.value(Flag::Replace) == Some("running")
    }

    pub(super) fn is_working(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.finished.is_none())
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.has_queued && self.job.is_none() && self.exit.is_none()
    }

    pub(super) fn was_skipped_as(&self, cause: &str) -> bool {
        self.skipped.as_deref() == Some(cause)
    }

    pub(super) fn exit_code(&self) -> Option<i32> {
        self.exit?.code
    }

    pub(super) fn start_round(&self) -> Option<usize> {
        Some(self.job.as_ref()?.started.round)
    }

    pub(super) fn exit_round(&self) -> Option<usize> {
        Some(self.exit?.seen.round)
    }

    /// Whether both jobs have started, and this one certainly got the lock first.
    pub(super) fn started_before(&self, other: &PlayedRun) -> bool {
        let (Some(own), Some(others)) = (&self.job, &other.job) else {
            return false;
        };
        match (own.fence, others.fence) {
            // Fencing tokens only increase within a slot.
            (Some(own_fence), Some(other_fence)) if own.slot == others.slot => {
                own_fence < other_fence
            }
            _ => own.started.round < others.started.round,
        }
    }
}

pub(super) struct History {
    pub(super) store: StoreSetup,
    pub(super) pace: Pace,
    pub(super) now: Moment,
    pub(super) steps: Vec<PlayedStep>,
    pub(super) runs: Vec<PlayedRun>,
    /// What `status` said at the end of the previous round, when it agreed with the rules.
    pub(super) previous_status: Status,
    /// What the first run, dry run or subcommand that panicked has printed.
    pub(super) panic: Option<String>,
}

impl History {
    pub(super) fn new(store: StoreSetup, pace: Pace) -> History {
        History {
            store,
            pace,
            now: Moment::default(),
            steps: Vec::new(),
            runs: Vec::new(),
            previous_status: Status::default(),
            panic: None,
        }
    }

    /// Every message from tasklock has to pass through here, so that no panic goes unnoticed.
    pub(super) fn look_for_panic(&mut self, output: &str) {
        if output.contains("panicked") {
            self.panic.get_or_insert_with(|| output.to_owned());
        }
    }

    pub(super) fn scenario(&self) -> Scenario {
        Scenario {
            store: self.store,
            steps: self.steps.iter().map(|done| done.step.clone()).collect(),
        }
    }

    pub(super) fn run(&self, name: &str) -> Option<&PlayedRun> {
        self.runs.iter().find(|run| run.name == name)
    }

    pub(super) fn others<'a>(&'a self, run: &'a PlayedRun) -> impl Iterator<Item = &'a PlayedRun> {
        self.runs.iter().filter(|other| !other.is(run))
    }

    pub(super) fn working(&self) -> impl Iterator<Item = &PlayedRun> {
        self.runs.iter().filter(|run| run.is_working())
    }

    /// The waiters, apart from the suspended ones.
    pub(super) fn waiters(&self) -> impl Iterator<Item = &PlayedRun> {
        let is_awake = |run: &&PlayedRun| run.is_waiting() && !self.is_suspended(run);
        self.runs.iter().filter(is_awake)
    }

    pub(super) fn parent(&self, run: &PlayedRun) -> Option<&PlayedRun> {
        self.run(run.options.value(Flag::Inside)?)
    }

    pub(super) fn ancestors(&self, run: &PlayedRun) -> impl Iterator<Item = &PlayedRun> {
        iter::successors(self.parent(run), |ancestor| self.parent(ancestor))
    }

    pub(super) fn is_inside(&self, run: &PlayedRun, outer: &PlayedRun) -> bool {
        self.ancestors(run).any(|ancestor| ancestor.is(outer))
    }

    /// Whether the runs around `run` may hold every slot that it could get.
    pub(super) fn waits_for_itself(&self, run: &PlayedRun) -> bool {
        self.ancestors(run).count() as u32 >= run.slots()
    }

    /// The number of the run's user, or `None` for the user who runs the tests.
    pub(super) fn user(&self, run: &PlayedRun) -> Option<u32> {
        let outermost = self.ancestors(run).last().unwrap_or(run);
        outermost.options.number(Flag::User)
    }

    /// The exit code of a failing job. Nested jobs use other codes than the jobs around them, because an
    /// outer run doesn't report the exit code that an inner run has already reported.
    pub(super) fn failure_code(&self, run: &PlayedRun) -> i32 {
        3 + self.ancestors(run).count() as i32
    }

    /// Whether one of `verbs` was done to `run`.
    pub(super) fn was_told(&self, run: &PlayedRun, verbs: &[Verb]) -> bool {
        let mut steps = self.steps.iter().map(|played| &played.step);
        steps.any(|step| step.target == run.name && verbs.contains(&step.verb))
    }

    pub(super) fn was_told_to_finish(&self, run: &PlayedRun) -> bool {
        self.was_told(run, &[Verb::Succeed, Verb::Fail, Verb::Release])
    }

    pub(super) fn was_signalled(&self, run: &PlayedRun) -> bool {
        self.was_told(run, &[Verb::Terminate, Verb::Kill, Verb::Crash])
    }

    /// Whether the run, or a job that it is nested in, was signalled or stopped. A signal for a script
    /// doesn't reach the script's background jobs, and the scenarios start every nested run in the
    /// background.
    pub(super) fn was_cancelled(&self, run: &PlayedRun) -> bool {
        let is_cancelled = |outer: &PlayedRun| {
            // A stubborn job is a shell that survives SIGTERM, so it keeps its background jobs too.
            let has_survived =
                outer.has(Flag::Stubborn) && !self.was_told(outer, &[Verb::Kill, Verb::Crash]);
            let is_reached = !outer.has(Flag::Script) && !has_survived;
            (self.was_signalled(outer) && is_reached) || outer.lost.is_some()
        };
        self.was_signalled(run) || self.ancestors(run).any(is_cancelled)
    }

    pub(super) fn is_suspended(&self, run: &PlayedRun) -> bool {
        self.last_of(&[Verb::Suspend, Verb::Continue], &run.name) == Some(Verb::Suspend)
    }

    /// Which of `verbs` was most recently done to `target`.
    pub(super) fn last_of(&self, verbs: &[Verb], target: &str) -> Option<Verb> {
        let mut steps = self.steps.iter().map(|played| &played.step);
        // A data loss hits everything. Its target only says which run reconnects last.
        let last = steps.rfind(|step| {
            (step.target == target || step.verb == Verb::LoseData) && verbs.contains(&step.verb)
        });
        last.map(|step| step.verb)
    }

    /// Whether one of `verbs` was done in one of `rounds`. A subcommand that failed doesn't count.
    pub(super) fn happened(&self, verbs: &[Verb], rounds: impl RangeBounds<usize>) -> bool {
        self.steps.iter().any(|played| {
            let has_failed = played.result.as_ref().is_some_and(|(code, _)| *code != 0);
            verbs.contains(&played.step.verb) && rounds.contains(&played.began.round) && !has_failed
        })
    }

    pub(super) fn steps_of_round(&self, round: usize) -> impl Iterator<Item = &PlayedStep> {
        let steps = self.steps.iter();
        steps.filter(move |played| played.began.round == round)
    }

    /// How long the manual lets the effects of a step last. No excuse outlasts this time.
    pub(super) fn aftermath(&self, played: &PlayedStep) -> Duration {
        let seconds = |seconds| self.pace.seconds(seconds);
        let lease = self.pace.short_lease();
        let target = self.run(&played.step.target);
        let had_started = |run: &PlayedRun| {
            run.start_round()
                .is_some_and(|round| round < played.began.round)
        };

        match played.step.verb {
            // The lease has to expire, or a dead waiter has to miss its turn.
            Verb::Crash if self.store.is_redis() => lease,
            Verb::Kill if self.store.is_redis() && !target.is_some_and(had_started) => lease,
            // SIGKILL for a stubborn job also kills the guards that would free its nested runs' slots.
            _ if self.store.is_redis() && self.may_kill_nested_run(played) => lease,
            // A suspended waiter is passed over after five seconds, and the next one polls every two.
            Verb::Suspend => seconds(7),
            // A holder checks once a second, and waiters give it two seconds to take its lock back.
            Verb::LoseData if self.store == StoreSetup::Redis => seconds(3),
            // Unless another run wakes it, a holder only notices at its next renewal, within ten seconds.
            Verb::Flush => Duration::from_secs(10) + seconds(3),
            Verb::DeleteLockFiles | Verb::DeleteStateFile | Verb::DeleteAllFiles => seconds(2),
            // A request may have been granted to a run that has given up.
            verb if OUTAGES.contains(&verb) => lease,
            _ => Duration::ZERO,
        }
    }

    /// Whether a step may stop a stubborn job that had a nested run at that time.
    fn may_kill_nested_run(&self, played: &PlayedStep) -> bool {
        let step = &played.step;
        let stops_holders = matches!(
            step.verb,
            Verb::Stop | Verb::StopByForce | Verb::LoseData | Verb::RestoreSnapshot
        ) || step.options.value(Flag::Replace) == Some("running");

        let is_at_risk = |run: &PlayedRun| {
            let round = played.began.round;
            let was_alive =
                run.launched.round <= round && run.exit_round().is_none_or(|exit| exit >= round);
            was_alive && self.ancestors(run).any(|outer| outer.has(Flag::Stubborn))
        };
        stops_holders && self.runs.iter().any(is_at_risk)
    }

    /// Whether the effects of a step with one of `verbs` may have lasted into the time `from..=to`.
    pub(super) fn was_affected_by(&self, verbs: &[Verb], from: Moment, to: Moment) -> bool {
        self.steps.iter().any(|played| {
            let is_over = played.finished.round < from.round
                && played.finished.time + self.aftermath(played) < from.time;
            verbs.contains(&played.step.verb) && played.began.round <= to.round && !is_over
        })
    }

    /// Whether a data loss in Redis may have let `run` take a live holder's slot at `moment`. A run that
    /// was already waiting has to notice a snapshot. A flush is harmless unless an outage keeps the
    /// holder from being woken.
    pub(super) fn may_overtake_holder(&self, run: &PlayedRun, moment: Moment) -> bool {
        let snapshot = [Verb::RestoreSnapshot];
        let was_waiting = self.happened(&snapshot, run.launched.round + 1..);

        if self.was_affected_by(&[Verb::Flush], moment, moment)
            && self.was_affected_by(&OUTAGES, moment, moment)
        {
            return true;
        }

        (self.was_affected_by(&[Verb::LoseData], moment, moment)
            && !self.has_ignored_recovery_pause(run))
            || (self.was_affected_by(&snapshot, moment, moment) && !was_waiting)
    }

    /// Whether the waiter `run` got the lock within two seconds of a data loss, which the recovery pause
    /// has to prevent. The pause is only certain if nothing else is going on, because a newcomer can't
    /// know of the loss, and its grant hides the loss from the waiters.
    fn has_ignored_recovery_pause(&self, run: &PlayedRun) -> bool {
        let Some((last, earlier)) = self.steps.split_last() else {
            return false;
        };
        let is_calm = |played: &PlayedStep| {
            played.began.round < last.began.round
                && self.aftermath(played).is_zero()
                && !played.step.options.has(Flag::Inside)
        };

        // A fencing token is the time of the grant in microseconds.
        let fence = run.job.as_ref().and_then(|job| job.fence);
        let granted_at = fence.map(|fence| UNIX_EPOCH + Duration::from_micros(fence));
        let pause = last.wall_clock..last.wall_clock + Duration::from_secs(2);

        last.step.verb == Verb::LoseData
            && earlier.iter().all(is_calm)
            && granted_at.is_some_and(|time| pause.contains(&time))
    }

    /// Whether `run` was launched in a round of its own, when no earlier mishap had an effect any more.
    /// It then found the lock as [`History::previous_status`] shows it.
    pub(super) fn arrived_in_calm(&self, run: &PlayedRun) -> bool {
        let is_over = |played: &PlayedStep| {
            played.began.round >= run.launched.round
                || played.finished.time + self.aftermath(played) <= run.launched.time
        };
        self.steps_of_round(run.launched.round).count() == 1 && self.steps.iter().all(is_over)
    }

    /// Whether `step` makes sense now. A replay leaves out the steps that don't.
    pub(super) fn allows(&self, step: &Step) -> bool {
        let is_delaying = self.last_of(&[Verb::DelayRequest, Verb::DeliverRequest], "")
            == Some(Verb::DelayRequest);

        match (step.verb, self.run(&step.target)) {
            (Verb::Run, None) => self.allows_run(&step.options),
            (Verb::Run, Some(_)) => false,
            (Verb::Succeed | Verb::Fail, Some(run)) => self.can_finish(run),
            (Verb::Release, Some(run)) => run.has(Flag::Script) && self.can_finish(run),
            (Verb::Terminate | Verb::Kill | Verb::Crash, Some(run)) => {
                self.can_signal(run, step.verb)
            }
            (Verb::Suspend, Some(run)) => {
                // After a hurried step, the waiter might just have become a holder.
                let is_at_rest = self.steps_of_round(self.now.round).count() == 0;
                let is_plain = !run.has(Flag::Script) && !run.has(Flag::Inside);
                is_at_rest && is_plain && run.is_waiting() && !self.is_suspended(run)
            }
            (Verb::Continue, Some(run)) => run.exit.is_none() && self.is_suspended(run),
            (Verb::LoseData, Some(run)) => self.store.is_redis() && run.is_working(),
            (Verb::DelayRequest, _) => self.store.is_redis() && !is_delaying,
            (Verb::DeliverRequest, _) => is_delaying,
            (Verb::ReleasePipeline, _) => true,
            // The driver observes nothing while the snapshot ages or the holders subscribe.
            (Verb::RestoreSnapshot, _) => {
                self.store == StoreSetup::RedisWithShortLeases && self.is_at_rest()
            }
            (Verb::Flush, _) => {
                self.store.is_redis() && self.is_at_rest() && self.working().next().is_some()
            }
            (verb, _) if OUTAGES.contains(&verb) => self.store.is_redis(),
            (verb, _) if LOSSES.contains(&verb) => !self.store.is_redis(),
            _ => step.target.is_empty(),
        }
    }

    /// Whether no step is under way, and none has had lasting effects.
    fn is_at_rest(&self) -> bool {
        self.steps
            .iter()
            .all(|played| played.began.round < self.now.round && self.aftermath(played).is_zero())
    }

    fn allows_run(&self, options: &Options) -> bool {
        let has_parent = match options.value(Flag::Inside) {
            Some(name) => {
                // A signal that is still on its way might or might not reach the nested run.
                let mut round = self
                    .steps_of_round(self.now.round)
                    .map(|played| &played.step);
                let is_signalled =
                    round.any(|step| step.verb == Verb::Terminate && step.target == name);
                !is_signalled && self.run(name).is_some_and(|run| self.takes_orders(run))
            }
            None => true,
        };
        let can_be_user = !options.has(Flag::User) || Right::Root.is_given();
        options.are_compatible() && has_parent && can_be_user
    }

    pub(super) fn takes_orders(&self, run: &PlayedRun) -> bool {
        let is_doomed = self.was_cancelled(run) && !run.has(Flag::Stubborn);
        run.is_working() && !is_doomed && !self.was_told_to_finish(run)
    }

    /// A job waits for the runs that it has started, as a script should.
    fn can_finish(&self, run: &PlayedRun) -> bool {
        let is_busy = |inner: &PlayedRun| inner.exit.is_none() && self.is_inside(inner, run);
        self.takes_orders(run) && !self.runs.iter().any(is_busy)
    }

    fn can_signal(&self, run: &PlayedRun, verb: Verb) -> bool {
        let is_alive = run.pid.is_some() && run.exit.is_none();
        if !is_alive || self.was_signalled(run) || self.is_suspended(run) {
            return false;
        }

        // The manual promises nothing if lock-holder is killed.
        let is_script = run.has(Flag::Script);
        !is_script || (run.is_working() && verb != Verb::Crash)
    }
}
