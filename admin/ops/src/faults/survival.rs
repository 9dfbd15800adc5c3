//! The forecast for an application, before it is deployed.

use std::collections::BTreeMap;

use cib_xml::Doc;
use crm_health::forecast::{Effort, Failure, Forecast, Kind, Outcome};
use crm_health::services;

use super::baseline::Idle;
use crate::Cluster;
use crate::facts::{self, Facts};

/// Says whether the services with these ids would survive the loss of any one node with the configuration `after`.
/// A failure of the simulation is a line too, because it must not prevent the deployment.
pub fn of_application(
    cluster: &mut Cluster,
    after: &Doc,
    name: &str,
    ids: &[String],
) -> Vec<String> {
    let lines =
        facts::with_cib(cluster, after.clone()).and_then(|facts| describe(&facts, name, ids));
    lines.unwrap_or_else(|error| vec![format!("there is no forecast for {name}: {error:#}")])
}

fn describe(facts: &Facts, name: &str, ids: &[String]) -> anyhow::Result<Vec<String>> {
    let idle = Idle::new(Doc::clone(&facts.cib), facts)?;
    let view = &idle.state.view;
    let running = services::running(view);
    if let Some(id) = ids.iter().find(|id| !running.contains(id.as_str())) {
        return Ok(vec![format!(
            "there is no forecast for {name}, because {id} would not run now"
        )]);
    }

    let forecast = Forecast::new(&idle.state, Effort::QUICK);
    let mut lines = Vec::new();
    for node in view.nodes.iter().filter(|node| services::is_up(node)) {
        let outlook = forecast.after(&Failure::new(Kind::SwitchedOff, [&*node.name]));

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
    Ok(lines)
}
