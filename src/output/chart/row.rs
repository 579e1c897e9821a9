//! Builds a lock's row in the history chart from the lock's records.
//!
//! Times are converted to positions on the time axis, where 0 is the start of the chart's period
//! and 1 is now.

use std::time::Duration;

use crate::model::limits::HISTORY_MAX;
use crate::model::{Assessment, History, LockName, PastRun, Slot, Status, StoreTime};
use crate::output::describe;
use crate::output::style::{Styled, Tone};
use crate::text::duration::{show_age, show_duration};

#[derive(Debug)]
pub struct Row {
    pub name: String,
    /// The runs that finished during the chart's period, plus any that are still running.
    pub runs: Vec<Run>,
    /// The position of the oldest recorded run, if the store may have discarded earlier runs.
    pub history_start: Option<f64>,
    /// The host that `state` refers to.
    pub host: Option<String>,
    /// The lock's current state if it is held or paused. Otherwise, the result of its last run.
    pub state: Styled,
    pub problem: Option<Problem>,
}

/// A run's start and end positions on the time axis, and how it has turned out.
#[derive(Debug)]
pub struct Run {
    pub start: f64,
    pub end: f64,
    /// `None` if the run hasn't finished.
    pub assessment: Option<Assessment>,
}

impl Run {
    pub fn tone(&self) -> Tone {
        self.assessment.map_or(Tone::Running, Tone::of)
    }

    /// What the legend calls the run, preceded by the position of that entry in the legend.
    pub fn legend_entry(&self) -> (u8, &'static str) {
        match self.assessment {
            Some(Assessment::Success | Assessment::StepDone) => (0, "ok"),
            Some(Assessment::Failure) => (1, "failed"),
            Some(Assessment::Crash) => (2, "no result"),
            Some(Assessment::Stopped) => (3, "stopped"),
            Some(Assessment::ScriptExited) => (4, "script exited"),
            None => (5, "running"),
        }
    }
}

/// The latest run in the period that failed or crashed.
#[derive(Debug)]
pub struct Problem {
    /// How long ago the run finished.
    pub age: Duration,
    pub tone: Tone,
    /// For example, `import: exit 1 after 12m on web4, 3 in all`.
    pub summary: String,
    /// The last line that the command printed.
    pub last_line: Option<String>,
}

impl Row {
    pub fn new(name: &LockName, history: &History, period: Duration) -> Row {
        let lock = &history.lock;
        let history_start = match history.runs.first() {
            Some(oldest) if history.runs.len() >= HISTORY_MAX => {
                Some(position(oldest.started, lock, period))
            }
            _ => None,
        };
        let (who, state) = state(lock, period);

        Row {
            name: name.to_string(),
            runs: runs(history, period),
            history_start,
            host: who.map(describe::host),
            state,
            problem: latest_problem(name, history, period),
        }
    }

    /// Stretches the time axis by `factor`, while now stays at its end.
    pub fn zoom(&mut self, factor: f64) {
        let zoomed = |position: f64| (1.0 - (1.0 - position) * factor).max(0.0);
        self.history_start = self.history_start.map(zoomed);
        for run in &mut self.runs {
            run.start = zoomed(run.start);
            run.end = zoomed(run.end);
        }
    }
}

/// Converts a store timestamp (in milliseconds) to a position. Times before the start of the period
/// become 0.
fn position(time: StoreTime, lock: &Status, period: Duration) -> f64 {
    let since_start = period.saturating_sub(lock.ago(time));
    since_start.div_duration_f64(period)
}

/// Places the lock's recent and current runs on the time axis.
fn runs(history: &History, period: Duration) -> Vec<Run> {
    let lock = &history.lock;
    let mut runs = Vec::new();
    for run in history.recent(period) {
        // A crash may have been found long after it happened, so a bar would overstate the run.
        let started_at = match run.assessment() {
            Assessment::Crash => run.ended(),
            _ => run.started,
        };
        runs.push(Run {
            start: position(started_at, lock, period),
            end: position(run.ended(), lock, period),
            assessment: Some(run.assessment()),
        });
    }

    for slot in lock.running() {
        // If a program other than tasklock holds the slot, its start time is unknown, so show it as
        // starting now.
        let started_at = if slot.run().is_some() {
            slot.since
        } else {
            lock.now
        };
        runs.push(Run {
            start: position(started_at, lock, period),
            end: 1.0,
            assessment: None,
        });
    }
    runs
}

/// Sums up the lock in a few words, and returns the `user@host` that the summary is about.
fn state(lock: &Status, period: Duration) -> (Option<&str>, Styled) {
    if let Some(slot) = lock.running().next() {
        (Some(&slot.holder.who), running_state(slot))
    } else if let Some(pause) = lock.paused() {
        let text = format!("paused, {} left", show_duration(pause.left(lock.now)));
        (Some(&pause.who), Styled::new(text, Tone::Unclear))
    } else if let Some(run) = lock.last_run() {
        (Some(&run.holder.who), finished_state(run, lock, period))
    } else {
        (None, Styled::new("no run", Tone::Faint))
    }
}

fn running_state(slot: &Slot) -> Styled {
    let text = match slot.age() {
        Some(age) => format!("running {}", show_age(age)),
        None => "running".to_owned(),
    };
    Styled::new(text, Tone::Running)
}

/// Sums up a finished run, as in `ok in 47m`, `exit 1` or `ok 3d ago`.
fn finished_state(run: &PastRun, lock: &Status, period: Duration) -> Styled {
    let outcome = describe::outcome_briefly(run);

    // A run that finished before the period doesn't appear on the time axis, so include its age.
    let age = lock.ago(run.ended());
    if age > period {
        return Styled::new(format!("{outcome} {} ago", show_duration(age)), Tone::Faint);
    }

    let text = match run.duration_ms {
        Some(millis) if run.assessment().has_succeeded() => {
            format!(
                "{outcome} in {}",
                show_duration(Duration::from_millis(millis))
            )
        }
        _ => outcome,
    };
    Styled::new(text, Tone::of(run.assessment()))
}

/// Describes the latest failed or crashed run in the period, or returns `None` if there was none.
fn latest_problem(name: &LockName, history: &History, period: Duration) -> Option<Problem> {
    let lock = &history.lock;
    let failures: Vec<&PastRun> = history
        .recent(period)
        .filter(|run| run.assessment().is_failure())
        .collect();
    let latest = failures.last()?;

    let mut summary = format!(
        "{name}: {}{} on {}",
        describe::outcome(latest),
        describe::took(latest),
        describe::host(&latest.holder.who)
    );
    if failures.len() > 1 {
        summary += &format!(", {} in all", failures.len());
    }

    Some(Problem {
        age: lock.ago(latest.ended()),
        tone: Tone::of(latest.assessment()),
        summary,
        last_line: describe::last_line(latest),
    })
}
