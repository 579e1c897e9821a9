//! What every request has to get right besides its reply: the expiry of the keys, and working on a server
//! that is out of memory.

use super::{STATE, start};
use crate::support::Cmd;
use crate::support::redis::Server;

const DAY: i64 = 86_400;
const TOKEN: &str = "--token 12345678";

/// Every kind of request, and whether it only reads, deletes or shrinks records.
const COMMANDS: [(&str, bool); 18] = [
    ("status job", true),
    ("list", true),
    ("history job", true),
    ("stats", true),
    ("check job --token 12345678", true),
    ("refresh job --token 12345678", false),
    ("refresh job --token 87654321", false),
    ("release job --token 12345678", true),
    ("release job --step-of p", true),
    ("stop job", true),
    ("stop --force job", true),
    ("pause job 1h", false),
    ("resume job", true),
    ("forget job", true),
    ("forget job --host me@web1", true),
    ("--name job -- true", false),
    ("--name job --wait 10ms -- true", false),
    ("acquire job --ttl 1h --token 87654321", false),
];

#[derive(Clone, Copy, Debug)]
enum Situation {
    Held,
    /// The holder never released the lock, and its lease has expired.
    Abandoned,
    Reserved,
    Paused,
}

fn tasklock(server: &Server, words: &str) -> Cmd {
    let run = Cmd::tasklock().args(words.split(' '));
    run.env("TASKLOCK_URL", server.url())
}

fn prepare(server: &Server, situation: Situation) {
    server.command(&["FLUSHALL"]);
    let run = |words: &str| {
        tasklock(server, words).run().expect_code(0);
    };

    match situation {
        Situation::Reserved => run("--name job --holder me@web1 --step-of p -- true"),
        Situation::Paused => run("pause job 1h"),
        Situation::Held => run(&format!("acquire job --holder me@web1 --ttl 1h {TOKEN}")),
        Situation::Abandoned => {
            prepare(server, Situation::Held);
            let text = server.text(&["HGET", STATE, "0"]).unwrap();
            let mut slot: serde_json::Value = serde_json::from_str(&text).unwrap();
            slot["ends"] = slot["since"].clone();
            server.command(&["HSET", STATE, "0", &slot.to_string()]);
            server.command(&["DEL", super::KEY]);
        }
    }
}

/// Checks the expiry of every key against `docs/formats.md`.
fn check_expiries(server: &Server, context: &str) {
    let keys: Vec<String> = redis::from_redis_value(server.command(&["KEYS", "*"])).unwrap();
    let seconds = keys.iter().map(|key| (key, server.number(&["TTL", key])));
    let seconds: Vec<(&String, i64)> = seconds.collect();

    let holder = server.text(&["GET", super::KEY]);
    let is_held = holder.is_some_and(|token| token != "tasklock:paused");
    for (key, seconds) in seconds {
        let expected = match key.as_str() {
            STATE if is_held => -1..=-1,
            STATE if context.contains("forget job in") => 1..=100 * DAY,
            STATE => 99 * DAY..=100 * DAY,
            _ => 1..=3600,
        };
        assert!(
            expected.contains(&seconds),
            "{context}: {key} has {seconds}"
        );
    }
}

/// Returns the exit code, or `None` if `stop` has made its request and waits for a holder that never reacts.
fn run_command(server: &Server, words: &str, situation: Situation) -> Option<i32> {
    let command = tasklock(server, words);
    if words == "stop job" && matches!(situation, Situation::Held) {
        command.start().wait_for_stderr("waiting until");
        return None;
    }
    command.run().code
}

fn check_all_commands(situation: Situation) {
    let (server, _) = start();
    for (words, needs_no_memory) in COMMANDS {
        let context = format!("{words} in {situation:?}");
        prepare(&server, situation);
        let code = run_command(&server, words, situation);
        check_expiries(&server, &context);
        if !needs_no_memory {
            continue;
        }

        prepare(&server, situation);
        server.command(&["CONFIG", "SET", "maxmemory", "1"]);
        let code_without_memory = run_command(&server, words, situation);
        server.command(&["CONFIG", "SET", "maxmemory", "0"]);

        assert_eq!(code_without_memory, code, "{context}");
        check_expiries(&server, &context);
    }
}

#[test]
fn every_request_for_a_held_lock_leaves_the_right_expiries() {
    check_all_commands(Situation::Held);
}

#[test]
fn every_request_for_an_abandoned_lock_leaves_the_right_expiries() {
    check_all_commands(Situation::Abandoned);
}

#[test]
fn every_request_for_a_reserved_or_paused_lock_leaves_the_right_expiries() {
    check_all_commands(Situation::Reserved);
    check_all_commands(Situation::Paused);
}

#[test]
fn a_user_that_may_only_read_gets_the_status_of_an_abandoned_lock() {
    let reader = "reader on nopass ~* +@read +@connection +eval +evalsha +time";
    let server = Server::with().user(reader).start();
    prepare(&server, Situation::Abandoned);

    let url = server.url().replace("//", "//reader@");
    let status = tasklock(&server, "status job").env("TASKLOCK_URL", url);

    status.run().expect_code(0);
}
