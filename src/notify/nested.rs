//! Keeps nested runs from reporting the same event twice.
//!
//! In `tasklock --name a -- tasklock --name b -- job`, both runs fail if the job fails. The outer
//! run also fails if the inner run is merely skipped or stopped. The outer run can't tell these
//! cases apart by the exit code, so the inner run leaves a note saying what it has already handled.
//!
//! A run with a hook collects those notes in a temporary file, and passes the file's
//! path to its command in [`VARIABLE`]. If a note can't be delivered, for example because the
//! nested run belongs to another user, the worst that can happen is a duplicate notification.

use std::env;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::exit::Exit;
use crate::model::Incident;
use crate::sys::scratch_file::{self, SharedFile};
use crate::sys::spawn::Variable;
use crate::sys::{Pid, Signal, file};

/// The environment variable that holds the path of the enclosing run's note file.
pub const VARIABLE: &str = "TASKLOCK_NOTIFIED";

const FILE_NAME: &str = "tasklock-notified";

/// Something that a run has dealt with. Each note is one line of JSON.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Note {
    /// A nested run exited with this status, and has either reported why or had nothing to report.
    Exit(ShellStatus),
    /// The nested run with this PID has written an `Exit` note. If a signal has terminated its job,
    /// the run has left that for the enclosing run to report.
    ExitOf {
        pid: u32,
        terminated_by: Option<i32>,
    },
    /// A nested run has reported that it lost its lock.
    Loss,
    /// A nested run has reported that it couldn't use the store.
    Outage,
}

/// An exit status as a shell reports it: the exit code, or 128 plus the number of a fatal signal.
/// Statuses are compared in this form because there may be a shell script between the two runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShellStatus(i32);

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

    pub fn into_notes(self) -> Vec<Note> {
        read_notes(self.notes.file())
    }
}

/// Tells the nearest enclosing run that has a hook not to report this run's `exit` status or the
/// incidents that were `reported`. Does nothing if there is no such run.
pub fn tell_enclosing_run(exit: Exit, terminated_by: Option<Signal>, reported: &[Incident]) {
    let mut notes: Vec<Note> = reported.iter().filter_map(note_about).collect();
    if exit != Exit::Code(0) {
        notes.push(Note::Exit(exit.into()));
        notes.push(Note::ExitOf {
            pid: Pid::current().get(),
            terminated_by: terminated_by.map(Signal::number),
        });
    }

    if !notes.is_empty()
        && let Some(path) = enclosing_path()
        && let Ok(file) = file::open_for_appending(&path)
    {
        write_notes(&file, &notes);
    }
}

/// Whether this process is nested in a run that has a hook.
pub fn has_enclosing_run() -> bool {
    enclosing_path().is_some()
}

/// The note that a run leaves after it has reported `incident`.
pub fn note_about(incident: &Incident) -> Option<Note> {
    match incident {
        Incident::LockLost(_) => Some(Note::Loss),
        Incident::StoreFailed(_) | Incident::RanUnlocked | Incident::SuccessNotRecorded => {
            Some(Note::Outage)
        }
        _ => None,
    }
}

fn read_notes(file: &File) -> Vec<Note> {
    let lines = BufReader::new(file).lines().map_while(Result::ok);
    Vec::from_iter(lines.filter_map(|line| serde_json::from_str(&line).ok()))
}

fn write_notes(mut file: &File, notes: &[Note]) {
    // Write each note in a single call, so that notes from parallel runs don't interleave.
    for line in notes.iter().flat_map(serde_json::to_string) {
        // A lost note only causes a duplicate notification.
        let _ = file.write_all((line + "\n").as_bytes());
    }
}

/// The note file of the nearest enclosing run that has a hook, if there is such a run.
fn enclosing_path() -> Option<PathBuf> {
    let path = PathBuf::from(env::var_os(VARIABLE)?);

    // A daemon may still have the environment variable after the enclosing run has exited. By then,
    // the path may lead to a file of an unrelated process, which we must not write to.
    scratch_file::is_shared_file(&path, FILE_NAME).then_some(path)
}
