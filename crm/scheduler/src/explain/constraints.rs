//! Facts about location, colocation and ticket constraints.

use cib_model::moves::{BAN_PREFIX, PREFER_PREFIX};
use cib_model::{INFINITY, Location, LocationTarget, Role, Str};

use super::change::Change;
use super::fact::{Fact, Lead, Origin};
use super::parts::{ancestry, configured};
use super::rules::Evaluation;
use super::{by_name, names, places, primitives, subject};
use crate::base::{NodeIx, RscFlags, RscIx};
use crate::constraints::{Coloc, LocationCon};
use crate::ordering::Ordered;

/// A location that applies to a node.
pub(super) fn location(plan: &Ordered, at: usize, node: NodeIx) -> Fact {
    let applied = &plan.locations[at];
    let Some(location) = plan.location_source(at) else { return health(plan, &applied.id, node) };
    let id = &location.element_id;
    let role = if applied.role == Role::Promoted { " on the promoted role" } else { "" };

    let is_ban = id.starts_with(BAN_PREFIX);
    if let LocationTarget::Resource(target) = &location.target
        && (is_ban || id.starts_with(PREFER_PREFIX))
    {
        let what = if is_ban { "a ban" } else { "a move" };
        let fact = Fact::of_constraint(id, format!("constraint {id}{role}, left by {what}"));
        return fact.until(Change::Clear { rsc: target.clone(), id: id.clone() });
    }

    let rule = rule_text(plan, location, applied, node, "applies here");
    Fact::of_constraint(id, format!("location constraint {id}{role}{rule}"))
}

/// The clause about a location's rule; empty if it has none.
fn rule_text(
    plan: &Ordered,
    location: &Location,
    applied: &LocationCon,
    node: NodeIx,
    outcome: &str,
) -> String {
    let Some(rule) = &location.rule else { return String::new() };
    let submatches = location.target.matches(&plan[applied.rsc].id).flatten();
    let evaluation =
        Evaluation { plan, rsc: applied.rsc, node: Some(node), submatches: submatches.as_ref() };
    format!(", whose {}", evaluation.describe(rule, outcome))
}

fn health(plan: &Ordered, strategy: &str, node: NodeIx) -> Fact {
    let attrs = plan[node].attrs.iter().filter(|(name, _)| name.starts_with("#health"));
    let mut values: Vec<String> = attrs.map(|(name, value)| format!("{name}={value}")).collect();
    values.push(format!("node-health-strategy={strategy}"));
    Fact::new(Origin::Agent, format!("the node's health ({})", values.join(", ")))
}

/// The rules that would favour a node for a role of a resource, but do not apply there.
pub(super) fn unapplied(plan: &Ordered, rsc: RscIx, node: NodeIx, role: Role) -> Vec<Fact> {
    let mut facts = Vec::new();
    let owners = ancestry(plan, rsc);
    for &at in owners.iter().flat_map(|owner| &plan.constraints_of(*owner).locations) {
        let applied = &plan.locations[at];
        let Some(location) = plan.location_source(at) else { continue };
        let Some(rule) = &location.rule else { continue };

        let favours = rule.score_attribute.is_some() || rule.score_value().is_some_and(|s| s >= 0);
        let applies = applied.nodes.iter().any(|(known, _)| *known == node);
        if favours && !applies && applied.role == role {
            let id = &location.element_id;
            let rule = rule_text(plan, location, applied, node, "gives no score here");
            let text = format!("location constraint {id}{rule}");
            facts.push(Fact::new(Origin::Constraint(id.clone()), text).on(node));
        }
    }
    facts
}

/// Names the constraint behind a colocation, or the group that implies it.
fn of_colocation(plan: &Ordered, at: usize, text: &str) -> Fact {
    if let Some(constraint) = plan.colocation_source(at) {
        let id = constraint.element_id();
        return Fact::of_constraint(id, format!("colocation {id}: {text}"));
    }

    let coloc = &plan.colocs[at];
    let group = plan[coloc.dependent].parent.filter(|parent| plan.is_group(*parent));
    if group.is_some() && group == plan[coloc.primary].parent {
        return Fact::new(Origin::Resource, format!("member of the same group: {text}"));
    }
    Fact::new(Origin::Resource, text)
}

/// The effect of a colocation's primary on its dependent.
pub(super) fn colocation(plan: &Ordered, at: usize, node: NodeIx) -> Fact {
    let coloc = &plan.colocs[at];
    let hosts = hosts(plan, coloc);
    if hosts.contains(&node)
        && let Some(fact) = awaits_replay(plan, at)
    {
        return fact;
    }
    let relation = if coloc.score < 0 { "apart from" } else { "together with" };

    let mut text = format!("{relation} {}", primary_text(plan, coloc, &hosts));
    if &*coloc.attr != "#uname" && !hosts.is_empty() {
        let value = |node: NodeIx| super::rules::attribute_value(plan, node, &coloc.attr);
        let (here, there) = (value(node), value(hosts[0]));
        text +=
            &format!(", by the attribute {}, which is {there} there and {here} here", coloc.attr);
    }

    let is_unmet = coloc.score > 0 && !hosts.contains(&node);
    let lead = match (role(plan, coloc), hosts.is_empty()) {
        (Some(Role::Promoted), true) => Lead::Unpromoted(coloc.primary, None),
        (Some(Role::Promoted), false) => Lead::Unpromoted(coloc.primary, Some(node)),
        (_, true) => Lead::Stopped(coloc.primary),
        (_, false) => Lead::Absent(coloc.primary, node),
    };
    of_colocation(plan, at, &text).leading_to(is_unmet.then_some(lead))
}

/// The effect of a colocation's dependent on its primary.
pub(super) fn dependent(plan: &Ordered, at: usize, node: NodeIx) -> Fact {
    let coloc = &plan.colocs[at];
    let id = configured(plan, coloc.dependent);
    let relation = if coloc.score < 0 { "avoids" } else { "depends on" };
    let text = format!("{id} {relation} it and has its own placement preferences");

    of_colocation(plan, at, &text).leading_to(Lead::Preferences(coloc.dependent, node))
}

/// An address avoids the nodes on which the clone that it follows does not serve.
pub(super) fn not_serving(plan: &Ordered, at: usize, node: NodeIx) -> Fact {
    let primary = plan.colocs[at].primary;
    let text = format!("together with {}, which does not serve here", plan[primary].id);
    of_colocation(plan, at, &text).leading_to(Lead::Absent(primary, node))
}

/// A colocation with a promoted instance that has yet to replay its backlog.
fn awaits_replay(plan: &Ordered, at: usize) -> Option<Fact> {
    let coloc = &plan.colocs[at];
    if role(plan, coloc) != Some(Role::Promoted) || coloc.score < INFINITY {
        return None;
    }
    let instance = *plan[coloc.primary].children.first()?;
    let node =
        hosts(plan, coloc).into_iter().find(|node| plan.is_still_replaying(instance, *node))?;

    let id = configured(plan, coloc.dependent);
    let primary = &plan[coloc.primary].id;
    let text =
        format!("{id} waits until {primary} has replayed its backlog on {}", plan[node].name);
    Some(Fact::new(Origin::Progress, text))
}

/// A colocation with the promoted role of a clone that has no promoted instance, or none that serves.
pub(super) fn lacks_promoted(plan: &Ordered, at: usize) -> Option<Fact> {
    let coloc = &plan.colocs[at];
    if role(plan, coloc) != Some(Role::Promoted) || !hosts(plan, coloc).is_empty() {
        return awaits_replay(plan, at);
    }

    let constraint = plan.colocation_source(at)?.element_id();
    let (id, primary) = (configured(plan, coloc.dependent), &plan[coloc.primary].id);
    let text = format!(
        "{id} must run where {primary} is promoted (colocation {constraint}), and no instance can be promoted"
    );
    let fact = Fact::new(Origin::Constraint(constraint.clone()), text);
    Some(fact.leading_to(Lead::Unpromoted(coloc.primary, None)))
}

/// A colocation whose primary has a node, but cannot be started or promoted there.
pub(super) fn blocked_by_primary(plan: &Ordered, at: usize, is_promotion: bool) -> Fact {
    let coloc = &plan.colocs[at];
    let (id, primary) = (configured(plan, coloc.dependent), configured(plan, coloc.primary));
    let (what, lead) = match is_promotion {
        true => ("be promoted", Lead::Unpromoted(coloc.primary, None)),
        false => ("start", Lead::Stopped(coloc.primary)),
    };
    let text = format!("{id} must run together with {primary}, which cannot {what}");
    of_colocation(plan, at, &text).leading_to(lead)
}

/// An instance that is stopped because the primary of a colocation has no instance for it.
pub(super) fn unpaired(plan: &Ordered, at: usize) -> Fact {
    let coloc = &plan.colocs[at];
    let (id, primary) = (configured(plan, coloc.dependent), configured(plan, coloc.primary));
    let text = format!("an instance of {id} has no instance of {primary} to run with");
    of_colocation(plan, at, &text).leading_to(Lead::Stopped(coloc.primary))
}

/// The role that a colocation requires of its primary, if the primary has roles.
fn role(plan: &Ordered, coloc: &Coloc) -> Option<Role> {
    let has_roles = subject::promotable(plan, coloc.primary).is_some();
    Some(coloc.primary_role).filter(|role| has_roles && *role >= Role::Unpromoted)
}

/// The nodes where the primary of a colocation is placed in the required role.
fn hosts(plan: &Ordered, coloc: &Coloc) -> Vec<NodeIx> {
    let role = role(plan, coloc);
    let fits = |part: &RscIx| {
        let instance =
            plan.inside(*part).filter(|_| plan.is_bundle(coloc.primary)).unwrap_or(*part);
        let is_blocked = plan.is_clone(coloc.primary) && plan[*part].is(RscFlags::BLOCKED);
        role.map_or(!is_blocked, |role| plan[instance].next_role == role)
    };

    // A mandatory colocation with a group needs all of its members.
    let needs_last = plan.is_group(coloc.primary) && coloc.score >= INFINITY;
    let last = plan[coloc.primary].children.last().filter(|_| needs_last);
    let parts = primitives(plan, last.copied().unwrap_or(coloc.primary)).into_iter().filter(fits);
    by_name(plan, parts.filter_map(|part| plan[part].assigned_node()).collect())
}

/// Describes the primary of a colocation and its location.
fn primary_text(plan: &Ordered, coloc: &Coloc, hosts: &[NodeIx]) -> String {
    let id = configured(plan, coloc.primary);
    let role = role(plan, coloc).map(|role| role.text().to_lowercase());
    match (role, hosts) {
        (None, []) if places(plan, coloc.primary).is_empty() => {
            format!("{id}, which is not running")
        }
        (None, []) if plan.is_group(coloc.primary) => format!("{id}, which runs only in part"),
        (None, []) => format!("{id}, which is blocked"),
        (None, nodes) => format!("{id} (on {})", names(plan, nodes)),
        (Some(role), []) => {
            format!("{id} in the {role} role, which is not assigned to any instance")
        }
        (Some(role), nodes) => format!("{id} in the {role} role (on {})", names(plan, nodes)),
    }
}

/// A ticket that is withheld.
pub(super) fn ticket(plan: &Ordered, ticket: usize, constraint: usize) -> Fact {
    let id: &Str = plan.model.constraints[constraint].element_id();
    let ticket = &plan.tickets[ticket];
    let (name, is_standby) = (ticket.id.clone(), ticket.standby);
    let (state, change) = match ticket.granted {
        true => ("in standby", Change::Activate(name)),
        false => ("not granted to this site", Change::Grant { ticket: name, is_standby }),
    };

    // Removing the constraint is no remedy: the resource could then run on two sites.
    let text = format!("its ticket {} is {state} (constraint {id})", ticket.id);
    Fact::new(Origin::Constraint(id.clone()), text).until(change)
}
