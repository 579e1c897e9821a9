//! What `status --late` tells the person on call.

use std::fs;
use std::os::unix::fs::symlink;

use jiff::{SignedDuration, Timestamp};
use rstest::rstest;
use tasklock::model::{Fence, OutputChange, SavedOutput};

use crate::commands::mark_as_unreadable_format;
use crate::support::chat::Chat;
use crate::support::rights::needs;
use crate::support::store::{self, TIMEOUT};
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
fn a_message_gives_the_reason_and_the_check_says_what_to_do(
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

    let reason = if hangs {
        "still running on"
    } else {
        "nothing has started it since 09:00"
    };
    assert!(
        message.starts_with(&format!("\"job\" is late (due 10:00): {reason}")),
        "{message}"
    );
    assert!(
        message.contains("run: tasklock status --late;"),
        "{message}"
    );
    for (fragment, is_expected) in [
        ("schedule: 1h, last success: 09:00:", true),
        ("last run by root@web1", true),
        ("tasklock logs job", false),
        ("tasklock stop job", hangs),
        ("may have been moved or removed", !hangs),
        ("tasklock forget job", !hangs),
    ] {
        assert_eq!(
            check.stdout.contains(fragment),
            is_expected,
            "{fragment}: {check}"
        );
    }
}

#[test]
fn a_job_that_keeps_failing_only_counts_as_hung_once_a_run_is_out_of_time() {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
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

/// The job is due at 10:00, and late at 11:30.
#[rstest]
#[case::began_before_it_was_late("11:29", "11:31", true)]
#[case::has_just_started_again("11:45", "11:46", false)]
#[case::has_had_its_time("11:45", "13:16", true)]
fn stopping_is_only_advised_for_a_run_that_may_be_the_cause(
    #[case] started_at: &str,
    #[case] checked_at: &str,
    #[case] is_advised: bool,
) {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let set_time = |time| host.clock().set(&format!("2019-01-07T{time}Z"));
    set_time("09:00");
    host.tasklock("--name job --schedule 1h true").run();
    set_time(started_at);
    let _running = Job::start(host.tasklock("--name job --ttl 12h"));

    set_time(checked_at);
    let (check, message) = alert(&host, "");

    check.expect_in_stdout("held by");
    assert_eq!(message.contains("still running"), is_advised, "{message}");
    for fragment in ["still running", "tasklock stop job"] {
        assert_eq!(check.stdout.contains(fragment), is_advised, "{check}");
    }
}

/// The `@` makes the text for a chat longer than the message.
#[rstest]
#[case::with_reasons(6, false)]
#[case::cut(60, true)]
fn a_webhook_gets_a_line_for_each_job_and_the_next_step_once(
    #[case] count: usize,
    #[case] is_cut: bool,
) {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let chat = Chat::http(&[]);
    host.clock().set("2019-01-07T09:00Z");
    for number in 0..count {
        let args = format!("--name import-of-the-shop@branch@{number} --schedule 1h true");
        host.tasklock(&args).run().expect_code(0);
    }

    host.clock().set("2019-01-07T12:00Z");
    let check = host
        .tasklock("status --late --alert")
        .env("TASKLOCK_NOTIFY", chat.url());
    check.env("TASKLOCK_NOTIFY_INTERVAL", "12h").run();
    let (_, message) = alert(&host, "");

    let text = chat.only_message().text();
    let (jobs, closing): (Vec<_>, Vec<_>) = text.lines().partition(|line| line.starts_with('"'));
    assert!(text.len() < 1900, "{text}");
    assert_eq!(text.matches("import-of").count(), jobs.len(), "{text}");
    assert_eq!(jobs.len() < count, is_cut, "{text}");
    assert_eq!(
        closing[0] == format!("and {} more", count - jobs.len()),
        is_cut,
        "{text}"
    );
    assert!(
        closing[closing.len() - 2].ends_with("tasklock status --late"),
        "{text}"
    );
    assert!(text.ends_with("repeats are held back for 12h"), "{text}");

    assert_eq!(message.lines().count(), 1, "{message}");
    for text in [text, message] {
        assert_eq!(text.matches("run: tasklock").count(), 1, "{text}");
    }
}

#[rstest]
#[case::all_jobs("", "no job is being watched yet: ")]
#[case::pattern("backup-*", "no job that matches \"backup-*\" is being watched yet: ")]
fn a_new_setup_is_told_that_nothing_is_watched_yet(#[case] names: &str, #[case] start: &str) {
    let (check, message) = alert(&Host::new(LockFiles), names);

    check.expect_code(1);
    assert!(message.starts_with(start), "{message}");
}

#[rstest]
fn a_data_loss_explains_an_empty_store_for_a_while(
    #[values("0", "12h")] interval: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    // All tests share the file in which the host remembers the store's marker. With a date in the distant past,
    // any other test could delete our marker as expired.
    let yesterday = (Timestamp::now() - SignedDuration::from_hours(24)).strftime("%F");
    let messages_at = |time: &str| {
        host.clock().set(&format!("{yesterday}T{time}Z"));
        host.work.write("sent", "");
        let check = host
            .tasklock("status --late --alert")
            .env("TASKLOCK_NOTIFY_INTERVAL", interval);
        check
            .env(
                "TASKLOCK_NOTIFY",
                host.own_hook("printenv TASKLOCK_MESSAGE >>sent"),
            )
            .run();
        host.work.read("sent")
    };
    host.tasklock("--name job --schedule 1d true").run();
    assert_eq!(messages_at("09:00"), "");

    host.lose_data();

    let loss = messages_at("09:15");
    assert!(
        loss.contains("has lost its data, so") && loss.lines().count() == 1,
        "{loss}"
    );
    assert_eq!(messages_at("09:30"), "");
    assert!(messages_at("21:30").starts_with("no job is being watched"));
}

#[test]
fn a_link_that_another_program_has_named_like_a_lock_file_is_passed_over() {
    let host = Host::new(LockFiles);
    host.tasklock("--name job --schedule 1h true").run();
    symlink("4121", host.locks.file("other.lock")).unwrap();

    for args in ["status --late", "list"] {
        let run = host.tasklock(args).run();
        run.expect_code(0)
            .expect_silent()
            .expect_not_printed("other");
    }
    host.tasklock("status other")
        .run()
        .expect_error(78, "is a symbolic link");

    fs::rename(host.locks.file("other.lock"), host.locks.file("job.lock")).unwrap();
    let check = host.tasklock("status --late").run();
    check.expect_code(78).expect_in_stdout("UNKNOWN: job");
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
    assert!(message.contains("\"b\" is late"), "{message}");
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

#[rstest]
fn logs_is_suggested_once_the_hung_run_has_saved_output(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let hung = Job::start(host.tasklock("--name job --schedule 1h --late-after 1ms"));
    let mut uploader = store::open(&host.url);

    // The first record is what an earlier run has left behind.
    for (fence, is_suggested) in [(hung.fence - 1, false), (hung.fence, true)] {
        let record = SavedOutput {
            fence: Fence(fence),
            text: "dumping".to_owned(),
            ..SavedOutput::default()
        };
        let upload = OutputChange::Upload { record };
        uploader
            .admin()
            .change_output(&store::name("job"), &upload, TIMEOUT)
            .unwrap();

        let check = host.tasklock("status --late").run();

        check.expect_in_stdout("tasklock stop job");
        assert_eq!(check.stdout.contains("tasklock logs job"), is_suggested);
    }
}
