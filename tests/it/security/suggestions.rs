//! Pastes the commands that tasklock suggests into each shell.

use std::collections::BTreeSet;

use rstest::rstest;

use super::planted_records::{lock_records, plant};
use super::{HOSTILE_NAMES, expect_no_marker};
use crate::support::rights::needs_tools;
use crate::support::{Host, LockFiles, Redis};

/// The commands in `text`, as a reader would copy them.
pub(super) fn suggested_commands(text: &str) -> BTreeSet<String> {
    let mut commands = BTreeSet::new();
    for (start, _) in text.match_indices("run: tasklock ") {
        let mut command = text[start + "run: ".len()..].lines().next().unwrap();
        for end in [
            "; schedule: ",
            "; last success",
            "; to stop it",
            "; if ",
            "; checked on",
            "); ",
        ] {
            command = command.split(end).next().unwrap();
        }
        commands.insert(command.to_owned());
    }
    commands
}

/// Has a late check, an alert, `doctor` and `release` each suggest a command for the lock `name`, whose pipeline has
/// that name too.
fn commands_for(name: &str) -> BTreeSet<String> {
    let host = Host::new(Redis);
    plant(&host, name, &lock_records(false));
    let check = host.tasklock("status --late").run();
    host.tasklock("status --max-age 1ms --alert *")
        .env(
            "TASKLOCK_NOTIFY",
            host.own_hook("printenv TASKLOCK_MESSAGE >message"),
        )
        .run();

    host.lose_data();
    let step = host
        .tasklock("--keep 1h")
        .args([format!("--name={name}"), format!("--step-of={name}")]);
    step.arg("true").run().expect_code(0);
    let release = host
        .tasklock("release --token someone-else --")
        .arg(name)
        .run();

    host.tasklock("pause * 1h").run().expect_code(0);
    let doctor = host.tasklock("doctor").env("COLUMNS", "1000").run();

    let text = host.work.read("message") + &check.stdout + &release.stderr + &doctor.stdout;
    let commands = suggested_commands(&text);
    assert_eq!(commands.len(), 4, "{text}");
    commands
}

/// Returns the values that tasklock would get from `commands`, without its subcommands and options.
fn paste(shell: &str, commands: &BTreeSet<String>) -> Vec<String> {
    let host = Host::new(LockFiles);
    host.work
        .program("tasklock", "#!/bin/sh\nshift; printf '%s\\n' \"$@\"");
    let script = String::from_iter(commands.iter().map(|command| format!("./{command}\n")));

    let run = host.command(shell).args(["-c", &script]).run();

    expect_no_marker(&host, &script);
    run.expect_code(0);
    let values = run
        .stdout
        .lines()
        .filter(|arg| !["", "--", "--step-of"].contains(arg));
    values.map(|arg| arg.replace("--step-of=", "")).collect()
}

#[rstest]
#[case::base_system(["sh", "bash"])]
#[ignore = "slow"]
#[case::other_shells(["zsh", "fish"])]
fn a_suggestion_has_the_exact_value_or_a_placeholder(#[case] shells: [&str; 2]) {
    needs_tools!(shells[0], shells[1]);
    let ordinary = ["nightly backup", "-größe (eu)", "db:main@here"];

    for name in ordinary.into_iter().chain(HOSTILE_NAMES) {
        let commands = commands_for(name);

        for shell in shells {
            let values = paste(shell, &commands);
            let count = if commands.contains("tasklock list") {
                4
            } else {
                5
            };
            assert_eq!(values.len(), count, "{shell}: {commands:?}");
            for value in values {
                let is_placeholder = ["NAME", "ID"].contains(&&*value) && !ordinary.contains(&name);
                assert!(value == name || is_placeholder, "{shell}: {commands:?}");
            }
        }
    }
}

#[test]
fn a_suggestion_for_one_lock_is_never_a_pattern() {
    assert!(commands_for("a*").contains("tasklock resume NAME"));
}
