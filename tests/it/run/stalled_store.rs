//! A delay in the store doesn't move a run into another period. The delay is what these tests are about,
//! so they sleep.

use std::fs::File;
use std::thread;
use std::time::Duration;

use rstest::rstest;
use tasklock::model::Acquire;

use crate::support::proxy::{Mode, Proxy};
use crate::support::store::{SUCCEEDED, TRY};
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// Runs of `--once-per 8s` are in the same period if they start within four seconds.
const JOB: &str = "--name job --once-per 8s";
const STALL: Duration = Duration::from_millis(4500);

/// Keeps the store from answering for [`STALL`], beginning before `action`.
fn stall<T>(host: &Host, store: Store, action: impl FnOnce() -> T) -> T {
    let state_file =
        (store == LockFiles).then(|| File::open(host.locks.file("job.tasklock")).unwrap());
    match &state_file {
        Some(file) => file.lock().unwrap(),
        None => host.redis().freeze(),
    }

    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(STALL);
            match &state_file {
                Some(file) => file.unlock().unwrap(),
                None => host.redis().thaw(),
            }
        });
        action()
    })
}

#[rstest]
#[case::late_reply("--store-timeout 20s")]
#[case::late_reply_to_a_waiter("--store-timeout 20s --wait 1m")]
#[case::abandoned_request("--store-timeout 1s --wait 1m")]
#[ignore = "slow"]
fn a_delayed_request_does_not_repeat_the_job(
    #[case] options: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock(JOB).arg("true").run().expect_code(0);

    let second = stall(&host, store, || {
        host.tasklock(&format!("{JOB} --ttl 10m {options} echo ran"))
            .run()
    });

    second.expect_code(75).expect_exact_stdout("");
    host.expect_free("job");
    assert_eq!(host.client("observer").history().len(), 1);
}

#[test]
#[ignore = "slow"]
fn a_delayed_request_does_not_move_the_start_of_once_since() {
    let host = Host::new(Redis);
    let client = |who| host.client(who).once_since_ago(Duration::from_secs(4));
    client("first").run_job(SUCCEEDED);

    let reply = stall(&host, Redis, || client("second").request(TRY));

    assert!(
        matches!(&reply, Acquire::Skipped(skip) if skip.means_done()),
        "{reply:?}"
    );
    host.expect_free("job");
}

#[rstest]
#[ignore = "slow"]
fn a_success_that_is_recorded_late_does_not_count_for_the_next_period(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let job = Job::start(
        host.tasklock(JOB)
            .args(["--store-timeout", "20s", "--ttl", "10m"]),
    );

    stall(&host, store, || job.succeed());

    host.tasklock(JOB).arg("true").run().expect_code(0);
}

/// The two requests for the lock take longer than the timeout together.
#[test]
#[ignore = "slow"]
fn a_slow_server_does_not_fail_a_healthy_run() {
    let host = Host::new(Redis);
    host.tasklock("--name other true").run().expect_code(0);
    let proxy = Proxy::start(host.redis().address());
    proxy.set(Mode::Delay(Duration::from_millis(2600)));

    let run = host
        .tasklock(JOB)
        .url(&proxy.url())
        .args(["echo", "ran"])
        .run();

    run.expect_code(0).expect_exact_stdout("ran\n");
}

#[test]
#[ignore = "slow"]
fn an_undisturbed_run_sends_no_more_requests_than_one_without_a_period() {
    let host = Host::new(Redis);
    let count_requests = |args| {
        let proxy = Proxy::start(host.redis().address());
        host.tasklock(args)
            .url(&proxy.url())
            .arg("true")
            .run()
            .expect_code(0);
        proxy.requests().len()
    };
    count_requests("--name first");

    assert_eq!(count_requests(JOB), count_requests("--name plain"));
}
