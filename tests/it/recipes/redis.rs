//! docs/redis.md, except for the commands for Redis itself, which [`super::advice`] runs.

use rstest::rstest;

use crate::recipes::manual::{block, exact_blocks};
use crate::recipes::shell::{bash, hold, run_bash, with_config};
use crate::support::redis::Server;
use crate::support::rights::leave_out;
use crate::support::sentinel::{MASTER, Watched, role};
use crate::support::{Host, Job, Redis, wait_until};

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

/// The recipe is `tasklock forget 'preview-*'`, and docs/ci.md suggests the name `deploy-staging`.
#[test]
fn forget_deletes_only_the_records_of_the_matching_locks() {
    let host = Host::new(Redis);
    let run_once = |name: &str| {
        host.tasklock(&format!("--name {name} --once-key v1 true"))
            .run()
    };
    for name in ["preview-a", "preview-b", "deploy-staging"] {
        run_once(name).expect_code(0);
    }

    let forget = run_bash(&host, &block("docs/redis.md", "Delete old records"));

    forget.expect_code(0).expect_exact_stdout(
        "preview-a: forgotten, so its job can run again (--once-key)\n\
         preview-b: forgotten, so its job can run again (--once-key)\n",
    );
    run_once("preview-a").expect_code(0);
    run_once("deploy-staging").expect_code(75);
}

/// The recipe pauses all locks on the old server, with the reason "Redis has moved", and waits for
/// their holders. Replication copies both that pause and the record that v1 is done.
#[rstest]
fn a_move_waits_for_running_jobs_and_closes_the_old_server(
    #[values(false, true)] keeps_records: bool,
) {
    let old = Host::with_server(
        Server::with()
            .config("repl-diskless-sync-delay", "0")
            .start(),
    );
    let new = Host::with_server(Server::with().persistent().start());
    let job = Job::start(old.tasklock("--name deploy --once-key v1"));

    let recipe = block("docs/redis.md", "How do I move to another Redis server?");
    let mut pause = bash(&old, &recipe)
        .env("OLD_URL", &old.url)
        .env("NEW_URL", &new.url)
        .start();
    pause.wait_for_stdout("held by");
    assert!(pause.is_running());
    job.succeed();
    pause.wait().expect_code(0);

    if keeps_records {
        let port = old.redis().address().port().to_string();
        new.redis().command(&["REPLICAOF", "127.0.0.1", &port]);
        wait_until!(new.redis().info("replication")["master_link_status"] == "up");
        new.redis().command(&["REPLICAOF", "NO", "ONE"]);
        new.tasklock("resume *").run().expect_code(0);
    }

    let missed_host = old.tasklock("--name deploy true").run();
    missed_host
        .expect_code(75)
        .expect_in_stderr("Redis has moved");
    let repeated = new.tasklock("--name deploy --once-key v1 true").run();
    repeated.expect_code(if keeps_records { 75 } else { 0 });
    new.tasklock("--name deploy --once-key v2 true")
        .run()
        .expect_code(0);
}

/// Each job has its own lock, and takes it while the failover is in progress. If the old master had
/// accepted that write, the new master would let the job run again.
#[rstest]
#[case::with_a_pause(false)]
#[case::coordinated(true)]
#[ignore = "slow"]
fn no_job_is_repeated_after_a_planned_failover(#[case] is_coordinated: bool) {
    let watched = Watched::with(|server| server.password("secret"), |sentinel| sentinel);
    let old = watched.master();
    let [with_pause, coordinated] = exact_blocks("docs/redis.md", "A planned failover");
    let version = old.info("server").remove("valkey_version");
    let major = version.and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    if is_coordinated && major < Some(9) {
        return leave_out("Valkey 9");
    }
    let host = Host::with_url(&watched.url().replace("//", "//:secret@"));
    let run = |number: usize| {
        let job = host.tasklock(&format!("--name job-{number} --min-hold 1h true"));
        job.run()
    };

    let recipe = if is_coordinated {
        coordinated
    } else {
        with_pause
    };
    bash(&host, &recipe.replace("mymaster", MASTER))
        .env(
            "MASTER_URL",
            format!("redis://default:secret@{}", old.address()),
        )
        .env(
            "SENTINEL_URL",
            format!("redis://{}", watched.sentinels[0].address()),
        )
        .run()
        .expect_code(0);
    let mut succeeded = Vec::new();
    let mut number = 0;
    wait_until!({
        number += 1;
        if run(number).code == Some(0) {
            succeeded.push(number);
        }
        role(old) == "slave" && !succeeded.is_empty()
    });

    for number in succeeded {
        run(number).expect_code(75);
    }
}
