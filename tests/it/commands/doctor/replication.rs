//! What `doctor` says about replicas, load balancers and Sentinels.

use super::{doctor, finding, url_with_login};
use crate::support::proxy::Proxy;
use crate::support::redis::{Builder, Server};
use crate::support::rights::needs;
use crate::support::sentinel::{Fake, MASTER, Watched, url_of};
use crate::support::{Host, cluster, wait_until};

/// Starts a replica, and waits until `master` has a replica that is online.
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
            .is_some_and(|state| state.contains("online"))
    });
    replica
}

#[test]
#[ignore = "slow"]
fn the_default_ttl_outlasts_the_failover_of_a_cluster() {
    let report = doctor(&cluster::shared().url(), "--json");

    finding(&report, "failover").expect_level("ok");
}

/// A job has to ride out the failover before tasklock stops it, so a longer `kill-after` needs a
/// longer TTL. `Watched` is a master with two replicas and three Sentinels.
#[test]
#[ignore = "slow"]
fn a_ttl_too_short_for_a_failover_is_a_warning_that_suggests_a_sufficient_ttl() {
    let watched = Watched::start();
    let host = Host::with_url(&watched.url());
    let report = |options: &str| host.tasklock(&format!("doctor --json {options}")).run();
    assert_eq!(finding(&report(""), "replicas").text, "2 connected");

    finding(&report("--ttl 10m"), "failover").expect_in_text("runs survive 9m");
    // This test would time out if doctor waited for the whole store timeout.
    finding(&report("--ttl 1h --store-timeout 5m"), "failover").expect_level("ok");

    for (short_ttl, settings) in [("6s", ""), ("14s", "kill-after = '6s'")] {
        host.work.write("config.toml", settings);
        let failover_with = |ttl: &str| {
            finding(
                &report(&format!("--config config.toml --ttl {ttl}")),
                "failover",
            )
        };

        let too_short = failover_with(short_ttl);
        too_short.expect_level("warning");

        let advice = too_short.advice.strip_prefix("use --ttl ").unwrap();
        let suggested_ttl = advice.split(',').next().unwrap();
        failover_with(suggested_ttl).expect_level("ok");
    }
}

/// Redis doesn't replicate ACL users, so runs would be locked out once this replica is promoted.
#[test]
fn a_replica_that_rejects_the_user_is_a_warning() {
    let rule = "job on nopass ~* &* +@all";
    let master = Server::with().persistent().user(rule).start();
    let master_address = format!("127.0.0.1 {}", master.address().port());
    let replica = Server::with().config("replicaof", &master_address).start();
    wait_until!(master.info("replication")["connected_slaves"] == "1");
    let url = url_with_login(&master.url(), "job");

    finding(&doctor(&url, "--json"), "replicas")
        .expect_level("warning")
        .expect_in_text(&format!("{} rejected the credentials", replica.url()));

    for (rules, expected) in [("-@all", "warning"), ("+@all", "ok")] {
        replica.command(&["ACL", "SETUSER", "job", "on", "nopass", "~*", "&*", rules]);
        finding(&doctor(&url, "--json"), "replicas").expect_level(expected);
    }
}

#[test]
fn a_replica_that_awaits_its_first_sync_does_not_count_as_connected() {
    let master = Server::with()
        .config("repl-diskless-sync", "yes")
        .config("repl-diskless-sync-delay", "1000")
        .start();
    let master_address = format!("127.0.0.1 {}", master.address().port());
    let _replica = Server::with().config("replicaof", &master_address).start();
    wait_until!({
        let info = master.info("replication");
        info.get("slave0")
            .is_some_and(|replica| replica.contains("state=wait_bgsave"))
    });

    let report = doctor(&master.url(), "--json");

    assert_eq!(finding(&report, "replicas").text, "0 connected");
}

/// With `replicas = 1`, a run starts only after a replica has confirmed its lock. `doctor` tries
/// that in its `reach` check, and exits with 69 as the run would.
#[test]
#[ignore = "slow"]
fn a_frozen_replica_is_an_error_if_the_lock_requires_a_replica() {
    needs!(LinuxHost);
    let host = Host::with_server(Server::with().persistent().start());
    let replica = replica_of(host.redis(), Server::with().persistent());
    host.work
        .write("config.toml", "ttl = '30s'\n[lock.backup]\nreplicas = 1\n");
    host.tasklock("doctor --config config.toml backup")
        .run()
        .expect_code(0);

    replica.freeze();
    let report = host
        .tasklock("doctor --config config.toml --store-timeout 2s backup")
        .run();

    report
        .expect_code(69)
        .expect_in_stdout("bring the missing replica back, or lower --replicas");
    assert!(
        report
            .stdout
            .starts_with("error    reach         0 of 1 replicas"),
        "{report}"
    );
}

/// Runs that reach different servers don't exclude each other. The proxy sends new connections to
/// its servers in turn. 78 means a configuration error, and 69 an unavailable store.
#[test]
#[ignore = "slow"]
fn a_load_balancer_that_does_not_always_lead_to_one_primary_is_an_error() {
    let primary = Server::with().persistent().start();
    let unrelated = Server::with().persistent().start();
    let replica = replica_of(&primary, Server::with().persistent());
    let writable = replica_of(
        &primary,
        Server::with()
            .persistent()
            .config("replica-read-only", "no"),
    );

    for (servers, code, text) in [
        (
            &[&primary, &unrelated][..],
            78,
            "leads to several servers, each with its own locks",
        ),
        (
            &[&replica, &primary],
            69,
            "leads to several servers, and some are replicas",
        ),
        (&[&writable], 69, "is a replica that accepts writes"),
    ] {
        let balancer = Proxy::start(primary.address());
        balancer.lead_to_each(
            &servers
                .iter()
                .map(|server| server.address())
                .collect::<Vec<_>>(),
        );

        doctor(&balancer.url(), "")
            .expect_code(code)
            .expect_in_stdout(text);
    }

    // No trial lock is left behind.
    assert_eq!(
        [&primary, &unrelated].map(|server| server.number(&["DBSIZE"])),
        [0, 0]
    );
}

/// tasklock counts each address in the URL as one Sentinel. That count is misleading if an address
/// is repeated, or belongs to a load balancer in front of all three Sentinels.
#[test]
#[ignore = "slow"]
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
        let report = doctor(&url_of(sentinels), "--json");

        finding(&report, "failover")
            .expect_level(level)
            .expect_in_text(fragment);
    }
}

#[test]
#[ignore = "slow"]
fn the_advice_about_replaced_sentinels_removes_the_warning() {
    let watched = Watched::start();
    let [remaining, replaced @ ..] = &watched.sentinels[..] else {
        unreachable!()
    };
    for sentinel in replaced {
        sentinel.kill();
    }
    let url = url_of(&[remaining.address()]);

    let failover = finding(&doctor(&url, "--json"), "failover");
    failover.expect_in_text("stands for 1 of 3 Sentinels");
    let command = failover.advice.split('"').nth(1).expect(&failover.advice);
    let command = command.replace("MASTER-NAME", MASTER);
    remaining.command(&Vec::from_iter(command.split(' ')));

    finding(&doctor(&url, "--json"), "failover").expect_level("ok");
}

#[test]
#[ignore = "slow"]
fn a_sentinel_that_is_down_is_a_warning() {
    let watched = Watched::start();
    finding(&doctor(&watched.url(), "--json"), "failover").expect_level("ok");

    let sentinel = &watched.sentinels[2];
    sentinel.kill();

    let failover = finding(&doctor(&watched.url(), "--json"), "failover");
    failover.expect_level("warning");
    let expected = format!("a Sentinel is missing: cannot reach {}", sentinel.url());
    assert!(failover.text.starts_with(&expected), "{failover:?}");
}

/// `doctor` judges persistence and eviction by the master. A warning would make it exit with 1.
#[test]
#[ignore = "slow"]
fn a_replica_that_saves_nothing_and_evicts_keys_is_no_warning() {
    let master = Server::with().persistent().start();
    let replica = Server::with().config("maxmemory", "100mb");
    let _replica = replica_of(&master, replica.config("maxmemory-policy", "allkeys-lru"));

    doctor(&master.url(), "").expect_code(0);
}

#[test]
fn a_failover_time_that_the_server_does_not_show_is_unknown() {
    let server = Server::with().persistent().start();
    // This Sentinel answers every command with nothing but the address of the master.
    let sentinel = Fake::naming(&server);

    let report = doctor(&url_of(&[sentinel.address()]), "--json");

    finding(&report, "failover").expect_level("unknown");
}
