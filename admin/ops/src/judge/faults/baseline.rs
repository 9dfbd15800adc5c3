//! The idle cluster for which the forecast is asked.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_base::simulation::{Event, Failures, SimulationResult, simulate};
use cib_xml::Doc;
use crm_health::failover::{Ban, Survey};
use crm_health::forecast::reason_against;
use crm_health::{ClusterState, services};
use crm_readiness::Results;
use crm_scheduler::explain::obstacles;
use crm_scheduler::overview::NodeSort;

use super::consequences::Consequences;
use super::{Consequence, Outcome, listed};
use crate::shared::edit::refusal;
use crate::state::facts::Facts;
use crate::state::status::view_of;

/// A cluster after its pending actions.
pub(super) struct Idle {
    /// With bans for the nodes that are not ready.
    simulated: SimulationResult,
    bans: Vec<Ban>,
    /// Without those, because the forecast adds its own.
    pub(super) state: ClusterState,
    pub(super) assumed_up: bool,
    /// The limits of the readiness checks, for [`super::Report::not_tried`].
    pub(super) unchecked: Vec<String>,
}

/// Lets the cluster come to rest after these changes of its membership.
fn run(cib: &Arc<Doc>, events: &[Event<'_>]) -> anyhow::Result<SimulationResult> {
    let result = simulate(Arc::clone(cib), events, Failures::default());
    result.map_err(|error| refusal(error.exit, error.text))
}

impl Idle {
    pub(super) fn new(cib: Doc, facts: &Facts) -> anyhow::Result<Idle> {
        let view = view_of(cib.clone());
        let results = facts.checks.clone().unwrap_or_default();
        let survey = Survey::new(&view, &results);
        let (bans, unchecked) = (survey.bans(), unchecked(&survey, &results));

        // The simulation lets every fence succeed, on which no forecast may count.
        let awaits_fence = facts.is_live && view.nodes.iter().any(|node| node.unclean);
        let present = awaits_fence.then(|| Arc::new(cib.clone()));

        let cib = cib_schema::latest(&Arc::new(with_bans(cib, &bans)));
        let mut simulated = run(&cib, &[])?;
        let assumed_up = !simulated.view.nodes.iter().any(|node| node.online);
        if assumed_up {
            let members = simulated.view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
            let up = members.map(|node| Event::NodeUp(&node.name));
            let events: Vec<_> = up.chain([Event::Quorum("1")]).collect();
            simulated = run(&cib, &events)?;
        }

        let cib = present.unwrap_or_else(|| without_bans(&simulated.cib, &bans));
        let mut facts = Facts { cib, ..facts.clone() };
        if assumed_up {
            facts.info.quorate = true;
            for (_, _, is_member) in &mut facts.info.nodes {
                *is_member = true;
            }
        }
        let state = ClusterState::of(workloads_list::ALL, facts);
        Ok(Idle { simulated, bans, state, assumed_up, unchecked })
    }

    pub(super) fn has_fencing(&self) -> bool {
        self.state.model.options.flag("fencing-enabled")
    }

    /// The services that should run, and do not even without a fault.
    pub(super) fn stopped(&self) -> Vec<Consequence> {
        let view = &self.simulated.view;
        let down = &services::services_where(view, |rsc| !rsc.disabled) - &services::running(view);

        // The first member of a group has the reason why the whole group is down.
        let mut firsts = BTreeMap::new();
        for (name, ix) in services::all(view).into_iter().filter(|(name, _)| down.contains(name)) {
            let part = &view.resources[ix];
            let first = if *part.def.id == *name { &*part.id } else { name };
            firsts.entry(services::outermost(view, (name, ix), &down)).or_insert(first);
        }
        if firsts.is_empty() {
            return Vec::new();
        }

        let model = Arc::new(view.model().clone());
        let known = obstacles(&model, model.now, firsts.values().copied());
        let mut found = Consequences::default();
        for (name, first) in firsts {
            let reason =
                known.get(first).and_then(|own| reason_against(own, &self.bans, |_| false));
            found.add(
                Outcome::Down,
                name,
                reason.as_deref().unwrap_or("no node is allowed to run it"),
            );
        }
        found.into_list()
    }
}

fn with_bans(mut cib: Doc, bans: &[Ban]) -> Doc {
    if let Some(section) = cib_model::section(cib.root(), "constraints").map(|node| node.id()) {
        for Ban { id, resource, node, .. } in bans {
            let location = cib.append_element(section, "rsc_location");
            for (name, value) in
                [("id", &**id), ("rsc", resource), ("node", node), ("score", "-INFINITY")]
            {
                cib.set_attr(location, name, value);
            }
        }
    }
    cib
}

fn without_bans(cib: &Arc<Doc>, bans: &[Ban]) -> Arc<Doc> {
    let mut cib = Arc::clone(cib);
    for ban in bans {
        if let Some(location) = cib.root().find_id(&ban.id).map(|location| location.id()) {
            Arc::make_mut(&mut cib).detach(location);
        }
    }
    cib
}

fn unchecked(survey: &Survey<'_>, results: &Results) -> Vec<String> {
    const NAMES_MAX: usize = 5;
    if results.is_empty() {
        return vec!["whether the nodes have the agents, programs and devices: there are no readiness results".to_owned()];
    }
    let (mut lines, mut unknown, pending) = (Vec::new(), survey.unknown(), survey.pending());
    if unknown.len() > NAMES_MAX {
        let more = unknown.split_off(NAMES_MAX).len();
        unknown.push(format!("{more} more"));
    }
    if !unknown.is_empty() {
        lines.push(format!(
            "whether every node could start {}: see 'systole readiness'",
            listed(&unknown)
        ));
    }
    if !pending.is_empty() {
        lines
            .push(format!("some readiness checks on {}: they have not finished", listed(&pending)));
    }
    lines
}
