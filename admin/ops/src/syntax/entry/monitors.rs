//! The monitors that a resource gets by default: one for each role that the user has not covered.
//!
//! A monitor that is disabled, or has `interval=0`, is the user's decision, and is not replaced.

use cib_model::Role;
use cib_xml::{Doc, Node, NodeId};

use super::intervals::{INTERVAL_MS, free_interval, interval_ms, monitors_of};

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
        let own = monitors_of(doc.node(primitive));
        let all: Vec<Node<'_>> = own.chain(template.into_iter().flat_map(monitors_of)).collect();
        if all.iter().any(|monitor| covers(*monitor, role)) {
            continue;
        }

        let words = words_for(role, &all);
        super::change(doc, "resources", primitive, &words, super::add)?;
    }
    Ok(())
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
