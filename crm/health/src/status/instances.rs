//! Compares the running instances of a clone or bundle with those that its configuration asks for.

use std::fmt;

use cib_model::{INFINITY, ResourceKind, Role};
use crm_scheduler::overview::{Overview, RscView, lacks_promoted};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{is_on, primitives};

/// The instances of a clone, or the replicas of a bundle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Instances {
    /// Instances that are active on an online node and have not failed.
    pub running: usize,
    /// Those of the running instances whose start has not finished.
    #[serde(skip)]
    pub starting: usize,
    /// Instances that should run. A clone needs none on nodes that are in standby or that constraints exclude.
    pub expected: usize,
    /// Whether an instance should be promoted, but none is.
    pub lacks_promoted: bool,
    /// If a clone lacks instances: the nodes that should be able to run one, but have none.
    pub missing_on: Vec<String>,
}

impl Instances {
    pub fn is_degraded(&self) -> bool {
        self.running < self.expected || self.lacks_promoted
    }

    /// `None` unless `rsc` is a clone or bundle. `is_symmetric` is the option `symmetric-cluster`.
    pub(super) fn of(view: &Overview, rsc: &RscView, is_symmetric: bool) -> Option<Instances> {
        let at = |at: &usize| &view.resources[*at];
        let is_clone = rsc.def.kind == ResourceKind::Clone;
        let all: Vec<Vec<&RscView>> = match rsc.def.kind {
            ResourceKind::Clone => {
                rsc.children.iter().map(|one| primitives(view, [at(one)])).collect()
            }
            ResourceKind::Bundle => {
                let parts = rsc.replicas.iter().map(|one| [Some(one.container), one.ip, one.child]);
                parts.map(|parts| parts.iter().flatten().map(at).collect()).collect()
            }
            _ => return None,
        };
        let works = |part: &&RscView| {
            !part.failed && part.nodes.iter().any(|node| view.nodes[*node].online)
        };
        let is_wanted = |part: &&RscView| !part.disabled && !part.removed;
        let runs = |parts: &&Vec<&RscView>| {
            parts.iter().any(works) && parts.iter().all(|part| works(part) || !is_wanted(part))
        };
        let running = all.iter().filter(runs).count();
        let is_starting = |part: &&RscView| part.pending.as_deref() == Some("start");
        let starting =
            all.iter().filter(runs).filter(|parts| parts.iter().any(is_starting)).count();
        let mut expected = match rsc.disabled || view.stop_all {
            true => 0,
            false => all.iter().filter(|parts| parts.iter().any(is_wanted)).count(),
        };
        let mut nodes: Vec<usize> = (0..view.nodes.len()).collect();
        nodes.retain(|node| is_clone && is_eligible(view, rsc, *node, is_symmetric));
        if is_clone && !rsc.unique {
            expected = expected.min(nodes.len().max(1));
        }
        nodes.retain(|node| running < expected && !is_on(view, rsc, *node, false));

        let is_inner_promotable =
            |part: &&RscView| is_wanted(part) && part.parent.is_some_and(|up| at(&up).promotable);
        let needs_promoted = match is_clone {
            // The promoted instance may have failed, or be on a lost node.
            true => lacks_promoted(view, rsc) || rsc.state == Role::Promoted,
            false => rsc.managed && !rsc.disabled && all.iter().flatten().any(is_inner_promotable),
        };
        let has_promoted =
            all.iter().flatten().any(|part| works(part) && part.role == Role::Promoted);
        Some(Instances {
            running,
            starting,
            expected: expected.max(running),
            lacks_promoted: running > 0 && needs_promoted && !has_promoted,
            missing_on: nodes.iter().map(|node| view.nodes[*node].name.to_string()).collect(),
        })
    }
}

/// Whether the configuration allows an instance on a node, regardless of failures.
fn is_eligible(view: &Overview, clone: &RscView, at: usize, is_symmetric: bool) -> bool {
    let node = &view.nodes[at];
    let parts = primitives(view, clone.children.first().map(|first| &view.resources[*first]));
    let above_launcher = node.launcher.and_then(|launcher| view.resources[launcher].parent);
    let is_container =
        above_launcher.is_some_and(|above| view.resources[above].def.kind == ResourceKind::Bundle);

    let locations = parts.iter().chain([&clone]).flat_map(|rsc| &rsc.locations);
    let locations = locations.map(|location| &view.locations[*location]);
    let scores =
        locations.filter(|location| location.role != Role::Promoted).flat_map(|l| &l.nodes);
    let score = scores
        .filter(|(node, _)| *node == at)
        .map(|(_, score)| *score)
        .reduce(cib_model::add_scores);

    let mut colocations = clone.this_with.iter().map(|with| &view.colocations[*with]);
    let is_kept_away = colocations.any(|with| {
        let is_mandatory = with.score.abs() >= INFINITY && with.dependent_role != Role::Promoted;
        let is_there =
            is_on(view, &view.resources[with.primary], at, with.primary_role == Role::Promoted);
        is_mandatory && &*with.attr == "#uname" && is_there != (with.score > 0)
    });
    let is_drained = node.standby && !node.fail_standby;
    score.map_or(is_symmetric, |score| score >= 0) && !(is_container || is_kept_away || is_drained)
}

impl fmt::Display for Instances {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let promoted = if self.lacks_promoted { ", none promoted" } else { "" };
        write!(f, "{} of {} running", self.running - self.starting, self.expected)?;
        if self.starting > 0 {
            write!(f, ", {} starting", self.starting)?;
        }
        f.write_str(promoted)
    }
}
