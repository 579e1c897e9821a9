//! With Sentinel, a reply only counts if the Sentinels have recently named its server as the master.

use super::*;

fn world_with_master(host: &str) -> World {
    let mut world = World::with_sentinel_url();
    world.elect_master(&[host]);
    world
}

/// The first request has left a connection to the master "old" open.
fn world_connected_to_old() -> World {
    let mut world = world_with_master("old");
    assert_eq!(world.write(), [AskSentinels, ConnectTo("old"), Succeed]);
    world
}

#[test]
fn a_recent_vote_is_trusted() {
    let mut world = world_connected_to_old();
    world.elect_master(&["new"]);

    assert_eq!(world.write(), [Reuse("old"), Succeed]);
}

#[test]
fn an_expired_vote_is_repeated_after_the_reply() {
    let mut world = world_connected_to_old();
    world.let_vote_expire();

    assert_eq!(world.write(), [Reuse("old"), AskSentinels, Succeed]);
}

#[test]
fn a_request_that_reached_a_former_master_is_sent_to_the_new_master() {
    let mut world = world_connected_to_old();
    world.let_vote_expire();
    world.elect_master(&["new"]);

    assert_eq!(
        world.write(),
        [Reuse("old"), AskSentinels, ConnectTo("new"), Succeed]
    );
}

#[test]
fn a_reply_does_not_count_if_the_sentinels_disagree() {
    let mut world = world_connected_to_old();
    world.let_vote_expire();
    world.let_sentinels_disagree();

    assert_eq!(world.write(), [Reuse("old"), AskSentinels, TryAgainLater]);
}

#[test]
fn the_sentinels_are_asked_again_after_a_failure() {
    let mut world = world_with_master("old");
    world.set("old", IsDown);
    assert_eq!(
        world.write(),
        [AskSentinels, ConnectTo("old"), TryAgainLater]
    );

    world.elect_master(&["new"]);
    assert_eq!(world.write(), [AskSentinels, ConnectTo("new"), Succeed]);
}

#[test]
fn another_name_for_the_same_master_is_no_failover() {
    let mut world = world_connected_to_old();
    world.let_vote_expire();
    world.resolve("alias", &["old"]);
    world.elect_master(&["alias", "old"]);

    assert_eq!(world.write(), [Reuse("old"), AskSentinels, Succeed]);
}

/// The master's certificate may match only one of its names.
#[test]
fn a_master_that_refuses_us_is_tried_under_each_of_its_names() {
    let mut world = World::with_sentinel_url();
    world.resolve("alias", &["master"]);
    world.elect_master(&["master", "alias"]);
    world.set("master", RejectsPassword);

    assert_eq!(
        world.write(),
        [
            AskSentinels,
            ConnectTo("master"),
            ConnectTo("master"),
            ReloadSettings,
            Fail(Denied)
        ]
    );
}

#[test]
fn a_redirection_is_not_followed() {
    let mut world = world_with_master("master");
    world.set("master", RedirectsTo("other"));

    assert_eq!(
        world.write(),
        [AskSentinels, ConnectTo("master"), TryAgainLater]
    );
}
