//! Runs either this version or the earlier release whose binary is named in `EARLIER_TASKLOCK`.

use std::env;
use std::sync::OnceLock;

use crate::support::{Cmd, Host, Redis, Store};

#[derive(Clone, Copy, Debug)]
pub(super) enum Version {
    Earlier,
    Current,
}

impl Version {
    /// Like [`Host::tasklock`], with this version's binary.
    pub(super) fn command(self, host: &Host, args: &str) -> Cmd {
        match self {
            Version::Earlier => earlier_tasklock(host, args),
            Version::Current => host.tasklock(args),
        }
    }

    pub(super) fn other(self) -> Version {
        match self {
            Version::Earlier => Version::Current,
            Version::Current => Version::Earlier,
        }
    }
}

/// Like [`Host::tasklock`], with the earlier release's binary.
pub(super) fn earlier_tasklock(host: &Host, args: &str) -> Cmd {
    host.tasklock(args).with_binary(&earlier_binary())
}

pub(crate) fn has_earlier_binary() -> bool {
    env::var_os("EARLIER_TASKLOCK").is_some()
}

pub(crate) fn earlier_binary() -> String {
    env::var("EARLIER_TASKLOCK").expect("EARLIER_TASKLOCK has to name an earlier release's binary")
}

/// The major and minor version of the earlier release.
pub(crate) fn earlier_release() -> (u32, u32) {
    static RELEASE: OnceLock<(u32, u32)> = OnceLock::new();
    *RELEASE.get_or_init(|| {
        let printed = Cmd::new(&earlier_binary()).arg("--version").run();
        parse_release(printed.stdout.trim_start_matches("tasklock "))
    })
}

/// The major and minor version as numbers, because as text, "0.10.0" sorts before "0.9.0".
pub(super) fn parse_release(version: &str) -> (u32, u32) {
    let mut numbers = version.split('.').map(|number| number.parse().unwrap());
    (numbers.next().unwrap(), numbers.next().unwrap())
}

/// Version 0.1 drops the fields that it doesn't know from a state file.
pub(super) fn earlier_release_keeps_unknown_fields(store: Store) -> bool {
    store == Redis || earlier_release() > (0, 1)
}
