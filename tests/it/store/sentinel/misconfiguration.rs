//! Setups that cannot work: one line says why, and nothing is run.

use tasklock::config::url::TlsFiles;

use super::sentinel_monitoring;
use crate::store::{acquire_error, acquire_error_with_tls};
use crate::support::port::free_port;
use crate::support::redis::Server;
use crate::support::sentinel::{MASTER, url_of};
use crate::support::store::{Client, FAILED, PREFIX, location};
use crate::support::tls::Certificates;
use crate::support::{Host, wait_for_some, wait_until};

#[track_caller]
fn expect_run_refused(url: &str, code: i32, fragments: &[&str]) {
    // On a busy machine, the last attempt may end without a reply.
    let finished = wait_for_some!({
        let host = Host::with_url(url);
        let run = host.tasklock("--name job --store-timeout 1s");
        Some(run.sh("echo ran").run()).filter(|run| !run.stderr.contains("no reply in time"))
    });
    finished.expect_code(code).expect_exact_stdout("");
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    assert!(!finished.stderr.contains("hunter2"), "{finished}");
    for fragment in fragments {
        finished.expect_in_stderr(fragment);
    }
}

#[test]
#[ignore = "slow"]
fn a_wrong_master_name_password_scheme_or_address_is_explained() {
    let server = Server::with().password("right").start();
    let sentinel = sentinel_monitoring(server.address()).start();
    let sentinel_url = url_of(&[sentinel.address()]);
    let master_address = server.address().to_string();

    let url = sentinel_url
        .replace(MASTER, "another")
        .replace("//", "//:right@");
    expect_run_refused(&url, 78, &["has no master named \"another\""]);

    let url = sentinel_url.replace("//", "//:hunter2@");
    expect_run_refused(
        &url,
        77,
        &[
            &master_address,
            "rejected the credentials: WRONGPASS",
            "(named by ",
        ],
    );

    let plain_server = Server::start();
    let url = url_of(&[plain_server.address()]);
    expect_run_refused(
        &url,
        78,
        &[&format!("is not a Sentinel: use {}", plain_server.url())],
    );

    let url = format!("redis://{}", sentinel.address());
    expect_run_refused(&url, 78, &[&format!("is a Sentinel: use {sentinel_url}")]);

    server.kill();
    let url = sentinel_url.replace("//", "//:right@");
    expect_run_refused(
        &url,
        69,
        &[&master_address, "connection refused (named by "],
    );

    let unused_address = ([127, 0, 0, 1], free_port()).into();
    expect_run_refused(
        &url_of(&[unused_address]),
        69,
        &["name the same master", "connection refused"],
    );
}

#[test]
#[ignore = "slow"]
fn tls_works_if_url_sentinel_and_master_all_use_it_and_each_mismatch_is_explained() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "no").start();
    let sentinel = sentinel_monitoring(server.tls_address())
        .tls(&certificates, "no")
        .config("tls-replication", "yes")
        .start();
    let files = TlsFiles {
        ca: Some(certificates.ca()),
        ..TlsFiles::default()
    };

    let url = format!("rediss+sentinel://{}/{MASTER}", sentinel.tls_address());
    let mut run = Client::new(&location(&url, &files, PREFIX), "a");
    run.acquire();
    run.finish(FAILED);

    // Only the master uses TLS. On a very busy machine, an attempt may time out instead.
    let mixed = sentinel_monitoring(server.tls_address()).start();
    let hint = "use rediss+sentinel:// in the URL; the Sentinels must use TLS too";
    wait_until!({
        acquire_error(&url_of(&[mixed.address()]))
            .message
            .contains(hint)
    });

    // Only the Sentinel lacks TLS.
    let tls = url_of(&[mixed.address()]).replace("redis", "rediss");
    let hint = "with TLS, the Sentinels need a tls-port, too)";
    let error = acquire_error_with_tls(&tls, &files);
    assert!(error.message.ends_with(hint), "{error}");

    // Only the URL lacks TLS.
    let plain = url.replace("rediss", "redis");
    wait_until!({
        acquire_error(&plain)
            .message
            .contains("use rediss+sentinel:// in the URL")
    });
}
