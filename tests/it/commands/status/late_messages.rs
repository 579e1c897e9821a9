//! What `status --late` tells the person on call.

use rstest::rstest;

use crate::commands::mark_as_unreadable_format;
use crate::support::rights::needs;
use crate::support::{Finished, Host, Job, LockFiles, Redis, Store};

fn add_late_job(host: &Host, name: &str) {
    let args = format!("--name {name} --schedule 1h --late-after 1ms false");
    host.tasklock(&args).run().expect_code(1);
}

/// Returns the check, and the message that it has sent, if any.
fn alert(host: &Host, names: &str) -> (Finished, String) {
    host.work.write("message", "");
    let check = host
        .tasklock(&format!("status --late --alert {names}"))
        .env("TZ", "UTC")
        .env(
            "TASKLOCK_NOTIFY",
            host.own_hook("printenv TASKLOCK_MESSAGE >message"),
        )
        .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
        .run();
    (check, host.work.read("message"))
}

#[rstest]
fn a_message_leads_with_the_job_and_says_what_to_do(
    #[values(false, true)] hangs: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-07T09:00Z");
    let run = host.tasklock("--name job --holder root@web1 --schedule 1h true");
    run.run().expect_code(0);
    let _hung = hangs.then(|| Job::start(host.tasklock("--name job --ttl 12h")));

    host.clock().set("2019-01-07T12:00Z");
    let (check, message) = alert(&host, "");

    assert!(
        message.starts_with("\"job\" is overdue (due 10:00:"),
        "{message}"
    );
    for (fragment, is_expected) in [
        ("schedule: 1h, last success: 09:00:", true),
        ("last run by root@web1", true),
        ("tasklock logs job", hangs),
        ("tasklock stop job", hangs),
        ("may have been moved or removed", !hangs),
        ("tasklock forget job", !hangs),
    ] {
        assert_eq!(
            message.contains(fragment),
            is_expected,
            "{fragment}: {message}"
        );
        assert_eq!(
            check.stdout.contains(fragment),
            is_expected,
            "{fragment}: {check}"
        );
    }
}

#[rstest]
fn a_job_that_keeps_failing_only_counts_as_hung_once_a_run_is_out_of_time(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-07T09:00Z");
    host.tasklock("--name job --schedule 5m false").run();
    host.clock().set("2019-01-07T11:00Z");
    let _next = Job::start(host.tasklock("--name job --ttl 12h"));

    let check = host.tasklock("status --late");
    check
        .clone()
        .run()
        .expect_in_stdout("its last run failed: exit 1")
        .expect_not_printed("tasklock stop");

    host.clock().set("2019-01-07T12:31Z");
    check.run().expect_in_stdout("tasklock stop job");
}

#[rstest]
fn an_unreadable_lock_gets_its_own_line_and_hides_no_other(
    #[values("", "a b c")] names: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    add_late_job(&host, "a");
    add_late_job(&host, "b");
    host.tasklock("--name c --schedule 1h true")
        .run()
        .expect_code(0);
    mark_as_unreadable_format(&host, "a");

    let (check, message) = alert(&host, names);

    check.expect_code(78);
    for line in ["UNKNOWN: a: ", "WARNING: b: ", "OK: c: "] {
        check.expect_in_stdout(line);
    }
    assert!(message.contains("\"a\" could not be read"), "{message}");
    assert!(message.contains("\"b\" is overdue"), "{message}");
}

#[rstest]
fn each_damaged_state_file_is_reported_once(#[values("", "a b")] names: &str) {
    let host = Host::new(LockFiles);
    for name in ["a", "b"] {
        let run = host.tasklock(&format!("--name {name} --schedule 1h true"));
        run.run().expect_code(0);
    }

    for name in ["a", "b"] {
        let file = format!("{name}.tasklock");
        host.locks
            .write(&file, host.locks.read(&file) + "damaged\n");

        let (_, message) = alert(&host, names);

        assert!(message.contains(&file), "{message}");
        assert_eq!(message.matches("is corrupt").count(), 1, "{message}");
    }
}

#[rstest]
fn json_has_the_participants_of_a_job_that_is_on_time(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let run = host.tasklock("--name job --holder root@web1 --schedule 1h true");
    run.run().expect_code(0);

    let lock = host.tasklock("status --late --json").run().json();

    assert_eq!(lock["participants"][0]["who"], "root@web1");
}
