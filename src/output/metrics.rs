//! Formats locks as metrics in Prometheus's text exposition format.

use std::time::Duration;

use super::tokens::without_tokens;
use crate::model::{Assessment, Due, LockName, Locks, Status, StoreTime};

/// A gauge that has at most one sample for each lock.
struct Metric {
    name: &'static str,
    help: &'static str,
    /// Returns the sample for a lock, or `None` if the metric doesn't apply to that lock.
    value: fn(&Status) -> Option<f64>,
}

const METRICS: &[Metric] = &[
    Metric {
        name: "tasklock_held",
        help: "How many slots are held.",
        value: |lock| Some(lock.held().count() as f64),
    },
    Metric {
        name: "tasklock_held_since_timestamp_seconds",
        help: "When the lock was taken.",
        value: |lock| {
            let held_by_runs = lock.held().filter(|slot| slot.run().is_some());
            held_by_runs.map(|slot| slot.since).min().map(timestamp)
        },
    },
    Metric {
        name: "tasklock_paused_until_timestamp_seconds",
        help: "When the lock's pause ends.",
        value: |lock| Some(timestamp(lock.paused()?.until)),
    },
    Metric {
        name: "tasklock_waiting",
        help: "How many runs are waiting.",
        value: |lock| lock.waiting.map(f64::from),
    },
    Metric {
        name: "tasklock_skips",
        help: "How many runs have found the lock busy or paused since the last start.",
        value: |lock| Some(f64::from(lock.skips)),
    },
    Metric {
        name: "tasklock_last_run_success",
        help: "Whether the last run succeeded.",
        value: |lock| match lock.last_run()?.assessment() {
            Assessment::ScriptExited => None,
            assessment => Some(f64::from(assessment.has_succeeded())),
        },
    },
    Metric {
        name: "tasklock_last_run_exit_code",
        help: "The exit code of the last run.",
        value: |lock| lock.last_run()?.outcome.code().map(f64::from),
    },
    Metric {
        name: "tasklock_last_run_duration_seconds",
        help: "How long the last run took.",
        value: |lock| lock.last_run()?.duration_ms.map(seconds),
    },
    Metric {
        name: "tasklock_last_run_wait_seconds",
        help: "How long the last run waited for the lock.",
        value: |lock| lock.last_run()?.waited_ms.map(seconds),
    },
    Metric {
        name: "tasklock_failures_in_a_row",
        help: "How many runs have failed since the last success.",
        value: |lock| Some(f64::from(lock.failures_in_a_row)),
    },
    Metric {
        name: "tasklock_last_success_timestamp_seconds",
        help: "When the last successful run finished.",
        value: |lock| lock.last_success.map(timestamp),
    },
    Metric {
        name: "tasklock_due_timestamp_seconds",
        help: "When the scheduled job is next due.",
        value: |lock| Some(timestamp(Due::of(lock)?.at)),
    },
    Metric {
        name: "tasklock_late",
        help: "Whether the scheduled job is late.",
        value: |lock| Some(f64::from(Due::of(lock)?.is_late)),
    },
];

/// Returns the metrics as lines of text. The lines are grouped by metric rather than by lock,
/// because the format requires all samples of a metric to be adjacent.
pub fn render(locks: &Locks) -> Vec<String> {
    let mut lines = Vec::new();
    for Metric { name, help, value } in METRICS {
        lines.push(format!("# HELP {name} {help}"));
        lines.push(format!("# TYPE {name} gauge"));

        for (lock_name, lock) in locks {
            if let Some(sample) = value(lock) {
                let label = label_value(lock_name);
                lines.push(format!("{name}{{name=\"{label}\"}} {sample}"));
            }
        }
    }
    lines
}

/// Escapes a lock name for use in a label. Newlines would need escaping too, but a lock name can't
/// contain any.
fn label_value(name: &LockName) -> String {
    without_tokens(name.as_str())
        .replace('\\', r"\\")
        .replace('"', r#"\""#)
}

fn timestamp(time: StoreTime) -> f64 {
    seconds(time.as_millis())
}

fn seconds(millis: u64) -> f64 {
    Duration::from_millis(millis).as_secs_f64()
}
