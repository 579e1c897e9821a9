//! What `doctor` says about a single Redis server.

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{doctor, expect_all_ok, finding, url_with_login};
use crate::support::clock::Clock;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::script::REFRESH;
use crate::support::{Cmd, Host, Redis, wait_until};

#[test]
fn a_healthy_server_has_no_warnings_and_is_left_as_it_was() {
    let server = Server::with().persistent().start();

    expect_all_ok(&doctor(&server.url(), ""));

    assert_eq!(server.number(&["DBSIZE"]), 0);
}

/// The test's server starts without persistence. `doctor` exits with 1 for a warning.
#[test]
fn a_server_that_saves_nothing_is_a_warning_but_snapshots_are_enough() {
    let host = Host::new(Redis);

    let report = host.tasklock("doctor").run();
    report.expect_code(1);
    assert!(
        report
            .stdout
            .starts_with("warning  persistence   nothing is saved"),
        "{report}"
    );

    host.redis().command(&["CONFIG", "SET", "save", "3600 1"]);
    let persistence = finding(&host.tasklock("doctor --json").run(), "persistence");
    persistence.expect_level("ok");
    assert!(persistence.text.starts_with("snapshots"), "{persistence:?}");
}

/// A `volatile-*` policy evicts only keys with an expiry time, which can't cost a running job its
/// lock.
#[test]
fn a_policy_that_can_evict_any_key_is_a_warning() {
    let server = Server::with().config("maxmemory", "100mb").start();

    for (policy, level) in [
        ("allkeys-lru", "warning"),
        ("volatile-lru", "ok"),
        ("noeviction", "ok"),
    ] {
        server.command(&["CONFIG", "SET", "maxmemory-policy", policy]);

        finding(&doctor(&server.url(), "--json"), "eviction").expect_level(level);
    }
}

#[test]
fn a_volatile_policy_gets_advice_but_no_warning() {
    let server = Server::with().persistent().config("maxmemory", "100mb");
    let server = server.config("maxmemory-policy", "volatile-lru").start();

    doctor(&server.url(), "")
        .expect_code(0)
        .expect_in_stdout("noeviction");
}

#[rstest]
fn a_flush_gets_a_note_but_no_warning(#[values("FLUSHDB", "FLUSHALL")] flush: &str) {
    let server = Server::with().persistent().start();
    server.command(&[flush]);

    let report = doctor(&server.url(), "--json");

    report.expect_code(0);
    finding(&report, "flushes").expect_in_text(flush);
}

#[test]
fn persistence_is_unknown_without_the_config_command() {
    let server = Server::with()
        .config("rename-command", "CONFIG hidden")
        .start();

    let persistence = finding(&doctor(&server.url(), "--json"), "persistence");

    persistence.expect_level("unknown");
    assert_eq!(
        persistence.text,
        "the server does not allow INFO or CONFIG GET"
    );
}

#[test]
#[ignore = "slow"]
fn a_server_that_a_run_cannot_use_is_an_error_with_the_exit_code_of_the_run() {
    let master = Server::with().password("right").start();
    let replica = Server::with()
        .config(
            "replicaof",
            &format!("127.0.0.1 {}", master.address().port()),
        )
        .config("masterauth", "right")
        .start();
    wait_until!(replica.info("replication")["master_link_status"] == "up");
    let wrong_password = url_with_login(&master.url(), ":wrong");

    for (url, code, text) in [
        ("redis://127.0.0.1:1", 69, "connection refused"),
        (&replica.url(), 69, "is a replica (READONLY)"),
        (&wrong_password, 77, "WRONGPASS"),
    ] {
        let report = doctor(url, "--store-timeout 2s");
        report
            .expect_code(code)
            .expect_silent()
            .expect_in_stdout(text);
        assert!(report.stdout.starts_with("error    reach "), "{report}");
        let verdict = Vec::from_iter(report.stdout.lines().skip(1));
        assert_eq!(verdict, ["Jobs cannot run. Fix the first problem above."]);

        Cmd::lock("job", url)
            .args(["--store-timeout", "2s", "true"])
            .run()
            .expect_code(code);
    }
}

/// The default TTL of 60 seconds is too short for a `kill-after` of 45 seconds, which is a
/// configuration error (78). If the first signal is already SIGKILL, `kill-after` doesn't matter.
#[rstest]
#[case::invalid("kill-after = 45", 78)]
#[case::valid("signal = 'KILL'\nkill-after = '45s'", 0)]
fn doctor_and_a_run_agree_on_whether_settings_are_valid(#[case] settings: &str, #[case] code: i32) {
    let host = Host::with_server(Server::with().persistent().start());
    host.work.write("config.toml", settings);

    host.tasklock("--config config.toml --name job true")
        .run()
        .expect_code(code);
    host.tasklock("doctor --config config.toml")
        .run()
        .expect_code(code);
}

#[test]
fn a_server_whose_clock_is_an_hour_ahead_is_a_warning() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().persistent().preload(clock.library()).start();
    // The extra 30 seconds allow for a late reply on a busy machine.
    clock.shift(3600 + 30);

    let skew = finding(&doctor(&server.url(), "--json"), "clock");

    skew.expect_level("warning");
    assert!(
        skew.text.ends_with("differs from this host's by 1h"),
        "{skew:?}"
    );
    assert!(skew.advice.contains("NTP"), "{skew:?}");
}

/// `doctor` tests the store by acquiring, renewing and releasing a lock of its own.
#[rstest]
fn the_trial_lock_of_a_killed_doctor_is_not_listed_and_expires(
    #[values(Signal::SIGINT, Signal::SIGKILL)] signal: Signal,
) {
    let host = Host::new(Redis);
    // The proxy stalls doctor when it renews its trial lock.
    let proxy = Proxy::start(host.redis().address());
    proxy.hold_requests(&REFRESH);
    let stalled = host.tasklock("doctor").url(&proxy.url()).start();
    proxy.wait_for_hold();

    stalled.signal(signal);
    stalled.wait().expect_signal(signal);

    host.tasklock("list")
        .run()
        .expect_code(0)
        .expect_exact_stdout("no lock found\n");
    let keys: Vec<String> = redis::from_redis_value(host.redis().command(&["KEYS", "*"])).unwrap();
    assert!(!keys.is_empty());
    for key in keys {
        assert!(host.redis().number(&["TTL", &key]) > 0, "{key}");
    }
}

/// A missing or made-up ("novel") value gives the level `unknown`. The other rows have values that
/// `doctor` does know, such as `eviction`, which Dragonfly reports in cache mode.
#[test]
fn a_value_that_doctor_does_not_understand_is_not_ok() {
    let server = Server::with().persistent().start();

    // The proxy answers INFO with only the fields of each case.
    let proxy = Proxy::start(server.address());

    for (fields, check, expected) in [
        (
            "maxmemory:9 maxmemory_policy:eviction",
            "eviction",
            "warning",
        ),
        ("maxmemory:9 maxmemory_policy:novel", "eviction", "unknown"),
        ("maxmemory:0", "eviction", "unknown"),
        ("maxmemory:0 maxmemory_policy:allkeys-lru", "eviction", "ok"),
        ("role:active-replica", "role", "warning"),
        ("role:novel", "role", "unknown"),
        ("", "role", "unknown"),
        ("", "replicas", "unknown"),
        ("", "persistence", "unknown"),
        ("", "version", "unknown"),
        ("redis_version:novel", "version", "unknown"),
        (
            "redis_version:7.4.0 dragonfly_version:1",
            "version",
            "unknown",
        ),
        ("redis_version:6.0.9", "version", "warning"),
    ] {
        let info = fields.replace(' ', "\r\n");
        proxy.answer("INFO", &format!("${}\r\n{info}", info.len()));

        let found = finding(&doctor(&proxy.url(), "--json"), check);
        assert_eq!(found.level, expected, "{check} with {fields:?}: {found:?}");
    }
}

/// A managed service may block a command with an error other than Redis's own. The level `unknown`
/// is no warning, so `doctor` still exits with 0.
#[test]
fn a_check_that_the_server_refuses_in_its_own_words_is_unknown() {
    let server = Server::start();
    for command in ["CONFIG", "INFO"] {
        let proxy = Proxy::start(server.address());
        proxy.answer(command, "-ERR command is not allowed");

        doctor(&proxy.url(), "").expect_code(0);
        finding(&doctor(&proxy.url(), "--json"), "persistence").expect_level("unknown");
    }
}
