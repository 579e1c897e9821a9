//! `--dry-run`: says what a run would do right now, and changes nothing.
//!
//! The verdict comes from the store's real checks, and from the same code that finds a real run's
//! ancestors and chooses whom `--replace` displaces.

use std::io;
use std::time::Duration;

use anyhow::Result;

use super::acquire::applicant::{Applicant, Prospect};
use super::result::done_by;
use super::result::report::ReportFile;
use super::setup::plan;
use crate::cli::RunArgs;
use crate::config::{Settings, names};
use crate::exit::{Code, Exit};
use crate::model::{
    Displaced, Failure, OnUnavailable, Outcome, Plan, Skip, StoreError, Verdict, Wait,
};
use crate::output::run::dry_run::{Setup, log_cron, log_setup, log_verdict, warn_about_truncation};
use crate::output::store_warning::log_store_warning;
use crate::sys::descriptor::is_truncated_file;
use crate::{notify, process, store};

pub fn run(args: &RunArgs, settings: &Settings) -> Result<Exit> {
    // This comes first, because with `2>&1` the file is empty only until our first message.
    if is_truncated_file(io::stdout()).unwrap_or(false) {
        warn_about_truncation();
    }

    let plan = plan::for_command(args, settings)?;
    if let Some(path) = &args.options.output.report {
        ReportFile::check(path)?;
    }
    if let Some(hook) = &settings.hook(Some(args.name.as_str())) {
        notify::validate(hook)?;
    }
    names::warn_about_file_name(&plan.claim.name, &settings.location);
    settings.warn_if_incomplete();

    let mut store = settings.location.open(log_store_warning);
    let mut applicant = Applicant::new(plan.claim.clone());
    let timeout = settings.store_timeout;
    let prospect = store::wait_for_lookups(timeout, || {
        applicant.preview(store.admin(), plan.wait != Wait::No, timeout)
    });

    let mut verdict = match prospect {
        Ok(Prospect::Verdict(verdict)) => verdict,
        Ok(Prospect::Deadlock) => return Err(Failure::deadlock(&plan.claim.name).into()),
        Err(error) => judge_outage(error, &plan)?,
    };
    let done_by = match &mut verdict {
        Verdict::Skip(skip) => {
            done_by::verify(skip, &plan.claim, Duration::ZERO, store.admin(), timeout)
        }
        _ => None,
    };

    // Look for the command even if it wouldn't start now, because a later run will need it.
    let program = process::find_program(&args.argv()[0])?;

    log_verdict(&verdict, &plan, done_by.as_ref());
    log_setup(
        &settings.location,
        &Setup {
            program,
            has_shell_text: args.shell_text().is_some(),
            has_hook: settings.hook(Some(args.name.as_str())).is_some(),
        },
    );
    if let Some(timing) = plan.cron {
        let requires_redis = args.options.store.require_redis && !settings.location.is_local();
        log_cron(timing, &plan, requires_redis);
    }

    Ok(match verdict {
        Verdict::Run | Verdict::RunWithoutLock(_) => Code::Ok.into(),
        Verdict::Wait { .. } => Code::Skipped.into(),
        Verdict::Skip(skip) => Exit::of_run(&Outcome::Skipped(skip), Code::Skipped as u8),
    })
}

/// Applies `--on-unavailable`.
fn judge_outage(error: StoreError, plan: &Plan) -> Result<Verdict> {
    Ok(match plan.on_unavailable {
        _ if !error.is_unavailable() => return Err(error.into()),
        OnUnavailable::Fail => return Err(error.into()),
        _ if plan.wait != Wait::No => Verdict::Wait {
            reason: Skip::Unavailable(error),
            displaced: Displaced::default(),
        },
        OnUnavailable::Run => Verdict::RunWithoutLock(error),
        OnUnavailable::Skip => Verdict::Skip(Skip::Unavailable(error)),
    })
}
