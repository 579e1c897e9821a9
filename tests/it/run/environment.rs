//! The environment variables that tasklock passes to the command.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use rstest::rstest;

use crate::support::{Host, LockFiles, Redis, Store};

/// Values from an outer run must not reach the command. The fence is the growing fencing token, the
/// token identifies the holder, and the chain lists the locks of this run and any outer runs.
#[rstest]
fn the_command_gets_its_own_name_fence_token_and_slot(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let print = |options: &str, variables: &str| {
        let mut run = host.tasklock(&format!("--name job {options}"));
        for name in ["NAME", "FENCE", "TOKEN", "SLOT", "HELD"] {
            run = run.env(&format!("TASKLOCK_{name}"), "inherited");
        }
        run.sh(&format!("echo {variables}"))
            .run()
            .stdout
            .trim()
            .to_owned()
    };

    let lock = "$TASKLOCK_NAME $TASKLOCK_HELD ${TASKLOCK_SLOT-unset}";
    assert_eq!(print("", lock), "job 1 unset");
    assert_eq!(print("--slots 2", lock), "job 1 0");

    let first_fence: u64 = print("", "$TASKLOCK_FENCE").parse().unwrap();
    let second_fence: u64 = print("", "$TASKLOCK_FENCE").parse().unwrap();
    assert!(first_fence < second_fence);

    assert_eq!(print("", "$TASKLOCK_TOKEN").len(), 32);
    for unique_to_each_run in ["$TASKLOCK_TOKEN", "$TASKLOCK_CHAIN"] {
        assert_ne!(print("", unique_to_each_run), print("", unique_to_each_run));
    }
}

/// `TASKLOCK_CHAIN` lists the locks that outer runs hold.
#[rstest]
#[case::not_utf8(b"x\xff")]
#[case::empty_entries(b",,,")]
fn a_malformed_chain_is_ignored(#[case] chain: &[u8]) {
    let host = Host::new(LockFiles);
    let chain = OsString::from_vec(chain.to_vec());

    let run = host
        .tasklock("--name job true")
        .env("TASKLOCK_CHAIN", chain)
        .run();

    run.expect_code(0).expect_silent();
}

/// A `tasklock check` inside the command has to find the same lock, even from another directory.
#[test]
fn only_the_store_options_are_passed_on_to_the_command() {
    let host = Host::new(LockFiles);
    let other_url = format!("local:{}", host.work.path().display());
    let url_file = host.work.write("url", &other_url);
    let print_settings =
        "env | grep -E 'TASKLOCK_(URL|URL_FILE|KEY_PREFIX|STORE_TIMEOUT|CONFIG|QUIET|TTL)=' | sort";

    for (options, expected) in [
        ("", format!("TASKLOCK_URL={}\n", host.url)),
        (
            &format!("--url {other_url}"),
            format!("TASKLOCK_URL={other_url}\n"),
        ),
        (
            "--url-file url --key-prefix p:",
            format!(
                "TASKLOCK_KEY_PREFIX=p:\nTASKLOCK_URL_FILE={}\n",
                url_file.display()
            ),
        ),
    ] {
        let run = host.tasklock(&format!("--name job -q --ttl 9s {options}"));

        run.sh(print_settings).run().expect_exact_stdout(&expected);
    }
}
