//! The options that only a run has.

use std::ffi::OsString;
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
use crate::cli::timetable::{CronTimes, Timetable};
use crate::cli::values;
use crate::model::Subscription;
use crate::model::{Failure, OnUnavailable, Schedule};
use crate::text::duration::parse_duration;

options! {
    /// The options that decide how long a run keeps its lock, and whether it can do without one.
    #[heading = "Lock"]
    pub struct LockingArgs {
        /// How long a crashed host keeps the lock
        ///
        /// A lock in Redis expires after DUR (at least 1s) unless it is renewed. tasklock renews it
        /// while the command runs, so DUR doesn't limit the job. Lock files ignore this option.
        ///
        /// A longer ttl lets a job survive a longer Redis outage. The default covers 30 seconds.
        #[option(TTL = "ttl", parser = values::at_least_a_second,
            value_name = "DUR", default = "60s", files = Anywhere, environment)]
        pub ttl: Duration,

        /// Keep the lock between the steps of a pipeline
        ///
        /// Give every step the same ID, and every pipeline a new ID. A successful step reserves the
        /// lock for the next step (see --keep), and a failed step releases the lock.
        ///
        /// If another run has held the lock since the previous step, the next step runs nothing and
        /// exits with 79. You can't combine --step-of with --slots.
        #[option(STEP_OF = "step-of", parser = values::pipeline_id,
            value_name = "ID", kind = Identifier, conflicts_with = &SLOTS)]
        pub step_of: Option<String>,

        /// How long to reserve the lock for the next step
        ///
        /// This option requires --step-of. Pass `--keep 0` in the last step to release the lock.
        ///
        /// For --once-since, --once-per and the checks of `status`, a pipeline has succeeded only when
        /// a step with `--keep 0` has.
        #[option(KEEP = "keep", parser = parse_duration,
            value_name = "DUR", default = "10m", requires = &STEP_OF)]
        pub keep: Duration,

        /// What to do if an outage keeps the run from locking
        ///
        /// This applies if Redis is unreachable before the run has the lock, even if the run was
        /// waiting for a holder. Once any --wait is over, `fail` exits with 69, `skip` exits with 75,
        /// and `run` starts the command without the lock, so several hosts may run it concurrently.
        ///
        /// `run` can't be combined with --slots, --sequence, --once-since, --once-per or
        /// --once-key.
        #[option(ON_UNAVAILABLE = "on-unavailable", parser = value_parser!(OnUnavailable),
            value_name = "WHAT", default = "fail", files = Anywhere)]
        pub on_unavailable: OnUnavailable,

        /// Only say whether the command would run
        ///
        /// tasklock makes the checks of a real run, but runs and changes nothing. It exits with 0
        /// if the command would start now, and with 75 if the run would wait or be skipped.
        ///
        /// Errors have their usual exit codes. Neither --replicas nor the text of `-c` is checked.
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
        /// Run on one host each time cron starts the job
        ///
        /// WHEN repeats the crontab entry's five fields, as in `'*/5 * * * *'`, or its shortcut, such as
        /// `@daily`. A time zone may follow. cron still starts the job; this option works out
        /// --schedule, --min-hold, --quiet and --require-redis, and outlasts a Redis restart.
        ///
        /// The minimum hold is two thirds of the shortest gap between due times, and at most 30m. If the
        /// store is unavailable, the run keeps trying for a third of that time, except at a terminal or
        /// with `--on-unavailable run` or `skip`. --jitter and --wait have to fit into that third too,
        /// and are shortened if a file sets them. With a `--once-*` option, there is no minimum hold, and
        /// no limit on --jitter and --wait.
        ///
        /// If no cron daemon is among the run's ancestors, or at a terminal, the hold ends before the next
        /// due time. A skip is quiet, except at a terminal, or if this host has run another command that
        /// left the hold, is running for the same due time, or has another program and has done the job
        /// of --once-since or --once-per. Under cron, that is also sent as `misconfigured`. A skip for
        /// the hold is shown too if the run isn't due, or repeats this host's own run.
        ///
        /// To use lock files, add `--url local:`, or set `require-redis = false`. You can't
        /// combine --cron with --schedule, --min-hold or --slots.
        #[option(CRON = "cron", parser = CronTimes::from_str,
            value_name = "WHEN", conflicts_with = &SLOTS, common)]
        pub cron: Option<CronTimes>,

        /// Hold the lock for at least DUR
        ///
        /// Other runs are skipped until DUR after the job's start, even if the job has failed or
        /// they use --wait. In a crontab, --cron chooses DUR for you.
        ///
        /// tasklock itself exits as soon as the command does. With --step-of, use this option only in
        /// the last step. With --slots, the minimum hold covers only the run's own slot.
        #[option(MIN_HOLD = "min-hold", parser = parse_duration,
            value_name = "DUR", default = "0", files = Anywhere)]
        pub min_hold: Duration,

        /// Skip if the job has succeeded since TIME
        ///
        /// For a daily job, give a time shortly before its scheduled start, such as `01:00` or
        /// `'01:00 Europe/Berlin'`. Add --wait so that another host takes over if the job fails.
        ///
        /// A success counts if it started after the latest occurrence of TIME, or up to two minutes
        /// earlier. After two failures, the waiting runs give up, but a run that is started later
        /// tries again.
        ///
        /// Any successful run of the lock counts.
        #[option(ONCE_SINCE = "once-since", parser = TimeOfDay::from_str,
            value_name = "TIME", files = OneLock, alternative_to = &ONCE_PER, common)]
        once_since: Option<TimeOfDay>,

        /// Skip if the job has succeeded in this period
        ///
        /// Set DUR to the job's interval, such as 1h. A success, or two failures, make tasklock
        /// skip the runs that start less than half of DUR later.
        ///
        /// Only runs with --once-per or --once-since count. Pass `--once-per 0` to force a run when
        /// a configuration file sets either option.
        #[option(ONCE_PER = "once-per", parser = values::period,
            value_name = "DUR", files = OneLock)]
        once_per: Option<Duration>,

        /// Skip if the job has already succeeded for KEY
        ///
        /// KEY identifies the work, as a date or a release number does. Only the latest successful
        /// key is remembered. With --slots, two runs with the same KEY can run in parallel.
        ///
        /// If a run has another KEY and also --replace or --sequence, the remembered key is erased as
        /// soon as that run gets the lock, because even a failed deployment may undo the earlier work.
        #[option(ONCE_KEY = "once-key", parser = values::once_key,
            value_name = "KEY", kind = Identifier, files = OneLock)]
        pub once_key: Option<String>,

        /// Delay the start by a random time of up to DUR
        ///
        /// The delay spreads out the requests of many hosts, and doesn't count toward --wait. Keep DUR
        /// shorter than --min-hold, or a delayed host can repeat the job.
        #[option(JITTER = "jitter", parser = parse_duration,
            value_name = "DUR", default = "0", files = Anywhere)]
        pub jitter: Duration,

        /// Say when the job is due, for status --late
        ///
        /// WHEN is the crontab entry's five fields in quotes, as in `'0 7 * * 1-5'`, a shortcut such as
        /// `@daily`, or a period such as `5m`. It doesn't affect locking, and starts nothing.
        ///
        /// Fields and shortcuts are in the cron daemon's time zone, unless a zone follows, as in
        /// `'@daily Europe/Berlin'`. A `TZ=` line in a crontab doesn't change that zone, but `CRON_TZ=`
        /// does under cronie and supercronic. The job's local zone applies under other schedulers, and in
        /// a container whose daemon runs as another user.
        ///
        /// A period counts from the end of the last success. Every run with this option stores the
        /// schedule with the lock, and only `tasklock forget` removes it.
        #[option(SCHEDULE = "schedule", parser = Timetable::from_str,
            value_name = "WHEN", files = OneLock)]
        timetable: Option<Timetable>,

        /// How long a due job may take to succeed
        ///
        /// A job with a schedule is late if it hasn't succeeded within DUR of being due, including its
        /// own duration. It stays late until it succeeds.
        ///
        /// A run that is skipped because its work is already done counts as a success. A success also
        /// settles the due times of the next two minutes. A new job is due as soon as it first requests
        /// the lock. A paused job isn't late, and gets DUR again when the pause ends.
        #[option(LATE_AFTER = "late-after", parser = values::nonzero_duration,
            value_name = "DUR", default = "90m", files = Anywhere)]
        late_after: Duration,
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

    /// The `--schedule` and `--late-after` for the store. Like [`ScheduleArgs::once_since`], this fails
    /// if the local time zone is needed but unknown.
    pub fn schedule(&self) -> Result<Option<Schedule>, Failure> {
        let schedule = self
            .timetable
            .as_ref()
            .map(|timetable| timetable.to_schedule(self.late_after));
        schedule
            .transpose()
            .map_err(|error| Failure::config(error.to_string()))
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
        /// SHELL is unset, empty, `nologin`, `false` or `true`.
        #[option(COMMAND = "command", parser = values::shell_text(),
            value_name = "TEXT", short = 'c', kind = ShellCommand, common)]
        pub(in crate::cli) shell_text: Option<OsString>,

        /// Run the command in tasklock's own process group
        ///
        /// Without a terminal, the command normally gets its own process group, so that a signal to
        /// tasklock's group doesn't reach the command twice.
        #[option(FOREGROUND = "foreground", parser = values::boolean, files = Anywhere)]
        pub foreground: bool,
    }
}

options! {
    /// The options that decide how a run reports its outcome.
    #[heading = "Output and alerts"]
    pub struct OutputArgs {
        /// Exit with N if the run is skipped
        ///
        /// Pass `-E 0` if a skip shouldn't count as a failure, or `-E 1` to match flock(1).
        #[option(CONFLICT_EXIT_CODE = "conflict-exit-code", parser = value_parser!(u8),
            value_name = "N", short = 'E', default = "75", files = Anywhere, common)]
        pub conflict_exit_code: u8,

        /// Exit with 0 if the work has already been done
        ///
        /// This applies to runs that --once-since, --once-per or --once-key skips after a success.
        ///
        /// It doesn't apply to a pipeline's last step if an earlier step has used the same --once-key.
        #[option(OK_IF_DONE = "ok-if-done", parser = values::boolean, files = Anywhere)]
        pub ok_if_done: bool,

        /// Write the outcome to FILE as one line of JSON
        ///
        /// tasklock overwrites FILE when it exits, even after an error. If tasklock is killed, FILE
        /// keeps the previous report. The man page lists the fields.
        #[option(REPORT = "report", parser = values::report_path(),
            value_name = "FILE", kind = Path, files = OneLock, writers = NotEveryone)]
        pub report: Option<PathBuf>,

        /// Report problems to a webhook URL or a command
        ///
        /// tasklock posts a chat message to HOOK if it is an http:// or https:// URL, and otherwise
        /// runs HOOK through `/bin/sh -c`. It reports a failed or crashed job, a lost lock, an
        /// unreachable store and wrong settings. Add --record-output to include the job's last lines.
        ///
        /// Nothing is sent for a success, an ordinary skip, or a stop that someone asked for. A crash
        /// is reported by the next run that gets the lock. Pass an empty string to turn off a hook that
        /// is set elsewhere.
        ///
        /// A URL gets a JSON object whose only field is `text`, with less than 1,900 bytes. tasklock
        /// retries after a connection error or status 429 or 5xx, and follows no redirects. It trusts
        /// the system's certificates, not --tls-ca, and honors `https_proxy`, `http_proxy`, `all_proxy`
        /// and `no_proxy`.
        ///
        /// A command's standard input is the JSON of --report, plus the fields `event`, `retry` and
        /// `text`, and its environment has variables such as TASKLOCK_MESSAGE. Its output is
        /// discarded, except at a terminal or with --verbose, where it goes to standard error.
        ///
        /// A hook is stopped after 30 seconds, or 5 seconds after SIGTERM, and never changes
        /// tasklock's exit code. A configuration file can set a hook only if no other user can change
        /// that file. `tasklock doctor` shows how to send a test message to a configured hook.
        #[option(NOTIFY = "notify", parser = OsStringValueParser::new(),
            value_name = "HOOK", kind = ShellCommand, files = Anywhere, environment,
            writers = OnlyUserAndRoot, common)]
        _notify: Option<OsString>,

        /// Like --notify, but also report recoveries
        ///
        /// HOOK also hears about a success after failures, a job that SIGTERM or SIGHUP cut short,
        /// and an outage that delays a waiter for long or keeps a success from being recorded.
        ///
        /// --notify and --notify-all are one setting.
        #[option(NOTIFY_ALL = "notify-all", parser = OsStringValueParser::new(),
            value_name = "HOOK", kind = ShellCommand, files = Anywhere, environment,
            writers = OnlyUserAndRoot, alternative_to = &NOTIFY, conflicts_with = &NOTIFY)]
        notify_all: Option<OsString>,

        /// Don't report the same problem again within DUR
        ///
        /// A problem is reported at once, and its repeats are held back, on whichever host they happen.
        /// Choose less than a day, such as 12h. By default, or with 0, every occurrence is reported.
        ///
        /// Two failures are the same problem if they have the same hook, lock, program, cause, exit
        /// code and TASKLOCK_RETRY. A repeat is held back even if the job has succeeded in between.
        /// However, if the job succeeds and then fails with a new last line of recorded output, that is
        /// reported, up to twice per interval.
        ///
        /// A problem that isn't about one lock, such as an unreachable store or a broken configuration
        /// file, is reported once for each host and user. An outage that lasts for 90 minutes is
        /// reported a second time.
        ///
        /// A problem is reported again within DUR if the hook has failed, after a `recovered` message,
        /// or if the lock's records were forgotten or lost.
        #[option(NOTIFY_INTERVAL = "notify-interval", parser = parse_duration,
            value_name = "DUR", default = "0", files = Anywhere, environment)]
        _notify_interval: Duration,

        /// Print a message if the command fails
        ///
        /// The message appears even with --quiet, so cron sends an email about a silent failure.
        #[option(PRINT_FAILURE = "print-failure", parser = values::boolean,
            files = Anywhere, environment)]
        pub print_failure: bool,

        /// Show the command's output only if it fails
        ///
        /// With --quiet, cron then sends an email only about problems. A success's output is
        /// discarded, so don't use this option for a log file. It implies --print-failure.
        ///
        /// tasklock keeps the first 64 KiB and the last 1 MiB, and discards what background
        /// processes print after the run. Standard output is held back only if it goes to the same
        /// place as standard error, and nothing is held back at a terminal.
        #[option(OUTPUT_ON_FAILURE = "output-on-failure", parser = values::boolean,
            files = Anywhere, environment)]
        pub output_on_failure: bool,

        /// Save a failed command's last line of output
        ///
        /// The line appears in `tasklock history`. The cautions for --record-output apply.
        #[option(RECORD_LAST_LINE = "record-last-line", parser = values::boolean,
            files = Anywhere, environment)]
        pub record_last_line: bool,

        /// Save the end of the output for tasklock logs
        ///
        /// tasklock saves about 16 KB after a failure, and every 10 seconds during the job.
        /// Everyone with access to Redis can read it, and tasklock masks only the secrets that it
        /// can recognize, such as the value of PGPASSWORD.
        ///
        /// This option implies --record-last-line. Standard output is saved only if it goes to the
        /// same place as standard error, and nothing is saved at a terminal.
        #[option(RECORD_OUTPUT = "record-output", parser = values::boolean,
            files = Anywhere, environment)]
        pub record_output: bool,
    }
}

impl OutputArgs {
    /// Which events the hook gets, if there is a hook.
    pub fn subscription(&self) -> Subscription {
        match self.notify_all {
            Some(_) => Subscription::Everything,
            None => Subscription::Problems,
        }
    }
}
