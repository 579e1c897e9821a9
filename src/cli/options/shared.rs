//! The options common to `tasklock --name NAME COMMAND` and `tasklock acquire`.

use std::str::FromStr;
use std::time::Duration;

use clap::value_parser;

use super::declaration::FileScope::{Anywhere, OneLock};
use super::declaration::ValueKind::{Count, Identifier, List, Text};
use super::declaration::options;
use crate::cli::values::{self, WaitLimit};
use crate::model::duration::parse_duration;
use crate::model::limits::SLOTS_MAX;
use crate::model::{OnLost, Replace, Sequence};
use crate::output::log::LogFormat;
use crate::sys::Signal;

options! {
    /// The options that decide how the lock is requested.
    pub struct WaitArgs {
        /// Wait up to DUR (or "forever") for the lock
        ///
        /// By default, tasklock tries once and exits with 75 if the lock is held. With this option,
        /// it joins a queue and gives up only when DUR has passed. Waiters normally get the lock in
        /// the order in which they arrived. If Redis is unreachable, tasklock keeps retrying until
        /// DUR has passed.
        #[option(WAIT = "wait", parser = values::wait_limit,
            value_name = "DUR", short = 'w', files = Anywhere, common)]
        wait: Option<WaitLimit>,

        /// Don't wait for the lock
        ///
        /// Not waiting is already the default. This option exists for compatibility with flock(1),
        /// and to override a `wait` setting in a configuration file.
        #[option(NONBLOCK = "nonblock", parser = values::boolean,
            short = 'n', alternative_to = &WAIT)]
        pub nonblock: bool,

        /// Let up to N runs hold the lock concurrently
        ///
        /// This option turns the lock into a semaphore with N slots (at most 1000). Each command
        /// finds the number of its slot, from 0 to N-1, in TASKLOCK_SLOT.
        ///
        /// A run without --slots needs the whole lock, so it can't start while any slot is held. To
        /// get a reader-writer lock, run the readers with --slots and the writer without it.
        #[option(SLOTS = "slots", parser = value_parser!(u32).range(1..=SLOTS_MAX.into()),
            value_name = "N", files = OneLock, common)]
        pub slots: Option<u32>,

        /// Replace older runs of the same lock
        ///
        /// Use this option when only the newest run matters, as with deployments. With `waiting`,
        /// older runs that are still waiting for the lock give up and exit with 75. With `running`,
        /// tasklock also stops the current holder, which exits with 79. Either value requires
        /// --wait.
        ///
        /// If the lock has several slots, `running` stops only as many holders as it takes to free
        /// a slot.
        #[option(REPLACE = "replace", parser = value_parser!(Replace),
            value_name = "WHAT", files = Anywhere)]
        pub replace: Option<Replace>,

        /// Refuse to run after a higher build number
        ///
        /// Use this option to keep an older deployment from overwriting a newer one. N is a number
        /// from 0 to 99999999999999 that grows with each build, such as the pipeline number. If a
        /// run with a higher N has already been granted the lock, this run is outdated, even if the
        /// other run failed. An outdated run doesn't wait, runs nothing, and exits with 79. A run
        /// with the same N may start, so retries and later steps work. With --replace, a run never
        /// replaces a run with a higher N. The N of a run that --once-key skips counts too, if the
        /// lock is free.
        ///
        /// Numbers are only compared within one SOURCE, such as a project's name, so projects that
        /// share a lock can count separately. A run without --sequence is never outdated, so leave
        /// the option out to roll back. The option can only be given on the command line, and
        /// nested runs don't inherit it.
        #[option(SEQUENCE = "sequence", parser = Sequence::from_str,
            value_name = "[SOURCE:]N", kind = Identifier)]
        pub sequence: Option<Sequence>,

        /// Require N Redis replicas to confirm the lock
        ///
        /// Redis replicates asynchronously, so a failover can lose a lock that was just granted and
        /// let a second job start. With this option, the lock counts as acquired only after N
        /// replicas have confirmed it. If fewer replicas confirm, tasklock runs nothing and exits
        /// with 69.
        ///
        /// Use this option only with Sentinel or Cluster. With a single `redis://` server, losing a
        /// replica would also stop jobs that are already running.
        #[option(REPLICAS = "replicas", parser = value_parser!(u32).range(0..=1000),
            value_name = "N", default = "0", files = Anywhere)]
        pub replicas: u32,

        /// Tell others why the lock is held
        ///
        /// The text appears in `tasklock status` and in the message that other runs print when they
        /// are skipped or have to wait. Text beyond 200 characters is cut off, and the credentials
        /// in a URL are hidden.
        #[option(REASON = "reason", parser = values::public_text(),
            value_name = "TEXT", kind = Text, files = OneLock)]
        pub reason: Option<String>,

        /// Name to show as the holder instead of user@host
        ///
        /// The holder's name appears in messages, in `tasklock status` and in the history. Set it
        /// when the host name is meaningless, for example in a container with a random name.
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
        /// A time limit keeps a hung job from holding the lock forever. tasklock stops the command
        /// and all of its descendants, first with --signal and then with SIGKILL. Time spent
        /// waiting for the lock doesn't count. By default, there is no limit. To remove a limit
        /// that a configuration file sets, pass `--max-runtime 0`.
        #[option(MAX_RUNTIME = "max-runtime", parser = parse_duration,
            value_name = "DUR", files = Anywhere, common)]
        max_runtime: Option<Duration>,

        /// Signal to send when stopping the command
        ///
        /// tasklock sends this signal to the command and its descendants when --max-runtime is
        /// exceeded, when the lock is lost, or when someone runs `tasklock stop`. Give a name, such
        /// as INT or SIGINT, or a number.
        #[option(SIGNAL = "signal", parser = Signal::from_str,
            value_name = "SIG", default = "TERM", files = Anywhere)]
        pub signal: Signal,

        /// Grace period between --signal and SIGKILL
        ///
        /// When tasklock stops a command, it sends --signal, waits for up to DUR, and then kills
        /// whatever is still running. The default is 10s. If --ttl is shorter than 50s, the default
        /// is a fifth of the ttl. If the lock is already gone, for example after `tasklock stop
        /// --force`, the grace period is at most two seconds.
        ///
        /// The command has to be dead before its Redis lease can expire, so a long grace period
        /// needs a longer --ttl. If the ttl is too short, tasklock refuses to start and tells you
        /// which ttl would work.
        #[option(KILL_AFTER = "kill-after", parser = values::nonzero_duration,
            value_name = "DUR", short = 'k', files = Anywhere)]
        pub kill_after: Option<Duration>,

        /// Treat additional exit codes as success
        ///
        /// Some programs report harmless conditions with a nonzero exit code. For example, rsync
        /// exits with 24 if files vanish while it copies them. If the command exits with one of the
        /// listed codes, tasklock records a success and exits with 0. Separate several codes with
        /// commas, as in `1,24`.
        #[option(SUCCESS_CODES = "success-codes", parser = values::exit_code,
            value_name = "N", kind = List, files = OneLock)]
        pub success_codes: Vec<u8>,

        /// What to do with the command if the lock is lost
        ///
        /// A run loses its lock when the lease can't be renewed in time, or when someone takes the
        /// lock away with `tasklock stop` or `--replace running`. With `stop`, tasklock then stops
        /// the command. With `continue`, it lets the command finish. Either way, tasklock exits
        /// with 79.
        ///
        /// Choose `continue` only if interrupting the job would do more harm than running two
        /// copies of it at once. With `continue`, the command also keeps running if tasklock itself
        /// is killed.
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
    #[heading = "Output"]
    pub struct LogArgs {
        /// Hide messages about waiting and skipped runs
        ///
        /// Problems that need attention, such as a lost lock or an unreachable store, are still
        /// reported. The command's own output isn't affected. Use this option in crontab entries,
        /// where every message would cause an email.
        #[option(QUIET = "quiet", parser = values::boolean,
            short = 'q', files = Anywhere, environment, common)]
        pub quiet: bool,

        /// Log when the lock is acquired and released
        ///
        /// Give the option twice (`-vv`) to also log every renewal of the lease. If you pass both
        /// --verbose and --quiet, --verbose wins.
        #[option(VERBOSE = "verbose", parser = value_parser!(u8),
            short = 'v', kind = Count, common)]
        pub verbose: u8,

        /// Format of tasklock's own messages
        ///
        /// With `json`, each message is written to standard error as one JSON object per line. Its
        /// `event` field holds a stable code that programs can match on. The command's output isn't
        /// affected.
        #[option(LOG_FORMAT = "log-format", parser = value_parser!(LogFormat),
            value_name = "FORMAT", default = "text", files = Anywhere, environment)]
        pub log_format: LogFormat,
    }
}
