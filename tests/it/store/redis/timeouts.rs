//! Requests that run out of time: when they end, what the message says, and what they leave behind.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::host_names::swallow_connections;
use crate::support::Host;
use crate::support::listener::Listener;
use crate::support::port::free_port;
use crate::support::store::{TRY, reply_and_close};

/// A server that answers its first connection with `first_reply` and closes it, if there is such a
/// reply. It keeps all other connections open and never answers on them.
fn stalling_server(first_reply: Option<&'static [u8]>) -> Listener {
    let first_reply = Mutex::new(first_reply);
    let connections = Mutex::new(Vec::new());
    Listener::start(move |stream| match first_reply.lock().unwrap().take() {
        Some(reply) => reply_and_close(stream, reply),
        None => connections.lock().unwrap().push(stream),
    })
}

#[test]
#[ignore = "slow"]
fn a_timeout_names_its_stage() {
    let unreachable = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let _listener = swallow_connections(unreachable);
    let silent_server = stalling_server(None);
    let silent = silent_server.url();

    for (url, reason) in [
        (format!("redis://{unreachable}"), "connection timed out"),
        (format!("rediss://{unreachable}"), "connection timed out"),
        (
            silent.replace("redis:", "rediss:"),
            "TLS handshake timed out",
        ),
        (silent, "no reply in time"),
    ] {
        let host = Host::with_url(&url);
        let run = host.tasklock("--name job --store-timeout 1s true");
        let message = format!("tasklock: cannot reach {url}: {reason} (nothing was run)");
        run.run().expect_code(69).expect_in_stderr(&message);
    }
}

#[test]
#[ignore = "slow"]
fn looking_for_the_cause_of_a_failure_does_not_extend_the_timeout() {
    const TIMEOUT: Duration = Duration::from_millis(200);
    const LATE: Duration = Duration::from_millis(900);

    // Each of these failures makes the client probe the server for a better message, and the probe stalls.
    for (scheme, first_reply) in [
        ("rediss:", None),
        ("redis:", Some(&b""[..])),
        ("redis:", Some(&b"-ERR unknown command\r\n"[..])),
    ] {
        // On a busy machine, any single attempt can be late.
        let ends_in_time = (0..5).any(|_| {
            let server = stalling_server(first_reply);
            let url = server.url().replace("redis:", scheme);
            let mut run = Host::with_url(&url).client("run");
            let started_at = Instant::now();
            run.store.acquire(&run.claim, TRY, TIMEOUT).unwrap_err();
            started_at.elapsed() < LATE
        });
        assert!(ends_in_time, "{scheme} {first_reply:?}");
    }
}
