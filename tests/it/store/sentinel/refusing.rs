//! Setups that cannot work: one line says why, and nothing is run.

use tasklock::config::url::TlsFiles;

use crate::store::redis::{at, failure};
use crate::support::port::free_port;
use crate::support::redis::{Builder, Server};
use crate::support::sentinel::{MASTER, url_of};
use crate::support::store::{Client, FAILED, PREFIX, location};
use crate::support::tls::Certificates;
use crate::support::{Cmd, wait_for_some, wait_until};

/// A Sentinel that watches `server`.
fn watching(server: &Server, more: impl Fn(Builder) -> Builder) -> Server {
    let watch = format!("monitor {MASTER} 127.0.0.1 {} 1", server.address().port());
    more(Server::with().sentinel().config("sentinel", &watch)).start()
}

#[track_caller]
fn refused(url: &str, code: i32, words: &[&str]) {
    // On a busy machine, the last attempt may end without a reply.
    let finished = wait_for_some!({
        let run = Cmd::lock("job", url).args(["--store-timeout", "1s"]);
        Some(run.sh("echo ran").run()).filter(|it| !it.stderr.contains("no reply in time"))
    });
    finished.expect_code(code).expect_exact_stdout("");
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    assert!(!finished.stderr.contains("hunter2"), "{finished}");
    for word in words {
        finished.expect_in_stderr(word);
    }
}

#[test]
fn each_mistake_is_named() {
    let server = Server::with().password("right").start();
    let sentinel = watching(&server, |it| it);
    let sentinel_url = url_of(&[sentinel.address()]);
    let place = server.address().to_string();

    let url = sentinel_url
        .replace(MASTER, "another")
        .replace("//", "//:right@");
    refused(&url, 78, &["has no master named \"another\""]);
    let url = sentinel_url.replace("//", "//:hunter2@");
    refused(
        &url,
        77,
        &[&place, "rejected the credentials: WRONGPASS", "(named by "],
    );

    let open = Server::start();
    let url = url_of(&[open.address()]);
    refused(
        &url,
        78,
        &[&format!("is not a Sentinel: use {}", open.url())],
    );
    let url = format!("redis://{}", sentinel.address());
    refused(&url, 78, &[&format!("is a Sentinel: use {sentinel_url}")]);

    server.kill();
    let url = sentinel_url.replace("//", "//:right@");
    refused(&url, 69, &[&place, "connection refused (named by "]);
    let nobody = ([127, 0, 0, 1], free_port()).into();
    refused(
        &url_of(&[nobody]),
        69,
        &["name the same master", "connection refused"],
    );
}

#[test]
fn sentinel_and_master_are_reached_through_tls() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "no").start();
    let watch = format!(
        "monitor {MASTER} 127.0.0.1 {} 1",
        server.tls_address().port()
    );
    let sentinel = Server::with()
        .tls(&certificates, "no")
        .config("tls-replication", "yes");
    let sentinel = sentinel.sentinel().config("sentinel", &watch).start();
    let files = TlsFiles {
        ca: Some(certificates.ca()),
        ..TlsFiles::default()
    };
    let url = format!("rediss+sentinel://{}/{MASTER}", sentinel.tls_address());
    let mut run = Client::new(&location(&url, &files, PREFIX), "a");
    run.acquire();
    run.finish(FAILED);
    // Sentinels without TLS name a master with it.
    let mixed = watching(&server, |sentinel| sentinel);
    mixed.command(&["SENTINEL", "REMOVE", MASTER]);
    let port = server.tls_address().port().to_string();
    mixed.command(&["SENTINEL", "MONITOR", MASTER, "127.0.0.1", &port, "1"]);
    let hint = "use rediss+sentinel:// in the URL; the Sentinels must use TLS too";
    wait_until!({
        failure(&at(&url_of(&[mixed.address()])))
            .message
            .contains(hint)
    });
    let tls = url_of(&[mixed.address()]).replace("redis", "rediss");
    let hint = "with TLS, the Sentinels need a tls-port, too)";
    assert!(
        failure(&location(&tls, &files, PREFIX))
            .message
            .ends_with(hint)
    );
    // Without TLS, neither can be reached.
    let plain = url.replace("rediss", "redis");
    // On a very busy machine, there may be no reply in time.
    wait_until!({
        failure(&at(&plain))
            .message
            .contains("use rediss+sentinel:// in the URL")
    });
}
