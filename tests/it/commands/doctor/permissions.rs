//! What `doctor` says about the ACL rules of a Redis user.

use rstest::rstest;

use super::{doctor, expect_all_ok, finding, url_with_login};
use crate::recipes::advice::recommended_user;
use crate::support::cluster::Cluster;
use crate::support::redis::Server;
use crate::support::rights::leave_out;
use crate::support::{Host, Job};

/// The ACL rule for the user `tasklock` is read from docs/redis.md, and gets the password "secret".
#[test]
#[ignore = "slow"]
fn the_documented_acl_user_passes_doctor_and_can_run_wait_and_stop() {
    let server = Server::with()
        .persistent()
        .user(&recommended_user("secret"))
        .start();
    let host = Host::with_url(&url_with_login(&server.url(), "tasklock:secret"));

    expect_all_ok(&host.tasklock("doctor").run());

    let holder = Job::start(host.tasklock("--name job --ttl 6s"));
    let waiter = host
        .tasklock("--name job --wait forever --once-per 1h --once-key a --min-hold 1ms true")
        .start_waiting();
    host.tasklock("stop job").run().expect_code(0);
    holder.wait().expect_code(79);
    waiter.wait().expect_code(0);

    for args in ["status job", "list", "history job", "stop --force job"] {
        host.tasklock(args).run().expect_code(0);
    }
}

#[rstest]
#[case::with_config_get("+config|get +cluster|slots")]
#[case::without_script_load("-@scripting +eval +evalsha +cluster|slots")]
fn other_sufficient_acl_rules_get_no_warning(#[case] extra_rules: &str) {
    let rules = "resetchannels ~task_lock:* ~{task_lock:* &task_lock:* +@all -@dangerous +info";
    let server = Server::with()
        .persistent()
        .user(&format!("job on nopass {rules} {extra_rules}"))
        .start();

    let report = doctor(&url_with_login(&server.url(), "job"), "");

    expect_all_ok(&report);
}

#[rstest]
#[case::by_the_argument_of_select("-select +select|5")]
#[case::by_a_database_rule("db=5")]
fn a_user_who_may_only_use_the_database_in_the_url_gets_no_warning(#[case] rules: &str) {
    let server = Server::with()
        .persistent()
        .user("job on nopass ~* &* +@all")
        .start();
    let command = ["ACL", "SETUSER", "job"].into_iter();
    let result = server.try_command(&Vec::from_iter(command.chain(rules.split(' '))));
    if result.is_err() && rules.starts_with("db=") {
        return leave_out("Valkey 9.1");
    }
    result.unwrap();
    let url = url_with_login(&server.url(), "job");

    expect_all_ok(&doctor(&format!("{url}/5"), ""));
    doctor(&format!("{url}/6"), "").expect_code(77);
}

#[test]
fn select_is_only_needed_for_another_database_than_zero() {
    let server = Server::with()
        .persistent()
        .user("job on nopass ~* &* +@all -select")
        .start();
    let url = url_with_login(&server.url(), "job");

    expect_all_ok(&doctor(&url, ""));
    expect_all_ok(&doctor(&format!("{url}/0"), ""));
    doctor(&format!("{url}/1"), "").expect_code(77);
}

#[test]
#[ignore = "slow"]
fn the_failover_time_of_a_cluster_is_unknown_to_a_user_without_config() {
    let cluster = Cluster::with(|node| node.persistent().user("job on nopass ~* &* +@all -config"));

    let report = doctor(&url_with_login(&cluster.url(), "job"), "--json");

    finding(&report, "failover")
        .expect_level("unknown")
        .expect_in_text("cluster-node-timeout");
}

#[test]
fn eviction_is_unknown_to_a_user_without_info() {
    let server = Server::with()
        .persistent()
        .user("job on nopass ~* &* +@all -info")
        .start();
    let url = url_with_login(&server.url(), "job");

    doctor(&url, "").expect_code(0);
    finding(&doctor(&url, "--json"), "eviction").expect_level("unknown");

    server.command(&["ACL", "SETUSER", "job", "+info"]);
    finding(&doctor(&url, "--json"), "eviction").expect_level("ok");
}

/// `doctor NAME` checks access to that lock, and exits with 77 if it is denied.
#[test]
fn a_user_who_is_limited_to_one_lock_passes_only_for_that_lock() {
    let only_lock_a = "job on nopass resetchannels ~task_lock:a ~{task_lock:a}:* &task_lock:a:* \
        +@all -@dangerous +info +cluster|slots";
    let server = Server::with().persistent().user(only_lock_a).start();
    let host = Host::with_url(&url_with_login(&server.url(), "job"));

    host.tasklock("doctor a").run().expect_code(0);
    host.tasklock("doctor b").run().expect_code(77);

    finding(&host.tasklock("doctor --json a").run(), "permissions")
        .expect_level("unknown")
        .expect_in_text("may use only \"a\"");
}

#[test]
fn a_user_who_may_not_search_the_channels_gets_a_note_but_no_warning() {
    let user = "job on nopass ~* &* +@all -pubsub +pubsub|numsub";
    let server = Server::with().persistent().user(user).start();

    let report = doctor(&url_with_login(&server.url(), "job"), "--json");

    report.expect_code(0);
    finding(&report, "permissions").expect_in_text("pubsub|channels");
}

#[test]
fn a_server_that_cannot_search_the_channels_gets_a_note_without_advice_on_users() {
    let server = Server::with()
        .persistent()
        .config("rename-command", "PUBSUB HIDDEN")
        .start();

    let report = doctor(&server.url(), "");

    report
        .expect_code(0)
        .expect_in_stdout("failed in a script: pubsub|channels")
        .expect_not_printed("ACL SETUSER");
}
