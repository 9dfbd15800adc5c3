//! The input of all verdicts and decisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::Time;
use cib_xml::Doc;
use crm_api::prospects::{Prospects, Voting};
use crm_api::{CibProblems, Info, Membership};
use crm_history::Absence;

use crate::replicated::Reports;
use crate::task;

/// The results of the pulls of container images, by node and key.
pub type Pulls = BTreeMap<(String, String), String>;

/// What one node knows about the cluster at one time, as far as the user may see it.
///
/// It is collected in two places: `Node::facts` for the DC, and `admin_ops::state::facts` for clients.
#[derive(Clone, Debug)]
pub struct Facts {
    /// False for a CIB file, of which nothing else is known.
    pub is_live: bool,
    pub cib: Arc<Doc>,
    /// The wall clock, by which rules and holds are evaluated.
    pub now: Time,
    /// The same in milliseconds since the epoch.
    pub now_ms: u64,
    pub info: Info,
    /// Changes with the members in `info`. The ring in `membership` may be a later one.
    pub ring: u64,
    /// Votes and links; `None` if they are not known.
    pub membership: Option<Membership>,
    /// `None` for a file or a remote node, and where no forecast is needed.
    pub voting: Option<Voting>,
    /// Collected only for a forecast. Without them it has no times, and goes by `fence_readiness`.
    pub prospects: Option<Prospects>,
    /// The host and port of the witness, for messages.
    pub witness_address: Option<String>,
    /// The witness's `tie_breaker`, if the operator has set one. Only clients collect it.
    pub tie_breaker: Option<crm_api::witness::TieBreaker>,
    /// Whether this node is known to be connected to the witness. Collected only if it lacks the vote.
    pub reaches_witness: bool,
    /// The latest outages of nodes, oldest first.
    pub absences: Vec<Absence>,
    /// The reports of each replicated service's servers.
    pub reports: BTreeMap<String, Reports>,
    /// The results of the failover readiness checks; `None` if ACLs restrict the user.
    pub checks: Option<crm_readiness::Results>,
    /// The fencing history, oldest first.
    pub fences: Vec<crm_fencer::Record>,
    pub fence_waits: Vec<crm_fencer::FenceWait>,
    /// Empty if the fence devices are not verified.
    pub fence_readiness: Vec<crm_fencer::Readiness>,
    pub cib_problems: CibProblems,
    /// The encoded progress of the user's own procedures, whose records ACLs hide in the CIB.
    pub own_procedures: Vec<String>,
    /// The number of settings without effect in the node's files. Only clients read those.
    pub idle_settings: usize,
    /// Whether Corosync provides the membership. Only clients know that.
    pub is_on_corosync: bool,
    /// Only the DC knows these.
    pub pulls: Pulls,
    pub tasks: task::Results,
}

impl Facts {
    /// A running cluster of which nothing else is known yet.
    pub fn new(info: Info, cib: Arc<Doc>, now: Time) -> Facts {
        Facts {
            is_live: true,
            cib,
            now,
            now_ms: now.seconds.unsigned_abs().saturating_mul(1000),
            info,
            ring: 0,
            membership: None,
            voting: None,
            prospects: None,
            witness_address: None,
            tie_breaker: None,
            reaches_witness: false,
            absences: Vec::new(),
            reports: BTreeMap::new(),
            checks: Some(crm_readiness::Results::new()),
            fences: Vec::new(),
            fence_waits: Vec::new(),
            fence_readiness: Vec::new(),
            cib_problems: CibProblems::default(),
            own_procedures: Vec::new(),
            idle_settings: 0,
            is_on_corosync: false,
            pulls: Pulls::new(),
            tasks: task::Results::new(),
        }
    }

    /// A CIB that no cluster runs, such as a file or the result of a change.
    pub fn hypothetical(cib: Arc<Doc>, now: Time) -> Facts {
        Facts { is_live: false, ..Facts::new(Info::default(), cib, now) }
    }

    /// Whether ACLs may hide some facts. What is missing is then unknown, and not absent.
    pub fn is_restricted(&self) -> bool {
        self.checks.is_none()
    }

    /// Whether ACLs may hide a part of the CIB. Some restricted users may read all of it.
    pub fn has_partial_cib(&self) -> bool {
        self.is_restricted() && cib_store::acl::may_be_filtered(&self.cib)
    }

    /// Whether a configured node is not a member.
    pub fn is_absent(&self, node: &str) -> bool {
        self.info.nodes.iter().any(|(_, name, is_member)| name == node && !is_member)
    }

    /// Whether the witness answers, and withholds a vote that would give this partition quorum. It does so only while
    /// absent nodes are connected to it, or were a moment ago.
    pub fn witness_prefers_others(&self) -> bool {
        let Some(ring) = &self.membership else { return false };
        let Some((_, holders)) = &ring.device else { return false };

        // A witness never votes for less than half of the nodes, unless it uses `lms`.
        let is_half = ring.members.len() * 2 == ring.health.peers.len() + 1;
        self.reaches_witness && holders.is_empty() && is_half
    }

    /// Whether the other members keep quorum without a node; `None` if the votes are not known.
    pub fn has_quorum_without(&self, node: &str) -> Option<bool> {
        let membership = self.membership.as_ref()?;
        Some(match &self.voting {
            Some(voting) => voting.has_quorum_without(membership, &[node]),
            None => membership.has_quorum_without(&[node]),
        })
    }
}
