//! The cluster's problems, the lag of standbys, and the copies of volumes.

use admin_ops::state::status::ClusterState;
use admin_ops::state::status::health::{Health, Problem, expiries};
use prometheus_client::registry::Registry;

use super::{Labels, many, one};

pub(super) fn register(to: &mut Registry, cluster: &ClusterState, health: &Health) {
    let help = "The exit status of 'systole health': 0 fine, 1 degraded, 2 critical, 3 unknown";
    one(to, "systole_health", help, f64::from(health.state.exit_status()));

    let problems = health.problems.iter().flat_map(series).map(|labels| (labels, 1.0));
    many(to, "systole_problem", "The problems that 'systole health' lists; always 1", problems);

    let mut lags = Vec::new();
    for service in &cluster.services {
        for node in service.reporting() {
            let labels = vec![("node", node.to_owned()), ("resource", service.id.clone())];
            lags.extend(service.lag_of(node).map(|bytes| (labels, bytes as f64)));
        }
    }
    let help = "The WAL that each connected standby has yet to replay";
    many(to, "systole_database_lag_bytes", help, lags);
    register_volumes(to, cluster);
    register_expiries(to, cluster);
}

fn register_expiries(to: &mut Registry, cluster: &ClusterState) {
    let mut dates = Vec::new();
    for expiries::Reported { node, service, expiry } in expiries::all(cluster) {
        let labels = vec![
            ("kind", expiry.kind.name().to_owned()),
            ("name", expiry.name),
            ("node", node.to_owned()),
            ("resource", service.unwrap_or_default().to_owned()),
        ];
        dates.push((labels, expiry.ends_s as f64));
    }
    let help = "The end of each certificate and API credential, in seconds since the epoch";
    many(to, "systole_expiry_timestamp_seconds", help, dates);
}

fn register_volumes(to: &mut Registry, cluster: &ClusterState) {
    let mut states = Vec::new();
    let mut missing = Vec::new();
    let mut counts = Vec::new();

    let mut free = Vec::new();
    for volume in admin_ops::workloads::volume::all(cluster) {
        let name = ("volume", volume.name.clone());
        let current = volume.copies.iter().filter(|copy| copy.state == "current");
        counts.push((vec![name.clone()], current.count() as f64));
        free.extend(volume.free_bytes.map(|bytes| (vec![name.clone()], bytes as f64)));

        for copy in &volume.copies {
            let node = ("node", copy.node.clone());
            states.push((vec![node.clone(), ("state", copy.state.to_owned()), name.clone()], 1.0));
            missing.extend(
                copy.out_of_sync_bytes.map(|bytes| (vec![node, name.clone()], bytes as f64)),
            );
        }
    }
    many(
        to,
        "systole_volume_current_copies",
        "The copies that have every acknowledged write",
        counts,
    );
    many(to, "systole_volume_free_bytes", "The free space of the file system", free);
    many(to, "systole_volume_copy", "The state of each copy; always 1", states);
    many(to, "systole_volume_out_of_sync_bytes", "What a running sync has yet to copy", missing);
}

/// One series for each node of a problem, and at least one.
fn series(problem: &Problem) -> Vec<Labels> {
    let labels = |node: &str| {
        vec![
            ("code", problem.code.name().to_owned()),
            ("node", node.to_owned()),
            ("resource", problem.subject.resource.clone().unwrap_or_default()),
            ("severity", problem.severity.name().to_owned()),
        ]
    };
    match &problem.subject.nodes[..] {
        [] => vec![labels("")],
        nodes => nodes.iter().map(|node| labels(node)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use admin_ops::state::status::health::Code;

    /// The codes that follow these label matchers in the shipped rules.
    fn codes(matchers: &[&str]) -> BTreeSet<&'static str> {
        let rules = include_str!("../../../monitoring/alerts.yml");
        let values = matchers.iter().flat_map(|matcher| rules.split(matcher).skip(1));
        values.flat_map(|rest| rest.split('"').next().unwrap().split('|')).collect()
    }

    #[test]
    fn the_general_rules_omit_exactly_the_codes_with_their_own_rule() {
        let own = codes(&["code=\"", "code=~\""]);
        assert_eq!(own, codes(&["code!~\""]));
        for name in own {
            assert!(Code::ALL.iter().any(|code| code.name() == name), "{name}");
        }
    }
}
