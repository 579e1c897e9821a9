//! `tasklock acquire`, which holds a lock for a token (`--ttl`) or for a process (`--while`).

mod containers;
mod ignored_keys;
mod liveness;
mod scripts;
mod stopping;
mod tokens;

use crate::support::{Cmd, Host, Running, process};

/// The final `:` keeps bash from replacing itself with `sleep`.
const ACQUIRE_JOB_AND_SLEEP: &str =
    "tasklock acquire job --while $$ || exit; echo ready; sleep 1000; :";

fn bash(host: &Host, script: &str) -> Cmd {
    host.command("bash").args(["-c", script])
}

/// Starts a command, and waits until it prints "ready".
#[track_caller]
fn start_until_ready(command: Cmd) -> Running {
    let mut running = command.start();
    running.wait_for_stdout("ready\n");
    running
}

/// The helper process that holds the lock `job` for `script`.
fn helper_pid(script: &Running) -> i32 {
    let title = format!("lock-holder {} job", script.pid());
    script
        .processes()
        .into_iter()
        .find(|&pid| process::title(pid) == title)
        .expect("the script has no helper process")
}
