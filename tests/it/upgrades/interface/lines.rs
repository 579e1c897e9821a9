//! Command lines that people write, and what they do.
//!
//! A line of `lines.txt` has the exit code, what is printed, and the command.
//! `silent` matters most, because cron emails any output. The lines of a paragraph run in this order on a new
//! store: in Redis and in lock files, unless the title names one of them.
//! The shell only sometimes reports that a background job was killed, so `wait $! 2>/dev/null` hides that report.

use std::os::unix::fs::symlink;
use std::sync::Mutex;
use std::time::Duration;
use std::{fs, thread};

use serde_json::Value;
use tasklock::cli::Syntax;

use super::Names;
use crate::support::rights::needs;
use crate::support::{Finished, Host, LockFiles, OwnLock, Redis, Store, TASKLOCK};
use crate::upgrades::versions::earlier_binary;

const LINES: &str = include_str!("lines.txt");

/// `hold NAME OPTIONS` takes a lock until the end of the paragraph, and `held NAME` waits until a command has it.
const SHELL: &str = r#"
hold() {
    name=$1; shift; rm -f ready; mkfifo ready
    tasklock --name "$name" "$@" -- sh -c 'echo > ready; exec sleep 1000' >/dev/null 2>&1 &
    read _ < ready
}
held() {
    while tasklock status "$1" >/dev/null; do :; done
    # A signal that comes before the command would only end the wait.
    until grep -lsz "^HOME=$HOME$" /proc/[0-9]*/environ | xargs grep -qsz "^TASKLOCK_NAME=$1$" /dev/null; do :; done
}
"#;

/// A host with the scripts that the command lines use, and with a link to `binary`.
fn host_with_binary(binary: &str, store: Store) -> Host {
    let host = Host::new(store);
    host.work.program("backup.sh", "#!/bin/sh\necho done\n");
    host.work.program("fails.sh", "#!/bin/sh\nexit 3\n");
    symlink(binary, host.work.file("tasklock")).unwrap();
    // One line expects a relative lock directory to be refused even though it exists.
    fs::create_dir(host.work.file("locks")).unwrap();
    host
}

/// Runs a command line, in which `tasklock` is the host's link.
fn run_line(host: &Host, command: &str) -> Finished {
    host.shell(&format!("PATH=$PWD:$PATH{SHELL}{command}"))
        .run()
}

/// The exit code and the streams that have output, such as `75 silent`.
fn result(finished: &Finished) -> String {
    let printed = match (finished.stdout.is_empty(), finished.stderr.is_empty()) {
        (true, true) => "silent",
        (false, true) => "out",
        (true, false) => "err",
        (false, false) => "both",
    };
    format!("{} {printed}", finished.code.unwrap())
}

/// Whether the last `tasklock` in this line should run a command.
fn is_run(line: &str) -> bool {
    let args: Vec<_> = line
        .rsplit("tasklock ")
        .next()
        .unwrap()
        .split([' ', ';'])
        .collect();
    let is_subcommand = |arg: &&str| Syntax::subcommand(arg).is_some();
    let has_name = args.iter().any(|arg| arg.starts_with("--name"));
    !args
        .iter()
        .take(if has_name { 1 } else { usize::MAX })
        .any(is_subcommand)
}

/// Whether the messages say if a command was run. Someone who reads only them has to know.
fn says_if_nothing_was_run(line: &str, finished: &Finished) -> bool {
    let has_failed = [64, 69, 70, 71, 77, 78, 126, 127].contains(&finished.code.unwrap());
    let has_message = finished.stderr.contains("tasklock: ") || finished.stderr.starts_with('{');
    let is_expected = has_failed && has_message && is_run(line);
    finished.stderr.contains("(nothing was run)") == is_expected
}

/// The fields and metrics in an output.
fn fields_and_metrics(finished: &Finished) -> Names {
    let mut names = Names::default();
    for line in finished.stdout.lines().chain(finished.stderr.lines()) {
        match serde_json::from_str::<Value>(line) {
            Ok(value @ Value::Object(_)) => {
                let event = value["event"].as_str().unwrap_or_default().to_owned();
                names.add_json(&event, &value);
            }
            _ if line.starts_with("tasklock_") => names.add(line.split('"').next().unwrap()),
            _ => {}
        }
    }
    names
}

/// A line of `lines.txt`.
struct RecordedLine<'a> {
    result: &'a str,
    command: &'a str,
}

impl RecordedLine<'_> {
    fn parse(line: &str) -> RecordedLine<'_> {
        let (result, command) = line.split_once("  ").unwrap();
        RecordedLine { result, command }
    }

    /// Runs the line with the current version, and expects the recorded result.
    fn expect_recorded_result_on(&self, host: &Host) -> Finished {
        let command = self.command;
        let finished = run_line(host, command);

        assert_eq!(result(&finished), self.result, "{command} on {}", host.url);
        assert!(says_if_nothing_was_run(command, &finished), "{command}");
        finished
    }
}

/// Calls `check` with each paragraph of `lines.txt`, once for each store that the paragraph applies to.
fn for_each_paragraph(check: impl Fn(&[RecordedLine<'_>], Store) + Sync) {
    // The lock `a-$$` is in the user's default lock directory, so its files have to be deleted.
    let own_lock = OwnLock::new("lines");
    let text = LINES.replace("a-$$", &format!("{}-$$", own_lock.0));

    let mut pending = Vec::new();
    for paragraph in text.trim_end().split("\n\n") {
        let (title, lines) = paragraph.split_once('\n').unwrap();
        if !title.contains("(lock files)") {
            pending.push((lines, Redis));
        }
        if !title.contains("(Redis)") {
            pending.push((lines, LockFiles));
        }
    }

    let pending = Mutex::new(pending.into_iter());
    let next_paragraph = || pending.lock().unwrap().next();
    thread::scope(|scope| {
        // If more servers started concurrently, they wouldn't reply on a busy machine.
        for _ in 0..6 {
            scope.spawn(|| {
                while let Some((lines, store)) = next_paragraph() {
                    let lines: Vec<_> = lines.lines().map(RecordedLine::parse).collect();
                    check(&lines, store);
                }
            });
        }
    });
}

/// `lines.txt` records command lines, each with its exit code and the streams that it prints to.
/// The lines of a paragraph run in order on one store.
#[test]
#[ignore = "slow"]
fn every_released_command_line_keeps_its_exit_code_and_output_streams() {
    needs!(LinuxHost);

    for_each_paragraph(|lines, store| {
        let host = host_with_binary(TASKLOCK, store);

        // Dropping a result would kill the holders that its line has started for later lines.
        let mut results = Vec::new();
        for line in lines {
            results.push(line.expect_recorded_result_on(&host));
        }
    });
}

/// Runs the command lines in `lines.txt` with both versions. A result is the exit code and the
/// streams that have output. The current version may add JSON fields and metrics, but not drop any.
#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn every_command_line_has_the_result_and_the_fields_that_an_earlier_release_gives_it() {
    for_each_paragraph(|lines, store| {
        let current_host = host_with_binary(TASKLOCK, store);
        let earlier_host = host_with_binary(&earlier_binary(), store);

        // Dropping a result would kill the holders that its line has started for later lines.
        let mut results = Vec::new();
        for line in lines {
            let command = line.command;

            let current = line.expect_recorded_result_on(&current_host);
            let earlier = run_line(&earlier_host, command);

            assert_eq!(result(&earlier), line.result, "earlier release: {command}");
            let delay = current.elapsed.saturating_sub(earlier.elapsed);
            assert!(
                delay <= Duration::from_secs(2),
                "{command} exits {delay:?} later"
            );
            let current_names = fields_and_metrics(&current);
            for name in fields_and_metrics(&earlier).0 {
                assert!(current_names.has(&name), "{command} lacks {name}");
            }
            results.extend([current, earlier]);
        }
    });
}
