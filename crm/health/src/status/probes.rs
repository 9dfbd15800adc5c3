//! Distinguishes stopped resources from those whose state is unknown, such as after a cleanup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cib_model::{Model, Time, base_name};
use crm_scheduler::explain::explain_plan;
use crm_scheduler::overview::{NodeSort, Overview};

use super::{Resource, ResourceState};

/// Changes the state `Stopped` to `Checking` for resources that are about to be probed.
pub(super) fn mark_unknown(
    resources: &mut [Resource],
    view: &Overview,
    model: &Arc<Model>,
    now: Time,
) {
    let mut known_on: BTreeMap<&str, BTreeSet<usize>> = BTreeMap::new();
    for node in &view.history {
        for entry in node.resources.iter().filter(|entry| !view.ops(entry).is_empty()) {
            known_on.entry(&view.resources[entry.rsc].shown_id).or_default().insert(node.node);
        }
    }
    for (at, rsc) in view.resources.iter().enumerate().filter(|(_, rsc)| !rsc.partly_active) {
        known_on.entry(&rsc.shown_id).or_default().extend(view.never_probed_on(at));
    }

    let nodes = view.nodes.iter().enumerate();
    let probing = nodes.filter(|(_, node)| node.online && node.sort != NodeSort::Guest);
    let probing: BTreeSet<usize> = probing.map(|(at, _)| at).collect();
    let (mut left, mut unknown) = (Vec::from_iter(resources), Vec::new());
    while let Some(Resource { id, state, members, .. }) = left.pop() {
        left.extend(members);
        if *state == ResourceState::Stopped
            && known_on.get(&**id).is_none_or(|known| !probing.is_subset(known))
        {
            unknown.push((id, state));
        }
    }
    if unknown.is_empty() {
        return;
    }
    // Many settings prevent a probe, so only the plan shows whether one is due.
    let plan = explain_plan(model, now);
    let probes = plan.iter().filter(|action| action.possible);
    let probes = probes.filter_map(|action| action.key.strip_suffix("_monitor_0"));
    let probed: BTreeSet<&str> = probes.flat_map(|id| [id, base_name(id)]).collect();
    for (_, state) in unknown.into_iter().filter(|(id, _)| probed.contains(id.as_str())) {
        *state = ResourceState::Checking;
    }
}
