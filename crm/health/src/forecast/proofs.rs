//! The age of each service's proof on each node.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use utoipa::ToSchema;

use super::Forecast;
use crate::failover::Evidence;
use crate::names::joined;
use crate::services::outermost;

/// Further sentences are only in JSON.
const SENTENCES_MAX: usize = 3;

/// A service has served a client of a drill on a node, with its present definition and files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ForecastProof)]
pub struct Proof {
    /// The id of a group, or of a primitive or bundle.
    pub service: String,
    pub node: String,
    pub age_s: u64,
}

/// A group counts as proven when its oldest member was.
pub(super) fn all(forecast: &Forecast<'_>) -> Vec<Proof> {
    let (survey, now_ms) = (&forecast.survey, forecast.cluster.now_ms);
    let mut found: BTreeMap<(&str, &str), u64> = BTreeMap::new();

    for node in survey.nodes() {
        let served_at = |at: usize| match survey.evidence(at, node) {
            Evidence::Served { at_ms } => Some((&survey.services[at], at_ms)),
            _ => None,
        };
        let served = Vec::from_iter((0..survey.services.len()).filter_map(served_at));
        let ids = BTreeSet::from_iter(served.iter().map(|(service, _)| service.name));

        for (service, at_ms) in served {
            let name = outermost(survey.view, (service.name, service.instances[0]), &ids);
            let age_s = found.entry((name, &survey.view.nodes[node].name)).or_default();
            *age_s = (now_ms.saturating_sub(at_ms) / 1000).max(*age_s);
        }
    }
    found
        .into_iter()
        .map(|((service, node), age_s)| Proof {
            service: service.to_owned(),
            node: node.to_owned(),
            age_s,
        })
        .collect()
}

pub(super) fn ago(age_s: u64) -> String {
    match age_s / 86_400 {
        0 => "within the last day".to_owned(),
        1 => "1 day ago".to_owned(),
        days => format!("{days} days ago"),
    }
}

/// Services with the same ages share a sentence.
pub(super) fn sentences(proofs: &[Proof]) -> Vec<String> {
    let mut alike: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for own in proofs.chunk_by(|one, next| one.service == next.service) {
        let mut by_age: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for proof in own {
            by_age.entry(ago(proof.age_s)).or_default().push(proof.node.clone());
        }
        let parts = by_age.iter().map(|(ago, nodes)| format!("on {} {ago}", joined(nodes, "and")));
        alike.entry(Vec::from_iter(parts).join(", ")).or_default().push(own[0].service.clone());
    }

    let names = |services: &[String]| {
        crate::names::list(&Vec::from_iter(services.iter().map(String::as_str)))
    };
    let mut lines = Vec::from_iter(
        alike.iter().map(|(ages, services)| format!("Proven {ages}: {}.", names(services))),
    );
    if lines.len() > SENTENCES_MAX {
        lines.truncate(SENTENCES_MAX - 1);
        lines.push("The ages of the other proofs are in --json.".to_owned());
    }
    lines
}
