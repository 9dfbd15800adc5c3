//! The faults to simulate.

use std::collections::BTreeSet;
use std::fmt;

use cib_model::Role;
use crm_health::forecast::Forecast;
use crm_health::services;
use crm_scheduler::overview::{NodeSort, NodeView, Overview, RscView};

use super::listed;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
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
    /// These nodes are lost, and fencing fails.
    Unfenced(Vec<String>),
    /// An operation fails once during the recovery from `first`.
    Recovery { first: Box<Fault>, operation: &'static str, id: String, node: String },
    /// The second fault follows the recovery from the first.
    Both(Box<Fault>, Box<Fault>),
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
            Fault::Unfenced(nodes) => write!(f, "{} is lost and fencing fails", listed(nodes)),
            Fault::Recovery { first, operation, id, node } => {
                write!(f, "{first} and {id} then fails to {operation} on {node}")
            }
            Fault::Both(first, second) => write!(f, "{first} and later {second}"),
        }
    }
}

impl Fault {
    /// The single faults that this one includes.
    pub(super) fn parts(&self) -> Vec<Fault> {
        match self {
            Fault::Lost(nodes) | Fault::Unfenced(nodes) => {
                nodes.iter().map(|node| Fault::Lost(vec![node.clone()])).collect()
            }
            Fault::Recovery { first, .. } => first.parts(),
            Fault::Both(first, second) => [first.parts(), second.parts()].concat(),
            single => vec![single.clone()],
        }
    }

    /// Whether the fault itself makes a node unavailable.
    pub(super) fn removes(&self, node: &String) -> bool {
        match self {
            Fault::Failure { .. } => false,
            Fault::Recovery { first, .. } | Fault::Both(first, _) => first.removes(node),
            _ => self.nodes().contains(node),
        }
    }

    /// The affected nodes.
    pub(super) fn nodes(&self) -> &[String] {
        match self {
            Fault::Nothing => &[],
            Fault::Lost(nodes) | Fault::Unfenced(nodes) => nodes,
            Fault::Recovery { first, .. } | Fault::Both(first, _) => first.nodes(),
            Fault::Standby(node) | Fault::Failure { node, .. } => std::slice::from_ref(node),
        }
    }
}

/// The names of the members that are up.
pub(super) fn members(view: &Overview) -> Vec<String> {
    let up =
        view.nodes.iter().filter(|node| services::is_up(node) && node.sort == NodeSort::Cluster);
    up.map(|node| node.name.to_string()).collect()
}

/// All faults, node faults first.
pub(super) fn all(view: &Overview, forecast: &Forecast<'_>, pairs: bool) -> Vec<Fault> {
    let up = || view.nodes.iter().filter(|node| services::is_up(node));
    let name = |node: &NodeView| node.name.to_string();
    let members = members(view);
    let mut all: Vec<Fault> = members.iter().map(|node| Fault::Lost(vec![node.clone()])).collect();
    let hosts = up().filter(|node| !node.standby && node.sort != NodeSort::Guest);
    all.extend(hosts.map(|node| Fault::Standby(name(node))));
    all.extend(failures(view));
    for (at, one) in members.iter().enumerate().filter(|_| pairs) {
        let two = members[at + 1..].iter().map(|other| vec![one.clone(), other.clone()]);
        all.extend(two.filter(|two| forecast.has_quorum_without(two)).map(Fault::Lost));
    }
    all
}

/// One failure per resource, plus one for its promoted instance, if any.
pub(super) fn failures(view: &Overview) -> Vec<Fault> {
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
