//! The constraints with which a drill moves one service, and keeps the others where they are.
//!
//! Without the latter, the scheduler could answer a move by moving another service the other way. All of them expire, so
//! they lose their effect even if nobody is left to remove them.

use cib_store::Operation;
use cib_xml::Doc;

use super::plan::{Placed, Plan, Unit};
use crate::edit;
use crate::kinds::expiry;
use crate::observation::Observation;
use crate::pause::append_expiry;

/// The ids of the constraints begin with this.
const PREFIX: &str = "systole-drill-pin-";

pub(super) fn exist(cib: &Doc) -> bool {
    let mut constraints =
        cib_model::section(cib.root(), "constraints").into_iter().flat_map(|all| all.children());
    constraints.any(|constraint| constraint.attr("id").is_some_and(|id| id.starts_with(PREFIX)))
}

pub(super) fn remove() -> Operation {
    let xpath = format!("/cib/configuration/constraints/*[starts-with(@id, '{PREFIX}')]");
    Operation::DeleteAll { xpath }
}

/// Bans a unit from all nodes but one. A preference would lose against the user's own, or against stickiness.
pub(super) fn moving(plan: &Plan, seen: &Observation<'_>, moved: &Unit, to: &str) -> Operation {
    let others = keeping(plan, seen, |unit| if unit == moved { None } else { unit.node(seen) });
    let mut edits = vec![others];
    for resource in &moved.resources {
        edits.extend(location(plan, seen, resource, ("ne", to), "-INFINITY"));
    }
    edit::all(edits)
}

/// Makes each unit prefer the node that `node_of` gives for it. It can still fail over.
pub(super) fn keeping<'a>(
    plan: &'a Plan,
    seen: &Observation<'_>,
    node_of: impl Fn(&'a Unit) -> Option<&'a str>,
) -> Operation {
    let mut edits = vec![remove()];
    for unit in &plan.units {
        // A preference adds to the promotion score, and could outweigh an agent's doubts about its data.
        if unit.resources.iter().any(|resource| resource.is_promoted) {
            continue;
        }

        let Some(node) = node_of(unit) else { continue };
        for resource in &unit.resources {
            edits.extend(location(plan, seen, resource, ("eq", node), "INFINITY"));
        }
    }
    edit::all(edits)
}

/// Bans a unit from its home, in addition to any preference of [`keeping`].
pub(super) fn banning(plan: &Plan, seen: &Observation<'_>, unit: &Unit) -> Operation {
    let ban = |resource| location(plan, seen, resource, ("eq", &unit.home), "-INFINITY");
    edit::all(unit.resources.iter().filter_map(ban))
}

/// A ban that outlasts the drill, and that any tool's `clear` removes. `None` if the resource has been deleted.
pub(super) fn lasting_ban(
    seen: &Observation<'_>,
    resource: &Placed,
    node: &str,
) -> Option<Operation> {
    let cib = &seen.facts.cib;
    edit::resource(cib, &resource.id)?;

    let role = if resource.is_promoted { promoted_role(cib) } else { "Started" };
    Some(edit::ban(&resource.id, node, role))
}

fn promoted_role(cib: &Doc) -> &'static str {
    let schema = cib.root().attr("validate-with").unwrap_or_default();
    let is_old = cib_schema::compare_names(schema, "pacemaker-3.7").is_lt();
    if is_old { "Master" } else { "Promoted" }
}

/// `None` if the resource has been deleted.
fn location(
    plan: &Plan,
    seen: &Observation<'_>,
    resource: &Placed,
    (operation, node): (&str, &str),
    score: &str,
) -> Option<Operation> {
    let cib = &seen.facts.cib;
    edit::resource(cib, &resource.id)?;

    let kind = if score == "INFINITY" { "to" } else { "off" };
    let id = format!("{PREFIX}{kind}-{}", resource.id);
    let part = |name: &str| format!("{id}-{name}");
    let mut doc = Doc::with_attrs("rsc_location", &[("id", &id), ("rsc", &resource.id)]);

    let rule = [("id", &*part("rule")), ("score", score), ("boolean-op", "and")];
    let rule = doc.append_with(doc.root_id(), "rule", &rule);
    if resource.is_promoted {
        doc.set_attr(rule, "role", promoted_role(cib));
    }

    let test = [
        ("id", &*part("node")),
        ("attribute", "#uname"),
        ("operation", operation),
        ("value", node),
        ("type", "string"),
    ];
    doc.append_with(rule, "expression", &test);

    // A step waits once for the recovery, and once for the cluster to be redundant again.
    append_expiry(&mut doc, rule, &part("end"), &expiry(seen, plan.timeout_s.saturating_mul(2)));
    Some(edit::modify("constraints", &doc, true))
}
