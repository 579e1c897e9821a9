//! The checks for Redis.
//!
//! We first rehearse a run on a throwaway lock, which shows whether runs work right now. The other
//! checks cover what a rehearsal can't show: what will happen after a restart, after a failover, or
//! when a certificate expires.

mod access;
mod availability;
mod server_settings;
mod servers;

use std::time::Duration;

use self::servers::Servers;
use super::Finding;
use super::rehearsal::{StopRequests, rehearse_run};
use crate::config::Settings;
use crate::model::lease::Timing;
use crate::model::{Claim, LockName, StoreError, StoreErrorKind};
use crate::output::store_warning::log_store_warning;
use crate::store::redis::Probe;
use crate::store::{self, Location};

/// The heading of the section on ACL rules in the Redis guide.
const ACL_HEADING: &str = "A Redis user for tasklock";
/// The rule in that section.
const ACL_RULE: &str = "ACL SETUSER tasklock on >PASSWORD resetchannels ~task_lock:* \
    ~{task_lock:* &task_lock:* +@all -@dangerous -@scripting +eval +evalsha +script|load +info \
    +cluster|slots +cluster|keyslot";

/// Runs all checks, and returns each finding with the name of its check. An error means that no run
/// can start, which makes further checks pointless. There are no findings if the store isn't Redis.
///
/// `claim` names the throwaway lock for the rehearsal. `real_lock` is the lock that the user asked
/// about, if any.
pub fn examine(
    real_lock: Option<&LockName>,
    mut claim: Claim,
    timing: Timing,
    settings: &Settings,
) -> store::Result<Vec<(&'static str, Finding)>> {
    let location = &settings.location;
    let Location::Redis { target, key_prefix } = location else {
        return Ok(Vec::new());
    };
    let timeout = timing.store_timeout;

    // If the trial run was denied permission, the ACL rules may allow access only to the real lock.
    // Test that lock instead.
    let mut rehearsal = stop_unless_permission_is_missing(rehearse_run(location, &claim, timeout))?;
    if rehearsal.is_err()
        && let Some(name) = real_lock
    {
        claim.name = name.clone();
        rehearsal = try_renewal(location, &claim, timeout);
    }

    let mut probe = Probe::new(target.clone(), key_prefix.clone(), log_store_warning);
    let servers = Servers::probe_all(&mut probe, &claim, timeout);

    let reachability = access::reachability(&rehearsal, &servers, target, timeout);
    let reachability =
        stop_unless_permission_is_missing(reachability)?.unwrap_or_else(Finding::error);

    let results = [
        ("version", server_settings::version(&servers)),
        (
            "persistence",
            server_settings::persistence(&servers, &mut probe, timeout),
        ),
        ("eviction", server_settings::eviction(&servers)),
        ("replicas", availability::replicas(&servers, target)),
        ("failover", Ok(availability::failover(&mut probe, timing))),
        ("clock", server_settings::clock(&servers)),
    ];
    let permissions = access::permissions(&rehearsal, &servers, &mut probe, &claim.name, timeout);

    let mut findings = vec![("reach", reachability)];
    for (check, result) in results {
        findings.push((check, result.unwrap_or_else(failed_check)));
    }
    findings.push(("permissions", permissions));

    if let Some(finding) = server_settings::role(&servers) {
        findings.push(("role", finding));
    }
    if let Some(finding) = server_settings::crowding(&servers, target.database()) {
        findings.push(("keys", finding));
    }
    if let Some(finding) = server_settings::flushes(&servers) {
        findings.push(("flushes", finding));
    }
    if let Some(finding) = access::certificates(&servers, target, settings.client_certificate()) {
        findings.push(("certificate", finding));
    }
    Ok(findings)
}

/// Separates fatal errors from missing permissions. A fatal error goes into the outer `Result`, so
/// that `?` ends the examination. A missing permission stays in the inner `Result`, because the
/// remaining checks can show which permissions are needed.
fn stop_unless_permission_is_missing<T>(
    result: store::Result<T>,
) -> store::Result<store::Result<T>> {
    match result {
        Err(error) if error.kind != StoreErrorKind::NoPermission => Err(error),
        result => Ok(result),
    }
}

/// Tests access to a real lock without acquiring it, by trying to renew it with a token that
/// doesn't hold it. This needs the same permissions as a run, but is harmless. At worst it changes
/// the expiry time of the lock's keys, which the next run corrects.
fn try_renewal(
    location: &Location,
    claim: &Claim,
    timeout: Duration,
) -> store::Result<StopRequests> {
    let mut client = location.open(log_store_warning);
    store::wait_for_lookups(timeout, || client.refresh(claim, timeout))?;
    Ok(StopRequests::NotTested)
}

/// The finding for a check whose `INFO` or `CONFIG GET` request failed. Runs don't need those
/// commands, so the failure counts as an error only during an outage.
fn failed_check(error: StoreError) -> Finding {
    if error.is_outage() {
        return Finding::error(error);
    }

    match error.kind {
        StoreErrorKind::UnknownCommand | StoreErrorKind::UnknownError => {
            Finding::unknown("the server does not allow INFO or CONFIG GET")
        }
        StoreErrorKind::NoPermission => Finding::unknown("needs the permission +info"),
        _ => Finding::unknown(error.message),
    }
}

/// The step that makes a `change` to the running server outlast a restart. `CONFIG REWRITE` needs a
/// configuration file, which a server in a container often lacks.
fn how_to_save(change: &str, servers: &Servers) -> String {
    let config_file = servers.info().ok().and_then(|info| info.get("config_file"));
    match config_file {
        None | Some("") => format!("add {change} to the settings that the server starts with"),
        Some(_) => "run \"CONFIG REWRITE\"".to_owned(),
    }
}

/// The finding for a setting that is missing, or whose value tasklock doesn't recognize.
fn unknown_value(setting: &str, value: Option<&str>) -> Finding {
    match value {
        None | Some("") => Finding::unknown(format!("the server does not report {setting}")),
        Some(value) => Finding::unknown(format!(
            "tasklock does not know what {setting} {value} means"
        )),
    }
}
