//! Changes to a site that already uses tasklock.

use super::{Site, block};

#[test]
fn environments_with_another_prefix_have_their_own_locks() {
    let site = Site::new();
    let config = block("docs/redis.md", "Two environments on one Redis");
    let config = config.replace("redis://redis.example.com", &site.server.url());
    let file = site.scratch.write("config.toml", config);
    let _production = site.holder("backup");
    let staging = site.script("unset TASKLOCK_URL; tasklock --name backup true && tasklock list");
    let staging = staging.env("TASKLOCK_CONFIG", file).run();
    assert!(
        staging.expect_code(0).stdout.contains("backup  free"),
        "{staging}"
    );
}
