//! A host with this version and a host with an earlier release, for tests in which the two versions play
//! different parts.

use serde_json::Value;

use super::{earlier_program, earlier_version};
use crate::support::redis::Server;
use crate::support::{Cmd, Scratch};

/// Two hosts that share a store.
pub(super) struct Hosts {
    url: String,
}

impl Hosts {
    pub(super) fn in_directory(locks: &Scratch) -> Hosts {
        Hosts {
            url: format!("local:{}", locks.path().display()),
        }
    }

    pub(super) fn current(&self, args: &str) -> Cmd {
        Cmd::tasklock()
            .args(args.split(' '))
            .env("TASKLOCK_URL", &self.url)
    }

    pub(super) fn earlier(&self, args: &str) -> Cmd {
        self.current(args).with_binary(&earlier_program())
    }

    /// Returns the JSON that a subcommand of this version prints.
    pub(super) fn json(&self, args: &str) -> Value {
        let finished = self.current(args).run();
        serde_json::from_str(&finished.expect_silent().stdout).unwrap()
    }

    pub(super) fn is_redis(&self) -> bool {
        self.url.starts_with("redis")
    }

    /// Whether the earlier release preserves the fields that it doesn't know. Only version 0.1 doesn't,
    /// and only in a state file.
    pub(super) fn earlier_keeps_unknown_fields(&self) -> bool {
        self.is_redis() || earlier_version() > (0, 1)
    }
}

/// Runs `test` once with Redis and once with lock files.
pub(super) fn on_both_stores(test: impl Fn(&Hosts)) {
    let server = Server::start();
    let locks = Scratch::new();

    for hosts in [Hosts { url: server.url() }, Hosts::in_directory(&locks)] {
        println!("on {}", hosts.url);
        test(&hosts);
    }
}
