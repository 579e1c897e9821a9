//! Lets a script under a *task runner*, such as make(1), run its trap.
//!
//! A task runner passes SIGTERM only to the script's shell, which postpones its trap until its current
//! step has exited. So we signal that step, but not at once: if the step died before the shell had its
//! signal, the script would go on to its next line.

use std::collections::HashSet;
use std::time::Duration;

use super::receivers::is_spared;
use crate::process::known_launchers::is_task_runner;
use crate::process::table::snapshot::{Process, Snapshot};
use crate::sys::{Pid, Signal, Tick};

/// How long a chain of task runners gets to pass SIGTERM on to the shell, even on a busy host.
const TIME_TO_PASS_ON: Duration = Duration::from_millis(250);

/// How long a step that may be in the background gets to act on the signal from its script's trap. If it is
/// in the foreground after all, this leaves it half of the default `--kill-after`.
const TIME_IN_DOUBT: Duration = Duration::from_secs(5);

/// The steps that were running when their task runner got SIGTERM.
#[derive(Debug, Default)]
pub struct PendingSteps {
    steps: Vec<Step>,
    /// The shells whose steps we have noted. Their later children may be the work of a trap.
    shells: HashSet<Pid>,
}

#[derive(Debug)]
struct Step {
    pid: Pid,
    shell: Pid,
    due_at: Tick,
}

impl PendingSteps {
    /// If `receiver`, which is about to get SIGTERM, is a task runner, notes the steps of its scripts.
    pub fn note(
        &mut self,
        tree: &Snapshot,
        receiver: &Process,
        log_readers: &HashSet<Pid>,
        now: Tick,
    ) {
        if !is_task_runner(receiver) {
            return;
        }

        for child in tree.children(receiver.pid) {
            if !child.is_shell() {
                self.note(tree, child, log_readers, now);
            } else if self.shells.insert(child.pid) {
                for step in tree.children(child.pid) {
                    if !is_spared(tree, step, child, log_readers)
                        && let Some(delay) = delay_for(step, child)
                    {
                        self.steps.push(Step {
                            pid: step.pid,
                            shell: child.pid,
                            due_at: now + delay,
                        });
                    }
                }
            }
        }
    }

    pub fn next_due(&self) -> Option<Tick> {
        self.steps.iter().map(|step| step.due_at).min()
    }

    /// Removes the steps whose time has come, and returns those that their shell is still waiting for.
    /// If the shell has died, its step is an orphan like any other.
    pub fn take_due(&mut self, tree: &Snapshot, now: Tick) -> Vec<Pid> {
        let due = Vec::from_iter(self.steps.extract_if(.., |step| now >= step.due_at));

        let is_awaited = |step: &Step| {
            tree.get(step.pid)
                .is_some_and(|process| process.parent == Some(step.shell))
        };
        due.into_iter()
            .filter(is_awaited)
            .map(|step| step.pid)
            .collect()
    }
}

/// How long to hold back the signal for a `step` that doesn't ignore SIGINT, or `None` to send no signal.
///
/// `shell` may have started the step with `&` all the same. The script's trap passes SIGTERM on to such a
/// step, and a second signal could cut its cleanup short. `&` leaves two more marks, which say nothing if
/// the shell has them too, as when systemd gives the whole job /dev/null.
fn delay_for(step: &Process, shell: &Process) -> Option<Duration> {
    // bash ignores SIGQUIT in the foreground too.
    if step.is_shell() {
        return Some(TIME_TO_PASS_ON);
    }
    if step.ignores(Signal::QUIT) && !step.ignores(Signal::INT) && !shell.ignores(Signal::INT) {
        return None;
    }

    // Node.js resets all signals, so only its input shows the `&`. But `node app </dev/null` in the
    // foreground looks the same, and would keep the trap from ever running.
    if step.reads_null && !shell.reads_null && step.caught_signals.contains(Signal::TERM) {
        return Some(TIME_IN_DOUBT);
    }
    Some(TIME_TO_PASS_ON)
}
