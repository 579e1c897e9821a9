//! Records that earlier releases have stored keep their meaning.
//!
//! Each directory `release-*` has what that release wrote, as Redis commands and as lock files, and what its
//! subcommands printed about each lock. The locks are named after their state. Periods and reservations
//! last about 100 years, so that they still apply. The files differ from the originals as follows:
//!
//! - JSON fields that change with the time of the request were removed.
//! - The pauses of 0.7, which last at most 30 days, and the `{alerts}` of 0.12 to 0.14 were extended by
//!   100 years.
//! - Releases 0.7 and 0.8 couldn't see who was waiting for a lock file. In their output, `waiting` is 0
//!   instead of null, and killed waiters are `interrupted` instead of `waiting`.
//! - The named pipes of the killed waiters for the lock `abandoned` are missing, because Git can't store them.
//! - The digest of the host in the marks of 0.17 and 0.24 was replaced with zeros, so that it matches no real host.
//! - Only the Redis commands were kept for 0.18, 0.24.4 and 0.24.5, whose new records and fields exist only there.
//! - The queue of 0.24.5 was left out, as after an eviction.
//! - The reservation of 0.22 was extended by 100 years, and its state files were given the fields `next` and
//!   `next_step`, as earlier releases wrote them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use jiff::Timestamp;
use rstest::rstest;
use serde_json::Value;
use tasklock::model::LockName;

use crate::docs::file;
use crate::support::rights::needs;
use crate::support::store::{TIMEOUT, open};
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

fn fixture(release: &str, name: &str) -> PathBuf {
    file(&format!("tests/it/upgrades/release-{release}/{name}"))
}

/// A host whose store has the records that `release` has written.
fn host_with_records_of(release: &str, store: Store) -> Host {
    with_records_of(release, store, Host::new(store))
}

fn with_records_of(release: &str, store: Store, host: Host) -> Host {
    if store == Redis {
        let commands = fs::read_to_string(fixture(release, "redis.jsonl")).unwrap();
        for line in commands.lines() {
            let command: Vec<String> = serde_json::from_str(line).unwrap();
            let command: Vec<&str> = command.iter().map(String::as_str).collect();
            host.redis().command(&command);
        }
    } else {
        // The copies get the current time. Otherwise the cleanup would delete them in an old checkout.
        for entry in fs::read_dir(fixture(release, "locks")).unwrap() {
            let original = entry.unwrap().path();
            let name = original.file_name().unwrap().to_str().unwrap();
            let copy = host.locks.write(name, fs::read(&original).unwrap());

            // Saved output is private, but Git doesn't store permissions.
            if name.ends_with(".tasklock-failed") {
                fs::set_permissions(copy, Permissions::from_mode(0o600)).unwrap();
            }
        }
    }
    host
}

/// What `SUBCOMMAND --json` of `release` printed about each lock.
fn json_printed_by(release: &str, store: Store, subcommand: &str) -> Vec<Value> {
    let prefix = if store == Redis { "redis" } else { "local" };
    let path = fixture(release, &format!("{prefix}-{subcommand}.jsonl"));
    let printed = fs::read_to_string(path).unwrap();
    assert!(!printed.is_empty());

    printed
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// Whether `new` has everything that `old` has. It may have more fields.
fn is_superset(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => old
            .iter()
            .all(|(name, old)| new.get(name).is_some_and(|new| is_superset(new, old))),
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| is_superset(new, old))
        }
        _ => new == old,
    }
}

/// The fixtures have the records that each release stored, and the JSON that it printed about them.
/// The current version may only add fields.
#[rstest]
#[case::release_0_1("0.1", &["history"])]
#[case::release_0_7("0.7", &["history", "status"])]
#[case::release_0_8("0.8", &["history", "status", "stats"])]
#[case::release_0_9("0.9", &["history", "status", "stats", "logs"])]
#[case::release_0_10("0.10", &["history", "status", "stats", "logs"])]
#[case::release_0_11("0.11", &["history", "status"])]
#[case::release_0_12("0.12", &["history", "status"])]
#[case::release_0_17("0.17", &["history"])]
#[ignore = "slow"]
fn subcommands_print_everything_that_the_release_printed_about_its_records(
    #[case] release: &str,
    #[case] subcommands: &[&str],
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of(release, store);

    for subcommand in subcommands {
        for expected in json_printed_by(release, store, subcommand) {
            let lock = expected["name"].as_str().unwrap();
            let shown = host.tasklock(subcommand).args(["--json", lock]).run();

            // `status` exits with 75 for a lock that isn't free.
            let code = if expected["free"] == false { 75 } else { 0 };
            shown.expect_code(code).expect_silent();
            assert!(is_superset(&shown.json(), &expected), "expected {expected}");
        }
    }

    let locks = json_printed_by(release, store, "history").len();
    let list = host.tasklock("list --json").run();
    list.expect_code(0).expect_silent();
    assert_eq!(list.stdout.lines().count(), locks, "{list}");
}

/// In each release's fixture, the last `recorded_failures` runs of the lock `failing` have failed.
#[rstest]
#[case::release_0_1("0.1", 2)]
#[case::release_0_8("0.8", 3)]
#[case::release_0_9("0.9", 2)]
#[case::release_0_10("0.10", 2)]
#[ignore = "slow"]
fn a_new_failure_adds_to_the_recorded_failures_in_a_row(
    #[case] release: &str,
    #[case] recorded_failures: u32,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of(release, store);
    let stats = || host.tasklock("stats --json failing").run().json();
    assert_eq!(stats()["failures_in_a_row"], recorded_failures);

    host.tasklock("--name failing false").run().expect_code(1);

    assert_eq!(stats()["failures_in_a_row"], recorded_failures + 1);
}

/// In the fixture, `nightly` has succeeded, `failing` has failed twice, and `release` is done for
/// the key 1.4. The periods last 100 years, so that they still apply.
#[rstest]
fn the_schedules_of_0_1_still_skip_runs(#[values(LockFiles, Redis)] store: Store) {
    let host = host_with_records_of("0.1", store);

    for (args, message) in [
        ("--name nightly --once-per 36600d", "is done"),
        ("--name failing --once-per 36600d", "failed 2 times"),
        ("--name release --once-key 1.4", "is done"),
        // This lock has a minimum hold.
        ("--name short", "stays locked"),
    ] {
        host.tasklock(args)
            .sh("echo ran")
            .run()
            .expect_code(75)
            .expect_exact_stdout("")
            .expect_in_stderr(message);
    }

    host.tasklock("--name release --once-key 1.5 true")
        .run()
        .expect_code(0);
}

#[rstest]
fn the_next_fence_is_larger_than_the_last_fence_of_0_1(#[values(LockFiles, Redis)] store: Store) {
    let host = host_with_records_of("0.1", store);
    let histories = json_printed_by("0.1", store, "history");
    let backup = histories.iter().find(|lock| lock["name"] == "backup");
    let last_run = backup.unwrap()["runs"].as_array().unwrap().last().unwrap();

    let next_run = Job::start(host.tasklock("--name backup"));

    assert!(next_run.fence > last_run["fence"].as_u64().unwrap());
}

/// In the fixture, root@ci holds `steps` and `asked`, and `asked` has a stop request. Two slots of
/// the semaphore `pool` are taken, so only a run that allows a third gets in.
#[test]
fn the_locks_that_0_1_has_acquired_are_still_held() {
    let host = host_with_records_of("0.1", Redis);

    for (args, message) in [
        ("--name steps true", "held by root@ci pid "),
        ("--name asked true", "held by root@ci pid "),
        ("--name pool --slots 2 true", "all 2 slots"),
    ] {
        host.tasklock(args)
            .run()
            .expect_code(75)
            .expect_in_stderr(message);
    }

    host.tasklock("--name pool --slots 3 true")
        .run()
        .expect_code(0);
    host.tasklock("status asked")
        .run()
        .expect_in_stdout("asked to stop by root@adm");
}

/// In the fixture, `acquire --token 12345678` holds the lock `steps`.
#[test]
fn a_token_of_0_1_still_renews_and_releases_its_lock() {
    let host = host_with_records_of("0.1", Redis);

    for args in [
        "check --token 12345678 steps",
        "refresh --token 12345678 steps",
        "release --token 12345678 steps",
        "--name steps true",
        // Version 0.1 has already released this lock, but both a step and a trap may do so.
        "release --token 12345678 backup",
    ] {
        host.tasklock(args).run().expect_code(0);
    }
}

/// The fixture's locks are named after their state. Pipeline 4711 has reserved `reserved` for its
/// next step, and has lost `overtaken` to a newer pipeline. The periods last 100 years, so that
/// they still apply.
#[rstest]
fn the_reservations_pauses_and_schedules_of_0_7_still_refuse_runs(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of("0.7", store);

    for (args, code, cause) in [
        ("--name reserved", 75, "held"),
        ("--name reserved --step-of 4712", 75, "held"),
        ("--name overtaken --step-of 4711", 79, "overtaken"),
        ("--name paused", 75, "paused"),
        ("--name nightly --once-per 36500d", 75, "done_in_period"),
        ("--name failing --once-per 36500d", 75, "failed_in_period"),
        ("--name release --once-key 1.4", 75, "done_for_key"),
    ] {
        let refused = host
            .tasklock(&format!("{args} --report /dev/stdout true"))
            .run();
        assert_eq!(refused.expect_code(code).json()["cause"], cause);
    }
}

/// The fixture's locks are named after the state in which 0.7 left them. `reserved` is kept for the
/// next step of pipeline 4711, and `release` is done for the key 1.4.
#[rstest]
fn the_records_of_0_7_admit_the_runs_that_are_due(#[values(LockFiles, Redis)] store: Store) {
    let host = host_with_records_of("0.7", store);
    host.tasklock("resume paused").run().expect_code(0);

    for args in [
        // The last step of pipeline 4711 frees the lock for the next run.
        "--name reserved --step-of 4711 --keep 0",
        "--name reserved",
        // Pipeline 4712 is the one that overtook 4711.
        "--name overtaken --step-of 4712",
        "--name paused",
        "--name resumed",
        "--name release --once-key 1.5",
        "--name stopped --wait 1m",
        "--name killed",
    ] {
        host.tasklock(args)
            .sh("echo ran")
            .run()
            .expect_code(0)
            .expect_exact_stdout("ran\n");
    }
}

/// The fixture's locks are named after the state in which 0.8 left them. A lock that is reserved
/// for a pipeline skips other runs (75). A lower build number or an overtaken pipeline is refused
/// with 79.
#[rstest]
fn the_records_of_0_8_refuse_outdated_builds_and_other_pipelines(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of("0.8", store);

    // The recorded sequence numbers are 7 and shop:42, and the recorded pipeline is 4711.
    for (args, code) in [
        ("--name ordered --sequence 6", 79),
        ("--name ordered --sequence shop:41", 79),
        ("--name ordered --sequence 7", 0),
        ("--name ordered --sequence shop:43", 0),
        ("--name reserved", 75),
        ("--name reserved --step-of 4712", 75),
        ("--name reserved --step-of 4711 --keep 0", 0),
        ("--name cancelled --step-of 4711", 79),
        ("--name finished --step-of 4711 --keep 0", 0),
        ("--name abandoned --wait 1m", 0),
    ] {
        host.tasklock(args).arg("true").run().expect_code(code);
    }
}

/// In the fixture, `nightly` is done for 100 years, and `abandoned` has the record of a killed
/// waiter. `--keep 0` ends a pipeline's reservation, and `--sequence` refuses a lower build number
/// with 79.
#[rstest]
fn the_records_of_0_9_refuse_repeated_jobs_and_outdated_builds(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of("0.9", store);

    // The lock `reserved` is reserved for pipeline 4711, whose sequence number is shop:42.
    for (args, code) in [
        ("--name nightly --once-per 36500d", 75),
        ("--name reserved", 75),
        ("--name reserved --step-of 4711 --keep 0", 0),
        ("--name reserved --sequence shop:41", 79),
        ("--name reserved --sequence shop:43", 0),
        ("--name abandoned --wait 1m", 0),
    ] {
        host.tasklock(args).arg("true").run().expect_code(code);
    }
}

/// `--notify-all` also reports the first success after a failure. In the fixture, the last run of
/// `failing` has failed, whereas `recovered` has already succeeded again.
#[rstest]
fn a_success_is_reported_as_a_recovery_unless_0_9_has_already_seen_one(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of("0.9", store);
    let hook = "echo $TASKLOCK_NAME: $TASKLOCK_EVENT >> events";

    for lock in ["failing", "recovered"] {
        host.tasklock("--name")
            .args([lock, "--notify-all", hook, "true"])
            .run()
            .expect_code(0);
    }

    assert_eq!(host.work.read("events"), "failing: recovered\n");
}

#[rstest]
fn a_new_failure_replaces_the_output_that_0_9_has_saved(#[values(LockFiles, Redis)] store: Store) {
    let host = host_with_records_of("0.9", store);
    let logs = || host.tasklock("logs --json failing").run().json();
    assert_eq!(logs()["failed"]["output"], "attempt 2\ndisk full: café");

    host.tasklock("--name failing --record-output")
        .sh("echo no route >&2; exit 3")
        .run()
        .expect_code(3);

    assert_eq!(logs()["failed"]["output"], "no route");
}

/// In the fixture, `nightly` is done for 100 years, and `failing` has never succeeded.
#[rstest]
#[ignore = "slow"]
fn a_lock_of_0_10_can_get_a_schedule(#[values(LockFiles, Redis)] store: Store) {
    let host = host_with_records_of("0.10", store);
    let run = |args: &str| {
        let run = host.tasklock(&format!("--schedule 1h --late-after 1ms {args}"));
        run.run()
    };

    run("--name nightly --once-per 36500d true").expect_code(75);
    run("--name failing false").expect_code(1);

    host.tasklock("status --late")
        .run()
        .expect_in_stdout("OK: nightly")
        .expect_in_stdout("WARNING: failing");
}

/// In the fixture, this hook has been told that `failing` has failed and is late.
#[rstest]
fn the_problems_that_0_11_has_reported_are_held_back(#[values(LockFiles, Redis)] store: Store) {
    needs!(Root, Namespaces);
    let host = host_with_records_of("0.11", store);
    let is_sent = |args| {
        let command = host.tasklock(args).env("TASKLOCK_NOTIFY", "touch sent");
        command
            .env("TASKLOCK_NOTIFY_INTERVAL", "36500d")
            .run()
            .expect_code(1);
        host.work.file("sent").exists()
    };

    assert!(!is_sent("--name failing false"));
    assert!(!is_sent("status --late --alert"));
    assert!(is_sent("--name rare false"));
}

/// Other hosts would take a new marker for a data loss.
#[rstest]
fn a_check_keeps_the_marker_of_0_12(#[values(LockFiles, Redis)] store: Store) {
    let host = host_with_records_of("0.12", store);
    let marker = || {
        let mut store = open(&host.url);
        let (reported, _) = store
            .admin()
            .reported(&LockName::for_alerts(), TIMEOUT)
            .unwrap();
        serde_json::to_value(reported).unwrap()["marker"]["marker"].take()
    };
    let before = marker();

    let check = host.tasklock("status --late --alert");
    check
        .env("TASKLOCK_NOTIFY", host.own_hook("touch sent"))
        .run()
        .expect_code(0);

    assert!(before.is_string());
    assert_eq!(marker(), before);
    assert!(!host.work.file("sent").exists());
}

/// The lock `never` has no records, whereas `unscheduled` ran once before it had a section.
#[rstest]
#[case::release_0_13("0.13", "never", "never reached the store")]
#[case::release_0_14("0.14", "unscheduled", "has not reached the store since")]
fn a_section_is_late_by_the_clock_that_the_release_has_started(
    #[case] release: &str,
    #[case] lock: &str,
    #[case] reason: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of(release, store);
    let config = host.work.write(
        "config.toml",
        format!("[lock.{lock}]\nschedule = '1s'\nlate-after = '1s'"),
    );

    let check = host.tasklock("status --late --config").arg(config).run();

    check.expect_code(1).expect_in_stdout(reason);
}

/// In the fixture, a run with `--cron` on another host has done `nightly` for 100 years. Its mark has no start time.
#[rstest]
fn the_cron_mark_of_0_17_from_another_host_causes_a_quiet_skip(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of("0.17", store);

    host.tasklock("--name nightly --once-per 36500d")
        .args(["--url", &host.url, "--cron", "0 2 * * * UTC"])
        .sh("echo ran")
        .run()
        .expect_code(75)
        .expect_silent()
        .expect_exact_stdout("");
}

/// In the fixture, 17 of the 20 slots of `pool` are held, and slot 3 has been released. The summary has
/// lapsed, so the test gives it new times.
#[test]
fn the_slot_summary_of_0_18_leads_to_the_free_slot() {
    let host = host_with_records_of("0.18", Redis);
    let key = "{task_lock:pool}:state";
    let stored = host.redis().text(&["HGET", key, "slot_summary"]).unwrap();
    let entries = stored.splitn(3, ' ').last().unwrap();

    // The run is repeated in case the summary lapses again during a stall.
    wait_until!({
        let now = Timestamp::now().as_millisecond();
        let summary = format!("{now} {} {entries}", now + 10_000);
        host.redis()
            .command(&["HSET", key, "slot_summary", &summary]);
        let monitor = host.redis().monitor();

        host.tasklock("--name pool --slots 20 printenv TASKLOCK_SLOT")
            .run()
            .expect_exact_stdout("3\n");

        let has_read_all_slots = monitor.in_scripts().iter().any(|name| name == "HKEYS");
        !has_read_all_slots
    });
    host.tasklock("--name pool true").run().expect_code(75);
}

/// The fixture has the fields that are no longer written: `top`, `hears`, `is_handover`, `next` and `next_step`.
/// `handover` is reserved for a step of pipeline 4711 that was killed while it waited.
#[rstest]
fn the_records_of_0_22_open_with_the_fields_that_are_no_longer_written(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = host_with_records_of("0.22", store);

    for (args, code) in [
        ("--name handover", 75),
        ("--name handover --step-of 4711 --keep 0", 0),
        ("--name handover", 0),
        ("--name pool --slots 2", 0),
        ("--name pool", 0),
    ] {
        host.tasklock(args).arg("true").run().expect_code(code);
    }

    for lock in ["handover", "pool"] {
        let history = host.tasklock("history --json").arg(lock).run();
        let runs = history.expect_silent().json()["runs"].take();
        assert_eq!(runs.as_array().unwrap().len(), 3, "{history}");
    }
}

/// In the fixture, another host's cron has taken the due time of 2027, and `release` is done for the key 1.4.
#[rstest]
fn the_due_time_and_the_key_of_0_24_still_skip_runs(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock, BootId);
    let host = with_records_of("0.24", store, Host::with_clock(store));
    let yearly = host.tasklock("--name yearly --report /dev/stdout --cron");
    let yearly = yearly.args(["@yearly UTC", "--url", &host.url, "true"]);
    let yearly = yearly.under(host.cron());
    let release = || host.tasklock("--name release --once-key 1.4");

    host.clock().set("2027-01-06T12:00Z");
    assert_eq!(yearly.clone().run().json()["cause"], "due_time_taken");
    release().arg("true").run().expect_code(75);
    release().args(["--rerun", "true"]).run().expect_code(0);

    host.clock().set("2028-01-01T00:00Z");
    yearly.run().expect_code(0);
}

/// In the fixture, a grant of `returned` found a crash on web1 and was given back, and a pipeline's first
/// step holds `first`.
#[test]
fn the_returned_grant_and_the_first_step_of_0_24_4_keep_their_meaning() {
    let host = host_with_records_of("0.24.4", Redis);

    host.tasklock("--name returned --notify")
        .args(["echo $TASKLOCK_EVENT $TASKLOCK_MESSAGE >> events", "true"])
        .run()
        .expect_code(0);
    let events = host.work.read("events");
    assert!(
        events.starts_with("crashed \"returned\" on web1"),
        "{events}"
    );

    host.tasklock("--name first true")
        .run()
        .expect_code(75)
        .expect_in_stderr("held by root@ci pid ");
}

/// In the fixture, web2 is waiting for `awaited`, and web3 has given `unconfirmed` back for lack of replicas.
#[test]
fn the_waiting_runs_of_0_24_5_keep_their_meaning() {
    let host = host_with_records_of("0.24.5", Redis);
    let status = |lock: &str| host.tasklock("status").arg(lock).run();

    status("unconfirmed").expect_in_stdout("started waiting for replicas: root@web3");

    // The field `awaited` only counts for a minute after the waiter's last request.
    let state = "{task_lock:awaited}:state";
    let now = Timestamp::now().as_millisecond().to_string();
    host.redis().command(&["HSET", state, "last_queued", &now]);
    status("awaited").expect_in_stdout("started waiting: root@web2");
}
