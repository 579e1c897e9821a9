//! Formats points in time.
//!
//! Most functions take an offset from now rather than a timestamp. The store's clock may differ
//! from this host's, and using an offset means that the time shown matches the user's own clock.

use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use crate::model::StoreTime;
use crate::sys::time_zone;

const TIME: &str = "%H:%M:%S";
const DATE_AND_TIME: &str = "%Y-%m-%d %H:%M:%S";

/// Formats the local time that was `age` ago, as in `02:00:03`. The date is included unless it is
/// today.
pub fn clock_time(age: Duration) -> String {
    show_time(&local_now().saturating_sub(age))
}

/// Like [`clock_time`], but for a time in the future.
pub fn clock_time_in(delay: Duration) -> String {
    show_time(&local_now().saturating_add(delay))
}

/// Formats `time` as [`clock_time`] does, without adjusting it to this host's clock.
/// A job that is due at 07:00:00 then shows as that.
pub fn store_time(time: StoreTime) -> String {
    show_time(&in_local_zone(time))
}

/// Like [`store_time`], but without the seconds, as in `07:00`.
pub fn store_minute(time: StoreTime) -> String {
    let time = in_local_zone(time);
    let format = if is_today(&time) {
        "%H:%M"
    } else {
        "%Y-%m-%d %H:%M"
    };
    time.strftime(format).to_string()
}

fn in_local_zone(time: StoreTime) -> ZonedDateTime {
    time.to_calendar()
        .unwrap_or(Timestamp::MAX)
        .to_zoned_datetime(local_now().time_zone().clone())
}

fn is_today(time: &ZonedDateTime) -> bool {
    time.date() == local_now().date()
}

fn show_time(time: &ZonedDateTime) -> String {
    let format = if is_today(time) { TIME } else { DATE_AND_TIME };
    time.strftime(format).to_string()
}

/// The local date and time `age` ago, as in `2026-12-17 02:00:03`.
pub fn date_time(age: Duration) -> String {
    let time = local_now().saturating_sub(age);
    time.strftime(DATE_AND_TIME).to_string()
}

/// Formats `time` as `2026-12-17T02:00:03.250Z`. Returns `None` if the time is
/// out of range, which means after the year 9999.
pub fn utc_time(time: StoreTime) -> Option<String> {
    let time = time.to_calendar()?;
    Some(format!("{time:.3}"))
}

/// The current time in the local time zone, or in UTC if that zone is unknown.
pub fn local_now() -> ZonedDateTime {
    Timestamp::now().to_zoned_datetime(time_zone::local().unwrap_or(TimeZone::UTC))
}
