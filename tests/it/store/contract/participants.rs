//! Who asks for a lock, even if others run the job.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tasklock::model::{Acquire, Attempt, Detail, ReleaseReason, Skip};
use tasklock::store::Location;

use super::pausing::{tasklock, waiting};
use crate::support::process::catches;
use crate::support::rights::needs;
use crate::support::store::{Client, TIMEOUT};
use crate::support::{Job, wait_until};

promises_of_every_store! {
    each_participant_is_remembered_with_how_its_last_request_ended
    a_host_that_misses_two_nights_is_named
    a_run_that_was_ended_while_it_waited_is_remembered
    a_run_that_gives_its_lock_back_has_asked_when_it_was_started
    a_participant_that_waits_has_asked
    long_names_and_those_with_commas_stay_readable
    regular_participants_outlive_those_that_asked_once
}

/// Lets this participant ask for the lock.
#[track_caller]
fn ask(at: &Location, who: &str, options: &str, code: i32) {
    let run = tasklock(
        at,
        &format!("-q --name job {options} --holder {who} -- true"),
    )
    .run();
    run.expect_code(code).expect_silent();
}

/// The same as if it had been long ago, while another run holds the lock.
fn asked(at: &Location, who: &str, ago: Duration) {
    let reply = Client::new(at, who).request(Attempt {
        waits: false,
        waited: ago,
    });
    assert!(
        matches!(reply, Acquire::Skipped(Skip::Held(_))),
        "{reply:?}"
    );
}

fn participants(at: &Location, subcommand: &str) -> Vec<Value> {
    let shown = tasklock(at, &format!("{subcommand} --json job")).run();
    let mut shown: Value = serde_json::from_str(&shown.stdout).unwrap();
    let mut participants = shown["participants"].as_array_mut().unwrap().split_off(0);
    // Those of the same minute come by name.
    participants.sort_by_key(|it| it["who"].as_str().map(str::to_owned));
    participants
}

fn each_participant_is_remembered_with_how_its_last_request_ended(at: &Location) {
    ask(at, "a@web1", "--once-key k", 0);
    ask(at, "a@web2", "--once-key k", 75);
    let job = Job::start(tasklock(
        at,
        "--name job --holder a@web3 --reason nightly --",
    ));
    ask(at, "a@web4", "", 75);
    ask(at, "a@web5", "--wait 1s", 75);
    let replaced = waiting(at, "--name job --holder a@web6 --wait 1h -- true");
    let newer = waiting(
        at,
        "--name job --holder a@web7 --wait 1h --replace waiting -- true",
    );
    replaced.wait().expect_code(75);
    job.succeed();
    newer.wait().expect_code(0);
    tasklock(at, "pause job 1h --reason upgrade")
        .run()
        .expect_code(0);
    ask(at, "a@web8", "", 75);
    tasklock(at, "resume job").run().expect_code(0);
    ask(at, "a@web9", "--min-hold 1h", 0);
    ask(at, "b@web1", "", 75);

    let shown = participants(at, "status");
    assert_eq!(shown, participants(at, "history"));
    let me = shown[7]["by"].clone();
    let ended = shown
        .iter()
        .map(|it| json!([it["who"], it["cause"], it["by"], it["reason"]]));
    assert_eq!(
        ended.collect::<Vec<_>>(),
        [
            json!(["a@web1", null, null, null]),
            json!(["a@web2", "done_for_key", null, null]),
            json!(["a@web3", null, null, null]),
            json!(["a@web4", "held", "a@web3", "nightly"]),
            json!(["a@web5", "held", "a@web3", "nightly"]),
            json!(["a@web6", "replaced", "a@web7", null]),
            json!(["a@web7", null, null, null]),
            json!(["a@web8", "paused", me, "upgrade"]),
            json!(["a@web9", null, null, null]),
            json!(["b@web1", "min_hold", null, null]),
        ]
    );
    assert!(me.as_str().unwrap().contains('@'));
    let waited: Vec<_> = shown
        .iter()
        .filter_map(|it| it["waited_ms"].as_u64())
        .collect();
    assert!(matches!(waited[..], [900..60_000]), "{waited:?}");

    let status = tasklock(at, "status job").run();
    let history = tasklock(at, "history job").run();
    for line in [
        "  skipped (already done): a@web2 (",
        "  skipped (held by a@web3, reason: nightly): a@web4 (",
        "  skipped after waiting ",
        " (held by a@web3, reason: nightly): a@web5 (",
        "  skipped (replaced by a@web7): a@web6 (",
        &format!(
            "  skipped (paused by {}, reason: upgrade): a@web8 (",
            me.as_str().unwrap()
        ),
        "  skipped (--min-hold of the last run): b@web1 (",
    ] {
        for shown in [&status, &history] {
            assert!(shown.stdout.contains(line), "{line}: {shown}");
        }
    }
}

fn a_host_that_misses_two_nights_is_named(at: &Location) {
    const DAY: Duration = Duration::from_hours(24);
    ask(at, "root@web0", "", 0);
    let _holder = Job::start(tasklock(at, "--name job --holder ops@adm --"));
    let nights = |who: &str, nights: &[u32]| {
        nights.iter().for_each(|night| asked(at, who, DAY * *night));
    };
    let missing = |subcommand: &str| {
        let shown = tasklock(at, subcommand).run().stdout;
        shown
            .lines()
            .find(|line| line.contains("no longer seen"))
            .map(str::to_owned)
    };
    nights("root@retired", &[90, 89, 88]);
    // Who has tried the job by hand does not stand in for the crontab of a host.
    nights("ann@web2", &[20, 19, 18]);
    for night in [9, 8, 7] {
        nights(&format!("pod-{night}"), &[night]);
        ["root@web1", "root@web2", "root@web3"]
            .iter()
            .for_each(|who| nights(who, &[night]));
    }
    // The host that starts last is not missing yet, and neither is one that has skipped one night.
    for night in [6, 5] {
        nights("root@web1", &[night]);
        assert_eq!(missing("status job"), None, "{night}");
        nights("root@web2", &[night]);
        if night == 6 {
            nights("root@web3", &[night]);
        }
    }
    nights("root@web1", &[4]);
    for subcommand in ["status job", "history job"] {
        let line = missing(subcommand).unwrap();
        assert!(
            line.starts_with("  no longer seen: root@web3 (20"),
            "{line}"
        );
        assert!(!line.contains(','), "{line}");
    }

    ask(at, "root@web1", "", 75);
    ask(at, "root@web2", "", 75);
    for pattern in ["job", "jo?"] {
        let probe = |words: &str| {
            tasklock(
                at,
                &format!("status --max-age 26h --min-hosts {words} {pattern}"),
            )
            .run()
        };
        // Someone has tried the job on two other hosts. One of them does not replace web3.
        let enough = probe("3");
        assert!(
            enough
                .expect_code(0)
                .stdout
                .starts_with("OK: job: last success: "),
            "{enough}"
        );
        probe("3 -q").expect_code(0).expect_exact_stdout("");
        let missing = probe("4 -q");
        missing.expect_code(1);
        let text =
            ", only 3 of 4 hosts requested the lock in the last 1d2h, missing: root@web3 (20";
        assert!(
            missing.stdout.starts_with("WARNING: job: last success: "),
            "{missing}"
        );
        assert!(missing.stdout.contains(text), "{missing}");
    }

    let list = || tasklock(at, "list").run().stdout;
    assert!(
        list().contains("  MISSING\n") && list().contains("  web3\n"),
        "{}",
        list()
    );
    for (host, answer) in [
        ("web9", "no host named web9 has requested these locks\n"),
        ("web3", "job: root@web3 forgotten\n"),
        ("web3", "no host named web3 has requested these locks\n"),
    ] {
        let forget = tasklock(at, &format!("forget --host {host} job")).run();
        forget.expect_code(0).expect_exact_stdout(answer);
    }
    assert!(!list().contains("MISSING"), "{}", list());
    assert_eq!(missing("status job"), None);
    tasklock(at, "status --max-age 26h --min-hosts 4 job")
        .run()
        .expect_code(0);
    // It is back.
    ask(at, "root@web3", "", 75);
    assert!(
        tasklock(at, "status job")
            .run()
            .stdout
            .contains("root@web3")
    );
}

fn a_run_that_was_ended_while_it_waited_is_remembered(at: &Location) {
    needs!(LinuxHost);
    let _job = Job::start(tasklock(at, "--name job --holder web1 --"));
    let waiter = waiting(at, "--name job --holder web2 --wait 1h -- true");
    let delayed = tasklock(at, "-q --name job --holder web3 --jitter 30d -- true").start();
    wait_until!(catches(delayed.pid(), Signal::SIGTERM));
    for run in [waiter, delayed] {
        run.signal(Signal::SIGTERM);
        run.wait().expect_signal(Signal::SIGTERM);
    }
    // A run that was killed cannot record it, but the store notices that it no longer waits.
    let killed = waiting(at, "--name job --holder web4 --wait 1h -- true");
    killed.signal(Signal::SIGKILL);
    killed.wait();
    let is_ended = |it: &Value| it["cause"] == "interrupted";
    wait_until!({
        participants(at, "status")
            .iter()
            .filter(|it| is_ended(it))
            .count()
            == 3
    });
    let status = tasklock(at, "status job").run();
    assert!(
        status.stdout.contains("\n  interrupted while waiting: web"),
        "{status}"
    );
}

fn long_names_and_those_with_commas_stay_readable(at: &Location) {
    let _job = Job::start(tasklock(at, "--name job --holder web1 --"));
    for who in ["Doe, Jane", &"x".repeat(300)] {
        tasklock(at, "-q --name job")
            .args(["--holder", who, "true"])
            .run()
            .expect_code(75);
    }
    let status = tasklock(at, "status job").run();
    assert!(status.stdout.contains("\"Doe, Jane\""), "{status}");
    assert!(status.stdout.contains(&("x".repeat(59) + "…")), "{status}");
}

fn a_run_that_gives_its_lock_back_has_asked_when_it_was_started(at: &Location) {
    const HOUR: Duration = Duration::from_hours(1);
    let mut run = Client::new(at, "a");
    assert!(matches!(
        run.request(Attempt {
            waits: false,
            waited: HOUR
        }),
        Acquire::Granted(_)
    ));
    run.finish(ReleaseReason::Cancelled);
    let status = run
        .store
        .admin()
        .status(&run.claim.name, Detail::Recent(HOUR), TIMEOUT)
        .unwrap();
    assert!(status.ago(status.participants[0].at) >= HOUR);
}

fn a_participant_that_waits_has_asked(at: &Location) {
    let job = Job::start(tasklock(at, "--name job --holder web1 --"));
    let waiter = waiting(at, "--name job --holder web2 --wait 1h -- true");
    let probe = tasklock(at, "status --max-age 1h --min-hosts 2 job").run();
    assert!(!probe.stdout.contains("hosts"), "{probe}");
    assert_eq!(participants(at, "status")[1]["cause"], "waiting");
    job.succeed();
    waiter.wait().expect_code(0);
    assert_eq!(participants(at, "status")[1]["cause"], Value::Null);
}

fn regular_participants_outlive_those_that_asked_once(at: &Location) {
    let _job = Job::start(tasklock(at, "--name job --holder web1 --"));
    [300, 299, 298]
        .iter()
        .for_each(|hours| asked(at, "web2", Duration::from_hours(hours * 24)));
    for number in (0..250).rev() {
        asked(at, &format!("pod-{number:03}"), Duration::from_mins(number));
    }
    let mut shown = participants(at, "status");
    assert!((100..=200).contains(&shown.len()), "{}", shown.len());
    assert_eq!(shown.pop().unwrap()["who"], "web2");
    let last = shown
        .iter()
        .take(98)
        .map(|it| it["who"].as_str().unwrap().to_owned());
    let expected = (0..98).map(|number| format!("pod-{number:03}"));
    assert_eq!(last.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    let status = tasklock(at, "status job").run();
    assert!(status.stdout.lines().count() < 10, "{status}");
}
