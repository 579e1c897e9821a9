//! Command lines that people have written for earlier releases, and what they do.
//!
//! A line of `lines.txt` has the first release with this result, the exit code, what is printed, and the command.
//! `silent` matters most: cron sends a mail for every output. The lines of a paragraph run in this order on a new
//! store: in Redis and in lock files, unless the title names one of them.
//! How a background job was killed, the shell says only now and then: `wait $! 2>/dev/null` hides that.

use std::os::unix::fs::symlink;
use std::sync::Mutex;
use std::time::Duration;
use std::{env, fs, iter, thread};

use serde_json::Value;
use tasklock::cli::Syntax;

use super::Names;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, OwnLock, Scratch, TASKLOCK};
use crate::upgrades::version_1;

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

/// A store, and the program that people call there.
struct Host {
    work: Scratch,
    url: String,
    _server: Option<Server>,
}

impl Host {
    fn new(program: &str, is_redis: bool) -> Host {
        let work = Scratch::new();
        work.program("backup.sh", "#!/bin/sh\necho done\n");
        work.program("fails.sh", "#!/bin/sh\nexit 3\n");
        symlink(program, work.file("tasklock")).unwrap();
        fs::create_dir(work.file("locks")).unwrap();
        let server = is_redis.then(Server::start);
        let local = || format!("local:{}", work.file("locks").display());
        let url = server.as_ref().map_or_else(local, Server::url);
        Host {
            work,
            url,
            _server: server,
        }
    }

    fn run(&self, line: &str) -> Finished {
        let path = env::var("PATH").unwrap();
        let shell = Cmd::new("sh").args(["-c", &format!("{SHELL}{line}")]);
        let shell = shell.env("PATH", format!("{}:{path}", self.work.path().display()));
        shell
            .env("TASKLOCK_URL", &self.url)
            .directory(self.work.path())
            .run()
    }
}

/// `75 silent`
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
    let words: Vec<_> = line
        .rsplit("tasklock ")
        .next()
        .unwrap()
        .split([' ', ';'])
        .collect();
    let is_subcommand = |word: &&str| Syntax::subcommand(word).is_some();
    let has_name = words.iter().any(|word| word.starts_with("--name"));
    !words
        .iter()
        .take(if has_name { 1 } else { usize::MAX })
        .any(is_subcommand)
}

/// Whether the messages say if a command was run. Someone who reads only them has to know.
fn is_clear(line: &str, finished: &Finished) -> bool {
    let has_failed = [64, 69, 70, 71, 77, 78, 126, 127].contains(&finished.code.unwrap());
    let has_message = finished.stderr.contains("tasklock: ") || finished.stderr.starts_with('{');
    let is_expected = has_failed && has_message && is_run(line);
    finished.stderr.contains("(nothing was run)") == is_expected
}

/// The fields and metrics in an output.
fn names(finished: &Finished) -> Names {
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

/// Runs the lines that this release knows, and reports those that do something else than in `lines.txt`. With an
/// earlier program, also those where it does or that it ends earlier, and fields and metrics that only it has.
fn compare(earlier: Option<&str>) {
    let programs = [Some(TASKLOCK), earlier];
    let programs: Vec<_> = programs.into_iter().flatten().collect();
    let version = Cmd::new(programs.last().unwrap())
        .arg("--version")
        .run()
        .stdout;
    let version = version.trim().trim_start_matches("tasklock ");
    let run = &|title: &str, lines: &str, is_redis: bool| {
        let hosts: Vec<_> = programs
            .iter()
            .map(|program| Host::new(program, is_redis))
            .collect();
        let (mut differences, mut ended) = (Vec::new(), Vec::new());
        for line in lines.lines() {
            let (since, rest) = line.split_once(' ').unwrap();
            let (expected, command) = rest.split_once("  ").unwrap();
            if earlier.is_some() && since > version {
                continue;
            }
            let mut note = |text: String| differences.push(format!("{title}\n{line}\n{text}"));
            let here: Vec<_> = hosts.iter().map(|host| host.run(command)).collect();
            for (program, finished) in programs.iter().zip(&here) {
                if result(finished) != expected {
                    note(format!("{program}: {finished}"));
                }
            }
            if !is_clear(command, &here[0]) {
                note(format!(
                    "it does not say whether a command was run: {}",
                    here[0]
                ));
            }
            if let [new, earlier] = &here[..]
                && new.elapsed > earlier.elapsed + Duration::from_secs(2)
            {
                note(format!(
                    "it ends later: {:?}, not {:?}",
                    new.elapsed, earlier.elapsed
                ));
            }
            let new = names(&here[0]);
            let earlier = here.iter().skip(1).flat_map(|finished| names(finished).0);
            let gone: Vec<_> = earlier.filter(|name| !new.has(name)).collect();
            if !gone.is_empty() {
                note(format!("gone: {gone:?}"));
            }
            // Until then, their locks are held.
            ended.extend(here);
        }
        differences
    };
    let mut jobs = Vec::new();
    let own = OwnLock::new("lines");
    let all = LINES.trim_end().replace("a-$$", &format!("{}-$$", own.0));
    for paragraph in all.split("\n\n") {
        let (title, lines) = paragraph.split_once('\n').unwrap();
        let kinds = [(true, "(lock files)"), (false, "(Redis)")].into_iter();
        let kinds = kinds.filter(|(_, other)| !title.contains(other));
        jobs.extend(kinds.map(|(is_redis, _)| (title, lines, is_redis)));
    }
    // On a busy machine, more servers that start at a time would not reply.
    let jobs = Mutex::new(jobs.into_iter());
    let work = || {
        let jobs = iter::from_fn(|| jobs.lock().unwrap().next());
        jobs.flat_map(|(title, lines, is_redis)| run(title, lines, is_redis))
            .collect::<Vec<_>>()
    };
    let differences: Vec<_> = thread::scope(|scope| {
        let threads = [(); 6].map(|()| scope.spawn(work));
        threads
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    });
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn command_lines_for_earlier_releases_do_the_same() {
    needs!(LinuxHost);
    compare(None);
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_release_does_the_same_beside_this_one() {
    compare(Some(
        &version_1().expect("TASKLOCK_VERSION_1 does not name an earlier program"),
    ));
}
