//! Problems of single links between the nodes. Those of the local node come from its ring, and the others from
//! the members' reports.

use std::collections::{BTreeMap, BTreeSet};

use crm_api::Membership;
use crm_api::faults::{BAD_ADDRESS, LINK_DOWN, LINK_LOSSY};

use super::{Code, Problem, Remedy};
use crate::state::ClusterState;

/// Two nodes, in alphabetical order.
type Pair<'a> = (&'a str, &'a str);

/// Where one link is down.
#[derive(Default)]
struct Outage<'a> {
    /// The local node's peers, with their addresses.
    local: Vec<(&'a str, &'a str)>,
    elsewhere: BTreeSet<Pair<'a>>,
}

/// A member's report about one link of a node.
struct Report<'a> {
    reporter: &'a str,
    link: u8,
    node: &'a str,
    value: &'a str,
}

impl<'a> Report<'a> {
    fn pair(&self) -> Pair<'a> {
        (self.reporter.min(self.node), self.reporter.max(self.node))
    }
}

pub(super) fn problems(cluster: &ClusterState) -> Vec<Problem> {
    let local = cluster.info.name.as_str();
    let mut outages = cluster.membership.as_ref().map(local_outages).unwrap_or_default();
    for report in reports(cluster, LINK_DOWN) {
        let is_local =
            cluster.membership.is_some() && [report.reporter, report.node].contains(&local);
        if !is_local {
            outages.entry(report.link).or_default().elsewhere.insert(report.pair());
        }
    }

    // A link that cannot work because of an address is reported only with that cause.
    for Report { link, node, .. } in reports(cluster, BAD_ADDRESS) {
        if let Some(outage) = outages.get_mut(&link) {
            outage.local.retain(|(peer, _)| node != local && node != *peer);
            outage.elsewhere.retain(|(one, other)| node != *one && node != *other);
        }
    }
    outages.retain(|_, outage| !outage.local.is_empty() || !outage.elsewhere.is_empty());

    let mut lossy: BTreeMap<u8, BTreeSet<Pair<'_>>> = BTreeMap::new();
    for report in reports(cluster, LINK_LOSSY) {
        lossy.entry(report.link).or_default().insert(report.pair());
    }

    let mut found = bad_addresses(cluster);
    found.extend(outages.iter().map(|(link, outage)| link_down(*link, outage)));
    found.extend(lossy.iter().map(|(link, pairs)| link_lossy(*link, pairs)));
    found
}

/// Local links that are down while other links to the same node work.
pub fn failed_links(ring: &Membership) -> Vec<Problem> {
    local_outages(ring).iter().map(|(link, outage)| link_down(*link, outage)).collect()
}

/// Links that cannot work because of a node's address.
pub(super) fn bad_addresses(cluster: &ClusterState) -> Vec<Problem> {
    let mut reporters: BTreeMap<(u8, &str, &str), Vec<&str>> = BTreeMap::new();
    for Report { reporter, link, node, value } in reports(cluster, BAD_ADDRESS) {
        reporters.entry((link, node, value)).or_default().push(reporter);
    }

    let mut found = Vec::new();
    for ((link, node, why), reporters) in reporters {
        let hosts = reporters.join(", ");
        let cause = format!("Link {link} of {node} cannot work: on {hosts}, {why}");
        let remedy = format!(
            "Correct the interface, /etc/hosts or DNS, or ring{link}_addr in corosync.conf. If that gives {node} \
             another address than the ring uses, restart the cluster services on {hosts}"
        );
        found.push(Problem::new(Code::LinkDown, cause, Remedy::repair(remedy)).on(node));
    }
    found
}

fn local_outages(ring: &Membership) -> BTreeMap<u8, Outage<'_>> {
    let mut outages: BTreeMap<u8, Outage<'_>> = BTreeMap::new();
    for peer in ring.health.peers.iter().filter(|peer| peer.links.iter().any(|link| link.up)) {
        for link in peer.links.iter().filter(|link| !link.up) {
            outages.entry(link.link).or_default().local.push((&peer.name, &link.address));
        }
    }
    outages
}

fn reports<'a>(cluster: &'a ClusterState, prefix: &str) -> Vec<Report<'a>> {
    let mut found = Vec::new();
    for reporter in cluster.view.nodes.iter().filter(|node| node.online) {
        for (name, value) in &reporter.attrs {
            if let Some((link, node)) =
                name.strip_prefix(prefix).and_then(|rest| rest.split_once('-'))
                && let Ok(link) = link.parse()
            {
                found.push(Report { reporter: &reporter.name, link, node, value });
            }
        }
    }
    found
}

fn link_down(link: u8, outage: &Outage<'_>) -> Problem {
    let mut places = Vec::new();
    if !outage.local.is_empty() {
        let ends = outage.local.iter().map(|(name, address)| format!("{name} ({address})"));
        places.push(format!("from this node to {}", Vec::from_iter(ends).join(", ")));
    }
    if !outage.elsewhere.is_empty() {
        places.push(between(&outage.elsewhere));
    }

    let cause = format!(
        "Link {link} {} is down. The other links carry all traffic; if they also fail, the nodes lose contact",
        places.join(" and ")
    );
    let remedy = "Check the link's cables, switches, addresses and firewalls, in both directions";
    let mut nodes = nodes_of(&outage.elsewhere);
    nodes.extend(outage.local.iter().map(|(name, _)| *name));
    nodes.into_iter().fold(Problem::new(Code::LinkDown, cause, Remedy::repair(remedy)), Problem::on)
}

fn link_lossy(link: u8, pairs: &BTreeSet<Pair<'_>>) -> Problem {
    let cause = format!("Link {link} {} keeps losing packets", between(pairs));
    let remedy = "Check the link's cables, switch ports and load. On those nodes, 'systole membership' shows the loss";
    nodes_of(pairs)
        .into_iter()
        .fold(Problem::new(Code::LinkLossy, cause, Remedy::repair(remedy)), Problem::on)
}

/// Groups the pairs under the nodes that most of them have, because one bad port affects all pairs of its node.
fn between(pairs: &BTreeSet<Pair<'_>>) -> String {
    let mut rest = pairs.clone();
    let mut parts = Vec::new();
    loop {
        let partners = |node: &str| -> Vec<&str> {
            let own = rest.iter().filter(|(one, other)| [*one, *other].contains(&node));
            own.map(|(one, other)| if *one == node { *other } else { *one }).collect()
        };
        let Some(node) = nodes_of(&rest).into_iter().rev().max_by_key(|node| partners(node).len())
        else {
            return parts.join(" and ");
        };

        parts.push(format!("between {node} and {}", partners(node).join(", ")));
        rest.retain(|(one, other)| *one != node && *other != node);
    }
}

fn nodes_of<'a>(pairs: &BTreeSet<Pair<'a>>) -> BTreeSet<&'a str> {
    pairs.iter().flat_map(|(one, other)| [*one, *other]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_grouped_under_the_node_that_they_share() {
        assert_eq!(between(&[("a", "b")].into()), "between a and b");
        assert_eq!(between(&[("a", "c"), ("b", "c")].into()), "between c and a, b");
        assert_eq!(
            between(&[("a", "b"), ("c", "d")].into()),
            "between a and b and between c and d"
        );
    }
}
