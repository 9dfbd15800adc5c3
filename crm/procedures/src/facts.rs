//! The input of all decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::Time;
use cib_xml::Doc;
use crm_api::Membership;
use database_replication::Reports;

/// The results of the pulls of container images, by node and key.
pub type Pulls = BTreeMap<(String, String), String>;

/// What one node knows about the cluster at one time.
#[derive(Clone, Debug)]
pub struct Facts {
    pub cib: Arc<Doc>,
    /// The wall clock, by which rules and holds are evaluated.
    pub now: Time,
    /// The same in milliseconds since the epoch.
    pub now_ms: u64,
    /// Changes with the membership.
    pub ring: u64,
    /// The configured nodes that are not members.
    pub absent: BTreeSet<String>,
    /// The members without which the others keep quorum.
    pub dispensable: BTreeSet<String>,
    /// The reports of each database's servers.
    pub reports: BTreeMap<String, Reports>,
    /// The results of the failover readiness checks.
    pub checks: crm_readiness::Results,
    /// The fencing history, oldest first.
    pub fences: Vec<crm_fencer::Record>,
    pub fence_readiness: Vec<crm_fencer::Readiness>,
    pub pulls: Pulls,
}

impl Facts {
    /// The facts that a CIB alone provides.
    pub fn new(cib: Arc<Doc>, now: Time) -> Facts {
        Facts {
            cib,
            now,
            now_ms: now.seconds.unsigned_abs().saturating_mul(1000),
            ring: 0,
            absent: BTreeSet::new(),
            dispensable: BTreeSet::new(),
            reports: BTreeMap::new(),
            checks: crm_readiness::Results::new(),
            fences: Vec::new(),
            fence_readiness: Vec::new(),
            pulls: Pulls::new(),
        }
    }

    /// Sets [`Facts::dispensable`].
    pub fn count_votes(&mut self, ring: &Membership) {
        let names = ring.members.iter().map(|(_, name, ..)| name);
        self.dispensable = names.filter(|name| ring.has_quorum_without(&[name])).cloned().collect();
    }
}
