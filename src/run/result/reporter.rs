//! Everything that a run tells the outside about its result, in the order in which it does so.

use std::io::{self, IsTerminal};

use anyhow::Result;
use jiff::Timestamp;
use tracing::{Level, enabled};

use super::notifier::{self, Notifier};
use super::recorder::Recorder;
use super::report::{self, ReportFile};
use super::{FinishedRun, done_by};
use crate::cli::RunArgs;
use crate::cli::options::QUIET;
use crate::config::{Settings, Source};
use crate::exit::{Code, Exit};
use crate::model::{Claim, Clash, Grant, Notice, Outcome, Plan, Skip, Summary};
use crate::output::json::Report;
use crate::output::log;
use crate::output::run::closing::{self, ShowFailure};
use crate::output::run::skip::{self, EarlierSuccess, Slip};
use crate::output::store_warning::log_store_warning;
use crate::process::Output;
use crate::run::session::Session;
use crate::sys::final_wait::WaitError;
use crate::sys::spawn::Variable;
use crate::sys::{self, Pid, Signal};

pub(crate) struct Reporter<'a> {
    plan: &'a Plan,
    started_at: Timestamp,
    args: &'a RunArgs,
    settings: &'a Settings,
    notifier: Option<Notifier<'a>>,
    report_file: Option<ReportFile>,
}

impl<'a> Reporter<'a> {
    /// Opens the file of `--report`, which blocks if it is a FIFO, and forks the notifier's helper.
    pub(crate) fn new(
        plan: &'a Plan,
        started_at: Timestamp,
        args: &'a RunArgs,
        settings: &'a Settings,
    ) -> Result<Reporter<'a>> {
        let report_path = args.options.output.report.as_deref();
        let report_file = report_path.map(ReportFile::open).transpose()?;
        let notifier = Notifier::new(plan, started_at, args, settings);

        Ok(Reporter {
            plan,
            started_at,
            args,
            settings,
            notifier,
            report_file,
        })
    }

    pub fn messenger_pid(&self) -> Option<Pid> {
        self.notifier.as_ref()?.messenger_pid()
    }

    /// Reports what can't wait for the end of the run. This is called by the event loop, so it must not block.
    pub(crate) fn observe(&mut self, notice: &Notice) {
        if let Some(notifier) = &mut self.notifier {
            notifier.observe(notice);
        }
    }

    /// Sets up `--record-output`, and reports a crash that came with the `grant`. Returns a variable for
    /// the command's environment.
    pub(crate) fn before_command(
        &mut self,
        session: &mut Session,
        grant: Option<&Grant>,
    ) -> Option<Variable> {
        if let Some(grant) = grant
            && self.args.options.output.record_output
        {
            let recorder = Recorder::new(&self.settings.location, &self.plan.claim, grant);
            if let Some(notifier) = &mut self.notifier {
                notifier.quote_output_from(recorder.latest_output());
            }
            session.record_output(recorder);
        }
        self.notifier.as_mut()?.before_command(grant)
    }

    /// Logs the result, saves the output, writes the report and notifies the hook. The lock has been
    /// released by now. Returns how tasklock should exit.
    pub(crate) fn finish(self, mut session: Session, mut summary: Summary) -> Exit {
        let Reporter {
            plan,
            args,
            settings,
            ..
        } = self;
        if let Outcome::Failed(failure) = &mut summary.outcome {
            args.suggest_subcommand(failure);
        }

        let done_by = verify_earlier_success(&mut summary, &plan.claim, args, settings);
        let last_line = session
            .last_line()
            .filter(|_| summary.outcome.is_failed_command());
        let mut finished = FinishedRun {
            done_by,
            last_line: last_line.map(str::to_owned),
            command_pid: session.command_pid(),
            series_length: session.series_length(),
            ..FinishedRun::new(plan, self.started_at, summary)
        };
        log_result(&finished, args, settings);

        // Each of the remaining steps deals with signals itself, so the session has to give them up.
        // Between the steps, signals stay blocked, so that a late SIGTERM can't lose the result.
        let output = session.take_output();
        let recorder = session.take_recorder();
        drop(session);

        let mut interrupted_by = None;
        if let Some(output) = output
            && let Err(WaitError::Interrupted(signal)) =
                finish_output(output, recorder, &mut finished, args)
        {
            interrupted_by = Some(signal);
        }
        if let Some(file) = self.report_file {
            let report = report::of_run(&finished, args, settings);
            write_report(file, &report, interrupted_by);
        }

        let exit = match interrupted_by {
            Some(signal) => Exit::Signal(signal),
            None => exit_status(&finished.summary, args),
        };
        notifier::after_run(self.notifier, &finished, exit, args, settings);
        exit
    }
}

/// Shows the output that was held back, and saves the result of `--record-output`.
fn finish_output(
    output: Output,
    mut recorder: Option<Recorder>,
    run: &mut FinishedRun<'_>,
    args: &RunArgs,
) -> Result<(), WaitError> {
    let summary = &run.summary;

    // Delete a success's live record before anything can block, or the next run would take it for the
    // output of a crash.
    let is_success = matches!(summary.outcome, Outcome::Ran(outcome) if outcome.is_success());
    if let Some(recorder) = recorder.take_if(|_| is_success) {
        recorder.succeed();
    }

    log::finish();
    let has_failed = summary.outcome.is_failed_command();
    let captured = output.finish(args.options.output.output_on_failure && has_failed)?;
    run.write_error = captured.write_error;

    if has_failed && let Some(tail) = &captured.tail {
        run.output = tail.excerpt.clone();
    }
    if let Some((recorder, tail)) = recorder.zip(captured.tail) {
        run.is_output_saved = recorder.fail(summary, tail);
    }
    Ok(())
}

/// `interrupted_by` is the signal that has already ended a wait for a reader, if any.
fn write_report(file: ReportFile, report: &Report, interrupted_by: Option<Signal>) {
    // A full pipe may never be read, so it mustn't keep a signal from ending tasklock.
    if file.would_block() {
        if interrupted_by.is_some() {
            return;
        }
        sys::restore_signals();
    }
    file.write(report);
}

/// If the run was skipped because the job is already done, looks up who did it. That takes another
/// request, so it is only done if a message or the report is going to show the answer, or if the
/// success is doubtful. The answer may correct the outcome in `summary`.
fn verify_earlier_success(
    summary: &mut Summary,
    claim: &Claim,
    args: &RunArgs,
    settings: &Settings,
) -> Option<EarlierSuccess> {
    let Outcome::Skipped(skip) = &mut summary.outcome else {
        return None;
    };
    if !skip.means_done() {
        return None;
    }

    // The store may not answer, so the user must be able to interrupt the request.
    sys::restore_signals();

    let is_shown = args.options.output.report.is_some()
        || summary.has_open_problem
        || enabled!(Level::WARN)
        || is_quiet_by_file_at_terminal(args, settings);
    if !is_shown && !done_by::is_doubtful(skip, claim) {
        return None;
    }

    let mut store = settings.location.open(log_store_warning);
    done_by::verify(
        skip,
        claim,
        summary.waited,
        store.admin(),
        settings.store_timeout,
    )
}

/// Whether a person has started a job that a configuration file keeps quiet for cron's sake.
fn is_quiet_by_file_at_terminal(args: &RunArgs, settings: &Settings) -> bool {
    let quiet = settings.redacted(&QUIET);
    let is_from_file =
        quiet.is_some_and(|quiet| matches!(quiet.origin.source, Source::File { .. }));
    args.options.log.quiet && is_from_file && io::stderr().is_terminal()
}

fn log_result(finished: &FinishedRun<'_>, args: &RunArgs, settings: &Settings) {
    let plan = finished.plan;
    let summary = &finished.summary;
    let show_failure = if args.options.output.print_failure || args.options.output.output_on_failure
    {
        ShowFailure::Always
    } else {
        ShowFailure::AfterProblem
    };

    let done_by = finished.done_by.as_ref();
    match (&summary.outcome, find_slip(finished)) {
        // A person who tries an entry knows why it isn't due, and only wants to get the job started.
        (Outcome::Skipped(reason), Some(_)) if io::stderr().is_terminal() => {
            skip::log_with_advice(reason, plan, done_by);
        }
        (Outcome::Skipped(reason), Some(slip)) => skip::log_slip(&slip, reason, plan),
        (Outcome::Skipped(reason), None) if is_quiet_by_file_at_terminal(args, settings) => {
            skip::log_with_advice(reason, plan, done_by);
        }
        _ => closing::log_not_started(summary, plan, done_by),
    }
    closing::log_command_result(summary, plan, show_failure);
}

/// Finds out whether the run was skipped because of a mistake in a crontab entry.
fn find_slip(run: &FinishedRun<'_>) -> Option<Slip> {
    let is_off_schedule = matches!(run.summary.outcome, Outcome::Skipped(Skip::MinHold { .. }))
        && run.plan.is_off_schedule(run.started_at);

    match run.clash() {
        None | Some(Clash::Repeat | Clash::ExtraStart(_)) if is_off_schedule => {
            Some(Slip::OffSchedule)
        }
        clash => clash.map(Slip::Clash),
    }
}

fn exit_status(summary: &Summary, args: &RunArgs) -> Exit {
    let outcome = &summary.outcome;
    if summary.was_terminated && outcome.is_success() {
        // The job has handled the signal, but the caller must not go on as if the work were done.
        Exit::Signal(Signal::TERM)
    } else if outcome.is_already_done() && args.options.output.ok_if_done {
        Code::Ok.into()
    } else {
        Exit::of_run(outcome, args.options.output.conflict_exit_code)
    }
}
