//! The options of a [`Client`]. Unless it says otherwise, a method stands for the flag with its name.

use std::time::Duration;

use tasklock::model::{Replace, Token};

use super::{Client, name};

impl Client {
    /// `--name`
    pub(crate) fn lock(mut self, lock: &str) -> Client {
        self.claim.name = name(lock);
        self
    }

    pub(crate) fn slots(mut self, slots: u32) -> Client {
        self.claim.slots = slots;
        self
    }

    pub(crate) fn ttl(mut self, ttl: Duration) -> Client {
        self.claim.ttl = Some(ttl);
        self
    }

    pub(crate) fn min_hold(mut self, min_hold: Duration) -> Client {
        self.claim.min_hold = min_hold;
        self
    }

    pub(crate) fn once_per(mut self, period: Duration) -> Client {
        self.claim.once_per = Some(period);
        self
    }

    /// `--once-since` with the time of day that was this long before the run started.
    pub(crate) fn once_since_ago(mut self, ago: Duration) -> Client {
        self.claim.once_since = Some(ago);
        self
    }

    pub(crate) fn once_key(mut self, key: &str) -> Client {
        self.claim.once_key = Some(key.to_owned());
        self
    }

    pub(crate) fn rerun(mut self) -> Client {
        self.claim.is_rerun = true;
        self
    }

    /// `--step-of`, with `--keep 0` unless [`keep`](Self::keep) follows.
    pub(crate) fn step_of(mut self, pipeline: &str) -> Client {
        self.claim.holder.step_of = Some(pipeline.to_owned());
        self
    }

    pub(crate) fn keep(mut self, keep: Duration) -> Client {
        self.claim.keep = keep;
        self
    }

    pub(crate) fn sequence(mut self, sequence: &str) -> Client {
        self.claim.sequence = Some(sequence.parse().unwrap());
        self
    }

    /// `--replace`, which only [`first_attempt`](Self::first_attempt) carries out.
    pub(crate) fn replace(mut self, replace: Replace) -> Client {
        self.claim.replace = Some(replace);
        self
    }

    pub(crate) fn token(mut self, token: &Token) -> Client {
        self.claim.token = token.clone();
        self
    }

    /// Makes this a run that the command of `parent` has started.
    pub(crate) fn nested_in(mut self, parent: &Client) -> Client {
        self.claim.ancestors = vec![parent.claim.holder.id.clone()];
        self
    }
}
