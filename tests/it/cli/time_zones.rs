//! Times of day in unusual time zones.

use std::os::unix::fs::symlink;

use jiff::{SignedDuration, Timestamp, tz};

use crate::support::{Host, LockFiles};

#[test]
fn a_zone_is_found_behind_a_symlinked_directory() {
    let host = Host::new(LockFiles);
    std::fs::copy("/usr/share/zoneinfo/UTC", host.work.file("UTC")).unwrap();
    symlink("/usr/share/zoneinfo/Europe", host.work.file("Europe")).unwrap();
    let run = |name: &str, since: &str| {
        let run = host.tasklock(&format!("--name {name}"));
        let run = run.args(["--once-since", since, "true"]);
        run.env("TZDIR", host.work.path())
    };

    let local = run("a", "01:00").env("TZ", "Europe/Berlin").run();
    local.expect_code(0).expect_silent();
    let named = run("b", "01:00 Europe/Berlin").run();
    named.expect_code(0).expect_silent();

    // A name doesn't lead out of the database.
    let outside = run("c", "01:00 Europe/../Asia/Tokyo").run();
    outside.expect_error(64, "this host has no time zone");
}

#[test]
fn a_pause_ends_within_the_hour_that_daylight_saving_time_repeats() {
    // In this zone, the clocks went back from UTC+1 to UTC a minute ago.
    let now = Timestamp::now();
    let utc = |minutes| tz::Offset::UTC.to_datetime(now + SignedDuration::from_mins(minutes));
    let change = utc(-1);
    let day = change.day_of_year() - 1;
    let (hour, minute) = (change.hour() + 1, change.minute());

    // A POSIX rule gives the start and the end of daylight saving time as DAY/TIME, with days
    // counted from 0. The start only has to be months away.
    let zone = format!("STD0DST,{}/0,{day}/{hour}:{minute:02}", (day + 200) % 365);

    // The time of day that is 30 minutes ahead has already occurred once, but doesn't mean tomorrow.
    let host = Host::new(LockFiles);
    let pause = host.tasklock(&format!("pause job {}", utc(30).strftime("%H:%M")));
    pause.env("TZ", zone).run().expect_code(0);

    let status = host.tasklock("status --json job").run();
    let lock = status.json();
    let until: Timestamp = lock["pause"]["until"].as_str().unwrap().parse().unwrap();
    assert!(until < now + SignedDuration::from_hours(1), "{status}");
}
