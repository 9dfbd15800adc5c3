//! The tickets of a multi-site cluster in its CIB.

use std::collections::BTreeMap;
use std::fmt;

use cib_store::{Operation, Target};
use cib_xml::{Doc, Node};

use crate::cib::merging;
use crate::dates::Date;

pub struct Ticket {
    pub id: String,
    /// The recorded state, such as `granted` and `last-granted`.
    pub attributes: BTreeMap<String, String>,
}

impl Ticket {
    pub fn is_granted(&self) -> bool {
        self.is_set("granted")
    }

    pub fn is_standby(&self) -> bool {
        self.is_set("standby")
    }

    fn is_set(&self, name: &str) -> bool {
        cib_model::is_true(self.attributes.get(name).map(String::as_str))
    }

    fn status(&self) -> &str {
        if self.is_granted() { "granted" } else { "revoked" }
    }

    /// The attributes of the ticket's element in a `pacemaker-result`.
    pub fn result_attributes(&self) -> impl Iterator<Item = (&str, &str)> {
        let standby = if self.is_standby() { "true" } else { "false" };
        let recorded = self.attributes.iter().map(|(name, value)| (&**name, &**value));
        let own = [("id", &*self.id), ("status", self.status()), ("standby", standby)];
        own.into_iter().chain(recorded.filter(|(name, _)| *name != "standby"))
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let standby = if self.is_standby() { " [standby]" } else { "" };
        write!(f, "{}\t{}{standby}", self.id, self.status())?;
        if let Some(at) = self.attributes.get("last-granted").and_then(|at| at.parse().ok()) {
            write!(f, " last-granted=\"{}\"", cib_model::ctime_text(Date::local(at).time()))?;
        }
        Ok(())
    }
}

/// A change of a ticket's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Grant,
    Revoke,
    Standby,
    Activate,
}

impl Action {
    /// The attribute that the action sets, and its value.
    pub fn attribute(self) -> (&'static str, &'static str) {
        match self {
            Action::Grant => ("granted", "true"),
            Action::Revoke => ("granted", "false"),
            Action::Standby => ("standby", "true"),
            Action::Activate => ("standby", "false"),
        }
    }

    pub fn operation(self, doc: &Doc, ticket: &str) -> Operation {
        let (name, value) = self.attribute();
        change(doc, ticket, &[(name, Some(value))]).expect("setting an attribute is a change")
    }
}

fn states(doc: &Doc) -> impl Iterator<Item = Node<'_>> {
    let tickets = doc.root().child("status").and_then(|status| status.child("tickets"));
    tickets.into_iter().flat_map(|tickets| tickets.children_named("ticket_state"))
}

/// All tickets: those with a state, and those that constraints name.
pub fn all(doc: &Doc) -> Vec<Ticket> {
    let mut out = BTreeMap::new();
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
    out.into_iter().map(|(id, attributes)| Ticket { id, attributes }).collect()
}

pub fn find(doc: &Doc, id: &str) -> Option<Ticket> {
    all(doc).into_iter().find(|ticket| ticket.id == id)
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

/// Why a ticket is deleted only by force.
#[derive(Debug)]
pub enum DeleteError {
    Unknown,
    Granted,
}

/// The operation that deletes a ticket's state.
///
/// # Errors
/// Without `force`, if the ticket does not exist or is granted.
pub fn delete(doc: &Doc, ticket: &str, force: bool) -> Result<Operation, DeleteError> {
    if !force && find(doc, ticket).ok_or(DeleteError::Unknown)?.is_granted() {
        return Err(DeleteError::Granted);
    }
    let xml = Some(Doc::with_attrs("ticket_state", &[("id", ticket)]).to_compact_xml());
    Ok(Operation::Delete { target: Target::Section("status".to_owned()), xml })
}
