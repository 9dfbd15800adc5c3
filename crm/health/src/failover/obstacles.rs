//! What the recovery from the loss of a node needs, apart from another node that can run the service: a fence,
//! quorum, and a current copy of the data.

use cib_model::NoQuorumPolicy;
use crm_api::Membership;
use crm_fencer::Ready;
use crm_service::{Freshness, Service};
use membership_base::mutant::{Mutant, mutant};

use crate::failover::promotion::{self, Occasion};
use crate::state::ClusterState;

/// Something that would or might keep a service from being recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub kind: Kind,
    pub need: Need,
    /// A clause, such as `beta cannot be fenced`.
    pub reason: String,
}

/// The most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Something is broken.
    Defect,
    /// The configuration or the number of online nodes does not allow the recovery.
    Restriction,
    /// It has not been checked.
    Doubt,
}

/// The part of a recovery that an [`Obstacle`] concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Fence,
    Quorum,
    Data,
}

/// The standbys of a replicated service that would replace its primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover<'a> {
    pub nodes: Vec<&'a str>,
    /// Why clients would not be served all the same.
    pub shortcoming: Option<Obstacle>,
}

/// The most serious of these obstacles, and of those the first.
pub fn worst(obstacles: impl IntoIterator<Item = Option<Obstacle>>) -> Option<Obstacle> {
    obstacles.into_iter().flatten().min_by_key(|obstacle| obstacle.kind)
}

/// Why the others would not fence a lost node.
pub fn fence(cluster: &ClusterState, node: &str) -> Option<Obstacle> {
    if !cluster.is_live || !cluster.model.options.flag("fencing-enabled") {
        return None;
    }

    let readiness = cluster.fence_readiness.iter().find(|readiness| readiness.node == node);
    let (kind, reason) = match readiness.map(|readiness| readiness.state) {
        Some(Ready::Yes | Ready::Reduced) => return None,
        Some(Ready::No) if mutant(Mutant::ReadyWithoutFence) => return None,
        Some(Ready::No) => {
            (Kind::Defect, format!("{node} cannot be fenced; see 'systole stonith readiness'"))
        }
        Some(Ready::Unknown) => {
            (Kind::Doubt, format!("the fence devices of {node} have not been verified yet"))
        }
        // Verification is disabled, or the node is a guest or has only just connected.
        None => (Kind::Doubt, format!("the fence devices of {node} are not verified")),
    };
    Some(Obstacle { kind, need: Need::Fence, reason })
}

/// Why the others would not have quorum without a node.
pub fn quorum(cluster: &ClusterState, node: &str) -> Option<Obstacle> {
    // Only a file and a user whom ACLs restrict have no votes, and the health says so.
    let membership = cluster.membership.as_ref()?;
    let is_ignored = cluster.model.options.effective_no_quorum_policy() == NoQuorumPolicy::Ignore;
    if is_ignored || membership.has_quorum_without(&[node]) || mutant(Mutant::ReadyWithoutQuorum) {
        return None;
    }

    let (kind, reason) = if may_keep_quorum(membership, node) {
        (Kind::Doubt, format!("without {node}, quorum depends on the tie breaker"))
    } else {
        (Kind::Restriction, format!("without {node}, the other nodes have no quorum"))
    };
    Some(Obstacle { kind, need: Need::Quorum, reason })
}

/// Whether exactly half of the votes would remain, in a cluster that breaks such a tie.
fn may_keep_quorum(membership: &Membership, node: &str) -> bool {
    let others = membership.members.iter().filter(|(_, name, ..)| name != node);
    let votes: u32 = others.map(|(_, _, votes, _)| votes).sum();
    let breaks_ties = membership.flags.iter().any(|flag| flag == "AutoTieBreaker");
    membership.quorate && breaks_ties && 2 * votes == membership.expected_votes
}

/// The standbys that have the data to replace a service's primary, and that the cluster would promote.
///
/// # Errors
/// The reason why there is none.
pub fn successors<'a>(
    cluster: &ClusterState,
    service: &'a Service,
) -> Result<Vec<&'a str>, String> {
    service.successors(&promotion::barred(&cluster.view, &service.id, Occasion::Failover))
}

/// What would happen to a replicated service if the node of its primary failed now.
///
/// # Errors
/// If no standby is known to take over.
pub fn takeover<'a>(
    cluster: &ClusterState,
    service: &'a Service,
) -> Result<Takeover<'a>, Obstacle> {
    let of_data = |kind, reason| Obstacle { kind, need: Need::Data, reason };
    if service.lack_of_copies.is_some() {
        return Err(of_data(Kind::Defect, format!("{} lacks a second current copy", service.id)));
    }
    if let Some(node) = service.nodes_where(|member| member.report == Freshness::Stale).first() {
        let reason = format!("the report from {node} is stale, or its clock is wrong");
        return Err(of_data(Kind::Doubt, reason));
    }
    let Some(primary) = service.primary() else {
        return Err(of_data(Kind::Defect, format!("{} has no primary", service.id)));
    };

    let nodes = successors(cluster, service).map_err(|reason| {
        let may_have_one = service.promotable_instances() > 1;
        of_data(if may_have_one { Kind::Defect } else { Kind::Restriction }, reason)
    })?;
    if let Some(obstacle) = worst([fence(cluster, primary), quorum(cluster, primary)]) {
        return Err(obstacle);
    }

    // A standby that does not follow this primary is not expected to follow the next one.
    let mut survivors = service.nodes_where(|member| member.serves);
    survivors.remove(primary);
    let unready =
        nodes.iter().find_map(|node| Some((node, service.members[*node].unready.as_ref()?)));

    let shortcoming = if service.servers_among(&survivors) < service.needed {
        let kind = if service.counted_instances() > service.needed {
            Kind::Defect
        } else {
            Kind::Restriction
        };
        Some(of_data(kind, "writes would then wait for another standby".to_owned()))
    } else if let Some((node, reason)) = unready {
        Some(of_data(Kind::Defect, format!("{node} is not ready for the clients: {reason}")))
    } else {
        None
    };
    Ok(Takeover { nodes, shortcoming })
}
