//! Nothing is run: the server cannot be reached, or rejects what it is asked.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use super::{
    DONE, Job, KEY, NAME, expect_done, expect_refused, expect_skipped, secret, tasklock,
    wait_for_error,
};
use crate::support::port::free_port;
use crate::support::proxy::{Loss, Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::script::ACQUIRE;
use crate::support::store::{fake_server, reply_and_close};
use crate::support::{Cmd, some_within, wait_for_some, wait_until};

/// A run that soon gives up.
fn hasty(url: &str) -> Cmd {
    Cmd::lock(NAME, url).args(["--ttl", "60s", "--store-timeout", "1s"])
}

/// Where no server listens.
fn nowhere() -> String {
    format!("redis://127.0.0.1:{}", free_port())
}

#[test]
fn a_server_that_cannot_be_reached_is_named_with_the_reason() {
    let url = nowhere();
    let finished = expect_refused(hasty(&url).arg("-q"), 69, "");
    let line = format!("tasklock: cannot reach {url}: connection refused (nothing was run)\n");
    assert_eq!(finished.stderr, line);

    let server = Server::start();
    let black_hole = Proxy::start(server.address());
    black_hole.set(Mode::BlackHole);
    let no_socket = format!("{}-not", server.unix_url());
    for url in [&black_hole.url(), &no_socket] {
        let finished = expect_refused(hasty(url), 69, &format!("cannot reach {url}"));
        assert!(finished.elapsed < Duration::from_secs(10), "{finished}");
    }
    server.command(&["REPLICAOF", "127.0.0.1", "1"]);
    expect_refused(hasty(&server.url()), 69, "READONLY");
    assert_eq!(server.number(&["DBSIZE"]), 0);
}

#[test]
fn rejected_credentials_and_permissions_are_reported_without_the_password() {
    let password = secret();
    let worker = |rules: &str| format!("worker on >{password} {rules}");
    let all_keys = "~task_lock:* ~{task_lock:* &task_lock:*";
    let server = Server::with()
        .password(&password)
        .user(&worker(&format!("resetchannels {all_keys} +@all")))
        .start();
    let url = |login: &str| format!("redis://{login}{}", server.address());
    let right = tasklock(&url(&format!("worker:{password}@")))
        .sh("echo ran")
        .run();
    right
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();

    let wrong = format!(":{password}-wrong@");
    for (login, words) in [
        ("", "NOAUTH"),
        (&wrong, "WRONGPASS"),
        ("nobody:x@", "WRONGPASS"),
    ] {
        let waiter = tasklock(&url(login)).args(["--wait", "1h"]);
        for run in [tasklock(&url(login)), waiter] {
            let finished = expect_refused(run, 77, words);
            assert!(!finished.stderr.contains(&password), "{finished}");
        }
    }
    for rules in [
        "~task_lock:* ~{task_lock:* +@all -eval",
        "~task_lock:* ~{task_lock:* +@all -evalsha",
        "~other:* +@all",
        "~task_lock:* +@all",
        "~task_lock:* ~{task_lock:* +@all -set",
        "~task_lock:* ~{task_lock:* +@all -hset",
    ] {
        let server = Server::with().user(&worker(rules)).start();
        server.command(&["SCRIPT", "FLUSH"]);
        let url = format!("redis://worker:{password}@{}", server.address());
        let finished = expect_refused(tasklock(&url), 77, "denied permission");
        assert!(!finished.stderr.contains(&password), "{finished}");
        assert_eq!(server.number(&["EXISTS", KEY]), 0);
    }
}

#[test]
fn what_cannot_hold_a_lock_is_a_wrong_configuration() {
    let server = Server::start();
    server.command(&["RPUSH", KEY, "a", "b"]);
    expect_refused(tasklock(&server.url()), 78, "WRONGTYPE");
    assert_eq!(server.number(&["LLEN", KEY]), 2);
    for database in ["99", "2147483648"] {
        expect_refused(
            tasklock(&format!("{}/{database}", server.url())),
            78,
            "out of range",
        );
    }
    let long = "x".repeat(300);
    expect_refused(
        tasklock(&format!("unix:///tmp/{long}")),
        78,
        "has at most 107 bytes",
    );
    expect_refused(
        tasklock(&format!("local:/tmp/{long}")),
        78,
        "file name too long",
    );
    let script = "-ERR user_script:244: too many results to unpack\r\n";
    let broken = fake_server(|stream| reply_and_close(stream, script.as_bytes()));
    expect_refused(tasklock(&broken), 70, "a script failed on ");
    for reply in ["HTTP/1.1 400 Bad Request\r\n\r\n", "+OK\r\n", ":5\r\n"] {
        let other = fake_server(|stream| reply_and_close(stream, reply.as_bytes()));
        let reason = format!("{other} does not answer like Redis or Valkey");
        expect_refused(tasklock(&other), 78, &reason);
    }
    // Valkey 9.1 without its module.
    let no_lua = fake_server(|stream| {
        reply_and_close(stream, b"-ERR Could not find scripting engine 'lua'\r\n")
    });
    expect_refused(
        tasklock(&no_lua).args(["--wait", "forever"]),
        78,
        "install its Lua module",
    );
}

#[test]
fn a_reply_without_an_end_does_not_fill_the_memory() {
    needs!(LinuxHost);
    let text = "x".repeat(1000);
    let value = format!("$1000\r\n{text}\r\n");
    for (start, part) in [("$900000000\r\n", text), ("*900000000\r\n", value)] {
        let url = fake_server(move |mut stream| {
            let _ = stream.write_all(start.as_bytes());
            while stream.write_all(part.as_bytes()).is_ok() {}
        });
        let limited = ["sh", "-c", "ulimit -v 1000000; exec \"$@\"", "sh"];
        let run = tasklock(&url)
            .args(["--ttl", "10m", "--store-timeout", "30s"])
            .under(limited);
        let reason = format!("cannot use {url}: its reply is larger than 16 MiB");
        expect_refused(run, 78, &reason);
    }
}

#[test]
fn a_proxy_that_closes_the_connection_on_scripts_is_not_taken_for_a_tls_server() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    proxy.set(Mode::NoScripts);
    let run = tasklock(&proxy.url()).args(["--store-timeout", "2s"]);
    expect_refused(
        run,
        69,
        "closes the connection when it gets a script: it may be a proxy",
    );
}

#[test]
fn a_url_file_keeps_the_password_out_of_argument_lists_and_messages() {
    needs!(LinuxHost);
    let password = secret();
    let server = Server::with().password(&password).start();
    let scratch = crate::support::Scratch::new();
    let file = scratch.write("url", format!("redis://:{password}@{}\n", server.address()));
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
    let run = || {
        Cmd::tasklock()
            .args(["--name", NAME, "-vv", "--url-file"])
            .arg(&file)
    };
    let job = Job::start(run());
    for process in job.running.processes() {
        for file in ["cmdline", "environ"] {
            let text = std::fs::read(format!("/proc/{process}/{file}")).unwrap_or_default();
            assert!(
                !String::from_utf8_lossy(&text).contains(&password),
                "{file}"
            );
        }
    }
    let skipped = expect_skipped(run());
    let finished = job.finish();
    finished.expect_code(DONE);
    assert!(!(skipped.stderr + &finished.stderr).contains(&password));
}

/// A fake server answers the first request with `reply`. Then the real one starts on its port.
#[track_caller]
fn starts_after(reply: &str) {
    let server = Server::start();
    server.stop();
    let listener = wait_for_some!(TcpListener::bind(server.address()).ok());
    let patient = ["--ttl", "10m", "--store-timeout", "30s"];
    let run = Cmd::lock(NAME, &server.url())
        .args(patient)
        .sh("echo ran")
        .start();
    let (mut client, _) = listener.accept().unwrap();
    if !reply.is_empty() {
        assert!(client.read(&mut [0; 64]).unwrap() > 0);
        client.write_all(reply.as_bytes()).unwrap();
        // A close with unread data would be a reset, which can overtake the reply.
        let _ = client.shutdown(std::net::Shutdown::Write); // the run may have left
        let _ = client.read_to_end(&mut Vec::new());
    }
    drop((client, listener));
    server.restart();
    run.wait()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
}

#[test]
fn a_server_that_can_serve_within_the_timeout_is_waited_for() {
    starts_after("");
    for code in [
        "LOADING",
        "MASTERDOWN",
        "OOM",
        "BUSY",
        "MISCONF",
        "NOREPLICAS",
        "TRYAGAIN",
    ] {
        starts_after(&format!("-{code} not just now\r\n"));
    }
    let server = Server::start();
    server.command(&["REPLICAOF", "127.0.0.1", "1"]);
    let patient = ["--ttl", "10m", "--store-timeout", "30s"];
    let run = Cmd::lock(NAME, &server.url())
        .args(patient)
        .sh("exit 0")
        .start();
    wait_for_error(&server, "READONLY");
    server.command(&["REPLICAOF", "NO", "ONE"]);
    run.wait().expect_code(0).expect_silent();
}

#[test]
fn a_request_without_a_reply_is_repeated_and_leaves_no_holder_behind() {
    let server = Server::start();
    // The first request on a connection gets the whole timeout, so silence only leads to a retry
    // after that. With the scripts flushed, the request that takes the lock is the second one, EVAL.
    for (request, how) in [("\r\neval\r\n", Loss::Silent), (&*ACQUIRE, Loss::Cut)] {
        if how == Loss::Silent {
            server.command(&["SCRIPT", "FLUSH"]);
        }
        let proxy = Proxy::start(server.address());
        proxy.lose_reply_to(request, how);
        let patient = ["--ttl", "10m", "--store-timeout", "30s"];
        let finished = Job::start(tasklock(&proxy.url()).args(patient)).finish();
        expect_done(&finished);
        finished.expect_silent();
    }
    let proxy = Proxy::start(server.address());
    proxy.set(Mode::SwallowReplies);
    // On a very busy machine, a request to take back the lock may not be sent in time.
    let is_taken_back = |_| {
        expect_refused(hasty(&proxy.url()), 69, "no reply in time");
        let is_free = || server.text(&["GET", KEY]).is_none().then_some(());
        let is_taken_back = some_within(Duration::from_secs(2), is_free).is_some();
        server.command(&["FLUSHALL"]);
        is_taken_back
    };
    assert!((0..5).any(is_taken_back));
}

#[test]
fn a_server_that_does_not_answer_delays_no_run_for_longer_than_its_wait() {
    let server = Server::start();
    server.freeze();
    let run = tasklock(&server.url()).args(["--wait", "1s", "--store-timeout", "1m"]);
    let refused = expect_refused(run.args(["--ttl", "1h"]), 69, "no reply in time");
    assert!(refused.elapsed < Duration::from_secs(30), "{refused}");
}

#[test]
fn on_unavailable_run_runs_without_the_lock() {
    let url = nowhere();
    let run = |url: &str| hasty(url).args(["--on-unavailable", "run"]);
    let inherited = ["FENCE", "TOKEN", "SLOT", "NAME"];
    let inherited = inherited.iter().fold(run(&url), |run, name| {
        run.env(&format!("TASKLOCK_{name}"), "5")
    });
    let finished = inherited.sh("env | grep ^TASKLOCK_ | sort; exit 9").run();
    let expected = format!(
        "TASKLOCK_HELD=0\nTASKLOCK_NAME=job\nTASKLOCK_STORE_TIMEOUT=1s\nTASKLOCK_URL={url}\n"
    );
    finished.expect_code(9).expect_exact_stdout(&expected);
    finished.expect_in_stderr("connection refused; running without the lock");
    // The wait ends when the command starts.
    let options = ["--log-format", "json", "--report", "/dev/stdout"];
    let finished = run(&url).args(options).sh("sleep 1.5").run();
    let report: serde_json::Value = serde_json::from_str(&finished.stdout).unwrap();
    assert!(report["waited_ms"].as_u64() <= Some(finished.elapsed.as_millis() as u64 - 1500));

    // The request may succeed later. It is taken back, and the run releases nothing.
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    proxy.set(Mode::SwallowReplies);
    let unlocked = Job::start(run(&proxy.url()));
    assert_eq!(unlocked.fence, 0);
    wait_until!(server.text(&["GET", KEY]).is_none());
    let job = Job::start(tasklock(&server.url()));
    unlocked.finish().expect_code(DONE);
    job.finish().expect_code(DONE).expect_silent();
}

#[test]
fn on_unavailable_skip_ends_like_a_skipped_run() {
    let skip = hasty(&nowhere()).args(["--on-unavailable", "skip"]);
    let finished = expect_skipped(skip.clone());
    finished.expect_in_stderr("tasklock: skipped: cannot reach ");
    skip.args(["-E", "9"])
        .sh("echo ran")
        .run()
        .expect_code(9)
        .expect_exact_stdout("");
    // The option applies only to outages.
    let server = Server::with().password(&secret()).start();
    expect_refused(
        hasty(&server.url()).args(["--on-unavailable", "skip"]),
        77,
        "NOAUTH",
    );
}
