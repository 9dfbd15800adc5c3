//! Logs the partial faults that the ring finds, and publishes them as node attributes.

use std::collections::BTreeMap;

use crm_api::faults::{EXCLUDED, SMALL_MTU};
use crm_node::{Input, Observed};
use membership_base::NodeId;
use membership_transport::Fault;
use tracing::warn;

pub(super) fn report(faults: &BTreeMap<NodeId, Fault>, names: &BTreeMap<NodeId, String>) -> Input {
    let name = |id: NodeId| names.get(&id).cloned().unwrap_or_else(|| id.to_string());
    let mut excluded = Observed { prefix: EXCLUDED, private: false, values: BTreeMap::new() };
    let mut small_mtu = Observed { prefix: SMALL_MTU, private: false, values: BTreeMap::new() };

    for (id, fault) in faults {
        let node = name(*id);
        let cause = match *fault {
            Fault::Flapping => "it has repeatedly lost contact".to_owned(),
            Fault::Lossy => "most of its packets are lost".to_owned(),
            Fault::Stalling => "its heartbeats pass, but larger packets do not".to_owned(),
            Fault::CutOffFrom(member) => format!("it has no two-way contact with {}", name(member)),
            Fault::SmallMtu { link, datagram } => {
                format!("link {link} drops UDP payloads above {datagram} bytes")
            }
        };

        if matches!(fault, Fault::SmallMtu { .. }) {
            warn!("sending smaller packets to node {node}: {cause}; check the MTU along that path");
            small_mtu.values.insert(node, cause);
        } else {
            warn!("node {node} is kept out of the cluster: {cause}; check its network");
            excluded.values.insert(node, cause);
        }
    }
    Input::Observed(vec![excluded, small_mtu])
}
