//! The Lua scripts, which `build.rs` assembles from the sources in `lua/`.

use redis::{Cmd, cmd};

macro_rules! script {
    ($file:literal) => {
        Script {
            text: include_str!(concat!(env!("OUT_DIR"), "/", $file)),
            digest: include_str!(concat!(env!("OUT_DIR"), "/", $file, ".sha1")),
        }
    };
}

pub static ACQUIRE: Script = script!("acquire.lua");
pub static END_RESERVATION: Script = script!("end_reservation.lua");
pub static EXPIRE: Script = script!("expire.lua");
pub static FORGET: Script = script!("forget.lua");
pub static GIVE_BACK: Script = script!("give_back.lua");
pub static HOLDERS: Script = script!("holders.lua");
pub static OUTPUT: Script = script!("output.lua");
pub static PAUSE: Script = script!("pause.lua");
pub static REFRESH: Script = script!("refresh.lua");
pub static RELEASE: Script = script!("release.lua");
pub static REPORTED: Script = script!("reported.lua");
pub static RETIRE: Script = script!("retire.lua");
pub static SCHEDULED: Script = script!("scheduled.lua");
pub static STATUS: Script = script!("status.lua");
pub static STOP: Script = script!("stop.lua");
pub static WAKE: Script = script!("wake.lua");

pub struct Script {
    text: &'static str,
    /// The SHA-1 digest that `EVALSHA` takes.
    digest: &'static str,
}

/// How to tell the server which script to run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Delivery {
    /// `EVALSHA`, which fails unless the script is in the server's cache.
    Digest,
    /// `EVAL`, which also adds the script to the cache.
    Text,
}

impl Script {
    /// Builds the command that runs this script on `keys`. `request` is the script's only argument.
    pub fn command(&self, delivery: Delivery, keys: &[String], request: &str) -> Cmd {
        let (name, script) = match delivery {
            Delivery::Digest => ("EVALSHA", self.digest),
            Delivery::Text => ("EVAL", self.text),
        };
        cmd(name)
            .arg(script)
            .arg(keys.len())
            .arg(keys)
            .arg(request)
            .take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::limits::{
        ATTEMPTS_MAX, CLOCKS_DIFFER_MAX, FENCE_MAX, HISTORY_MAX, KEPT_DAYS, KEPT_DAYS_ONCE,
        NEVER_MS, PARTICIPANTS_MAX, PIPELINES_MAX, REGULAR_DAYS, SLOTS_MAX, SOURCES_MAX,
    };
    use crate::model::record::READER;
    use crate::text::duration::millis;

    #[test]
    fn the_scripts_have_the_same_limits_as_lock_files() {
        for (name, value) in [
            ("ATTEMPTS_MAX", ATTEMPTS_MAX.into()),
            ("CLOCKS_DIFFER_MAX", millis(CLOCKS_DIFFER_MAX)),
            ("COUNT_MAX", u32::MAX.into()),
            ("FENCE_MAX", FENCE_MAX),
            ("HISTORY_MAX", HISTORY_MAX as u64),
            ("KEPT_DAYS", KEPT_DAYS.into()),
            ("KEPT_DAYS_ONCE", KEPT_DAYS_ONCE.into()),
            ("NEVER", NEVER_MS),
            ("PARTICIPANTS_MAX", PARTICIPANTS_MAX as u64),
            ("PIPELINES_MAX", PIPELINES_MAX as u64),
            ("READER", READER),
            ("REGULAR_DAYS", REGULAR_DAYS),
            ("SLOTS_MAX", SLOTS_MAX.into()),
            ("SOURCES_MAX", SOURCES_MAX as u64),
        ] {
            let definition = format!("Limits.{name} = {value}");
            let mut code = ACQUIRE.text.lines();
            assert!(code.any(|line| line == definition), "{definition}");
        }
    }
}
