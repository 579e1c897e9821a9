//! Keeps nested runs from reporting the same event twice.
//!
//! In `tasklock --name a -- tasklock --name b -- job`, both runs fail if the job fails. The outer
//! run also fails if the inner run is merely skipped or stopped. The outer run can't tell these
//! cases apart by the exit code, so the inner run leaves a note saying what it has already handled.
//!
//! A run with a `--notify` hook collects those notes in a temporary file, and passes the file's
//! path to its command in [`VARIABLE`]. If a note can't be delivered, for example because the
//! nested run belongs to another user, the worst that can happen is a duplicate notification.

use std::env;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::exit::Exit;
use crate::model::{Incident, RunOutcome, Summary};
use crate::sys::file;
use crate::sys::scratch_file::{self, SharedFile};
use crate::sys::spawn::Variable;

/// The environment variable that holds the path of the enclosing run's note file.
pub const VARIABLE: &str = "TASKLOCK_NOTIFIED";

const FILE_NAME: &str = "tasklock-notified";

/// Something that a nested run has dealt with. Each note is one line of JSON.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Note {
    /// The run exited with this status, and has either reported why or had nothing to report.
    Exit(ShellStatus),
    /// The run has reported that it lost its lock.
    Loss,
    /// The run has reported that it couldn't use the store.
    Outage,
    /// The run has reported that the previous run crashed.
    Crash,
}

/// An exit status as a shell reports it: the exit code, or 128 plus the number of a fatal signal.
/// Statuses are compared in this form because there may be a shell script between the two runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ShellStatus(i32);

impl From<Exit> for ShellStatus {
    fn from(exit: Exit) -> ShellStatus {
        match exit {
            Exit::Code(code) => ShellStatus(code.into()),
            Exit::Signal(signal) => ShellStatus(128 + signal.number()),
        }
    }
}

/// Collects notes from the tasklock runs nested inside our command.
pub struct NestedRuns {
    notes: SharedFile,
}

impl NestedRuns {
    /// Creates the note file. Returns `None` if it can't be created or shared, for example because
    /// there is no /proc.
    pub fn listen() -> Option<NestedRuns> {
        let notes = SharedFile::create(FILE_NAME).ok()?;
        Some(NestedRuns { notes })
    }

    /// The environment variable through which nested runs find us.
    pub fn variable(&self) -> Variable {
        (VARIABLE.to_owned(), Some(self.notes.path().into()))
    }

    /// Removes the incidents that a nested run has dealt with.
    pub fn remove_handled(self, incidents: &mut Vec<Incident>, summary: &Summary) {
        let lines = BufReader::new(self.notes.file())
            .lines()
            .map_while(Result::ok);
        let notes: Vec<Note> = lines
            .filter_map(|line| serde_json::from_str(&line).ok())
            .collect();

        // If the command's exit status matches a nested run's, assume that the command has merely
        // passed that status on. Otherwise, the command has failed for a reason of its own.
        let is_status_passed_on = summary
            .command_status
            .is_some_and(|status| notes.contains(&Note::Exit(Exit::from(status).into())));

        incidents.retain(|incident| match incident {
            Incident::CommandFailed(RunOutcome::Timeout) => true,
            Incident::CommandFailed(_) => !is_status_passed_on,
            Incident::LockLost(_) => !(is_status_passed_on && notes.contains(&Note::Loss)),
            Incident::RanUnlocked => !notes.contains(&Note::Outage),
            Incident::PreviousRunCrashed(_) | Incident::LastAttemptCrashed => {
                !notes.contains(&Note::Crash)
            }
            Incident::NotStarted(_) | Incident::StoreFailed(_) => true,
        });
    }
}

/// Whether an enclosing run is going to report `incident`.
///
/// In an outage, the inner and the outer run both lose their locks. If the outer run notices first,
/// it signals its command to stop, so the inner run ends up both cancelled and without its lock.
pub fn is_left_to_enclosing_run(incident: &Incident, summary: &Summary) -> bool {
    matches!(incident, Incident::LockLost(_))
        && summary.was_interrupted
        && enclosing_file().is_some()
}

/// Tells the nearest enclosing run that has a hook not to report this run's `exit` status or
/// `incidents`. Does nothing if there is no such run.
pub fn tell_enclosing_run(exit: Exit, incidents: &[Incident]) {
    let mut notes: Vec<Note> = incidents.iter().filter_map(note_about).collect();
    if exit != Exit::Code(0) {
        notes.push(Note::Exit(exit.into()));
    }
    if notes.is_empty() {
        return;
    }
    let Some(mut file) = enclosing_file() else {
        return;
    };

    // Write each note in a single call, so that notes from parallel runs don't interleave.
    for line in notes.iter().flat_map(serde_json::to_string) {
        // A lost note only causes a duplicate notification.
        let _ = file.write_all((line + "\n").as_bytes());
    }
}

fn note_about(incident: &Incident) -> Option<Note> {
    match incident {
        Incident::LockLost(_) => Some(Note::Loss),
        Incident::StoreFailed(_) | Incident::RanUnlocked => Some(Note::Outage),
        Incident::PreviousRunCrashed(_) | Incident::LastAttemptCrashed => Some(Note::Crash),
        Incident::CommandFailed(_) | Incident::NotStarted(_) => None,
    }
}

/// Opens the note file of the nearest enclosing run that has a hook, if there is such a run.
fn enclosing_file() -> Option<File> {
    let path = PathBuf::from(env::var_os(VARIABLE)?);

    // A daemon may still have the environment variable after the enclosing run has exited. By then,
    // the path may lead to a file of an unrelated process, which we must not write to.
    if !scratch_file::is_shared_file(&path, FILE_NAME) {
        return None;
    }
    file::open_for_appending(&path).ok()
}
