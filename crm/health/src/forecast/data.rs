//! What a failure does to the data of a replicated service.

use std::collections::BTreeSet;

use crm_service::{Code, Freshness, Mode, Service, Survival};

use super::outcome::{Cause, Need};
use crate::failover::promotion::{self, Occasion};
use crate::state::ClusterState;

/// The effect of a failure on a replicated service, apart from what the scheduler does.
#[derive(Clone, Debug)]
pub(super) enum Effect {
    /// Writes wait until the partition can store a change of the CIB.
    WaitsForRecord,
    WaitsForFence,
    /// A standby has the data, and may be promoted.
    Replaced {
        loss: Option<Cause>,
        /// How long writes wait for the standbys' replay; `None` if that is unknown.
        replay: Option<std::time::Duration>,
    },
    /// No standby may be promoted.
    NoSuccessor(Cause),
    /// There is a primary, but its clients are not served.
    Unusable(Cause),
    Unknown(Cause),
}

/// `None` if the failure does not concern the service's data.
pub(super) fn effect(
    cluster: &ClusterState,
    service: &Service,
    lost: &BTreeSet<String>,
) -> Option<Effect> {
    // A file has no reports.
    if service.mode != Mode::Managed || (!cluster.is_live && service.reporting().is_empty()) {
        return None;
    }

    let cause = |reason: String| Cause::new(Need::Data, reason, service.see_also.clone());
    let mut survivors = service.reporting();
    survivors.retain(|node| !lost.contains(*node));
    let is_concerned = survivors.len() < service.reporting().len();

    if service.primary().is_none_or(|primary| lost.contains(primary))
        && service.lack_of_copies.is_some()
    {
        let reason = format!("{} lacks a second current copy", service.title());
        return Some(Effect::NoSuccessor(cause(reason).defect_if(true)));
    }
    if let Some(node) = service.nodes_where(|member| member.report == Freshness::Stale).first() {
        let reason = format!("the report from {node} is stale, or its clock is wrong");
        return is_concerned.then(|| Effect::Unknown(cause(reason)));
    }
    if service.primary().is_none() {
        return Some(Effect::Unusable(
            cause(format!("{} has no primary", service.id)).defect_if(true),
        ));
    }
    if !is_concerned {
        return None;
    }

    let mut services = cluster.workloads.services(&cluster.cib).into_iter();
    let (_, workload) = services.find(|(id, _)| *id == service.id)?;
    let effect = match workload.foresee(&cluster.cib, &cluster.replicated(&service.id), &survivors)
    {
        Survival::Continues => return None,
        Survival::WaitsForRecord => Effect::WaitsForRecord,
        Survival::WaitsForFence => Effect::WaitsForFence,
        Survival::Elects { may_lose_commits } => {
            succession(cluster, service, lost, may_lose_commits)
        }
        Survival::NoWinner { reason, remedy } => Effect::NoSuccessor(
            Cause::new(Need::Data, reason, remedy).defect_if(has_standbys(service)),
        ),
    };

    match (&effect, lack_of_servers(service, &survivors)) {
        (Effect::NoSuccessor(_), _) | (_, None) => Some(effect),
        (_, Some(cause)) => Some(Effect::Unusable(cause)),
    }
}

fn has_standbys(service: &Service) -> bool {
    service.promotable_instances() > 1
}

fn succession(
    cluster: &ClusterState,
    service: &Service,
    lost: &BTreeSet<String>,
    may_lose_commits: bool,
) -> Effect {
    let see_also = service.see_also.clone();
    let mut barred = promotion::barred(&cluster.view, &service.id, Occasion::Failover);
    barred.extend(lost.iter().map(|node| (node.clone(), format!("{node} is lost too"))));

    let successors = match service.successors(&barred) {
        Ok(nodes) => nodes,
        Err(reason) => {
            let cause = Cause::new(Need::Data, reason, see_also);
            return Effect::NoSuccessor(cause.defect_if(has_standbys(service)));
        }
    };

    let unreachable = crate::paths::unreachable(&cluster.view, &service.id);
    let is_any_reachable = successors.iter().any(|node| !unreachable.contains_key(*node));
    for node in successors {
        if let Some(reason) = unreachable.get(node) {
            if !is_any_reachable {
                let cause = Cause::new(Need::Standby, reason.clone(), see_also);
                return Effect::Unusable(cause.defect_if(true));
            }
            // The plan prefers another standby, which cannot fetch commits that only this one has.
            let reason = format!("{node} may alone have the latest commits, and {reason}");
            return Effect::Unknown(Cause::new(Need::Standby, reason, see_also).defect_if(true));
        }
        if let Some(reason) = &service.members[node].unready {
            let reason = format!("{node} is not ready for the clients: {reason}");
            return Effect::Unusable(Cause::new(Need::Standby, reason, see_also).defect_if(true));
        }
    }

    let loss = may_lose_commits.then(|| {
        let title = service.title();
        let reason = if service.risks.iter().any(|risk| risk.code == Code::CommitsUnreplicated) {
            format!(
                "some commits of {title} wait for no standby, so the latest of those may be lost"
            )
        } else {
            format!("{title} replicates asynchronously, so the latest commits may be lost")
        };
        Cause::new(Need::Data, reason, see_also)
    });
    let mut survivors = service.reporting();
    survivors.retain(|node| !lost.contains(*node));
    Effect::Replaced { loss, replay: service.replay_time(&survivors) }
}

/// Why the survivors could not complete a write. A standby that does not follow this primary is not expected to follow
/// the next one.
fn lack_of_servers(service: &Service, survivors: &BTreeSet<&str>) -> Option<Cause> {
    let mut servers = service.nodes_where(|member| member.serves && !member.lacks_data);
    servers.retain(|node| survivors.contains(node));
    let has_disk = !servers.is_empty()
        || survivors.iter().any(|node| service.has(node, |member| member.has_all_commits));
    if has_disk && service.servers_among(&servers).max(1) >= service.needed {
        return None;
    }

    let lost = service.reporting().len() - survivors.len();
    let is_defect = service.counted_instances() >= service.needed + lost;
    let remedy = service.see_also.clone();
    Some(
        Cause::new(Need::Standby, "writes would then wait for another standby", remedy)
            .defect_if(is_defect),
    )
}
