//! All the I/O that the status needs.

use std::sync::Arc;

use admin_base::dates::Date;
use cib_model::{Model, Time};
use cib_xml::Doc;
use crm_api::{CibProblems, Info, Membership};
use crm_fencer::{Readiness, Record};
use crm_procedures::database::Database;
use crm_readiness::Results;
use crm_scheduler::overview::{Overview, overview};
use database_replication::Reports;

use crate::cluster::is_unavailable;
use crate::outage::{self, Outage};
use crate::procedure_list::{self, Procedure};
use crate::{Cluster, settings};

/// What one node knows about its cluster, as far as the user may see it.
pub struct Facts {
    /// False for a CIB file.
    pub is_live: bool,
    pub info: Info,
    pub cib: Arc<Doc>,
    pub model: Arc<Model>,
    pub view: Overview,
    pub ring: Option<Membership>,
    /// Oldest first.
    pub fencing: Vec<(Record, u64)>,
    pub fence_readiness: Vec<Readiness>,
    /// The results of failover checks; `None` if ACLs restrict the user.
    pub checks: Option<Results>,
    pub databases: Vec<Database>,
    pub(super) outages: Vec<Outage>,
    pub(super) procedures: Vec<Procedure>,
    pub(super) cib_problems: CibProblems,
    /// The warning about an unfinished takeover.
    pub(super) takeover: Option<String>,
    /// The number of settings without effect, including unsupported ones.
    pub(super) idle_settings: usize,
}

impl Facts {
    /// A running cluster of which nothing else is known.
    pub fn new(info: Info, cib: Doc, now: Time) -> Facts {
        let cib = Arc::new(cib);
        let model = Arc::new(Model::from_doc(&cib, now));
        Facts {
            is_live: true,
            info,
            cib,
            view: overview(Arc::clone(&model), now),
            model,
            ring: None,
            fencing: Vec::new(),
            fence_readiness: Vec::new(),
            checks: Some(Results::new()),
            databases: Vec::new(),
            outages: Vec::new(),
            procedures: Vec::new(),
            cib_problems: CibProblems::default(),
            takeover: None,
            idle_settings: 0,
        }
    }

    /// Reads only what [`serving`](super::serving()) needs: the CIB, the members and the databases.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn read_services(cluster: &mut Cluster) -> anyhow::Result<Facts> {
        let mut facts = Facts::new(cluster.info()?, cluster.cib()?, Date::now().time());
        facts.is_live = cluster.is_live();

        for (id, _) in cib_model::database::databases(&facts.cib) {
            let mut reports = match cluster.database_reports(id) {
                Err(error) if is_unavailable(&error) => Reports::new(),
                answer => answer?,
            };
            // The last report of a lost node remains for a while.
            let mut absent = facts
                .view
                .nodes
                .iter()
                .filter(|node| !node.online)
                .map(|node| &*node.name)
                .collect::<Vec<_>>();
            absent.extend(facts.info.awaited.iter().map(|(node, _)| node.as_str()));
            reports.retain(|node, _| !absent.contains(&node.as_str()));

            let all = facts.view.resources.iter();
            let instances = all.filter(|rsc| *rsc.def.id == *id && !rsc.removed).count();
            facts.databases.push(Database::read(&facts.cib, id, instances, reports));
        }
        Ok(facts)
    }

    /// Reads everything.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn read(cluster: &mut Cluster) -> anyhow::Result<Facts> {
        let facts = Facts::read_services(cluster)?;
        Ok(Facts {
            fencing: cluster.fencing_history()?,
            outages: outage::with_disk_faults(outage::present(cluster, &facts.info)?, &facts.cib),
            procedures: procedure_list::in_progress(cluster, &facts.cib)?,
            ring: cluster.membership_if_allowed()?,
            cib_problems: cluster.cib_problems()?.unwrap_or_default(),
            fence_readiness: cluster.readiness()?,
            checks: cluster.failover_checks()?,
            takeover: admin_base::takeover::attention(&facts.cib),
            idle_settings: settings::without_effect(&facts.cib).len(),
            ..facts
        })
    }

    pub(super) fn now_s(&self) -> i64 {
        self.model.now.seconds
    }
}
