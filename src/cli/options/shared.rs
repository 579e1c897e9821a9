//! The options common to `tasklock --name NAME COMMAND` and `tasklock acquire`.

use std::str::FromStr;
use std::time::Duration;

use clap::value_parser;

use super::declaration::FileScope::{Anywhere, OneLock};
use super::declaration::ValueKind::{Count, Identifier, List, Text};
use super::declaration::options;
use crate::cli::values::{self, WaitLimit};
use crate::model::limits::SLOTS_MAX;
use crate::model::{OnLost, Replace, Sequence};
use crate::output::log::LogFormat;
use crate::sys::Signal;
use crate::text::duration::parse_duration;

options! {
    /// The options that decide how the lock is requested.
    pub struct WaitArgs {
        /// Wait up to DUR (or "forever") for the lock
        ///
        /// By default, tasklock tries once and exits with 75 if the lock is held. With this option,
        /// it joins a queue, and also keeps retrying while Redis is unreachable.
        #[option(WAIT = "wait", parser = values::wait_limit,
            value_name = "DUR", short = 'w', files = Anywhere, common)]
        wait: Option<WaitLimit>,

        /// Don't wait for the lock
        ///
        /// This is the default, unless a configuration file sets `wait`.
        #[option(NONBLOCK = "nonblock", parser = values::boolean,
            short = 'n', alternative_to = &WAIT)]
        pub nonblock: bool,

        /// Let up to N runs hold the lock concurrently
        ///
        /// The lock becomes a semaphore with N slots (at most 1000). The command finds the number
        /// of its slot, from 0 to N-1, in TASKLOCK_SLOT. A run without --slots needs the whole
        /// lock, like the writer of a reader-writer lock.
        ///
        /// With N above 1, you can't add a `--once-*` option, because the same work could run in two
        /// slots at once. Give each piece of work its own lock instead, and nest the pool inside, as in
        /// `tasklock --name export-eu --once-key v2 -- tasklock --name pool --slots 3 --wait 1h -- ./export eu`.
        #[option(SLOTS = "slots", parser = value_parser!(u32).range(1..=SLOTS_MAX.into()),
            value_name = "N", files = OneLock, common)]
        pub slots: Option<u32>,

        /// Replace older runs of the same lock
        ///
        /// With `waiting`, older waiters give up and exit with 75. With `running`, tasklock also
        /// stops the holder, which exits with 79. Either value requires --wait.
        ///
        /// If several runs hold the lock with --slots, `--replace running` stops only as many of
        /// them as it takes to free a slot.
        #[option(REPLACE = "replace", parser = value_parser!(Replace),
            value_name = "WHAT", files = Anywhere)]
        pub replace: Option<Replace>,

        /// Refuse to run after a higher build number
        ///
        /// This keeps an old build from overwriting a newer deployment. N is this run's build
        /// number. If a run with a higher N has had the lock, this run starts nothing and exits
        /// with 79. Numbers are only compared within one SOURCE, such as a project's name. To roll
        /// back to an older build, run that build without --sequence.
        ///
        /// The build number N has at most 14 digits. A run with the same N as the latest run may
        /// start, so you can retry a build. A lock keeps the numbers of its 100 most recent sources.
        ///
        /// A build counts as having had the lock even if it failed, or if it found the lock free
        /// but was skipped because its --once-key had already succeeded.
        ///
        /// A run with --replace never replaces a run that has a higher build number.
        #[option(SEQUENCE = "sequence", parser = Sequence::from_str,
            value_name = "[SOURCE:]N", kind = Identifier)]
        pub sequence: Option<Sequence>,

        /// Require N Redis replicas to confirm the lock
        ///
        /// A failover can lose a lock that hasn't been replicated. If fewer than N replicas
        /// confirm within half of --store-timeout, the run gives the lock back, and keeps trying
        /// as in an outage, except that `--wait forever` gives up after about a minute. If the
        /// replicas stay away, it exits with 69, or does what --on-unavailable says. Use this option
        /// only with Sentinel or Cluster.
        ///
        /// With the URL of a single server, tasklock can't tell whether a missing replica has
        /// become the new master. N replicas then have to confirm each renewal too, or tasklock
        /// stops the running job.
        #[option(REPLICAS = "replicas", parser = value_parser!(u32).range(0..=1000),
            value_name = "N", default = "0", files = Anywhere)]
        pub replicas: u32,

        /// Tell others why the lock is held
        ///
        /// TEXT appears in `tasklock status`, and in the messages of skipped and waiting runs.
        #[option(REASON = "reason", parser = values::public_text(),
            value_name = "TEXT", kind = Text, files = OneLock)]
        pub reason: Option<String>,

        /// Name to show as the holder instead of user@host
        ///
        /// Set it where the host name is meaningless, as in a container.
        #[option(HOLDER = "holder", parser = values::public_text(),
            value_name = "TEXT", kind = Text, files = Anywhere, environment)]
        pub holder: Option<String>,
    }
}

impl WaitArgs {
    /// How long to wait for the lock, or `None` to try only once.
    pub fn wait_limit(&self) -> Option<WaitLimit> {
        self.wait
    }

    /// Whether the run joins the queue if the lock is held.
    pub fn waits(&self) -> bool {
        !matches!(self.wait, None | Some(WaitLimit::UpTo(Duration::ZERO)))
    }
}

options! {
    /// The options that decide when and how to stop the command, or the process named by `--while`.
    #[heading = "Command"]
    pub struct ChildArgs {
        /// Stop the command after DUR and exit with 124
        ///
        /// The wait for the lock doesn't count. By default, or with 0, there is no limit.
        #[option(MAX_RUNTIME = "max-runtime", parser = parse_duration,
            value_name = "DUR", files = Anywhere, common)]
        max_runtime: Option<Duration>,

        /// Signal to send when stopping the command
        ///
        /// tasklock stops the command after --max-runtime, `tasklock stop` or the loss of the lock.
        /// Give a name, such as INT, or a number.
        ///
        /// [Which of the job's processes get SIG](signals.md#which-processes-receive-a-signal)
        /// depends on the command. The SIGKILL after --kill-after reaches all of them.
        #[option(SIGNAL = "signal", parser = Signal::from_str,
            value_name = "SIG", default = "TERM", files = Anywhere)]
        pub signal: Signal,

        /// Grace period between --signal and SIGKILL
        ///
        /// The default is 10s. With Redis, the job has to be dead before its lock expires, so the
        /// default drops to a fifth of --ttl if that is less than 10s. If you give a DUR that is
        /// too long for --ttl, tasklock runs nothing, and tells you which --ttl you need.
        ///
        /// If the job has already lost its lock, as after `tasklock stop --force`, another run may
        /// be starting. tasklock then waits at most two seconds before it sends SIGKILL, even if
        /// DUR is longer.
        #[option(KILL_AFTER = "kill-after", parser = values::nonzero_duration,
            value_name = "DUR", short = 'k', files = Anywhere)]
        pub kill_after: Option<Duration>,

        /// Treat additional exit codes as success
        ///
        /// Separate several codes with commas, as in `1,24`. If the command exits with one of them,
        /// tasklock records a success and exits with 0, unless it has received SIGTERM or SIGINT.
        #[option(SUCCESS_CODES = "success-codes", parser = values::exit_code,
            value_name = "N", kind = List, files = OneLock)]
        pub success_codes: Vec<u8>,

        /// What to do with the command if the lock is lost
        ///
        /// With `continue`, tasklock lets the command finish, even if another copy of the job
        /// starts. With either value, tasklock exits with 79.
        ///
        /// With `continue`, the job also keeps running if tasklock is killed. `tasklock stop` and
        /// `--replace running` can't stop such a job, and have to wait until it finishes.
        #[option(ON_LOST = "on-lost", parser = value_parser!(OnLost),
            value_name = "WHAT", default = "stop", files = Anywhere)]
        pub on_lost: OnLost,
    }
}

impl ChildArgs {
    /// The command's time limit. As in timeout(1), a limit of zero means that there is none.
    pub fn max_runtime(&self) -> Option<Duration> {
        self.max_runtime.filter(|limit| !limit.is_zero())
    }
}

options! {
    /// The options for tasklock's own messages.
    #[heading = "Output and alerts"]
    pub struct LogArgs {
        /// Hide messages about waiting and skipped runs
        ///
        /// Problems, such as a lost lock, are still reported. The command's output isn't affected.
        #[option(QUIET = "quiet", parser = values::boolean,
            short = 'q', files = Anywhere, environment, common)]
        pub quiet: bool,

        /// Log when the lock is acquired and released
        ///
        /// This option overrides --quiet. With `-vv`, renewals and signals are logged too.
        #[option(VERBOSE = "verbose", parser = value_parser!(u8),
            short = 'v', kind = Count)]
        pub verbose: u8,

        /// Format of tasklock's own messages
        ///
        /// With `json`, each message is one line of JSON, whose `event` field is a stable code.
        #[option(LOG_FORMAT = "log-format", parser = value_parser!(LogFormat),
            value_name = "FORMAT", default = "text", files = Anywhere, environment)]
        pub log_format: LogFormat,
    }
}
