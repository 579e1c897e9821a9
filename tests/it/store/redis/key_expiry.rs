//! Every request sets the expiry of its keys, and many have to work on a server that is out of memory.

use rstest::rstest;
use tasklock::model::Refresh;

use crate::store::{LOCK_KEY, STATE_KEY, read_record, write_record};
use crate::support::redis::Server;
use crate::support::store::SUCCEEDED;
use crate::support::{Host, Redis, wait_until};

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

fn reset_lock_to(host: &Host, situation: Situation) {
    let server = host.redis();
    server.command(&["FLUSHALL"]);
    let run = |args: &str| {
        host.tasklock(args).run().expect_code(0);
    };

    match situation {
        Situation::Reserved => run("--name job --holder me@web1 --step-of p -- true"),
        Situation::Paused => run("pause job 1h"),
        Situation::Held => run(&format!("acquire job --holder me@web1 --ttl 1h {TOKEN}")),
        Situation::Abandoned => {
            reset_lock_to(host, Situation::Held);
            let mut slot = read_record(server, "0");
            slot["ends"] = slot["since"].clone();
            write_record(server, "0", &slot.to_string());
            server.command(&["DEL", LOCK_KEY]);
        }
    }
}

/// Checks the expiry of every key against `docs/formats.md`.
fn check_expiries(server: &Server, context: &str) {
    let keys: Vec<String> = redis::from_redis_value(server.command(&["KEYS", "*"])).unwrap();
    let seconds = keys.iter().map(|key| (key, server.number(&["TTL", key])));
    let seconds: Vec<(&String, i64)> = seconds.collect();

    let holder = server.text(&["GET", LOCK_KEY]);
    let is_held = holder.is_some_and(|token| token != "tasklock:paused");
    let is_paused = server.number(&["HEXISTS", STATE_KEY, "pause"]) == 1;
    for (key, seconds) in seconds {
        let expected = match key.as_str() {
            STATE_KEY if is_held || is_paused => -1..=-1,
            STATE_KEY if context.contains("forget job in") => 1..=100 * DAY,
            STATE_KEY => 99 * DAY..=100 * DAY,
            _ => 1..=3600,
        };
        assert!(
            expected.contains(&seconds),
            "{context}: {key} has {seconds}"
        );
    }
}

/// Returns the exit code, or `None` if `stop` has made its request and waits for a holder that never reacts.
fn run_command(host: &Host, args: &str, situation: Situation) -> Option<i32> {
    let command = host.tasklock(args);
    if args == "stop job" && matches!(situation, Situation::Held) {
        command.start().wait_for_stderr("waiting until");
        return None;
    }
    command.run().code
}

/// Runs each subcommand against a lock in this situation, and compares the TTL of every key with
/// `docs/formats.md`. A request that only reads, deletes or shrinks records must also give the same
/// exit code on a full server.
#[rstest]
#[ignore = "slow"]
fn every_request_leaves_the_documented_expiries_even_if_the_server_is_out_of_memory(
    #[values(
        Situation::Held,
        Situation::Abandoned,
        Situation::Reserved,
        Situation::Paused
    )]
    situation: Situation,
) {
    let host = Host::new(Redis);

    for (args, needs_no_memory) in COMMANDS {
        let context = format!("{args} in {situation:?}");
        reset_lock_to(&host, situation);
        let code = run_command(&host, args, situation);
        check_expiries(host.redis(), &context);
        if !needs_no_memory {
            continue;
        }

        reset_lock_to(&host, situation);
        host.redis().command(&["CONFIG", "SET", "maxmemory", "1"]);
        let code_without_memory = run_command(&host, args, situation);
        host.redis().command(&["CONFIG", "SET", "maxmemory", "0"]);

        assert_eq!(code_without_memory, code, "{context}");
        check_expiries(host.redis(), &context);
    }
}

/// A lock is abandoned if its lease expired without a release. `status` normally gives the records
/// of such a lock an expiry, and must not fail if it isn't allowed to write.
#[test]
fn a_user_that_may_only_read_gets_the_status_of_an_abandoned_lock() {
    let reader = "reader on nopass ~* +@read +@connection +eval +evalsha +time";
    let host = Host::with_server(Server::with().user(reader).start());
    reset_lock_to(&host, Situation::Abandoned);

    let url = host.url.replace("//", "//reader@");
    let status = host.tasklock("status job").url(&url);

    status.run().expect_code(0);
}

#[test]
fn evicting_every_key_with_an_expiry_ends_no_pause_and_hides_no_scheduled_job() {
    let server = Server::with().config("maxmemory-policy", "volatile-lru");
    let host = Host::with_server(server.start());
    for args in [
        "--name plain true",
        "--name nightly --schedule 1d true",
        "pause paused 1h",
        "pause forgotten 1h",
        "forget forgotten",
    ] {
        host.tasklock(args).run().expect_code(0);
    }
    let check = host.tasklock("status --late --alert");
    check
        .env("TASKLOCK_NOTIFY", host.own_hook("true"))
        .run()
        .expect_code(0);

    host.redis().command(&["CONFIG", "SET", "maxmemory", "1"]);
    wait_until!(host.redis().info("keyspace")["db0"].contains("expires=0"));
    host.redis().command(&["CONFIG", "SET", "maxmemory", "0"]);

    let exists = |lock| {
        host.redis()
            .number(&["EXISTS", &format!("{{task_lock:{lock}}}:state")])
    };
    assert_eq!(["plain", "nightly", "{alerts}"].map(exists), [0, 1, 1]);
    for lock in ["paused", "forgotten"] {
        let run = host.tasklock("--name").args([lock, "true"]).run();
        run.expect_code(75);
    }
}

#[test]
fn any_request_after_the_end_of_a_pause_lets_the_records_expire_again() {
    let host = Host::new(Redis);

    for args in ["list", "status job", "resume job", "--name job true"] {
        reset_lock_to(&host, Situation::Paused);
        let mut pause = read_record(host.redis(), "pause");
        pause["until"] = pause["since"].clone();
        write_record(host.redis(), "pause", &pause.to_string());
        assert_eq!(host.redis().number(&["TTL", STATE_KEY]), -1);

        host.tasklock(args).run().expect_code(0);

        assert!(
            host.redis().number(&["TTL", STATE_KEY]) > 99 * DAY,
            "{args}"
        );
    }
}

/// A shared holder starts a recovery pause.
#[rstest]
fn the_records_that_a_release_restores_after_a_data_loss_expire_again(#[values(1, 2)] slots: u32) {
    let host = Host::new(Redis);
    let mut holder = host.client("holder").slots(slots).holding();
    host.redis().command(&["FLUSHALL"]);

    holder.finish(SUCCEEDED);

    assert!(host.redis().number(&["TTL", STATE_KEY]) > 99 * DAY);
}

/// Slot 16 is the first that only the summary leads to.
#[rstest]
fn a_release_during_a_recovery_pause_sets_no_expiry_while_another_slot_is_held(
    #[values(1, 15, 16)] held: usize,
) {
    let host = Host::new(Redis);
    let hold = |number| host.client(&format!("holder{number}")).slots(20).holding();
    let mut holders = Vec::from_iter((0..=held).map(hold));
    host.redis().command(&["FLUSHALL"]);
    assert_eq!(holders[held].refresh(), Refresh::Retaken);

    holders[0].finish(SUCCEEDED);
    assert_eq!(host.redis().number(&["TTL", STATE_KEY]), -1);

    holders[held].finish(SUCCEEDED);
    assert!(host.redis().number(&["TTL", STATE_KEY]) > 99 * DAY);
}
