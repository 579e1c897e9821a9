//! A recovery pause neither hides a late job nor makes a job late.

use rstest::rstest;
use serde_json::json;

use super::recovery::{prolong_pause, start_pause};
use crate::store::{read_record, write_record};
use crate::support::{Host, Redis};

const HOUR: u64 = 3_600_000;

/// The job has been due for five hours, but it has an hour to catch up after a user's pause. That pause
/// is stored in `pause` if it has expired, and in `last_pause` if it was lifted.
#[rstest]
#[case::never_paused(None, "WARNING")]
#[case::expired(Some("pause"), "OK")]
#[case::lifted(Some("last_pause"), "OK")]
fn lateness_ignores_a_recovery_pause(#[case] user_pause: Option<&str>, #[case] level: &str) {
    let host = Host::new(Redis);
    let now = host.client("clock").status().now.as_millis();
    let schedule = json!({"period": HOUR, "late_after": HOUR, "since": now - 5 * HOUR});
    write_record(host.redis(), "schedule", &schedule.to_string());
    if let Some(field) = user_pause {
        let pause = json!({"who": "root@adm", "since": now - 5 * HOUR, "until": now});
        write_record(host.redis(), field, &pause.to_string());
    }
    let expect_same_level = || {
        let check = host.tasklock("status --late job").run();
        check.expect_in_stdout(&format!("{level}: job"));
    };
    expect_same_level();

    let mut holder = start_pause(&host);
    prolong_pause(&host);
    expect_same_level();

    let mut expired = read_record(host.redis(), "pause");
    expired["until"] = expired["since"].clone();
    write_record(host.redis(), "pause", &expired.to_string());
    expect_same_level();

    prolong_pause(&host);
    holder.resume();
    expect_same_level();
}
