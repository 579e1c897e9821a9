//! The store of a scenario, and the mishaps that can befall it.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::thread;
use std::time::Duration;

use super::step::{StoreSetup, Verb};
use crate::support::proxy::{Loss, Proxy};
use crate::support::redis::Server;
use crate::support::{Scratch, store, wait_until};

/// The name of the only lock in a scenario.
pub(super) const LOCK: &str = "job";

pub(super) enum ScenarioStore {
    LockFiles(Scratch),
    Redis { proxy: Proxy, server: Server },
}

impl ScenarioStore {
    pub(super) fn start(store: StoreSetup) -> ScenarioStore {
        if store.is_redis() {
            // With this setting, the server saves its data when it is shut down in an orderly way.
            let server = Server::with().config("save", "3600 1").start();
            let proxy = Proxy::start(server.address()).with_optional_faults();
            return ScenarioStore::Redis { proxy, server };
        }

        // The directory is shared between users, like /run/lock.
        let directory = Scratch::new();
        fs::set_permissions(directory.path(), Permissions::from_mode(0o1777)).unwrap();
        ScenarioStore::LockFiles(directory)
    }

    pub(super) fn url_for_runs(&self) -> String {
        match self {
            ScenarioStore::LockFiles(_) => self.url_for_subcommands(),
            ScenarioStore::Redis { proxy, .. } => proxy.url(),
        }
    }

    /// Subcommands bypass the failing network, so that their effect is certain.
    pub(super) fn url_for_subcommands(&self) -> String {
        match self {
            ScenarioStore::LockFiles(directory) => format!("local:{}", directory.path().display()),
            ScenarioStore::Redis { server, .. } => server.url(),
        }
    }

    /// How many requests the runs have sent to Redis.
    pub(super) fn requests(&self) -> usize {
        let ScenarioStore::Redis { proxy, .. } = self else {
            return 0;
        };
        let requests = proxy.requests();
        let is_script = |words: &&Vec<String>| words[0].starts_with("EVAL");
        requests.iter().filter(is_script).count()
    }

    /// A value that changes with every write to the store.
    pub(super) fn fingerprint(&self) -> BTreeMap<String, Vec<u8>> {
        let directory = match self {
            ScenarioStore::LockFiles(directory) => directory,
            ScenarioStore::Redis { server, .. } => {
                let counter = "rdb_changes_since_last_save";
                let changes = server.info("persistence").remove(counter).unwrap();
                return BTreeMap::from([(counter.to_owned(), changes.into_bytes())]);
            }
        };

        let mut files = BTreeMap::new();
        for entry in fs::read_dir(directory.path()).unwrap() {
            // Reading a killed waiter's named pipe would block.
            let path = entry.unwrap().path();
            let content = path.is_file().then(|| fs::read(&path).unwrap());
            files.insert(path.display().to_string(), content.unwrap_or_default());
        }
        files
    }

    /// Crashes Redis when its latest snapshot has reached `age`.
    pub(super) fn restore_snapshot(&self, age: Duration) {
        let ScenarioStore::Redis { server, .. } = self else {
            panic!("lock files have no snapshots");
        };
        server.command(&["SAVE"]);
        thread::sleep(age);
        server.kill();
        server.start_again();
    }

    pub(super) fn harm(&self, verb: Verb) {
        match self {
            ScenarioStore::LockFiles(directory) => delete_files(directory, verb),
            ScenarioStore::Redis { proxy, server } => match verb {
                Verb::DropConnections => proxy.cut(),
                Verb::LoseReply => proxy.lose_reply_to("eval", Loss::Silent),
                Verb::DelayRequest => proxy.hold_request("eval"),
                Verb::DeliverRequest => proxy.let_go(),
                Verb::Restart => server.restart(),
                Verb::Flush => flush_under_subscribed_holders(server),
                Verb::LoseData => {
                    server.kill();
                    // The file exists only after a restart.
                    let _ = fs::remove_file(server.directory().join("dump.rdb"));
                    server.start_again();
                }
                _ => panic!("{verb:?} can't happen to Redis"),
            },
        }
    }
}

fn flush_under_subscribed_holders(server: &Server) {
    let mut observer = store::open(&server.url());
    let is_subscribed = |id: &str| {
        server
            .channels()
            .iter()
            .any(|channel| channel.ends_with(id))
    };
    wait_until!({
        let status = store::status(observer.admin(), LOCK);
        status.running().all(|slot| is_subscribed(&slot.holder.id))
    });

    server.command(&["FLUSHDB"]);
}

fn delete_files(directory: &Scratch, verb: Verb) {
    for entry in fs::read_dir(directory.path()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let is_chosen = match verb {
            Verb::DeleteLockFiles => name.starts_with(&format!("{LOCK}.lock")),
            Verb::DeleteStateFile => name == format!("{LOCK}.tasklock"),
            // Like `rm *`, this spares the temporary files, whose names begin with a dot.
            Verb::DeleteAllFiles => name.starts_with(LOCK),
            _ => panic!("{verb:?} can't happen to lock files"),
        };
        if is_chosen {
            // A run may just have removed a file of its own.
            let _ = fs::remove_file(directory.file(&name));
        }
    }
}
