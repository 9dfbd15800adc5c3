//! Finds what an impossible action waits for, and the order constraints that make it wait.

use std::collections::BTreeSet;

use cib_model::Str;

use super::fact::{Fact, Lead, Origin};
use super::parts::{are_related, configured};
use super::{constraints, nodes, subject};
use crate::base::{ActionFlags, ActionIx, OrderFlags, RscIx, Sym, task};
use crate::constraints::Ordering;
use crate::ordering::{Blocker, Ordered, Task};

/// What prevents a task of a primitive.
pub(super) fn of_task(plan: &Ordered, rsc: RscIx, name: Sym) -> Vec<Fact> {
    plan.first_action(rsc, name, None).map_or_else(Vec::new, |action| of_action(plan, action))
}

/// What prevents an action; nothing if it is possible.
pub(super) fn of_action(plan: &Ordered, action: ActionIx) -> Vec<Fact> {
    let Some(rsc) = plan[action].rsc else { return Vec::new() };
    if plan[action].is(ActionFlags::RUNNABLE) {
        let lost = subject::unfenceable_before(plan, action);
        return lost.map_or_else(Vec::new, |node| nodes::state(plan, node));
    }

    // The walk passes through the resource's own actions and those of its group or clone, and ends at others.
    let mut facts = Vec::new();
    let mut open = vec![(action, plan[action].task)];
    let mut seen = BTreeSet::from([action]);
    while let Some((at, waiting)) = open.pop() {
        if let Some(Blocker::Colocation(coloc, name)) = plan.blockers.get(&at) {
            facts.push(constraints::blocked_by_primary(plan, *coloc, *name == task::PROMOTE));
        }

        for first in predecessors(plan, at).filter(|first| seen.insert(*first)) {
            match plan[first].rsc {
                Some(other) if !are_related(plan, other, rsc) => {
                    facts.extend(dependency(plan, first, (rsc, waiting), ""));
                }
                Some(own) => {
                    facts.extend(on_absent_node(plan, first));
                    open.push((first, task_of(plan, first, own)));
                }
                None => {
                    facts.extend(on_absent_node(plan, first));
                    open.push((first, waiting));
                }
            }
        }
    }
    facts
}

/// The impossible actions that have to come before this one.
fn predecessors(plan: &Ordered, action: ActionIx) -> impl Iterator<Item = ActionIx> {
    let recorded = match plan.blockers.get(&action) {
        Some(Blocker::Action(first)) => Some(*first),
        _ => None,
    };

    // Only the first of several blockers is recorded.
    let blocking = OrderFlags::UNRUNNABLE_FIRST_BLOCKS | OrderFlags::MIN_RUNNABLE;
    let related = plan[action].before.iter().filter(move |rel| rel.flags.intersects(blocking));
    let related = related.map(|rel| rel.action);
    recorded.into_iter().chain(related.filter(|first| !plan[*first].is(ActionFlags::RUNNABLE)))
}

/// Why the node of an action cannot execute it.
pub(super) fn on_absent_node(plan: &Ordered, action: ActionIx) -> Vec<Fact> {
    let Some(node) = plan[action].node else { return Vec::new() };
    if !plan[node].online || plan[node].unclean || plan[node].pending {
        return nodes::state(plan, node);
    }

    let container = plan.node_launcher(node).filter(|_| !plan.can_fence(node));
    let host = container.and_then(|container| plan.current_node(container));
    host.map_or_else(Vec::new, |host| nodes::state(plan, host))
}

/// The task that an action performs, or whose completion it marks.
fn task_of(plan: &Ordered, action: ActionIx, rsc: RscIx) -> Sym {
    match plan.is_primitive(rsc) {
        true => plan[action].task,
        false => plan.instance_task(action, rsc).uncompleted(),
    }
}

/// States that a task depends on the action `first`, which is not possible in a `place`. There is one fact for
/// each order constraint that asks for this.
pub(super) fn dependency(plan: &Ordered, first: ActionIx, then: Task, place: &str) -> Vec<Fact> {
    let Some(other) = plan[first].rsc else { return Vec::new() };
    let name = task_of(plan, first, other);
    let lead = match name {
        task::START => Lead::Stopped(other),
        task::PROMOTE => Lead::Unpromoted(other, None),
        _ => Lead::Impossible(first),
    };

    let (id, other_id) = (configured(plan, then.0), configured(plan, other));
    let subject =
        if then.1 == task::PROMOTE { format!("the promotion of {id}") } else { id.to_string() };
    let what = if name == task::PROMOTE { "promotion" } else { plan.names.text(name) };
    let text =
        format!("{subject} depends on the {what} of {other_id}, which is not possible{place}");

    let orders = orders_between(plan, (other, name), then);
    if orders.is_empty() {
        return vec![Fact::new(Origin::Resource, text).leading_to(lead)];
    }
    let fact =
        |order: Str| Fact::of_constraint(&order, format!("{text} ({order})")).leading_to(lead);
    orders.into_iter().map(fact).collect()
}

/// The ids of the mandatory order constraints between two tasks.
fn orders_between(plan: &Ordered, first: Task, then: Task) -> Vec<Str> {
    let is = |rsc: Option<RscIx>, key: Option<(Sym, u32)>, (wanted, name): Task| {
        rsc.is_some_and(|rsc| are_related(plan, rsc, wanted))
            && key.is_some_and(|(key, _)| key.uncompleted() == name)
    };
    let is_mandatory = |order: &&Ordering| {
        order.flags.intersects(
            OrderFlags::FIRST_IMPLIES_THEN
                | OrderFlags::THEN_IMPLIES_FIRST
                | OrderFlags::ASYMMETRIC
                | OrderFlags::MIN_RUNNABLE,
        )
    };

    let mut ids = Vec::new();
    for (constraint, orderings) in &plan.sources.orders {
        let mandatory = || orderings.iter().filter(is_mandatory);
        let ends_at_then = |order: &Ordering| is(order.rsc2, order.key2, then);
        // With `require-all=false` or `clone-min`, a pseudo-action stands between the two.
        let leads_to_then = |order: &Ordering| match order.action2 {
            None => ends_at_then(order),
            between => mandatory().any(|next| next.action1 == between && ends_at_then(next)),
        };

        if mandatory().any(|order| is(order.rsc1, order.key1, first) && leads_to_then(order)) {
            ids.push(plan.model.constraints[*constraint].element_id().clone());
        }
    }
    ids
}
