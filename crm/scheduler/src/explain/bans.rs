//! Explains -INFINITY scores for which planning has recorded no reason.
//!
//! Some bans apply to every instance on every node, and recording them would slow down each plan. They are
//! derived from the finished plan instead.

use cib_model::{INFINITY, Role};

use super::change::Change;
use super::facts::{self, Fact};
use super::{by_name, names, places, primitives, subject};
use crate::base::{MultiplyActive, NodeIx, Probe, RscFlags, RscIx};
use crate::constraints::Coloc;
use crate::ordering::Ordered;

/// Completes the facts about a node from which the primitive `rsc` is banned.
pub(super) fn add(plan: &Ordered, rsc: RscIx, node: NodeIx, facts: &mut Vec<Fact>) {
    let ban = |(text, change)| Fact { node: Some(node), score: Some(-INFINITY), text, change };
    for coloc in with_clones(plan, rsc).filter(|c| !hosts(plan, c).contains(&node)) {
        let fact = ban(facts::colocation(plan, coloc.dependent, &coloc.id));
        if facts.iter().all(|known| known.text != fact.text) {
            facts.push(fact);
        }
    }
    let is_explained =
        |facts: &[Fact]| facts.iter().any(|fact| fact.score.is_none_or(|score| score <= -INFINITY));
    // An instance can only be where its clone or bundle may be.
    let own = facts::ancestry(plan, rsc);
    let collective = own.iter().copied().find(|r| plan.is_clone(*r) || plan.is_bundle(*r));
    let is_negative = |r: &RscIx| plan[*r].allowed.score(node).is_some_and(|score| score < 0);
    if let Some(collective) = collective.filter(is_negative).filter(|_| !is_explained(facts)) {
        for part in plan.reasons.of(collective, node).filter(|part| part.score < 0) {
            let fact = facts::fact(plan, collective, part);
            if facts.iter().all(|known| known.text != fact.text) {
                facts.push(fact);
            }
        }
    }
    if !is_explained(facts) {
        let everywhere = by_recovery(plan, rsc, collective);
        facts.push(ban(everywhere.unwrap_or_else(|| (by_kind(plan, rsc, collective, node), None))));
    }
}

/// A ban from all nodes by a recovery policy that leaves the resource stopped.
fn by_recovery(
    plan: &Ordered,
    rsc: RscIx,
    collective: Option<RscIx>,
) -> Option<(String, Option<Change>)> {
    if plan[rsc].multiply_active == MultiplyActive::Stop && plan[rsc].active.len() > 1 {
        let text = "it was found active on several nodes (multiple-active=stop_only)";
        return Some((text.to_owned(), None));
    }
    // The ban of an anonymous instance applies to the whole clone.
    let banned = collective.filter(|_| !plan[rsc].is(RscFlags::UNIQUE)).unwrap_or(rsc);
    if plan[banned].allowed.iter().any(|(_, slot)| slot.score > -INFINITY) {
        return None;
    }
    let is_own = |part: RscIx| facts::ancestry(plan, part).contains(&banned);
    let failure = plan.failed.iter().rev().find(|failure| is_own(failure.rsc))?;
    let (rsc, node) = (facts::configured(plan, failure.rsc), plan[failure.node].name.clone());
    let what = format!("{rsc} failed on {node}, and stays stopped after that (on-fail=stop)");
    let text = facts::failed(plan, failure.rsc, failure.node, &what);
    Some((text, Some(Change::Cleanup { rsc, node })))
}

/// A ban that follows from the kinds of the resource and the node.
fn by_kind(plan: &Ordered, rsc: RscIx, collective: Option<RscIx>, node: NodeIx) -> String {
    let r = &plan[rsc];
    let probe = r.allowed.get(node).map(|slot| slot.probe);
    let is_exclusive = facts::flagged(plan, rsc, RscFlags::EXCLUSIVE_PROBES);
    if plan[node].base.score <= -INFINITY && plan.is_guest(node) {
        return "the node is a bundle's container, which runs only its own instance".to_owned();
    }
    if is_exclusive && probe != Some(Probe::Exclusive) {
        return "it runs only where a constraint has resource-discovery=exclusive".to_owned();
    }
    if let Some(collective) = collective {
        let (id, score) = (&plan[collective].id, plan[collective].allowed.score(node));
        if r.is(RscFlags::REMOVED) {
            return format!("{id} has more active instances than allowed");
        }
        if plan.is_bundled(rsc) && !r.is(RscFlags::REPLICA_CONTAINER) {
            return "it runs only with its replica of the bundle".to_owned();
        }
        match score {
            None => return format!("no location constraint allows {id} there"),
            Some(..0) => {
                return format!("the score of {id} is negative, so no instance runs there");
            }
            Some(_) if places(plan, collective).contains(&node) => {
                return format!("the node already has the maximum number of instances of {id}");
            }
            Some(_) => {}
        }
    }
    let connects = r.is(RscFlags::REMOTE_CONNECTION) || plan.contained_connection(rsc).is_some();
    if plan.is_remote_kind(node) && (connects || r.is(RscFlags::FENCE_DEVICE)) {
        return "fence devices, guests and connections run only on cluster nodes".to_owned();
    }
    match r.launcher {
        Some(launcher) => format!("it runs only inside {} (container)", plan[launcher].id),
        None => "the sum of its negative scores rules out this node".to_owned(),
    }
}

/// The mandatory colocations with a clone or bundle that apply to a primitive.
pub(super) fn with_clones(plan: &Ordered, rsc: RscIx) -> impl Iterator<Item = &Coloc> {
    let mut own = facts::ancestry(plan, rsc);
    // The first member's placement applies to the whole group.
    let group = plan[rsc].parent.filter(|parent| plan.is_group(*parent));
    let members = group.map_or(&[][..], |group| &plan[group].children);
    if members.first() == Some(&rsc) && group.is_some_and(|group| plan[group].group_colocated) {
        own.extend(members);
    }
    plan.colocs.iter().filter(move |c| {
        let is_collective = plan.is_clone(c.primary) || plan.is_bundle(c.primary);
        let is_about_role = c.dependent_role == Role::Promoted && c.primary_role == Role::Promoted;
        c.score >= INFINITY && is_collective && !is_about_role && own.contains(&c.dependent)
    })
}

/// The role that a colocation requires of its primary, if the primary has roles.
pub(super) fn role(plan: &Ordered, coloc: &Coloc) -> Option<Role> {
    let has_roles = subject::promotable(plan, coloc.primary).is_some();
    Some(coloc.primary_role).filter(|role| has_roles && *role >= Role::Unpromoted)
}

/// The nodes where the primary of a colocation is placed in the required role.
pub(super) fn hosts(plan: &Ordered, coloc: &Coloc) -> Vec<NodeIx> {
    let role = role(plan, coloc);
    let fits = |part: &RscIx| {
        let instance =
            plan.inside(*part).filter(|_| plan.is_bundle(coloc.primary)).unwrap_or(*part);
        let is_blocked = plan.is_clone(coloc.primary) && plan[*part].is(RscFlags::BLOCKED);
        role.map_or(!is_blocked, |role| plan[instance].next_role == role)
    };
    let parts = primitives(plan, coloc.primary).into_iter().filter(fits);
    by_name(plan, parts.filter_map(|part| plan[part].assigned_node()).collect())
}

/// Describes the primary of a colocation and its location.
pub(super) fn primary_text(plan: &Ordered, coloc: &Coloc) -> String {
    let id = &plan[coloc.primary].id;
    let role = role(plan, coloc).map(|role| role.text().to_lowercase());
    match (role, &hosts(plan, coloc)[..]) {
        (None, []) if places(plan, coloc.primary).is_empty() => {
            format!("{id}, which is not running")
        }
        (None, []) => format!("{id}, which is blocked"),
        (None, nodes) => format!("{id} (on {})", names(plan, nodes)),
        (Some(role), []) => {
            format!("{id} in the {role} role, which is not assigned to any instance")
        }
        (Some(role), nodes) => format!("{id} in the {role} role (on {})", names(plan, nodes)),
    }
}
