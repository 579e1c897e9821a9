//! Reads the process table with ps(1), on systems that have no /proc.

use std::process::Command;

use super::Process;
use crate::support::rights::IS_LINUX;
use crate::support::tools;

const COLUMNS: [&str; 5] = ["pid", "ppid", "pgid", "state", "args"];

pub(super) fn all() -> Vec<Process> {
    ps(&["-A"], &COLUMNS).lines().filter_map(parse).collect()
}

pub(super) fn find(pid: i32) -> Option<Process> {
    parse(&ps(&["-p", &pid.to_string()], &COLUMNS))
}

pub(super) fn command_line(pid: i32) -> String {
    ps(&["-p", &pid.to_string()], &["args"])
}

pub(super) fn start_time(pid: i32) -> Option<String> {
    let time = ps(&["-p", &pid.to_string()], &["lstart"]);
    (!time.is_empty()).then_some(time)
}

pub(super) fn children(pid: i32) -> Vec<i32> {
    let children = all().into_iter().filter(|child| child.parent == pid);
    let mut pids: Vec<i32> = children.map(|child| child.pid).collect();
    pids.sort_unstable();
    pids
}

pub(super) fn is_stopped(pid: i32) -> bool {
    find(pid).is_some_and(|process| process.state == 'T')
}

/// This function uses the sysinfo crate, which only portable builds have. Apple's ps can't do the job,
/// because it stops reading at two NUL bytes in a row, and a helper process pads its title with those.
///
/// With System Integrity Protection, macOS hides the environment of Apple's own programs, such as
/// /bin/sh, so this function misses them.
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(super) fn with_environment(entries: &[String], _last: i32) -> Vec<i32> {
    use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System, UpdateKind};

    let details = ProcessRefreshKind::nothing()
        .without_tasks()
        .with_cmd(UpdateKind::Always)
        .with_environ(UpdateKind::Always);

    // On macOS, sysinfo finds nothing at all if many processes start while it is listing them.
    let mut system = System::new();
    crate::support::wait_until!({
        system.refresh_processes_specifics(ProcessesToUpdate::All, false, details) > 0
    });

    // On macOS, sysinfo reports a helper's first few environment variables as its arguments.
    let is_wanted = |process: &&sysinfo::Process| {
        let mut strings = process.environ().iter().chain(process.cmd());
        strings.any(|found| entries.iter().any(|entry| found == entry.as_str()))
    };
    let wanted = system.processes().values().filter(is_wanted);

    let mut pids: Vec<i32> = wanted
        .map(|process| process.pid().as_u32().cast_signed())
        .collect();
    pids.sort_unstable();
    pids
}

fn parse(line: &str) -> Option<Process> {
    let mut words = line.split_whitespace();
    Some(Process {
        pid: words.next()?.parse().ok()?,
        parent: words.next()?.parse().ok()?,
        group: words.next()?.parse().ok()?,
        state: words.next()?.chars().next()?,
        name: words.next().unwrap_or_default().to_owned(),
    })
}

/// Returns the output of ps, without a header and without truncating long lines.
fn ps(options: &[&str], columns: &[&str]) -> String {
    // On macOS, ps is part of the base system.
    let program = if IS_LINUX {
        tools::declared("ps")
    } else {
        "ps".into()
    };
    let mut command = Command::new(program);
    command.arg("-ww").args(options);
    // Each column gets its own option, because BSD's ps takes everything after `=` as the header.
    for column in columns {
        command.arg("-o").arg(format!("{column}="));
    }

    let output = command.output().unwrap();
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
