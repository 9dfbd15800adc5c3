//! What the forecast says for each running service if its own node is switched off.
//!
//! That is the mildest loss of a node. A cluster that would not recover from a worse one, such as a cluster without
//! watchdogs, has usually been so all along: `check` shows that, but it causes no alert.

use std::collections::BTreeMap;

use crm_readiness::Verdict;

use crate::failover::{Candidate, Evidence, Survey, recorded};
use crate::forecast::{Effort, Event, Forecast, Kind, Need, Outcome};
use crate::state::ClusterState;

/// Maximum number of distinct reasons in a warning.
const REASONS_MAX: usize = 3;

/// The failover readiness of a running service.
#[derive(Clone, Debug)]
pub struct Assessment {
    pub name: String,
    /// The node whose loss is assessed: for a service on a guest node, the guest's host.
    pub host: String,
    pub outcome: Outcome,
    /// A node that would serve it.
    pub target: Option<String>,
    /// The state of each node, by name.
    pub nodes: Vec<(String, Candidate)>,
    /// By node name.
    pub evidence: BTreeMap<String, Evidence>,
}

impl Assessment {
    /// Describes a stranded service: the nodes, reasons and remedies.
    pub fn warning(&self) -> String {
        let mut defects: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        for (node, state) in &self.nodes {
            if let Candidate::NotReady { reason, remedy } = state {
                defects.entry((reason, remedy)).or_default().push(node);
            }
        }
        let mut text = format!("{} has nowhere to fail over.", self.name);
        for ((reason, remedy), nodes) in defects.iter().take(REASONS_MAX) {
            text += &format!(" On {}: {reason}; {remedy}.", nodes.join(", "));
        }
        if defects.len() > REASONS_MAX {
            text += " See 'systole readiness' for the other nodes.";
        }
        text
    }
}

/// Assesses all running services.
pub fn assess(forecast: &Forecast<'_>) -> Vec<Assessment> {
    let survey = &forecast.survey;
    let mut all = Vec::new();
    for (at, mut assessment) in assess_where(forecast, |_| true) {
        // A plan names only one target, and says nothing about the other nodes that seem ready.
        for (node, (_, state)) in survey.nodes().zip(&mut assessment.nodes) {
            if matches!(state, Candidate::Ready | Candidate::Unknown(_))
                && let Some(reason) = survey.excluded_companion(at, node)
            {
                *state = Candidate::Excluded(reason);
            }
        }
        all.push(assessment);
    }
    all
}

/// The services for which [`Outcome::is_stranded`] holds. This plans only if there may be one.
pub fn stranded(cluster: &ClusterState) -> Vec<Assessment> {
    let strategy = cluster.model.options.get("placement-strategy");
    let has_capacity = strategy.is_some_and(|name| !name.eq_ignore_ascii_case("default"));
    let results = cluster.checks.iter().flat_map(|results| results.values());
    let mut verdicts = results.flat_map(|node| node.verdicts.values());
    let has_failed = verdicts.any(|verdict| matches!(verdict, Verdict::Failed(_)));
    if !has_capacity && !has_failed && recorded(&cluster.view).is_empty() {
        return Vec::new();
    }

    let forecast = Forecast::new(cluster, Effort::QUICK);
    let all = assess_where(&forecast, |at| has_capacity || has_defect(&forecast.survey, at));
    all.into_values().filter(|assessment| assessment.outcome.is_stranded()).collect()
}

fn has_defect(survey: &Survey<'_>, at: usize) -> bool {
    survey.states(at).iter().any(|(_, state)| matches!(state, Candidate::NotReady { .. }))
}

/// By the index of the service.
fn assess_where(
    forecast: &Forecast<'_>,
    is_wanted: impl Fn(usize) -> bool,
) -> BTreeMap<usize, Assessment> {
    let survey = &forecast.survey;
    let mut by_host: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for at in survey.watched().filter(|at| is_wanted(*at)) {
        if let Some(node) = survey.promoted_on(at).or(survey.services[at].nodes.first().copied()) {
            // A guest node fails over together with its services.
            by_host.entry(survey.view.nodes[node].host.unwrap_or(node)).or_default().push(at);
        }
    }

    // The effort may not suffice for all hosts.
    let mut hosts = Vec::from_iter(by_host);
    hosts.sort_by_cached_key(|(_, own)| !own.iter().any(|at| has_defect(survey, *at)));

    let mut all = BTreeMap::new();
    for (host, own) in hosts {
        let host = &*survey.view.nodes[host].name;
        let mut fates = forecast.after(&[Event::loss(Kind::SwitchedOff, [host])]).fates;
        fates.retain(|fate| own.binary_search(&fate.at).is_ok());

        for fate in fates {
            let nodes = match &fate.outcome {
                Outcome::StaysDown(cause) if cause.need == Need::Node => cause.candidates.clone(),
                _ => survey.states(fate.at).to_vec(),
            };
            let evidence_on = |node: usize| {
                (survey.view.nodes[node].name.to_string(), survey.evidence(fate.at, node))
            };
            let assessment = Assessment {
                evidence: survey.nodes().map(evidence_on).collect(),
                name: fate.service.to_owned(),
                host: host.to_owned(),
                outcome: fate.outcome,
                target: fate.node,
                nodes,
            };
            all.insert(fate.at, assessment);
        }
    }
    all
}
