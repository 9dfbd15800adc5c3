//! Finds the resources that the loss of a node interrupts.

use std::collections::BTreeSet;

use cib_xml::Node as Element;

use super::Active;
use crate::finding;

/// Maximum number of resources recorded for a lost node.
const ACTIVE_MAX: usize = 1000;

/// The state that a monitor's exit code indicates: `Some(promoted)` if the resource is active.
pub fn monitored(code: i32) -> Option<bool> {
    match finding("monitor", 0, code)? {
        "running" => Some(false),
        "promoted" => Some(true),
        _ => None,
    }
}

/// The resources whose last completed operation on a node left them active, except fence devices.
pub fn active_on(cib: Element<'_>, node: &str) -> Vec<Active> {
    let top = cib
        .child("configuration")
        .and_then(|all| all.child("resources"))
        .into_iter()
        .flat_map(Element::children);
    let cloned = top.filter(|rsc| matches!(rsc.name(), "clone" | "master" | "bundle"));
    let cloned = cloned.flat_map(Element::descendants).filter(|rsc| rsc.name() == "primitive");
    let cloned: BTreeSet<&str> = cloned.filter_map(|rsc| rsc.attr("id")).collect();
    let mut states = cib.child("status").into_iter().flat_map(Element::children);
    let state = states.find(|state| state.attr("uname") == Some(node));
    let histories = state.and_then(|state| state.child("lrm")?.child("lrm_resources"));
    let number = |op: Element<'_>, name: &str| op.attr(name)?.parse::<i32>().ok();
    let active = |history: Element<'_>| {
        let id = history.attr("id").filter(|_| history.attr("class") != Some("stonith"))?;
        let done = history.children().filter(|op| number(*op, "op-status") != Some(-1));
        let last = done.max_by_key(|op| number(*op, "call-id"))?;
        let promoted = match (last.attr("operation")?, number(last, "rc-code")?) {
            ("stop" | "migrate_to", _) => return None,
            ("promote", 0) => true,
            (_, code) => monitored(code)?,
        };
        let instance = cloned.contains(id.split(':').next()?);
        Some(Active { resource: id.to_owned(), instance, promoted })
    };
    histories.into_iter().flat_map(Element::children).filter_map(active).take(ACTIVE_MAX).collect()
}

/// A resource's history on a node, if its last operation there has left it running, and no other one is in flight.
pub fn running_history<'a>(cib: Element<'a>, node: &str, resource: &str) -> Option<Element<'a>> {
    let state = cib.child("status")?.children().find(|state| state.attr("uname") == Some(node))?;
    let mut histories = state.child("lrm")?.child("lrm_resources")?.children();
    let history = histories.find(|history| history.attr("id") == Some(resource))?;

    let number = |op: Element<'_>, name: &str| op.attr(name)?.parse::<i32>().ok();
    let is_changing = |op: Element<'_>| {
        number(op, "op-status") == Some(-1) && op.attr("operation") != Some("monitor")
    };
    let last = history.children().max_by_key(|op| number(*op, "call-id"))?;
    let is_running = number(last, "op-status") == Some(0)
        && monitored(number(last, "rc-code")?).is_some()
        && !matches!(last.attr("operation")?, "stop" | "migrate_to");
    (is_running && !history.children().any(is_changing)).then_some(history)
}

/// Whether a node runs a resource of which a second copy would do harm, unlike a fence device or a connection.
pub fn is_settled_on(cib: Element<'_>, node: &str, resource: &str) -> bool {
    running_history(cib, node, resource).is_some_and(|history| {
        history.attr("class") != Some("stonith") && history.attr("type") != Some("remote")
    })
}
