//! Another program replaces the access token in `--url-file`, and Redis stops accepting the old token.

use std::fs;

use nix::sys::signal::Signal;

use super::LOCK_KEY;
use crate::support::{Cmd, Host, Job, Redis, process, wait_until};

/// Writes `token` to the file `url`, makes it the only valid password, and disconnects the clients.
fn issue_token(host: &Host, token: &str) {
    let url = host.url.replace("//", &format!("//job:{token}@"));
    fs::rename(host.work.write("url.new", url), host.work.file("url")).unwrap();

    let rule = format!("ACL SETUSER job on resetpass >{token} ~* &* +@all");
    host.redis().command(&Vec::from_iter(rule.split(' ')));
    host.redis().command(&["CLIENT", "KILL", "USER", "job"]);
}

/// Replaces the host's `TASKLOCK_URL` with a relative `TASKLOCK_URL_FILE`.
fn with_url_file(command: Cmd) -> Cmd {
    command.under(["env", "-u", "TASKLOCK_URL", "TASKLOCK_URL_FILE=url"])
}

/// The token is a Redis password in the URL file. Issuing a new token revokes the old token.
#[test]
#[ignore = "slow"]
fn a_run_that_has_never_logged_in_tries_the_new_token() {
    let host = Host::new(Redis);
    issue_token(&host, "first");
    host.redis().stop();
    let mut run =
        with_url_file(host.tasklock("--name job --wait 1m --store-timeout 1s true")).start();
    run.wait_for_stderr("trying again");

    // The run must not connect between the server's start and the new token.
    process::freeze(run.pid());
    host.redis().start_again();
    issue_token(&host, "second");
    process::thaw(run.pid());

    run.wait().expect_code(0);
}

/// The token is a Redis password in the URL file. Issuing a new token revokes the old token.
#[test]
fn the_guard_of_a_killed_run_releases_the_lock_with_the_new_token() {
    let host = Host::new(Redis);
    issue_token(&host, "first");
    let job = Job::start(with_url_file(host.tasklock("--name job --ttl 10m")));

    // tasklock never sees the new token, so its guard process has to read the file.
    process::freeze(job.running.pid());
    issue_token(&host, "second");
    job.running.signal(Signal::SIGKILL);

    wait_until!(host.redis().number(&["EXISTS", LOCK_KEY]) == 0);
}

/// The token is a Redis password in the URL file, and issuing a new token revokes the old token.
/// `acquire --while $$` holds the lock for the shell, and `release` would fail if it had been lost.
#[test]
fn a_script_keeps_its_lock_across_a_new_token() {
    let host = Host::new(Redis);
    issue_token(&host, "first");
    let mut gate = host.work.gate("gate");
    // The final `exit` keeps the shell from replacing itself with the last command.
    let script = "tasklock acquire job --while $$ && echo ready && read _ <gate &&
                  tasklock release job; exit";
    let script = with_url_file(host.shell(script)).start();
    script.wait_until(|| script.stdout() == "ready\n");

    issue_token(&host, "second");
    gate.open();

    script.wait().expect_code(0).expect_silent();
    assert_eq!(host.redis().number(&["EXISTS", LOCK_KEY]), 0);
}

/// The URL is only in the file that `TASKLOCK_URL_FILE=url` names. `tasklock check` needs that URL to
/// confirm that the surrounding run holds its lock.
#[test]
fn the_command_finds_a_relative_url_file_from_another_directory() {
    let host = Host::new(Redis);
    issue_token(&host, "first");

    let run = with_url_file(host.tasklock("--name job"))
        .sh("cd / && tasklock check")
        .run();

    run.expect_code(0).expect_silent();
}

/// The token is a Redis password in the URL file, and issuing a new token revokes the old token.
/// `pause --wait` needs Redis until the job has finished.
#[test]
fn a_waiting_subcommand_tries_the_new_token() {
    let host = Host::new(Redis);
    issue_token(&host, "first");
    let job = Job::start(with_url_file(host.tasklock("--name job --ttl 10m")));
    let mut pause = with_url_file(host.tasklock("pause --wait 1m job 1h")).start();
    pause.wait_for_stdout("paused");

    issue_token(&host, "second");
    job.succeed();

    pause.wait().expect_code(0);
}
