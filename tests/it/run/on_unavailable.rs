//! `--on-unavailable`: running or skipping the job if the store can't be reached.

use rstest::rstest;

use super::{LOCK_KEY, expect_not_run};
use crate::support::port::free_port;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::{Host, Job, NO_SERVER, Redis, wait_until};

/// `--on-unavailable run` starts the command without the lock, so the command must not see an outer
/// run's values and take them for its own.
#[test]
#[ignore = "slow"]
fn run_starts_the_command_without_a_fence_token_or_slot() {
    let url = format!("redis://127.0.0.1:{}", free_port());
    let host = Host::with_url(&url);
    let mut run = host.tasklock("--name job --store-timeout 1s --on-unavailable run");
    for inherited in ["FENCE", "TOKEN", "SLOT", "NAME"] {
        run = run.env(&format!("TASKLOCK_{inherited}"), "5");
    }

    let finished = run.sh("env | grep ^TASKLOCK_ | sort; exit 9").run();

    finished
        .expect_code(9)
        .expect_in_stderr("connection refused; running without the lock");
    finished.expect_exact_stdout(&format!(
        "TASKLOCK_HELD=0\nTASKLOCK_NAME=job\nTASKLOCK_STORE_TIMEOUT=1s\nTASKLOCK_URL={url}\n"
    ));
}

#[test]
#[ignore = "slow"]
fn run_does_not_report_the_runtime_of_the_command_as_waiting_time() {
    let host = Host::with_url(NO_SERVER);
    let run =
        host.tasklock("--name job --store-timeout 0.2 --on-unavailable run --report /dev/stdout");

    let finished = run.sh("sleep 1.5").run();

    let waited_ms = finished.json()["waited_ms"].as_u64().unwrap();
    assert!(
        u128::from(waited_ms) + 1500 <= finished.elapsed.as_millis(),
        "{finished}"
    );
}

/// `--on-unavailable run` starts the command without the lock. Such a `Job` has the fence 0.
#[test]
#[ignore = "slow"]
fn run_gives_up_an_unconfirmed_lock_and_leaves_the_next_holder_alone() {
    let host = Host::new(Redis);
    // The server grants the lock, but the run never learns that.
    let proxy = Proxy::start(host.redis().address());
    proxy.set(Mode::SwallowReplies);
    let run = host.tasklock("--name job --store-timeout 1s --on-unavailable run");

    let without_lock = Job::start(run.url(&proxy.url()));
    assert_eq!(without_lock.fence, 0);
    wait_until!(host.redis().number(&["EXISTS", LOCK_KEY]) == 0);

    let holder = Job::start(host.tasklock("--name job --ttl 12s"));
    without_lock.exit_with(7).expect_code(7);
    host.expect_held("job");
    holder.exit_with(7).expect_code(7).expect_silent();
}

#[rstest]
#[case::default("", 75)]
#[case::custom("-E 9", 9)]
#[ignore = "slow"]
fn skip_exits_with_the_code_of_a_skipped_run(#[case] option: &str, #[case] code: i32) {
    let host = Host::with_url(NO_SERVER);
    let args = format!("--name job --store-timeout 0.2 --on-unavailable skip {option} echo ran");

    host.tasklock(&args)
        .run()
        .expect_error(code, "tasklock: skipped: cannot reach ");
}

/// A missing password is a mistake in the setup (77), not an outage. Skipping would hide it forever.
#[test]
fn skip_does_not_apply_to_a_missing_password() {
    let host = Host::with_server(Server::with().password("s3cret").start());

    expect_not_run(
        host.tasklock("--name job --on-unavailable skip"),
        77,
        "NOAUTH",
    );
}
