//! Recognizes the cron daemon that started us, and works out in which time zone it reads its crontabs.
//!
//! The job's own `TZ` can mislead, because a `TZ=` line in a crontab reaches the job but doesn't move
//! the schedule. A `CRON_TZ=` line does move the schedule, but only under some daemons.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{env, fs};

use super::{SETUID_OR_SETGID, program_name, runs_as_us};
use crate::sys::{Pid, process_table};

/// The environment with which Debian starts its cron daemon. Unlike the daemon, every user can read it.
const DEBIAN_DEFAULTS: &str = "/etc/default/cron";

/// A program that comes with cronie, and with no other daemon.
const PROGRAM_OF_CRONIE: &str = "/usr/bin/cronnext";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZoneSetting {
    /// The zone in `/etc/localtime`.
    Host,
    /// The value of `TZ` or `CRON_TZ`.
    Value(OsString),
}

/// Returns `None` if no cron daemon has started us, or if our own `TZ` is the best guess.
pub fn zone_setting() -> Option<ZoneSetting> {
    let daemon = Daemon::find()?;
    let cron_tz = env::var_os("CRON_TZ").filter(|value| !value.is_empty());
    daemon.zone_for_job(cron_tz, process_table::is_in_container())
}

/// Whether a cron daemon is among our ancestors, whichever user it runs as.
pub fn has_started_us() -> bool {
    Daemon::find().is_some()
}

struct Daemon {
    kind: Kind,
    /// This is `None` if we can't read the daemon's environment.
    own_zone: Option<ZoneSetting>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Debian's cron and its relatives.
    Vixie,
    Cronie,
    Busybox,
    Supercronic,
}

impl Daemon {
    fn find() -> Option<Daemon> {
        process_table::ancestors().into_iter().find_map(Daemon::of)
    }

    /// Returns `None` unless `pid` is a cron daemon. If the daemon runs as another user, we can only
    /// see its name. That is no basis for trust, but it is enough to choose a time zone or a hold.
    fn of(pid: Pid) -> Option<Daemon> {
        let kind_by_name = Kind::named(&program_name(pid)?)?;
        let Some((path, file)) = process_table::executable(pid) else {
            let kind = match kind_by_name {
                Kind::Cronie if seems_busybox(pid) => Kind::Busybox,
                kind => kind,
            };
            let defaults = fs::read_to_string(DEBIAN_DEFAULTS)
                .ok()
                .filter(|_| kind == Kind::Vixie);
            return Some(Daemon {
                kind,
                own_zone: defaults.as_deref().and_then(zone_in_defaults),
            });
        };

        // A script that happens to be called "cron" has its interpreter as its executable.
        let kind = match path.file_name()?.to_str()? {
            "busybox" if kind_by_name == Kind::Cronie => Kind::Busybox,
            program => Kind::named(program)?,
        };

        // `TZ` can name a file for us to open, so it must not come from another user.
        let is_trusted = file.mode() & SETUID_OR_SETGID == 0 && runs_as_us(pid);
        let own_zone = is_trusted.then(|| {
            let value = process_table::environment_variable(pid, "TZ");
            value.map_or(ZoneSetting::Host, ZoneSetting::Value)
        });
        Some(Daemon { kind, own_zone })
    }

    fn zone_for_job(self, cron_tz: Option<OsString>, is_in_container: bool) -> Option<ZoneSetting> {
        if let (Kind::Cronie | Kind::Supercronic, Some(value)) = (self.kind, cron_tz) {
            return Some(ZoneSetting::Value(value));
        }
        if self.own_zone.is_some() {
            return self.own_zone;
        }

        // A host's daemon rarely has a `TZ`. A container's daemon often does, and people copy that
        // value into the crontab.
        let passes_tz_on = matches!(self.kind, Kind::Busybox | Kind::Supercronic);
        (!passes_tz_on && !is_in_container).then_some(ZoneSetting::Host)
    }
}

impl Kind {
    fn named(program: &str) -> Option<Kind> {
        match program {
            // SUSE installs cronie under the name of Debian's daemon.
            "cron" if Path::new(PROGRAM_OF_CRONIE).exists() => Some(Kind::Cronie),
            "cron" | "bcron-exec" => Some(Kind::Vixie),
            "crond" => Some(Kind::Cronie),
            // The released binaries have names such as supercronic-linux-amd64.
            _ => program
                .starts_with("supercronic")
                .then_some(Kind::Supercronic),
        }
    }
}

fn zone_in_defaults(defaults: &str) -> Option<ZoneSetting> {
    let value = defaults
        .lines()
        .rev()
        .find_map(|line| line.trim().strip_prefix("TZ="))?;
    Some(ZoneSetting::Value(value.trim_matches(['"', '\'']).into()))
}

/// Tells whether the `crond` with this `pid` is busybox's or cronie's, without seeing its executable.
fn seems_busybox(pid: Pid) -> bool {
    if process_table::name(pid).is_some_and(|name| name == "busybox") {
        return true;
    }

    // bbsuid is Alpine's setuid wrapper for busybox.
    let program =
        fs::canonicalize("/usr/bin/crontab").or_else(|_| fs::canonicalize("/bin/crontab"));
    program.is_ok_and(|program| program.ends_with("busybox") || program.ends_with("bbsuid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_assignment_in_the_defaults_sets_the_zone() {
        let tokyo = Some(ZoneSetting::Value("Asia/Tokyo".into()));
        assert_eq!(zone_in_defaults("READ_ENV=yes\nTZ=\"Asia/Tokyo\"\n"), tokyo);
        assert_eq!(zone_in_defaults("# TZ=Asia/Tokyo\n"), None);
    }

    /// The tests that run the program can't cover this, because they can't leave a container.
    #[test]
    fn a_hosts_unreadable_daemon_has_the_hosts_zone_unless_jobs_inherit_its_environment() {
        for (kind, expected) in [
            (Kind::Vixie, Some(ZoneSetting::Host)),
            (Kind::Cronie, Some(ZoneSetting::Host)),
            (Kind::Busybox, None),
            (Kind::Supercronic, None),
        ] {
            let daemon = Daemon {
                kind,
                own_zone: None,
            };
            assert_eq!(daemon.zone_for_job(None, false), expected, "{kind:?}");
        }
    }
}
