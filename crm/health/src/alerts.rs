//! What the DC tells alert agents about the health.

use std::collections::BTreeSet;

use cib_model::UnresolvedProblem;
use crm_alerts::Findings;
use crm_procedures::{Facts, Workloads};
use crm_scheduler::overview::{Overview, reported_problems};
use crm_service::{Code, Problem, Severity};

use crate::state::ClusterState;
use crate::status::{Note, Resource, Status};

pub fn findings(workloads: Workloads, facts: Facts) -> Findings {
    let cluster = ClusterState::of(workloads, facts);
    let status = Status::of(&cluster);
    let unresolved = unresolved(&cluster, &status);

    let mut problems = status.health.problems;
    problems.retain(|problem| problem.severity > Severity::Notice);
    Findings { problems, unresolved }
}

/// The problems that the cluster cannot repair, with the subjects that urgent alerts name.
fn unresolved(cluster: &ClusterState, status: &Status) -> BTreeSet<UnresolvedProblem> {
    let problems = &status.health.problems;
    let subjects = |codes: &[Code]| -> BTreeSet<&str> {
        let matching = problems.iter().filter(|problem| codes.contains(&problem.code));
        matching.filter_map(|problem| problem.subject.resource.as_deref()).collect()
    };
    let mut found =
        BTreeSet::from_iter(problems.iter().filter_map(|problem| restated(cluster, problem)));

    // These name the primitive, where the health names the group or clone.
    let down = subjects(&[Code::ServiceDown, Code::FenceDeviceStopped]);
    let banned = banned_by_failures(&cluster.view);
    for top in &status.resources {
        for leaf in top.leaves() {
            if leaf.has_note(Note::Blocked) {
                found.insert(UnresolvedProblem::Blocked(leaf.id.clone()));
            }
        }

        // The health reports a connection that is down as a problem of its node.
        let parts =
            top.down().into_iter().filter(|part| down.contains(&*part.id) || part.is_connection());
        for leaf in parts.flat_map(Resource::leaves) {
            if leaf.nodes.is_empty() && !leaf.is_transitioning() && banned.contains(&*leaf.id) {
                found.insert(UnresolvedProblem::GivenUp(leaf.id.clone()));
            }
        }
    }

    for (id, node, _) in reported_problems(&cluster.view) {
        found.insert(UnresolvedProblem::Reported(id.to_owned(), node.to_owned()));
    }
    found
}

fn restated(cluster: &ClusterState, problem: &Problem) -> Option<UnresolvedProblem> {
    let resource = problem.subject.resource.clone();
    match problem.code {
        Code::NodeLost | Code::FencingFailed => {
            let mut nodes = cluster.view.nodes.iter();
            let lost = nodes.find(|node| node.unclean && problem.is_on(&node.name))?;
            Some(UnresolvedProblem::NotFenced(lost.name.to_string()))
        }
        Code::NotPromoted => Some(UnresolvedProblem::NotPromoted(resource?)),
        Code::NoFailover => Some(UnresolvedProblem::NoFailover(resource?, problem.cause.clone())),
        _ => None,
    }
}

/// The managed primitives that have failed too often on some node.
fn banned_by_failures(view: &Overview) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    for history in view.history.iter().flat_map(|node| &node.resources) {
        let rsc = &view.resources[history.rsc];
        if rsc.managed && (1..=history.fail_count).contains(&rsc.ban_after) {
            found.insert(&*rsc.shown_id);
        }
    }
    found
}
