//! The state that all of the supervisor's phases share: the plan, the current time, and the actions
//! that they have decided on.

use std::mem;
use std::time::Duration;

use super::{Action, Phase};
use crate::model::{Notice, Outcome, Plan, Summary};
use crate::sys::Tick;

#[derive(Debug)]
pub struct Context {
    plan: Plan,
    started_at: Tick,
    /// The time of the event that is being handled.
    now: Tick,
    notices: Vec<Notice>,
    actions: Vec<Action>,
    /// Whether the user has been warned about a problem and still needs to hear how the run turned
    /// out. If so, the outcome is shown even with `--quiet`.
    has_open_problem: bool,
}

impl Context {
    pub fn new(plan: Plan, now: Tick) -> Context {
        Context {
            plan,
            started_at: now,
            now,
            notices: Vec::new(),
            actions: Vec::new(),
            has_open_problem: false,
        }
    }

    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    pub fn started_at(&self) -> Tick {
        self.started_at
    }

    pub fn now(&self) -> Tick {
        self.now
    }

    pub fn set_time(&mut self, now: Tick) {
        self.now = now;
    }

    /// How long ago the run started.
    pub fn elapsed(&self) -> Duration {
        self.now.since(self.started_at)
    }

    /// Whether `timer` is set and has expired.
    pub fn is_due(&self, timer: Option<Tick>) -> bool {
        timer.is_some_and(|time| self.now >= time)
    }

    pub fn act(&mut self, action: Action) {
        self.actions.push(action);
    }

    pub fn announce(&mut self, notice: Notice) {
        self.notices.push(notice);
    }

    /// Reports a problem, and records that the run's outcome must be reported too.
    pub fn announce_problem(&mut self, notice: Notice) {
        self.has_open_problem = true;
        self.announce(notice);
    }

    /// Reports a notice that includes the run's outcome, so that no further message is needed.
    pub fn announce_conclusion(&mut self, notice: Notice) {
        self.has_open_problem = false;
        self.announce(notice);
    }

    pub fn has_open_problem(&self) -> bool {
        self.has_open_problem
    }

    pub fn finish(&mut self, summary: Summary) -> Phase {
        self.act(Action::Finish(summary));
        Phase::Done
    }

    /// Ends a run that never got as far as starting its command.
    pub fn finish_without_command(&mut self, outcome: Outcome) -> Phase {
        self.finish(Summary {
            has_open_problem: self.has_open_problem,
            ..Summary::without_command(outcome, self.elapsed())
        })
    }

    /// Returns the decisions made for the current event. Notices come first, so that the user reads
    /// why the command is being signalled before the command prints anything in response.
    pub fn take_actions(&mut self) -> Vec<Action> {
        let notices = mem::take(&mut self.notices)
            .into_iter()
            .map(Action::Announce);
        notices.chain(mem::take(&mut self.actions)).collect()
    }
}
