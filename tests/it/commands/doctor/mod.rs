//! `tasklock doctor` on real servers.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::recipes::advice::user;
use crate::support::clock::Clock;
use crate::support::cluster::{self, Cluster};
use crate::support::proxy::Proxy;
use crate::support::redis::{Builder, Server};
use crate::support::rights::needs;
use crate::support::script::REFRESH;
use crate::support::sentinel::{Fake, Watched, url_of};
use crate::support::tls::Certificates;
use crate::support::{Cmd, Finished, Scratch, wait_until};

mod advice;

fn doctor(url: &str, options: &str) -> Finished {
    Cmd::tasklock()
        .arg("doctor")
        .args(options.split_whitespace())
        .url(url)
        .run()
}

/// The finding of one check: its level, what was found and what to do.
#[track_caller]
fn finding(url: &str, options: &str, check: &str) -> (String, String, String) {
    let run = doctor(url, &format!("--json {options}"));
    let report: Value = serde_json::from_str(&run.stdout).unwrap_or_else(|e| panic!("{e}: {run}"));
    let checks = report["checks"].as_array().unwrap();
    let found = checks
        .iter()
        .find(|it| it["check"] == check)
        .unwrap_or_else(|| panic!("{run}"));
    let field = |name: &str| found[name].as_str().unwrap().to_owned();
    (field("level"), field("text"), field("advice"))
}

/// A server with all data of this one.
#[track_caller]
fn replica_of(master: &Server, builder: Builder) -> Server {
    let port = master.address().port();
    let replica = builder
        .config("replicaof", &format!("127.0.0.1 {port}"))
        .start();
    wait_until!({
        master
            .info("replication")
            .get("slave0")
            .is_some_and(|it| it.contains("online"))
    });
    replica
}

#[test]
fn a_healthy_server_has_no_warnings_and_is_left_as_it_was() {
    let server = Server::with().persistent().start();
    let run = doctor(&server.url(), "");
    run.expect_code(0).expect_silent();
    assert!(
        run.stdout.lines().all(|line| line.starts_with("ok ")),
        "{run}"
    );
    assert_eq!(server.number(&["DBSIZE"]), 0);
}

#[test]
fn settings_that_lose_locks_are_warnings_with_advice() {
    let server = Server::start();
    let run = doctor(&server.url(), "");
    run.expect_code(1);
    assert!(
        run.stdout
            .starts_with("warning  persistence   nothing is saved"),
        "{run}"
    );
    server.command(&["CONFIG", "SET", "save", "3600 1"]);
    let (level, text, _) = finding(&server.url(), "", "persistence");
    assert!(level == "ok" && text.starts_with("snapshots"), "{text}");
    server.command(&["CONFIG", "SET", "maxmemory", "100mb"]);
    for (policy, level) in [
        ("allkeys-lru", "warning"),
        ("volatile-lru", "ok"),
        ("noeviction", "ok"),
    ] {
        server.command(&["CONFIG", "SET", "maxmemory-policy", policy]);
        assert_eq!(finding(&server.url(), "", "eviction").0, level, "{policy}");
    }
}

#[test]
fn a_server_without_config_is_no_error() {
    let server = Server::with()
        .config("rename-command", "CONFIG hidden")
        .start();
    let (level, text, _) = finding(&server.url(), "", "persistence");
    assert_eq!(
        (&*level, &*text),
        ("unknown", "the server does not allow INFO or CONFIG GET")
    );
}

#[test]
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
    let wrong = master.url().replace("//", "//:wrong@");
    for (url, code, text) in [
        ("redis://127.0.0.1:1", 69, "connection refused"),
        (&replica.url(), 69, "is a replica (READONLY)"),
        (&wrong, 77, "WRONGPASS"),
    ] {
        let run = doctor(url, "--store-timeout 2s");
        run.expect_code(code).expect_silent();
        assert!(
            run.stdout.starts_with("error    reach ") && run.stdout.contains(text),
            "{run}"
        );
        assert_eq!(run.stdout.lines().count(), 1, "{run}");
        let run = Cmd::lock("job", url).args(["--store-timeout", "2s", "true"]);
        assert_eq!(run.run().code, Some(code));
    }
}

#[test]
fn every_master_of_a_cluster_is_tried() {
    let certificates = Certificates::new();
    let cluster = Cluster::with(|node| node.persistent().tls_node(&certificates));
    let (own, other) = (certificates.server(), Certificates::foreign());
    fs::copy(&other.server().cert, &own.cert).unwrap();
    fs::copy(&other.server().key, &own.key).unwrap();
    // It reads both files again, even if the path is the same.
    cluster.nodes[2].command(&["CONFIG", "SET", "tls-cert-file", own.cert.to_str().unwrap()]);
    let ca = format!("--tls-ca {}", certificates.ca().display());
    for (node, last) in [(0, 2), (1, 2)] {
        let run = doctor(&cluster.nodes[node].tls_url(), &ca);
        let words = format!("cannot trust {}", cluster.nodes[last].tls_url());
        run.expect_code(78);
        assert!(
            run.stdout.starts_with("error    reach ") && run.stdout.contains(&words),
            "{run}"
        );
    }
}

#[test]
fn the_user_of_the_documents_may_do_everything() {
    let server = Server::with().persistent().user(&user("secret")).start();
    let url = server.url().replace("//", "//tasklock:secret@");
    let run = doctor(&url, "");
    run.expect_code(0);
    assert!(
        run.stdout.lines().all(|line| line.starts_with("ok ")),
        "{run}"
    );

    let ask = |words: &str| Cmd::tasklock().args(words.split(' ')).url(&url).run();
    let holder = Cmd::lock("job", &url)
        .args(["--ttl", "6s"])
        .sh("echo; exec sleep 60")
        .start();
    wait_until!(holder.stdout() == "\n");
    let options = "--wait forever --once-per 1h --once-key a --min-hold 1ms";
    let mut waiter = Cmd::lock("job", &url)
        .args(options.split(' '))
        .arg("true")
        .start();
    waiter.wait_for_stderr("waiting for");
    ask("unlock job").expect_code(0);
    holder.wait().expect_code(79);
    waiter.wait().expect_code(0);
    for words in ["status job", "list", "history job", "unlock --force job"] {
        ask(words).expect_code(0);
    }
}

#[test]
fn the_settings_of_runs_are_judged_as_a_run_judges_them() {
    let (server, site) = (Server::start(), Scratch::new());
    let options = format!("--config {}", site.file("config.toml").display());
    for (settings, code) in [
        ("signal = \"KILL\"\nkill-after = \"45s\"", 0),
        ("kill-after = 45", 78),
    ] {
        site.write("config.toml", settings);
        let run = Cmd::lock("job", &server.url())
            .args(options.split(' '))
            .arg("true")
            .run();
        run.expect_code(code);
        assert_eq!(
            doctor(&server.url(), &options).code == Some(78),
            code == 78,
            "{settings}"
        );
    }
}

#[test]
fn a_failover_has_to_fit_into_the_ttl() {
    let (watched, site) = (Watched::start(), Scratch::new());
    // Does not take as long as the timeout.
    assert_eq!(
        finding(&watched.url(), "--ttl 1h --store-timeout 5m", "failover").0,
        "ok"
    );
    for (ttl, config) in [("6s", ""), ("14s", "kill-after = \"6s\"")] {
        let config = site.write("config.toml", config);
        let options = |ttl: &str| format!("--config {} --ttl {ttl}", config.display());
        let (level, text, advice) = finding(&watched.url(), &options(ttl), "failover");
        assert_eq!(level, "warning", "{text}");
        let longer = advice
            .strip_prefix("use --ttl ")
            .unwrap()
            .split(',')
            .next()
            .unwrap();
        assert_eq!(
            finding(&watched.url(), &options(longer), "failover").0,
            "ok",
            "{advice}"
        );
    }
    let (_, text, _) = finding(&watched.url(), "--ttl 10m", "failover");
    assert!(text.contains("runs survive 9m"), "{text}");
    assert_eq!(finding(&watched.url(), "", "replicas").1, "2 connected");
    assert_eq!(finding(&cluster::shared().url(), "", "failover").0, "ok");
}

#[test]
fn a_user_of_a_cluster_need_not_read_its_settings() {
    let cluster = Cluster::with(|node| node.persistent().user("job on nopass ~* &* +@all -config"));
    let (level, text, _) = finding(&cluster.url().replace("//", "//job@"), "", "failover");
    assert!(
        level == "unknown" && text.contains("cluster-node-timeout"),
        "{text}"
    );
}

#[test]
fn users_of_earlier_versions_get_no_warning() {
    let rule = "resetchannels ~task_lock:* ~{task_lock:* &task_lock:* +@all -@dangerous +info";
    for more in [
        // 0.1.0 and 0.2.0, 0.3.0, and now without the command that only earlier versions need.
        "+config|get +cluster|slots",
        "+config|get +cluster|slots +cluster|keyslot",
        "-@scripting +eval +evalsha +cluster|slots",
    ] {
        let user = format!("job on nopass {rule} {more}");
        let server = Server::with().persistent().user(&user).start();
        let run = doctor(&server.url().replace("//", "//job@"), "");
        run.expect_code(0).expect_silent();
        assert!(
            run.stdout.lines().all(|line| line.starts_with("ok ")),
            "{run}"
        );
    }
}

#[test]
fn a_replica_that_does_not_know_the_user_is_named() {
    let rule = "job on nopass ~* &* +@all";
    let master = Server::with().persistent().user(rule).start();
    let follow = format!("127.0.0.1 {}", master.address().port());
    let replica = Server::with().config("replicaof", &follow).start();
    wait_until!(master.info("replication")["connected_slaves"] == "1");
    let url = master.url().replace("//", "//job@");
    let (level, text, _) = finding(&url, "", "replicas");
    let refusal = format!("{} rejected the credentials", replica.url());
    assert!(level == "warning" && text.contains(&refusal), "{text}");
    for (rules, expected) in [("-@all", "warning"), ("+@all", "ok")] {
        replica.command(&["ACL", "SETUSER", "job", "on", "nopass", "~*", "&*", rules]);
        assert_eq!(finding(&url, "", "replicas").0, expected, "{rules}");
    }
}

#[test]
fn a_replica_that_still_loads_is_not_connected() {
    let master = Server::with()
        .config("repl-diskless-sync", "yes")
        .config("repl-diskless-sync-delay", "1000")
        .start();
    let follow = format!("127.0.0.1 {}", master.address().port());
    let _replica = Server::with().config("replicaof", &follow).start();
    wait_until!({
        let info = master.info("replication");
        info.get("slave0")
            .is_some_and(|it| it.contains("state=wait_bgsave"))
    });
    assert_eq!(finding(&master.url(), "", "replicas").1, "0 connected");
}

#[test]
fn a_server_with_another_clock_is_a_warning() {
    needs!(LinuxHost);
    let clock = Clock::new();
    let server = Server::with().persistent().preload(clock.library()).start();
    // On a busy machine, the reply comes late.
    clock.shift(3630);
    let (level, text, advice) = finding(&server.url(), "", "clock");
    assert!(
        level == "warning" && text.ends_with("differs from this host's by 1h"),
        "{text}"
    );
    assert!(advice.contains("NTP"), "{advice}");
}

#[test]
fn a_local_directory_has_to_be_writable() {
    let locks = Scratch::new();
    let url = |name: &str| format!("local:{}", locks.file(name).display());
    doctor(&url(""), "").expect_code(0);
    let missing = doctor(&url("missing"), "");
    missing.expect_code(78);
    assert!(
        missing.stdout.starts_with("error    directory "),
        "{missing}"
    );
    assert_eq!(std::fs::read_dir(locks.path()).unwrap().count(), 0);
}

#[test]
fn a_directory_in_memory_forgets_what_has_run() {
    needs!(FileSystemTypes, LinuxHost);
    let (level, text, advice) = finding("local:/dev/shm", "", "directory");
    assert!(
        level == "ok" && text.contains("a reboot deletes"),
        "{level}: {text}"
    );
    assert!(advice.contains("a directory on disk"), "{advice}");
}

#[test]
fn what_a_run_would_meet_is_an_error() {
    needs!(LinuxHost);
    let (master, site) = (Server::with().persistent().start(), Scratch::new());
    let replica = replica_of(&master, Server::with().persistent());
    let config = site.write(
        "config.toml",
        "ttl = \"30s\"\n[lock.backup]\nreplicas = 1\n",
    );
    let options = format!("--config {} backup", config.display());
    doctor(&master.url(), &options).expect_code(0);
    replica.freeze();
    let run = doctor(&master.url(), &format!("--store-timeout 2s {options}"));
    run.expect_code(69);
    assert!(
        run.stdout
            .starts_with("error    reach         0 of 1 replicas"),
        "{run}"
    );

    // flock(2) fails.
    let (locks, tools) = (Scratch::new(), Scratch::new());
    let share = tools.compile("share");
    let url = format!("local:{}", locks.path().display());
    let run = Cmd::tasklock()
        .args(["doctor", "--store-timeout", "1s"])
        .url(&url);
    let run = run.under([&share]).env("NO_LOCKS", "1").run();
    assert!(
        run.expect_code(69)
            .stdout
            .contains("/doctor.tasklock: no locks available"),
        "{run}"
    );
}

#[test]
fn a_rehearsal_that_is_killed_appears_in_no_list_and_expires() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let server = Server::with().persistent().start();
        let proxy = Proxy::start(server.address());
        proxy.hold_requests(&REFRESH);
        let run = Cmd::tasklock().arg("doctor").url(&proxy.url()).start();
        proxy.wait_for_hold();
        run.signal(signal);
        run.wait().expect_signal(signal);
        let list = Cmd::tasklock().arg("list").url(&server.url()).run();
        list.expect_code(0).expect_exact_stdout("no lock found\n");
        let redis::Value::Array(keys) = server.command(&["KEYS", "*"]) else {
            panic!()
        };
        assert!(!keys.is_empty());
        for key in keys {
            let key = redis::from_redis_value::<String>(key).unwrap();
            assert!(server.number(&["TTL", &key]) > 0, "{key}");
        }
    }
}

#[test]
fn all_connections_have_to_reach_the_primary() {
    let [one, two] = [(); 2].map(|()| Server::with().persistent().start());
    let replica = replica_of(&one, Server::with().persistent());
    let writable = replica_of(
        &one,
        Server::with()
            .persistent()
            .config("replica-read-only", "no"),
    );
    for (servers, code, text) in [
        (
            &[&one, &two][..],
            78,
            "leads to several servers, each with its own locks",
        ),
        (
            &[&replica, &one],
            69,
            "leads to several servers, and some are replicas",
        ),
        (&[&writable], 69, "is a replica that accepts writes"),
    ] {
        let proxy = Proxy::start(one.address());
        proxy.lead_to_each(&servers.iter().map(|it| it.address()).collect::<Vec<_>>());
        let run = doctor(&proxy.url(), "");
        assert!(run.expect_code(code).stdout.contains(text), "{run}");
    }
    assert_eq!(
        [&one, &two].map(|server| server.number(&["DBSIZE"])),
        [0, 0]
    );
}

#[test]
fn the_sentinels_in_the_url_have_to_give_a_real_majority() {
    let watched = Watched::start();
    let [a, b, c] = [0, 1, 2].map(|index| watched.sentinels[index].address());
    let balancer = Proxy::start(a);
    balancer.lead_to_each(&[a, b, c]);

    for (sentinels, level, fragment) in [
        (
            &[balancer.address()][..],
            "warning",
            "stands for 1 of 3 Sentinels",
        ),
        (&[a, a], "warning", "stands for 1 of 3 Sentinels"),
        (&[a, b, c, balancer.address()], "warning", "counted twice"),
        (&[a, b], "ok", ""),
    ] {
        let url = crate::support::sentinel::url_of(sentinels);
        let (actual, text, _) = finding(&url, "", "failover");
        assert!(
            actual == level && text.contains(fragment),
            "{url}: {actual}: {text}"
        );
    }
}

#[test]
fn all_sentinels_in_the_url_have_to_run() {
    let watched = Watched::start();
    assert_eq!(finding(&watched.url(), "", "failover").0, "ok");
    watched.sentinels[2].kill();
    let (level, text, _) = finding(&watched.url(), "", "failover");
    let missing = format!(
        "a Sentinel is missing: cannot reach {}",
        watched.sentinels[2].url()
    );
    assert!(
        level == "warning" && text.starts_with(&missing),
        "{level}: {text}"
    );
}

#[test]
fn what_a_user_may_not_see_is_unknown() {
    let one = "resetchannels ~task_lock:a ~{task_lock:a}:* &task_lock:a:* +@all -@dangerous +info \
               +cluster|slots";
    let server = Server::with()
        .persistent()
        .user("blind on nopass ~* &* +@all -info");
    let server = server.user(&format!("one on nopass {one}")).start();
    let url = |user: &str| server.url().replace("//", &format!("//{user}@"));
    doctor(&url("blind"), "").expect_code(0);
    assert_eq!(finding(&url("blind"), "", "eviction").0, "unknown");
    server.command(&["ACL", "SETUSER", "blind", "+info"]);
    assert_eq!(finding(&url("blind"), "", "eviction").0, "ok");
    doctor(&url("one"), "a").expect_code(0);
    let (level, text, _) = finding(&url("one"), "a", "permissions");
    assert!(
        level == "unknown" && text.contains("may use only \"a\""),
        "{level}: {text}"
    );
    doctor(&url("one"), "b").expect_code(77);
}

#[test]
fn the_primary_decides_what_is_saved() {
    let master = Server::with().persistent().start();
    let replica = Server::with().config("maxmemory", "100mb");
    let _replica = replica_of(&master, replica.config("maxmemory-policy", "allkeys-lru"));
    doctor(&master.url(), "").expect_code(0);
}

#[test]
fn a_certificate_has_to_be_renewed_in_time() {
    for (lifetime, left, code) in [(90, 13, 1), (90, 15, 0), (7, 1, 1), (7, 2, 0), (60, 13, 0)] {
        let certificates = Certificates::ending(lifetime, left);
        let server = Server::with().persistent().tls(&certificates, "no").start();
        let own = certificates.client();
        for (more, whose) in [
            (String::new(), server.tls_url()),
            (
                format!(
                    "--tls-cert {} --tls-key {}",
                    own.cert.display(),
                    own.key.display()
                ),
                "--tls-cert".to_owned(),
            ),
        ] {
            let run = doctor(
                &server.tls_url(),
                &format!("--tls-ca {} {more}", certificates.ca().display()),
            );
            run.expect_code(code);
            let text = format!("the certificate of {whose} expires in {left}d");
            assert_eq!(run.stdout.contains(&text), code == 1, "{text}: {run}");
        }
    }
}

#[test]
fn a_value_that_doctor_does_not_understand_is_not_ok() {
    let server = Server::with().persistent().start();
    let proxy = Proxy::start(server.address());
    proxy.answer("CONFIG", "*0");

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
        let (level, text, _) = finding(&proxy.url(), "", check);
        assert_eq!(level, expected, "{check} with {fields:?}: {text}");
    }
}

#[test]
fn a_failover_time_that_the_server_does_not_show_is_unknown() {
    let server = Server::with().persistent().start();
    // This Sentinel answers every command with nothing but the address of the master.
    let sentinel = Fake::naming(&server);

    let url = url_of(&[sentinel.address()]);
    let (level, text, _) = finding(&url, "", "failover");
    assert_eq!(level, "unknown", "{text}");
}

#[test]
fn a_check_that_the_server_refuses_in_its_own_words_is_unknown() {
    let server = Server::start();
    for command in ["CONFIG", "INFO"] {
        let proxy = Proxy::start(server.address());
        proxy.answer(command, "-ERR command is not allowed");

        doctor(&proxy.url(), "").expect_code(0);
        let (level, text, _) = finding(&proxy.url(), "", "persistence");
        assert_eq!(level, "unknown", "{command}: {text}");
    }
}

#[test]
fn a_serial_number_that_looks_like_a_date_does_not_hide_the_expiry() {
    let certificates = Certificates::changed(|params| {
        params.serial_number = Some(b"\x17\x0d200101000000Z".to_vec().into());
        let now = rcgen::date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap();
        params.not_after = now + Duration::from_hours(36);
    });
    let server = Server::with().persistent().tls(&certificates, "no").start();

    let options = format!("--tls-ca {}", certificates.ca().display());
    let (level, text, _) = finding(&server.tls_url(), &options, "certificate");
    assert!(level == "warning" && text.contains(" 1d"), "{text}");
}
