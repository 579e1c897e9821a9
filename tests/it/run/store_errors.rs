//! The store is unreachable, or rejects the request for the lock.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener};
use std::time::Duration;

use rstest::rstest;

use super::{LOCK_KEY, expect_not_run, make_read_only, wait_for_error_reply};
use crate::support::listener::Listener;
use crate::support::port::free_port;
use crate::support::proxy::{Loss, Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::{IS_LINUX, needs};
use crate::support::script::ACQUIRE;
use crate::support::store::reply_and_close;
use crate::support::{Host, Job, Redis, some_within, wait_for_some};

#[test]
#[ignore = "slow"]
fn a_refused_connection_is_reported_even_with_quiet() {
    let url = format!("redis://127.0.0.1:{}", free_port());
    let host = Host::with_url(&url);

    let run = host
        .tasklock("--name job --store-timeout 1s -q echo ran")
        .run();

    run.expect_error(
        69,
        &format!("tasklock: cannot reach {url}: connection refused (nothing was run)\n"),
    );
}

#[test]
#[ignore = "slow"]
fn a_silent_missing_or_read_only_server_is_unavailable() {
    let host = Host::new(Redis);
    let run = || host.tasklock("--name job --store-timeout 1s");
    let black_hole = Proxy::start(host.redis().address());
    black_hole.set(Mode::BlackHole);
    let missing_socket = format!("{}-not", host.redis().unix_url());

    for url in [black_hole.url(), missing_socket] {
        let finished = expect_not_run(run().url(&url), 69, &format!("cannot reach {url}"));
        assert!(finished.elapsed < Duration::from_secs(10), "{finished}");
    }

    make_read_only(host.redis());
    expect_not_run(run(), 69, "READONLY");
    assert_eq!(host.redis().number(&["DBSIZE"]), 0);
}

#[test]
fn rejected_credentials_are_reported_without_waiting_and_without_the_password() {
    let worker = "worker on >s3cret resetchannels ~task_lock:* ~{task_lock:* &task_lock:* +@all";
    let host = Host::with_server(Server::with().password("s3cret").user(worker).start());
    let url = |login| format!("redis://{login}{}", host.redis().address());

    let accepted = host.tasklock("--name job").url(&url("worker:s3cret@"));
    accepted
        .sh("echo ran")
        .run()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();

    for (login, error) in [
        ("", "NOAUTH"),
        (":s3cret-wrong@", "WRONGPASS"),
        ("nobody:x@", "WRONGPASS"),
    ] {
        for args in ["--name job", "--name job --wait 1h"] {
            let run = host.tasklock(args).url(&url(login));
            expect_not_run(run, 77, error).expect_not_printed("s3cret");
        }
    }
}

#[rstest]
#[case::eval("~task_lock:* ~{task_lock:* +@all -eval")]
#[case::evalsha("~task_lock:* ~{task_lock:* +@all -evalsha")]
#[case::set("~task_lock:* ~{task_lock:* +@all -set")]
#[case::hset("~task_lock:* ~{task_lock:* +@all -hset")]
#[case::all_keys("~other:* +@all")]
#[case::state_keys("~task_lock:* +@all")]
#[ignore = "slow"]
fn a_missing_acl_permission_is_reported_and_leaves_no_lock(#[case] rules: &str) {
    let server = Server::with()
        .user(&format!("worker on >s3cret {rules}"))
        .start();
    // Without cached scripts, a run needs both EVALSHA and EVAL.
    server.command(&["SCRIPT", "FLUSH"]);
    let host = Host::with_url(&format!("redis://worker:s3cret@{}", server.address()));

    let finished = expect_not_run(
        host.tasklock("--name job --ttl 12s"),
        77,
        "denied permission",
    );

    finished.expect_not_printed("s3cret");
    assert_eq!(server.number(&["EXISTS", LOCK_KEY]), 0);
}

#[test]
fn a_key_of_another_type_is_a_configuration_error_and_is_left_alone() {
    let host = Host::new(Redis);
    host.redis().command(&["RPUSH", LOCK_KEY, "a", "b"]);

    expect_not_run(host.tasklock("--name job"), 78, "WRONGTYPE");

    assert_eq!(host.redis().number(&["LLEN", LOCK_KEY]), 2);
}

#[test]
fn an_impossible_database_or_path_is_a_configuration_error() {
    let host = Host::new(Redis);
    let long_path = host.work.file(&"x".repeat(300));
    let socket_limit = if IS_LINUX {
        "has at most 107 bytes"
    } else {
        "has at most 103 bytes"
    };

    for (url, message) in [
        (format!("{}/99", host.url), "out of range"),
        (format!("{}/2147483648", host.url), "out of range"),
        (format!("unix://{}", long_path.display()), socket_limit),
        (
            format!("local:{}", long_path.display()),
            "file name too long",
        ),
    ] {
        expect_not_run(host.tasklock("--name job").url(&url), 78, message);
    }
}

#[test]
#[ignore = "slow"]
fn an_error_in_a_lua_script_is_an_internal_error() {
    let reply = b"-ERR user_script:244: too many results to unpack\r\n";
    let server = Listener::start(|stream| reply_and_close(stream, reply));
    let host = Host::with_url(&server.url());

    expect_not_run(
        host.tasklock("--name job --ttl 12s"),
        70,
        "a script failed on ",
    );
}

#[rstest]
#[case::http(b"HTTP/1.1 400 Bad Request\r\n\r\n")]
#[case::always_ok(b"+OK\r\n")]
#[case::number(b":5\r\n")]
#[ignore = "slow"]
fn a_server_that_is_not_redis_is_a_configuration_error(#[case] reply: &'static [u8]) {
    let server = Listener::start(|stream| reply_and_close(stream, reply));
    let host = Host::with_url(&server.url());

    let message = format!("{} does not answer like Redis or Valkey", host.url);
    expect_not_run(host.tasklock("--name job --ttl 12s"), 78, &message);
}

#[test]
fn a_server_without_lua_is_not_waited_for() {
    // This is the reply of Valkey 9.1 without its Lua module.
    let reply = b"-ERR Could not find scripting engine 'lua'\r\n";
    let server = Listener::start(|stream| reply_and_close(stream, reply));
    let host = Host::with_url(&server.url());

    expect_not_run(
        host.tasklock("--name job --wait forever"),
        78,
        "install its Lua module",
    );
}

#[rstest]
#[case::string("$900000000\r\n", "x".repeat(1000))]
#[case::array("*900000000\r\n", format!("$1000\r\n{}\r\n", "x".repeat(1000)))]
fn an_endless_reply_does_not_exhaust_the_memory(
    #[case] header: &'static str,
    #[case] chunk: String,
) {
    needs!(LinuxHost);
    let server = Listener::start(move |mut stream| {
        let _ = stream.write_all(header.as_bytes());
        while stream.write_all(chunk.as_bytes()).is_ok() {}
    });
    let url = server.url();
    let host = Host::with_url(&url);
    let memory_limit = ["sh", "-c", "ulimit -v 1000000; exec \"$@\"", "sh"];

    let run = host
        .tasklock("--name job --ttl 10m --store-timeout 30s")
        .under(memory_limit);

    expect_not_run(
        run,
        78,
        &format!("cannot use {url}: its reply is larger than 16 MiB"),
    );
}

/// A closed connection could also be mistaken for a server that expects TLS.
#[test]
#[ignore = "slow"]
fn a_proxy_that_closes_the_connection_on_scripts_is_recognized() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    proxy.set(Mode::NoScripts);

    let run = host
        .tasklock("--name job --ttl 12s --store-timeout 2s")
        .url(&proxy.url());

    expect_not_run(
        run,
        69,
        "closes the connection when it gets a script: it may be a proxy",
    );
}

#[rstest]
#[case::closed_connection(None)]
#[case::loading(Some("LOADING"))]
#[case::primary_down(Some("MASTERDOWN"))]
#[case::out_of_memory(Some("OOM"))]
#[case::busy(Some("BUSY"))]
#[case::cannot_save(Some("MISCONF"))]
#[case::no_replicas(Some("NOREPLICAS"))]
#[case::resharding(Some("TRYAGAIN"))]
fn a_transient_error_is_retried_silently(#[case] error: Option<&str>) {
    let host = Host::new(Redis);
    host.redis().stop();
    let stand_in = wait_for_some!(TcpListener::bind(host.redis().address()).ok());
    let run = host
        .tasklock("--name job --ttl 10m --store-timeout 30s")
        .sh("echo ran")
        .start();

    // The stand-in fails the first request, and then gives the port back to the real server.
    let (mut connection, _) = stand_in.accept().unwrap();
    if let Some(error) = error {
        assert!(connection.read(&mut [0; 64]).unwrap() > 0);
        connection
            .write_all(format!("-{error} not just now\r\n").as_bytes())
            .unwrap();
        // Closing with unread data would send a reset, which can overtake the reply.
        let _ = connection.shutdown(Shutdown::Write);
        let _ = connection.read_to_end(&mut Vec::new());
    }
    drop((connection, stand_in));
    host.redis().restart();

    run.wait()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
}

#[test]
fn a_run_succeeds_if_a_replica_is_promoted_within_the_store_timeout() {
    let host = Host::new(Redis);
    make_read_only(host.redis());
    let run = host
        .tasklock("--name job --ttl 10m --store-timeout 30s")
        .arg("true")
        .start();
    wait_for_error_reply(host.redis(), "READONLY");

    host.redis().command(&["REPLICAOF", "NO", "ONE"]);

    run.wait().expect_code(0).expect_silent();
}

#[rstest]
fn a_request_for_the_lock_is_retried_if_its_reply_is_lost(
    #[values(Loss::Silent, Loss::Cut)] loss: Loss,
) {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    if loss == Loss::Silent {
        // The first request on a connection gets the whole timeout, which leaves no time for a retry.
        // Without cached scripts, the lock is acquired by the second request, an EVAL.
        host.redis().command(&["SCRIPT", "FLUSH"]);
        proxy.lose_reply_to("\r\neval\r\n", loss);
    } else {
        proxy.lose_reply_to(&ACQUIRE, loss);
    }

    let job = Job::start(
        host.tasklock("--name job --ttl 10m --store-timeout 30s")
            .url(&proxy.url()),
    );

    proxy.wait_for_loss();
    job.exit_with(7).expect_code(7).expect_silent();
}

#[test]
#[ignore = "slow"]
fn a_run_that_never_gets_a_reply_releases_the_lock_that_it_may_have_acquired() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    proxy.set(Mode::SwallowReplies);
    let is_free = || host.redis().number(&["EXISTS", LOCK_KEY]) == 0;

    // On a very busy machine, the run may have no time left to send the release, so try a few times.
    for _ in 0..5 {
        // A new fencing token shows that Redis has granted the lock, which needs the scripts cached.
        host.tasklock("--name job true").run().expect_code(0);
        let earlier_fence = host.redis().first_slot().fence;

        let run = host
            .tasklock("--name job --ttl 60s --store-timeout 1s")
            .url(&proxy.url());
        expect_not_run(run, 69, "no reply in time");

        let is_released = || host.redis().first_slot().fence > earlier_fence && is_free();
        if some_within(Duration::from_secs(2), || is_released().then_some(())).is_some() {
            return;
        }
        host.redis().command(&["FLUSHALL"]);
    }
    panic!("every run left its lock behind");
}

#[test]
#[ignore = "slow"]
fn a_short_wait_limits_the_store_timeout() {
    let host = Host::new(Redis);
    host.redis().freeze();

    let run = host.tasklock("--name job --ttl 1h --wait 1s --store-timeout 1m");

    let finished = expect_not_run(run, 69, "no reply in time");
    assert!(finished.elapsed < Duration::from_secs(30), "{finished}");
}
