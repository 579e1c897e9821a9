//! Checks the master's version, configuration and clock.

use std::time::Duration;

use super::servers::Servers;
use super::{how_to_save, unknown_value};
use crate::commands::doctor::{Finding, Level, see};
use crate::model::StoreErrorKind;
use crate::store;
use crate::store::redis::Probe;
use crate::text::duration::show_duration;

const OLDEST_TESTED_REDIS: (u32, u32) = (6, 2);

/// If clocks differ by more than this, cron starts the same job at noticeably different times on
/// different hosts.
const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(1);

/// Checks whether tasklock has been tested with this server and version.
pub fn version(servers: &Servers) -> store::Result<Finding> {
    let info = servers.info()?;

    // Check for Redis-compatible servers first, because they also report a `redis_version` to
    // satisfy client libraries.
    if let Some(version) = info.get("valkey_version") {
        return Ok(Finding::ok(format!("Valkey {version}")));
    }
    if let Some(version) = info.get("kvrocks_version") {
        return Ok(Finding::ok(format!("Kvrocks {version}")));
    }
    if let Some(version) = info.get("dragonfly_version") {
        let text = format!("Dragonfly {version}, which tasklock is not tested with");
        return Ok(Finding::unknown(text));
    }

    let version = info.get("redis_version").unwrap_or_default();
    let text = format!("Redis {version}");
    Ok(match major_and_minor(version) {
        None => unknown_value("redis_version", Some(version)),
        Some(number) if number >= OLDEST_TESTED_REDIS => Finding::ok(text),
        Some(_) => Finding::warning(
            text,
            "update the server: tasklock is tested with Redis 6.2 and later",
        ),
    })
}

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.');
    let major = numbers.next()?.parse().ok()?;
    let minor = numbers.next()?.parse().ok()?;
    Some((major, minor))
}

/// Checks whether locks survive a restart of the server.
pub fn persistence(
    servers: &Servers,
    probe: &mut Probe,
    timeout: Duration,
) -> store::Result<Finding> {
    match servers.info()?.get("aof_enabled") {
        Some("1") => return Ok(Finding::ok("appendonly yes")),
        Some("0") => {}
        other => return Ok(unknown_value("aof_enabled", other)),
    }

    let (level, text) = match probe.config("save", timeout) {
        Ok(None) => {
            let text = "the server does not report whether it saves snapshots";
            return Ok(Finding::unknown(text));
        }
        Ok(Some(schedule)) if schedule.is_empty() => (
            Level::Warning,
            "nothing is saved: a restart of Redis frees all locks and lets --once-since jobs run again",
        ),
        Ok(Some(_)) => (
            Level::Note,
            "snapshots: a crash loses the locks acquired since the last snapshot",
        ),
        Err(error) if error.kind == StoreErrorKind::NoPermission => (
            Level::Unknown,
            "appendonly no: a crash loses locks, and this user cannot see whether there are snapshots",
        ),
        Err(error) => return Err(error),
    };

    // The order matters. A server that starts with `appendonly yes` ignores its snapshot, so it comes
    // back empty if the append-only file hasn't been written yet.
    let advice = format!(
        "to keep them, do this on each server: run \"CONFIG SET appendonly yes\"; wait until \
         \"INFO persistence\" shows aof_rewrite_scheduled:0, aof_rewrite_in_progress:0 and \
         aof_last_bgrewrite_status:ok; only then {} (any sooner, and a restart can empty the database)",
        how_to_save("\"appendonly yes\"", servers)
    );
    Ok(Finding::new(
        level,
        text,
        see(&advice, "Turn on appendonly"),
    ))
}

/// Checks whether the server may delete locks when it runs out of memory.
pub fn eviction(servers: &Servers) -> store::Result<Finding> {
    let info = servers.info()?;
    let policy = info.get("maxmemory_policy").unwrap_or_default();
    let has_memory_limit = info.get("maxmemory") != Some("0");
    let text = format!("maxmemory-policy {policy}");

    // `eviction` is what Dragonfly reports in cache mode.
    let evicts_any_key = policy.starts_with("allkeys-") || policy == "eviction";
    let evicts_expiring_keys = policy.starts_with("volatile-");

    let advice = format!(
        "if this is a cache, use another server for locks. Otherwise, do this on each server: \
             run \"CONFIG SET maxmemory-policy noeviction\"; then {}",
        how_to_save("\"maxmemory-policy noeviction\"", servers)
    );
    let advice = see(&advice, "Turn off eviction");

    let finding = if policy == "noeviction" {
        Finding::ok(text)
    } else if !evicts_any_key && !evicts_expiring_keys {
        unknown_value("maxmemory-policy", Some(policy))
    } else if !has_memory_limit {
        Finding::ok(text)
    } else if evicts_expiring_keys {
        // A `volatile-*` policy evicts only keys that have an expiry time. Those keys either belong
        // to free locks, or are recreated by the lock's holder if they go missing. So no running
        // job loses its lock.
        let text = text + ": if the memory is full, finished jobs may run again";
        Finding::new(Level::Note, text, advice)
    } else {
        Finding::warning(text + ": Redis may delete locks that are held", advice)
    };
    Ok(finding)
}

/// Reports a server that is neither an ordinary primary nor an ordinary replica.
pub fn role(servers: &Servers) -> Option<Finding> {
    match servers.info().ok()?.get("role") {
        Some("master" | "slave") => None,
        // In KeyDB, every active replica accepts writes, and passes them to the others only later.
        Some("active-replica") => Some(Finding::warning(
            "the server is an active replica: two nodes can grant the same lock",
            "turn off active-replica, or make sure that all hosts use the same node",
        )),
        other => Some(unknown_value("role", other)),
    }
}

/// Checks whether the server's clock agrees with this host's clock.
pub fn clock(servers: &Servers) -> store::Result<Finding> {
    // The server's time comes from `INFO`, so fail if that command failed.
    servers.info()?;
    let Some(offset) = servers.first_master().clock_offset else {
        return Ok(Finding::unknown("the server does not report its time"));
    };

    let text = format!(
        "the server's clock differs from this host's by {}",
        show_duration(offset)
    );
    if offset < CLOCK_OFFSET_MAX {
        return Ok(Finding::ok(text));
    }

    let advice = "synchronize both with NTP, because cron starts jobs by the host's clock. Adjust \
                  the server's clock only while no job is running, because a jump can expire \
                  leases early";
    Ok(Finding::warning(text, advice))
}

/// Notes a database with so many keys that finding the locks among them is slow.
pub fn crowding(servers: &Servers, database: i64) -> Option<Finding> {
    /// Scanning this many keys takes 100 round trips.
    const MANY_KEYS: u64 = 100_000;

    let infos = servers
        .masters()
        .filter_map(|master| master.info.as_ref().ok());
    let keys: u64 = infos.filter_map(|info| info.key_count(database)).sum();

    let text =
        format!("the database has {keys} keys, which slow down list and patterns, but not runs");
    (keys >= MANY_KEYS).then(|| Finding::new(Level::Note, text, how_to_move("database or server")))
}

/// Notes that a master has been flushed. Its statistics don't say which database `FLUSHDB` emptied.
pub fn flushes(servers: &Servers) -> Option<Finding> {
    let has_run = |command| {
        let mut stats = servers
            .masters()
            .filter_map(|master| master.command_stats.as_ref());
        stats.any(|stats| stats.call_count(command).is_some_and(|calls| calls > 0))
    };

    let (text, destination) = if has_run("flushall") {
        (
            "the server has run FLUSHALL, which deletes pauses and the records of finished jobs in every database",
            "server",
        )
    } else if has_run("flushdb") {
        (
            "the server has run FLUSHDB: if that was in this database, it deleted pauses and the records of finished jobs",
            "database or server",
        )
    } else {
        return None;
    };
    Some(Finding::new(Level::Note, text, how_to_move(destination)))
}

fn how_to_move(destination: &str) -> String {
    let advice = format!(
        "to move the locks to a {destination} of their own without running a job twice, first run \
         \"tasklock pause --wait 1h '*' 30d\", and only then change the URL on every host"
    );
    see(&advice, "How do I move to another Redis server?")
}
