//! Assigns resources to nodes.

mod addresses;
mod bundle;
mod clone;
mod colocated;
mod colocation;
mod compatible;
mod group;
mod instance_order;
mod instances;
mod nodes;
mod primitive;
mod promotable;
mod show;
mod stakes;
mod utilization;

use cib_model::Str;
use rustc_hash::FxHashMap;

use self::colocation::Values;
use crate::base::{Node, RscFlags, RscIx, builds_on};
use crate::constraints::Constrained;
use crate::status::Placement;

/// The resources assigned to a node so far.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) resources: i32,
    /// Remaining capacity.
    pub(crate) free: Vec<(Str, i32)>,
}

/// Every resource has a node, or none if it is to be stopped.
pub(crate) struct Assigned {
    constrained: Constrained,
    /// Indexed by node.
    pub(crate) loads: Vec<Load>,
    /// Keyed by the attribute that colocations compare.
    values: FxHashMap<Str, Values>,
    /// For a running cluster: each service, with the nodes that could take it.
    hosts: Vec<(RscIx, crm_graph::NodeSet)>,
}

builds_on!(Assigned, constrained: Constrained);

impl Assigned {
    pub(crate) fn new(constrained: Constrained) -> Assigned {
        let load = |node: &Node| Load { resources: 0, free: node.capacity.clone() };
        let loads = constrained.nodes.iter().map(load).collect();
        let mut assigned =
            Assigned { constrained, loads, values: FxHashMap::default(), hosts: Vec::new() };
        if assigned.config.production_mode {
            assigned.hosts = assigned.possible_hosts();
        }
        assigned.assign_resources();
        assigned.order_addresses_after_their_instances();
        assigned
    }

    /// Assigns all resources. Connections to remote nodes come first, as they make nodes available.
    fn assign_resources(&mut self) {
        if self.config.placement != Placement::Default {
            self.sort_resources();
        }
        self.show_capacities("Original");
        let top = self.top.clone();
        if self.config.have_remote_nodes {
            for rsc in &top {
                if self[*rsc].is(RscFlags::REMOTE_CONNECTION) {
                    let target = self[*rsc].partial_target;
                    self.assign(*rsc, target, true);
                }
            }
        }
        for rsc in top {
            if !self[rsc].is(RscFlags::REMOTE_CONNECTION) {
                self.assign(rsc, None, true);
            }
        }
        self.show_capacities("Remaining");
    }
}
