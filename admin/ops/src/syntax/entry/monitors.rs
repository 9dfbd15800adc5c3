//! The monitors that a resource gets by default: one for each role that the user has not covered.
//!
//! A monitor that is disabled, or has `interval=0`, is the user's decision, and is not replaced.

use cib_model::{Role, is_true, parse_interval_ms};
use cib_xml::{Doc, Node, NodeId};

use crate::shared::edit::{KINDS, pairs_of};

/// Notices a failure soon, at little cost; most agents recommend it.
const INTERVAL_MS: u32 = 10_000;

/// The options that a further monitor takes over from the one that the user has defined.
const SHARED_OPTIONS: [&str; 2] = ["timeout", "enabled"];

/// Adds the missing monitors to a primitive. `template` is the one that it inherits operations from.
pub(crate) fn add_missing(
    doc: &mut Doc,
    primitive: NodeId,
    template: Option<Node<'_>>,
    is_promotable: bool,
) -> anyhow::Result<()> {
    let ordinary = if is_promotable { Role::Unpromoted } else { Role::Started };
    let roles = [Some(ordinary), is_promotable.then_some(Role::Promoted)];

    for role in roles.into_iter().flatten() {
        let own = of(doc.node(primitive));
        let all: Vec<Node<'_>> = own.chain(template.into_iter().flat_map(of)).collect();
        if all.iter().any(|monitor| covers(*monitor, role)) {
            continue;
        }

        let words = words_for(role, &all);
        super::change(doc, "resources", primitive, &words, super::add)?;
    }
    Ok(())
}

/// The monitors of a primitive or template.
pub(crate) fn of(resource: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    let operations = resource.children_named("operations").flat_map(|all| all.children_named("op"));
    operations.filter(|op| op.attr("name") == Some("monitor"))
}

/// Whether a resource is, or is part of, a clone or bundle whose instances can be promoted.
pub(crate) fn is_promotable(resource: Node<'_>) -> bool {
    let upwards = std::iter::successors(Some(resource), |element| element.parent());
    let mut resources = upwards.take_while(|element| KINDS.contains(&element.name()));
    resources.any(|element| match element.name() {
        "master" => true,
        "clone" => pairs_of(element, "meta_attributes")
            .iter()
            .any(|(name, value)| name == "promotable" && is_true(Some(value))),
        "bundle" => element.children().any(|runtime| {
            let most = runtime.attr("promoted-max").or(runtime.attr("masters"));
            cib_model::scan_min_int(most, 0) > 0
        }),
        _ => false,
    })
}

/// A monitor without a role runs on all instances but the promoted ones.
fn covers(monitor: Node<'_>, role: Role) -> bool {
    match monitor.attr("role").and_then(Role::parse) {
        Some(own) => own == role,
        None => role != Role::Promoted,
    }
}

fn words_for(role: Role, others: &[Node<'_>]) -> Vec<String> {
    let is_for_running = |monitor: &&Node<'_>| monitor.attr("role") != Some("Stopped");
    let model = others.iter().find(is_for_running);
    let wanted_ms = model.map_or(INTERVAL_MS, |model| interval_ms(*model));

    let mut words = vec!["op".to_owned(), "monitor".to_owned()];
    words.push(format!("interval={}", free_interval(wanted_ms, others)));
    if role == Role::Promoted {
        words.push("role=Promoted".to_owned());
    }
    for name in SHARED_OPTIONS {
        let value = model.and_then(|model| model.attr(name));
        words.extend(value.map(|value| format!("{name}={value}")));
    }
    words
}

fn interval_ms(monitor: Node<'_>) -> u32 {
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
            let others: Vec<Node<'_>> = resource.into_iter().flat_map(of).collect();
            free_interval(INTERVAL_MS, &others)
        } else {
            "0s".to_owned()
        };
        doc.set_attr(id, "interval", &interval);
    }
}

/// An interval near the wanted one that no other monitor has: the interval identifies a monitor.
fn free_interval(wanted_ms: u32, others: &[Node<'_>]) -> String {
    let wanted_s = if wanted_ms == 0 { INTERVAL_MS / 1000 } else { wanted_ms.div_ceil(1000) };
    let is_free = |seconds: &u32| {
        others.iter().all(|other| u64::from(interval_ms(*other)) != u64::from(*seconds) * 1000)
    };

    let mut candidates = (1..=wanted_s).rev().chain(wanted_s + 1..);
    format!("{}s", candidates.find(is_free).unwrap_or(wanted_s))
}
