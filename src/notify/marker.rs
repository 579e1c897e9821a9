//! Notices that the store has lost its data, and with it the schedules of all jobs.
//!
//! A job that runs rarely would otherwise drop out of `status --late` without a word. So the check keeps
//! a random *marker* in the store, and each host remembers the marker that it saw last. A marker is an
//! entry among the reported problems, which every version keeps, and which `tasklock forget` can't reach.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use jiff::Timestamp;

use super::fingerprint::{Fingerprint, Scope};
use super::notification::Notification;
use super::repeats::{Dispatch, Message, Receipt, Records, Repeats};
use crate::model::limits::KEPT_DAYS;
use crate::model::{HookEvent, StoreTime, expiry_in_days, random_id};
use crate::output::json::Report;
use crate::store::Location;
use crate::text::digest;

const ID_IN_STORE: &str = "marker";
const DAY: Duration = Duration::from_hours(24);

/// A host has to forget a marker before the store does, or a long break would look like a loss.
const DAYS_ON_HOST: u32 = KEPT_DAYS - 2;

/// Passes a message to `deliver` if `store` no longer has the marker that this host remembers. Returns
/// `None` if there is nothing to report, which includes a record that is out of reach.
pub(super) fn report_data_loss<E>(
    hook: &OsStr,
    store: &Location,
    records: &mut impl Records,
    deliver: impl FnOnce(&Notification) -> Result<Receipt, E>,
) -> Option<Result<Dispatch, E>> {
    let id_on_host = id_on_host(hook, store);
    let current = renew(records, Scope::Store, ID_IN_STORE, &random_id().ok()?)?;
    if renew(records, Scope::Host, &id_on_host, &current)? == current {
        return None;
    }

    // Whatever `--notify-interval` says, and however late a host checks, one message is enough.
    let loss = DataLoss {
        fingerprint: Fingerprint::data_loss(&current),
        store,
    };
    let result = Repeats::new(hook, KEPT_DAYS * DAY, records).send(&loss, deliver);

    if matches!(result, Ok(Dispatch::Sent(_) | Dispatch::HeldBack)) {
        records.change(Scope::Host, |reported, now| {
            reported.set_marker(&id_on_host, &current, expiry(Scope::Host, now))
        });
    }
    Some(result)
}

/// Whether any host has told `hook` of a data loss within the `period`.
pub(super) fn was_loss_reported_within(
    period: Duration,
    hook: &OsStr,
    records: &mut impl Records,
) -> bool {
    let marker = records.change(Scope::Store, |reported, now| {
        reported.marker(ID_IN_STORE, now).map(str::to_owned)
    });
    marker.flatten().is_some_and(|marker| {
        Repeats::new(hook, KEPT_DAYS * DAY, records)
            .was_sent_within(period, &Fingerprint::data_loss(&marker))
    })
}

/// Returns the marker `id`, which is set to `if_missing` unless it exists, and postpones its expiry.
fn renew(records: &mut impl Records, scope: Scope, id: &str, if_missing: &str) -> Option<String> {
    records.change(scope, |reported, now| {
        let marker = reported.marker(id, now).unwrap_or(if_missing).to_owned();
        reported.set_marker(id, &marker, expiry(scope, now));
        marker
    })
}

fn expiry(scope: Scope, now: StoreTime) -> StoreTime {
    let days = match scope {
        Scope::Store => KEPT_DAYS,
        Scope::Host => DAYS_ON_HOST,
    };
    expiry_in_days(days, now)
}

/// A host may check several stores, and may have several hooks to tell.
fn id_on_host(hook: &OsStr, store: &Location) -> String {
    let store = format!("{store}\n{}", store.key_prefix());
    format!(
        "marker-{}{}",
        digest(hook.as_bytes()),
        digest(store.as_bytes())
    )
}

struct DataLoss<'a> {
    fingerprint: Fingerprint,
    store: &'a Location,
}

impl Message for DataLoss<'_> {
    fn fingerprints(&self) -> Vec<&Fingerprint> {
        vec![&self.fingerprint]
    }

    fn compose(&self, _is_news: impl Fn(&Fingerprint) -> bool) -> Notification {
        let store = self.store.to_string();
        let text = format!(
            "{store} has lost its data, so jobs are unwatched until they run again; to find the cause, \
             run: tasklock doctor"
        );
        Notification::new(
            HookEvent::Overdue,
            &text,
            Report::new("*", Timestamp::now(), store),
        )
    }

    fn can_repeat(&self) -> bool {
        false
    }
}
