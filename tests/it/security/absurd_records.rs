//! Records with shell syntax, control characters and absurd sizes run nothing, and affect no other lock.

use std::collections::BTreeSet;
use std::env;

use rstest::rstest;
use serde_json::{Value, json};

use super::planted_records::{RAW, lock_records, plant};
use super::suggestions::suggested_commands;
use super::{HOSTILE_NAMES, expect_no_marker, seed};
use crate::support::rng::Rng;
use crate::support::{Cmd, Finished, Host, LockFiles, Redis, Store};

/// How many locks share the fields in one round. A lock keeps most of its fields intact, because
/// tasklock would otherwise discard the records without looking at them.
const LOCKS: usize = 6;

/// Each of these has to show the lock `victim`, which is overdue.
const FOR_ALL_LOCKS: [&str; 9] = [
    "list",
    "list --json",
    "list --format prometheus",
    "status *",
    "status --json *",
    "status --max-age 1h *",
    "history *",
    "stats",
    "status --late --alert",
];

/// The lock's name follows each of these.
const FOR_ONE_LOCK: [&str; 11] = [
    "logs",
    "history",
    "check --token planted-token",
    "refresh --token planted-token",
    "release --token someone-else",
    "-c false --name",
    "pause 1h --name",
    "resume",
    "stop --force --yes",
    "-c false --schedule 1h --once-per 1h --sequence ci:2 --step-of 7 --name",
    "forget",
];

const NUMBERS: [&str; 6] = [
    "4294967295",
    "99999999999999",
    "9999999999999999",
    "9223372036854775807",
    "18446744073709551615",
    "1e300",
];

#[derive(Clone, Copy, Debug)]
enum Poison {
    ShellSyntax,
    ControlCharacters,
    Size,
}

impl Poison {
    fn in_place_of(self, value: &Value, rng: &mut Rng) -> Value {
        let is_fence = value
            .as_str()
            .is_some_and(|text| text.len() == 16 && text.starts_with('1'));
        match self {
            Poison::ShellSyntax => json!(rng.pick(&HOSTILE_NAMES)),
            Poison::ControlCharacters => json!("\x1b[2J\r\n~!touch marker\0\u{9b}\u{202e}"),
            Poison::Size if is_fence => json!(rng.pick(&NUMBERS)),
            Poison::Size if value.is_string() => {
                // This is more than any message shows. Megabytes are too slow for every field.
                let piece = rng.pick(&["x", "1,", "posix/", "語"]);
                json!(piece.repeat(5000 / piece.len()))
            }
            Poison::Size => json!(format!("{RAW}{}", rng.pick(&NUMBERS))),
        }
    }
}

/// The JSON pointer of each field in `value`.
fn fields(value: &Value, path: &str) -> Vec<String> {
    match value {
        Value::Array(items) => fields(&items[0], &format!("{path}/0")),
        Value::Object(map) => map
            .iter()
            .flat_map(|(key, value)| fields(value, &format!("{path}/{key}")))
            .collect(),
        _ => vec![path.to_owned()],
    }
}

/// The exit codes with which a subcommand describes a lock. Any other code means that a record has made it fail.
fn ordinary_codes(host: &Host, args: &str) -> &'static [i32] {
    match args.split(' ').next().unwrap() {
        // An alert suggests this command, which may run after the late job has been forgotten.
        "status" if args == "status --late" => &[0, 1],
        "status" if args.contains("--late") || args.contains("--max-age") => &[1],
        "status" | "forget" => &[0, 75],
        "logs" | "doctor" => &[0, 1],
        "refresh" | "release" if host.location().is_local() && args.contains("--token") => &[78],
        "check" | "refresh" | "release" => &[0, 79],
        // Every job in these tests fails.
        "-c" | "--name" => &[1, 75, 79],
        _ => &[0],
    }
}

/// Runs `command`, which calls tasklock with `args`, with a hook, and checks what has to hold whatever is in the
/// store. The hook's message is in the file `message` afterwards.
#[track_caller]
fn run_safely(host: &Host, args: &str, command: Cmd) -> Finished {
    host.work.write("message", "");
    let hook = host.own_hook("printenv TASKLOCK_MESSAGE TASKLOCK_OUTPUT >>message");
    let run = command.env("TASKLOCK_NOTIFY", hook).run();

    let shown = host.work.read("message") + &run.stdout + &run.stderr;
    let is_raw = |c: char| (c.is_control() && c != '\n') || c == '\u{202e}';
    assert!(!shown.contains(is_raw), "{run}");
    assert!(!host.work.read("message").contains("\n~!"), "{run}");
    assert!(
        run.code
            .is_some_and(|code| ordinary_codes(host, args).contains(&code)),
        "{run}"
    );
    expect_no_marker(host, &shown);
    run
}

/// Returns all that was shown.
#[track_caller]
fn expect_victim_to_be_shown(host: &Host) -> String {
    plant(host, "victim", &lock_records(false));

    let mut shown = String::new();
    for args in FOR_ALL_LOCKS {
        shown += &run_safely(host, args, host.tasklock(args))
            .expect_in_stdout("victim")
            .stdout;
    }
    let message = host.work.read("message");
    assert!(message.contains("\"victim\""), "{message}");
    shown + &message
}

/// Each round poisons every field once. `PROPTEST_CASES` adds a round for every 200 cases.
#[rstest]
fn no_random_record_runs_anything_or_hides_another_lock(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Poison::ShellSyntax, Poison::ControlCharacters, Poison::Size)] poison: Poison,
) {
    let cases = env::var("PROPTEST_CASES").map_or(0, |cases| cases.parse().unwrap());

    for round in 0..=cases / 200 {
        println!("PROPTEST_RNG_SEED={}, round {round}", seed());
        let mut rng = Rng::new(seed(), round);
        let host = Host::new(store);
        let names = plant_poisoned_locks(&host, poison, &mut rng);

        let mut commands = suggested_commands(&expect_victim_to_be_shown(&host));
        commands.extend(suggestions_of(
            &host,
            "doctor",
            host.tasklock("doctor").env("COLUMNS", "1000"),
        ));
        for name in &names {
            for args in FOR_ONE_LOCK {
                commands.extend(suggestions_of(&host, args, host.tasklock(args).arg(name)));
            }
        }

        assert!(!commands.is_empty());
        for command in commands {
            let args = command.strip_prefix("tasklock ").unwrap();
            run_safely(&host, args, host.shell(&command));
        }
    }
}

/// Returns the names of the locks.
fn plant_poisoned_locks(host: &Host, poison: Poison, rng: &mut Rng) -> Vec<String> {
    let mut locks = Vec::from_iter((0..LOCKS).map(|index| lock_records(index % 2 == 0)));
    for field in fields(&locks[0], "") {
        // A huge `minimum_reader` has its own test, because it would hide the other fields.
        if field != "/minimum_reader" || !matches!(poison, Poison::Size) {
            let value = locks[rng.below(LOCKS)].pointer_mut(&field).unwrap();
            *value = poison.in_place_of(value, rng);
        }
    }

    let names = Vec::from_iter((0..LOCKS).map(|index| {
        format!(
            "{index}{}",
            rng.pick(&HOSTILE_NAMES).replace(['*', '?'], "&")
        )
    }));
    for (name, records) in names.iter().zip(&locks) {
        plant(host, name, records);
    }
    plant(host, "{alerts}", rng.pick(&locks));
    names
}

fn suggestions_of(host: &Host, args: &str, command: Cmd) -> BTreeSet<String> {
    let run = run_safely(host, args, command);
    suggested_commands(&(host.work.read("message") + &run.stdout + &run.stderr))
}

#[rstest]
#[case::zone("/schedule", json!({"cron": "* * * * *", "since": 1, "zone": "posix/".repeat(150_000)}))]
#[case::nested_pauses("/pause", json!(format!("{RAW}{}1{}", "{\"other\":".repeat(10_000), "}".repeat(10_000))))]
#[case::infinity("/slots/0/blocked", json!(format!("{RAW}1e999")))]
#[ignore = "slow"]
#[case::cron("/schedule/cron", json!(format!("{}1 * * * *", "0-59,".repeat(1_000_000))))]
#[ignore = "slow"]
#[case::never_due("/schedule/cron", json!("0 0 30 2 *"))]
#[ignore = "slow"]
#[case::reason("/pause/reason", json!("x".repeat(5_000_000)))]
fn one_absurd_value_hides_no_other_lock(
    #[case] field: &str,
    #[case] value: Value,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut records = lock_records(true);
    *records.pointer_mut(field).unwrap() = value;
    plant(&host, "absurd", &records);

    let shown = expect_victim_to_be_shown(&host);

    assert!(shown.len() < 100_000, "the value doesn't count as missing");
}

/// In a random round, one huge number often keeps tasklock from looking at the next. Here, each field
/// gets locks of its own.
#[rstest]
#[ignore = "slow"]
fn no_single_huge_number_hides_another_lock(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    plant(&host, "victim", &lock_records(false));

    for is_busy in [false, true] {
        let intact = lock_records(is_busy);
        for field in fields(&intact, "") {
            if !intact.pointer(&field).unwrap().is_number() || field == "/minimum_reader" {
                continue;
            }
            for number in NUMBERS {
                let mut records = intact.clone();
                *records.pointer_mut(&field).unwrap() = json!(format!("{RAW}{number}"));
                plant(&host, &format!("{is_busy}{field}/{number}"), &records);
            }
        }
    }

    for args in FOR_ALL_LOCKS {
        run_safely(&host, args, host.tasklock(args)).expect_in_stdout("victim");
    }
}

#[rstest]
fn a_huge_number_still_pauses_a_lock_or_demands_a_later_version(
    #[values(LockFiles, Redis)] store: Store,
) {
    for (field, code, message) in [
        ("/pause/until", 75, "paused"),
        ("/minimum_reader", 78, "later version"),
    ] {
        let host = Host::new(store);
        let mut records = lock_records(false);
        *records.pointer_mut(field).unwrap() = json!(u64::MAX);
        plant(&host, "job", &records);

        host.tasklock("--name job echo ran")
            .run()
            .expect_error(code, message);
    }
}

/// An argument can have 128 KiB, and JSON takes six bytes for a control character.
#[rstest]
fn the_longest_reason_that_a_release_can_write_stays_valid(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut records = lock_records(true);
    records["pause"]["reason"] = json!("\x01".repeat(128 << 10));
    plant(&host, "job", &records);

    let status = host.tasklock("status --json job").run().json();

    assert!(status["pause"]["reason"] == records["pause"]["reason"]);
}
