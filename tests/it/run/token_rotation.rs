//! Another program renews the token in `--url-file`, and Redis stops accepting the old one.

use std::fs;

use nix::sys::signal::Signal;

use crate::support::process::{freeze, thaw};
use crate::support::redis::Server;
use crate::support::{Cmd, Job, Scratch, TASKLOCK, wait_until};

struct Site {
    server: Server,
    directory: Scratch,
}

impl Site {
    fn new() -> Site {
        let site = Site {
            server: Server::start(),
            directory: Scratch::new(),
        };
        site.renew("first");
        site
    }

    /// From now on only this token is valid, and the file has it.
    fn renew(&self, token: &str) {
        self.write_file(token);
        self.accept_only(token);
    }

    fn write_file(&self, token: &str) {
        let url = self.server.url().replace("//", &format!("//job:{token}@"));
        let new = self.directory.write("new", url);
        fs::rename(new, self.directory.file("url")).unwrap();
    }

    fn accept_only(&self, token: &str) {
        let rule = format!("ACL SETUSER job on resetpass >{token} ~* &* +@all");
        self.server.command(&Vec::from_iter(rule.split(' ')));
        self.server.command(&["CLIENT", "KILL", "USER", "job"]);
    }

    /// The path is relative, so it leads nowhere after a change of directory.
    fn with_file(&self, run: Cmd) -> Cmd {
        run.directory(self.directory.path())
            .env("TASKLOCK_URL_FILE", "url")
    }

    fn job(&self) -> Cmd {
        self.with_file(Cmd::tasklock().args(["--name", "job", "--ttl", "10m"]))
    }

    fn is_free(&self) -> bool {
        self.server.number(&["EXISTS", "task_lock:job"]) == 0
    }
}

#[test]
fn a_run_that_has_never_logged_in_tries_the_new_token() {
    let site = Site::new();
    site.server.stop();
    let options = ["--wait", "1m", "--store-timeout", "1s", "true"];
    let mut run = site.job().args(options).start();
    run.wait_for_stderr("trying again");

    freeze(run.pid());
    site.server.start_again();
    site.renew("second");
    thaw(run.pid());
    run.wait().expect_code(0);
}

#[test]
fn the_guard_frees_the_lock_with_the_new_token() {
    let site = Site::new();
    let job = Job::start(site.job());
    freeze(job.running.pid());
    site.renew("second");
    job.running.signal(Signal::SIGKILL);
    wait_until!(site.is_free());
}

#[test]
fn a_script_keeps_its_lock_and_finds_the_file_from_another_directory() {
    let site = Site::new();
    let mut gate = site.directory.gate("gate");
    let script = format!(
        "{TASKLOCK} acquire job --while $$ && echo ready && read _ < gate &&
         {TASKLOCK} release job; exit"
    );
    let run = site.with_file(Cmd::new("sh").args(["-c", &script]));
    let run = run.start();
    wait_until!(run.stdout() == "ready\n");

    site.renew("second");
    gate.open();
    run.wait().expect_code(0).expect_silent();
    assert!(site.is_free());
}

#[test]
fn the_command_finds_the_file_from_another_directory() {
    let site = Site::new();
    let run = site.job().sh(&format!("cd / && {TASKLOCK} check")).run();
    run.expect_code(0).expect_silent();
}

#[test]
fn a_subcommand_that_waits_tries_the_new_token() {
    let site = Site::new();
    let job = Job::start(site.job());
    let pause = Cmd::tasklock().args(["pause", "--wait", "1m", "job", "1h"]);
    let pause = site.with_file(pause).start();
    wait_until!(pause.stdout().contains("paused"));

    site.renew("second");
    job.succeed();
    pause.wait().expect_code(0);
}
