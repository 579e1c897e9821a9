//! What all subcommands do with unprintable text and with output that can't be written.

use rstest::rstest;

use super::run_job_exiting_with;
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, Store};

#[rstest]
fn control_characters_in_a_holder_or_reason_are_never_printed(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    // These sequences set the window title and clear the screen.
    let escapes = "\u{1b}]0;x\u{7}\u{9b}2J";
    let job = host.tasklock(&format!("--name job --reason {escapes} --holder {escapes}"));
    job.clone().arg("true").run().expect_code(0);
    let _holder = Job::start(job);

    for args in [
        "status job",
        "list",
        "history job",
        "--name job --report /dev/stdout true",
        "stop --wait 0 job",
    ] {
        let run = host.tasklock(args).run();

        let output = format!("{}{}", run.stdout, run.stderr).replace('\n', "");
        assert!(!output.is_empty(), "{args}");
        assert!(!output.contains(char::is_control), "{args}: {run}");
    }
}

/// U+202E would make a terminal show the rest of the line backwards.
#[rstest]
fn a_right_to_left_override_in_a_name_is_not_printed(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "a\u{202e}b", 0);

    let forget = host.tasklock("forget a\u{202e}b").run();

    forget.expect_code(0).expect_not_printed("\u{202e}");
    assert!(forget.stdout.ends_with(": forgotten\n"), "{forget}");
}

/// A reader such as `head` may stop early on purpose. 71 is the exit code for a system error.
#[test]
fn a_closed_pipe_is_no_error_but_a_full_disk_is() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "job", 0);

    for args in [
        "status job",
        "list",
        "list --json",
        "history job",
        "list --format prometheus",
        "--help",
        "config",
    ] {
        let piped = host
            .shell(&format!(
                "{{ tasklock {args}; echo exit $? >&2; }} | head -0"
            ))
            .run();
        assert_eq!(piped.stderr, "exit 0\n", "{args}");

        host.shell(&format!("tasklock {args} > /dev/full"))
            .run()
            .expect_code(71)
            .expect_in_stderr("no space left on device");
    }
}
