//! Records that were edited by hand, cut off, or written by a later version.

use std::fs::File;

use rstest::rstest;
use serde_json::{Value, json};
use tasklock::model::{Acquire, Refresh, RunOutcome, Skip};

use super::{LOCK_KEY, STATE_KEY, read_record, write_record};
use crate::support::listener::Listener;
use crate::support::store::{FAILED, SUCCEEDED, TRY, TTL, reply_and_close};
use crate::support::{Host, LockFiles, Redis, Store};

/// Values that a later version may write, or someone with an editor.
fn strange_values() -> [Value; 7] {
    [
        Value::Null,
        json!({"by": "x"}),
        json!([]),
        json!("x"),
        json!(-1),
        json!(1.5),
        json!(12_345_678_901_234_567_u64),
    ]
}

/// The current state of `job`, which is the last line of its state file.
fn read_state_file(host: &Host) -> Value {
    serde_json::from_str(host.locks.read("job.tasklock").lines().last().unwrap()).unwrap()
}

/// A slot's record is the JSON object in Redis that describes its holder. If the record is damaged,
/// the holder writes it again with its next renewal, so that the job isn't stopped.
#[rstest]
#[ignore = "slow"]
fn a_holder_keeps_its_slot_and_repairs_a_corrupt_record(#[values(0, 1)] slot: usize) {
    let host = Host::new(Redis);
    let expect_repair = |corrupt: &dyn Fn(Value) -> String| {
        let [mut first, mut second, mut late] =
            ["first", "second", "late"].map(|who| host.client(who).slots(2));
        first.acquire();
        second.acquire();
        let field = slot.to_string();
        let record = corrupt(read_record(host.redis(), &field));
        write_record(host.redis(), &field, &record);

        // Other clients are still excluded, and can read the status.
        late.expect_skipped();
        late.status();

        let holder = if slot == 0 { &mut first } else { &mut second };
        let renewal = holder.refresh();
        assert!(
            matches!(renewal, Refresh::Held | Refresh::Retaken),
            "{record}: {renewal:?}"
        );
        let status = late.status();
        assert!(
            holder.holds(status.slot_of(&holder.claim.token).unwrap()),
            "{record}"
        );

        first.finish(SUCCEEDED);
        second.finish(SUCCEEDED);
        // An unreadable record counts as lost data, which pauses a semaphore for two seconds.
        host.tasklock("resume job").run();

        let history = late.history();
        assert!(!history.is_empty(), "{record}");
        assert!(
            history.iter().all(|run| !run.holder.who.is_empty()),
            "{record}"
        );
    };

    for text in ["", "x", "null", "[]", "7", "{}"] {
        expect_repair(&|_| text.to_owned());
    }
    expect_repair(&|record| record.to_string()[..200].to_owned());
    for field in "token fence ends since ttl closed_until skips holder stop".split(' ') {
        for value in strange_values() {
            // A string in these fields is valid: it means another holder, or a stop request.
            if value.is_string() && ["token", "stop"].contains(&field) {
                continue;
            }
            expect_repair(&|mut record| {
                record[field] = value.clone();
                record.to_string()
            });
        }
    }
}

#[test]
fn a_record_with_invalid_utf8_is_still_shown() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    run.acquire();

    // The script replaces part of the client's command, "./job.sh", with the byte 0xff.
    let script = "local text = redis.call('HGET', KEYS[1], ARGV[1]):gsub('job.sh', '\\255')
        redis.call('HSET', KEYS[1], ARGV[1], text)";
    host.redis().command(&["EVAL", script, "1", STATE_KEY, "0"]);
    assert_eq!(
        host.client("other").expect_skipped().holder.command,
        "./\u{fffd}"
    );

    // The same happens to the run's history entry.
    run.finish(FAILED);
    host.redis()
        .command(&["EVAL", script, "1", STATE_KEY, "run:1"]);
    assert_eq!(run.history().len(), 1);
    host.tasklock("list").run().expect_code(0).expect_silent();
}

#[test]
#[ignore = "slow"]
fn a_huge_reason_or_server_error_is_truncated_in_messages() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    run.claim.holder.reason = Some("x".repeat(3_000_000));
    run.acquire();
    let broken = format!("-ERR {}\r\n", "x".repeat(1_000_000));
    let broken = Listener::start(move |stream| reply_and_close(stream, broken.as_bytes()));

    for (url, args) in [
        (host.redis().url(), "--name job true"),
        (host.redis().url(), "status job"),
        (broken.url(), "--name job --store-timeout 2s true"),
    ] {
        let run = host.tasklock(args).env("TASKLOCK_URL", url).run();
        let text = run.stdout + &run.stderr;
        assert!(
            text.contains("xxx…") && text.len() < 10_000,
            "{args}: {} bytes",
            text.len()
        );
    }
}

/// A lock has one `participant:` field for each user and host that has requested it. Runs prune
/// these fields, so there are normally nowhere near 10,000.
#[test]
fn a_record_with_far_too_many_fields_hides_no_lock() {
    let host = Host::new(Redis);
    host.tasklock("--name job true").run().expect_code(0);
    host.tasklock("--name other true").run().expect_code(0);
    let script = "for i = 1, 10000 do redis.call('HSET', KEYS[1], 'participant:' .. i, 'x') end";
    host.redis().command(&["EVAL", script, "1", STATE_KEY]);

    for args in ["list", "history"] {
        let run = host.tasklock(args).run();
        run.expect_code(0).expect_silent();
        assert!(
            run.stdout.contains("job") && run.stdout.contains("other"),
            "{run}"
        );
    }

    // A high count makes the next run prune the participants.
    write_record(host.redis(), "participants", "200");
    host.tasklock("--name job true")
        .run()
        .expect_code(0)
        .expect_silent();
}

#[test]
fn a_corrupt_history_entry_hides_only_itself() {
    let host = Host::new(Redis);
    for _ in 0..3 {
        let mut run = host.client("run");
        run.acquire();
        run.finish(FAILED);
    }
    host.tasklock("--name other true").run().expect_code(0);

    let whole = read_record(host.redis(), "run:3");
    let mut unknown = whole.clone();
    unknown["outcome"] = json!({"paused": 3});

    // A corrupt entry is left out, whereas an entry with an unknown outcome is shown without it.
    for (record, outcome, runs) in [
        ("x".to_owned(), Some("ran"), 2),
        ("{}".to_owned(), Some("ran"), 2),
        (unknown.to_string(), None, 3),
    ] {
        write_record(host.redis(), "run:3", &record);

        let list = host.tasklock("list --json").run();
        list.expect_code(0).expect_silent();
        assert_eq!(list.stdout.lines().count(), 2, "{list}");
        let status = host.tasklock("status --json job").run().json();
        assert_eq!(status["last_run"]["outcome"].as_str(), outcome, "{record}");
        assert_eq!(host.client("a").history().len(), runs, "{record}");
        host.tasklock("list --format prometheus")
            .run()
            .expect_code(0)
            .expect_silent();
        host.tasklock("unlock job").run().expect_code(0);
    }
}

/// Exit code 1 comes from `false`, and shows that the command ran. The `once` record is deleted
/// after each run, because otherwise the failures would use up the attempts of `--once-per`.
#[test]
fn a_corrupt_counter_or_once_record_stops_neither_a_run_nor_a_list() {
    let host = Host::new(Redis);
    host.tasklock("--name job false").run().expect_code(1);

    for field in ["runs", "skips", "limit", "success", "once"] {
        for text in [
            "x",
            "-1",
            "{\"attempts\":null,\"first\":[],\"key\":7}",
            "99999999999999999999",
        ] {
            write_record(host.redis(), field, text);

            host.tasklock("--name job --once-per 1d --once-key k false")
                .run()
                .expect_code(1);
            host.tasklock("list").run().expect_code(0);
            host.redis().command(&["HDEL", STATE_KEY, "once"]);
        }
    }
}

fn field_of_a_later_version() -> Value {
    json!({"text": "[]", "flag": true, "nested": {"time": 1_797_738_150_507_u64}})
}

/// A later version may add fields to the holder's record ("0") and to the record of the `--once-*`
/// options. This version has to keep those fields when a stop request, a renewal or a release
/// rewrites the records.
#[test]
fn unknown_fields_survive_updates_in_redis() {
    let later = field_of_a_later_version();
    let host = Host::new(Redis);
    let mut run = host.client("run").once_per(TTL);
    run.acquire();
    let mut slot = read_record(host.redis(), "0");
    slot["later"] = later.clone();
    slot["holder"]["later"] = later.clone();
    write_record(host.redis(), "0", &slot.to_string());
    let mut once = read_record(host.redis(), "once");
    once["later"] = later.clone();
    write_record(host.redis(), "once", &once.to_string());

    run.request_stop();
    assert!(matches!(run.refresh(), Refresh::StopRequested(_)));
    assert_eq!(read_record(host.redis(), "0")["holder"]["later"], later);

    run.finish(SUCCEEDED);
    assert_eq!(read_record(host.redis(), "0")["later"], later);
    assert_eq!(read_record(host.redis(), "once")["later"], later);
}

#[test]
fn unknown_fields_survive_updates_of_a_state_file() {
    let later = field_of_a_later_version();
    let host = Host::new(LockFiles);
    let mut run = host.client("run");
    run.acquire();
    let mut record = read_state_file(&host);
    record["later"] = later.clone();
    record["slots"]["0"]["later"] = later.clone();
    record["once"]["later"] = later.clone();
    host.locks.write("job.tasklock", format!("{record}\n"));

    run.finish(SUCCEEDED);

    let state = read_state_file(&host);
    assert_eq!(state["later"], later);
    assert_eq!(state["slots"]["0"]["later"], later);
    assert_eq!(state["once"]["later"], later);
}

/// A version that changes the stored format incompatibly sets `minimum_reader`. This version reads
/// only format 1.
#[rstest]
fn records_that_need_a_later_version_stop_only_new_runs_of_their_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut run = host.client("run");
    run.acquire();
    if store == Redis {
        write_record(host.redis(), "minimum_reader", "2");
    } else {
        let mut state = read_state_file(&host);
        state["minimum_reader"] = 2.into();
        host.locks.write("job.tasklock", format!("{state}\n"));
    }

    let reason = "\"job\" are from a later version of tasklock";
    for args in [
        "--name job -- echo ran",
        "status job",
        "history job",
        "unlock --force -y job",
    ] {
        host.tasklock(args).run().expect_error(78, reason);
    }

    host.tasklock("--name other true").run().expect_code(0);
    host.tasklock("list job")
        .run()
        .expect_code(0)
        .expect_in_stderr(reason);
    let list = host.tasklock("list").run();
    list.expect_code(0).expect_in_stderr(reason);
    assert!(
        list.stdout.contains("other") && !list.stdout.contains("job"),
        "{list}"
    );

    // The current holder still renews and frees the lock, even if it can't record its result.
    run.renew();
    let _ = run.store.release(&run.claim, &FAILED, TTL);
    if store == Redis {
        assert_eq!(host.redis().text(&["GET", LOCK_KEY]), None);
    } else {
        File::open(host.locks.file("job.lock"))
            .unwrap()
            .try_lock()
            .unwrap();
    }
}

#[test]
fn a_state_file_with_unknown_or_missing_parts_keeps_its_once_key_and_stays_usable() {
    let host = Host::new(LockFiles);
    host.tasklock("--name job --once-key k true")
        .run()
        .expect_code(0);
    let whole = read_state_file(&host);

    let mut unknown = whole.clone();
    unknown["ended"][0]["outcome"] = "paused".into();
    let mut files = vec![
        format!("{unknown}\n"),
        format!("{whole}\n{{\"kind\":\"note\"}}\n"),
        format!("{whole}\n{{\"name\":\"jo"),
        // An editor may remove the end of the last line.
        whole.to_string(),
        format!("{{\"name\":\"job\"}}\n{whole}"),
    ];
    for field in ["slots", "limit", "last_success", "skips", "ended"] {
        for value in strange_values().into_iter().map(Some).chain([None]) {
            let mut state = whole.clone();
            match value {
                Some(value) => state[field] = value,
                None => drop(state.as_object_mut().unwrap().remove(field)),
            }
            files.push(format!("{state}\n"));
        }
    }

    for file in files {
        host.locks.write("job.tasklock", &file);
        let mut run = host.client("run").once_key("k");
        assert_eq!(
            run.request(TRY),
            Acquire::Skipped(Skip::DoneForKey),
            "{file}"
        );

        run.claim.once_key = None;
        run.acquire();
        run.finish(SUCCEEDED);
        let last = run.history().pop().map(|run| run.outcome);
        assert_eq!(last, Some(RunOutcome::Exit(0)), "{file}");
    }
}

/// The oversized fields include the holder's own record ("0"). That record counts as missing, so
/// the next renewal writes it again and replies `Retaken`.
#[test]
fn oversized_records_in_redis_are_ignored() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    run.acquire();
    let fill = "redis.call('HSET', KEYS[1], ARGV[1], string.rep('x', 5000000))";
    for field in ["0", "once", "run:0", "later"] {
        host.redis().command(&["EVAL", fill, "1", STATE_KEY, field]);
    }

    assert_eq!(run.refresh(), Refresh::Retaken);
    run.finish(FAILED);
    host.tasklock("--name job true")
        .run()
        .expect_code(0)
        .expect_silent();
    host.tasklock("list").run().expect_code(0).expect_silent();
}

#[test]
#[ignore = "slow"]
fn an_oversized_last_line_of_a_state_file_blocks_only_its_own_lock() {
    let host = Host::new(LockFiles);
    let large = format!(
        "{{\"name\":\"job\",\"later\":\"{}\"}}\n",
        "x".repeat(100_000_000)
    );
    host.locks.write("job.tasklock", &large);

    host.tasklock("--name job true")
        .run()
        .expect_code(78)
        .expect_in_stderr("job.tasklock is corrupt");
    host.tasklock("--name other true").run().expect_code(0);
    host.tasklock("list")
        .run()
        .expect_code(0)
        .expect_in_stderr("job.tasklock is corrupt");

    // An oversized line does no harm once a valid line follows it.
    host.locks
        .write("job.tasklock", large + "{\"name\":\"job\"}\n");
    host.tasklock("--name job true")
        .run()
        .expect_code(0)
        .expect_silent();
}
