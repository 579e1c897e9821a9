//! Checks whether runs would survive the loss of a master.

use std::time::Duration;

use super::servers::{STANDBY_TIMEOUT, Servers};
use super::{ACL_HEADING, unknown_value};
use crate::commands::doctor::{Finding, see};
use crate::model::lease::Timing;
use crate::store;
use crate::store::redis::{Probe, SentinelReport, Target, Topology};
use crate::text::duration::show_duration;

/// How long it takes to promote a replica once the master's failure has been detected.
const PROMOTION_TIME: Duration = Duration::from_secs(5);

/// Checks that the master has a replica to fail over to, and that the replicas would accept our
/// Redis user.
pub fn replicas(servers: &Servers, target: &Target) -> store::Result<Finding> {
    let info = servers.info()?;
    let reported = info.get("connected_slaves");
    let Some(Ok(connected)) = reported.map(str::parse::<usize>) else {
        return Ok(unknown_value("connected_slaves", reported));
    };

    let online = connected.saturating_sub(info.loading_replicas());
    let text = format!("{online} connected");

    // Redis doesn't replicate users, so a replica may refuse a user that its master accepts.
    let refusal = servers
        .replicas()
        .iter()
        .filter_map(|replica| replica.renewal_time.as_ref().err())
        .find(|error| error.is_access_denied());
    if let Some(error) = refusal {
        let text = format!("{text}; after a failover, running jobs would be stopped: {error}");
        let advice = see(
            "give this user the same ACL rules on the replica",
            ACL_HEADING,
        );
        return Ok(Finding::warning(text, advice));
    }

    if online == 0 && target.topology() != Topology::Standalone {
        let advice = "add a replica: without one there is no failover";
        return Ok(Finding::warning(text, advice));
    }
    Ok(Finding::ok(text))
}

/// Checks whether a failover finishes before the leases of running jobs expire.
pub fn failover(probe: &mut Probe, timing: Timing) -> Finding {
    match probe.target().topology() {
        Topology::Standalone => {
            Finding::note("the URL names one server: no job can start while it is down")
        }
        Topology::Sentinel => sentinel_failover(probe, timing),
        Topology::Cluster => cluster_failover(probe, timing),
    }
}

/// Checks that every Sentinel replies, that their majority is a real one, and that they would detect
/// a failed master soon enough.
fn sentinel_failover(probe: &Probe, timing: Timing) -> Finding {
    const SETTING: &str = "down-after-milliseconds";

    let report = match probe.ask_sentinels(timing.store_timeout.min(STANDBY_TIMEOUT)) {
        Ok(report) => report,
        Err(error) => {
            return Finding::warning(
                format!("a Sentinel is missing: {error}"),
                "start it again: jobs can start only while a majority of the Sentinels in the URL \
                 reply",
            );
        }
    };
    if let Some(finding) = false_majority(&report) {
        return finding;
    }

    // The Sentinels normally share their settings, so check only the first one.
    let value = report.views.first().and_then(|master| master.get(SETTING));
    judge_detection_time(SETTING, value, timing)
}

/// Warns if the Sentinels that make up a majority of the URL could all be unaware of a failover.
fn false_majority(report: &SentinelReport) -> Option<Finding> {
    let others = report
        .views
        .iter()
        .filter_map(|master| master.get("num-other-sentinels")?.parse::<usize>().ok());
    let actual = others.max()? + 1;
    let listed = report.count;

    // A failover needs a majority of all Sentinels, so at most the rest can be unaware of it.
    let unaware = actual - (actual / 2 + 1);
    let (problem, advice) = if listed > actual {
        (
            "one of them may be counted twice",
            "list each Sentinel only once in the URL, by a name or address of its own",
        )
    } else if listed / 2 < unaware {
        (
            "that is too few for a real majority",
            "list every Sentinel in the URL, or use a name that resolves to all of them; a load \
             balancer counts as one. Sentinels that are gone still count until you run \"SENTINEL \
             RESET MASTER-NAME\" on each of the others, 30 seconds apart",
        )
    } else {
        return None;
    };

    let text = format!(
        "the URL stands for {listed} of {actual} Sentinels: {problem}, so two \
         jobs can overlap during a network partition"
    );
    Some(Finding::warning(text, advice))
}

/// Checks that the Cluster would detect a failed master soon enough.
fn cluster_failover(probe: &mut Probe, timing: Timing) -> Finding {
    const SETTING: &str = "cluster-node-timeout";

    match probe.config(SETTING, timing.store_timeout) {
        Ok(value) => judge_detection_time(SETTING, value.as_deref(), timing),
        Err(_) => Finding::unknown(format!(
            "this user cannot see how quickly a failed master is detected ({SETTING})"
        )),
    }
}

/// Checks whether a failed master would be detected and replaced before running jobs are stopped.
/// `setting` names the server setting for the detection time, and `value` is that setting's value
/// in milliseconds.
fn judge_detection_time(setting: &str, value: Option<&str>, timing: Timing) -> Finding {
    let Some(Ok(millis)) = value.map(str::parse) else {
        return unknown_value(setting, value);
    };
    let detection_time = Duration::from_millis(millis);
    let failover_time = detection_time + PROMOTION_TIME;

    // These are `None` only for lock files. A Redis lock always has a lease.
    let ttl = timing.ttl().unwrap_or_default();
    let survivable = timing.survivable_outage().unwrap_or_default();

    let text = format!(
        "a failed master is detected after {}; with a ttl of {}, runs survive {} without a master",
        show_duration(detection_time),
        show_duration(ttl),
        show_duration(survivable),
    );
    if failover_time <= survivable {
        return Finding::ok(text);
    }

    // Each extra second of ttl lets a run survive more than half a second longer without a master.
    // So it is enough to raise the ttl by twice the shortfall.
    let sufficient_ttl = ttl + (failover_time - survivable) * 2;
    let rounded_up = show_duration(Duration::from_secs(sufficient_ttl.as_secs() + 1));
    Finding::warning(
        text,
        format!("use --ttl {rounded_up}, or shorten the detection time"),
    )
}
