//! `--notify-interval`: finds out which problems of a message are news, and records that they were
//! sent. The rules for one record are in `model/outcome/reported.rs`.
//!
//! The caller provides the [`Records`] with their clocks, and the way to the hook, so that a test can
//! play a month in a moment.
//!
//! A duplicate is better than silence, so if a record can't be read or written, the problem counts as
//! news. A check first falls back on the host's record, because Redis can refuse writes for days while the
//! check still reads its late jobs.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::fingerprint::{Fingerprint, Scope};
use super::notification::Notification;
use super::wording;
use crate::model::{HookEvent, News, Occurrence, Reported, StoreError, StoreTime, random_id};
use crate::store::Location;
use crate::text::digest;
use crate::text::duration::show_duration;

/// Something to tell the hook, of which a part may have been sent before.
pub trait Message {
    /// The problems in the message. A message without any is never held back.
    fn fingerprints(&self) -> Vec<&Fingerprint>;

    fn compose(&self, is_news: impl Fn(&Fingerprint) -> bool) -> Notification;

    /// Whether the reader should be told that repeats are held back.
    fn can_repeat(&self) -> bool {
        true
    }

    /// The store that the message is about, if the message comes from a check.
    fn checked_store(&self) -> Option<&Location> {
        None
    }
}

/// A notification is sent whole if any of its problems is news.
impl Message for Notification {
    fn fingerprints(&self) -> Vec<&Fingerprint> {
        self.fingerprints.iter().collect()
    }

    fn compose(&self, _is_news: impl Fn(&Fingerprint) -> bool) -> Notification {
        self.clone()
    }
}

/// Where the reported problems are remembered.
pub trait Records {
    /// Applies `change` atomically, passing it the time on the record's clock. It may be called more
    /// than once. Returns its last result, or `None` if the record is out of reach.
    fn change<T>(
        &mut self,
        scope: Scope,
        change: impl FnMut(&mut Reported, StoreTime) -> T,
    ) -> Option<T>;

    /// Why the record of [`Scope::Store`] was out of reach, if it was.
    fn store_error(&self) -> Option<&StoreError>;

    /// Gives another sender a moment to finish. Returns false if we can't wait any longer.
    fn wait(&mut self) -> bool;
}

/// What has become of a message whose hook didn't fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dispatch {
    Sent(Receipt),
    /// The hook has already been told of every problem in the message.
    HeldBack,
    /// Another process is sending the same problem, and we couldn't wait for its result.
    LeftToOtherSender,
}

/// How a hook has answered a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receipt {
    CommandSucceeded,
    /// A status from 200 to 299. That isn't proof of delivery, because some services, such as Feishu
    /// and DingTalk, refuse a message with status 200.
    HttpStatus(u16),
}

/// Holds back what one hook has already been told.
pub struct Repeats<'a, R> {
    records: &'a mut R,
    interval: Duration,
    /// The start of the IDs of this hook's problems. The hook itself is a secret.
    prefix: String,
}

/// What one record says about the problems of a message.
enum Screening {
    /// These problems are ours to send, and the others are repeats.
    News(News),
    OtherSenderIsBusy,
    OutOfReach,
}

impl<'a, R: Records> Repeats<'a, R> {
    pub fn new(hook: &OsStr, interval: Duration, records: &'a mut R) -> Self {
        Repeats {
            records,
            interval,
            prefix: digest(hook.as_bytes()),
        }
    }

    /// Passes `message` to `deliver`, unless all of its problems are repeats.
    pub fn send<E>(
        &mut self,
        message: &impl Message,
        deliver: impl FnOnce(&Notification) -> Result<Receipt, E>,
    ) -> Result<Dispatch, E> {
        let Some(sender) = random_id().ok().filter(|_| !self.interval.is_zero()) else {
            return deliver(&message.compose(|_| true)).map(Dispatch::Sent);
        };

        let fingerprints = message.fingerprints();
        let mut news = News::new();
        let mut begun = Vec::new();
        let mut without_news = Dispatch::HeldBack;
        let mut unwritable = None;
        for scope in [Scope::Store, Scope::Host] {
            let problems = fingerprints
                .iter()
                .map(|problem| problem.avoiding(unwritable));
            let in_scope = problems.filter(|problem| problem.scope == scope);
            let occurrences = Vec::from_iter(in_scope.map(|problem| self.occurrence(&problem)));

            match self.screen(scope, &occurrences, &sender) {
                Screening::News(ids) if ids.is_empty() => {}
                Screening::News(ids) => {
                    news.extend(ids);
                    begun.push((scope, occurrences));
                }
                Screening::OtherSenderIsBusy => without_news = Dispatch::LeftToOtherSender,
                Screening::OutOfReach
                    if scope == Scope::Store && message.checked_store().is_some() =>
                {
                    unwritable = message.checked_store();
                }
                Screening::OutOfReach => news.extend(
                    occurrences
                        .into_iter()
                        .map(|occurrence| (occurrence.id, None)),
                ),
            }
        }
        if news.is_empty() && !fingerprints.is_empty() {
            return Ok(without_news);
        }

        let is_news =
            |problem: &Fingerprint| news.contains_key(&self.id(&problem.avoiding(unwritable)));
        let mut notification = message.compose(is_news);
        if unwritable.is_some()
            && let Some(error) = self.records.store_error()
        {
            notification
                .notes
                .push(format!("cannot write to the store: {error}"));
        }
        let is_recovery = notification.event == HookEvent::Recovered;
        if let Some(failures @ 2..) = notification.failures
            && !is_recovery
        {
            notification
                .notes
                .push(format!("{failures} failures in a row"));
        }
        if let Some(&duration) = news.values().flatten().max() {
            notification
                .notes
                .push(format!("the outage has lasted {}", show_duration(duration)));
        }
        if let Some((scope, _)) = begun.first()
            && message.can_repeat()
        {
            let is_about_all_jobs = fingerprints
                .iter()
                .all(|problem| problem.is_about_all_jobs || !is_news(problem));
            let note = if is_about_all_jobs {
                wording::stands_for_all_jobs(self.interval)
            } else {
                wording::repeats_held_back(self.interval, *scope == Scope::Host)
            };
            notification.notes.push(note);
        }

        let result = deliver(&notification);
        for (scope, occurrences) in begun {
            self.records.change(scope, |reported, now| match result {
                Ok(_) => reported.confirm(&occurrences, &sender, now),
                Err(_) => reported.withdraw(&sender),
            });
        }

        // The hook has been told that all is well, so the lock's next problem is news again.
        if is_recovery && result.is_ok() {
            self.records
                .change(Scope::Store, |reported, _| reported.reset(&self.prefix));
        }
        result.map(Dispatch::Sent)
    }

    /// Whether the hook was told of `problem` within the `period`, which mustn't exceed the interval.
    pub(super) fn was_sent_within(&mut self, period: Duration, problem: &Fingerprint) -> bool {
        let id = self.id(problem);
        let is_recent = |reported: &mut Reported, now| {
            reported
                .made_at(&id, now)
                .is_some_and(|at| now < at + period)
        };
        self.records.change(problem.scope, is_recent) == Some(true)
    }

    /// If another sender is busy with the same problems, this waits, so that it can take over if that
    /// sender fails.
    fn screen(&mut self, scope: Scope, occurrences: &[Occurrence], sender: &str) -> Screening {
        if occurrences.is_empty() {
            return Screening::News(News::new());
        }
        loop {
            match self.records.change(scope, |reported, now| {
                reported.begin_sending(occurrences, sender, now)
            }) {
                Some(Some(news)) => return Screening::News(news),
                Some(None) if self.records.wait() => {}
                Some(None) => return Screening::OtherSenderIsBusy,
                None => return Screening::OutOfReach,
            }
        }
    }

    fn occurrence(&self, problem: &Fingerprint) -> Occurrence {
        Occurrence {
            id: self.id(problem),
            interval: self.interval,
            course: problem.course.clone(),
        }
    }

    fn id(&self, problem: &Fingerprint) -> String {
        self.prefix.clone() + &problem.digest()
    }
}
