//! A job whose output is recorded can't notice that its log is unwritable, so the hook is told.

use rstest::rstest;

use crate::support::rights::needs;
use crate::support::{Finished, Host, LockFiles, Redis, Store};

fn run_with_hook(host: &Host, script: &str) -> Finished {
    let hook = r#"echo "$TASKLOCK_EVENT $TASKLOCK_MESSAGE" >>sent"#;
    host.shell(script).env("TASKLOCK_NOTIFY", hook).run()
}

fn events(host: &Host) -> Vec<String> {
    let sent = host.work.read("sent");
    sent.lines()
        .map(|line| line.split(' ').next().unwrap().to_owned())
        .collect()
}

#[rstest]
#[case::success(0, &["misconfigured"])]
#[case::failure(3, &["failed", "misconfigured"])]
fn a_full_disk_is_reported_and_the_job_keeps_its_exit_code(
    #[values(LockFiles, Redis)] store: Store,
    #[values("--record-output", "--record-last-line")] option: &str,
    #[case] code: i32,
    #[case] expected: &[&str],
) {
    needs!(LinuxHost);
    let host = Host::new(store);

    let script = format!("tasklock --name job {option} -c 'seq 1000; exit {code}' >/dev/full 2>&1");
    run_with_hook(&host, &script).expect_code(code);

    assert_eq!(events(&host), expected);
    let sent = host.work.read("sent");
    assert!(
        sent.contains("ran, but its output could not be written: no space left"),
        "{sent}"
    );
}

#[rstest]
#[case::lock_files(LockFiles)]
#[ignore = "slow"]
#[case::redis(Redis)]
fn the_jobs_of_a_host_report_a_full_disk_once(#[case] store: Store) {
    needs!(LinuxHost);
    let host = Host::new(store);

    // All tests share the host's record of what was sent to a hook, so this hook has to be unique.
    let script = r#"export TASKLOCK_NOTIFY="$TASKLOCK_NOTIFY # $PWD"
        for name in one two one; do
            tasklock --name $name --record-output --notify-interval 12h -- seq 9 >/dev/full 2>&1
        done"#;
    run_with_hook(&host, script).expect_code(0);

    assert_eq!(events(&host), ["misconfigured"]);
}

#[rstest]
#[case::writable_log("-- seq 1000 >log 2>&1")]
#[case::nothing_to_write("-- true >/dev/full 2>&1")]
#[case::held_back("--output-on-failure -- seq 1000 >/dev/full 2>&1")]
#[case::closed_pipe("-c 'yes; true' 2>&1 | head -n 1")]
#[case::closed_streams("-c 'seq 1000 >&2; true' >&- 2>&-")]
fn output_that_nobody_misses_is_no_problem(#[case] args: &str) {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    run_with_hook(
        &host,
        &format!("tasklock --name job --record-output {args}"),
    )
    .expect_code(0);

    assert_eq!(host.work.read("sent"), "");
}

#[test]
fn a_job_that_turns_recording_off_writes_directly_to_its_log() {
    let host = Host::new(LockFiles);
    host.work.write(
        "config.toml",
        "record-output = true\n[lock.direct]\nrecord-output = false",
    );

    for (name, file_test) in [("direct", "-f"), ("other", "-p")] {
        let script = format!(
            "tasklock --config config.toml --name {name} -- test {file_test} /dev/fd/2 >log 2>&1"
        );
        host.shell(&script).run().expect_code(0);
    }
}
