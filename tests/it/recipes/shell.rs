//! Runs the text of a recipe on a [`Host`], as a person's shell or cron would.

use std::env;
use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;

use crate::support::rights::{needs, needs_tools};
use crate::support::{Cmd, Finished, Host, Running, TASKLOCK, process, tools};

/// The directories that recipes name. In a test, the host's working directory stands in for them all.
const DIRECTORIES: [&str; 6] = [
    "/srv",
    "/run/lock",
    "/usr/bin",
    "/usr/local/bin",
    "/var/log",
    "/var/lib/prometheus/node-exporter",
];

/// Replaces the directories and the Redis server in a recipe with the host's.
pub(super) fn adapt(host: &Host, recipe: &str) -> String {
    let work = host.work.path().to_str().unwrap();

    let mut adapted = recipe.replace("/usr/bin/tasklock", "<tasklock>");
    for directory in DIRECTORIES {
        adapted = adapted.replace(directory, work);
    }
    adapted
        .replace("<tasklock>", TASKLOCK)
        .replace("redis://redis.example.com:6379", &host.url)
        .replace("redis://redis.example.com", &host.url)
        .replace("-h redis.example.com", "-h 127.0.0.1")
}

/// Writes a shell script that stands in for a program that a recipe calls.
pub(super) fn stub(host: &Host, name: &str, script: &str) {
    host.work.program(name, format!("#!/bin/sh\n{script}\n"));
}

/// The number of lines that stubs have appended to the file `log`.
pub(super) fn log_lines(host: &Host) -> usize {
    host.work.read("log").lines().count()
}

/// A `PATH` that has the stubs and tasklock in front of the base system.
pub(super) fn path_with_stubs(host: &Host) -> String {
    let system_path = env::var("PATH").unwrap();
    let binaries = Path::new(TASKLOCK).parent().unwrap().display();
    format!("{}:{binaries}:{system_path}", host.work.path().display())
}

/// A recipe as a bash script.
pub(super) fn bash(host: &Host, recipe: &str) -> Cmd {
    host.command("bash")
        .args(["-c", &adapt(host, recipe)])
        .env("PATH", path_with_stubs(host))
}

#[track_caller]
pub(super) fn run_bash(host: &Host, recipe: &str) -> Finished {
    bash(host, recipe).run()
}

/// Like [`bash`], but all settings, including the URL, come from a configuration file with this text.
pub(super) fn with_config(host: &Host, config: &str, recipe: &str) -> Cmd {
    let file = host.work.write("config.toml", adapt(host, config));
    bash(host, &format!("unset TASKLOCK_URL\n{recipe}")).env("TASKLOCK_CONFIG", file)
}

/// The entries of a crontab without their schedules.
pub(super) fn crontab_commands(crontab: &str) -> Vec<String> {
    let entries = crontab.lines().filter(|line| !line.starts_with('#'));
    entries
        .map(|entry| {
            entry
                .split_whitespace()
                .skip(5)
                .collect::<Vec<_>>()
                .join(" ")
        })
        .collect()
}

/// The command of a crontab that has a single entry.
#[track_caller]
pub(super) fn crontab_command(crontab: &str) -> String {
    let [command] = crontab_commands(crontab).try_into().unwrap();
    command
}

/// The command of a crontab entry, with cron's shell. As in cron, a `%` without a backslash
/// ends the command, and the rest of the entry is the command's input.
pub(super) fn cron(host: &Host, command: &str) -> Cmd {
    let lines = command.replace('%', "\n").replace("\\\n", "%") + "\n";
    let (command, input) = lines.split_once('\n').unwrap();

    host.shell(&adapt(host, command))
        .env("SHELL", "/bin/sh")
        .env("PATH", path_with_stubs(host))
        .input(input)
}

/// Runs a crontab command, and returns what cron would email. Like cron, this reads both output streams
/// from one pipe until every process has closed that pipe.
pub(super) fn cron_email(host: &Host, command: &str) -> String {
    cron(host, command)
        .under(["sh", "-c", "\"$@\" 2>&1 | cat", "sh"])
        .run()
        .stdout
}

/// Starts a run that holds `lock` until it is stopped or dropped.
#[track_caller]
pub(super) fn hold(host: &Host, lock: &str) -> Running {
    let mut holder = host
        .tasklock("--name")
        .arg(lock)
        .args(["sh", "-c", "echo up; exec sleep 600"])
        .start();
    holder.wait_for_stdout("up\n");
    holder
}

/// Kills a run and everything that it has started, as happens when a container is killed.
pub(super) fn kill_all(run: Running) {
    for pid in run.processes() {
        process::send(pid, Signal::SIGKILL);
    }
    run.wait();
}

/// The command line of a systemd service.
pub(super) fn exec_start(unit: &str) -> &str {
    unit.lines()
        .find_map(|line| line.strip_prefix("ExecStart="))
        .unwrap()
}

/// Expects that systemd finds nothing wrong with these units, each given by its file name and text.
pub(super) fn verify_units(host: &Host, units: &[(&str, &str)]) {
    needs!(LinuxHost);
    needs_tools!("systemd-analyze");
    let mut verify = Command::new(tools::declared("systemd-analyze"));
    verify.args(["verify", "--man=no"]);
    for (name, unit) in units {
        verify.arg(host.work.write(name, adapt(host, unit)));
    }

    let output = verify.output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
}
