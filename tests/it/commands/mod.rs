//! The subcommands: one module for each, and a few for what several of them have in common.

mod acquire;
mod check;
mod doctor;
mod foreign_keys;
mod forget;
mod hidden_tokens;
mod history;
mod layout;
mod list;
mod man;
mod many_locks;
mod misplaced_tokens;
mod output;
mod patterns;
mod pause;
mod release;
mod separate_locks;
mod stats;
mod status;
mod stop;

use serde_json::{Value, json};

use crate::support::{Finished, Host};

/// Adds a run with this exit code to the history of `lock`.
#[track_caller]
fn run_job_exiting_with(host: &Host, lock: &str, exit_code: i32) {
    let run = host
        .tasklock("--name")
        .arg(lock)
        .sh(&format!("exit {exit_code}"));
    run.run().expect_code(exit_code);
}

/// Marks a lock as one that only a later version of tasklock can read.
fn mark_as_unreadable_format(host: &Host, lock: &str) {
    if let Some(server) = &host.server {
        let key = format!("{{task_lock:{lock}}}:state");
        server.command(&["HSET", &key, "minimum_reader", "2"]);
    } else {
        let state = json!({"name": lock, "minimum_reader": 2});
        host.locks
            .write(&format!("{lock}.tasklock"), format!("{state}\n"));
    }
}

/// Parses each line of standard output as a JSON value.
#[track_caller]
fn json_lines(run: &Finished) -> Vec<Value> {
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {run}"));
    run.stdout.lines().map(parse).collect()
}
