//! Facts about failures, each with the cleanup that would end it.

use cib_model::{INFINITY, readable_score};

use super::change::Change;
use super::fact::{Fact, Origin};
use super::parts::{addressable, are_related, configured};
use super::{names, primitives};
use crate::base::{MultiplyActive, NodeIx, RscFlags, RscIx};
use crate::ordering::Ordered;
use crate::status::FailedOp;

/// The latest failure of a resource, or else of the group or clone that is banned along with it.
fn latest(plan: &Ordered, rsc: RscIx, node: Option<NodeIx>) -> Option<&FailedOp> {
    let failures = || plan.failed.iter().rev().filter(|one| node.is_none_or(|at| one.node == at));
    let own = failures().find(|one| configured(plan, one.rsc) == configured(plan, rsc));
    own.or_else(|| failures().find(|one| are_related(plan, one.rsc, plan.outermost(rsc))))
}

fn cleanup(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Change {
    Change::Cleanup { rsc: configured(plan, rsc), node: plan[node].name.clone() }
}

/// Appends the operation and its result to `what`.
fn described(plan: &Ordered, failure: &FailedOp, what: &str) -> Fact {
    let op = plan.op(failure.op);
    let name = op.operation().unwrap_or("operation");
    let code = op.rc.unwrap_or(-1);
    let meaning = cib_model::exit_status_text(code).to_lowercase();

    let mut text = format!("{what}: {name} returned {code} ({meaning})");
    if let Some(reason) = op.exit_reason().filter(|reason| !reason.is_empty()) {
        text += &format!(", '{reason}'");
    }
    Fact::new(Origin::Failure, text).until(cleanup(plan, failure.rsc, failure.node))
}

/// A failure that rules out the node on which it happened.
pub(super) fn on_node(plan: &Ordered, rsc: RscIx, node: NodeIx, what: &str) -> Fact {
    match latest(plan, rsc, Some(node)) {
        Some(failure) => described(plan, failure, what),
        None => Fact::new(Origin::Failure, what).until(cleanup(plan, rsc, node)),
    }
}

pub(super) fn fatal(plan: &Ordered, rsc: RscIx) -> Fact {
    let Some(failure) = latest(plan, rsc, None) else {
        return Fact::new(Origin::Failure, "a failure rules out all nodes");
    };
    let what = format!("a failure on {} rules out all nodes", plan[failure.node].name);
    described(plan, failure, &what)
}

/// A failure after which the resource stays in a `state`, on all nodes.
pub(super) fn stays(plan: &Ordered, rsc: RscIx, state: &str) -> Fact {
    let Some(failure) = latest(plan, rsc, None) else {
        return Fact::new(Origin::Failure, format!("a failure keeps it {state}"));
    };
    let setting = if plan[rsc].remote_reconnect_ms > 0 { "reconnect_interval" } else { "on-fail" };
    let (id, node) = (configured(plan, failure.rsc), &plan[failure.node].name);
    let what = format!("{id} failed on {node}, and stays {state} after that ({setting})");
    described(plan, failure, &what)
}

/// The standby of a node after a failure.
pub(super) fn standby(plan: &Ordered, node: NodeIx) -> Fact {
    let asks_for_standby = |failure: &&FailedOp| {
        let mut ops = plan[failure.rsc].def.ops.iter();
        failure.node == node && ops.any(|op| op.on_fail.as_deref() == Some("standby"))
    };
    let on_node = || plan.failed.iter().rev().find(|failure| failure.node == node);
    let Some(failure) = plan.failed.iter().rev().find(asks_for_standby).or_else(on_node) else {
        let text = "the node is in standby because of a failure (on-fail=standby)";
        return Fact::new(Origin::Failure, text);
    };

    let id = configured(plan, failure.rsc);
    let text = format!("the node is in standby because of a failure of {id} (on-fail=standby)");
    Fact::new(Origin::Failure, text).until(cleanup(plan, failure.rsc, node))
}

pub(super) fn multiply_active(plan: &Ordered, rsc: RscIx) -> Fact {
    let policy = match plan[rsc].multiply_active {
        MultiplyActive::Stop => "stop_only",
        _ => "block",
    };
    // The members of a group are blocked together.
    let family = primitives(plan, plan.outermost(rsc));
    let is_multiple = |part: &RscIx| plan[*part].active.len() > 1;
    let found = std::iter::once(rsc).chain(family).find(is_multiple).unwrap_or(rsc);

    let id = configured(plan, found);
    let nodes = names(plan, &super::active(plan, found));
    let text = format!("{id} was found active on {nodes} (multiple-active={policy})");
    let change = Change::Meta {
        rsc: addressable(plan, found),
        name: "multiple-active",
        value: "stop_start".into(),
    };
    Fact::new(Origin::Setting, text).until(change)
}

pub(super) fn threshold(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Fact {
    // The group or clone may be banned for the failure of a part, and a container for that of its contents.
    let mut parts = primitives(plan, plan.outermost(rsc));
    parts.extend(&plan[rsc].launched);
    parts.push(rsc);
    let counts = parts.iter().map(|part| (*part, plan.recorded_failures(node, *part)));
    let worst = counts.max_by_key(|(_, (count, _))| *count);
    let (part, (count, last)) = worst.unwrap_or((rsc, (0, 0)));
    let fact = |text: String| Fact::new(Origin::Failure, text).until(cleanup(plan, part, node));

    let p = &plan[part];
    let id = p.history_id.as_ref().unwrap_or(&p.id);
    let id = if p.is(RscFlags::UNIQUE) { id } else { cib_model::base_name(id) };
    if let Some(lack) = plan[node].attrs.get(&format!("{}{id}", cib_model::not_ready::ATTRIBUTE)) {
        return fact(format!(
            "{id} waits for the host, which lacks its {lack}; no cleanup is needed"
        ));
    }

    let times = match count {
        INFINITY => "had a failure that rules out this node".to_owned(),
        n => format!("failed {n} time{} there", if n == 1 { "" } else { "s" }),
    };
    let limit = readable_score(p.ban_after_failures);
    let mut text = format!("{} {times} (migration-threshold={limit})", configured(plan, part));
    if p.failure_expiration_ms > 0 && last > 0 {
        let left = last + i64::from(p.failure_expiration_ms) / 1000 - plan.now();
        text.push_str(&format!("; expires in {} s (failure-timeout)", left.max(0)));
    }
    fact(text)
}

/// A failure that needs an operator.
pub(super) fn blocked(plan: &Ordered, rsc: RscIx) -> Fact {
    let Some(found) = latest(plan, rsc, None) else {
        let id = configured(plan, rsc);
        return Fact::new(Origin::Failure, format!("{id} is blocked by a failure"));
    };
    let (id, op) = (configured(plan, found.rsc), plan.op(found.op));
    let what = op.operation().unwrap_or("an operation");
    let node = &plan[found.node].name;
    let code = op.rc.unwrap_or(-1);

    let mut text = format!("{id} is blocked: {what} on {node} failed with {code}");
    if let Some(reason) = op.exit_reason().filter(|r| !r.is_empty()) {
        text.push_str(&format!(", '{reason}'"));
    }
    if what == "stop" && !plan.config.fencing_enabled {
        text.push_str("; because fencing is disabled, an operator must stop it");
    }
    let cleanup = cleanup(plan, found.rsc, found.node);
    if let Some(line) = cleanup.command() {
        text.push_str(&format!(" (once that is fixed: {})", line.bare()));
    }
    Fact::new(Origin::Failure, text).until(cleanup)
}
