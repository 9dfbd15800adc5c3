//! The failures that the cluster would not recover from, as problems.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::NoQuorumPolicy;
use common_text::command;
use crm_service::{Code, Problem, Remedy};

use super::{Report, Resource, State};
use crate::failover::describe;
use crate::forecast::{Forecast, Need, remedy_for_quorum};
use crate::names::list;

/// The risks that the `known` problems, those of the health, do not describe already.
pub fn problems(forecast: &Forecast<'_>, known: &[Problem]) -> Vec<Problem> {
    let mut found = Vec::from_iter(quorum(forecast));

    found.extend(uncleared_failures(forecast));
    found.extend(crate::servers::findings::risks(forecast.cluster));
    found.extend(crate::paths::risks(&forecast.cluster.view));
    found.extend(crate::forecast::targets::problems(forecast));

    let explains = |problem: &&Problem| {
        matches!(
            problem.code,
            Code::NoFailover
                | Code::NoSuccessor
                | Code::ServiceDown
                | Code::DatabaseUnchecked
                | Code::SplitBrain
                | Code::VolumeDegraded
                | Code::VolumeDiskFailed
        )
    };
    let explained: BTreeSet<String> = known
        .iter()
        .filter(explains)
        .chain(found.iter().filter(|problem| problem.code == Code::HostNotReady))
        .filter_map(|problem| problem.subject.resource.clone())
        .collect();

    // Many resources often have the same reason.
    let report = Report::by(forecast);
    let mut groups: BTreeMap<(State, &str), Vec<&str>> = BTreeMap::new();
    for resource in &report.resources {
        if !explained.contains(&*resource.id) && !is_fault_of_node(resource) {
            groups.entry((resource.state, &resource.summary)).or_default().push(&resource.id);
        }
    }

    for ((state, summary), ids) in groups {
        let code = match state {
            State::NotReady => Code::NoFailover,
            State::Restricted => Code::FailoverRestricted,
            State::Unknown => Code::FailoverUnchecked,
            State::Ready => continue,
        };
        let cause = format!("Failover of {}: {summary}", list(&ids));
        let mut problem = Problem::new(code, cause, Remedy::see(command!("systole readiness")));
        if let [id] = ids[..] {
            problem = problem.of(id);
        }
        found.push(problem);
    }
    found
}

/// The failures that the CIB no longer shows, or never has. Only the operator knows whether their causes are gone.
fn uncleared_failures(forecast: &Forecast<'_>) -> Vec<Problem> {
    let survey = &forecast.survey;
    let mut found = Vec::new();
    for at in survey.watched() {
        for node in survey.nodes() {
            let Some(failure) = survey.uncleared_failure(at, node) else { continue };
            let service = survey.services[at].name;
            let host = &*survey.view.nodes[node].name;

            let cause = describe(failure, service, &format!("on {host}"));
            let command = survey.repaired_command(at, node).into();
            let remedy = Remedy::after_repair("Repair the cause, and run", command);
            found.push(Problem::new(Code::HostNotReady, cause, remedy).of(service).on(host));
        }
    }
    found
}

/// A node that cannot be fenced, or that quorum needs, is one problem for all its resources.
fn is_fault_of_node(resource: &Resource) -> bool {
    resource.state != State::Unknown
        && matches!(resource.need, Some(Need::Device | Need::Fence | Need::Quorum))
}

/// The members whose loss would stop the whole cluster, even if they run nothing.
fn quorum(forecast: &Forecast<'_>) -> Option<Problem> {
    let cluster = forecast.cluster;
    let membership = cluster.membership.as_ref().filter(|membership| membership.quorate)?;
    if cluster.model.options.effective_no_quorum_policy() == NoQuorumPolicy::Ignore {
        return None;
    }

    let members = membership.members.iter().map(|(_, name, ..)| name.as_str());
    let needed: Vec<&str> = members.filter(|node| !forecast.has_quorum_without(&[node])).collect();
    if needed.is_empty() {
        return None;
    }

    let cause = format!("If {} failed now, the cluster would lose quorum", needed.join(" or "));
    let remedy = remedy_for_quorum(forecast, &needed);
    Some(needed.into_iter().fold(Problem::new(Code::QuorumAtRisk, cause, remedy), Problem::on))
}
