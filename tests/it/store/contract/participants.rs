//! A store records every host that requests a lock, even if another host runs the job.

use std::time::Duration;

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::{Value, json};
use tasklock::model::{Acquire, Attempt, Detail, ReleaseReason, Skip};

use super::{HOUR, MINUTE};
use crate::support::process::catches;
use crate::support::rights::needs;
use crate::support::store::TRY;
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

const DAY: Duration = Duration::from_hours(24);

/// Sends a backdated request for the lock, which another run must be holding.
#[track_caller]
fn record_past_request(host: &Host, who: &str, ago: Duration) {
    let reply = host.client(who).request(Attempt { waited: ago, ..TRY });
    assert!(
        matches!(reply, Acquire::Skipped(Skip::Held(_))),
        "{reply:?}"
    );
}

/// The participants that `tasklock SUBCOMMAND --json job` prints.
fn participants_by_name(host: &Host, subcommand: &str) -> Vec<Value> {
    let shown = host
        .tasklock(&format!("{subcommand} --json job"))
        .run()
        .json();
    let mut participants = shown["participants"].as_array().unwrap().clone();
    participants.sort_by_key(|participant| participant["who"].as_str().map(str::to_owned));
    participants
}

/// A participant is a `user@host` (set here with `--holder`) that has requested the lock. Its `cause`
/// says why it was skipped, and is null if it got the lock.
#[rstest]
#[ignore = "slow"]
fn each_participant_is_shown_with_the_result_of_its_last_request(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let run = |options: &str, code| {
        host.tasklock(&format!("-q --name job {options} -- true"))
            .run()
            .expect_code(code)
            .expect_silent();
    };

    run("--holder a@web1 --once-key k", 0);
    run("--holder a@web2 --once-key k", 75);

    let holder = Job::start(host.tasklock("--name job --holder a@web3 --reason nightly"));
    run("--holder a@web4", 75);
    run("--holder a@web5 --wait 1s", 75);
    let replaced = host
        .tasklock("--name job --holder a@web6 --wait 1h -- true")
        .start_waiting();
    let newer = host
        .tasklock("--name job --holder a@web7 --wait 1h --replace waiting -- true")
        .start_waiting();
    replaced.wait().expect_code(75);
    holder.succeed();
    newer.wait().expect_code(0);

    host.tasklock("pause job 1h --reason upgrade")
        .run()
        .expect_code(0);
    run("--holder a@web8", 75);
    host.tasklock("resume job").run().expect_code(0);

    run("--holder a@web9 --min-hold 1h", 0);
    run("--holder b@web1", 75);

    let shown = participants_by_name(&host, "status");
    assert_eq!(shown, participants_by_name(&host, "history"));
    // The pause belongs to whichever user runs the tests.
    let paused_by = shown[7]["by"].as_str().unwrap();
    assert!(paused_by.contains('@'));
    let results: Vec<_> = shown
        .iter()
        .map(|entry| json!([entry["who"], entry["cause"], entry["by"], entry["reason"]]))
        .collect();
    assert_eq!(
        results,
        [
            json!(["a@web1", null, null, null]),
            json!(["a@web2", "done_for_key", null, null]),
            json!(["a@web3", null, null, null]),
            json!(["a@web4", "held", "a@web3", "nightly"]),
            json!(["a@web5", "held", "a@web3", "nightly"]),
            json!(["a@web6", "replaced", "a@web7", null]),
            json!(["a@web7", null, null, null]),
            json!(["a@web8", "paused", paused_by, "upgrade"]),
            json!(["a@web9", null, null, null]),
            json!(["b@web1", "min_hold", null, null]),
        ]
    );

    // Only a@web5 waited until its time ran out.
    let waits: Vec<_> = shown
        .iter()
        .filter_map(|entry| entry["waited_ms"].as_u64())
        .collect();
    assert!(matches!(waits[..], [900..60_000]), "{waits:?}");

    let paused = format!("  skipped (paused by {paused_by}, reason: upgrade): a@web8 (");
    for args in ["status job", "history job"] {
        host.tasklock(args)
            .run()
            .expect_in_stdout("  skipped (already done): a@web2 (")
            .expect_in_stdout("  skipped (held by a@web3, reason: nightly): a@web4 (")
            .expect_in_stdout("  skipped after waiting ")
            .expect_in_stdout(" (held by a@web3, reason: nightly): a@web5 (")
            .expect_in_stdout("  skipped (replaced by a@web7): a@web6 (")
            .expect_in_stdout(&paused)
            .expect_in_stdout("  skipped (minimum hold of the last run): b@web1 (");
    }
}

#[rstest]
fn a_host_that_misses_two_nights_is_reported_until_it_is_forgotten(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let request_days_ago = |who: &str, days: u32| record_past_request(&host, who, days * DAY);
    let request_now = |who: &str| {
        host.tasklock(&format!("-q --name job --holder {who} -- true"))
            .run()
            .expect_code(75)
            .expect_silent();
    };
    let missing_line = |args: &str| {
        let shown = host.tasklock(args).run().stdout;
        let line = shown.lines().find(|line| line.contains("no longer seen"));
        line.map(str::to_owned)
    };
    host.tasklock("-q --name job --holder root@web0 -- true")
        .run()
        .expect_code(0)
        .expect_silent();
    let _holder = Job::start(host.tasklock("--name job --holder ops@adm"));

    // web1, web2 and web3 run the job nightly. The others must never count as missing: a host that was
    // retired long ago, a user who ran the job by hand, and pods that each appear once.
    for days in [90, 89, 88] {
        request_days_ago("root@retired", days);
    }
    for days in [20, 19, 18] {
        request_days_ago("ann@web2", days);
    }
    for days in [9, 8, 7] {
        request_days_ago(&format!("pod-{days}"), days);
        for who in ["root@web1", "root@web2", "root@web3"] {
            request_days_ago(who, days);
        }
    }

    // A host isn't missing just because another host starts first.
    request_days_ago("root@web1", 6);
    assert_eq!(missing_line("status job"), None);
    request_days_ago("root@web2", 6);
    request_days_ago("root@web3", 6);

    // web3 goes down, and is reported on the second night.
    request_days_ago("root@web1", 5);
    assert_eq!(missing_line("status job"), None);
    request_days_ago("root@web2", 5);
    request_days_ago("root@web1", 4);
    for args in ["status job", "history job"] {
        let line = missing_line(args).unwrap();
        assert!(
            line.starts_with("  no longer seen: root@web3 (20"),
            "{line}"
        );
        assert!(!line.contains(','), "more than one host: {line}");
    }

    // Today, web0, adm, web1 and web2 have requested the lock.
    request_now("root@web1");
    request_now("root@web2");
    for pattern in ["job", "jo?"] {
        let check = |options: &str| {
            host.tasklock(&format!("status --max-age 26h {options} {pattern}"))
                .run()
        };

        let enough = check("--min-hosts 4");
        enough.expect_code(0);
        assert!(
            enough.stdout.starts_with("OK: job: last success: "),
            "{enough}"
        );
        check("--min-hosts 4 -q")
            .expect_code(0)
            .expect_exact_stdout("");

        let too_few = check("--min-hosts 5 -q");
        too_few.expect_code(1).expect_in_stdout(
            ", only 4 of 5 hosts requested the lock in the last 1d2h, missing: root@web3 (20",
        );
        assert!(
            too_few.stdout.starts_with("WARNING: job: last success: "),
            "{too_few}"
        );
    }
    host.tasklock("list")
        .run()
        .expect_in_stdout("  MISSING\n")
        .expect_in_stdout("  web3\n");

    // Forgetting web3 removes it from every view.
    for (hostname, message) in [
        ("web9", "no host named web9 has requested these locks\n"),
        ("web3", "job: root@web3 forgotten\n"),
        ("web3", "no host named web3 has requested these locks\n"),
    ] {
        host.tasklock(&format!("forget --host {hostname} job"))
            .run()
            .expect_code(0)
            .expect_exact_stdout(message);
    }
    host.tasklock("list")
        .run()
        .expect_code(0)
        .expect_not_printed("MISSING");
    assert_eq!(missing_line("status job"), None);
    host.tasklock("status --max-age 26h --min-hosts 5 job")
        .run()
        .expect_code(1)
        .expect_not_printed("web3");

    // A forgotten host can come back.
    request_now("root@web3");
    host.tasklock("status job")
        .run()
        .expect_in_stdout("root@web3");
}

#[rstest]
#[ignore = "slow"]
fn a_run_that_is_killed_while_it_waits_is_shown_as_interrupted(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    needs!(LinuxHost);
    let _holder = Job::start(host.tasklock("--name job --holder web1"));
    let waiter = host
        .tasklock("--name job --holder web2 --wait 1h -- true")
        .start_waiting();
    let delayed = host
        .tasklock("-q --name job --holder web3 --jitter 30d -- true")
        .start();
    // This run sleeps for its random --jitter delay. Wait until it has installed its signal handler.
    wait_until!(catches(delayed.pid(), Signal::SIGTERM));

    for run in [waiter, delayed] {
        run.signal(Signal::SIGTERM);
        run.wait().expect_signal(Signal::SIGTERM);
    }

    // After SIGKILL a run can't record anything, but the store notices that it no longer waits.
    let killed = host
        .tasklock("--name job --holder web4 --wait 1h -- true")
        .start_waiting();
    killed.signal(Signal::SIGKILL);
    killed.wait();

    wait_until!({
        let shown = participants_by_name(&host, "status");
        let interrupted = shown.iter().filter(|entry| entry["cause"] == "interrupted");
        interrupted.count() == 3
    });
    host.tasklock("status job")
        .run()
        .expect_in_stdout("\n  interrupted while waiting: web");
}

#[rstest]
fn status_quotes_names_with_commas_and_shortens_long_names(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let _holder = Job::start(host.tasklock("--name job --holder web1"));
    for who in ["Doe, Jane", &"x".repeat(300)] {
        host.tasklock("-q --name job")
            .args(["--holder", who, "true"])
            .run()
            .expect_code(75);
    }

    let status = host.tasklock("status job").run();

    status.expect_in_stdout("\"Doe, Jane\"");
    // The long name is cut to 60 columns, including the ellipsis.
    status.expect_in_stdout(&("x".repeat(59) + "…"));
    status.expect_not_printed(&"x".repeat(60));
}

/// The store records when each participant (a `user@host`) last tried to run the job. This run started
/// an hour ago, and gives the lock back unused, as it would after Ctrl-C.
#[rstest]
fn a_run_that_cancels_its_grant_is_recorded_with_its_start_time(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut run = host.client("a");
    let reply = run.request(Attempt {
        waited: HOUR,
        ..TRY
    });
    assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");

    run.finish(ReleaseReason::Cancelled);

    let status = run.status_with(Detail::Recent(HOUR));
    assert!(status.ago(status.participants[0].at) >= HOUR);
}

/// A participant is a `user@host` that has requested the lock, and `--min-hosts` counts their hosts. A
/// participant's `cause` says why it hasn't run, and becomes null when it gets the lock.
#[rstest]
fn a_waiter_counts_as_a_participant(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --holder web1"));
    let waiter = host
        .tasklock("--name job --holder web2 --wait 1h -- true")
        .start_waiting();
    let web2 = || participants_by_name(&host, "status").remove(1);

    // The check would otherwise complain about "only 1 of 2 hosts".
    host.tasklock("status --max-age 1h --min-hosts 2 job")
        .run()
        .expect_in_stdout("job: ")
        .expect_not_printed("hosts");
    assert_eq!(web2()["cause"], "waiting");

    holder.succeed();
    waiter.wait().expect_code(0);
    assert_eq!(web2()["cause"], Value::Null);
}

/// A participant is a `user@host` that has requested the lock. When there are too many to keep, the
/// store prefers the regular ones, which have requested it on three different days.
#[rstest]
fn many_one_off_participants_do_not_evict_a_regular_participant(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let _holder = Job::start(host.tasklock("--name job --holder web1"));
    for days in [300, 299, 298] {
        record_past_request(&host, "web2", days * DAY);
    }

    for minutes in (0..250).rev() {
        record_past_request(&host, &format!("pod-{minutes:03}"), minutes * MINUTE);
    }

    // A store keeps at least 100 participants: here web1, web2 and the 98 most recent pods.
    let shown = participants_by_name(&host, "status");
    assert!((100..=200).contains(&shown.len()), "{}", shown.len());
    assert_eq!(shown.last().unwrap()["who"], "web2");
    for (minutes, pod) in shown[..98].iter().enumerate() {
        assert_eq!(pod["who"], format!("pod-{minutes:03}"));
    }

    // The text summarizes them instead of printing a line for each.
    let status = host.tasklock("status job").run();
    assert!(
        status.expect_code(75).stdout.lines().count() < 10,
        "{status}"
    );
}
