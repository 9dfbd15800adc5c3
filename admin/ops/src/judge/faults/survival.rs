//! The forecast for an application, before it is deployed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::Model;
use cib_xml::Doc;
use crm_health::forecast::{Effort, Event, Forecast, Kind, Outcome};
use crm_health::{ClusterState, failover, services};
use crm_readiness::Verdict;

use super::baseline::Idle;
use crate::Cluster;
use crate::state::facts::{self, Facts};

/// Says whether the services with these ids would survive the loss of any one node with the configuration `after`.
/// A failure of the simulation is a line too, because it must not prevent the deployment.
pub fn of_application(
    cluster: &mut Cluster,
    after: &Doc,
    name: &str,
    ids: &[String],
) -> Vec<String> {
    of_change(cluster, None, after, name, ids)
}

/// As [`of_application`]. `before` is the configuration before the deployment, if the cluster no longer has that.
pub(crate) fn of_change(
    cluster: &mut Cluster,
    before: Option<&Doc>,
    after: &Doc,
    name: &str,
    ids: &[String],
) -> Vec<String> {
    let before = before.map_or_else(|| cluster.cib(), |before| Ok(before.clone()));
    let lines = before.and_then(|before| {
        let facts = facts::with_cib(cluster, after.clone())?;
        Ok(describe(&expected_state(before, &facts)?, name, ids))
    });
    lines.unwrap_or_else(|error| vec![format!("there is no forecast for {name}: {error:#}")])
}

/// The cluster once it has come to rest with the configuration in `facts`. No node has run the readiness checks that
/// are new since `before`. They count as passed, because a deployment first has every node try its containers.
fn expected_state(before: Doc, facts: &Facts) -> anyhow::Result<ClusterState> {
    let before = Arc::new(Model::from_doc(&Arc::new(before), facts.now));
    let mut facts = Idle::new(Doc::clone(&facts.cib), facts)?.state.facts.clone();
    let after = Arc::new(Model::from_doc(&facts.cib, facts.now));

    for (node, results) in facts.checks.iter_mut().flatten() {
        let earlier = failover::checks(&before, node);
        let earlier = BTreeSet::from_iter(earlier.iter().map(|check| check.id()));
        for check in failover::checks(&after, node) {
            if !earlier.contains(&check.id()) {
                results.verdicts.entry(check.id()).or_insert(Verdict::Passed);
            }
        }
    }
    Ok(ClusterState::of(workloads_list::ALL, facts))
}

fn describe(state: &ClusterState, name: &str, ids: &[String]) -> Vec<String> {
    let view = &state.view;
    let running = services::running(view);
    if let Some(id) = ids.iter().find(|id| !running.contains(id.as_str())) {
        return vec![format!("there is no forecast for {name}, because {id} would not run now")];
    }

    let forecast = Forecast::new(state, Effort::QUICK);
    let mut lines = Vec::new();
    for node in view.nodes.iter().filter(|node| services::is_up(node)) {
        let outlook = forecast.after(&[Event::loss(Kind::SwitchedOff, [&*node.name])]);

        let mut verdicts: BTreeMap<&str, (Vec<&str>, String)> = BTreeMap::new();
        for fate in outlook.fates.iter().filter(|fate| ids.iter().any(|id| id == fate.service)) {
            let (verdict, cause) = match &fate.outcome {
                Outcome::StaysUp | Outcome::Recovered(_) => continue,
                Outcome::RecoveredWithLoss(_, cause) => ("could lose writes at", cause),
                Outcome::StaysDown(cause) => ("would not survive", cause),
                Outcome::Unknown(cause) => ("may not survive", cause),
            };
            let entry = verdicts.entry(verdict).or_insert((Vec::new(), cause.reason.to_string()));
            entry.0.push(fate.service);
        }
        for (verdict, (ids, reason)) in verdicts {
            lines.push(format!("{} {verdict} the loss of {}: {reason}", ids.join(", "), node.name));
        }
    }

    if lines.is_empty() && !ids.is_empty() {
        lines.push(format!("{name} would survive the loss of any one node"));
    }
    lines
}
