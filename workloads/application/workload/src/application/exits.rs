//! How the containers of tasks, and of services with a limit on their restarts, have ended. The agent `container`
//! writes this to a block of cluster options for each service.
//!
//! Each container has one pair. Its value has a word `DEFINITION:OUTCOME` for each of its latest definitions, the
//! present one first. The outcome is `completed`, or the number of failures.

use cib_xml::{Doc, Node};

/// The beginning of a block's id; the bundle's id follows.
pub const PREFIX: &str = "systole-exits-";
/// The parameter with the number of restarts that a service's policy allows.
pub const RESTART_LIMIT: &str = "restart_limit";
/// The least start timeout in an application with data. A broken update is down for so long, unless it exits. A timeout
/// that comes from a Compose file is stored in seconds, so the unit tells the two apart.
pub const MIGRATION_TIMEOUT: &str = "10min";

pub fn block<'a>(cib: &'a Doc, service: &str) -> Option<Node<'a>> {
    let id = format!("{PREFIX}{service}");
    cib_model::section(cib.root(), "crm_config")?
        .children()
        .find(|block| block.attr("id") == Some(&id))
}

/// The pairs of a service's containers.
pub fn pairs<'a>(cib: &'a Doc, service: &str) -> impl Iterator<Item = Node<'a>> + use<'a> {
    block(cib, service).into_iter().flat_map(Node::children)
}

fn present(pair: Node<'_>) -> &str {
    pair.attr("value").and_then(|value| value.split_whitespace().next()).unwrap_or_default()
}

/// Whether a pair says that its container has completed with its present definition.
pub fn shows_completion(pair: Node<'_>) -> bool {
    present(pair).ends_with(":completed")
}

pub fn has_completed(cib: &Doc, service: &str, container: &str) -> bool {
    let name = format!("{PREFIX}{container}.outcome");
    pairs(cib, service).any(|pair| pair.attr("name") == Some(&name) && shows_completion(pair))
}

/// Lets a task run again if it is deployed with a definition that it has had before.
pub(crate) fn forget_earlier_definitions(cib: &mut Doc, service: &str) {
    let kept: Vec<_> =
        pairs(cib, service).map(|pair| (pair.id(), present(pair).to_owned())).collect();
    for (pair, value) in kept {
        cib.set_attr(pair, "value", &value);
    }
}

pub(crate) fn forget(cib: &mut Doc, service: &str) {
    if let Some(block) = block(cib, service).map(Node::id) {
        cib.detach(block);
    }
}
