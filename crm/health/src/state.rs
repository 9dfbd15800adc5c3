//! The facts, interpreted as the DC interprets them.

use std::ops::Deref;
use std::sync::Arc;

use cib_model::Model;
use common_text::command;
use crm_procedures::edit;
use crm_procedures::replicated::Replicated;
use crm_procedures::{Facts, Workloads, takeover};
use crm_scheduler::overview::{NodeSort, NodeView, Overview, RscView, overview};
use crm_service::Remedy;
use crm_service::Service;

use crate::outage::{self, Outage};
use crate::replicated;
use crate::services;

/// The input of every verdict.
pub struct ClusterState {
    pub workloads: Workloads,
    pub facts: Facts,
    pub model: Arc<Model>,
    pub view: Overview,
    /// The summaries of the replicated services.
    pub services: Vec<Service>,
    /// The outages that have not ended.
    pub outages: Vec<Outage>,
}

impl Deref for ClusterState {
    type Target = Facts;

    fn deref(&self) -> &Facts {
        &self.facts
    }
}

impl ClusterState {
    pub fn of(workloads: Workloads, facts: Facts) -> ClusterState {
        let model = Arc::new(Model::from_doc(&facts.cib, facts.now));
        let view = overview(Arc::clone(&model), facts.now);
        let services = replicated::summaries(workloads, &facts, &view);
        let outages = outage::present(&facts);
        ClusterState { workloads, facts, model, view, services, outages }
    }

    /// The replicated service whose primitive has this id.
    pub fn service(&self, id: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.id == id)
    }

    /// What the workload of a replicated service reads its state from.
    pub fn replicated(&self, id: &str) -> Replicated {
        replicated::read(&self.facts, &self.view, id)
    }

    /// The instances of a primitive.
    pub fn instances_of(&self, id: &str) -> impl Iterator<Item = &RscView> {
        self.view.resources.iter().filter(move |rsc| *rsc.def.id == *id)
    }

    /// The CIB shows a missing node as online during its grace period.
    pub fn is_missing(&self, node: &NodeView) -> bool {
        let host = node.host.map_or(node, |ix| &self.view.nodes[ix]);
        services::is_up(node) && self.is_absent(&host.name)
    }

    /// The remedy if a device has refused to fence this node.
    pub(crate) fn remedy_for_refusal(&self, node: &str) -> Option<Remedy> {
        let attribute = |name| edit::node_attribute(&self.cib, node, name);
        attribute(crm_fencer::REFUSED_ATTRIBUTE).or(attribute(crm_fencer::MISWIRED_ATTRIBUTE))?;

        let history = command!("systole stonith history");
        let drills = command!("systole stonith drill");
        let lead = format!(
            "Repair the device, whose error is in {history} or {drills}. Then run on another node"
        );
        Some(Remedy::after_repair(&lead, command!("systole stonith drill {}", node).into()))
    }

    pub fn is_present(&self, node: &NodeView) -> bool {
        services::is_up(node) && !self.is_missing(node)
    }

    /// Whether a cluster node is a member that is neither joining nor leaving.
    pub fn is_online(&self, node: &NodeView) -> bool {
        node.sort == NodeSort::Cluster && self.is_present(node) && !node.pending && !node.shutdown
    }

    /// The node on which an instance runs without having failed.
    pub fn host(&self, rsc: &RscView) -> Option<&NodeView> {
        if rsc.failed {
            return None;
        }
        services::host(&self.view, rsc).filter(|node| self.is_present(node))
    }

    /// Whether this partition has no quorum, so that the nodes outside it may run anything.
    pub fn is_cut_off(&self) -> bool {
        let mut nodes = self.info.nodes.iter();
        self.is_live && !self.info.quorate && nodes.any(|(_, _, is_member)| !is_member)
    }

    /// Whether it cannot be known here what this node runs.
    pub fn is_out_of_sight(&self, node: &str) -> bool {
        let is_lost = |known: &NodeView| *known.name == *node && !known.online && known.unclean;
        (self.is_cut_off() && self.is_absent(node)) || self.view.nodes.iter().any(is_lost)
    }

    /// Whether some nodes may run Pacemaker, and form another cluster.
    pub(crate) fn is_in_takeover(&self) -> bool {
        takeover::record::is_unfinished(&self.cib, self.now)
    }
}
