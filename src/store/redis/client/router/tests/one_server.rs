//! The URL names one server, "redis", whose addresses change in DNS.

use super::*;

fn world_with_addresses(addresses: &[&str]) -> World {
    let mut world = World::with_plain_url("redis");
    world.resolve("redis", addresses);
    world
}

/// The first request has left a connection to the address "old" open.
fn world_connected_to_old() -> World {
    let mut world = world_with_addresses(&["old"]);
    assert_eq!(world.write(), [ConnectTo("old"), Succeed]);
    world
}

#[test]
fn the_connection_is_kept_while_the_name_lists_its_address() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new", "old"]);

    assert_eq!(world.write(), [Reuse("old"), Succeed]);
}

#[test]
fn a_dead_connection_is_replaced() {
    let mut world = world_connected_to_old();
    world.drop_connection();

    assert_eq!(world.write(), [Reuse("old"), ConnectTo("old"), Succeed]);
}

#[test]
fn a_write_follows_the_name_to_its_new_address() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new"]);

    assert_eq!(world.write(), [ConnectTo("new"), Succeed]);
    assert_eq!(world.write(), [Reuse("new"), Succeed]);
}

/// A replica would accept a read too, so a read can't show that the new address is a master.
#[test]
fn a_read_does_not_follow_the_name() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new"]);

    assert_eq!(world.read(), [Reuse("old"), Succeed]);
    assert_eq!(world.write(), [ConnectTo("new"), Succeed]);
}

#[test]
fn a_read_follows_the_name_if_the_connection_is_dead() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new"]);
    world.drop_connection();

    assert_eq!(world.read(), [Reuse("old"), ConnectTo("new"), Succeed]);
}

#[test]
fn a_new_address_that_is_a_replica_is_tried_once_per_lookup() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new"]);
    world.set("new", IsReplica);
    assert_eq!(world.write(), [ConnectTo("new"), Reuse("old"), Succeed]);
    assert_eq!(world.write(), [Reuse("old"), Succeed]);

    world.resolve("redis", &["new"]);
    world.set("new", Works);
    assert_eq!(world.write(), [ConnectTo("new"), Succeed]);
}

#[test]
fn new_addresses_that_fail_leave_time_for_the_old_address() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new", "newer"]);
    world.set("new", NeverReplies);
    world.set("newer", RejectsPassword);

    assert_eq!(
        world.write(),
        [
            ConnectTo("new"),
            ConnectTo("newer"),
            ReloadSettings,
            Reuse("old"),
            Succeed
        ]
    );
}

#[test]
fn a_new_address_is_tried_again_with_a_new_password() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new"]);
    world.set("new", RejectsPassword);
    world.has_new_password = true;

    assert_eq!(
        world.write(),
        [ConnectTo("new"), ReloadSettings, ConnectTo("new"), Succeed]
    );
}

#[test]
fn an_address_that_the_caller_has_left_is_no_fallback() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new"]);
    world.set("new", IsDown);
    world.router.leave_address();

    assert_eq!(world.write(), [ConnectTo("new"), Fail(Unavailable)]);
}

#[test]
fn if_both_addresses_fail_the_error_of_the_old_address_is_reported() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new"]);
    world.set("new", FailsInScript);
    world.set("old", IsBusy);

    assert_eq!(
        world.write(),
        [ConnectTo("new"), Reuse("old"), Fail(Unavailable)]
    );
}

#[test]
fn an_address_that_has_failed_is_forgotten_if_the_name_no_longer_lists_it() {
    let mut world = world_connected_to_old();
    world.resolve("redis", &["new"]);
    world.set("old", IsDown);
    world.set("new", IsDown);
    assert_eq!(
        world.write(),
        [
            ConnectTo("new"),
            Reuse("old"),
            ConnectTo("old"),
            Fail(Unavailable)
        ]
    );

    world.set("old", Works);
    assert_eq!(world.write(), [ConnectTo("new"), Fail(Unavailable)]);
}

#[test]
fn the_next_address_is_tried_if_the_master_becomes_a_replica() {
    let mut world = world_with_addresses(&["first", "second"]);
    assert_eq!(world.write(), [ConnectTo("first"), Succeed]);

    world.set("first", IsReplica);
    assert_eq!(
        world.write(),
        [Reuse("first"), ConnectTo("second"), Succeed]
    );
}

#[test]
fn an_address_that_has_timed_out_is_tried_last() {
    let mut world = world_with_addresses(&["first", "second"]);
    world.set("first", NeverReplies);

    assert_eq!(world.write(), [ConnectTo("first"), Fail(Unavailable)]);
    assert_eq!(world.write(), [ConnectTo("second"), Succeed]);
}

#[test]
fn the_error_of_the_address_that_got_furthest_is_reported() {
    let mut world = world_with_addresses(&["first", "second"]);
    world.set("first", IsDown);
    world.set("second", RejectsPassword);

    assert_eq!(
        world.write(),
        [
            ConnectTo("first"),
            ConnectTo("second"),
            ReloadSettings,
            Fail(Denied)
        ]
    );
}

#[test]
fn a_script_that_has_failed_is_not_sent_to_another_address() {
    let mut world = world_with_addresses(&["first", "second"]);
    world.set("first", FailsInScript);

    assert_eq!(world.write(), [ConnectTo("first"), Fail(Bug)]);
}

#[test]
fn a_server_that_rejects_an_optional_command_stays_in_use() {
    let mut world = world_with_addresses(&["first", "second"]);
    world.set("first", RepliesWithUnknownError);
    assert_eq!(
        world.request(Purpose::Optional),
        [ConnectTo("first"), Fail(UnknownError)]
    );

    world.set("first", Works);
    assert_eq!(world.write(), [Reuse("first"), Succeed]);
}
