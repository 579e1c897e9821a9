//! How `stop` and `pause --wait` tell a job that has finished from a job that Redis has forgotten.

use serde_json::Value;

use crate::support::process::{freeze, thaw};
use crate::support::redis::Server;
use crate::support::{Cmd, Finished, wait_until};

const STATE: &str = "{task_lock:job}:state";
const ACQUIRE: &str = "acquire job --ttl 1h --token build-4711";
const RELEASE: &str = "release job --token build-4711";

fn tasklock(server: &Server, args: &str) -> Cmd {
    Cmd::tasklock().url(&server.url()).args(args.split(' '))
}

#[track_caller]
fn succeed(server: &Server, args: &str) {
    tasklock(server, args).run().expect_code(0);
}

/// Runs `pause --wait LIMIT`, which is frozen during `change` and therefore sees only its result.
fn wait_during(server: &Server, limit: &str, change: impl FnOnce()) -> Finished {
    let args = format!("pause --wait {limit} --store-timeout 1m job 1h");
    let pause = tasklock(server, &args).start();
    wait_until!(pause.stdout().contains("paused"));

    freeze(pause.pid());
    change();
    thaw(pause.pid());
    pause.wait()
}

fn fill_history(server: &Server) {
    for _ in 0..100 {
        succeed(server, "--name job true");
    }
}

#[test]
fn a_shortened_lease_is_awaited_only_until_it_expires() {
    let server = Server::start();
    succeed(&server, ACQUIRE);

    let pause = wait_during(&server, "30s", || {
        succeed(&server, "refresh job --ttl 3s --token build-4711");
    });

    pause.expect_code(0);
}

#[test]
fn a_holder_that_repeats_acquire_is_still_awaited() {
    let server = Server::start();
    succeed(&server, ACQUIRE);

    let pause = wait_during(&server, "5s", || succeed(&server, ACQUIRE));

    pause.expect_code(75).expect_in_stderr("is still");
}

#[test]
fn forget_is_not_mistaken_for_a_data_loss() {
    let server = Server::start();
    succeed(&server, ACQUIRE);

    // A fencing token is the time of the grant, so this makes the job a long one.
    let record = server.text(&["HGET", STATE, "0"]).unwrap();
    let mut record: Value = serde_json::from_str(&record).unwrap();
    record["fence"] = "1700000000000000".into();
    server.command(&["HSET", STATE, "0", &record.to_string()]);

    let pause = wait_during(&server, "30s", || {
        succeed(&server, RELEASE);
        succeed(&server, "forget job");
    });

    pause.expect_code(0);
}

#[test]
fn a_full_history_does_not_hide_a_data_loss() {
    let server = Server::start();
    fill_history(&server);
    server.command(&["SAVE"]);
    succeed(&server, ACQUIRE);

    let pause = wait_during(&server, "10s", || {
        server.kill();
        server.start_again();
        succeed(&server, "--name job true");
    });

    pause.expect_code(75).expect_in_stderr("lost its data");
}

#[test]
fn a_run_that_newer_runs_have_pushed_out_of_the_history_has_finished() {
    let server = Server::start();
    succeed(&server, ACQUIRE);

    let pause = wait_during(&server, "30s", || {
        succeed(&server, RELEASE);
        succeed(&server, "resume job");
        fill_history(&server);
    });

    pause.expect_code(0);
}
