//! Reasons for and against a node.

use std::collections::BTreeSet;

use cib_model::{INFINITY, Role, readable_score};

use super::change::Change;
use super::fact::{Fact, Lead, Origin};
use super::parts::{addressable, configured, leaf};
use super::{bans, constraints, failures, places, promotion};
use crate::base::{Contribution, NodeIx, Reason, RscIx};
use crate::ordering::Ordered;

/// Maximum number of resources that are named as the users of a node's capacity.
const USERS_MAX: usize = 4;

/// All facts about a node: its state first, then the parts of the score.
pub(super) fn facts(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Vec<Fact> {
    let leaf = leaf(plan, rsc, node);
    if let Some(fact) = bans::by_bundle(plan, leaf, node) {
        return vec![fact];
    }

    let mut facts = state(plan, node);
    facts.extend(contributions(plan, leaf, node));
    facts.extend(promotion::preference(plan, leaf, node));
    bans::complete(plan, leaf, node, &mut facts);
    facts
}

/// The recorded parts of a score.
pub(super) fn contributions(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Vec<Fact> {
    let row = &plan[rsc].allowed;
    let is_banned = row.score(node).is_some_and(|score| score <= -INFINITY);
    // A bundle overwrites the scores of the resource inside it, and so lifts bans.
    let counts = |part: &&Contribution| part.score != 0 && (is_banned || part.score > -INFINITY);

    let mut facts = Vec::new();
    let own = plan[node].base.score;
    if own != 0 && own > -INFINITY {
        facts.push(Fact::new(Origin::Setting, "the node's own score").on(node).scored(own));
    }
    for part in row.origins_on(node).filter(counts) {
        let fact = of_contribution(plan, rsc, part);
        // Some colocations are applied several times.
        if !facts.contains(&fact) {
            facts.push(fact);
        }
    }
    facts
}

/// Why a resource is not assigned to a node, as far as scores and the node's state tell.
pub(super) fn against(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Vec<Fact> {
    let leaf = leaf(plan, rsc, node);
    if plan[leaf].assigned_node() == Some(node) {
        return state(plan, node);
    }

    let mut found = facts(plan, rsc, node);
    found.retain(Fact::is_against);
    if !is_ruled_out(plan, leaf, node) {
        found.extend(constraints::unapplied(plan, leaf, node, Role::Unknown));
        found.extend(outscored(plan, leaf, node));
    }
    found
}

pub(super) fn is_ruled_out(plan: &Ordered, rsc: RscIx, node: NodeIx) -> bool {
    !plan[rsc].allowed.score(node).is_some_and(|score| plan.available_at(node, score))
}

/// Why a primitive was assigned to another node, although this one is possible.
fn outscored(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Vec<Fact> {
    let Some(chosen) = plan[rsc].assigned_node() else { return Vec::new() };
    let row = &plan[rsc].allowed;
    let (Some(own), Some(best)) = (row.score(node), row.score(chosen)) else { return Vec::new() };
    let name = &plan[chosen].name;

    if own == best {
        let text = format!(
            "Both nodes have the same score; {name} is chosen because it has fewer resources or comes first."
        );
        return vec![Fact::new(Origin::Tie, text)];
    }
    if own > best {
        return Vec::new();
    }

    let text = format!("{name} has a higher score ({})", readable_score(best));
    let mut found = vec![Fact::new(Origin::Context, text).on(node)];
    found.extend(facts(plan, rsc, chosen).into_iter().filter(|fact| !fact.is_against()));

    // If it follows another resource there, the question is why that one is not here.
    for part in row.origins_on(chosen) {
        let Reason::Colocation(coloc) = part.why else { continue };
        let fact = of_contribution(plan, rsc, part);
        if let Some(known) = found.iter_mut().find(|known| **known == fact) {
            known.lead = constraints::colocation(plan, coloc, node).lead;
        }
    }
    found
}

/// The scores that a dependent, and its dependents in turn, have passed on to a primary.
pub(super) fn preferences(plan: &Ordered, dependent: RscIx, node: NodeIx) -> Vec<Fact> {
    let mut found = Vec::new();
    let (mut open, mut seen) = (vec![dependent], BTreeSet::from([dependent]));
    while let Some(at) = open.pop() {
        let rsc = if plan.is_group(at) { leaf(plan, at, node) } else { at };

        // The other scores are added when the dependent is assigned, which is after its primary.
        let is_early = |part: &&Contribution| {
            part.score != 0
                && !matches!(
                    part.why,
                    Reason::Colocation(_)
                        | Reason::Dependent(_)
                        | Reason::TargetRole
                        | Reason::Utilization
                )
        };
        let parts = plan[rsc].allowed.origins_on(node).filter(is_early);
        let mut own: Vec<Fact> = parts.map(|part| of_contribution(plan, rsc, part)).collect();
        own.extend(bans::from_the_start(plan, rsc, node));
        found
            .extend(own.into_iter().map(|fact| Fact { owner: Some(configured(plan, at)), ..fact }));

        for coloc in plan.with_this(rsc).into_iter().map(|coloc| &plan.colocs[coloc]) {
            let has_influence = coloc.influence || plan[coloc.primary].active.is_empty();
            if has_influence && seen.insert(coloc.dependent) {
                open.push(coloc.dependent);
            }
        }
    }
    found
}

/// The strongest reason against a node.
pub(super) fn strongest(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<String> {
    let against = facts(plan, rsc, node).into_iter().filter(Fact::is_against);
    against.min_by_key(|fact| fact.score).map(|fact| fact.text)
}

/// Whether a lack of capacity is the first reason that rules out a node.
pub(super) fn lacks_capacity(plan: &Ordered, rsc: RscIx, node: NodeIx) -> bool {
    let row = &plan[leaf(plan, rsc, node)].allowed;
    let ban = row.origins_on(node).find(|part| part.score <= -INFINITY);
    ban.is_some_and(|ban| ban.why == Reason::Utilization)
}

/// The reason why an unassigned primitive does not stay on its current node.
pub(super) fn without_node(plan: &Ordered, rsc: RscIx, active: NodeIx) -> String {
    if plan[rsc].meta.get("target-role").and_then(Role::parse) == Some(Role::Stopped) {
        return of_reason(plan, rsc, active, &Reason::TargetRole).text;
    }
    if plan.config.stop_all {
        return "stop-all-resources is set".to_owned();
    }
    strongest(plan, rsc, active).unwrap_or_else(|| "no node can run it".to_owned())
}

/// What keeps all resources off a node.
pub(super) fn state(plan: &Ordered, node: NodeIx) -> Vec<Fact> {
    let mut facts: Vec<Fact> = absence(plan, node).into_iter().collect();
    if plan[node].maintenance {
        let change = Change::ending(plan, node, "maintenance", Change::Unmaintenance);
        facts.push(Fact::new(Origin::Node, "the node is in maintenance").until(change));
    }
    facts.into_iter().map(|fact| fact.on(node)).collect()
}

fn absence(plan: &Ordered, node: NodeIx) -> Option<Fact> {
    let n = &plan[node];
    let fact = |text: &str| Fact::new(Origin::Node, text);
    let is_member = !plan.is_remote_kind(node);
    let connection = n.remote.map(Lead::Stopped);

    // The plan marks a lost remote node as online if it can be reconnected.
    Some(if n.unclean && n.online && is_member {
        fact("the node must be fenced; its resources are recovered after that")
    } else if n.unclean {
        let text = if plan.can_fence(node) {
            "the node was lost; its resources are recovered once it has been fenced"
        } else {
            "the node was lost and cannot be fenced"
        };
        fact(text).until(is_member.then(|| Change::ConfirmDown(n.name.clone())))
    } else if n.shutdown && (is_member || n.online) {
        fact("the node is shutting down").leading_to(connection)
    } else if !n.online {
        let change = is_member.then(|| Change::NodeUp(n.name.clone()));
        fact("the node is offline").until(change).leading_to(connection)
    } else if n.pending {
        fact("the node is joining")
    } else if n.fail_standby {
        failures::standby(plan, node)
    } else if n.standby {
        let change = Change::ending(plan, node, "standby", Change::Unstandby);
        fact("the node is in standby").until(change)
    } else {
        return None;
    })
}

pub(super) fn of_contribution(plan: &Ordered, rsc: RscIx, part: &Contribution) -> Fact {
    of_reason(plan, rsc, part.node, &part.why).on(part.node).scored(part.score)
}

/// Describes the origin of a score. The fact has neither the node nor the score yet.
fn of_reason(plan: &Ordered, rsc: RscIx, node: NodeIx, why: &Reason) -> Fact {
    let name = &plan[node].name;
    let failure = |what: &str| failures::on_node(plan, rsc, node, what);
    match why {
        Reason::RemoteConnectionDefault => {
            Fact::new(Origin::Design, "connections may run anywhere")
        }
        Reason::Location(at) => constraints::location(plan, *at, node),
        Reason::Colocation(at) => constraints::colocation(plan, *at, node),
        Reason::Dependent(at) => constraints::dependent(plan, *at, node),
        Reason::NotServing(at) => constraints::not_serving(plan, *at, node),
        Reason::Ticket { ticket, constraint } => constraints::ticket(plan, *ticket, *constraint),
        Reason::PromotionTicket { ticket, constraint } => {
            let fact = constraints::ticket(plan, *ticket, *constraint);
            Fact { text: format!("{}, so it is not promoted", fact.text), ..fact }
        }
        Reason::Unpaired { first, .. } => {
            let first = plan[*first].rsc.unwrap_or(rsc);
            let text = format!("{} has no instance on the same node", configured(plan, first));
            Fact::new(Origin::Resource, text).leading_to(Lead::Stopped(first))
        }
        Reason::Stickiness => {
            Fact::new(Origin::Setting, "already running there (resource-stickiness)")
                .until(Change::NoStickiness(addressable(plan, rsc)))
        }
        Reason::NotManaged => Fact::new(Origin::Setting, "not managed, so it stays there"),
        Reason::Removed => Fact::new(Origin::Setting, "no longer configured"),
        Reason::FailedOperation => failure("an operation failed"),
        Reason::FailedStop => failure("a stop failed"),
        Reason::FailedProbe => failure("a probe failed"),
        Reason::HardError => failure("a failure rules out this node"),
        Reason::FatalError => failures::fatal(plan, rsc),
        Reason::StoppedByFailure => failures::stays(plan, rsc, "stopped"),
        Reason::MigrationThreshold => failures::threshold(plan, rsc, node),
        Reason::MultiplyActive => failures::multiply_active(plan, rsc),
        Reason::NodeShutdown => Fact::new(Origin::Node, "its remote node is shutting down"),
        Reason::AwaitsRestart => Fact::new(
            Origin::Failure,
            "it has exited, and is restarted on the same node after a pause",
        ),
        Reason::TargetRole if plan.is_being_deleted(rsc) => {
            Fact::new(Origin::Setting, "it is being deleted")
        }
        Reason::TargetRole => match plan[rsc].vetoes.last() {
            _ if is_disabled(plan, rsc) => Fact::new(Origin::Setting, "target-role is Stopped"),
            Some(veto) => of_reason(plan, rsc, node, veto),
            None => Fact::new(Origin::Context, "it has to stop"),
        },
        Reason::AgentScore | Reason::NoAgentScore => promotion::agent_score(plan, rsc, node, why),
        Reason::InstanceLimit => bans::instance_limit(plan, rsc),
        Reason::Utilization => capacity(plan, rsc, node),
        Reason::ShutdownLock => {
            let lock = plan[rsc].lock_node.map(|at| plan[at].name.clone());
            let place = lock.as_deref().unwrap_or("a node");
            let text = format!("locked to {place}, which was shut down cleanly (shutdown-lock)");
            Fact::new(Origin::Setting, text).until(lock.map(Change::NodeUp))
        }
        Reason::JoinedWithoutQuorum => {
            let text = format!("{name} joined after quorum was lost (no-quorum-policy=freeze)");
            Fact::new(Origin::Node, text)
        }
        Reason::UnfencingFailed => {
            let text = format!(
                "{name} could not be unfenced; see 'systole stonith history' for the reason"
            );
            Fact::new(Origin::Failure, text)
        }
        Reason::Unreachable(text) => Fact::new(Origin::Agent, &**text),
    }
}

/// Whether `target-role` stops the resource.
pub(super) fn is_disabled(plan: &Ordered, rsc: RscIx) -> bool {
    plan[rsc].meta.get("target-role").and_then(Role::parse) == Some(Role::Stopped)
}

fn capacity(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Fact {
    let amount = |amounts: &[(cib_model::Str, i32)], name: &str| {
        amounts.iter().find(|(known, _)| &**known == name).map_or(0, |(_, amount)| *amount)
    };

    let (mut lacks, mut amounts) = (Vec::new(), Vec::new());
    for (name, needed) in &plan[rsc].utilization {
        let free = amount(&plan.loads[node.at()].free, name);
        if *needed > free {
            lacks.push(format!("{name}: needs {needed}, {free} left"));
            let missing = needed.saturating_sub(free);
            amounts
                .push((name.clone(), amount(&plan[node].capacity, name).saturating_add(missing)));
        }
    }
    if lacks.is_empty() {
        let text = "not enough capacity for it and its colocated resources (utilization)";
        return Fact::new(Origin::Setting, text);
    }

    let mut text = format!("not enough capacity ({})", lacks.join("; "));
    let competes = |other: &RscIx| {
        let uses = amounts.iter().any(|(name, _)| amount(&plan[*other].utilization, name) > 0);
        uses && plan.is_primitive(*other) && places(plan, *other) == [node]
    };
    let users: Vec<RscIx> = (0..plan.rscs.len() as u32).map(RscIx).filter(competes).collect();
    if !users.is_empty() {
        let named: Vec<_> = users.iter().take(USERS_MAX).map(|at| configured(plan, *at)).collect();
        text += &format!(", the rest is used by {}", named.join(", "));
        if users.len() > USERS_MAX {
            text += &format!(" and {} more", users.len() - USERS_MAX);
        }
    }
    let change = Change::Capacity { node: plan[node].name.clone(), amounts };
    Fact::new(Origin::Setting, text).until(change)
}
