//! Reasons against promoting an instance.

use cib_model::{Role, parse_score, readable_score};

use super::change::Change;
use super::fact::{Fact, Lead, Origin};
use super::parts::configured;
use super::subject::{promotable, promoted_on, runs_on};
use super::{constraints, failures, names, nodes, primitives, waits};
use crate::base::{Contribution, NodeIx, Reason, RscFlags, RscIx, task};
use crate::ordering::Ordered;
use crate::status::Where;

/// The instances of the promotable clone that `rsc` is, contains or belongs to, if they have a node. With `node`,
/// only those on it, or in a container on it.
pub(super) fn instances(plan: &Ordered, rsc: RscIx, node: Option<NodeIx>) -> Vec<RscIx> {
    let Some(clone) = promotable(plan, rsc) else { return Vec::new() };
    let is_meant = |instance: &RscIx| {
        let Some(own) = plan.location(*instance, Where::Assigned) else { return false };
        node.is_none_or(|node| node == own || node == host(plan, own))
    };
    plan[clone].children.iter().copied().filter(is_meant).collect()
}

/// The node on which a bundle's container runs; for other nodes, the node itself.
pub(super) fn host(plan: &Ordered, node: NodeIx) -> NodeIx {
    let container = plan.node_launcher(node).filter(|_| plan.is_bundle_node(node));
    container.and_then(|container| plan[container].assigned_node()).unwrap_or(node)
}

/// The promotion score that the agent has set on a node, and the attribute's name.
fn attribute(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<(String, i32)> {
    let target = plan[rsc].meta.get("container-attribute-target");
    [&plan[rsc].id, &plan[rsc].def.id].into_iter().find_map(|id| {
        let name = format!("master-{id}");
        let score = parse_score(plan.node_attr(node, &name, target, Where::Assigned)?)?;
        Some((name, score))
    })
}

/// Instances prefer the nodes on which they can be promoted.
pub(super) fn preference(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<Fact> {
    let (name, score) = attribute(plan, rsc, node).filter(|_| plan.is_promotable(rsc))?;
    let text = format!("promotion score set by the agent ({name})");
    (score >= 0).then(|| Fact::new(Origin::Agent, text).on(node).scored(score))
}

pub(super) fn agent_score(plan: &Ordered, instance: RscIx, node: NodeIx, why: &Reason) -> Fact {
    let set = primitives(plan, instance).into_iter().find_map(|part| attribute(plan, part, node));
    let text = match (why, set) {
        (Reason::AgentScore, Some((name, _))) => format!("the score set by the agent ({name})"),
        (Reason::AgentScore, None) => "the score set by the agent".to_owned(),
        (_, Some((name, _))) => {
            format!("its promotion score ({name}) counts only once it runs there")
        }
        (_, None) => "the agent has not set a promotion score".to_owned(),
    };
    Fact::new(Origin::Agent, text)
}

/// Whether the agent considers an instance fit for promotion.
pub(super) fn is_eligible(plan: &Ordered, instance: RscIx) -> bool {
    let mut origins = plan[instance].promotion_origins.iter();
    origins.any(|part| part.why == Reason::AgentScore && part.score > 0)
}

/// The reasons against promoting an instance; none if it will be promoted. What also prevents it from running or
/// from being managed is not included.
pub(super) fn against(plan: &Ordered, instance: RscIx) -> Vec<Fact> {
    let Some(node) = plan.location(instance, Where::Assigned) else { return Vec::new() };
    if !promoted_on(plan, instance).is_empty() {
        return Vec::new();
    }

    if plan.state(instance, false) == Role::Promoted {
        let parts = primitives(plan, instance).into_iter();
        return parts.flat_map(|part| waits::of_task(plan, part, task::PROMOTE)).collect();
    }

    let mut facts = scores(plan, instance, node);
    facts.retain(Fact::is_against);
    facts.extend(constraints::unapplied(plan, instance, node, Role::Promoted));
    if plan[instance].promotion_priority >= 0 && plan[instance].priority >= 0 {
        facts.extend(refusal(plan, instance, node));
    }
    facts
}

/// The parts of an instance's final promotion score.
fn scores(plan: &Ordered, instance: RscIx, node: NodeIx) -> Vec<Fact> {
    let own = plan[instance].promotion_origins.iter();
    let mut facts: Vec<Fact> = Vec::new();
    for fact in own.map(|part| of_contribution(plan, instance, part)) {
        if !facts.contains(&fact) {
            facts.push(fact);
        }
    }

    // The clone's score on the node is added only if the instance is eligible.
    if plan[instance].priority >= 0 {
        facts.extend(nodes::contributions(plan, plan.outermost(instance), node));
    }
    facts
}

fn of_contribution(plan: &Ordered, instance: RscIx, part: &Contribution) -> Fact {
    match part.why {
        Reason::NoAgentScore => agent_score(plan, instance, part.node, &part.why).on(part.node),
        Reason::TargetRole => limited_role(plan, instance).on(part.node),
        _ => nodes::of_contribution(plan, instance, part),
    }
}

/// The instance's role was decided before any promotion score was considered.
fn limited_role(plan: &Ordered, instance: RscIx) -> Fact {
    let parts = primitives(plan, instance);
    if parts.iter().any(|part| plan.is_disabled(*part)) {
        return Fact::new(Origin::Setting, "target-role rules out the promoted role");
    }
    match parts.iter().find(|part| plan[**part].vetoes.contains(&Reason::StoppedByFailure)) {
        Some(part) => failures::stays(plan, *part, "unpromoted"),
        None => Fact::new(Origin::Context, "it has to stay unpromoted"),
    }
}

/// Why an instance with a sufficient score was not chosen.
fn refusal(plan: &Ordered, instance: RscIx, node: NodeIx) -> Vec<Fact> {
    if !plan.available(node) {
        return nodes::state(plan, node);
    }
    let is_stopped = |rsc: &RscIx| runs_on(plan, *rsc).is_empty();
    let needed = primitives(plan, instance).into_iter().chain(plan.node_launcher(node));
    if let Some(part) = needed.into_iter().find(is_stopped) {
        let text = format!("{} is not running", configured(plan, part));
        return vec![Fact::new(Origin::Resource, text).on(node).leading_to(Lead::Stopped(part))];
    }
    if !plan[instance].is(RscFlags::MANAGED) {
        return Vec::new();
    }
    if plan.config.is_quorum_ending {
        let text =
            "nothing is promoted, because the nodes that are shutting down take quorum with them";
        return vec![Fact::new(Origin::Node, text)];
    }

    let clone = plan.outermost(instance);
    let mut rivals = instances(plan, clone, None);
    rivals.retain(|other| plan.state(*other, false) == Role::Promoted);
    let place = |rival: &RscIx| plan.location(*rival, Where::Assigned);

    let limits = &plan[clone].clone;
    let neighbours = rivals.iter().filter(|rival| place(rival) == Some(node)).count();
    if rivals.len() < limits.promoted_max as usize {
        let text = format!("promoted-node-max is {}", limits.promoted_node_max);
        let is_reached = neighbours >= limits.promoted_node_max as usize;
        return is_reached.then(|| Fact::new(Origin::Setting, text).on(node)).into_iter().collect();
    }

    // Raising the limit is no remedy otherwise: few services survive two promoted instances.
    let weakest = rivals.iter().min_by_key(|rival| plan[**rival].promotion_priority);
    let Some((rival, rival_node)) = weakest.and_then(|rival| Some((*rival, place(rival)?))) else {
        let rsc = configured(plan, clone);
        let change = Change::Meta { rsc, name: "promoted-max", value: "1".into() };
        return vec![Fact::new(Origin::Setting, "promoted-max is 0").until(change)];
    };

    if let Some(reason) = plan.reason_to_promote_last(instance, node) {
        return vec![Fact::new(Origin::Node, reason.to_string()).on(node)];
    }

    let (own, best) = (plan[instance].promotion_priority, plan[rival].promotion_priority);
    let comparison = match own == best {
        true => "the same promotion score, and comes first or has the role already".to_owned(),
        false => format!(
            "a higher promotion score ({} against {})",
            readable_score(best),
            readable_score(own)
        ),
    };
    let (name, limit) = (names(plan, &[rival_node]), limits.promoted_max);
    let text = format!("{name} has {comparison}, and promoted-max is {limit}");

    let mut facts = vec![Fact::new(Origin::Setting, text).on(node)];
    if own != best {
        facts.extend(scores(plan, rival, rival_node).into_iter().filter(|fact| !fact.is_against()));
    }
    facts
}
