//! What it costs to look at many locks: as much for each as with few.

use std::io::{Read, Write};

use crate::support::Cmd;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::store::fake_server;

/// Creates copies of a lock with this many runs.
fn fill(server: &Server, locks: u32, runs: u32) {
    for _ in 0..runs {
        Cmd::lock("job", &server.url())
            .arg("true")
            .run()
            .expect_code(0);
    }
    for number in 1..locks {
        let copy = format!("{{task_lock:job-{number}}}:state");
        server.command(&["COPY", "{task_lock:job}:state", &copy]);
    }
}

/// How many commands a subcommand sends.
fn commands(server: &Server, words: &str) -> usize {
    let monitor = server.monitor();
    let run = Cmd::tasklock()
        .args(words.split(' '))
        .url(&server.url())
        .run();
    assert!(run.code.is_some_and(|code| code < 2), "{run}");
    monitor.names().len()
}

#[test]
fn many_locks_are_read_together() {
    let cost = |locks| {
        let server = Server::start();
        fill(&server, locks, 1);
        // The server learns the scripts.
        commands(&server, "status job");
        ["list --json", "list", "history"].map(|words| commands(&server, words))
    };
    let (few, many) = (cost(100), cost(400));
    let more = [0, 1, 2].map(|index| many[index] - few[index]);
    // A script reads a hundred locks, or the hosts or the history of ten.
    assert_eq!(more, [3, 30, 30], "{few:?} {many:?}");
}

#[test]
fn all_unknown_names_share_one_search_for_similar_names() {
    let server = Server::start();
    fill(&server, 10, 1);

    for args in [
        "status jbo-1 jbo-2 jbo-3",
        "status --max-age 1h jbo-1 jbo-2 jbo-3",
        "forget jbo-1 jbo-2 jbo-3",
        "resume jbo-1 jbo-2 jbo-3",
    ] {
        let monitor = server.monitor();
        let run = Cmd::tasklock()
            .args(args.split(' '))
            .url(&server.url())
            .run();

        for meant in ["job-1?", "job-2?", "job-3?"] {
            run.expect_in_stdout(meant);
        }
        let scans = monitor.names().into_iter().filter(|name| name == "SCAN");
        assert_eq!(scans.count(), 1, "{args}");
    }
}

#[test]
fn the_history_of_many_locks_takes_little_memory() {
    needs!(LinuxHost);
    let server = Server::start();
    fill(&server, 10, 100);
    let history = |format: &str| {
        let limited = ["sh", "-c", "ulimit -d 14000; exec \"$@\"", "sh"];
        let history = Cmd::tasklock()
            .args(["history", "--format", format])
            .url(&server.url());
        let history = history.under(limited).run();
        history.expect_code(0);
        history.stdout.lines().count()
    };
    assert_eq!(history("json"), 10);
    fill(&server, 400, 0);
    assert_eq!(history("json"), 400);
    assert!(history("chart") > 400);
}

#[test]
fn a_scan_continues_at_the_largest_cursor() {
    let server = fake_server(|mut stream| {
        let mut request = [0; 1000];
        let length = stream.read(&mut request).unwrap();
        let last = u64::MAX.to_string();
        let reply = match str::from_utf8(&request[..length]).unwrap() {
            request if !request.contains("SCAN") => "-ERR cluster support disabled\r\n".to_owned(),
            request if request.contains(&last) => "*2\r\n$1\r\n0\r\n*0\r\n".to_owned(),
            _ => format!("*2\r\n${}\r\n{last}\r\n*0\r\n", last.len()),
        };
        stream.write_all(reply.as_bytes()).unwrap();
    });
    Cmd::tasklock()
        .arg("list")
        .url(&server)
        .run()
        .expect_code(0)
        .expect_silent();
}
