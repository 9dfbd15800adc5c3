//! The scheduler's interpretation of the [`Facts`].

use std::collections::{BTreeMap, BTreeSet};

use cib_store::Operation;
use common_text::command;
use crm_api::Request;
use crm_service::Service;
use serde::{Deserialize, Serialize};

use crate::edit;
use crate::facts::Facts;
use crate::guard::Guard;
use crate::redundancy::Redundancy;
use crate::replicated::Replicated;

pub struct Observation<'a> {
    pub facts: &'a Facts,
    pub guard: Box<dyn Guard + 'a>,
    /// The cluster nodes that are members, and neither joining nor leaving.
    pub online: BTreeSet<String>,
    pub in_standby: BTreeSet<String>,
    /// Whether a node is missing, joining, or yet to be fenced.
    pub is_in_flux: bool,
    pub instances: Vec<Instance>,
    /// The resources with an action that is planned or in flight, and those that contain them.
    pub busy: BTreeSet<String>,
    pub failures: Vec<FailedOperation>,
    pub fail_counts: Vec<FailCount>,
    /// The replicated services by id, for the procedures of their workloads.
    pub replicated: BTreeMap<String, Replicated>,
    /// The summaries of all replicated services.
    pub services: Vec<Service>,
    pub redundancy: Redundancy,
}

/// A primitive that is or may be active on a node.
#[derive(Clone, Debug)]
pub struct Instance {
    /// Its id, and those of the resources that contain it.
    pub lineage: Vec<String>,
    /// For a resource inside a bundle, the host of its container.
    pub node: String,
    /// It has started and not failed, and its node is present.
    pub is_up: bool,
    pub is_promoted: bool,
    pub is_managed: bool,
    /// The configuration stops it.
    pub is_disabled: bool,
    /// That of the monitor for its role, if it has one.
    pub monitor_interval: Option<std::time::Duration>,
    /// A monitor has confirmed its last start: see [`cib_model::crash_loop::PROBATION`].
    pub is_confirmed: bool,
    /// The ports on which it answers its own node.
    pub ports: Vec<u16>,
}

#[derive(Clone, Debug)]
pub struct FailedOperation {
    /// Distinguishes this failure from earlier and later ones.
    pub id: String,
    /// As [`Instance::lineage`].
    pub lineage: Vec<String>,
    pub description: String,
    /// The resource, as its executor knows it.
    pub resource: String,
    pub action: String,
    pub node: String,
    /// A start that failed as "not configured", which keeps the resource off all nodes.
    pub is_fatal: bool,
}

/// A resource that has a fail count on a node. That outlasts a restart of the node's daemon, which forgets the operation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailCount {
    /// As [`FailedOperation::resource`].
    pub resource: String,
    pub node: String,
    /// As [`Instance::lineage`].
    pub lineage: Vec<String>,
}

/// A start that has failed as "not configured" keeps a service off all nodes until it is cleared.
#[derive(Clone, Debug, Default)]
pub struct WayBack {
    /// To be written first. They keep each service off the node on which it would fail in the same way again.
    pub bans: Vec<Operation>,
    pub cleanups: Vec<Request>,
    /// Clauses about those bans, each after a semicolon.
    pub note: String,
}

impl Observation<'_> {
    /// The instances in a resource.
    pub fn instances_of(&self, id: &str) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(move |one| one.lineage.iter().any(|own| own == id))
    }

    /// The id of a primitive that is active on a node.
    pub fn remaining_on(&self, node: &str) -> Option<&String> {
        self.instances.iter().find(|one| one.node == node)?.lineage.first()
    }

    /// Whether the cluster has done all that it can for a resource.
    pub fn is_at_rest(&self, id: &str) -> bool {
        !self.is_in_flux && !self.busy.contains(id)
    }

    /// The id of a resource whose stop has begun and not ended, on a node that is present.
    pub fn stopping(&self) -> Option<&str> {
        let status = self.facts.cib.root().child("status")?;
        let is_present = |state: &cib_xml::Node<'_>| {
            state.attr("uname").is_some_and(|node| !self.facts.is_absent(node))
        };

        let mut elements =
            status.children().filter(is_present).flat_map(cib_xml::Node::descendants);
        let stop = elements.find(|element| {
            element.attr("op-status") == Some("-1") && element.attr("operation") == Some("stop")
        })?;
        stop.parent()?.attr("id")
    }

    pub fn is_idle(&self) -> bool {
        !self.is_in_flux && self.busy.is_empty()
    }

    pub fn failures_of(&self, id: &str) -> impl Iterator<Item = &FailedOperation> {
        self.failures.iter().filter(move |failure| failure.lineage.iter().any(|own| own == id))
    }

    pub fn failure_ids(&self, id: &str) -> BTreeSet<String> {
        self.failures_of(id).map(|failure| failure.id.clone()).collect()
    }

    /// Describes a failure in a resource that is not among the `earlier` ones.
    pub fn new_failure(&self, id: &str, earlier: &BTreeSet<String>) -> Option<String> {
        let new = self.failures_of(id).find(|failure| !earlier.contains(&failure.id))?;
        Some(new.description.clone())
    }

    /// What the services of the `baseline` need in order to return after the drain of a node.
    pub fn way_back(&self, baseline: &Redundancy, drained: &str) -> WayBack {
        let was_running =
            |failure: &FailedOperation| failure.lineage.iter().any(|id| baseline.running(id) > 0);
        let cib = &self.facts.cib;

        let mut way = WayBack::default();
        for failure in self.failures.iter().filter(|one| one.is_fatal && was_running(one)) {
            let FailedOperation { resource, node, lineage, .. } = failure;
            way.cleanups.push(Request::ForgetResource {
                node: Some(node.clone()),
                resource: Some(resource.clone()),
            });

            // The service has to return to the drained node.
            if node == drained {
                continue;
            }
            let Some(id) = lineage.first() else { continue };
            let id = edit::outermost(cib, id);
            way.bans.push(edit::ban(id, node, "Started"));
            way.note += &format!(
                "; {id} is now banned from {node}, where it is not configured: repair that, and run {}",
                command!("systole resource clear {}", id)
            );
        }
        way
    }

    /// Describes a service of the `baseline` that is down, and that the cluster will not bring back by itself.
    pub fn lost_service(&self, baseline: &Redundancy) -> Option<String> {
        if let Some(outage) = baseline.service_down_in(&self.redundancy, |id| self.is_at_rest(id)) {
            return Some(outage);
        }

        for service in &self.services {
            let Service { id, needed, .. } = service;
            let nodes = self.instances_of(id).map(|one| one.node.as_str()).collect();
            let running = service.servers_among(&nodes);
            if self.is_at_rest(id) && running < *needed && baseline.running(id) >= *needed {
                return Some(format!("{} accepts no writes", service.title()));
            }
        }
        None
    }
}
