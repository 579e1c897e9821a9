//! Connections: how they break, and who logs in.

use std::io::Write;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use tasklock::config::url::{self, PasswordFile, TlsFiles};
use tasklock::model::StoreErrorKind::{Denied, NoPermission};

use crate::store::{LOCK_KEY, SHORT_TIMEOUT, acquire_error};
use crate::support::Host;
use crate::support::listener::Listener;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::store::{FAILED, PREFIX, TRY, reply_and_close};
use crate::support::tls::Certificates;

#[test]
fn a_connection_that_was_closed_while_idle_is_replaced() {
    let server = Server::start();
    let host = Host::with_url(&server.unix_url());
    let mut run = host.client("run");
    run.acquire();

    let close = ["CLIENT", "KILL", "USER", "default"];
    assert!(server.number(&close) > 0);
    run.renew();
    assert!(server.number(&close) > 0);
    run.finish(FAILED);
}

/// After `proxy.forget()`, the open connections pass no data but aren't closed either. Each later
/// step panics unless its client notices that and reconnects.
#[test]
#[ignore = "slow"]
fn connections_that_a_firewall_has_dropped_are_replaced() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let host = Host::with_url(&proxy.url());
    let [mut holder, mut waiter] = ["holder", "waiter"].map(|who| host.client(who));
    holder.acquire();
    waiter.queue();

    proxy.forget();

    holder.renew();
    holder.finish(FAILED);
    waiter.wait_for_grant();
}

/// After a timeout, the client has to open a second connection, because the late reply may still
/// arrive on the first.
#[test]
#[ignore = "slow"]
fn a_late_reply_is_not_taken_for_the_next_one() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let mut run = Host::with_url(&proxy.url()).client("run");

    // The proxy delays the first request until the client has given up on it.
    proxy.hold_request("eval");
    let error = run
        .store
        .acquire(&run.claim, TRY, SHORT_TIMEOUT)
        .unwrap_err();
    assert!(error.message.ends_with("no reply in time"), "{error}");

    proxy.let_go();
    run.acquire();
    run.renew();
    assert_eq!(proxy.connections(), 2);
}

#[test]
fn a_url_selects_the_user_and_the_database() {
    let rights = "resetchannels +@all -@dangerous ~task_lock:* ~{task_lock:* &task_lock:*";
    let server = Server::with()
        .password("secret")
        .user(&format!("job on >p@ss {rights}"))
        .user(&format!("open on nopass {rights}"))
        .start();
    let url_with_login = |login: &str| server.url().replace("//", &format!("//{login}@")) + "/3";
    let socket = server.unix_url() + "?db=3&user=job&pass=p%40ss";

    for url in [
        url_with_login("job:p%40ss"),
        url_with_login("open"),
        url_with_login(":secret"),
        socket,
    ] {
        let mut run = Host::with_url(&url).client("run");
        run.acquire();
        let keys = server.info("keyspace");
        assert!(
            keys.contains_key("db3") && !keys.contains_key("db0"),
            "{url}: {keys:?}"
        );
        assert_eq!(server.number(&["EXISTS", LOCK_KEY]), 0);
        run.finish(FAILED);
    }
}

#[test]
#[ignore = "slow"]
fn a_misplaced_needless_or_echoed_password_is_never_shown() {
    let server = Server::with().password("hunter2").start();
    let error = acquire_error(&server.url().replace("//", "//hunter2@"));
    assert!(error.message.contains(":password@"), "{error}");

    let open = Server::start();
    let needless = acquire_error(&open.url().replace("//", "//:hunter2@"));
    assert_eq!((error.kind, needless.kind), (Denied, Denied));

    let other = Listener::start(|stream| {
        let reply = "-ERR unknown command 'AUTH', with args beginning with: 'hunter2'\r\n";
        reply_and_close(stream, reply.as_bytes());
    });
    let repeated = acquire_error(&other.url().replace("//", "//:hunter2@"));

    for error in [error, needless, repeated] {
        assert!(!error.message.contains("hunter2"), "{error}");
    }
}

#[test]
#[ignore = "slow"]
fn a_reply_that_trickles_in_does_not_extend_the_timeout() {
    let server = Listener::start(|mut stream| {
        while stream.write_all(b"+").is_ok() {
            thread::sleep(Duration::from_millis(50));
        }
    });

    let error = acquire_error(&server.url());
    assert!(error.message.ends_with("no reply in time"), "{error}");
}

/// An outage is retried, but this refusal lasts until somebody configures the server, so it counts
/// as denied access.
#[test]
#[ignore = "slow"]
fn a_server_in_protected_mode_is_no_outage() {
    let server = Listener::start(|stream| {
        let reply = "-DENIED Redis is running in protected mode because protected mode is enabled";
        reply_and_close(stream, format!("{reply}\r\n").as_bytes());
    });

    let error = acquire_error(&server.url());
    assert!(
        error.kind == Denied && error.message.contains("set a password"),
        "{error}"
    );
}

#[test]
#[ignore = "slow"]
fn a_missing_permission_is_shown_without_the_digest_of_the_script() {
    let reply = "ACL failure in script: User job has no permissions to run the 'hset' command";

    // Valkey 8 includes the digest, and Valkey 9.1 doesn't.
    for digest in [format!("{}, ", "0".repeat(40)), String::new()] {
        let server = Listener::start(move |stream| {
            let place = format!("script: {digest}on @user_script:98.");
            reply_and_close(stream, format!("-NOPERM {reply} {place}\r\n").as_bytes());
        });

        let error = acquire_error(&server.url());
        assert_eq!(error.kind, NoPermission, "{error}");
        let rest = error.message.split(reply).nth(1);
        assert_eq!(
            rest,
            Some(" (tasklock doctor shows what is needed)"),
            "{error}"
        );
    }
}

#[test]
fn a_tls_file_that_cannot_be_used_is_named() {
    let certificates = Certificates::new();
    let own = certificates.client();
    let cert = Some(own.cert.clone());
    let key = Some(own.key.clone());
    let files = TlsFiles {
        cert: cert.clone(),
        key: key.clone(),
        ..TlsFiles::default()
    };

    for (files, setting, text) in [
        (
            TlsFiles {
                ca: Some(PathBuf::from("/dev/null")),
                ..files.clone()
            },
            "tls-ca",
            "/dev/null",
        ),
        (
            TlsFiles {
                cert: key,
                key: cert,
                ..TlsFiles::default()
            },
            "tls-cert",
            "no certificate",
        ),
        (TlsFiles { key: None, ..files }, "url", "--tls-key"),
    ] {
        let error = url::parse("rediss://host", &files, &PasswordFile::None, PREFIX).unwrap_err();
        assert!(
            error.option.key == setting && error.message.contains(text),
            "{error}"
        );
    }
}
