//! The tickets of a multi-site cluster in its CIB.

use std::collections::BTreeMap;

use cib_store::{Operation, Target};
use cib_xml::{Doc, Node};

use crate::cib::merging;
use crate::dates::Date;

/// Tickets with their attributes, such as `granted`.
pub type Tickets = BTreeMap<String, BTreeMap<String, String>>;

fn states(doc: &Doc) -> impl Iterator<Item = Node<'_>> {
    let tickets = doc.root().child("status").and_then(|status| status.child("tickets"));
    tickets.into_iter().flat_map(|tickets| tickets.children_named("ticket_state"))
}

/// All tickets: those with a state, and those that constraints name.
pub fn all(doc: &Doc) -> Tickets {
    let mut out = Tickets::new();
    for state in states(doc) {
        let attrs = state.attrs().filter(|a| a.0 != "id");
        let attrs = attrs.map(|(n, v)| (n.to_string(), v.to_string())).collect();
        out.insert(state.attr("id").unwrap_or_default().to_string(), attrs);
    }
    let constraints = cib_model::section(doc.root(), "constraints");
    for used in constraints.iter().flat_map(|c| c.children_named("rsc_ticket")) {
        if let Some(name) = used.attr("ticket") {
            out.entry(name.to_string()).or_default();
        }
    }
    out
}

/// The operation that changes a ticket's attributes atomically; a `None` value deletes one. Returns `None` if
/// there is nothing to do.
pub fn change(doc: &Doc, ticket: &str, changes: &[(&str, Option<&str>)]) -> Option<Operation> {
    let old = states(doc).find(|state| state.attr("id") == Some(ticket));
    let deletes = changes.iter().any(|(_, value)| value.is_none());
    let mut new = match old.filter(|_| deletes) {
        Some(old) => Doc::from_node(old),
        None => Doc::new("ticket_state"),
    };
    let state = new.root_id();
    new.set_attr(state, "id", ticket);
    for (name, value) in changes {
        match value {
            Some(value) => new.set_attr(state, name, value),
            None => _ = new.remove_attr(state, name),
        }
        let was_granted = old.is_some_and(|old| cib_model::is_true(old.attr("granted")));
        if *name == "granted" && cib_model::is_true(*value) && !was_granted {
            new.set_attr(state, "last-granted", &Date::now().epoch().to_string());
        }
    }
    let xml = new.to_compact_xml();
    match (old, deletes) {
        (Some(_), true) => {
            Some(Operation::Replace { target: Target::Section("status".to_owned()), xml })
        }
        (None, true) if changes.iter().all(|(_, value)| value.is_none()) => None,
        _ => Some(merging("status", format!("<status><tickets>{xml}</tickets></status>"))),
    }
}

/// The operation that deletes a ticket.
pub fn forget(ticket: &str) -> Operation {
    let xml = Some(Doc::with_attrs("ticket_state", &[("id", ticket)]).to_compact_xml());
    Operation::Delete { target: Target::Section("status".to_owned()), xml }
}
