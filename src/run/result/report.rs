//! `--report`: the outcome of a run as one line of JSON.

use std::fs::{File, Metadata};
use std::io::{self, Read, Write};
use std::os::fd::RawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path, PathBuf};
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
    /// The file's path, unless the destination is a stream. A regular file is only truncated just before
    /// writing, so that the previous report stays readable during the run.
    path: Option<ReportPath>,
}

/// Where to look for a regular file again after the job, which may have deleted or replaced it.
struct ReportPath {
    given: PathBuf,
    /// A relative path leads nowhere once the job has recreated the working directory.
    absolute: Option<PathBuf>,
}

impl ReportPath {
    /// Returns the file that has this path now, which is normally still the file that was `opened`.
    fn current_file(&self, opened: File) -> io::Result<File> {
        let own = opened.metadata()?;
        let is_own = |found: Metadata| (found.dev(), found.ino()) == (own.dev(), own.ino());
        if self.given.metadata().is_ok_and(is_own) {
            return Ok(opened);
        }

        reopen(&self.given).or_else(|error| match &self.absolute {
            Some(absolute) if error.kind() == io::ErrorKind::NotFound => reopen(absolute),
            _ => Err(error),
        })
    }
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
        let error = printable::io_error(error) + &printable::tilde_hint(path);
        let path = printable::path(path);
        Failure::config(format!("--report: cannot write {path}: {error}"))
    }

    fn try_open(path: &Path) -> io::Result<ReportFile> {
        // Share an inherited descriptor instead of reopening its file. A reopened file would have
        // its own offset, so the report would overwrite what others have written.
        if let Some(fd) = descriptor_named_by(path) {
            return Ok(ReportFile {
                file: duplicate(fd)?,
                path: None,
            });
        }

        let file = open_or_create(path)?;
        let path = file.metadata()?.is_file().then(|| ReportPath {
            given: path.to_owned(),
            absolute: path::absolute(path).ok(),
        });
        Ok(ReportFile { file, path })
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
        if let Some(path) = &self.path {
            self.file = path.current_file(self.file)?;
            self.file.set_len(0)?;
        }
        self.file
            .write_all((json::to_line(report)? + "\n").as_bytes())
    }
}

fn open_or_create(path: &Path) -> io::Result<File> {
    refuse_program(path)?;
    File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)
}

/// Like [`open_or_create`], but refuses a FIFO, which would block tasklock until it has a reader, and a
/// symbolic link, through which a job with fewer rights could have tasklock overwrite another file.
fn reopen(path: &Path) -> io::Result<File> {
    if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other("it is no longer a regular file"));
    }
    open_or_create(path)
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
