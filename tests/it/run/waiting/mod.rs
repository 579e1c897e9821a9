//! Runs that wait for a lock, on lock files and on Redis.

use std::any::Any;

use crate::support::redis::Server;
use crate::support::{Cmd, Job, Running, Scratch};

mod acquiring;
mod giving_up;
mod messages;
mod pipelines;

macro_rules! on_every_store {
    ($($promise:ident)+) => { $(
        mod $promise {
            #[test]
            fn local() {
                super::$promise(&crate::run::waiting::local());
            }

            #[test]
            fn redis() {
                super::$promise(&crate::run::waiting::redis());
            }
        }
    )+ };
}
use on_every_store;

/// A store that no other test uses.
struct Store {
    url: String,
    _alive: Box<dyn Any>,
}

fn local() -> Store {
    let directory = Scratch::new();
    Store {
        url: format!("local:{}", directory.path().display()),
        _alive: Box::new(directory),
    }
}

fn redis() -> Store {
    let server = Server::start();
    Store {
        url: server.url(),
        _alive: Box::new(server),
    }
}

impl Store {
    fn tasklock(&self) -> Cmd {
        tasklock(&self.url)
    }

    /// A run that waits for longer than any test takes.
    fn patient(&self) -> Cmd {
        self.tasklock().args(["--wait", "10m"])
    }

    fn hold(&self) -> Job {
        Job::start(self.tasklock())
    }

    #[track_caller]
    fn expect_free(&self) {
        self.tasklock()
            .sh("echo ran")
            .run()
            .expect_exact_stdout("ran\n");
    }
}

fn tasklock(url: &str) -> Cmd {
    Cmd::lock("job", url).args(["--holder", "root@web3"])
}

/// Starts a run that has to wait, and returns when it does.
#[track_caller]
fn start_waiting(tasklock: Cmd, script: &str) -> Running {
    let mut waiter = tasklock.sh(script).start();
    waiter.wait_for_stderr("waiting for");
    waiter
}
