//! Warns of a configuration change after which a service would miss its `recovery-target`.

use std::collections::BTreeSet;

use cib_xml::Doc;
use crm_fencer::Configuration;
use crm_health::ClusterState;
use crm_health::forecast::targets::{self, Prospect};
use crm_health::forecast::{Durations, Effort, Forecast};

use super::baseline::Idle;
use crate::Cluster;
use crate::state::facts::{self, Facts};

/// The targets that are missed with the configuration `after`, but not with `before`. A failure of the simulation is a
/// warning too, because it must not prevent the change.
pub fn warnings(cluster: &mut Cluster, before: &Doc, after: &Doc) -> Vec<String> {
    if !cluster.is_live() || !targets::are_mentioned(after) {
        return Vec::new();
    }

    let compared = facts::with_cib(cluster, before.clone()).and_then(|mut facts| {
        facts::add_prospects(cluster, &mut facts)?;
        if facts.is_restricted() { Ok(Vec::new()) } else { compare(&facts, before, after) }
    });
    compared.unwrap_or_else(|error| {
        vec![format!("the effect on the recovery targets is unknown: {error:#}")]
    })
}

pub(crate) fn compare(facts: &Facts, before: &Doc, after: &Doc) -> anyhow::Result<Vec<String>> {
    // The simulation records its own operations as if they took no time.
    let present = ClusterState::of(workloads_list::ALL, facts.clone());
    let durations = Durations::of(&present.view).with_last_drill(&present);

    let mut supposed = facts.clone();
    let config = Configuration::from(cib_model::fencing(after.root(), facts.now));
    for (node, prospect) in supposed.prospects.iter_mut().flat_map(|all| &mut all.fences) {
        prospect.suppose_delays(&config, node);
    }

    let after = Idle::new(after.clone(), &supposed)?;
    let (after, found) = misses(&after, &durations);
    if found.is_empty() {
        return Ok(Vec::new());
    }

    let before = Idle::new(before.clone(), facts)?;
    let (_, known) = misses(&before, &durations);
    let mut told = BTreeSet::new();
    let mut warnings = Vec::new();
    for miss in found {
        let is_known =
            known.iter().any(|old| (old.target.name, old.kind) == (miss.target.name, miss.kind));
        if !is_known && told.insert(miss.target.name) {
            let problem = miss.problem(&after);
            warnings.push(format!("{} {}", problem.cause, problem.remedy));
        }
    }
    Ok(warnings)
}

fn misses<'a>(idle: &'a Idle, durations: &Durations) -> (Forecast<'a>, Vec<Prospect<'a>>) {
    let mut forecast = Forecast::new(&idle.state, Effort::QUICK);
    forecast.set_durations(durations.clone());

    let mut found = targets::prospects(&forecast);
    found.retain(Prospect::is_missed);
    (forecast, found)
}
