//! How many requests a run costs the server. On a busy machine a request may have to be repeated:
//! so each test tries again until the numbers are right.

use std::time::Duration;

use super::{DONE, Job, NAME, expect_refused, expect_skipped, secret, tasklock, wait_for_refresh};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::tls::Certificates;
use crate::support::{Cmd, wait_until};

/// The commands of a run that uses this server.
fn commands(server: &Server, login: &str, run: impl Fn(&str)) -> Vec<String> {
    let proxy = Proxy::start(server.address());
    run(&format!("redis://{login}{}", proxy.address()));
    assert!(proxy.connections() > 0);
    proxy
        .requests()
        .into_iter()
        .map(|mut words| words.remove(0))
        .collect()
}

#[test]
fn a_run_is_one_request_to_acquire_and_one_to_release() {
    let password = secret();
    let server = Server::with().password(&password).start();
    let commands = |run: fn(&str)| commands(&server, &format!(":{password}@"), run);
    let run = |url: &str| {
        tasklock(url)
            .sh("exit 0")
            .run()
            .expect_code(0)
            .expect_silent();
    };
    wait_until!(commands(run) == ["AUTH", "EVALSHA", "EVALSHA"]);
    let job = Job::start(tasklock(&format!(
        "redis://:{password}@{}",
        server.address()
    )));
    let skipped = |url: &str| drop(expect_skipped(tasklock(url)));
    wait_until!(commands(skipped) == ["AUTH", "EVALSHA"]);
    job.finish().expect_code(DONE);
}

#[test]
fn a_run_on_a_distant_server_takes_one_connection_and_four_round_trips() {
    let password = secret();
    let certificates = Certificates::new();
    let server = Server::with()
        .password(&password)
        .tls(&certificates, "no")
        .start();

    for (scheme, address, round_trips) in [
        ("redis", server.address(), 4),
        ("rediss", server.tls_address(), 5),
    ] {
        let measure = || {
            let proxy = Proxy::start(address);
            proxy.set(Mode::Delay(Duration::from_millis(100)));
            let url = format!("{scheme}://:{password}@{}/3", proxy.address());
            let mut run = Cmd::lock(NAME, &url);
            if scheme == "rediss" {
                run = run.arg("--tls-ca").arg(certificates.ca());
            }
            run.arg("true").run().expect_code(0).expect_silent();
            (proxy.connections(), proxy.round_trips())
        };

        // The first run has to load the scripts, and a run that takes over a second refreshes.
        let fewest = (0..4).map(|_| measure()).min();
        assert_eq!(fewest, Some((1, round_trips)), "{scheme}");
    }
}

#[test]
fn no_script_is_sent_after_a_failed_login_or_select() {
    // This server needs no password, so it would run a script that followed the failed command.
    let server = Server::start();

    for (login, database, code, message) in [
        ("nobody:wrong@", 3, 77, "rejected the credentials"),
        ("", 99, 78, "DB index"),
    ] {
        let proxy = Proxy::start(server.address());
        let url = format!("redis://{login}{}/{database}", proxy.address());
        expect_refused(tasklock(&url), code, message);

        for request in proxy.requests() {
            assert!(["AUTH", "SELECT"].contains(&&*request[0]), "{request:?}");
        }
        assert!(server.info("keyspace").is_empty());
    }
}

#[test]
fn a_refresh_by_token_is_one_request() {
    let server = Server::start();
    let ask = |words: &str, url: &str| {
        let run = Cmd::tasklock()
            .args(words.split(' '))
            .args(["--token", "12345678"])
            .url(url);
        run.run().expect_code(0);
    };
    ask("acquire job --ttl 1h", &server.url());
    let refresh = |url: &str| ask("refresh job", url);
    wait_until!(commands(&server, "", refresh) == ["EVALSHA"]);
}

#[test]
fn a_server_that_does_not_know_the_scripts_gets_them_once() {
    let server = Server::start();
    let sends_scripts = || {
        let run = |url: &str| {
            let patient = ["--ttl", "10m", "--store-timeout", "30s"];
            let run = Cmd::lock(NAME, url).args(patient).sh("exit 0").run();
            run.expect_code(0).expect_silent();
        };
        commands(&server, "", run).contains(&"EVAL".to_owned())
    };
    server.command(&["SCRIPT", "FLUSH"]);
    assert!(sends_scripts());
    // If its connection is closed on a busy machine, a run sends the script of its last request.
    wait_until!(!sends_scripts());
}

#[test]
fn refreshes_use_the_connection_of_the_first_request() {
    let server = Server::start();
    wait_until!({
        let proxy = Proxy::start(server.address());
        let job = Job::start(tasklock(&proxy.url()));
        wait_for_refresh(&server);
        job.finish().expect_code(DONE).expect_silent();
        proxy.connections() == 1
    });
}
