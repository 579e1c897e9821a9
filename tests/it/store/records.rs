//! Records that were edited by hand, cut off, or written by a later version.

use std::fs::File;

use serde_json::{Value, json};
use tasklock::config::url::TlsFiles;
use tasklock::model::{Acquire, Refresh, RunOutcome, Skip};
use tasklock::store::Location;

use crate::support::redis::Server;
use crate::support::store::{
    Client, FAILED, PREFIX, SUCCEEDED, TRY, TTL, fake_server, location, reply_and_close,
};
use crate::support::{Cmd, Finished, Scratch};

const STATE: &str = "{task_lock:job}:state";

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

fn redis() -> (Server, Location) {
    let server = Server::start();
    let at = location(&server.unix_url(), &TlsFiles::default(), PREFIX);
    (server, at)
}

fn local() -> (Scratch, Location) {
    let locks = Scratch::new();
    let url = format!("local:{}", locks.path().display());
    (locks, location(&url, &TlsFiles::default(), PREFIX))
}

fn read(server: &Server, field: &str) -> Value {
    serde_json::from_str(&server.text(&["HGET", STATE, field]).unwrap()).unwrap()
}

fn write(server: &Server, field: &str, record: &str) {
    server.command(&["HSET", STATE, field, record]);
}

#[track_caller]
fn tasklock(url: &str, words: &str) -> Finished {
    Cmd::tasklock()
        .args(words.split_whitespace())
        .env("TASKLOCK_URL", url)
        .run()
}

#[test]
fn a_broken_record_neither_ends_a_run_nor_hides_it_for_long() {
    let (server, at) = redis();
    let check = |slot: usize, break_it: &dyn Fn(Value) -> String| {
        let mut runs = ["a", "b"].map(|who| Client::new(&at, who));
        for run in &mut runs {
            run.claim.slots = 2;
            run.acquire();
        }
        let field = slot.to_string();
        let broken = break_it(read(&server, &field));
        write(&server, &field, &broken);
        let mut late = Client::new(&at, "c");
        late.claim.slots = 2;
        late.expect_skipped();
        late.status();
        let kept = runs[slot].refresh();
        assert!(
            matches!(kept, Refresh::Held | Refresh::Retaken),
            "{slot} {broken}: {kept:?}"
        );
        let status = late.status();
        let held = status.slot_of(&runs[slot].claim.token).unwrap();
        assert!(runs[slot].holds(held), "{slot} {broken}");
        runs.iter_mut().for_each(|run| run.finish(SUCCEEDED));
        assert!(
            late.history().iter().all(|run| !run.holder.who.is_empty()),
            "{slot} {broken}"
        );
    };
    for slot in [0, 1] {
        for text in ["", "x", "null", "[]", "7", "{}"] {
            check(slot, &|_| text.to_owned());
        }
        check(slot, &|whole| whole.to_string()[..200].to_owned());
        for field in [
            "token",
            "fence",
            "ends",
            "since",
            "ttl",
            "closed_until",
            "skips",
            "holder",
            "stop",
        ] {
            for value in strange_values() {
                // These are valid: another holder, and a request to stop.
                if value.is_string() && ["token", "stop"].contains(&field) {
                    continue;
                }
                check(slot, &|mut whole| {
                    whole[field] = value.clone();
                    whole.to_string()
                });
            }
        }
    }
}

#[test]
fn a_record_in_another_character_set_is_shown() {
    let (server, at) = redis();
    let mut run = Client::new(&at, "a");
    run.acquire();
    let script = "local text = redis.call('HGET', KEYS[1], ARGV[1]):gsub('job.sh', '\\255')
        redis.call('HSET', KEYS[1], ARGV[1], text)";
    server.command(&["EVAL", script, "1", STATE, "0"]);
    assert_eq!(
        Client::new(&at, "b").expect_skipped().holder.command,
        "./\u{fffd}"
    );
    run.finish(FAILED);
    server.command(&["EVAL", script, "1", STATE, "run:1"]);
    assert_eq!(run.history().len(), 1);
    tasklock(&server.url(), "list")
        .expect_code(0)
        .expect_silent();
}

#[test]
fn a_long_text_from_elsewhere_is_cut() {
    let (server, at) = redis();
    let mut run = Client::new(&at, "a");
    run.claim.holder.reason = Some("x".repeat(3_000_000));
    run.acquire();
    let broken = format!("-ERR {}\r\n", "x".repeat(1_000_000));
    let broken = fake_server(move |stream| reply_and_close(stream, broken.as_bytes()));
    for (url, words) in [
        (server.url(), "--name job true"),
        (server.url(), "status job"),
        (broken, "--name job --store-timeout 2s true"),
    ] {
        let run = tasklock(&url, words);
        let text = run.stdout + &run.stderr;
        assert!(
            text.contains("xxx…") && text.len() < 10_000,
            "{words}: {} bytes",
            text.len()
        );
    }
}

#[test]
fn a_record_with_far_too_many_fields_hides_no_lock() {
    let (server, _) = redis();
    let url = server.url();
    tasklock(&url, "--name job true").expect_code(0);
    tasklock(&url, "--name other true").expect_code(0);
    let script = "for i = 1, 10000 do redis.call('HSET', KEYS[1], 'participant:' .. i, 'x') end";
    server.command(&["EVAL", script, "1", STATE]);
    for words in ["list", "history"] {
        let run = tasklock(&url, words);
        run.expect_code(0).expect_silent();
        assert!(
            run.stdout.contains("job") && run.stdout.contains("other"),
            "{run}"
        );
    }
    write(&server, "participants", "200");
    tasklock(&url, "--name job true")
        .expect_code(0)
        .expect_silent();
}

#[test]
fn one_broken_record_hides_only_itself() {
    let (server, at) = redis();
    for _ in 0..3 {
        let mut run = Client::new(&at, "a");
        run.acquire();
        run.finish(FAILED);
    }
    let url = server.url();
    tasklock(&url, "--name other true").expect_code(0);
    let whole = read(&server, "run:3");
    let mut unknown = whole.clone();
    unknown["outcome"] = json!({"paused": 3});
    for (record, outcome) in [
        ("x".to_owned(), Some("ran")),
        ("{}".to_owned(), Some("ran")),
        (unknown.to_string(), None),
    ] {
        write(&server, "run:3", &record);
        let list = tasklock(&url, "list --json");
        list.expect_code(0).expect_silent();
        assert_eq!(list.stdout.lines().count(), 2, "{list}");
        let status = tasklock(&url, "status --json job");
        let status: Value = serde_json::from_str(&status.stdout).unwrap();
        assert_eq!(status["last_run"]["outcome"].as_str(), outcome, "{record}");
        let runs = if outcome.is_none() { 3 } else { 2 };
        assert_eq!(Client::new(&at, "a").history().len(), runs, "{record}");
        tasklock(&url, "list --format prometheus")
            .expect_code(0)
            .expect_silent();
        tasklock(&url, "unlock job").expect_code(0);
    }
    for field in ["runs", "skips", "limit", "success", "once"] {
        for text in [
            "x",
            "-1",
            "{\"attempts\":null,\"first\":[],\"key\":7}",
            "99999999999999999999",
        ] {
            write(&server, field, text);
            tasklock(&url, "--name job --once-per 1d --once-key k false").expect_code(1);
            tasklock(&url, "list").expect_code(0);
            server.command(&["HDEL", STATE, "once"]);
        }
    }
}

#[test]
fn fields_of_later_versions_survive() {
    let later = json!({"text": "[]", "flag": true, "nested": {"time": 1_797_738_150_507_u64}});
    let add = |record: &mut Value| record["later"] = later.clone();

    let (server, at) = redis();
    let mut run = Client::new(&at, "a");
    run.claim.once_per = Some(TTL);
    run.acquire();
    for field in ["0", "once"] {
        let mut record = read(&server, field);
        add(&mut record);
        if field == "0" {
            add(&mut record["holder"]);
        }
        write(&server, field, &record.to_string());
    }
    run.request_stop();
    assert!(matches!(run.refresh(), Refresh::StopRequested(_)));
    assert_eq!(read(&server, "0")["holder"]["later"], later);
    run.finish(SUCCEEDED);
    assert_eq!(
        (
            &read(&server, "0")["later"],
            &read(&server, "once")["later"]
        ),
        (&later, &later)
    );

    let (locks, at) = local();
    let mut run = Client::new(&at, "a");
    run.acquire();
    let mut record: Value = serde_json::from_str(&locks.read("job.tasklock")).unwrap();
    add(&mut record);
    add(&mut record["slots"]["0"]);
    add(&mut record["once"]);
    locks.write("job.tasklock", format!("{record}\n"));
    run.finish(SUCCEEDED);
    let state = locks.read("job.tasklock");
    let mut state: Value = serde_json::from_str(state.lines().last().unwrap()).unwrap();
    for record in ["", "/slots/0", "/once"] {
        assert_eq!(
            state.pointer_mut(record).unwrap()["later"],
            later,
            "{record}"
        );
    }
}

#[test]
fn records_that_need_a_later_version_stop_only_new_runs_of_their_lock() {
    let (server, redis) = redis();
    let (locks, local) = local();
    let local_url = format!("local:{}", locks.path().display());
    for (at, url) in [(redis, server.url()), (local, local_url)] {
        let mut run = Client::new(&at, "a");
        run.acquire();
        if url.starts_with("redis") {
            write(&server, "minimum_reader", "2");
        } else {
            let mut state: Value = serde_json::from_str(&locks.read("job.tasklock")).unwrap();
            state["minimum_reader"] = 2.into();
            locks.write("job.tasklock", format!("{state}\n"));
        }
        let reason = "\"job\" are from a later version of tasklock";
        for words in [
            "--name job -- echo ran",
            "status job",
            "history job",
            "unlock --force -y job",
        ] {
            let refused = tasklock(&url, words);
            refused
                .expect_code(78)
                .expect_exact_stdout("")
                .expect_in_stderr(reason);
            assert_eq!(refused.stderr.lines().count(), 1, "{refused}");
        }
        tasklock(&url, "--name other true").expect_code(0);
        tasklock(&url, "list job")
            .expect_code(0)
            .expect_in_stderr(reason);
        let list = tasklock(&url, "list");
        list.expect_code(0).expect_in_stderr(reason);
        assert!(
            list.stdout.contains("other") && !list.stdout.contains("job"),
            "{list}"
        );
        run.renew();
        let _ = run.store.release(&run.claim, &FAILED, TTL);
    }
    assert_eq!(server.text(&["GET", "task_lock:job"]), None);
    File::open(locks.file("job.lock"))
        .unwrap()
        .try_lock()
        .unwrap();
}

#[test]
fn a_state_file_of_a_later_version_stops_no_run() {
    let (locks, at) = local();
    let url = format!("local:{}", locks.path().display());
    tasklock(&url, "--name job --once-key k true").expect_code(0);
    let whole: Value =
        serde_json::from_str(locks.read("job.tasklock").lines().last().unwrap()).unwrap();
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
        locks.write("job.tasklock", &file);
        let mut run = Client::new(&at, "a");
        run.claim.once_key = Some("k".to_owned());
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

#[test]
fn a_record_that_is_too_large_affects_no_other_lock() {
    let (server, at) = redis();
    let mut run = Client::new(&at, "a");
    run.acquire();
    let fill = "redis.call('HSET', KEYS[1], ARGV[1], string.rep('x', 5000000))";
    for field in ["0", "once", "run:0", "later"] {
        server.command(&["EVAL", fill, "1", STATE, field]);
    }
    assert_eq!(run.refresh(), Refresh::Retaken);
    run.finish(FAILED);
    tasklock(&server.url(), "--name job true")
        .expect_code(0)
        .expect_silent();
    tasklock(&server.url(), "list")
        .expect_code(0)
        .expect_silent();

    let (locks, _) = local();
    let url = format!("local:{}", locks.path().display());
    let large = format!(
        "{{\"name\":\"job\",\"later\":\"{}\"}}\n",
        "x".repeat(100_000_000)
    );
    locks.write("job.tasklock", &large);
    tasklock(&url, "--name job true")
        .expect_code(78)
        .expect_in_stderr("job.tasklock is corrupt");
    tasklock(&url, "--name other true").expect_code(0);
    tasklock(&url, "list")
        .expect_code(0)
        .expect_in_stderr("job.tasklock is corrupt");
    locks.write("job.tasklock", large + "{\"name\":\"job\"}\n");
    tasklock(&url, "--name job true")
        .expect_code(0)
        .expect_silent();
}
