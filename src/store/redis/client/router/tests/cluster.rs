//! In a Redis Cluster, one bad node must not end a request. The nodes are called "a", "b" and so on.

use super::*;

#[test]
fn a_redirection_is_followed_and_remembered() {
    let mut world = World::with_cluster_url(&["a", "b"]);
    world.set("a", RedirectsTo("c"));

    assert_eq!(world.write(), [ConnectTo("a"), ConnectTo("c"), Succeed]);
    assert_eq!(world.write(), [Reuse("c"), Succeed]);
}

#[test]
fn the_next_node_is_tried_whatever_is_wrong_with_a_node() {
    let mut world = World::with_cluster_url(&["a", "b", "c", "d", "e"]);
    world.set("a", RejectsPassword);
    world.set("b", RepliesWithUnknownError);
    world.set("c", IsDown);
    world.leave_lookup_pending("d");

    assert_eq!(
        world.write(),
        [
            ConnectTo("a"),
            ConnectTo("b"),
            ConnectTo("c"),
            ConnectTo("e"),
            Succeed
        ]
    );
}

#[test]
fn the_next_node_is_tried_after_five_redirections_in_a_loop() {
    let mut world = World::with_cluster_url(&["a", "b"]);
    world.set("a", RedirectsTo("a"));

    let actions = world.write();

    assert_eq!(actions[..6], [ConnectTo("a"); 6]);
    assert_eq!(actions[6..], [ConnectTo("b"), Succeed]);
}

#[test]
fn the_next_node_is_tried_after_a_redirection_to_a_node_that_is_down() {
    let mut world = World::with_cluster_url(&["a", "b"]);
    world.set("a", RedirectsTo("c"));
    world.set("b", RedirectsTo("d"));
    world.set("c", IsDown);

    assert_eq!(
        world.write(),
        [
            ConnectTo("a"),
            ConnectTo("c"),
            ConnectTo("b"),
            ConnectTo("d"),
            Succeed
        ]
    );
}

#[test]
fn a_rejected_password_is_not_final_if_the_node_with_the_lock_is_down() {
    let mut world = World::with_cluster_url(&["a", "b"]);
    world.set("a", RejectsPassword);
    world.set("b", RedirectsTo("c"));
    world.set("c", IsDown);

    assert_eq!(
        world.write(),
        [
            ConnectTo("a"),
            ConnectTo("b"),
            ConnectTo("c"),
            ReloadSettings,
            TryAgainLater
        ]
    );
}

#[test]
fn a_rejected_password_is_final_if_the_node_with_the_lock_rejects_it() {
    let mut world = World::with_cluster_url(&["a", "b"]);
    world.set("a", IsDown);
    world.set("b", RedirectsTo("c"));
    world.set("c", RejectsPassword);

    assert_eq!(
        world.write(),
        [
            ConnectTo("a"),
            ConnectTo("b"),
            ConnectTo("c"),
            ReloadSettings,
            Fail(Denied)
        ]
    );
}

#[test]
fn a_password_that_one_node_rejects_is_not_final_while_another_node_is_down() {
    let mut world = World::with_cluster_url(&["a", "b"]);
    world.set("a", IsDown);
    world.set("b", RejectsPassword);

    assert_eq!(
        world.write(),
        [
            ConnectTo("a"),
            ConnectTo("b"),
            ReloadSettings,
            TryAgainLater
        ]
    );
}

#[test]
fn a_password_that_two_nodes_reject_is_final() {
    let mut world = World::with_cluster_url(&["a", "b", "c"]);
    world.set("a", IsDown);
    world.set("b", RejectsPassword);
    world.set("c", RejectsPassword);

    assert_eq!(
        world.write(),
        [
            ConnectTo("a"),
            ConnectTo("b"),
            ConnectTo("c"),
            ReloadSettings,
            Fail(Denied)
        ]
    );
}

#[test]
fn a_password_that_two_nodes_reject_is_not_final_if_it_has_worked_before() {
    let mut world = World::with_cluster_url(&["a", "b", "c"]);
    assert_eq!(world.write(), [ConnectTo("a"), Succeed]);

    world.set("a", IsDown);
    world.set("b", RejectsPassword);
    world.set("c", RejectsPassword);
    assert_eq!(
        world.write(),
        [
            Reuse("a"),
            ConnectTo("a"),
            ConnectTo("b"),
            ConnectTo("c"),
            ReloadSettings,
            TryAgainLater
        ]
    );
}

#[test]
fn the_round_ends_once_two_nodes_redirect_to_a_node_that_is_down() {
    let mut world = World::with_cluster_url(&["a", "b", "c", "d"]);
    world.set("a", IsDown);
    for node in ["b", "c", "d"] {
        world.set(node, RedirectsTo("a"));
    }

    assert_eq!(
        world.write(),
        [
            ConnectTo("a"),
            ConnectTo("b"),
            ConnectTo("c"),
            TryAgainLater
        ]
    );
}

#[test]
fn a_pending_lookup_is_reported_rather_than_a_node_that_is_down() {
    let mut world = World::with_cluster_url(&["a", "b"]);
    world.set("a", IsDown);
    world.leave_lookup_pending("b");

    assert_eq!(world.write(), [ConnectTo("a"), Fail(Resolving)]);
}

#[test]
fn a_node_that_has_timed_out_is_tried_last() {
    let mut world = World::with_cluster_url(&["a", "b"]);
    world.set("a", NeverReplies);
    world.set("b", IsBusy);
    assert_eq!(
        world.write(),
        [ConnectTo("a"), ConnectTo("b"), TryAgainLater]
    );

    world.set("b", Works);
    assert_eq!(world.write(), [ConnectTo("b"), Succeed]);
}

#[test]
fn a_plain_url_fails_over_to_a_discovered_node() {
    let mut world = World::with_plain_url("a");
    assert_eq!(world.write(), [ConnectTo("a"), Succeed]);

    world.discover_nodes(&["a", "b"]);
    world.set("a", IsDown);
    assert_eq!(
        world.write(),
        [Reuse("a"), ConnectTo("a"), ConnectTo("b"), Succeed]
    );
}

/// Some proxies describe themselves as a Cluster with a single node.
#[test]
fn a_plain_url_does_not_fail_over_to_the_only_node_of_a_cluster() {
    let mut world = World::with_plain_url("a");
    assert_eq!(world.write(), [ConnectTo("a"), Succeed]);

    world.discover_nodes(&["b"]);
    world.set("a", IsDown);
    assert_eq!(
        world.write(),
        [Reuse("a"), ConnectTo("a"), Fail(Unavailable)]
    );
}

#[test]
fn nodes_that_have_left_the_cluster_are_not_tried() {
    let mut world = World::with_cluster_url(&["a"]);
    world.discover_nodes(&["a", "b", "c"]);
    assert_eq!(world.write(), [ConnectTo("a"), Succeed]);

    world.discover_nodes(&["a", "d"]);
    world.set("a", IsDown);
    world.set("d", IsBusy);
    assert_eq!(
        world.write(),
        [Reuse("a"), ConnectTo("a"), ConnectTo("d"), TryAgainLater]
    );
}
