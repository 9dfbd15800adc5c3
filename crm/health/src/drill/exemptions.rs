//! What a drill leaves out, because it could not put it back: a primary that would not become a standby again, whatever
//! that depends on, and their nodes.

use std::collections::BTreeMap;

use cib_model::is_true;
use cib_model::known_agents::{self, Rejoining};
use common_text::command;
use crm_procedures::kinds::drill::Obstacle;

use super::Scope;
use super::units::Members;
use crate::failover::Survey;
use crate::services::parameters;
use crate::state::ClusterState;

/// Each entry has its reason, as a clause.
#[derive(Default)]
pub(super) struct Exemptions {
    /// The units that no step interrupts.
    pub(super) units: BTreeMap<String, String>,
    /// The nodes that are not even drained.
    pub(super) from_drains: BTreeMap<String, String>,
    /// The nodes that may be drained and fenced, but must not fail with their services.
    pub(super) from_failures: BTreeMap<String, String>,
    /// With these, the DC also refuses a step that would interrupt such a primary in another way.
    pub(super) obstacles: Vec<Obstacle>,
}

impl Exemptions {
    pub(super) fn of(
        cluster: &ClusterState,
        survey: &Survey<'_>,
        scope: &Scope,
        all: &[Members],
    ) -> Exemptions {
        let view = &cluster.view;
        let mut exemptions = Exemptions::default();

        for (at, service) in survey.services.iter().enumerate() {
            let Some(node) = survey.promoted_on(at) else { continue };
            let name = service.name;
            let node_name = view.nodes[node].name.to_string();
            let ix = service.instances[0];
            let unit = all.iter().find(|members| members.services.contains(&at));
            let is_named = scope
                .service
                .as_ref()
                .zip(unit)
                .is_some_and(|(name, unit)| unit.is_called(survey, name));

            let reason = match known_agents::of(&view.resources[ix].def).rejoining {
                Rejoining::Always => continue,
                Rejoining::AfterDemotion => {
                    let reason = format!("a crashed primary of {name} needs a repair by hand");
                    exemptions.from_failures.insert(node_name, reason);
                    continue;
                }
                Rejoining::IfEnabled(parameter) => {
                    if is_true(parameters(view, ix, Some(node)).get(parameter)) {
                        continue;
                    }
                    format!(
                        "without {parameter}, a former primary of {name} needs a repair by hand"
                    )
                }
                Rejoining::Never => format!("a former primary of {name} needs a repair by hand"),
                // Several primaries have no roles to exchange. An operator who names a service vouches for it.
                Rejoining::Unknown if unit.is_none() || is_named => continue,
                Rejoining::Unknown => format!(
                    "it is not known whether a former primary of {name} becomes a standby by itself. If it does, \
                     run {}",
                    command!("systole drill --service {}", name)
                ),
            };
            exemptions.spare(survey, all, at, &reason);
            exemptions.from_drains.insert(node_name.clone(), reason.clone());
            exemptions.obstacles.push(Obstacle {
                service: name.to_owned(),
                node: node_name,
                reason,
            });
        }
        exemptions
    }

    /// Leaves out the unit of a service, and the units whose move would restart it.
    fn spare(&mut self, survey: &Survey<'_>, all: &[Members], at: usize, reason: &str) {
        let name = survey.services[at].name;
        let prerequisites = survey.prerequisites.of(at);

        for Members { unit, services } in all {
            let reason = if services.contains(&at) {
                reason.to_owned()
            } else if services.iter().any(|own| prerequisites.contains(own)) {
                format!("{name} depends on it, and {reason}")
            } else {
                continue;
            };
            self.from_drains.entry(unit.home.clone()).or_insert(reason.clone());
            self.units.entry(unit.name.clone()).or_insert(reason);
        }
    }
}
