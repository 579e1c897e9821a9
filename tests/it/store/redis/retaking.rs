//! What a holder restores along with its lock, and what `check` and `release` say until it has done so.

use rstest::rstest;

use crate::store::{LOCK_KEY, STATE_KEY, read_record, write_record};
use crate::support::store::SUCCEEDED;
use crate::support::{Gate, Host, Job, Redis, Running, process, wait_until};

/// The two ways in which a process holds a lock for `job.sh`.
const RUN: &str = "tasklock --name job --on-lost continue sh job.sh";
const WHILE: &str = "tasklock acquire job --on-lost continue --while $$ && . ./job.sh";

/// Starts a job that runs `tasklock SUBCOMMAND` once the gate is opened, and prints the exit code.
fn start_caller(host: &Host, way: &str, subcommand: &str) -> (Running, Gate) {
    let gate = host.work.gate("gate");
    let job = format!("echo ready; read _ < gate; tasklock {subcommand}; echo code $?");
    host.work.write("job.sh", job);

    let mut caller = host.shell(way).start();
    caller.wait_for_stdout("ready");
    (caller, gate)
}

fn freeze_holder(host: &Host) -> i32 {
    let pid = host.redis().first_slot().holder.pid as i32;
    process::freeze(pid);
    pid
}

#[test]
fn a_holder_leaves_a_higher_sequence_and_another_schedule_alone() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --slots 2 --sequence 5 --schedule 1d"));
    let newer = host.tasklock("--name job --slots 2 --sequence 6 --schedule 1h true");
    newer.run().expect_code(0);
    let records = || ["sequences", "schedule"].map(|field| read_record(host.redis(), field));
    let before = records();

    host.redis().command(&["HDEL", STATE_KEY, "0"]);
    job.succeed();

    assert_eq!(records(), before);
}

/// The snapshot shows either the caller's lease as expired, or an earlier holder's lease as valid.
#[rstest]
#[case::check_in_a_run(RUN, "check")]
#[case::check_in_a_script(WHILE, "check")]
#[case::release(WHILE, "release")]
fn a_snapshot_is_not_taken_for_a_lost_lock(
    #[case] way: &str,
    #[case] subcommand: &str,
    #[values(false, true)] shows_earlier_holder: bool,
) {
    let host = Host::new(Redis);
    let server = host.redis();
    let mut earlier = host.client("earlier").holding();
    let mut snapshot = read_record(server, "0");
    earlier.finish(SUCCEEDED);
    let (mut caller, mut gate) =
        start_caller(&host, way, &format!("{subcommand} job --store-timeout 10m"));
    let holder = freeze_holder(&host);
    if !shows_earlier_holder {
        snapshot = read_record(server, "0");
        snapshot["ends"] = snapshot["since"].clone();
    }

    host.lose_data();
    write_record(server, "0", &snapshot.to_string());
    server.command(&["CONFIG", "RESETSTAT"]);
    gate.open();
    wait_until!(server.info("commandstats").contains_key("cmdstat_time"));
    process::thaw(holder);

    caller.wait_for_stdout("code 0");
}

/// The holder's next regular renewal would come after the timeout of `check`.
#[rstest]
#[ignore = "slow"]
fn check_wakes_its_holder_after_a_flush(#[values(RUN, WHILE)] way: &str) {
    let host = Host::new(Redis);
    let (mut caller, mut gate) = start_caller(&host, way, "check job");
    wait_until!(host.redis().subscriber_count() == 1);
    host.expect_held("job");

    host.lose_data();
    gate.open();

    caller.wait_for_stdout("code 0");
}

#[rstest]
#[case::freed_by_force(|host: &Host| {
    host.client("admin").force_unlock();
    host.client("later").run_job(SUCCEEDED);
    None
})]
#[case::taken_over_after_its_lease(|host: &Host| {
    let mut slot = read_record(host.redis(), "0");
    slot["ends"] = slot["since"].clone();
    write_record(host.redis(), "0", &slot.to_string());
    host.redis().command(&["DEL", LOCK_KEY]);
    Some(Job::start(host.tasklock("--name job")))
})]
#[ignore = "slow"]
#[case::taken_over_after_a_data_loss(|host: &Host| {
    host.redis().restart();
    Some(Job::start(host.tasklock("--name job")))
})]
fn check_does_not_wait_for_its_timeout_after_a_real_loss(
    #[values(RUN, WHILE)] way: &str,
    #[case] lose_lock: fn(&Host) -> Option<Job>,
) {
    let host = Host::new(Redis);
    let (mut caller, mut gate) = start_caller(&host, way, "check job --store-timeout 10m");
    freeze_holder(&host);

    let _successor = lose_lock(&host);
    gate.open();

    caller.wait_for_stdout("code 79");
}
