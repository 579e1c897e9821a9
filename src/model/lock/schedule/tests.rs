//! Times are in UTC in 2019, whose January 7 is a Monday.

use super::*;
use crate::model::Pause;

const MINUTE: u64 = 60_000;

fn at(time: &str) -> StoreTime {
    let time: Timestamp = format!("2019-{time}Z").parse().unwrap();
    StoreTime::from_calendar(time).unwrap()
}

fn fields(cron: &str) -> Schedule {
    Schedule {
        cron: Some(cron.to_owned()),
        zone_rule: Some("UTC0".to_owned()),
        late_after: 90 * MINUTE,
        since: at("01-01T00:00"),
        ..Schedule::default()
    }
}

fn in_berlin(cron: &str) -> Schedule {
    Schedule {
        zone_rule: Some("CET-1CEST,M3.5.0,M10.5.0/3".to_owned()),
        ..fields(cron)
    }
}

fn period(minutes: u64) -> Schedule {
    Schedule {
        cron: None,
        zone_rule: None,
        period: Some(minutes * MINUTE),
        ..fields("")
    }
}

fn job(schedule: Schedule, succeeded_at: &str) -> Status {
    Status {
        schedule: Some(schedule),
        last_success: Some(at(succeeded_at)),
        ..Status::default()
    }
}

#[track_caller]
fn expect_late_after(lock: &Status, time: &str) {
    let is_late = |now| {
        Due::of(&Status {
            now,
            ..lock.clone()
        })
        .unwrap()
        .is_late
    };
    assert!(!is_late(at(time)), "already late at {time}");
    assert!(
        is_late(at(time) + Duration::from_millis(1)),
        "not late after {time}"
    );
}

#[test]
fn a_job_is_late_90_minutes_after_the_due_time_that_follows_its_success() {
    for (schedule, succeeded_at, late_after) in [
        (fields("*/5 * * * *"), "01-07T08:55:20", "01-07T10:30"),
        (fields("0 7 * * 1-5"), "01-04T07:00", "01-07T08:30"),
        (period(5), "01-07T10:00", "01-07T11:35"),
        // A host's clock may be two minutes ahead.
        (fields("0 4 * * *"), "01-08T03:58", "01-09T05:30"),
        (fields("0 4 * * *"), "01-08T03:57:59", "01-08T05:30"),
    ] {
        expect_late_after(&job(schedule, succeeded_at), late_after);
    }
}

/// Berlin skips the hour from 02:00 on March 31, and repeats it on October 27, each time at 01:00 UTC.
#[test]
fn a_clock_change_only_omits_or_repeats_a_time_that_begins_with_a_star() {
    for (cron, succeeded_at, late_after) in [
        ("30 2 * * *", "03-30T01:30", "03-31T02:30"),
        ("23 0-23/2 * * *", "03-30T23:23", "03-31T02:30"),
        ("23 */2 * * *", "03-30T23:23", "03-31T03:53"),
        ("23 0-23/2 * * *", "10-27T00:23", "10-27T04:53"),
        ("0-59/30 2 * * *", "10-27T00:30", "10-28T02:30"),
        ("23 */2 * * *", "10-27T00:23", "10-27T02:53"),
        ("*/30 2 * * *", "10-27T00:30", "10-27T02:30"),
    ] {
        expect_late_after(&job(in_berlin(cron), succeeded_at), late_after);
    }
}

#[test]
fn a_skip_because_the_work_is_done_counts_as_a_success() {
    let schedule = Schedule {
        done_at: Some(at("01-07T08:30")),
        ..fields("*/30 1-8 * * *")
    };
    expect_late_after(&job(schedule, "01-07T01:15"), "01-08T02:30");
}

#[test]
fn the_time_starts_when_a_pause_ends() {
    let mut lock = job(fields("0 4 * * *"), "01-07T04:00");
    lock.pause = Some(Pause {
        since: at("01-08T03:20"),
        until: at("01-08T05:20"),
        ..Pause::default()
    });
    expect_late_after(&lock, "01-08T06:50");
}

#[test]
fn a_new_job_is_due_at_its_first_request() {
    let schedule = fields("0 22 * * *").replacing(None, None, at("01-07T22:00"));
    let lock = Status {
        schedule: Some(schedule),
        ..Status::default()
    };
    expect_late_after(&lock, "01-07T23:30");
}

#[test]
fn only_new_due_times_of_a_job_that_was_done_restart_the_clock() {
    let stored = Schedule {
        since: StoreTime::from_millis(100),
        ..fields("@daily")
    };
    let more_patient = Schedule {
        late_after: 600 * MINUTE,
        ..stored.clone()
    };

    for (requested, done_at, since) in [
        (fields("@hourly"), Some(150), 200),
        (in_berlin("@daily"), Some(150), 200),
        (period(5), Some(100), 200),
        (period(5), Some(99), 100),
        (period(5), Some(201), 100),
        (period(5), None, 100),
        (more_patient, Some(150), 100),
    ] {
        let done_at = done_at.map(StoreTime::from_millis);
        let [since, now] = [since, 200].map(StoreTime::from_millis);
        let after_success = requested.replacing(Some(stored.clone()), done_at, now);
        assert_eq!(after_success.since, since, "{requested:?} {done_at:?}");

        let skipped = Schedule {
            done_at,
            ..stored.clone()
        };
        let after_skip = requested.replacing(Some(skipped), None, now);
        assert_eq!(after_skip.since, since, "{requested:?} {done_at:?}");
    }
}

#[test]
fn a_minimum_hold_settles_due_times_for_at_most_90_minutes() {
    for (held_until, late_after) in [
        ("01-07T09:59", "01-07T11:30"),
        ("01-07T10:01", "01-07T12:30"),
        ("01-09T00:00", "01-07T12:30"),
    ] {
        let slot = Slot {
            since: at("01-07T09:00"),
            min_hold_until: at(held_until),
            ..Slot::default()
        };
        let mut schedule = fields("@hourly");

        schedule.settle_min_hold(&slot, at("01-07T09:45"));

        expect_late_after(&job(schedule, "01-07T09:45"), late_after);
    }
}

#[test]
fn times_from_a_clock_that_was_ahead_settle_nothing() {
    let schedule = Schedule {
        done_at: Some(at("12-31T00:00")),
        settled_until: Some(at("12-31T00:30")),
        ..fields("@hourly")
    };
    expect_late_after(&job(schedule, "01-07T09:00"), "01-07T11:30");
}
