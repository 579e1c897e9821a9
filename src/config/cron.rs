//! Expands `--cron` into the settings of a safe crontab entry.

use std::io::{self, IsTerminal};
use std::time::Duration;

use super::merged::Merged;
use super::setting::{Origin, RawSetting, Source};
use crate::cli::options::{
    CRON, JITTER, MIN_HOLD, ON_UNAVAILABLE, ONCE_KEY, ONCE_PER, ONCE_SINCE, QUIET, REQUIRE_REDIS,
    RERUN, RunOption, RunOptions, SCHEDULE, WAIT,
};
use crate::cli::{Command, WaitLimit};
use crate::model::{CronTiming, Failure, OnUnavailable, Starter};
use crate::sys::cron;
use crate::sys::terminal::Tty;
use crate::text::duration::{millis, show_duration};

/// Adds what `--cron` stands for to `merged`. Returns `None` if `command` doesn't have that option.
pub(super) fn expand(
    command: &Command,
    merged: &mut Merged,
) -> Result<Option<CronTiming>, Failure> {
    let Command::Run(args) = command else {
        return Ok(None);
    };
    let Some(times) = &args.options.schedule.cron else {
        return Ok(None);
    };
    for option in [&SCHEDULE, &MIN_HOLD] {
        if merged.origin(option).is_some_and(Origin::is_command_line) {
            let message = format!("--{} cannot be used with --cron, which sets it", option.key);
            return Err(Failure::usage(message).about(CRON.key));
        }
    }

    let relevant = [&ONCE_SINCE, &ONCE_PER, &ONCE_KEY, &ON_UNAVAILABLE, &JITTER];
    let in_effect = merged.only(&relevant).parse(RunOptions::read)?;
    let is_at_terminal = io::stderr().is_terminal();

    // In a container, cron may be PID 1, and so the ancestor of a login through sshd or tmux.
    let is_login = is_at_terminal && Tty::open().is_some();
    let starter = if !is_login && cron::has_started_us() {
        Starter::Cron
    } else {
        Starter::Other
    };
    if starter == Starter::Cron && args.options.schedule.rerun {
        let message = "--rerun is for a run by hand, and would make every host run this job: remove it \
                       from the crontab entry";
        return Err(Failure::usage(message).about(RERUN.key));
    }

    let mut timing = CronTiming::for_gap(times.shortest_gap, starter);
    timing.names_zone = times.names_zone;
    timing.retries = in_effect.locking.on_unavailable == OnUnavailable::Fail;
    // A dry run never retries, but says what the entry would do under cron.
    if is_at_terminal && !args.options.locking.dry_run {
        timing.retries = false;
    }
    if in_effect.schedule.runs_only_once() {
        timing.hold = None;
    }

    set(merged, &SCHEDULE, &times.text);
    set_duration(merged, &MIN_HOLD, timing.hold.unwrap_or_default());
    if !is_at_terminal {
        set(merged, &QUIET, "true");
    }
    if merged.get(&REQUIRE_REDIS).is_none() {
        set(merged, &REQUIRE_REDIS, "true");
    }

    // The supervisor ends a long wait at the deadline, so only the jitter has to be shortened here. Half
    // of the time is left for a retry or a recovery pause.
    if let Some(deadline) = timing.deadline() {
        refuse_longer_delay(&args.options, deadline)?;
        if in_effect.schedule.jitter > deadline {
            set_duration(merged, &JITTER, deadline / 2);
        }
    }
    Ok(Some(timing))
}

/// Fails if the options `given` on the command line could start the job after the `deadline`.
fn refuse_longer_delay(given: &RunOptions, deadline: Duration) -> Result<(), Failure> {
    let jitter = given.schedule.jitter;
    let wait = match given.wait.wait_limit() {
        None => Duration::ZERO,
        Some(WaitLimit::UpTo(limit)) => limit,
        Some(WaitLimit::Forever) => Duration::MAX,
    };
    if wait.saturating_add(jitter) <= deadline {
        return Ok(());
    }

    let (blamed, options) = match (wait.is_zero(), jitter.is_zero()) {
        (true, _) => (&JITTER, "--jitter"),
        (_, true) => (&WAIT, "--wait"),
        _ => (&WAIT, "--wait plus --jitter"),
    };
    let message = format!(
        "{options} can be at most {} with this --cron, because a later start could repeat the job; \
         for more, add --once-since or --once-per",
        show_duration(deadline)
    );
    Err(Failure::usage(message).about(blamed.key))
}

fn set(merged: &mut Merged, option: &'static RunOption, value: &str) {
    merged.insert(RawSetting::new(option, value.into(), Source::CronOption));
}

fn set_duration(merged: &mut Merged, option: &'static RunOption, value: Duration) {
    set(merged, option, &format!("{}ms", millis(value)));
}
