//! docs/guarantees.md

use std::thread::sleep;
use std::time::Duration;

use rstest::rstest;

use crate::recipes::manual::exact_blocks;
use crate::recipes::shell::{run_bash, stub};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun, SkipsSucceed};
use crate::support::rights::needs_tools;
use crate::support::{Cmd, Host, Redis};

/// The recipe updates the row unless it has a higher fence, and prints 1 if the write was accepted.
#[test]
fn the_database_accepts_a_repeated_fencing_token_but_not_an_older_one() {
    needs_tools!("sqlite3");
    let [update, _] = exact_blocks("docs/guarantees.md", "The fencing token");
    let mut sql =
        "CREATE TABLE report (id, total, fence BIGINT); INSERT INTO report VALUES (1, 0, 0);\n"
            .to_owned();
    for fence in ["7", "9", "9", "8"] {
        sql += &update.replace(":fence", fence);
    }

    let accepted = Cmd::new("sqlite3").arg(":memory:").input(&sql).run();

    accepted.expect_exact_stdout("1\n1\n1\n0\n");
}

fn host_with_check_script() -> Host {
    let host = Host::new(Redis);
    let [_, check] = exact_blocks("docs/guarantees.md", "The fencing token");
    stub(&host, "check.sh", &check);
    host
}

/// `check.sh` calls `tasklock check`, which exits with 79 unless `TASKLOCK_TOKEN` is the holder's
/// token.
#[rstest]
fn the_check_passes_only_for_the_holder(
    #[values(Alone, InAnotherRun, SkipsSucceed)] surroundings: Surroundings,
) {
    let host = host_with_check_script();
    let run = |script| surroundings.bash(&host, script).run();

    run("tasklock --name job ./check.sh").expect_code(0);
    run("tasklock --name job env TASKLOCK_TOKEN=something ./check.sh").expect_code(79);
    run("TASKLOCK_NAME=job ./check.sh").expect_code(79);
    run_bash(
        &host,
        "TASKLOCK_NAME=job TASKLOCK_TOKEN=something ./check.sh",
    )
    .expect_code(79);
}

/// `check.sh` calls `tasklock check --store-timeout 30s`. The default timeout is five seconds.
#[test]
#[ignore = "slow"]
fn the_check_waits_out_an_outage_that_exceeds_the_default_timeout() {
    let host = host_with_check_script();
    let mut gate = host.work.gate("gate");
    let mut run = host
        .tasklock("--name job")
        .sh("echo up; read _ <gate; ./check.sh")
        .start();
    run.wait_for_stdout("up\n");

    host.redis().freeze();
    gate.open();
    sleep(Duration::from_secs(7));
    host.redis().thaw();

    run.wait().expect_code(0);
}
