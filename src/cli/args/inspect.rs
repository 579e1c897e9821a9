//! The options of the subcommands that only read the store: `status`, `list`, `history` and
//! `stats`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use jiff::Timestamp;

use super::LockArgs;
use crate::cli::time_of_day::Span;
use crate::cli::values;
use crate::model::LockName;
use crate::output::style::ColorMode;

/// The arguments of `tasklock status`.
#[derive(Clone, Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub locks: LockArgs,

    /// Warn if the last success is older than DUR
    ///
    /// This option turns `status` into a monitoring check. For each lock, it prints a line that
    /// starts with `OK:` or `WARNING:`. It exits with 0 if every lock has had a successful run
    /// within DUR, and with 1 otherwise. Whether a lock is currently held doesn't affect the exit
    /// code.
    ///
    /// The output is designed for Nagios and similar systems. The worst result comes first, and `|`
    /// is printed as `¦` so that it isn't mistaken for performance data. If a lock can't be read,
    /// the first line starts with `UNKNOWN:` and `status` exits with the code for that error.
    #[arg(long, value_name = "DUR", value_parser = values::nonzero_duration)]
    pub max_age: Option<Duration>,

    /// Warn if fewer than N hosts use the lock
    ///
    /// Use this option to find out when a job has lost its redundancy. If you also pass --max-age,
    /// `status` exits with 1 if fewer than N hosts tried to acquire the lock within the --max-age
    /// period.
    ///
    /// Without --max-age, `status` counts the hosts that are holding or waiting for the lock right
    /// now. It exits with 1 if there are fewer than N, or if nobody holds the lock. For example,
    /// `--min-hosts 2` checks that a worker is running and has a standby.
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    pub min_hosts: Option<u32>,

    /// Send a notification if the check fails
    ///
    /// A job that hangs or never starts can't report that itself. With this option, a failed
    /// --max-age or --min-hosts check sends one message that names the late locks. The event is
    /// `overdue`, or `unavailable` or `misconfigured` if the locks couldn't be read.
    ///
    /// The message goes to the hook in the environment (TASKLOCK_NOTIFY) or at the top of a
    /// configuration file (`notify`). Without such a hook, `status` prints the check and exits with 78.
    #[arg(long)]
    pub alert: bool,

    /// Show only the locks that have a problem
    ///
    /// With --max-age or --min-hosts, only the warnings are printed, so a check run by cron sends
    /// an email only when it fails. If you pass neither --max-age nor --min-hosts, only the locks
    /// whose last run failed are shown.
    #[arg(id = "only_problems", short = 'q', long = "quiet")]
    pub quiet: bool,

    /// Print JSON instead of text
    ///
    /// Each lock is printed as one JSON object on its own line, including its holders, waiters and
    /// last run.
    #[arg(long)]
    pub json: bool,
}

/// The arguments of `tasklock list`.
#[derive(Clone, Debug, Args)]
pub struct ListArgs {
    /// List only the locks that match, such as 'backup-*'
    ///
    /// In a pattern, `*` matches any text and `?` matches one character. Quote the pattern so that
    /// the shell doesn't expand it.
    pub pattern: Option<String>,

    /// List only the locks that are currently held
    ///
    /// Without this option, the list also includes every free lock that still has a record in the
    /// store.
    #[arg(long)]
    pub held: bool,

    /// Output format
    ///
    /// The `table` format is meant for people. The `json` format prints one object per lock, each
    /// on its own line. The `prometheus` format prints metrics for node_exporter's textfile
    /// collector.
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub format: ListFormat,

    #[command(flatten)]
    pub display: DisplayArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ListFormat {
    Table,
    Json,
    Prometheus,
}

/// The arguments of `tasklock history`.
#[derive(Clone, Debug, Args)]
pub struct HistoryArgs {
    /// Lock names, or patterns such as 'backup-*'
    ///
    /// If you give no name, the runs of all locks are shown.
    #[arg(id = "name", value_name = "NAME")]
    pub names: Vec<LockName>,

    /// Show only recent runs
    ///
    /// Give a duration such as `7d`, or a time of day such as `18:00`. By default, a chart covers
    /// the last 24 hours. A table or JSON output covers the whole history of the locks that you
    /// name. If you don't name any locks, it covers the last 24 hours.
    #[arg(long, value_name = "DUR", value_parser = values::age)]
    since: Option<Span>,

    // For old scripts: show only this many runs of each lock.
    #[arg(long, hide = true)]
    limit: Option<usize>,

    /// Output format
    ///
    /// The `chart` format draws a timeline for each lock, `table` prints one line per run, and
    /// `json` prints one object per lock. The default is `table`. However, if you run `history` at
    /// a terminal without any lock names, the default is `chart`.
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<HistoryFormat>,

    #[command(flatten)]
    pub display: DisplayArgs,
}

impl HistoryArgs {
    /// How many of each lock's most recent runs to show, or `None` to show them all.
    pub fn max_runs(&self) -> Option<usize> {
        self.limit
    }

    /// How far back from `now` the history should go, if `--since` was given.
    pub fn max_age(&self, now: Timestamp) -> Option<Duration> {
        self.since.as_ref().map(|since| since.before(now))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum HistoryFormat {
    Chart,
    Table,
    Json,
}

/// The arguments of `tasklock stats`.
#[derive(Clone, Debug, Args)]
pub struct StatsArgs {
    /// Lock names, or patterns such as 'backup-*'
    ///
    /// If you give no pattern, all locks are shown.
    #[arg(id = "name", value_name = "PATTERN")]
    pub patterns: Vec<LockName>,

    /// Count only recent runs
    ///
    /// Give a duration such as `7d`, or a time of day such as `18:00`. By default, all runs in a
    /// lock's history are counted.
    #[arg(long, value_name = "DUR", value_parser = values::age)]
    since: Option<Span>,

    /// How to order the locks
    ///
    /// Except with `name`, the worst lock comes first: the one with the most `failures`, the longest
    /// median `duration` of its successful runs, or the longest `wait`.
    #[arg(long, value_name = "KEY", default_value = "name")]
    pub sort: StatsOrder,

    /// Print JSON instead of text
    ///
    /// Each lock is printed as one JSON object on its own line, with the fields `name`, `runs`,
    /// `failures`, `failures_in_a_row`, `skips`, `median_ms`, `median_success_ms`, `last_ms`,
    /// `max_waited_ms` and `since`, which is the start of the period that the figures cover. An
    /// unknown value is null.
    #[arg(long)]
    pub json: bool,

    /// When to use color
    ///
    /// With `auto`, tasklock uses color if the output goes to a terminal that supports color.
    /// Setting the NO_COLOR environment variable turns this automatic color off.
    #[arg(long, value_name = "WHEN", default_value = "auto")]
    pub color: ColorMode,
}

impl StatsArgs {
    /// How far back from `now` the runs should be counted, if `--since` was given.
    pub fn max_age(&self, now: Timestamp) -> Option<Duration> {
        self.since.as_ref().map(|since| since.before(now))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum StatsOrder {
    Name,
    Failures,
    Duration,
    Wait,
}

/// The arguments of `tasklock logs`.
#[derive(Clone, Debug, Args)]
pub struct LogsArgs {
    /// Lock name
    pub name: LockName,

    /// Print JSON instead of text
    ///
    /// The object has the fields `name`, `failed` and `running`. The last two are null, or have the
    /// saved text in `output`.
    #[arg(long)]
    pub json: bool,
}

/// The options of the subcommands that print tables and charts.
#[derive(Clone, Debug, Args)]
pub struct DisplayArgs {
    /// Print JSON instead of text
    ///
    /// This is shorthand for `--format json`.
    #[arg(long, conflicts_with = "format")]
    pub json: bool,

    /// When to use color
    ///
    /// With `auto`, tasklock uses color if the output goes to a terminal that supports color.
    /// Setting the NO_COLOR environment variable turns this automatic color off.
    #[arg(long, value_name = "WHEN", default_value = "auto")]
    pub color: ColorMode,
}
