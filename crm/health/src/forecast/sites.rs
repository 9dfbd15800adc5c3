//! The failures of whole sites.

use cib_model::{SITE_ATTRIBUTE, Sites};

use super::{Forecast, Kind, Loss};
use crate::names::joined;

pub(super) struct Site {
    pub(super) name: String,
    /// Those that are up.
    nodes: Vec<String>,
    has_witness: bool,
}

impl Site {
    pub(super) fn failure(&self, kind: Kind) -> Loss {
        let loses_witness = kind == Kind::LostPower && self.has_witness;
        Loss::new(if loses_witness { Kind::WitnessLost } else { kind }, &self.nodes)
    }
}

/// The sites that have any of the nodes that are `up`. None, unless the cluster has several.
pub(super) fn running(forecast: &Forecast<'_>, up: &[&str]) -> Vec<Site> {
    let witness_site = witness_site(forecast);
    let mut all = Vec::new();
    for (name, nodes) in Sites::of(forecast.cluster.cib.root()).nodes_by_site() {
        let nodes =
            Vec::from_iter(nodes.into_iter().filter(|node| up.contains(node)).map(str::to_owned));
        if !nodes.is_empty() {
            all.push(Site {
                name: name.to_owned(),
                nodes,
                has_witness: witness_site == Some(name),
            });
        }
    }
    all
}

fn witness_site<'a>(forecast: &Forecast<'a>) -> Option<&'a str> {
    let site = forecast.cluster.model.options.get("witness-site")?;
    (forecast.has_witness() && !site.is_empty()).then_some(site)
}

/// What the rows of the sites cannot know.
pub(super) fn caveat(forecast: &Forecast<'_>, sites: &[Site]) -> Option<String> {
    if sites.is_empty() {
        return None;
    }

    let is_placed = |node: &&str| sites.iter().any(|site| site.nodes.iter().any(|one| one == node));
    let unplaced = forecast.members().into_iter().filter(|node| !is_placed(node));
    let mut assumed = Vec::from_iter(unplaced.map(str::to_owned));
    if forecast.has_witness() && witness_site(forecast).is_none() {
        assumed.push("the witness".to_owned());
    }

    (!assumed.is_empty()).then(|| {
        format!(
            "This assumes that no site is lost together with {}. The node attribute {SITE_ATTRIBUTE} and the \
             cluster option witness-site say where they stand.",
            joined(&assumed, "or")
        )
    })
}
