//! What a host is short of, as one problem, and the problems that follow from it.

use common_text::command;
use crm_readiness::shortage::{Shortage, Spell};
use crm_scheduler::overview::Overview;

use super::{Code, Problem, Remedy};
use crate::services::is_up;
use crate::shortages::spells;
use crate::status::Status;

/// A shortage that is over is a problem only as the cause of a failure that is still on record.
pub(super) fn add(view: &Overview, status: &Status, problems: &mut Vec<Problem>) {
    for node in view.nodes.iter().filter(|node| is_up(node)) {
        let name = &*node.name;
        let failures = status.failures.iter().filter(|failure| failure.node == name);
        let is_reported =
            problems.iter().any(|other| other.code == Code::OperationFailed && other.is_on(name))
                || problems
                    .iter()
                    .any(|other| matches!(other.code, Code::ServiceDown | Code::CrashLoop));
        let has_caused_failure = |spell: &Spell| {
            is_reported
                && failures.clone().any(|failure| failure.at_s.is_some_and(|at| spell.explains(at)))
        };

        let mut own = Vec::from_iter(spells(node));
        own.retain(|spell| spell.until_s.is_none() || has_caused_failure(spell));
        own.sort_by_key(|spell| spell.until_s.is_some());
        let Some(first) = own.first() else { continue };

        // The members see a starved node too, and its own CIB may be on the disk that has stalled.
        let is_stalled = own.iter().any(|spell| matches!(spell.shortage, Shortage::Disk(_)));
        problems.retain(|other| {
            let is_same = other.code == Code::HostProblem
                || (is_stalled && other.code == Code::StateDiskFailing);
            !(is_same && other.is_on(name))
        });

        let predicates = own.iter().map(|spell| spell.shortage.predicate(spell.until_s.is_some()));
        let cause = format!("Node {name} {}", Vec::from_iter(predicates).join(", and "));
        let mut remedy = Remedy::repair(first.shortage.remedy());
        if own.iter().any(has_caused_failure) {
            remedy = remedy
                .then(". Then run", command!("systole resource cleanup --node {}", name).into());
        }
        problems.push(Problem::new(Code::HostProblem, cause, remedy).on(name));
    }
}

/// Whether the shortage of a node may have caused this problem.
pub(super) fn explains(view: &Overview, status: &Status, node: &str, problem: &Problem) -> bool {
    let Some(host) = view.nodes.iter().find(|known| *known.name == *node) else { return false };
    let is_own = |id: &str| {
        let around = status.resources.iter().filter(|top| problem.is_about(&top.id));
        problem.is_about(id)
            || around.flat_map(|top| top.leaves()).any(|leaf| cib_model::base_name(&leaf.id) == id)
    };
    let has_failed_in = |spell: &Spell| {
        status.failures.iter().any(|failure| {
            let id = cib_model::parse_op_key(&failure.operation)
                .map(|(id, ..)| cib_model::base_name(id));
            failure.node == node
                && id.is_some_and(is_own)
                && failure.at_s.is_some_and(|at| spell.explains(at))
        })
    };

    match problem.code {
        Code::OperationFailed | Code::ServiceDown | Code::CrashLoop | Code::NotPromoted => {
            spells(host).any(|spell| has_failed_in(&spell))
        }
        Code::AgentProblem
        | Code::CommitsSlow
        | Code::DatabaseUnchecked
        | Code::LinkLossy
        | Code::PrimaryRefusesConnections
        | Code::StandbyLagging
        | Code::WritesBlocked => {
            problem.is_on(node) && spells(host).any(|spell| spell.until_s.is_none())
        }
        _ => false,
    }
}
