//! The faults to simulate.

use std::collections::BTreeSet;
use std::fmt;

use cib_model::Role;
use crm_api::Membership;
use crm_scheduler::overview::{NodeSort, NodeView, Overview, RscView};

use super::{listed, services};
use crate::node::others_have_quorum;

pub(super) enum Fault {
    /// Baseline: shows what does not run even without a fault.
    Nothing,
    /// These nodes are lost, and fenced if that is possible.
    Lost(Vec<String>),
    /// This node is put into standby.
    Standby(String),
    /// A resource fails once.
    Failure {
        name: String,
        /// Whether the promoted instance fails.
        promoted: bool,
        node: String,
        /// The monitor that detects the failure: the resource's id and the interval in milliseconds.
        monitor: Option<(String, u32)>,
    },
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Nothing => f.write_str("nothing fails"),
            Fault::Lost(nodes) if nodes.len() == 1 => write!(f, "{} is lost", listed(nodes)),
            Fault::Lost(nodes) => write!(f, "{} are lost", listed(nodes)),
            Fault::Standby(node) => write!(f, "{node} is in standby"),
            Fault::Failure { name, node, promoted: true, .. } => {
                write!(f, "the promoted instance of {name} fails on {node}")
            }
            Fault::Failure { name, node, .. } => write!(f, "{name} fails on {node}"),
        }
    }
}

impl Fault {
    /// The affected nodes.
    pub(super) fn nodes(&self) -> &[String] {
        match self {
            Fault::Nothing => &[],
            Fault::Lost(nodes) => nodes,
            Fault::Standby(node) | Fault::Failure { node, .. } => std::slice::from_ref(node),
        }
    }
}

/// All faults, node faults first.
pub(super) fn all(view: &Overview, ring: &Membership, pairs: bool) -> Vec<Fault> {
    let up = || view.nodes.iter().filter(|node| services::is_up(node));
    let name = |node: &NodeView| node.name.to_string();
    let members: Vec<String> =
        up().filter(|node| node.sort == NodeSort::Cluster).map(name).collect();
    let mut all: Vec<Fault> = members.iter().map(|node| Fault::Lost(vec![node.clone()])).collect();
    let hosts = up().filter(|node| !node.standby && node.sort != NodeSort::Guest);
    all.extend(hosts.map(|node| Fault::Standby(name(node))));
    all.extend(failures(view));
    for (at, one) in members.iter().enumerate().filter(|_| pairs) {
        let two = members[at + 1..].iter().map(|other| vec![one.clone(), other.clone()]);
        all.extend(two.filter(|two| others_have_quorum(ring, two)).map(Fault::Lost));
    }
    all
}

/// One failure per resource, plus one for its promoted instance, if any.
fn failures(view: &Overview) -> Vec<Fault> {
    let (mut seen, mut faults) = (BTreeSet::new(), Vec::new());
    for (name, ix) in services::all(view) {
        let rsc = &view.resources[ix];
        let promoted = rsc.role == Role::Promoted;
        let Some(node) = services::host(view, rsc).filter(|_| rsc.managed) else { continue };
        if !seen.insert((name, promoted)) {
            continue;
        }
        let own = if rsc.unique { &rsc.id } else { &rsc.def.id };
        let own = rsc.history_id.as_ref().unwrap_or(own);
        faults.push(Fault::Failure {
            name: name.to_owned(),
            promoted,
            node: node.name.to_string(),
            monitor: interval_ms(rsc, promoted).map(|ms| (own.to_string(), ms)),
        });
    }
    faults
}

/// The interval of the monitor for this role.
fn interval_ms(rsc: &RscView, promoted: bool) -> Option<u32> {
    let mut monitors = rsc.def.ops.iter().filter(|op| &*op.name == "monitor" && op.interval_ms > 0);
    let own = monitors.find(|op| {
        let role = op.role.as_deref().and_then(Role::parse);
        !op.disabled() && role != Some(Role::Stopped) && (role == Some(Role::Promoted)) == promoted
    });
    own.map(|op| op.interval_ms)
}

/// Assumed votes for a CIB file, which has none: one per node, and `two_node` for two nodes.
pub(super) fn votes(view: &Overview, quorate: bool) -> Membership {
    let nodes = || view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
    let quorum = match nodes().count() {
        2 => 1,
        all => all / 2 + 1,
    };
    let up = nodes().filter(|node| services::is_up(node));
    let vote = |node: &NodeView| (Default::default(), node.name.to_string(), 1, String::new());
    Membership {
        quorate,
        quorum: u32::try_from(quorum).unwrap_or(u32::MAX),
        members: up.map(vote).collect(),
        ..Membership::default()
    }
}
