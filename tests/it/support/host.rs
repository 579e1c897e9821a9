//! The starting point of a test: an empty store and a working directory.

use std::path::Path;
use std::{env, fs};

use tasklock::config::url::TlsFiles;
use tasklock::model::random_id;
use tasklock::store::Location;

use super::clock::Clock;
use super::redis::Server;
use super::store::{Client, PREFIX, location};
use super::{Cmd, Scratch, TASKLOCK, cluster, wait_for};

/// A URL at which no server listens. Its password is "secret".
pub(crate) const NO_SERVER: &str = "redis://:secret@127.0.0.1:1";

/// Where a host keeps its locks. To run a test on several stores, list them in `#[values(…)]`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Store {
    LockFiles,
    Redis,
    /// Starting a Cluster is slow, so all tests share one, each with its own key prefix.
    RedisCluster,
}

pub(crate) struct Host {
    /// The URL of the store.
    pub(crate) url: String,
    /// The working directory of the host's commands.
    pub(crate) work: Scratch,
    /// The lock directory, which stays empty if the locks are in Redis.
    pub(crate) locks: Scratch,
    pub(crate) server: Option<Server>,
    key_prefix: Option<String>,
    clock: Option<Clock>,
}

impl Host {
    #[track_caller]
    pub(crate) fn new(store: Store) -> Host {
        match store {
            Store::LockFiles => {
                let locks = Scratch::new();
                Host {
                    url: format!("local:{}", locks.path().display()),
                    work: Scratch::new(),
                    locks,
                    server: None,
                    key_prefix: None,
                    clock: None,
                }
            }
            Store::Redis => Host::with_server(Server::start()),
            Store::RedisCluster => Host {
                key_prefix: Some(format!("{PREFIX}{}:", random_id().unwrap())),
                ..Host::with_url(&cluster::shared().url())
            },
        }
    }

    /// A host whose programs and store follow [`Host::clock`]. This needs the right `SettableClock`.
    pub(crate) fn with_clock(store: Store) -> Host {
        let clock = Clock::for_all_programs();
        let host = match store {
            Store::Redis => Host::with_server(Server::with().preload(clock.library()).start()),
            _ => Host::new(store),
        };
        Host {
            clock: Some(clock),
            ..host
        }
    }

    #[track_caller]
    pub(crate) fn clock(&self) -> &Clock {
        self.clock.as_ref().expect("the host has the real clock")
    }

    /// A host that uses a server with special settings.
    pub(crate) fn with_server(server: Server) -> Host {
        let url = server.url();
        Host {
            server: Some(server),
            ..Host::with_url(&url)
        }
    }

    /// A host that uses a store that the test has set up, for example behind a proxy.
    pub(crate) fn with_url(url: &str) -> Host {
        Host {
            url: url.to_owned(),
            ..Host::new(Store::LockFiles)
        }
    }

    #[track_caller]
    pub(crate) fn redis(&self) -> &Server {
        self.server.as_ref().expect("the host has no Redis server")
    }

    /// `tasklock` with these arguments, which are split at whitespace.
    pub(crate) fn tasklock(&self, args: &str) -> Cmd {
        self.command(TASKLOCK).args(args.split_whitespace())
    }

    /// A script for `/bin/sh`.
    pub(crate) fn shell(&self, script: &str) -> Cmd {
        self.command("/bin/sh").args(["-c", script])
    }

    /// Any program. It runs in the working directory, with `tasklock` on its `PATH`, and with the store
    /// in `TASKLOCK_URL`.
    pub(crate) fn command(&self, program: &str) -> Cmd {
        let binaries = Path::new(TASKLOCK).parent().unwrap().display();
        let path = format!("{binaries}:{}", env::var("PATH").unwrap());

        let mut command = Cmd::new(program)
            .directory(self.work.path())
            .env("PATH", path)
            .env("TASKLOCK_URL", &self.url);
        if let Some(clock) = &self.clock {
            command = command.env("LD_PRELOAD", clock.library());
        }
        match &self.key_prefix {
            Some(prefix) => command.env("TASKLOCK_KEY_PREFIX", prefix),
            None => command,
        }
    }

    /// The arguments for [`Cmd::under`] that make a run the child of a cron daemon, for which a shell stands in.
    pub(crate) fn cron(&self) -> [String; 4] {
        let daemon = self.work.file("cron");
        if !daemon.exists() {
            self.work.install("cron", Path::new("/bin/sh"));
        }

        // The final `exit` keeps the shell alive as the parent.
        [daemon.to_str().unwrap(), "-c", "\"$@\"; exit", "cron"].map(str::to_owned)
    }

    /// A client that sends single requests for the lock `job`, under the holder name `who`.
    #[track_caller]
    pub(crate) fn client(&self, who: &str) -> Client {
        Client::new(&self.location(), who)
    }

    /// The store, for tests that call the library instead of the program.
    pub(crate) fn location(&self) -> Location {
        let prefix = self.key_prefix.as_deref().unwrap_or(PREFIX);
        location(&self.url, &TlsFiles::default(), prefix)
    }

    /// Makes the shell command `hook` unique. All tests share the user's default lock directory, where
    /// tasklock remembers a host's problems and a store's marker for each hook.
    pub(crate) fn own_hook(&self, hook: &str) -> String {
        format!("{hook} # {}", self.work.path().display())
    }

    /// Asks the holders of `lock` to stop, without waiting for them.
    #[track_caller]
    pub(crate) fn ask_to_stop(&self, lock: &str) {
        let stop = self.tasklock("stop --wait 0").arg(lock).run();
        // `stop` exits with 75 unless the holders are quicker.
        assert!(matches!(stop.code, Some(0 | 75)), "{stop}");
    }

    /// Empties the store, as a reboot or a restart without persistence does.
    pub(crate) fn lose_data(&self) {
        match &self.server {
            Some(server) => drop(server.command(&["FLUSHALL"])),
            None => {
                fs::remove_dir_all(self.locks.path()).unwrap();
                fs::create_dir(self.locks.path()).unwrap();
            }
        }
    }

    #[track_caller]
    pub(crate) fn expect_free(&self, lock: &str) {
        self.tasklock("status").arg(lock).run().expect_code(0);
    }

    #[track_caller]
    pub(crate) fn expect_held(&self, lock: &str) {
        self.tasklock("status").arg(lock).run().expect_code(75);
    }

    #[track_caller]
    pub(crate) fn wait_until_free(&self, lock: &str) {
        wait_for(&format!("the lock {lock:?} to be free"), || {
            let status = self.tasklock("status").arg(lock).run();
            (status.code == Some(0)).then_some(())
        });
    }

    /// Waits until exactly `count` runs are in the lock's queue.
    #[track_caller]
    pub(crate) fn wait_for_waiters(&self, lock: &str, count: usize) {
        wait_for(&format!("{count} waiters for the lock {lock:?}"), || {
            let status = self.tasklock("status --json").arg(lock).run();
            (status.json()["waiting"] == count).then_some(())
        });
    }
}
