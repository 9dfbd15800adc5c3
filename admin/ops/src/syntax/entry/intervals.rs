//! The intervals of operations. An interval identifies a monitor, so no two monitors of a resource may share one.

use cib_model::parse_interval_ms;
use cib_xml::{Doc, Node, NodeId};

/// Notices a failure soon, at little cost; most agents recommend it.
pub(super) const INTERVAL_MS: u32 = 10_000;

/// The monitors of a primitive or template.
pub(crate) fn monitors_of(resource: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    let operations = resource.children_named("operations").flat_map(|all| all.children_named("op"));
    operations.filter(|op| op.attr("name") == Some("monitor"))
}

pub(super) fn interval_ms(monitor: Node<'_>) -> u32 {
    parse_interval_ms(monitor.attr("interval"))
}

/// Completes the operations at or below an element. A monitor recurs unless it says otherwise.
pub(super) fn set_missing_intervals(doc: &mut Doc, element: NodeId) {
    let operations = doc.node(element).descendants().filter(|node| node.name() == "op");
    let lacking = operations.filter(|op| op.attr("interval").is_none());
    let lacking: Vec<NodeId> = lacking.map(|op| op.id()).collect();

    for id in lacking {
        let op = doc.node(id);
        let interval = if op.attr("name") == Some("monitor") {
            let resource = op.parent().and_then(Node::parent);
            let others: Vec<Node<'_>> = resource.into_iter().flat_map(monitors_of).collect();
            free_interval(INTERVAL_MS, &others)
        } else {
            "0s".to_owned()
        };
        doc.set_attr(id, "interval", &interval);
    }
}

/// An interval near the wanted one that no other monitor has: the interval identifies a monitor.
pub(super) fn free_interval(wanted_ms: u32, others: &[Node<'_>]) -> String {
    let wanted_s = if wanted_ms == 0 { INTERVAL_MS / 1000 } else { wanted_ms.div_ceil(1000) };
    let is_free = |seconds: &u32| {
        others.iter().all(|other| u64::from(interval_ms(*other)) != u64::from(*seconds) * 1000)
    };

    let mut candidates = (1..=wanted_s).rev().chain(wanted_s + 1..);
    format!("{}s", candidates.find(is_free).unwrap_or(wanted_s))
}
