//! The public identity of a run, and the records that name a run.

use std::fmt;

use crate::model::record::{is_default, record};
use crate::model::{Sequence, StoreTime};
use crate::text::printable::escape;

record! {
    /// Describes a run to everyone else who looks at the lock.
    ///
    /// The stored format also uses this record to describe a person, and as a placeholder when
    /// there is no holder. In both cases `id` is empty; see [`Holder::is_run`].
    pub struct Holder {
        /// A random ID. Unlike the token it isn't secret, and it appears in `TASKLOCK_CHAIN`.
        pub id: String,
        /// `user@host`, or the value of `--holder`.
        pub who: String,
        pub pid: u32,
        /// The program name. The arguments are left out because they may contain a password.
        pub command: String,
        /// The value of `--reason`.
        #[serde(skip_serializing_if = "is_default")]
        pub reason: Option<String>,
        /// The lock was taken with `tasklock acquire --ttl`, so no process is renewing its lease.
        #[serde(skip_serializing_if = "is_default")]
        pub by_token: bool,
        /// The pipeline that the run belongs to (`--step-of`).
        #[serde(skip_serializing_if = "is_default")]
        pub step_of: Option<String>,
    }
}

impl Holder {
    /// Describes a person rather than a run, for example someone who asks a job to stop.
    pub fn user(who: String) -> Holder {
        Holder {
            who,
            ..Holder::default()
        }
    }

    /// Whether this describes a run of tasklock. A person or another program has no ID.
    pub fn is_run(&self) -> bool {
        !self.id.is_empty()
    }

    /// The file name of the run's program, which is the same wherever a host has installed it.
    pub fn program(&self) -> &str {
        self.command.rsplit('/').next().unwrap_or_default()
    }

    /// Guesses whether two runs do the same job. The steps of a pipeline have different programs.
    pub fn seems_same_job(&self, other: &Holder) -> bool {
        let are_steps = self.step_of.is_some() && other.step_of.is_some();
        are_steps || self.program() == other.program()
    }
}

/// Formats the run as `root@web3 pid 4121 (./deploy.sh, step of 4711)`.
impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} pid {}", escape(&self.who), self.pid)?;
        if self.command.is_empty() {
            return Ok(());
        }

        let command = escape(&self.command);
        match &self.step_of {
            Some(pipeline) => write!(f, " ({command}, step of {})", escape(pipeline)),
            None => write!(f, " ({command})"),
        }
    }
}

record! {
    /// A run in a lock's queue.
    pub struct Waiter {
        pub holder: Holder,
        /// When the run joined the queue.
        pub since: StoreTime,
        /// The run's `--sequence`. Versions up to 0.8 don't record this.
        #[serde(skip_serializing_if = "is_default")]
        pub sequence: Option<Sequence>,
        /// The run's `--wait` in milliseconds, if it is known and has a limit.
        #[serde(skip_serializing_if = "is_default")]
        pub wait_limit: Option<u64>,
    }
}

record! {
    /// The highest build number from one source (such as a project) that has been granted the lock.
    pub struct GrantedSequence {
        pub source: String,
        pub number: u64,
        /// The most recent run with this number.
        pub holder: Holder,
        /// When `holder` was granted the lock.
        pub at: StoreTime,
    }
}

impl GrantedSequence {
    pub fn sequence(&self) -> Sequence {
        Sequence {
            source: self.source.clone(),
            number: self.number,
        }
    }
}
