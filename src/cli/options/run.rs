//! The options that only a run has.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::OsStringValueParser;
use clap::value_parser;
use jiff::Timestamp;

use super::declaration::FileScope::{Anywhere, OneLock};
use super::declaration::ValueKind::{Identifier, Path, ShellCommand};
use super::declaration::Writers::{NotEveryone, OnlyUserAndRoot};
use super::declaration::options;
use super::shared::SLOTS;
use crate::cli::time_of_day::{self, TimeOfDay};
use crate::cli::values;
use crate::model::Subscription;
use crate::model::duration::parse_duration;
use crate::model::{Failure, OnUnavailable};

options! {
    /// The options that decide how long a run keeps its lock, and whether it can do without one.
    #[heading = "Lock"]
    pub struct LockingArgs {
        /// How long a crashed host keeps the lock
        ///
        /// A lock in Redis is a lease that expires after DUR unless it is renewed. tasklock renews
        /// the lease for as long as the command runs, so DUR doesn't limit how long a job can take.
        /// The minimum is 1s. Lock files never expire, so they ignore this option.
        ///
        /// A longer ttl lets a running job survive a longer Redis outage, but it also makes other
        /// hosts wait longer after a crash. With the default ttl, a job survives any outage shorter
        /// than 30 seconds.
        #[option(TTL = "ttl", parser = values::at_least_a_second,
            value_name = "DUR", default = "60s", files = Anywhere, environment)]
        pub ttl: Duration,

        /// Keep the lock between the steps of a pipeline
        ///
        /// Use this option when the steps of a CI pipeline are separate tasklock runs and no other
        /// job should get the lock between them. Give every step the same ID, such as the pipeline
        /// number. After a step succeeds, the lock stays reserved for that ID for the time set by
        /// --keep. After a step fails, the lock is released immediately.
        ///
        /// If another run has held the lock since the pipeline's previous step, the next step runs
        /// nothing and exits with 79. That check doesn't apply if you reuse the ID of a finished
        /// pipeline. You can't combine --step-of with --slots.
        #[option(STEP_OF = "step-of", parser = values::pipeline_id,
            value_name = "ID", kind = Identifier, conflicts_with = &SLOTS)]
        pub step_of: Option<String>,

        /// How long to reserve the lock for the next step
        ///
        /// This option requires --step-of. The reservation begins when the current step succeeds.
        /// Pass `--keep 0` in the last step to release the lock and mark the pipeline as finished.
        /// Only that step counts as a success for --once-since, --once-per and `status --max-age`.
        #[option(KEEP = "keep", parser = parse_duration,
            value_name = "DUR", default = "10m", requires = &STEP_OF)]
        pub keep: Duration,

        /// What to do if Redis is unreachable at the start
        ///
        /// With `fail`, tasklock runs nothing and exits with 69. With `skip`, it treats the run as
        /// skipped and exits with 75. With `run`, it starts the command without the lock, so
        /// several hosts may run the job concurrently. If you pass --wait, tasklock first keeps
        /// trying to reach Redis until the wait is over.
        ///
        /// The value `run` can't be combined with --slots, --sequence, --once-since, --once-per or
        /// --once-key.
        #[option(ON_UNAVAILABLE = "on-unavailable", parser = value_parser!(OnUnavailable),
            value_name = "WHAT", default = "fail", files = Anywhere)]
        pub on_unavailable: OnUnavailable,

        /// Only say whether the command would run
        ///
        /// Use this option to try a new crontab entry. tasklock makes the checks of a real run, and
        /// says whether the run would start, wait or be skipped. It runs neither the command nor a
        /// hook, writes no report, and changes nothing in the store. It doesn't check --replicas.
        ///
        /// The exit code is 0 if the command would start now, and 75 if the run would wait or be
        /// skipped. Errors have their usual exit codes. The option can only be given on the command
        /// line, so that a forgotten setting can't disable a job.
        #[option(DRY_RUN = "dry-run", parser = values::boolean, common)]
        pub dry_run: bool,

        /// Accepted for compatibility with flock(1)
        ///
        /// This option, also spelled `-e`, changes nothing.
        #[option(EXCLUSIVE = "exclusive", parser = values::boolean, short = 'x', short_alias = 'e')]
        _exclusive: bool,
    }
}

options! {
    /// The options that decide whether a scheduled job is due.
    #[heading = "Schedule"]
    pub struct ScheduleArgs {
        /// Hold the lock for at least DUR
        ///
        /// A short job can finish on one host before another host, whose clock is slightly behind,
        /// starts the same job. To prevent that second run, this option keeps the lock for at least
        /// DUR from the moment it was acquired, whether the command succeeds or fails. tasklock
        /// itself still exits as soon as the command does.
        ///
        /// Choose a value a little shorter than the interval between runs, such as 4m for a job
        /// that runs every five minutes. Runs that arrive during the minimum hold are skipped, even
        /// if they use --wait.
        #[option(MIN_HOLD = "min-hold", parser = parse_duration,
            value_name = "DUR", default = "0", files = Anywhere, common)]
        pub min_hold: Duration,

        /// Skip if the job has succeeded since TIME
        ///
        /// Use this option for a daily job that is scheduled on several hosts but should succeed
        /// only once. The run is skipped if a successful run of the same lock started after the
        /// most recent occurrence of TIME. Choose a time shortly before the job's first scheduled
        /// start, so that today's runs count but yesterday's don't.
        ///
        /// TIME is a local time of day such as `01:00`. If your hosts are in different time zones,
        /// add a zone, as in `'01:00 UTC'` or `'01:00 Europe/Berlin'`. To allow for clock
        /// differences, a run that started up to two minutes before TIME also counts.
        ///
        /// Add --wait so that another host takes over if the job fails. After two failures, the
        /// runs that are still waiting give up, but a run that is started later tries again.
        #[option(ONCE_SINCE = "once-since", parser = TimeOfDay::from_str,
            value_name = "TIME", files = OneLock, alternative_to = &ONCE_PER, common)]
        once_since: Option<TimeOfDay>,

        /// Skip if the job has succeeded in this period
        ///
        /// Set DUR to the interval at which the job is scheduled, such as 1h for an hourly job. The
        /// run is skipped if an earlier run with --once-per or --once-since succeeded, and that run
        /// started less than half of DUR ago. tasklock uses half the interval so that a run that
        /// starts late doesn't cause the next scheduled run to be skipped. After two failures in
        /// the same period, further runs are skipped too.
        ///
        /// Pass `--once-per 0` to force a manual run when a configuration file sets `once-per` or
        /// `once-since`.
        #[option(ONCE_PER = "once-per", parser = values::period,
            value_name = "DUR", files = OneLock)]
        once_per: Option<Duration>,

        /// Skip if the job has already succeeded for KEY
        ///
        /// Use this option for work that is identified by a value, such as a date or a release
        /// number. The run is skipped if the last successful run with --once-key used the same KEY.
        /// Only that latest key is remembered, and it never expires. A run that combines another
        /// KEY with --replace or --sequence erases the remembered key as soon as it gets the lock,
        /// even if that run then fails. A key is 1 to 200 characters long.
        #[option(ONCE_KEY = "once-key", parser = values::once_key,
            value_name = "KEY", kind = Identifier, files = OneLock)]
        pub once_key: Option<String>,

        /// Delay the start by a random time of up to DUR
        ///
        /// When hundreds of hosts start the same job in the same second, a random delay spreads out
        /// their requests to Redis. The delay comes before the first attempt to acquire the lock
        /// and doesn't count toward --wait.
        #[option(JITTER = "jitter", parser = parse_duration,
            value_name = "DUR", default = "0", files = Anywhere)]
        pub jitter: Duration,
    }
}

impl ScheduleArgs {
    /// The `--once-per` period, or `None` if the option is unset or zero.
    pub fn once_per(&self) -> Option<Duration> {
        self.once_per.filter(|period| !period.is_zero())
    }

    /// Returns how far back from `now` to look for a successful run, or `None` without
    /// `--once-since`. Fails if the local time zone is needed but isn't in this host's time zone
    /// database.
    pub fn once_since(&self, now: Timestamp) -> Result<Option<Duration>, Failure> {
        let Some(time) = &self.once_since else {
            return Ok(None);
        };

        let zone = time
            .zone()
            .map_err(|error| Failure::config(error.to_string()))?;
        Ok(Some(time_of_day::once_since(time, now, &zone)))
    }

    /// Whether `--once-per`, `--once-since` or `--once-key` is in effect.
    pub fn runs_only_once(&self) -> bool {
        self.once_per().is_some() || self.once_since.is_some() || self.once_key.is_some()
    }
}

options! {
    /// The options that decide how the command is started.
    #[heading = "Command"]
    pub struct LaunchArgs {
        /// Run TEXT in a shell, instead of COMMAND
        ///
        /// Put the whole job in quotes, as in `-c './dump | gzip >db.gz'`, so that its pipes,
        /// redirections and `&&` happen under the lock. TEXT runs in `$SHELL`, or in `/bin/sh` if
        /// SHELL is unset, empty, `nologin` or `false`.
        #[option(COMMAND = "command", parser = values::shell_text(),
            value_name = "TEXT", short = 'c', kind = ShellCommand, common)]
        pub(in crate::cli) shell_text: Option<OsString>,

        /// Run the command in tasklock's own process group
        ///
        /// When there is no terminal, tasklock normally starts the command in a new process group.
        /// If the command shared tasklock's group, a signal sent to the whole group could reach the
        /// command twice: once directly, and once forwarded by tasklock. Use this option if the
        /// command has to stay in the caller's process group. At a terminal, the command always
        /// shares tasklock's group.
        #[option(FOREGROUND = "foreground", parser = values::boolean, files = Anywhere)]
        pub foreground: bool,
    }
}

options! {
    /// The options that decide how a run reports its outcome.
    #[heading = "Output"]
    pub struct OutputArgs {
        /// Exit with N if the run is skipped
        ///
        /// For example, pass `-E 0` if a skipped run shouldn't count as a failure, or `-E 1` to
        /// match flock(1). The exit codes for errors, such as an unreachable store, don't change.
        #[option(CONFLICT_EXIT_CODE = "conflict-exit-code", parser = value_parser!(u8),
            value_name = "N", short = 'E', default = "75", files = Anywhere)]
        pub conflict_exit_code: u8,

        /// Exit with 0 if the work has already been done
        ///
        /// A run that is skipped because of an earlier success (see --once-since, --once-per and
        /// --once-key) normally exits with 75, which systemd and Kubernetes treat as a failure.
        /// With this option, such a run exits with 0. Runs that are skipped for any other reason
        /// still exit with 75.
        #[option(OK_IF_DONE = "ok-if-done", parser = values::boolean, files = Anywhere)]
        pub ok_if_done: bool,

        /// Write the outcome to FILE as one line of JSON
        ///
        /// The exit code alone can be ambiguous, because the command may use the same codes as
        /// tasklock. The report says whether the command ran, how it exited, and why the run was
        /// skipped or lost its lock. Each run overwrites the file, even after a usage or
        /// configuration error. The man page lists the fields under REPORT.
        ///
        /// A configuration file that every user can change or replace can't set this option.
        #[option(REPORT = "report", parser = values::report_path(),
            value_name = "FILE", kind = Path, files = OneLock, writers = NotEveryone)]
        pub report: Option<PathBuf>,

        /// Report problems to a webhook URL or a command
        ///
        /// tasklock posts a chat message to HOOK if it is an http:// or https:// URL, and otherwise
        /// runs HOOK through `/bin/sh -c`. It reports a failed or crashed job, a lost lock, an
        /// unreachable store and wrong settings. Add --record-output to include the job's last lines.
        ///
        /// Nothing is sent for a success, an ordinary skip, or a stop that someone asked for. The next
        /// run reports a crash as soon as it gets the lock, and everything else is reported after the
        /// release. Pass an empty string to turn off a hook that is set elsewhere.
        ///
        /// A URL gets a JSON object whose only field is `text`, with less than 1,900 bytes. tasklock
        /// tries up to four times after a connection error or status 429 or 5xx, and follows no
        /// redirects. It uses the system's certificate authorities, never the store's TLS options,
        /// and the HTTP proxy in `https_proxy`, `http_proxy` or `all_proxy` unless `no_proxy` lists
        /// the host or its domain.
        ///
        /// A command's standard input is the JSON of --report, plus the fields `event`, `retry` and
        /// `text`, and its environment has variables such as TASKLOCK_MESSAGE. Its output is
        /// discarded, except at a terminal or with --verbose, where it goes to standard error.
        ///
        /// A hook is stopped after 30 seconds, or 5 seconds after SIGTERM, and never changes
        /// tasklock's exit code. A configuration file can set a hook only if no other user can change
        /// that file. To send a test message, run `tasklock --name notify-test -- false`.
        #[option(NOTIFY = "notify", parser = OsStringValueParser::new(),
            value_name = "HOOK", kind = ShellCommand, files = Anywhere, environment,
            writers = OnlyUserAndRoot, common)]
        notify: Option<OsString>,

        /// Like --notify, but also report recoveries
        ///
        /// HOOK hears about everything that --notify reports, and about three more events:
        /// `recovered` if a success ends a series of failures, `terminated` if SIGTERM or SIGHUP
        /// ends the job, and `outage` if a waiter can't reach the store for a long time or a success
        /// can't be recorded. A waiter reports an outage while it is still waiting.
        ///
        /// The two options are one setting, so either overrides the other in a source with lower
        /// priority, and they can't be used in the same place.
        #[option(NOTIFY_ALL = "notify-all", parser = OsStringValueParser::new(),
            value_name = "HOOK", kind = ShellCommand, files = Anywhere, environment,
            writers = OnlyUserAndRoot, alternative_to = &NOTIFY, conflicts_with = &NOTIFY)]
        notify_all: Option<OsString>,

        /// Print a message if the command fails
        ///
        /// Normally, tasklock passes on the command's exit code without comment. With this option,
        /// it also prints a line with the exit code and the running time, even under --quiet. The
        /// extra line makes cron send an email about a job that fails silently. --output-on-failure
        /// implies this option.
        #[option(PRINT_FAILURE = "print-failure", parser = values::boolean,
            files = Anywhere, environment)]
        pub print_failure: bool,

        /// Show the command's output only if it fails
        ///
        /// cron emails everything that a job prints, so use this option with --quiet to get an
        /// email only when something goes wrong. tasklock keeps the first 64 KiB and the last 1 MiB
        /// of the output. Anything that a background process prints after the run has finished is
        /// discarded.
        ///
        /// Standard output is held back only if it goes to the same place as standard error. The
        /// two go to the same place under cron, or if you add `2>&1`. A pipeline such as `tasklock
        /// ... | gzip` therefore still gets its data. At a terminal, nothing is held back.
        #[option(OUTPUT_ON_FAILURE = "output-on-failure", parser = values::boolean,
            files = Anywhere, environment)]
        pub output_on_failure: bool,

        /// Save a failed command's last line of output
        ///
        /// The line appears in `tasklock history`, so you can see from any host why a job failed.
        /// Nothing is saved for a command that runs at a terminal.
        ///
        /// Everyone with access to the store can read the saved line. tasklock masks passwords in
        /// URLs, but it can't recognize any other secrets that the command prints.
        #[option(RECORD_LAST_LINE = "record-last-line", parser = values::boolean,
            files = Anywhere, environment)]
        pub record_last_line: bool,

        /// Save the end of the output for tasklock logs
        ///
        /// tasklock saves about 3,800 bytes when the command fails, and every 10 seconds while it
        /// runs, so you can see from any host why a job failed or what it is doing. This option
        /// implies --record-last-line. Standard output is saved only if it goes to the same place as
        /// standard error, and nothing is saved at a terminal.
        ///
        /// Everyone with access to Redis can read the saved output. tasklock masks the run's token and
        /// the passwords in URLs, but it can't recognize any other secrets that the command prints.
        #[option(RECORD_OUTPUT = "record-output", parser = values::boolean,
            files = Anywhere, environment)]
        pub record_output: bool,
    }
}

/// The value of `--notify` or `--notify-all`.
#[derive(Clone, Copy)]
pub struct HookSetting<'a> {
    /// A URL or a shell command.
    pub command: &'a OsStr,
    pub subscription: Subscription,
}

impl OutputArgs {
    /// The hook, or `None` if neither option is set or the value is empty.
    pub fn hook(&self) -> Option<HookSetting<'_>> {
        let (command, subscription) = match &self.notify_all {
            Some(command) => (command, Subscription::Everything),
            None => (self.notify.as_ref()?, Subscription::Problems),
        };
        (!command.is_empty()).then_some(HookSetting {
            command,
            subscription,
        })
    }
}
