//! The facts, with the scheduler's overview of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::Model;
use crm_failover::promotion::{self, Occasion};
use crm_failover::services;
use crm_procedures::Facts;
use crm_procedures::database::Database;
use crm_scheduler::overview::{NodeSort, NodeView, Overview, RscView, overview};

pub(crate) struct Cluster<'a> {
    pub(crate) facts: &'a Facts,
    pub(crate) model: Arc<Model>,
    pub(crate) view: Overview,
    pub(crate) databases: BTreeMap<String, Database>,
}

impl Cluster<'_> {
    pub(crate) fn of(facts: &Facts) -> Cluster<'_> {
        let model = Arc::new(Model::from_doc(&facts.cib, facts.now));
        let view = overview(model.clone(), facts.now);
        let mut cluster = Cluster { facts, model, view, databases: BTreeMap::new() };

        for (id, _) in cib_model::database::databases(&facts.cib) {
            let instances = cluster.instances_of(id).filter(|rsc| !rsc.removed).count();
            let mut reports = facts.reports.get(id).cloned().unwrap_or_default();
            reports.retain(|node, _| !facts.absent.contains(node));

            let mut database = Database::read(&facts.cib, id, instances, reports);
            database.barred.extend(promotion::barred(&cluster.view, id, Occasion::Switchover));
            cluster.databases.insert(id.to_owned(), database);
        }
        cluster
    }

    pub(crate) fn instances_of(&self, id: &str) -> impl Iterator<Item = &RscView> {
        self.view.resources.iter().filter(move |rsc| *rsc.def.id == *id)
    }

    /// The CIB shows a missing node as online during its grace period.
    pub(crate) fn is_missing(&self, node: &NodeView) -> bool {
        let host = node.host.map_or(node, |ix| &self.view.nodes[ix]);
        services::is_up(node) && self.facts.absent.contains(&*host.name)
    }

    pub(crate) fn is_present(&self, node: &NodeView) -> bool {
        services::is_up(node) && !self.is_missing(node)
    }

    /// Whether a cluster node is a member that is neither joining nor leaving.
    pub(crate) fn is_online(&self, node: &NodeView) -> bool {
        node.sort == NodeSort::Cluster && self.is_present(node) && !node.pending && !node.shutdown
    }

    /// The node on which an instance runs without having failed.
    pub(crate) fn host(&self, rsc: &RscView) -> Option<&NodeView> {
        if rsc.failed {
            return None;
        }
        services::host(&self.view, rsc).filter(|node| self.is_present(node))
    }
}
