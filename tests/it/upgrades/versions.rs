//! Runs either this version or the previous release, whose binary is named in `EARLIER_TASKLOCK`.

use std::env;

use crate::support::{Cmd, Host};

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
