//! Requests that run out of time: when they end, what the message says, and what they leave behind.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tasklock::model::{Acquire, Skip};

use super::names::swallow_connections;
use super::{KEY, at};
use crate::support::port::free_port;
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, TRY, fake_server, reply_and_close};
use crate::support::{Cmd, wait_until};

/// A server that answers its first connection with `first_reply` and closes it, if there is such a
/// reply. It keeps all other connections open and never answers on them.
fn stalling_server(first_reply: Option<&'static [u8]>) -> String {
    let first_reply = Mutex::new(first_reply);
    let connections = Mutex::new(Vec::new());
    fake_server(move |stream| match first_reply.lock().unwrap().take() {
        Some(reply) => reply_and_close(stream, reply),
        None => connections.lock().unwrap().push(stream),
    })
}

#[test]
fn a_timeout_names_its_stage() {
    let unreachable = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let _listener = swallow_connections(unreachable);
    let silent = stalling_server(None);

    for (url, reason) in [
        (format!("redis://{unreachable}"), "connection timed out"),
        (format!("rediss://{unreachable}"), "connection timed out"),
        (
            silent.replace("redis:", "rediss:"),
            "TLS handshake timed out",
        ),
        (silent, "no reply in time"),
    ] {
        let run = Cmd::lock("job", &url).args(["--store-timeout", "1s", "true"]);
        let message = format!("tasklock: cannot reach {url}: {reason} (nothing was run)");
        run.run().expect_code(69).expect_in_stderr(&message);
    }
}

#[test]
fn looking_for_the_cause_of_a_failure_does_not_extend_the_timeout() {
    const TIMEOUT: Duration = Duration::from_millis(200);
    const LATE: Duration = Duration::from_millis(900);

    for (scheme, first_reply) in [
        ("rediss:", None),
        ("redis:", Some(&b""[..])),
        ("redis:", Some(&b"-ERR unknown command\r\n"[..])),
    ] {
        // On a busy machine, any single attempt can be late.
        let ends_in_time = (0..5).any(|_| {
            let url = stalling_server(first_reply).replace("redis:", scheme);
            let mut run = Client::new(&at(&url), "a");
            let started_at = Instant::now();
            run.store.acquire(&run.claim, TRY, TIMEOUT).unwrap_err();
            started_at.elapsed() < LATE
        });
        assert!(ends_in_time, "{scheme} {first_reply:?}");
    }
}

/// The reply was lost at the start of an outage, or the run discarded it because the name had moved.
#[test]
fn a_grant_that_expires_while_its_run_keeps_trying_counts_for_nothing() {
    let server = Server::start();
    let at = at(&server.url());
    let [mut crashing, mut run, mut late] = ["crashing", "run", "late"].map(|who| {
        let mut run = Client::new(&at, who);
        run.claim.once_per = Some(Duration::from_hours(1));
        run.claim.once_attempts = 2;
        run
    });
    let wait_for_expiry = || wait_until!(server.number(&["EXISTS", KEY]) == 0);
    crashing.acquire();
    Client::new(&at, "skipped").expect_skipped();
    crashing.claim.ttl = Some(Duration::from_millis(40));
    crashing.acquire();
    run.claim.min_hold = Duration::from_hours(1);

    for ttl in [40, 40, 60_000] {
        wait_for_expiry();
        run.claim.ttl = Some(Duration::from_millis(ttl));
        assert_eq!(run.acquire().after_crash.unwrap().holder.who, "crashing");
    }

    assert_eq!(late.status().slots[0].skips, 1);

    run.finish(FAILED);
    assert_eq!(late.status().failures_in_a_row, 2);
    assert_eq!(late.request(TRY), Acquire::Skipped(Skip::FailedInPeriod(2)));
}
