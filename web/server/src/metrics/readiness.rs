//! Failover readiness metrics.

use admin_ops::drill::{self, Verdict};
use admin_ops::judge::forecast::targets;
use admin_ops::judge::readiness::{NodeState, Report, State, Survey};
use admin_ops::state::status::ClusterState;
use prometheus_client::registry::Registry;

use super::{flag, many, one};

pub(super) fn register(to: &mut Registry, report: &Report) {
    let states = report.resources.iter().map(|resource| {
        let state = match resource.state {
            State::NotReady => "not-ready",
            State::Restricted => "restricted",
            State::Unknown => "unknown",
            State::Ready => "ready",
        };
        (vec![("resource", resource.id.clone()), ("state", state.to_owned())], 1.0)
    });
    let help = "Whether each running resource could fail over: ready, unknown, restricted or not-ready; always 1";
    many(to, "systole_resource_failover", help, states);
    // A series for every resource on every node would be too many.
    let defects = report.resources.iter().flat_map(|resource| {
        let nodes = resource.nodes.iter().filter(|node| node.state == NodeState::NotReady);
        nodes
            .map(|node| (vec![("node", node.name.clone()), ("resource", resource.id.clone())], 1.0))
    });
    let help = "The nodes that could not take over a resource because of a defect; always 1";
    many(to, "systole_resource_node_not_ready", help, defects);
}

/// These metrics are absent until there has been a failover drill.
pub(super) fn register_drill(to: &mut Registry, cluster: &ClusterState) {
    let Some(report) = drill::summary_of(&cluster.cib) else { return };

    let age_s = u32::try_from(cluster.now.seconds.saturating_sub(report.ended_s()).max(0))
        .unwrap_or(u32::MAX);
    one(
        to,
        "systole_drill_age_seconds",
        "The time since the last failover drill ended",
        age_s.into(),
    );

    let mut results = cluster.checks.iter();
    let has_failure =
        results.any(|all| !Survey::new(&cluster.view, all).standing_failures().is_empty());
    let help = "Whether the last failover drill has passed, and no failure of a resource on a node is on record";
    one(to, "systole_drill_passed", help, flag(report.verdict == Verdict::Passed && !has_failure));

    let help =
        "The services that the last failover drill has moved, but that served no client; always 1";
    many(
        to,
        "systole_drill_unproven",
        help,
        report.unproven.iter().map(|name| (vec![("resource", name.clone())], 1.0)),
    );

    let help = "Whether a service, the fencing or the set of nodes has changed since the last failover drill";
    one(to, "systole_drill_outdated", help, flag(!report.outdated_by.is_empty()));
}

/// This metric is absent unless a service has a `recovery-target`.
pub(super) fn register_targets(to: &mut Registry, cluster: &ClusterState) {
    if !targets::are_mentioned(&cluster.cib) {
        return;
    }
    let values = targets::figures(cluster).into_iter().map(|(resource, kind, time)| {
        let seconds =
            if time == std::time::Duration::MAX { f64::INFINITY } else { time.as_secs_f64() };
        (vec![("resource", resource.to_owned()), ("kind", kind.to_owned())], seconds)
    });
    let help = "The downtime of each service with a recovery-target: that target, the forecast for the worst single failure, \
                and the longest one measured in its last drill";
    many(to, "systole_service_downtime_seconds", help, values);
}
