//! Problems of resources that count as running: what replicated services and other agents report.

use crm_scheduler::overview::reported_problems;
use crm_service::{Freshness, Mode, Service};

use super::failures::see_logs;
use super::services::{lacks_promoted, may_find_promoted};
use super::{Code, Problem, Remedy};
use crate::failover;
use crate::state::ClusterState;
use crate::status::{Resource, Status};

pub(super) fn reported_by_agents(cluster: &ClusterState) -> Vec<Problem> {
    let mut found = Vec::new();
    for (id, node, text) in reported_problems(&cluster.view) {
        let cause = format!("{id} on {node}: {text}");
        let service = cluster.service(id).filter(|service| service.reporting().contains(node));
        let remedy = match service {
            Some(service) => service.see_also.clone(),
            None => see_logs(id),
        };

        let mut codes =
            service.map_or_else(Vec::new, |service| service.members[node].alarms.clone());
        if codes.is_empty() {
            codes.push(Code::AgentProblem);
        }
        found.extend(
            codes
                .into_iter()
                .map(|code| Problem::new(code, &cause, remedy.clone()).of(id).on(node)),
        );
    }

    // The agent's description may arrive later than the member's report.
    for service in &cluster.services {
        let id = &service.id;
        let Some(primary) = service.primary() else { continue };
        if found.iter().any(|problem| problem.is_about(id) && problem.is_on(primary)) {
            continue;
        }
        for code in &service.members[primary].alarms {
            let cause = format!("{id} on {primary} reports a problem");
            found.push(Problem::new(*code, cause, service.see_also.clone()).of(id).on(primary));
        }
    }
    found
}

pub(super) fn problems(cluster: &ClusterState, status: &Status) -> Vec<Problem> {
    let mut found = Vec::new();
    for service in &cluster.services {
        let contains = |top: &&Resource| top.leaves().iter().any(|leaf| leaf.id == service.id);
        let Some(clone) = status.resources.iter().find(contains) else { continue };

        found.extend(service.loss.clone());
        if clone.is_wanted() && !may_find_promoted(clone) {
            found.extend(service.lack_of_copies.clone());
        }

        // It has no primary by intent, but its members can lag.
        if service.mode == Mode::Following {
            found.extend(service.problems.iter().cloned());
            continue;
        }

        // These states are intended, or already problems of the clone.
        if !clone.is_wanted() || !clone.is_up() || lacks_promoted(clone) {
            continue;
        }

        let unchecked = unchecked(cluster, service, clone);
        let is_primary_known = match &service.leader {
            Some(leader) => !unchecked.iter().any(|problem| problem.is_on(leader)),
            None => unchecked.is_empty(),
        };
        found.extend(unchecked);
        if is_primary_known {
            found.extend(replication(cluster, service));
        }
    }
    found
}

fn unchecked(cluster: &ClusterState, service: &Service, clone: &Resource) -> Vec<Problem> {
    let id = &service.id;
    let code = service.code_if_unchecked.unwrap_or(Code::DatabaseUnchecked);
    if service.leader.is_none() && cluster.is_restricted() {
        let cause = format!("The replication state of {id} is not visible to this user");
        return vec![Problem::new(code, cause, Remedy::repair("Grant read access to /cib")).of(id)];
    }

    let mut found = Vec::new();
    let running = clone.leaves().into_iter().filter(|leaf| leaf.id == *id && leaf.is_up());
    for node in running.flat_map(|leaf| &leaf.nodes) {
        if !service.has(node, |member| member.report == Freshness::Current) {
            let cause = format!("There is no current report of {id} from {node}");
            let remedy =
                Remedy::repair("Check the agent's log there, and that the nodes' clocks agree");
            found.push(Problem::new(code, cause, remedy).of(id).on(node));
        }
    }
    found
}

/// The lost nodes whose fence every change of the CIB waits for, because the members have no majority by themselves.
fn unfenced_rivals(cluster: &ClusterState) -> Option<String> {
    let ring = cluster.membership.as_ref()?;
    let own_votes: u32 = ring.members.iter().map(|(_, _, votes, _)| votes).sum();
    let lost =
        cluster.view.nodes.iter().filter(|node| node.unclean && cluster.is_absent(&node.name));
    let names = Vec::from_iter(lost.map(|node| &*node.name));
    (own_votes * 2 <= ring.highest_expected && !names.is_empty()).then(|| names.join(" and "))
}

fn replication(cluster: &ClusterState, service: &Service) -> Vec<Problem> {
    let id = &service.id;
    let problem = |code, cause: String| Problem::new(code, cause, service.see_also.clone()).of(id);
    let Some(primary) = service.primary() else {
        return vec![problem(Code::ServiceDown, format!("{id} has no server that accepts writes"))];
    };

    let mut found = service.problems.clone();
    if let Some(rivals) = unfenced_rivals(cluster) {
        for blocked in found.iter_mut().filter(|problem| problem.code == Code::WritesBlocked) {
            blocked.set_remedy(Remedy::repair(format!(
                "Bring {rivals} back, or let the fence succeed. Until then, no change of a setting can be stored"
            )));
        }
    }

    // Maintenance is a problem of its own.
    let is_managed = service.mode == Mode::Managed && !cluster.view.in_maintenance;
    if is_managed
        && service.lack_of_copies.is_none()
        && service.promotable_instances() > 1
        && let Err(reason) = failover::promotion::successors(cluster, service)
    {
        let cause = format!("If {primary} failed now, no node would take over {id}: {reason}");
        found.push(problem(Code::NoSuccessor, cause));
    }
    found
}
