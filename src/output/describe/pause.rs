//! Describes the pauses that `tasklock pause` puts on a lock.

use super::{because, held};
use crate::model::{Pause, Slot, StoreTime};
use crate::output::time::clock_time_in;
use crate::text::duration::show_duration;
use crate::text::printable::escape;

/// Describes a pause, as in `paused by root@adm until 14:00:00 (1h59m), reason: kernel upgrade`.
pub fn paused(pause: &Pause, now: StoreTime) -> String {
    format!("paused by {} {}", escape(&pause.who), until(pause, now))
}

/// Like [`paused`], but also names the run or the reservation that still occupies `slot`.
pub fn paused_and_held(pause: &Pause, now: StoreTime, slot: Option<&Slot>) -> String {
    let paused = paused(pause, now);
    match slot {
        Some(slot) if slot.is_known() => format!("{paused}; {}", held(slot)),
        _ => paused,
    }
}

/// Says when a pause expires, as in `until 14:00:00 (1h59m), reason: kernel upgrade`.
pub fn until(pause: &Pause, now: StoreTime) -> String {
    let left = pause.left(now);
    format!(
        "until {} ({}){}",
        clock_time_in(left),
        show_duration(left),
        because(pause.shown_reason())
    )
}
