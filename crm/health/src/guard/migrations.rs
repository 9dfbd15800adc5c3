//! Protects live migrations.
//!
//! A plan can continue a migration that has begun, but not redirect or reverse it: it then stops the resource on both
//! nodes. A migration that is only planned counts too, because it may begin before the change is written.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::{Doc, Node};
use crm_procedures::guard::{Objection, Rule};
use crm_scheduler::Change;
use membership_base::mutant::{Mutant, mutant};

/// Whether any resource of this CIB may migrate. The connections of remote nodes do by default.
pub(super) fn are_possible(cib: &Doc) -> bool {
    let allows = |element: Node<'_>| {
        let is_connection =
            element.attr("provider") == Some("pacemaker") && element.attr("type") == Some("remote");
        is_connection || element.attr("name") == Some("allow-migrate")
    };
    cib.root().children_named("configuration").flat_map(Node::descendants).any(allows)
}

/// The resources that are migrating, each with a description. `plan` is that for the present CIB.
pub(super) fn in_flight<'a>(cib: &'a Doc, plan: &'a [Change]) -> BTreeMap<&'a str, String> {
    let mut found =
        BTreeMap::from_iter(recorded(cib).into_iter().map(|id| (id, format!("{id} is migrating"))));

    for change in plan.iter().filter(|change| change.what == "Migrate" && !change.blocked) {
        if let (Some(id), Some(target)) = (change.resource.as_deref(), &change.to) {
            found.insert(id, format!("{id} is migrating to {target}"));
        }
    }
    found
}

/// The resources whose history shows a migration that has not ended. It ends with the stop on its source.
fn recorded(cib: &Doc) -> BTreeSet<&str> {
    let elements = cib.root().children_named("status").flat_map(Node::descendants);
    let operations = elements.filter(|element| element.name() == "lrm_rsc_op");

    let mut begun = BTreeSet::new();
    let mut sources = BTreeSet::new();
    let mut stopping = BTreeSet::new();
    for op in operations {
        let Some(id) = op.parent().and_then(|history| history.attr("id")) else { continue };
        let is_pending = op.attr("op-status") == Some("-1");
        let is_latest = op.attr("id").is_some_and(|own| own.ends_with("_last_0"));

        match op.attr("operation") {
            Some("migrate_to") if is_pending || is_latest => begun.insert(id),
            Some("migrate_from") if is_pending => begun.insert(id),
            Some("migrate_from") => sources.insert((id, op.attr("migrate_source"))),
            Some("stop") if is_pending => stopping.insert((id, op.attr("on_node"))),
            _ => continue,
        };
    }
    begun.extend(sources.intersection(&stopping).map(|(id, _)| *id));
    begun
}

/// Objects to each of these migrations that the plan `after` would not carry on like the plan `before`.
pub(super) fn objections(
    migrations: &BTreeMap<&str, String>,
    before: &[Change],
    after: &[Change],
) -> Vec<Objection> {
    if mutant(Mutant::MigrationUnguarded) {
        return Vec::new();
    }

    let mut found = Vec::new();
    for (id, description) in migrations {
        let wanted = fate(after, id);
        if wanted != fate(before, id) {
            let reason = format!("{description}, and would be shut down if that were changed now");
            found.push(Objection::new(Rule::Migration, reason));
        }
    }
    found
}

/// What a plan does with a resource, and where it ends up.
fn fate<'a>(plan: &'a [Change], id: &str) -> Vec<(&'a str, Option<&'a str>)> {
    let own = plan.iter().filter(|change| change.resource.as_deref() == Some(id));
    own.map(|change| (change.what.as_str(), change.to.as_deref())).collect()
}
