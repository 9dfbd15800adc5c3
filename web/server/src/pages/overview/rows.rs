//! The rows of the resource tables.

use admin_ops::state::status::Resource;

use crate::pages::health::words;
use crate::pages::severity::Severity;
use crate::pages::state::State;
use crate::pages::time::Timestamp;

pub(super) struct Row {
    pub(super) depth: usize,
    pub(super) id: String,
    pub(super) agent: String,
    pub(super) tone: Severity,
    pub(super) state: String,
    pub(super) nodes: Vec<String>,
    pub(super) since: Option<Timestamp>,
    pub(super) failure: Option<String>,
}

/// The rows of a top-level resource and its members.
pub(super) fn of(state: &State, top: &Resource) -> Vec<Row> {
    let mut rows = Vec::new();
    add(state, top, 0, top.agent == "(clone)", &mut rows);
    // A stopped instance belongs to no node, so list the nodes that lack one instead.
    if let (Some(instances), Some(member)) = (&top.instances, top.members.first()) {
        for node in &instances.missing_on {
            let failure = failure_on(state, member, node);
            let (tone, text) = match failure {
                Some(_) => (Severity::Bad, "Failed"),
                None => (Severity::Warning, "Not running"),
            };
            let (id, agent, nodes) = (member.id.clone(), member.agent.clone(), vec![node.clone()]);
            rows.push(Row {
                depth: 1,
                id,
                agent,
                tone,
                state: text.to_owned(),
                nodes,
                since: None,
                failure,
            });
        }
    }
    rows
}

/// A failure of any part of a resource on a node.
pub(super) fn failure_on(state: &State, resource: &Resource, node: &str) -> Option<String> {
    resource.leaves().iter().find_map(|leaf| state.last_failure(&leaf.id, |at| at == node))
}

fn add(state: &State, resource: &Resource, depth: usize, is_cloned: bool, rows: &mut Vec<Row>) {
    // The instances of a clone share an id, but not their failures.
    let is_own = |node: &str| !is_cloned || resource.nodes.iter().any(|own| own == node);
    rows.push(Row {
        depth,
        id: resource.id.clone(),
        agent: resource.agent.clone(),
        tone: state.tone(resource),
        state: words(resource),
        nodes: if resource.members.is_empty() { resource.nodes.clone() } else { Vec::new() },
        since: resource.since_s.map(Timestamp::of),
        failure: state.last_failure(&resource.id, is_own),
    });
    let is_stopped_instance = |member: &Resource| {
        is_cloned && depth == 0 && member.leaves().iter().all(|leaf| leaf.nodes.is_empty())
    };
    let mut members: Vec<_> =
        resource.members.iter().filter(|member| !is_stopped_instance(member)).collect();
    if is_cloned && depth == 0 {
        members.sort_by_key(|instance| &instance.nodes);
    }
    for member in members {
        add(state, member, depth + 1, is_cloned, rows);
    }
}
