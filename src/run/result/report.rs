//! `--report`: the outcome of a run as one line of JSON.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::RawFd;
use std::path::Path;
use std::time::Duration;

use tracing::error;

use super::FinishedRun;
use crate::cli::{CommandLine, RunArgs};
use crate::config::{Layers, Settings};
use crate::model::{EventCode, Failure, LossCause, Outcome, RunOutcome, Slot};
use crate::output::json::{self, Report};
use crate::sys::descriptor::duplicate;
use crate::sys::file::check_writable;
use crate::sys::poll;
use crate::text::duration::millis;
use crate::text::printable;

pub(crate) fn of_run(run: &FinishedRun<'_>, args: &RunArgs, settings: &Settings) -> Report {
    let summary = &run.summary;
    let grant = summary.grant.as_ref();
    let loss = summary.loss.as_ref();

    let cause = match &summary.outcome {
        Outcome::Skipped(skip) => Some(skip.cause().to_string()),
        _ => loss.map(|cause| cause.json_name().to_owned()),
    };
    let holder = match &summary.outcome {
        Outcome::Skipped(skip) => skip.held().and_then(Slot::run),
        _ => None,
    };
    let slot = match grant {
        Some(grant) if args.options.wait.slots.is_some() => Some(grant.slot),
        _ => None,
    };
    let held_for = if grant.is_some() {
        summary.ran_for
    } else {
        Duration::ZERO
    };

    Report {
        outcome: summary.outcome.json_name().map(str::to_owned),
        success: summary.outcome.is_success() && summary.interrupted_by.is_none(),
        cause,
        child_exit: summary.command_status.and_then(RunOutcome::code),
        child_signal: summary.command_status.and_then(RunOutcome::signal),
        fence: grant.map(|grant| grant.fence.0),
        slot,
        holder: holder.cloned(),
        replaced_by: loss.and_then(LossCause::replaced_by).cloned(),
        done_by: run.done_by.as_ref().map(|success| success.run.clone()),
        waited_ms: millis(summary.waited),
        held_ms: millis(held_for),
        ..Report::new(
            run.plan.claim.name.as_str(),
            run.started_at,
            settings.location.to_string(),
        )
    }
}

/// Writes a report for a run that was aborted by an error, if a report was requested. Without this,
/// a script would mistake the previous run's report for this run's.
pub fn write_failed(command_line: &CommandLine, layers: &Layers) {
    let Some(path) = layers.report() else {
        return;
    };

    // Ignore a failure to open the report, which would only distract from the original error.
    let Ok(file) = ReportFile::open(&path) else {
        return;
    };

    let name = layers.raw_lock_name().unwrap_or_default().to_string_lossy();
    file.write(&Report::not_started(&command_line.public_name(&name)));
}

/// The report's destination. It is opened before the command starts, so that a bad path is caught
/// before anything has run.
pub(crate) struct ReportFile {
    file: File,
    /// Whether to truncate the file just before writing. It isn't truncated when it is opened, so
    /// that the previous report stays readable during the run.
    needs_truncation: bool,
}

impl ReportFile {
    pub(crate) fn open(path: &Path) -> Result<ReportFile, Failure> {
        ReportFile::try_open(path).map_err(|error| ReportFile::failure(path, &error))
    }

    /// Finds the errors of [`ReportFile::open`] without opening or creating the file.
    pub(crate) fn check(path: &Path) -> Result<(), Failure> {
        let result = match descriptor_named_by(path) {
            Some(fd) => duplicate(fd).map(drop),
            None => refuse_program(path).and_then(|()| check_writable(path)),
        };
        result.map_err(|error| ReportFile::failure(path, &error))
    }

    fn failure(path: &Path, error: &io::Error) -> Failure {
        let path = printable::path(path);
        let error = printable::io_error(error);
        Failure::config(format!("--report: cannot write {path}: {error}"))
    }

    fn try_open(path: &Path) -> io::Result<ReportFile> {
        // Share an inherited descriptor instead of reopening its file. A reopened file would have
        // its own offset, so the report would overwrite what others have written.
        if let Some(fd) = descriptor_named_by(path) {
            return Ok(ReportFile {
                file: duplicate(fd)?,
                needs_truncation: false,
            });
        }

        refuse_program(path)?;
        let file = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path)?;
        Ok(ReportFile {
            needs_truncation: file.metadata()?.is_file(),
            file,
        })
    }

    pub(crate) fn would_block(&self) -> bool {
        !poll::is_writable(&self.file)
    }

    /// Writes the report. An error is logged, but doesn't change the run's exit code.
    pub(crate) fn write(self, report: &Report) {
        if let Err(error) = self.try_write(report) {
            let error = printable::io_error(&error);
            error!(
                event = EventCode::ReportFailed.as_str(),
                "--report: cannot write the outcome: {error}"
            );
        }
    }

    fn try_write(mut self, report: &Report) -> io::Result<()> {
        if self.needs_truncation {
            self.file.set_len(0)?;
        }
        self.file
            .write_all((json::to_line(report)? + "\n").as_bytes())
    }
}

/// Fails if `path` is a script or a native executable, because `--report $EMPTY ./job` would overwrite
/// the job. The permission bits can't tell, since some file systems show every file as executable.
fn refuse_program(path: &Path) -> io::Result<()> {
    const SIGNATURES: [&[u8]; 4] = [
        b"#!",
        b"\x7fELF",
        b"\xcf\xfa\xed\xfe", // Mach-O
        b"\xca\xfe\xba\xbe", // Mach-O for several architectures
    ];

    // Reading from a pipe or a terminal could block.
    if !path.is_file() {
        return Ok(());
    }

    // A file that we can write but not read is still a valid destination.
    let mut start = Vec::new();
    let _ = File::open(path).and_then(|file| file.take(4).read_to_end(&mut start));

    if SIGNATURES
        .iter()
        .any(|signature| start.starts_with(signature))
    {
        return Err(io::Error::other(
            "it is a program; give the report a file of its own",
        ));
    }
    Ok(())
}

/// The descriptor that a path such as `/dev/stdout` or `/dev/fd/3` refers to.
fn descriptor_named_by(path: &Path) -> Option<RawFd> {
    let number = match path.to_str()? {
        "/dev/stdout" => "1",
        "/dev/stderr" => "2",
        path => ["/dev/fd/", "/proc/self/fd/"]
            .iter()
            .find_map(|prefix| path.strip_prefix(prefix))?,
    };
    number.parse().ok().filter(|fd| *fd >= 0)
}
