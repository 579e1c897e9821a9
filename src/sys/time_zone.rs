//! Finds the local time zone, and looks up time zones by name.

use std::env;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

use jiff::tz::{self, TimeZone};

use super::cron;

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

/// Returns the local time zone, taken from the first of these that is set: our own `TZ`, the cron
/// daemon's `TZ`, or the host's configuration.
///
/// jiff's `TimeZone::system` isn't enough here. It doesn't know about cron, and it rejects some
/// `TZ` values that date(1) accepts.
pub fn local() -> Result<TimeZone, UnknownZone> {
    LOCAL.clone()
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
    let mut components = Path::new(name).components();
    if !components.all(|component| matches!(component, Component::Normal(_))) {
        return None;
    }

    let database = env::var_os("TZDIR").filter(|directory| !directory.is_empty());
    let database = database.map_or(PathBuf::from(DEFAULT_DATABASE), PathBuf::from);
    from_file(&database.join(name))
}

/// Looks up a name such as `posix/Asia/Tokyo` or `right/UTC`. jiff doesn't index the `posix` and
/// `right` directories, because their zones have the same offsets as the unprefixed ones.
fn with_directory_prefix(name: &str) -> Option<TimeZone> {
    match name.split_once('/')? {
        ("posix" | "right", zone) => named(zone),
        _ => None,
    }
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
    // Zone files have a few kilobytes. The limit protects us from a path such as /dev/zero.
    const MAX_BYTES: u64 = 1 << 20;

    let mut data = Vec::new();
    let file = File::open(path).ok()?;
    file.take(MAX_BYTES).read_to_end(&mut data).ok()?;
    TimeZone::tzif(&path.to_string_lossy(), &data).ok()
}

fn from_posix_rule(rule: &str) -> Option<TimeZone> {
    TimeZone::posix(rule)
        .or_else(|_| TimeZone::posix(&format!("{rule},{DEFAULT_DST_RULES}")))
        .ok()
}
