//! Keeps a cleanup from changing a verdict before its probe has a result.
//!
//! A cleanup deletes a resource's history, which is all that says that it runs. Every member sees the order before
//! the deletion, and keeps that history for a while. Status, health and the load balancer checks put it back into
//! their copy of the CIB. The scheduler never sees it.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_xml::{Doc, Node};
use crm_history::incident::{active_on, monitored, running_history};
use membership_base::Instant;

/// A node answers a query for the attribute with this name from its [`Reprobes`]. Earlier releases find no values.
pub const ATTRIBUTE: &str = "#before-probe";

/// No probe comes while the cluster cannot act, and the state then counts as unknown.
const PROBE_WAIT: Duration = Duration::from_secs(300);
/// A client that has read the CIB just before the result still needs the history.
const READER_WAIT: Duration = Duration::from_secs(5);

/// By node and resource: the history as XML, and until when it stands.
#[derive(Default)]
pub struct Reprobes(BTreeMap<(String, String), (String, Instant)>);

impl Reprobes {
    /// Call before the history of one resource, or of all, is deleted on a node.
    pub fn remember(&mut self, now: Instant, cib: &Doc, node: &str, resource: Option<&str>) {
        self.0.retain(|_, (_, until)| *until > now);

        let ids = match resource {
            Some(id) => vec![id.to_owned()],
            None => active_on(cib.root(), node).into_iter().map(|active| active.resource).collect(),
        };
        for id in ids {
            if let Some(history) = running_history(cib.root(), node, &id) {
                self.0.insert((node.to_owned(), id), (without_failures(history), now + PROBE_WAIT));
            }
        }
    }

    /// Call with each result of an operation.
    pub fn learn(&mut self, now: Instant, node: &str, resource: &str, is_confirmed: bool) {
        if self.0.is_empty() {
            return;
        }
        let key = (node.to_owned(), resource.to_owned());
        match self.0.get_mut(&key) {
            Some((_, until)) if is_confirmed => *until = (*until).min(now + READER_WAIT),
            _ => drop(self.0.remove(&key)),
        }
    }

    /// Each history after its node.
    pub fn all(&self, now: Instant) -> Vec<(String, String)> {
        let current = self.0.iter().filter(|(_, (_, until))| *until > now);
        current.map(|((node, _), (xml, _))| (node.clone(), xml.clone())).collect()
    }
}

fn without_failures(history: Node<'_>) -> String {
    let mut doc = Doc::new("lrm_resource");
    let root = doc.root_id();
    for (name, value) in history.attrs() {
        doc.set_attr(root, name, value);
    }

    for operation in history.children() {
        let code = operation.attr("rc-code").and_then(|code| code.parse().ok());
        if operation.attr("op-status") == Some("0") && code.and_then(monitored).is_some() {
            doc.append_copy(root, operation);
        }
    }
    doc.to_compact_xml()
}

/// Puts back the histories that no result has replaced yet.
pub fn restore(cib: &mut Doc, histories: &[(String, String)]) {
    for (node, xml) in histories {
        let Ok(history) = Doc::parse(xml) else { continue };
        let is_its_state = |state: &Node<'_>| state.attr("uname") == Some(node);
        let state = cib.root().child("status").and_then(|all| all.children().find(is_its_state));
        let Some(list) = state.and_then(|state| state.child("lrm")?.child("lrm_resources")) else {
            continue;
        };

        let present = list.children().find(|entry| entry.attr("id") == history.root().attr("id"));
        let is_open_probe = |op: Node<'_>| {
            (op.attr("op-status"), op.attr("operation")) == (Some("-1"), Some("monitor"))
        };
        if !present.into_iter().flat_map(Node::children).all(is_open_probe) {
            continue;
        }

        let (list, present) = (list.id(), present.map(Node::id));
        if let Some(present) = present {
            cib.detach(present);
        }
        cib.append_copy(list, history.root());
    }
}
