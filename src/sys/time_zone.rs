//! Finds the local time zone, looks up time zones by name, and describes a time zone to other hosts.

use std::collections::BTreeMap;
use std::env;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};
use std::sync::{LazyLock, Mutex};

use jiff::fmt::temporal::DateTimePrinter;
use jiff::tz::{self, TimeZone};

use super::cron::{self, ZoneSetting};

/// The file that holds the host's time zone.
const HOST_ZONE: &str = "/etc/localtime";

/// Where the C library looks for zone files unless `TZDIR` is set.
const DEFAULT_DATABASE: &str = "/usr/share/zoneinfo";

/// The US daylight saving rules. The C library uses them if `TZ` names a daylight saving zone but
/// gives no start and end dates, as in `CET-1CEST`.
const DEFAULT_DST_RULES: &str = "M3.2.0,M11.1.0";

static LOCAL: LazyLock<Result<TimeZone, UnknownZone>> = LazyLock::new(find_local);

/// A value of `TZ` for which this host has no time zone data.
#[derive(Clone, Debug)]
pub struct UnknownZone(pub String);

/// A time zone in terms that mean the same on another host, unlike `/etc/localtime`. The rule is for
/// a zone without a name, and for a host without the time zone database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortableZone {
    /// An IANA name such as `Europe/Berlin`.
    pub name: Option<String>,
    /// A POSIX rule such as `CET-1CEST,M3.5.0,M10.5.0/3`.
    pub rule: Option<String>,
}

impl PortableZone {
    /// Describes a `zone` that came from this module.
    pub fn of(zone: &TimeZone) -> PortableZone {
        let (name, rule) = match zone.iana_name() {
            Some("UTC") => (Some("UTC".to_owned()), Some("UTC0".to_owned())),
            // A zone that we have read from a file is named after the file's path.
            Some(path) if path.starts_with('/') => {
                (name_of_file(Path::new(path)), rule_in_file(Path::new(path)))
            }
            Some(name) => (
                Some(name.to_owned()),
                database_path(name).and_then(|path| rule_in_file(&path)),
            ),
            None => (None, DateTimePrinter::new().time_zone_to_string(zone).ok()),
        };
        PortableZone { name, rule }
    }

    /// Returns `None` if there is no rule, and this host doesn't know the name.
    pub fn resolve(self) -> Option<TimeZone> {
        // A listing has thousands of locks, but only a few zones.
        static RESOLVED: Mutex<BTreeMap<PortableZone, Option<TimeZone>>> =
            Mutex::new(BTreeMap::new());

        let mut resolved = RESOLVED.lock().ok()?;
        resolved
            .entry(self)
            .or_insert_with_key(PortableZone::look_up)
            .clone()
    }

    fn look_up(&self) -> Option<TimeZone> {
        let Some(rule) = &self.rule else {
            return named(self.name.as_ref()?);
        };

        // The name can mislead. If a host's /etc/localtime is mounted into a container, it lands on the
        // file that the container's own link points to, which is usually Etc/UTC.
        let path = self.name.as_deref().and_then(database_path);
        match path.filter(|path| rule_in_file(path).as_ref() == Some(rule)) {
            Some(path) => from_file(&path),
            None => TimeZone::posix(rule).ok(),
        }
    }
}

/// The name of the zone in the database that `path` is, or links to.
fn name_of_file(path: &Path) -> Option<String> {
    let path = path.canonicalize().ok()?;
    let (_, name) = path.to_str()?.rsplit_once("/zoneinfo/")?;
    Some(name.to_owned())
}

/// Returns the local time zone, taken from the first of these that is set: our own `TZ`, the cron
/// daemon's `TZ`, or the host's configuration.
///
/// jiff's `TimeZone::system` isn't enough here. It doesn't know about cron, and it rejects some
/// `TZ` values that date(1) accepts.
pub fn local() -> Result<TimeZone, UnknownZone> {
    LOCAL.clone()
}

/// Returns the time zone in which the cron daemon that started us reads its crontab, or `None` if
/// there is no better guess than the [`local`] zone.
pub fn of_scheduler() -> Option<TimeZone> {
    // A check needs the zone for each section of the configuration.
    static OF_SCHEDULER: LazyLock<Option<TimeZone>> = LazyLock::new(find_scheduler_zone);
    OF_SCHEDULER.clone()
}

fn find_scheduler_zone() -> Option<TimeZone> {
    Some(match cron::zone_setting()? {
        ZoneSetting::Host => host_zone(),
        // If there is no data for the zone, cron falls back on UTC.
        ZoneSetting::Value(value) => parse_tz(&value.to_string_lossy()).unwrap_or(TimeZone::UTC),
    })
}

/// Looks up a name such as `Europe/Berlin` in the time zone database. `TZDIR` overrides the
/// database's location.
pub fn named(name: &str) -> Option<TimeZone> {
    // UTC has to work even on a host without a database, such as a minimal container.
    let short_name = name.trim_start_matches("Etc/");
    if short_name.eq_ignore_ascii_case("UTC") || short_name.eq_ignore_ascii_case("GMT") {
        return Some(TimeZone::UTC);
    }

    tz::db()
        .get(name)
        .ok()
        .or_else(|| with_directory_prefix(name))
        .or_else(|| from_database_file(name))
}

/// Opens a zone's file directly, as the C library does. jiff finds only the files in its index of
/// the database, which leaves out everything behind a symlinked directory.
fn from_database_file(name: &str) -> Option<TimeZone> {
    from_file(&database_path(name)?)
}

fn database_path(name: &str) -> Option<PathBuf> {
    let mut components = Path::new(name).components();
    if !components.all(|component| matches!(component, Component::Normal(_))) {
        return None;
    }

    let database = env::var_os("TZDIR").filter(|directory| !directory.is_empty());
    let database = database.map_or(PathBuf::from(DEFAULT_DATABASE), PathBuf::from);
    Some(database.join(name))
}

/// Looks up a name such as `posix/Asia/Tokyo` or `right/UTC`. jiff doesn't index the `posix` and
/// `right` directories, because their zones have the same offsets as the unprefixed ones.
fn with_directory_prefix(name: &str) -> Option<TimeZone> {
    let mut zone = name;
    while let Some(("posix" | "right", rest)) = zone.split_once('/') {
        zone = rest;
    }
    if zone == name { None } else { named(zone) }
}

fn find_local() -> Result<TimeZone, UnknownZone> {
    if let Some(value) = env::var_os("TZ") {
        return parse_tz(&value.to_string_lossy());
    }

    // cron schedules its jobs according to its own `TZ`, but doesn't pass the variable on. If there is
    // no data for that zone, cron falls back on UTC.
    if let Some(daemon) = cron::daemon()
        && let Some(value) = cron::variable_of(daemon, "TZ")
    {
        return Ok(parse_tz(&value.to_string_lossy()).unwrap_or(TimeZone::UTC));
    }

    Ok(host_zone())
}

/// Like the C library, and therefore like cron, falls back on UTC if the zone file can't be read.
fn host_zone() -> TimeZone {
    from_file(Path::new(HOST_ZONE)).unwrap_or(TimeZone::UTC)
}

/// Parses a `TZ` value, which can be a zone name, the path to a zone file, or a POSIX rule such as
/// `JST-9`.
fn parse_tz(value: &str) -> Result<TimeZone, UnknownZone> {
    // A pasted value may be surrounded by spaces or invisible characters.
    let value = value.trim_matches(|c: char| !c.is_ascii_graphic() && !c.is_alphanumeric());
    let value = value.trim_start_matches(':');

    let zone = match value {
        "" => Some(TimeZone::UTC),
        HOST_ZONE => Some(host_zone()),
        path if path.starts_with('/') => from_file(Path::new(path)),
        name => named(name).or_else(|| from_posix_rule(name)),
    };
    zone.ok_or_else(|| UnknownZone(value.to_owned()))
}

fn from_file(path: &Path) -> Option<TimeZone> {
    TimeZone::tzif(&path.to_string_lossy(), &read_zone_file(path)?).ok()
}

/// The POSIX rule on the last line of a zone file, which says how the zone behaves from now on.
fn rule_in_file(path: &Path) -> Option<String> {
    let data = read_zone_file(path)?;
    let last_line = data
        .strip_suffix(b"\n")?
        .rsplit(|&byte| byte == b'\n')
        .next()?;
    let rule = str::from_utf8(last_line).ok()?;
    TimeZone::posix(rule).is_ok().then(|| rule.to_owned())
}

fn read_zone_file(path: &Path) -> Option<Vec<u8>> {
    // Zone files have a few kilobytes. The limit protects us from a path such as /dev/zero.
    const MAX_BYTES: u64 = 1 << 20;

    let mut data = Vec::new();
    let file = File::open(path).ok()?;
    file.take(MAX_BYTES).read_to_end(&mut data).ok()?;
    Some(data)
}

fn from_posix_rule(rule: &str) -> Option<TimeZone> {
    TimeZone::posix(rule)
        .or_else(|_| TimeZone::posix(&format!("{rule},{DEFAULT_DST_RULES}")))
        .ok()
}
