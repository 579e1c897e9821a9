//! A stored counter that can't grow any further doesn't change what happens to a run.

use rstest::rstest;
use serde_json::{Value, json};

use super::planted_records::{lock_records, plant};
use crate::store::write_record;
use crate::support::{Host, Job, LockFiles, Redis, Store};

fn plant_with(host: &Host, field: &str, value: Value) {
    let mut records = lock_records(false);
    records["once"]["succeeded"] = Value::Null;
    *records.pointer_mut(field).unwrap() = value;
    plant(host, "job", &records);
}

#[rstest]
fn a_full_counter_of_skips_still_skips_a_run(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut records = lock_records(false);
    records["skips"] = json!(u32::MAX);
    records["slots"]["0"]["blocked"] = json!(u32::MAX);
    records["slots"]["0"]["closed_until"] = json!(u64::MAX);
    plant(&host, "job", &records);

    host.tasklock("--name job true").run().expect_code(75);
}

#[rstest]
#[case(LockFiles, u32::MAX.into())]
#[case(Redis, u32::MAX.into())]
#[case(Redis, u64::MAX)]
fn a_huge_number_of_attempts_leaves_none(#[case] store: Store, #[case] attempts: u64) {
    let host = Host::new(store);
    plant_with(&host, "/once/attempts", json!(attempts));

    let run = host.tasklock("--name job --once-per 30d echo ran").run();

    run.expect_in_stderr("failed 4294967295 times")
        .expect_exact_stdout("");
}

#[rstest]
fn a_run_is_recorded_after_a_huge_number_of_failures(
    #[values(LockFiles, Redis)] store: Store,
    #[values(u32::MAX.into(), u64::MAX)] failures: u64,
    #[values(0, 1)] code: i32,
) {
    let host = Host::new(store);
    plant_with(&host, "/ended/0/failures", json!(failures));

    let run = host.tasklock("--name job").sh(&format!("exit {code}"));

    run.run().expect_code(code).expect_silent();
}

/// Versions up to 0.7 don't store `failures`, so a release has to count back through their runs.
#[test]
fn a_huge_number_of_runs_does_not_block_redis() {
    let host = Host::new(Redis);
    write_record(host.redis(), "runs", "9999999999999999");
    write_record(host.redis(), "run:0", r#"{"outcome":{"exit":1}}"#);

    let run = host.tasklock("--name job true").run();

    run.expect_code(0).expect_silent();
    host.expect_free("job");
}

/// A token from a clock that was wrong by a century is still valid.
#[rstest]
#[case(5_000_000_000_000_000, true)]
#[case(9_007_199_254_740_992, false)]
#[case(9_999_999_999_999_999, false)]
fn fencing_tokens_only_start_over_if_they_have_no_room_to_grow(
    #[case] planted: u64,
    #[case] continues: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    plant_with(&host, "/slots/0/fence", json!(planted.to_string()));

    let [first, second] = [(); 2].map(|()| {
        let job = Job::start(host.tasklock("--name job"));
        let fence = host.client("observer").status().slots[0].fence;
        job.succeed();
        fence.0
    });

    assert!(0 < first && first < second, "{first}, {second}");
    assert_eq!(first > planted, continues);
}
