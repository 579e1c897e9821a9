//! The options of the subcommands that only read the store: `status`, `list`, `history`, `logs`
//! and `stats`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use jiff::Timestamp;

use crate::cli::time_of_day::Span;
use crate::cli::values;
use crate::model::LockName;
use crate::output::style::ColorMode;

/// The arguments of `tasklock status`.
#[derive(Clone, Debug, Args)]
pub struct StatusArgs {
    /// Lock names, or patterns such as 'backup-*'
    ///
    /// `status` requires at least one name or pattern, unless you pass --late.
    #[arg(id = "name", value_name = "NAME")]
    pub names: Vec<LockName>,

    /// Warn if a job with --cron or --schedule is late
    ///
    /// `status` checks the named locks, or else every lock that has a schedule. It says when each
    /// late job was due and why it is late, and exits with 1.
    ///
    /// The output has the same format as with --max-age. The exit code is also 1 if a lock that you
    /// name has no schedule, or if no lock has a schedule at all.
    ///
    /// If you pass a pattern or no name at all, `status` also finds [jobs that have never
    /// run](late-jobs.md#a-job-that-has-never-run) but have a `schedule` in a configuration file. A
    /// line with `PENDING:` for such a job isn't a failure.
    #[arg(long, conflicts_with_all = ["max_age", "min_hosts"])]
    pub late: bool,

    /// Warn if the last success is older than DUR
    ///
    /// `status` prints a line with `OK:` or `WARNING:` for each lock, and exits with 1 if there is
    /// a warning.
    ///
    /// The output suits Nagios: the worst result comes first, and any `|` is printed as `¦`,
    /// because Nagios reads `|` as the start of performance data. If a lock can't be read, its line
    /// starts with `UNKNOWN:`, and `status` exits with the [exit code](#exit-codes) for that error.
    #[arg(long, value_name = "DUR", value_parser = values::nonzero_duration)]
    pub max_age: Option<Duration>,

    /// Warn if fewer than N hosts use the lock
    ///
    /// `status` exits with 1 if fewer than N hosts tried the lock within --max-age. Without
    /// --max-age, it counts the hosts that are holding or waiting for the lock now, and also fails
    /// if nobody holds the lock.
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    pub min_hosts: Option<u32>,

    /// Send a notification if the check fails
    ///
    /// A failed --late, --max-age or --min-hosts check sends one message to the webhook or command
    /// in TASKLOCK_NOTIFY, or in the top-level `notify` of a configuration file. If none is set,
    /// `status` exits with 78.
    ///
    /// The alert's [event](alerts.md#events) is `overdue`, or `unavailable` or `misconfigured` if
    /// the locks couldn't be read. Before it reports an unreachable store, `status` keeps trying
    /// for --store-timeout.
    ///
    /// If `notify-interval` is set, an alert from --late leaves out each job that any host has
    /// already reported within that interval, unless the job has succeeded since. --max-age and
    /// --min-hosts send an alert every time they fail.
    ///
    /// With --late, one host also sends an `overdue` alert if it notices that the store has lost
    /// its data. The loss itself doesn't change the exit code.
    #[arg(long)]
    pub alert: bool,

    /// Show only the locks that have a problem
    ///
    /// With --late, --max-age or --min-hosts, a problem is a warning from that check. Without those
    /// options, a lock has a problem if its job is late or its last run failed. If someone stopped
    /// the last run, the run before it counts instead.
    #[arg(id = "only_problems", short = 'q', long = "quiet")]
    pub quiet: bool,

    /// Print JSON instead of text
    ///
    /// Each lock is one object on its own line.
    #[arg(long)]
    pub json: bool,
}

/// The arguments of `tasklock list`.
#[derive(Clone, Debug, Args)]
pub struct ListArgs {
    /// List only the locks that match, such as 'backup-*'
    pub pattern: Option<String>,

    /// List only the locks that are currently held
    ///
    /// Without this option, `list` also shows the free locks that the store has a record of.
    #[arg(long)]
    pub held: bool,

    /// Output format
    ///
    /// `json` prints one line per lock, and `prometheus` prints metrics for node_exporter's
    /// textfile collector.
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
    /// The default is all locks.
    #[arg(id = "name", value_name = "NAME")]
    pub names: Vec<LockName>,

    /// Show only recent runs
    ///
    /// Give a duration, or a time of day such as `18:00`. Without --since, a table or JSON shows
    /// the whole history of the locks that you name, or the last 24 hours if you name none. A chart
    /// shows the last 24 hours, or starts at the first recorded run if that is more recent.
    #[arg(long, value_name = "DUR", value_parser = values::age)]
    since: Option<Span>,

    /// Output format
    ///
    /// The default is `chart` at a terminal if you name no lock, and otherwise `table`.
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<HistoryFormat>,

    #[command(flatten)]
    pub display: DisplayArgs,
}

impl HistoryArgs {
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
    /// The default is all locks.
    #[arg(id = "name", value_name = "PATTERN")]
    pub patterns: Vec<LockName>,

    /// Count only recent runs
    ///
    /// Give a duration, such as `7d` for the last seven days, or a time of day, such as `18:00` for
    /// the runs since then.
    #[arg(long, value_name = "DUR", value_parser = values::age)]
    since: Option<Span>,

    /// How to order the locks
    ///
    /// `failures` sorts by the number of failed runs, `duration` by the median duration of the
    /// successful runs, and `wait` by the longest wait for the lock. All three put the highest
    /// value first.
    #[arg(long, value_name = "KEY", default_value = "name")]
    pub sort: StatsOrder,

    /// Print JSON instead of text
    ///
    /// Each lock is one object on its own line.
    #[arg(long)]
    pub json: bool,

    /// When to use color
    ///
    /// `auto` uses color at a terminal, unless NO_COLOR is set.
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
    /// The object has the fields `name`, `failed` and `running`. `failed` describes the latest
    /// failure, and `running` the running job. Each is either null or an object with the saved text
    /// in its field `output`.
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
    /// `auto` uses color at a terminal, unless NO_COLOR is set.
    #[arg(long, value_name = "WHEN", default_value = "auto")]
    pub color: ColorMode,
}
