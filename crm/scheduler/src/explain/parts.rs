//! Finds the parts of a resource that stand for it.

use cib_model::Str;

use super::subject::runs_on;
use crate::base::{NodeIx, RscFlags, RscIx, Variant};
use crate::ordering::Ordered;

/// The primitive that represents a resource on a node: a group's first member, or a clone's instance on that
/// node, or else an unassigned instance.
pub(super) fn leaf(plan: &Ordered, rsc: RscIx, node: NodeIx) -> RscIx {
    let r = &plan[rsc];
    let next = match r.variant {
        Variant::Primitive => None,
        Variant::Group => r.children.first().copied(),
        Variant::Bundle => {
            let containers: Vec<RscIx> = r.bundle.replicas.iter().map(|p| p.container).collect();
            instance(plan, &containers, node)
        }
        Variant::Clone => instance(plan, &r.children, node),
    };
    next.map_or(rsc, |next| leaf(plan, next, node))
}

pub(super) fn instance(plan: &Ordered, instances: &[RscIx], node: NodeIx) -> Option<RscIx> {
    let goes_there = |r: &&RscIx| super::places(plan, **r).contains(&node);
    let is_at = |r: &&RscIx| super::active(plan, **r).contains(&node);
    let free = |r: &&RscIx| super::places(plan, **r).is_empty();
    // An instance can lose its node late, after the others were banned from it.
    let is_allowed = |r: &&RscIx| plan[**r].allowed.score(node).is_some_and(|score| score >= 0);
    instances
        .iter()
        .find(goes_there)
        .or_else(|| instances.iter().find(is_at))
        .or_else(|| instances.iter().filter(free).find(is_allowed))
        .or_else(|| instances.iter().find(free))
        .or(instances.first())
        .copied()
}

/// The first part that does not run in each group or replica that runs otherwise. Later parts depend on it.
pub(super) fn left_behind(plan: &Ordered, rsc: RscIx) -> Vec<RscIx> {
    let is_stopped = |part: &RscIx| runs_on(plan, *part).is_empty();
    let r = &plan[rsc];
    match r.variant {
        Variant::Primitive => Vec::new(),
        Variant::Group if is_stopped(&rsc) => Vec::new(),
        Variant::Group => {
            let stopped = r.children.iter().copied().filter(is_stopped);
            stopped.take(if r.group_ordered { 1 } else { usize::MAX }).collect()
        }
        Variant::Clone => r.children.iter().flat_map(|one| left_behind(plan, *one)).collect(),
        Variant::Bundle => {
            let running = r.bundle.replicas.iter().filter(|one| !is_stopped(&one.container));
            let parts = running.map(|one| [one.ip, one.remote, one.child]);
            parts.filter_map(|parts| parts.into_iter().flatten().find(is_stopped)).collect()
        }
    }
}

/// The resource's configured id.
pub(super) fn configured(plan: &Ordered, rsc: RscIx) -> Str {
    plan[rsc].def.id.clone()
}

/// The resource and its ancestors.
pub(super) fn ancestry(plan: &Ordered, rsc: RscIx) -> Vec<RscIx> {
    std::iter::successors(Some(rsc), |rsc| plan[*rsc].parent).collect()
}

/// Whether two resources are the same, or one contains the other.
pub(super) fn are_related(plan: &Ordered, one: RscIx, other: RscIx) -> bool {
    one == other || plan.is_parent(one, other) || plan.is_parent(other, one)
}

/// The innermost clone or bundle that a resource is, or is part of.
pub(super) fn collective(plan: &Ordered, rsc: RscIx) -> Option<RscIx> {
    ancestry(plan, rsc).into_iter().find(|at| plan.is_clone(*at) || plan.is_bundle(*at))
}

/// The id by which a command can address a resource. The parts of a bundle, and a guest's connection, are not in
/// the configuration.
pub(super) fn addressable(plan: &Ordered, rsc: RscIx) -> Str {
    let is_inner = plan.is_primitive(rsc) && plan[rsc].parent.is_some_and(|at| plan.is_clone(at));
    if plan.is_bundled(rsc) && !is_inner {
        return configured(plan, plan.top_of(rsc, true));
    }
    let guest = plan[rsc].launcher.filter(|_| is_guest_connection(plan, rsc));
    configured(plan, guest.unwrap_or(rsc))
}

pub(super) fn is_guest_connection(plan: &Ordered, rsc: RscIx) -> bool {
    plan[rsc].is(RscFlags::REMOTE_CONNECTION) && plan[rsc].launcher.is_some()
}

/// Whether the resource or one of its ancestors has the flag.
pub(super) fn flagged(plan: &Ordered, rsc: RscIx, flag: RscFlags) -> bool {
    plan[rsc].is(flag) || plan[rsc].parent.is_some_and(|p| flagged(plan, p, flag))
}
