//! docs/redis.md, except for the commands for Redis itself, which [`super::advice`] runs.

use crate::recipes::manual::block;
use crate::recipes::shell::{hold, run_bash, with_config};
use crate::support::{Host, Redis};

#[test]
fn an_environment_with_another_key_prefix_has_its_own_locks() {
    let host = Host::new(Redis);
    let config = block("docs/redis.md", "Two environments on one Redis");
    let _production = hold(&host, "backup");

    let staging = with_config(
        &host,
        &config,
        "tasklock --name backup true && tasklock list",
    )
    .run();

    staging.expect_code(0).expect_in_stdout("backup  free");
}

#[test]
fn forget_deletes_only_the_records_of_the_matching_locks() {
    let host = Host::new(Redis);
    let run_once = |name: &str| {
        host.tasklock(&format!("--name {name} --once-key v1 true"))
            .run()
    };
    for name in ["deploy-a", "deploy-b", "backup"] {
        run_once(name).expect_code(0);
    }

    let forget = run_bash(&host, &block("docs/redis.md", "Delete old records"));

    forget.expect_code(0).expect_exact_stdout(
        "deploy-a: forgotten, so its job can run again (--once-key)\n\
         deploy-b: forgotten, so its job can run again (--once-key)\n",
    );
    run_once("deploy-a").expect_code(0);
    run_once("backup").expect_code(75);
}
