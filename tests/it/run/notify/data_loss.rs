//! `status --late --alert` reports that the store has lost its data.

use std::fs;

use rstest::rstest;

use super::repeats::{breakable_hook, on_machine};
use super::{expect_no_notification, expect_one_notification};
use crate::recipes::advice::recommended_user;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Host, LockFiles, Redis, Store};

const LOSS: &str = "has lost its data, so jobs are unwatched until they run again";

/// Prepares the check, after a frequent job has made the store look healthy.
fn check(host: &Host, machine: &str) -> Cmd {
    host.tasklock("--name poll --schedule 5m true")
        .run()
        .expect_code(0);
    on_machine(host, machine, "status --late --alert")
        .env("TASKLOCK_STORE_TIMEOUT", "5")
        .env("TASKLOCK_NOTIFY", breakable_hook())
}

#[rstest]
#[ignore = "slow"]
fn the_hosts_report_each_loss_once_between_them(
    #[values("0", "12h")] interval: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(Root, Namespaces);
    let host = Host::new(store);
    let check_on = |machines: &[&str]| {
        for machine in machines {
            let check = check(&host, machine).env("TASKLOCK_NOTIFY_INTERVAL", interval);
            check.run().expect_code(0).expect_silent();
        }
    };
    check_on(&["web1", "web2"]);

    for new_host in ["web3", "web4"] {
        host.lose_data();
        check_on(&[new_host]);
        expect_no_notification(&host);

        check_on(&["web1", "web2", "web1"]);
        assert_eq!(expect_one_notification(&host, LOSS)["event"], "overdue");
    }
}

#[test]
#[ignore = "slow"]
fn the_next_check_reports_the_loss_if_the_hook_has_failed() {
    needs!(Root, Namespaces);
    let server = Server::with().user(&recommended_user("s3cret")).start();
    let host = Host::with_url(&server.url().replace("//", "//tasklock:s3cret@"));
    check(&host, "web1").run();
    server.command(&["FLUSHALL"]);

    let broken = host.work.write("broken", "");
    check(&host, "web1").run().expect_in_stderr("hook");
    fs::remove_file(broken).unwrap();

    check(&host, "web1").run().expect_silent();
    assert!(
        !expect_one_notification(&host, LOSS)
            .to_string()
            .contains("s3cret")
    );
}

#[rstest]
#[ignore = "slow"]
fn neither_forget_nor_the_passing_of_time_is_a_loss(#[values(LockFiles, Redis)] store: Store) {
    needs!(Root, Namespaces, SettableClock);
    let host = Host::with_clock(store);

    for day in ["2019-01-07", "2019-03-07", "2019-05-07", "2019-12-07"] {
        host.clock().set(&format!("{day}T09:00Z"));
        check(&host, "web1").run().expect_code(0);
        host.tasklock("forget -y *").run().expect_code(0);
    }

    expect_no_notification(&host);
}

#[test]
#[ignore = "slow"]
fn another_key_prefix_is_another_store() {
    needs!(Root, Namespaces);
    let host = Host::new(Redis);
    host.tasklock("--key-prefix staging --name poll --schedule 5m true")
        .run();

    check(&host, "web1").run().expect_code(0);
    check(&host, "web1")
        .args(["--key-prefix", "staging"])
        .run()
        .expect_code(0);

    expect_no_notification(&host);
}

#[test]
#[ignore = "slow"]
fn a_user_who_cannot_write_raises_no_alarm() {
    needs!(Root, Namespaces);
    let host = Host::new(Redis);
    host.redis().command(&[
        "ACL", "SETUSER", "reader", "on", ">pw", "~*", "+@all", "-hset",
    ]);
    let url = host.redis().url().replace("//", "//reader:pw@");
    for _ in 0..2 {
        check(&host, "web1")
            .env("TASKLOCK_URL", &url)
            .run()
            .expect_code(0)
            .expect_silent();
    }

    // A directory takes the place of the host's record.
    fs::create_dir_all(host.work.file("web2/tasklock-0/{alerts}.tasklock")).unwrap();
    for _ in 0..2 {
        check(&host, "web2").run().expect_code(0).expect_silent();
    }

    expect_no_notification(&host);
}
