//! Logs the partial faults that the ring finds, and publishes them as node attributes.

use std::collections::BTreeMap;

use crm_api::faults::{
    DUPLICATE, EXCLUDED, LINK_DOWN, LINK_LOSSY, NO_CONTACT, REJECTED, SMALL_MTU, STARVED,
};
use crm_node::{Input, Observed};
use membership_base::NodeId;
use membership_transport::{Fault, Reject};
use tracing::warn;

pub(super) fn report(faults: &BTreeMap<NodeId, Fault>, names: &BTreeMap<NodeId, String>) -> Input {
    let name = |id: NodeId| names.get(&id).cloned().unwrap_or_else(|| id.to_string());
    let prefixes =
        [EXCLUDED, NO_CONTACT, DUPLICATE, REJECTED, STARVED, SMALL_MTU, LINK_DOWN, LINK_LOSSY];
    let mut all =
        prefixes.map(|prefix| Observed { prefix, private: false, values: BTreeMap::new() });

    for (id, fault) in faults {
        let node = name(*id);
        for (prefix, subject, cause) in attributes(*fault, &node, name) {
            log(*fault, &node, &cause);

            if let Some(observed) = all.iter_mut().find(|observed| observed.prefix == prefix) {
                observed.values.insert(subject, cause);
            }
        }
    }
    Input::Observed(all.into())
}

/// Each attribute's prefix, the rest of its name, and its value.
fn attributes(
    fault: Fault,
    node: &str,
    name: impl Fn(NodeId) -> String,
) -> Vec<(&'static str, String, String)> {
    let no_contact = |member| format!("it has no two-way contact with {}", name(member));

    let (prefix, cause) = match fault {
        Fault::Starved => (STARVED, "its daemon keeps being paused".to_owned()),
        Fault::StarvedOut => {
            (STARVED, "its daemon keeps being paused for too long to stay in contact".to_owned())
        }
        Fault::Flapping => (EXCLUDED, "it has repeatedly lost contact".to_owned()),
        Fault::Lossy => (EXCLUDED, "most of its packets are lost".to_owned()),
        Fault::Stalling => (EXCLUDED, "its heartbeats pass, but larger packets do not".to_owned()),
        Fault::CutOffFrom(member) => (EXCLUDED, no_contact(member)),
        Fault::BlocksMerge(member) => (NO_CONTACT, no_contact(member)),
        Fault::Duplicate => (DUPLICATE, "two hosts send with its node id".to_owned()),
        Fault::Mismatch(Reject::Cluster) => (REJECTED, "it has another cluster_name".to_owned()),
        Fault::Mismatch(Reject::Mode) => {
            (REJECTED, "encryption is enabled on only one side".to_owned())
        }
        Fault::Mismatch(_) => (REJECTED, "it has another key".to_owned()),
        Fault::SmallMtu { link, datagram } => {
            (SMALL_MTU, format!("link {link} drops UDP payloads above {datagram} bytes"))
        }
        Fault::Links(bad) => {
            let of_link = |prefix, link, what| {
                (prefix, format!("{link}-{node}"), format!("link {link} {what}"))
            };
            let failed = bad
                .failed()
                .map(|link| of_link(LINK_DOWN, link, "is down in at least one direction"));
            let lossy = bad.lossy().map(|link| of_link(LINK_LOSSY, link, "keeps losing packets"));
            return failed.chain(lossy).collect();
        }
    };
    vec![(prefix, node.to_owned(), cause)]
}

fn log(fault: Fault, node: &str, cause: &str) {
    match fault {
        Fault::Flapping | Fault::Lossy | Fault::Stalling | Fault::CutOffFrom(_) => {
            warn!("node {node} is kept out of the cluster: {cause}; check its network");
        }
        Fault::Starved | Fault::StarvedOut => {
            warn!("node {node} is overloaded: {cause}; check its load and its processor quota")
        }
        Fault::BlocksMerge(_) => {
            warn!("node {node} cannot join this partition: {cause}; check the path between them");
        }
        Fault::Duplicate => warn!(
            "node {node} runs twice: {cause}, and the later one is kept out; power off the copy"
        ),
        Fault::Mismatch(_) => warn!(
            "the packets of node {node} are rejected: {cause}; compare its key and corosync.conf with \
             this node's"
        ),
        Fault::SmallMtu { .. } => {
            warn!("sending smaller packets to node {node}: {cause}; check the MTU along that path");
        }
        Fault::Links(_) => {
            warn!("to node {node}, {cause}; check its cables, switches and firewalls")
        }
    }
}
