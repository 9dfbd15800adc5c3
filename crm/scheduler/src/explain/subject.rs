//! The resource to explain, with its current and planned locations.

use std::collections::BTreeSet;

use cib_model::{Role, Str};

use super::{active, by_name, collect, names, parts, places, primitives, same};
use crate::base::{ActionFlags, ActionIx, NodeIx, RscFlags, RscIx, task};
use crate::ordering::Ordered;

/// A resource. The plain name of a cloned one means all of its instances.
pub(super) struct Subject<'a> {
    pub(super) plan: &'a Ordered,
    pub(super) name: Str,
    /// Never empty.
    pub(super) parts: Vec<RscIx>,
}

impl<'a> Subject<'a> {
    pub(super) fn of(plan: &'a Ordered, rsc: RscIx) -> Subject<'a> {
        Subject { plan, name: plan[rsc].id.clone(), parts: vec![rsc] }
    }

    pub(super) fn find(plan: &'a Ordered, name: &str) -> Option<Subject<'a>> {
        let found = plan.find_rsc(name);
        // An instance's history can be left over under the plain name.
        let is_exact = |rsc: &RscIx| *plan[*rsc].id == *name && !plan[*rsc].is(RscFlags::REMOVED);
        if let Some(rsc) = found.filter(is_exact) {
            return Some(Subject::of(plan, rsc));
        }
        let all = (0..plan.rscs.len() as u32).map(RscIx);
        let parts: Vec<RscIx> = all.filter(|rsc| *plan[*rsc].def.id == *name).collect();
        match parts.is_empty() {
            true => found.map(|rsc| Subject::of(plan, rsc)),
            false => Some(Subject { plan, name: name.into(), parts }),
        }
    }

    /// The part that represents the resource on a node.
    pub(super) fn on(&self, node: NodeIx) -> RscIx {
        parts::instance(self.plan, &self.parts, node).unwrap_or(self.parts[0])
    }

    fn nodes(&self, of: fn(&Ordered, RscIx) -> Vec<NodeIx>) -> Vec<NodeIx> {
        by_name(self.plan, self.parts.iter().flat_map(|rsc| of(self.plan, *rsc)).collect())
    }

    fn primitives(&self) -> impl Iterator<Item = RscIx> {
        self.parts.iter().flat_map(|rsc| primitives(self.plan, *rsc))
    }

    pub(super) fn active(&self) -> Vec<NodeIx> {
        self.nodes(active)
    }

    pub(super) fn places(&self) -> Vec<NodeIx> {
        self.nodes(places)
    }

    pub(super) fn runs_on(&self) -> Vec<NodeIx> {
        self.nodes(runs_on)
    }

    /// The nodes where the resource is active after the plan, including those where it should stop but
    /// cannot.
    pub(super) fn afterwards(&self) -> Vec<NodeIx> {
        self.nodes(afterwards)
    }

    /// The nodes where an instance of the resource's clone is promoted after the plan.
    pub(super) fn promoted(&self) -> Vec<NodeIx> {
        promoted(self.plan, self.parts[0], is_promoted_afterwards)
    }

    /// Describes the resource's current state and planned outcome.
    pub(super) fn verdict(&self) -> String {
        let (plan, id) = (self.plan, &self.name);
        let (now, then, runs) = (self.active(), self.afterwards(), self.runs_on());
        let (from, to) = (names(plan, &now), names(plan, &then));
        let stuck: Vec<NodeIx> = then.iter().copied().filter(|n| !runs.contains(n)).collect();
        let is_managed = self.primitives().all(|rsc| plan[rsc].is(RscFlags::MANAGED));
        let is_blocked = self.primitives().all(|rsc| plan[rsc].is(RscFlags::BLOCKED));
        let mut text = match (&now[..], &then[..]) {
            ([], []) => format!("{id} is stopped and will stay stopped."),
            ([], _) => format!("{id} is stopped and will start on {to}."),
            (_, []) => format!("{id} is on {from} and will stop."),
            _ if then.len() < now.len() && then.iter().all(|node| now.contains(node)) => {
                format!("{id} is on {from} and will remain only on {to}.")
            }
            _ if then.len() > now.len() && now.iter().all(|node| then.contains(node)) => {
                format!("{id} is on {from} and will run on {to}.")
            }
            _ if !same(&now, &then) => format!("{id} is on {from} and will move to {to}."),
            _ if stuck.is_empty() && !is_blocked => format!("{id} runs on {from}."),
            _ if is_blocked || !is_managed => {
                format!("{id} is on {from} and will be left as it is.")
            }
            _ => format!("{id} is on {from} and cannot be stopped on {}.", names(plan, &stuck)),
        };
        text.push_str(&self.exceptions());
        if promotable(plan, self.parts[0]).is_some() {
            text.push_str(&self.roles());
        }
        text
    }

    /// Describes the parts whose outcome differs from the overall verdict.
    fn exceptions(&self) -> String {
        let plan = self.plan;
        let mut sentences: Vec<String> = Vec::new();
        let is_up = |id: &Str| {
            self.primitives()
                .any(|rsc| plan[rsc].def.id == *id && !afterwards(plan, rsc).is_empty())
        };
        let is_any_up = !self.afterwards().is_empty();
        for rsc in self.primitives() {
            let (r, id) = (&plan[rsc], &plan[rsc].def.id);
            let online = r.active.iter().copied().filter(|node| plan[*node].online);
            let online: Vec<NodeIx> = online.filter(|node| !plan[*node].unclean).collect();
            if r.is(RscFlags::FAILED) && !online.is_empty() {
                sentences.push(format!(" {id} has failed on {}.", names(plan, &online)));
            }
            if is_any_up && r.parent.is_some_and(|parent| plan.is_group(parent)) && !is_up(id) {
                sentences.push(format!(" Its member {id} will not run."));
            }
        }
        sentences.sort();
        sentences.dedup();
        sentences.concat()
    }

    fn roles(&self) -> String {
        let plan = self.plan;
        let (now, then) = (promoted(plan, self.parts[0], is_promoted), self.promoted());
        let (from, to) = (names(plan, &now), names(plan, &then));
        match (&now[..], &then[..]) {
            ([], []) => " No instance will be promoted.".to_owned(),
            ([], _) => format!(" It will be promoted on {to}."),
            (_, []) => format!(" Promoted: {from}. No instance will stay promoted."),
            _ if same(&now, &then) => format!(" Promoted: {from}."),
            _ => format!(" Promoted: {from}. It will be promoted on {to}."),
        }
    }
}

/// Whether the plan has this action on a node, and it is runnable.
fn will(plan: &Ordered, rsc: RscIx, node: NodeIx, is_meant: impl Fn(ActionIx) -> bool) -> bool {
    plan[rsc].actions.iter().any(|action| {
        let a = &plan[*action];
        let happens = a.is(ActionFlags::RUNNABLE) && !a.is(ActionFlags::OPTIONAL);
        happens
            && a.node == Some(node)
            && is_meant(*action)
            && unfenceable_before(plan, *action).is_none()
    })
}

/// The lost node that cannot be fenced, and for which an action in the graph waits.
pub(super) fn unfenceable_before(plan: &Ordered, action: ActionIx) -> Option<NodeIx> {
    let is_unfenceable = |node: NodeIx| plan[node].unclean && !plan.can_fence(node);
    if !plan.config.fencing_enabled || !plan.node_order.iter().copied().any(is_unfenceable) {
        return None;
    }
    let (mut open, mut seen) = (vec![action], BTreeSet::new());
    while let Some(at) = open.pop() {
        if plan[at].node.is_some_and(is_unfenceable) && !plan[at].is(ActionFlags::ADDED_TO_GRAPH) {
            return plan[at].node;
        }
        let inputs = plan[at].before.iter().filter(|relation| relation.graphed);
        open.extend(inputs.map(|relation| relation.action).filter(|input| seen.insert(*input)));
    }
    None
}

fn stays(plan: &Ordered, rsc: RscIx, node: NodeIx) -> bool {
    let is_stopped = plan[rsc].is(RscFlags::MANAGED) || plan[node].unclean;
    !(is_stopped && will(plan, rsc, node, |a| plan[a].task == task::STOP))
}

/// The nodes where a resource runs after the plan: assigned, and able to start.
pub(super) fn runs_on(plan: &Ordered, rsc: RscIx) -> Vec<NodeIx> {
    collect(plan, rsc, |p| {
        let r = &plan[p];
        let runs = |node: &NodeIx| {
            let starts = will(plan, p, *node, |a| plan[a].task == task::START);
            starts && r.is(RscFlags::MANAGED) || r.active.contains(node) && stays(plan, p, *node)
        };
        r.assigned_node().filter(|_| r.next_role > Role::Stopped).filter(runs).into_iter().collect()
    })
}

fn afterwards(plan: &Ordered, rsc: RscIx) -> Vec<NodeIx> {
    collect(plan, rsc, |p| {
        let left = plan[p].active.iter().copied().filter(|node| stays(plan, p, *node));
        left.chain(runs_on(plan, p)).collect()
    })
}

/// The promotable clone that a resource is, contains or belongs to.
pub(super) fn promotable(plan: &Ordered, rsc: RscIx) -> Option<RscIx> {
    let clone = if plan.is_bundle(rsc) { plan.bundled_clone(rsc)? } else { plan.outermost(rsc) };
    plan.is_promotable(clone).then_some(clone)
}

fn is_promoted(plan: &Ordered, rsc: RscIx, node: NodeIx) -> bool {
    plan[rsc].orig_role == Role::Promoted && plan[rsc].active.contains(&node)
}

fn is_promoted_afterwards(plan: &Ordered, rsc: RscIx, node: NodeIx) -> bool {
    let does =
        |name| plan[rsc].is(RscFlags::MANAGED) && will(plan, rsc, node, |a| plan[a].task == name);
    does(task::PROMOTE)
        || is_promoted(plan, rsc, node) && !does(task::DEMOTE) && stays(plan, rsc, node)
}

/// The nodes where a resource or its parts are promoted after the plan.
pub(super) fn promoted_on(plan: &Ordered, rsc: RscIx) -> Vec<NodeIx> {
    nodes_where(plan, rsc, is_promoted_afterwards)
}

fn promoted(plan: &Ordered, rsc: RscIx, holds: fn(&Ordered, RscIx, NodeIx) -> bool) -> Vec<NodeIx> {
    promotable(plan, rsc).map_or_else(Vec::new, |clone| nodes_where(plan, clone, holds))
}

fn nodes_where(
    plan: &Ordered,
    rsc: RscIx,
    holds: fn(&Ordered, RscIx, NodeIx) -> bool,
) -> Vec<NodeIx> {
    collect(plan, rsc, |p| {
        let nodes = plan[p].active.iter().copied().chain(plan[p].assigned_node());
        nodes.filter(|node| holds(plan, p, *node)).collect()
    })
}
