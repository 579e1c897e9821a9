//! How many requests and connections a run costs the server.

use std::io::Read;
use std::net::TcpListener;
use std::time::Duration;

use rstest::rstest;

use super::expect_not_run;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Finished, Host, Job, Redis, wait_for_some, wait_until};

/// Runs `command` through a proxy to `server`, and returns the names of the Redis commands that it sent.
fn record_requests(server: &Server, login: &str, command: Cmd) -> (Finished, Vec<String>) {
    let proxy = Proxy::start(server.address());
    let url = format!("redis://{login}{}", proxy.address());
    let finished = command.env("TASKLOCK_URL", url).run();
    assert!(proxy.connections() > 0);

    let names = proxy
        .requests()
        .iter()
        .map(|args| args[0].clone())
        .collect();
    (finished, names)
}

/// One Lua script tries to acquire the lock, and the other releases it.
#[rstest]
fn a_run_sends_two_scripts_and_a_skipped_run_sends_one(
    #[values("", "--schedule @daily --notify true --notify-interval 12h")] options: &str,
) {
    let server = Server::with().password("s3cret").start();
    let host = Host::with_url(&format!("redis://:s3cret@{}", server.address()));
    let args = format!("--name job {options} echo ran");
    let run = || record_requests(&server, ":s3cret@", host.tasklock(&args));

    // A busy machine can cause extra requests, so repeat each run until the count is right.
    wait_until!({
        let (finished, requests) = run();
        finished.expect_code(0).expect_silent();
        requests == ["AUTH", "EVALSHA", "EVALSHA"]
    });

    let holder = Job::start(host.tasklock("--name job"));
    wait_until!({
        let (finished, requests) = run();
        finished.expect_code(75).expect_exact_stdout("");
        requests == ["AUTH", "EVALSHA"]
    });
    holder.succeed();
}

/// The round trips are the TCP handshake, AUTH together with SELECT, acquiring and releasing. TLS
/// adds its own handshake.
#[test]
#[ignore = "slow"]
fn a_run_takes_one_connection_and_four_round_trips_or_five_with_tls() {
    let certificates = Certificates::new();
    let host = Host::with_server(
        Server::with()
            .password("s3cret")
            .tls(&certificates, "no")
            .start(),
    );

    for (scheme, address, round_trips) in [
        ("redis", host.redis().address(), 4),
        ("rediss", host.redis().tls_address(), 5),
    ] {
        let measure = || {
            // The delay lets the proxy tell which requests were sent without waiting for a reply.
            let proxy = Proxy::start(address);
            proxy.set(Mode::Delay(Duration::from_millis(100)));
            let url = format!("{scheme}://:s3cret@{}/3", proxy.address());
            let mut run = host.tasklock("--name job").url(&url);
            if scheme == "rediss" {
                run = run.arg("--tls-ca").arg(certificates.ca());
            }
            run.arg("true").run().expect_code(0).expect_silent();
            (proxy.connections(), proxy.round_trips())
        };

        // The first run has to load the scripts, and a run that takes over a second renews its lease.
        let fewest = (0..4).map(|_| measure()).min();
        assert_eq!(fewest, Some((1, round_trips)), "{scheme}");
    }
}

/// The client's first message has a key for only one key exchange algorithm. A server that insists on
/// another algorithm asks for a new key, which takes a round trip. OpenSSL 3.5 does that for P-384.
#[test]
fn the_tls_handshake_starts_with_an_x25519_key() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("rediss://{}", listener.local_addr().unwrap());
    let _run = Cmd::lock("job", &url)
        .args(["--wait", "1h", "true"])
        .start();

    let (mut client, _) = wait_for_some!(listener.accept().ok());
    client.set_nonblocking(false).unwrap();
    let mut client_hello = [0; 4096];
    let length = client.read(&mut client_hello).unwrap();

    // The extension key_share (51), its length, the length of its list, and the group X25519 (29).
    let x25519_key_share = [0, 51, 0, 38, 0, 36, 0, 29];
    let mut windows = client_hello[..length].windows(x25519_key_share.len());
    assert!(windows.any(|bytes| bytes == x25519_key_share));
}

#[rstest]
#[case::login("nobody:wrong@", 3, 77, "rejected the credentials")]
#[case::select("", 99, 78, "DB index")]
fn no_script_is_sent_after_a_failed_login_or_select(
    #[case] login: &str,
    #[case] database: u8,
    #[case] code: i32,
    #[case] message: &str,
) {
    // This server needs no password, so it would run a script that followed the failed command.
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let url = format!("redis://{login}{}/{database}", proxy.address());

    expect_not_run(host.tasklock("--name job").url(&url), code, message);

    for request in proxy.requests() {
        assert!(["AUTH", "SELECT"].contains(&&*request[0]), "{request:?}");
    }
    assert!(host.redis().info("keyspace").is_empty());
}

/// `acquire --token` takes a lock without running a command, and `refresh` renews its lease.
#[test]
fn refresh_with_a_token_sends_one_request() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 1h --token 12345678")
        .run()
        .expect_code(0);

    // A busy machine can cause extra requests, so repeat until the count is right.
    wait_until!({
        let refresh = host.tasklock("refresh job --token 12345678");
        let (finished, requests) = record_requests(host.redis(), "", refresh);
        finished.expect_code(0);
        requests == ["EVALSHA"]
    });
}

#[test]
fn a_server_that_has_forgotten_the_scripts_gets_their_text_once() {
    let host = Host::new(Redis);
    let next_run_sends_script_text = || {
        let run = host
            .tasklock("--name job --ttl 10m --store-timeout 30s")
            .arg("true");
        let (finished, requests) = record_requests(host.redis(), "", run);
        finished.expect_code(0).expect_silent();
        requests.contains(&"EVAL".to_owned())
    };

    host.redis().command(&["SCRIPT", "FLUSH"]);

    assert!(next_run_sends_script_text());
    // A run that has to reconnect on a busy machine also sends the text, so allow several runs.
    wait_until!(!next_run_sends_script_text());
}

#[test]
#[ignore = "slow"]
fn renewals_reuse_the_first_connection() {
    let host = Host::new(Redis);

    // A busy machine can cause a reconnection, so repeat until a run has needed none.
    wait_until!({
        let proxy = Proxy::start(host.redis().address());
        let job = Job::start(host.tasklock("--name job --ttl 12s").url(&proxy.url()));
        host.redis().wait_for_renewal();
        job.exit_with(7).expect_code(7).expect_silent();
        proxy.connections() == 1
    });
}

#[test]
fn a_database_that_upstash_refuses_is_no_outage() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    proxy.answer(
        "SELECT",
        "-ERR Only 0th database is supported! Selected DB: 5",
    );
    let url = format!("redis://{}/5", proxy.address());

    let run = host.tasklock("--name job --on-unavailable run").url(&url);

    expect_not_run(run, 78, "Only 0th database");
}
