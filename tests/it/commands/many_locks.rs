//! How many requests and how much memory the subcommands need if there are many locks.

use std::io::{Read, Write};
use std::time::Duration;

use rstest::rstest;

use super::run_job_exiting_with;
use crate::support::listener::Listener;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, Redis};

/// Copies the lock `job` to `job-1`, `job-2` and so on, until there are `total` locks.
fn add_numbered_copies_of_job(host: &Host, total: usize) {
    for number in 1..total {
        let copy = format!("{{task_lock:job-{number}}}:state");
        host.redis()
            .command(&["COPY", "{task_lock:job}:state", &copy]);
    }
}

/// Each batch takes one Redis request. Batches are smaller if each lock's hosts or runs are needed
/// too. Comparing two totals cancels out the requests that don't depend on the number of locks.
#[rstest]
#[case::summaries("list --json", 100)]
#[case::with_hosts("list", 10)]
#[case::with_runs("history", 10)]
#[ignore = "slow"]
fn locks_are_read_in_batches(#[case] args: &str, #[case] batch_size: usize) {
    let host = Host::new(Redis);
    run_job_exiting_with(&host, "job", 0);
    // The first use of a script takes an extra request, which loads it.
    host.tasklock("status job").run().expect_code(0);
    let requests_for = |lock_count| {
        add_numbered_copies_of_job(&host, lock_count);
        let count_requests = |_| {
            let monitor = host.redis().monitor();
            host.tasklock(args).run().expect_code(0);
            monitor.names().len()
        };
        // A request is sent again if its reply is late, so take the lowest of several counts.
        (0..3).map(count_requests).min().unwrap()
    };

    let for_100_locks = requests_for(100);
    let for_400_locks = requests_for(400);

    assert_eq!(for_400_locks - for_100_locks, 300 / batch_size);
}

#[test]
fn all_unknown_names_share_one_search_for_similar_names() {
    let host = Host::new(Redis);
    run_job_exiting_with(&host, "job", 0);
    add_numbered_copies_of_job(&host, 10);

    for subcommand in ["status", "status --max-age 1h", "forget", "resume"] {
        let monitor = host.redis().monitor();
        let run = host
            .tasklock(&format!("{subcommand} jbo-1 jbo-2 jbo-3"))
            .run();

        for suggestion in ["job-1?", "job-2?", "job-3?"] {
            run.expect_in_stdout(suggestion);
        }
        let scans = monitor.names().into_iter().filter(|name| name == "SCAN");
        assert_eq!(scans.count(), 1, "{subcommand}");
    }
}

/// A full history has 100 runs. `ulimit -d` makes tasklock fail if it loads all 40,000 at once.
/// Both formats print a line for each lock, and the chart adds an axis.
#[test]
#[ignore = "slow"]
fn the_full_history_of_400_locks_is_shown_with_14_mb_of_memory() {
    needs!(LinuxHost);
    let host = Host::new(Redis);
    for _ in 0..100 {
        host.tasklock("--name job true").run().expect_code(0);
    }
    let lines_of_history = |format: &str| {
        let script = format!("ulimit -d 14000; exec tasklock history --format {format}");
        host.shell(&script)
            .run()
            .expect_code(0)
            .stdout
            .lines()
            .count()
    };

    add_numbered_copies_of_job(&host, 10);
    assert_eq!(lines_of_history("json"), 10);

    add_numbered_copies_of_job(&host, 400);
    assert_eq!(lines_of_history("json"), 400);
    assert!(lines_of_history("chart") > 400);
}

/// A SCAN cursor is an unsigned 64-bit number, which `list` has to send back unchanged.
#[test]
fn a_scan_continues_at_the_largest_cursor() {
    // Both pages of this server's SCAN are empty. The first returns the cursor u64::MAX, and only
    // a request with that cursor gets the final cursor, 0.
    let server = Listener::start(|mut stream| {
        let mut request = [0; 1000];
        while let Ok(length @ 1..) = stream.read(&mut request) {
            let cursor = u64::MAX.to_string();
            let reply = match str::from_utf8(&request[..length]).unwrap() {
                request if !request.contains("SCAN") => {
                    return stream
                        .write_all(b"-ERR cluster support disabled\r\n")
                        .unwrap();
                }
                request if request.contains(&cursor) => "*2\r\n$1\r\n0\r\n*0\r\n".to_owned(),
                _ => format!("*2\r\n${}\r\n{cursor}\r\n*0\r\n", cursor.len()),
            };
            stream.write_all(reply.as_bytes()).unwrap();
        }
    });

    Cmd::tasklock()
        .arg("list")
        .url(&server.url())
        .run()
        .expect_code(0)
        .expect_silent();
}

/// A whole scan of 150,000 keys takes 150 requests. The proxy delays each by 20 ms, as a distant server does.
#[test]
#[ignore = "slow"]
fn only_a_listing_scans_all_keys_of_a_crowded_database() {
    let server = Server::start();
    let fill = "for key = 1, 150000 do redis.call('SET', key, '') end";
    server.command(&["EVAL", fill, "0"]);
    let proxy = Proxy::start(server.address());
    proxy.set(Mode::Delay(Duration::from_millis(20)));
    let host = Host::with_url(&proxy.url());
    host.tasklock("--name job true").run().expect_code(0);
    let scans = || {
        let requests = proxy.requests();
        requests.iter().filter(|words| words[0] == "SCAN").count()
    };

    host.tasklock("status typo").run().expect_code(0);
    let doctor = host.tasklock("doctor").run();

    assert!(scans() < 60, "{}", scans());
    doctor
        .expect_in_stdout("the database has 1500")
        .expect_in_stdout("tasklock pause --wait");
    doctor.expect_in_stdout("no time to check");
    host.tasklock("list").run().expect_in_stdout("job");
}
