//! Collects the facts on which a rolling reboot depends.

use std::sync::Arc;

use admin_base::simulation::{Failures, simulate};
use anyhow::anyhow;
use cib_model::{Role, parse_score};
use cib_xml::Doc;
use crm_api::{Info, Membership};
use crm_failover::{Assessment, Candidate, services, stranded};
use crm_procedures::reboot::{Measure, Redundancy};
use crm_scheduler::overview::{NodeSort, NodeView, Overview};

use crate::readiness::{self, Results};
use crate::status::view_of;
use crate::{Cluster, change, database, disruption, edit, node};

/// A streaming standby has caught up once it lags by less than one WAL segment.
const LAG_MAX_BYTES: u64 = 16 << 20;

pub(super) struct Snapshot {
    pub(super) cib: Doc,
    pub(super) view: Overview,
    pub(super) info: Info,
    pub(super) ring: Membership,
    databases: Vec<database::Status>,
    checks: Results,
}

impl Snapshot {
    pub(super) fn read(cluster: &mut Cluster) -> anyhow::Result<Snapshot> {
        let (info, ring, cib) = (cluster.info()?, cluster.membership()?, cluster.cib()?);
        let view = view_of(cib.clone());
        let is_enabled =
            |id: &&str| view.resources.iter().any(|rsc| *rsc.def.id == **id && !rsc.disabled);
        let enabled = database::all(&cib).into_iter().filter(is_enabled);
        let databases =
            enabled.map(|id| database::status(cluster, id)).collect::<Result<_, _>>()?;
        let checks = readiness::results(cluster)?.unwrap_or_default();
        Ok(Snapshot { cib, view, info, ring, databases, checks })
    }

    pub(super) fn node(&self, name: &str) -> Option<&NodeView> {
        self.view.nodes.iter().find(|node| *node.name == *name)
    }

    pub(super) fn has_promoted(&self, name: &str) -> bool {
        let mut running = self.node(name).into_iter().flat_map(|node| &node.running);
        running.any(|ix| self.view.resources[*ix].role == Role::Promoted)
    }

    pub(super) fn redundancy(&self) -> Redundancy {
        let mut counts = self.count(&self.view);
        for database in &self.databases {
            counts.add(Measure::Standbys, &database.id, standbys(database).count());
        }
        counts
    }

    fn count(&self, view: &Overview) -> Redundancy {
        let mut counts = Redundancy::default();
        for node in view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster) {
            counts.add(Measure::Online, &node.name, self.is_online(node).into());
        }
        for (name, ix) in services::all(view) {
            let rsc = &view.resources[ix];
            let lineage =
                || std::iter::successors(Some(rsc), |rsc| Some(&view.resources[rsc.parent?]));
            if rsc.disabled {
                continue;
            }
            let host = services::host(view, rsc).filter(|_| !rsc.failed);
            counts.add(Measure::Running, name, host.is_some().into());
            if !lineage().any(|rsc| rsc.promotable) {
                continue;
            }
            counts.add(
                Measure::Promoted,
                name,
                (host.is_some() && rsc.role == Role::Promoted).into(),
            );
            // Databases report their standbys more precisely.
            if self.databases.iter().all(|database| database.id != name) {
                let mut attributes = host.into_iter().flat_map(|node| &node.attrs);
                let has_score = attributes.any(|(key, value)| {
                    key.strip_prefix("master-")
                        .is_some_and(|id| *id == *rsc.def.id || *id == *rsc.id)
                        && parse_score(value) > Some(0)
                });
                counts.add(Measure::Promotable, name, has_score.into());
            }
        }
        counts
    }

    /// The CIB shows a missing node as online during its grace period.
    fn is_online(&self, node: &NodeView) -> bool {
        let is_member = self.ring.members.iter().any(|member| *member.1 == *node.name);
        is_member && services::is_up(node) && !node.pending && !node.shutdown
    }

    /// Why a node must not be rebooted, even by force.
    pub(super) fn obstacle(&self, name: &str) -> Option<String> {
        let Some(node) = self.node(name).filter(|node| self.is_online(node)) else {
            return Some(format!("{name} is not online"));
        };
        if node.maintenance || self.view.in_maintenance {
            return Some("resources cannot move until maintenance mode is disabled".to_owned());
        }
        if cib_model::update::is_in_progress(self.cib.root()) {
            return Some("a rolling update is in progress".to_owned());
        }
        (!node::others_have_quorum(&self.ring, &[name]))
            .then(|| format!("without {name}, the online nodes have no quorum"))
    }

    /// The CIB with a node in standby.
    pub(super) fn drained(&self, name: &str) -> anyhow::Result<Doc> {
        change::after(&self.cib, &node::set(&self.cib, &self.info, name, "standby", "on")?)
            .map_err(edit::refused)
    }

    /// The hold, limit or outage that speaks against draining a node.
    pub(super) fn objection(&self, name: &str) -> anyhow::Result<Option<String>> {
        let drained = self.drained(name)?;
        let found = disruption::objections(&self.cib, &drained);
        if !found.is_empty() {
            return Ok(Some(disruption::listed(&found)));
        }
        let is_here = |one: &Assessment| {
            one.nodes.iter().any(|(node, state)| node == name && matches!(state, Candidate::Active))
        };
        if let Some(one) = stranded(&self.view, &self.checks).into_iter().find(is_here) {
            return Ok(Some(one.warning().trim_end_matches('.').to_owned()));
        }
        for database in &self.databases {
            let involved: Vec<&str> =
                standbys(database).chain(database.primary.as_deref()).collect();
            let needed = if database.durability == "strict" { 2 } else { 1 };
            if involved.contains(&name) && involved.len() <= needed {
                return Ok(Some(format!(
                    "without {name}, the database {} accepts no writes",
                    database.id
                )));
            }
        }
        let after = simulate(Arc::new(drained), &[], Failures::default())
            .map_err(|error| anyhow!(error.text))?
            .view;
        let stuck = node::remaining_on(&after, name).into_iter().next();
        let outage = self.count(&self.view).outage_in(&self.count(&after), false);
        Ok(stuck
            .map(|what| format!("{what} cannot leave {name}"))
            .or(outage.map(|what| format!("without {name}, {what}"))))
    }
}

/// The nodes whose standbys have caught up.
fn standbys(database: &database::Status) -> impl Iterator<Item = &str> {
    let is_ready = |instance: &&database::Instance| {
        database.can_fail_over
            && instance.state == "streaming"
            && (instance.synchronous || database.durability == "async")
            && instance.lag_bytes.is_none_or(|lag| lag < LAG_MAX_BYTES)
    };
    database.instances.iter().filter(is_ready).map(|instance| instance.node.as_str())
}
