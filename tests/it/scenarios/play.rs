//! The driver, which plays one scenario and checks the rules after each step.

use std::fmt::Write as _;
use std::thread;
use std::time::Duration;

use super::history::{History, Notification, Pace, PlayedRun};
use super::rules::{self, Verdict, Violation};
use super::stage::Stage;
use super::status::Status;
use super::step::{Flag, Options, Scenario, Step, StoreSetup, Verb};
use crate::support::process;

const FIRST_POLL: Duration = Duration::from_millis(2);
const LAST_POLL: Duration = Duration::from_millis(20);

/// The name of the run that every scenario ends with.
const LAST_RUN: &str = "last";

/// A rule that was broken, and how.
#[derive(Clone)]
pub(super) struct Failure {
    pub(super) violation: Violation,
    /// The steps that were played until then.
    pub(super) scenario: Scenario,
    /// What each run had said and done.
    pub(super) transcript: String,
}

/// Plays the steps that `next_step` chooses, and then lets every run finish. Most violations end the
/// scenario, so there is rarely more than one failure.
pub(super) fn play(
    program: &str,
    store: StoreSetup,
    pace: Pace,
    mut next_step: impl FnMut(&History) -> Option<Step>,
) -> Vec<Failure> {
    let mut driver = Driver {
        stage: Stage::new(program, store, pace),
        failures: Vec::new(),
    };

    let verdict = driver.play(&mut next_step);
    if let Err(violation) = verdict {
        driver.record(violation);
    }
    driver.failures
}

/// Plays those steps of `scenario` that are possible when their turn comes.
pub(super) fn replay(program: &str, scenario: &Scenario, pace: Pace) -> Vec<Failure> {
    let mut steps = scenario.steps.iter();
    play(program, scenario.store, pace, |history| {
        steps.find(|step| history.allows(step)).cloned()
    })
}

struct Driver {
    stage: Stage,
    failures: Vec<Failure>,
}

impl Driver {
    fn play(&mut self, next_step: &mut impl FnMut(&History) -> Option<Step>) -> Verdict {
        while let Some(step) = next_step(&self.stage.history) {
            self.take(&step)?;
        }
        self.settle()?;

        while let Some(step) = closing_step(&self.stage.history) {
            self.take(&step)?;
        }
        self.wait_until_holds(|stage| {
            let survivors = stage.survivors().into_iter();
            rules::no_process_is_left(&survivors.map(process::command_line).collect::<Vec<_>>())
        })?;
        rules::check_notifications(&self.stage.history)
    }

    fn take(&mut self, step: &Step) -> Verdict {
        self.stage.act(step);
        self.wait_until_holds(|stage| rules::step_is_over(!stage.is_acting(), step))?;

        if step.is_hurried {
            return Ok(());
        }
        self.settle()
    }

    /// Waits until all rules hold, which ends the round.
    fn settle(&mut self) -> Verdict {
        let history = &self.stage.history;
        if history.steps_of_round(history.now.round).count() == 0 {
            return Ok(());
        }

        let recorded = self.failures.iter();
        let recorded: Vec<&str> = recorded.map(|failure| failure.violation.symptom).collect();
        let mut last_reading = None;

        let verdict = self.wait_until_holds(|stage| {
            last_reading = None;
            let status = check_round(stage)?;
            let mut misreports = rules::misreports(&stage.history, &status);
            misreports.retain(|violation| !recorded.contains(&violation.symptom));

            let verdict = misreports.first().cloned().map_or(Ok(()), Err);
            last_reading = Some((status, misreports));
            verdict
        });
        let Some((status, misreports)) = last_reading else {
            return verdict;
        };
        rules::check_at_any_moment(&self.stage.history)?;

        // A wrong status doesn't end the scenario, because it is often the first sign of a worse fault.
        for violation in misreports {
            self.record(violation);
        }

        self.stage.history.previous_status = status;
        self.stage.history.now.round += 1;
        Ok(())
    }

    /// Repeats `check` until it passes, or until every excuse has run out. Only failures are therefore
    /// slow. An overlap of jobs or a panic is caught at any moment in between.
    fn wait_until_holds(&mut self, mut check: impl FnMut(&mut Stage) -> Verdict) -> Verdict {
        let began = self.stage.now().time;
        let mut checked_changes = None;
        let mut next_check = began;

        loop {
            let changes = self.stage.observe();
            rules::check_at_any_moment(&self.stage.history)?;
            let now = self.stage.now().time;
            let waited = now - began;

            // A check may start a process, so repeat it less and less often while nothing happens.
            if checked_changes != Some(changes) || now >= next_check {
                let verdict = check(&mut self.stage);
                rules::check_at_any_moment(&self.stage.history)?;
                if verdict.is_ok() || now > deadline(&self.stage.history, began) {
                    return verdict;
                }
                checked_changes = Some(changes);
                next_check = now + (waited / 3).max(LAST_POLL);
            }
            thread::sleep((waited / 20).clamp(FIRST_POLL, LAST_POLL));
        }
    }

    fn record(&mut self, violation: Violation) {
        self.failures.push(Failure {
            violation,
            scenario: self.stage.history.scenario(),
            transcript: transcript(&self.stage.history),
        });
    }
}

/// Checks the rules for the end of a round, and returns the status that they were checked with.
fn check_round(stage: &mut Stage) -> Result<Status, Violation> {
    let mut changes = stage.observe();
    loop {
        rules::check_at_any_moment(&stage.history)?;
        rules::check_processes(&stage.history)?;

        // The status only counts if nothing happened while it was being taken.
        let changes_before = changes;
        let status = stage.status();
        changes = stage.observe();
        if changes == changes_before {
            return rules::check_with_status(&stage.history, status);
        }
    }
}

/// When the rules have to hold again, if the driver began to wait for that at `began`.
fn deadline(history: &History, began: Duration) -> Duration {
    // A waiter that misses a wake-up message polls after two seconds.
    let mut patience = history.pace.seconds(3);

    // The lock is kept for a waiting step for five seconds, even if that step then gives up.
    let is_waiting_step =
        |run: &PlayedRun| run.has(Flag::StepOf) && run.has_queued && run.job.is_none();
    if history.runs.iter().any(is_waiting_step) {
        patience += Duration::from_secs(5);
    }

    let mishaps = history.steps.iter();
    let ends = mishaps.filter_map(|played| {
        let aftermath = history.aftermath(played);
        // A trap that no request ever springs would postpone the deadline forever.
        let finished = played.finished.time.min(began + patience);
        (!aftermath.is_zero()).then_some(finished + aftermath)
    });
    ends.fold(began, Duration::max) + patience
}

/// The next step that brings the scenario to its end: remove every obstacle, let all jobs finish, and
/// then see that one more run gets the lock.
fn closing_step(history: &History) -> Option<Step> {
    let status = &history.previous_status;
    let mut steps = vec![Step::new(Verb::DeliverRequest, "")];
    let for_each_run = |verb| {
        history
            .runs
            .iter()
            .map(move |run| Step::new(verb, &run.name))
    };

    steps.extend(for_each_run(Verb::Continue));
    if status.is_paused {
        steps.push(Step::new(Verb::Resume, ""));
    }
    steps.extend(for_each_run(Verb::Succeed));
    if let Some(pipeline) = &status.reserved_for {
        steps.push(Step::new(Verb::ReleasePipeline, pipeline));
    }

    // Nested runs may be waiting for each other's parents, which tasklock doesn't promise to detect.
    let nested_waiters = history.waiters().filter(|run| run.has(Flag::Inside));
    steps.extend(nested_waiters.map(|run| Step::new(Verb::Terminate, &run.name)));
    if status.is_in_min_hold {
        steps.push(Step::new(Verb::StopByForce, ""));
    }

    // The last run also reports a crash that no other run has found.
    let mut options = Options::default().with(Flag::Wait, "");
    if history.runs.iter().any(PlayedRun::has_hook) {
        options = options.with(Flag::Notify, "");
    }
    steps.push(Step::run(LAST_RUN, options));

    // A step that has just been tried in vain would be tried forever.
    let last_step = history.steps.last().map(|played| &played.step);
    let is_useful = |step: &Step| history.allows(step) && Some(step) != last_step;
    steps.into_iter().find(is_useful)
}

fn transcript(history: &History) -> String {
    let mut text = String::new();
    for run in &history.runs {
        let job = match &run.job {
            None => "its job never started",
            Some(_) if run.is_working() => "its job is running",
            Some(_) => "its job has finished",
        };
        let exit = match run.exit.map(|exit| exit.code) {
            None => "it hasn't exited".to_owned(),
            Some(None) => "it has exited".to_owned(),
            Some(Some(code)) => format!("it exited with {code}"),
        };

        writeln!(text, "    {}: {job}, and {exit}", run.name).unwrap();
        for message in &run.messages {
            writeln!(text, "        said: {message}").unwrap();
        }
        for Notification { event, message } in &run.notifications {
            writeln!(text, "        notified ({event}): {message}").unwrap();
        }
    }
    text
}
