//! Explains the exclusions from a node that have no recorded origin.
//!
//! They follow from what the resource and the node are. Some apply to every instance on every node, so recording
//! them would take too much memory in a large cluster. They are derived from the finished plan instead.

use cib_model::{INFINITY, Role};

use super::change::Change;
use super::fact::{Fact, Lead, Origin};
use super::parts::{ancestry, collective, configured, flagged};
use super::{constraints, nodes, places, primitives};
use crate::base::{NodeIx, Probe, RscFlags, RscIx};
use crate::ordering::Ordered;

/// A fact that rules out a node, with the score that the resource has there.
fn ban(plan: &Ordered, rsc: RscIx, node: NodeIx, fact: Fact) -> Fact {
    let score = plan[rsc].allowed.score(node).filter(|score| *score <= -INFINITY);
    Fact { node: Some(node), score, ..fact }
}

/// The node of a replica runs only that replica's instance, and the instance runs nowhere else. Nothing else
/// matters then.
pub(super) fn by_bundle(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<Fact> {
    if plan[rsc].allowed.score(node).is_some_and(|score| score > -INFINITY) {
        return None;
    }

    let replicas = &plan[plan.top_of(rsc, true)].bundle.replicas;
    let text = match replicas.iter().find(|replica| replica.child == Some(rsc)) {
        Some(replica) if replica.node == Some(node) => return None,
        Some(_) => "it runs only with its replica of the bundle",
        None if plan.is_bundle_node(node) => {
            "the node is a bundle's container, which runs only its own instance"
        }
        None => return None,
    };
    Some(ban(plan, rsc, node, Fact::new(Origin::Design, text)))
}

/// Completes the facts about the primitive `rsc` on a node, if they do not tell why it cannot run there.
pub(super) fn complete(plan: &Ordered, rsc: RscIx, node: NodeIx, facts: &mut Vec<Fact>) {
    let collective = collective(plan, rsc);
    let Some(score) = plan[rsc].allowed.score(node) else {
        // A node that is no longer configured is in no row.
        if !plan.config.symmetric || facts.is_empty() {
            facts.extend(not_allowed(plan, rsc, node));
        }
        return;
    };

    if score > -INFINITY {
        let is_elsewhere = plan[rsc].assigned_node().is_some_and(|chosen| chosen != node);
        let has_none_here = collective.is_some_and(|all| !places(plan, all).contains(&node));
        if is_elsewhere && has_none_here && !nodes::is_ruled_out(plan, rsc, node) {
            facts.push(instance_limit(plan, rsc).on(node));
        }
        return;
    }

    let is_ban = |fact: &Fact| fact.score.is_none_or(|score| score <= -INFINITY);
    if facts.iter().any(is_ban) {
        return;
    }

    // An instance can only be where its clone or bundle may be.
    if let Some(collective) = collective {
        let inherited = nodes::contributions(plan, collective, node);
        let is_negative = plan[collective].allowed.score(node).is_some_and(|score| score < 0);
        for fact in inherited.into_iter().filter(|fact| is_negative && fact.is_against()) {
            if !facts.contains(&fact) {
                facts.push(fact);
            }
        }
        if facts.iter().any(is_ban) {
            return;
        }
    }

    if is_excluded_by_discovery(plan, rsc, node) {
        facts.extend(not_allowed(plan, rsc, node));
    } else {
        facts.push(ban(plan, rsc, node, by_kind(plan, rsc, node, facts)));
    }
}

/// The bans without a recorded origin that a resource has before anything is assigned.
pub(super) fn from_the_start(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Vec<Fact> {
    let is_opt_in = !plan.config.symmetric && plan[rsc].allowed.get(node).is_none();
    if is_opt_in || is_excluded_by_discovery(plan, rsc, node) {
        return not_allowed(plan, rsc, node);
    }
    members_only(plan, rsc, node).map(|fact| ban(plan, rsc, node, fact)).into_iter().collect()
}

fn members_only(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<Fact> {
    let needs_member = plan[rsc].any(RscFlags::REMOTE_CONNECTION | RscFlags::FENCE_DEVICE)
        || plan.contained_connection(rsc).is_some() && !plan[rsc].is(RscFlags::REPLICA_CONTAINER);
    let text = "fence devices, guests and connections run only on cluster nodes";
    (needs_member && plan.is_remote_kind(node)).then(|| Fact::new(Origin::Design, text))
}

fn is_excluded_by_discovery(plan: &Ordered, rsc: RscIx, node: NodeIx) -> bool {
    let probe = plan[rsc].allowed.get(node).map(|slot| slot.probe);
    flagged(plan, rsc, RscFlags::EXCLUSIVE_PROBES) && probe != Some(Probe::Exclusive)
}

/// The resource runs only where a constraint allows it, and none does so for this node.
fn not_allowed(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Vec<Fact> {
    let mut facts = Vec::new();
    let owners = ancestry(plan, rsc);
    for &at in owners.iter().flat_map(|owner| &plan.constraints_of(*owner).locations) {
        let is_exclusive = plan.locations[at].probe == Probe::Exclusive;
        if let Some(location) = plan.location_source(at).filter(|_| is_exclusive) {
            let id = &location.element_id;
            let text = format!(
                "it runs only where a constraint has resource-discovery=exclusive, as {id} has"
            );
            facts.push(ban(plan, rsc, node, Fact::of_constraint(id, text)));
        }
    }

    if facts.is_empty() {
        let fact = match plan.config.symmetric {
            true => by_kind(plan, rsc, node, &[]),
            false => Fact::new(Origin::Setting, "no location constraint allows it there"),
        };
        facts.push(ban(plan, rsc, node, fact));
    }
    facts.extend(constraints::unapplied(plan, rsc, node, Role::Unknown));
    facts
}

/// A ban that follows from the kinds of the resource and the node, or from the sum of the `known` scores.
fn by_kind(plan: &Ordered, rsc: RscIx, node: NodeIx, known: &[Fact]) -> Fact {
    if let Some(fact) = members_only(plan, rsc, node) {
        return fact;
    }

    let r = &plan[rsc];
    let has_negative_scores = known.iter().any(Fact::is_against);
    if let Some(collective) = collective(plan, rsc) {
        let id = &plan[collective].id;
        if r.is(RscFlags::REMOVED) {
            return Fact::new(
                Origin::Setting,
                format!("{id} has more active instances than allowed"),
            );
        }
        match plan[collective].allowed.score(node) {
            None => {
                return Fact::new(
                    Origin::Setting,
                    format!("no location constraint allows {id} there"),
                );
            }
            Some(..0) if has_negative_scores => {
                let text = format!("the score of {id} is negative, so no instance runs there");
                return Fact::new(Origin::Context, text);
            }
            Some(_) if places(plan, collective).contains(&node) => {
                let limit = match plan.is_bundle(collective) {
                    true => format!("replicas-per-host={}", plan[collective].bundle.per_host),
                    false => format!("clone-node-max={}", plan[collective].clone.node_max),
                };
                let text = format!(
                    "the node already has the maximum number of instances of {id} ({limit})"
                );
                return Fact::new(Origin::Setting, text);
            }
            Some(_)
                if primitives(plan, collective).iter().any(|one| !plan[*one].vetoes.is_empty()) =>
            {
                return Fact::new(Origin::Context, "another instance was assigned there first");
            }
            Some(_) => {}
        }
    }

    match r.launcher {
        Some(launcher) => {
            let text = format!("it runs only inside {} (container)", plan[launcher].id);
            Fact::new(Origin::Setting, text).leading_to(Lead::Stopped(launcher))
        }
        None if has_negative_scores => {
            Fact::new(Origin::Context, "the sum of its negative scores rules out this node")
        }
        None => Fact::unknown(),
    }
}

/// All instances that the clone or bundle around `rsc` may have are on other nodes.
pub(super) fn instance_limit(plan: &Ordered, rsc: RscIx) -> Fact {
    let reached = "the maximum number of instances has been reached";
    if plan.is_bundled(rsc) {
        let replicas = plan[plan.top_of(rsc, true)].bundle.max;
        return Fact::new(Origin::Setting, format!("{reached} (replicas={replicas})"));
    }

    let clone = plan.outermost(rsc);
    let limit = plan[clone].clone.max;
    let value = limit.saturating_add(1).to_string().into();
    let change = Change::Meta { rsc: configured(plan, clone), name: "clone-max", value };
    Fact::new(Origin::Setting, format!("{reached} (clone-max={limit})")).until(change)
}
