//! The text of `tasklock logs`.

use crate::model::{
    History, LockName, PastRun, SavedOutput, SavedOutputs, Slot, Status, StoreTime,
};
use crate::output::describe;
use crate::output::time::clock_time;
use crate::text::duration::show_duration;
use crate::text::printable::escape;

const TAB_AS_SPACES: &str = "    ";

/// Shows the latest failure that has saved output, and then the running job.
pub fn render(saved: &SavedOutputs, history: &History) -> Vec<String> {
    let lock = &history.lock;
    let mut lines = Vec::new();

    let failure = saved.latest_failure(history);
    if let Some((run, record)) = &failure {
        lines.extend(section(&unsuccessful(run, lock), record));
    }

    // Without this heading, the reader would take the output above for that of the latest failure.
    let shown_until = failure.map_or(StoreTime::UNSET, |(run, _)| run.ended());
    let latest = history
        .runs
        .iter()
        .rfind(|run| run.assessment().is_failure());
    if let Some(run) = latest.filter(|run| run.started > shown_until) {
        lines.push(format!(
            "== {}; no output saved ==",
            unsuccessful(run, lock)
        ));
    }

    let live = saved.running(lock);
    for slot in lock.running().filter(|slot| slot.run().is_some()) {
        let mut heading = running(slot, lock);
        let Some((_, record)) = live.filter(|(uploader, _)| uploader.slot == slot.slot) else {
            lines.push(format!("== {heading}; no output saved =="));
            continue;
        };

        if let Some(written_at) = record.written_at {
            heading += &format!(", last output {} ago", show_duration(lock.ago(written_at)));
        }
        lines.extend(section(&heading, record));
    }
    lines
}

fn unsuccessful(run: &PastRun, lock: &Status) -> String {
    let verb = if run.assessment().is_failure() {
        "failed"
    } else {
        "ran"
    };
    format!(
        "{verb} on {}: {}{}, started {}",
        escape(&run.holder.who),
        describe::outcome(run),
        describe::took(run),
        clock_time(lock.ago(run.started))
    )
}

fn running(slot: &Slot, lock: &Status) -> String {
    let who = escape(&slot.holder.who);
    let age = show_duration(slot.age().unwrap_or_default());
    if lock.capacity() > 1 {
        format!("running on {who} in slot {} for {age}", slot.slot)
    } else {
        format!("running on {who} for {age}")
    }
}

fn section(heading: &str, record: &SavedOutput) -> Vec<String> {
    let mut heading = heading.to_owned();
    if record.text.is_empty() {
        heading += "; no output";
    }
    if record.is_stderr_only {
        heading += " (standard error only)";
    }

    let mut lines = vec![format!("== {heading} ==")];
    if record.is_cut {
        lines.push("…".to_owned());
    }
    for line in record.text.lines() {
        lines.push(escape(&line.replace('\t', TAB_AS_SPACES)));
    }
    lines
}

/// Says where else to look for the output of a lock that has none saved.
pub fn explain_absence(name: &LockName, lock: &Status) -> String {
    let mut text = format!("no output of \"{name}\" is saved");

    if let Some(slot) = lock.running().find(|slot| slot.run().is_some()) {
        text += &format!("; it has been {}", running(slot, lock));
    }
    if let Some(run) = lock.last_run() {
        let who = escape(&run.holder.who);
        text += &format!("; the last run was on {who} ({})", describe::outcome(run));
        if let Some(line) = describe::last_line(run) {
            text += &format!(", and its last line was \"{line}\"");
        }
    }

    text + "; with --record-output, a job that isn't at a terminal saves its output when it fails, \
            and every 10 seconds while it runs (with --slots, only in slot 0)"
}
