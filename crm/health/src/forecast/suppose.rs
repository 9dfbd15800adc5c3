//! Edits of the scheduler's input that stand for what has not happened yet.

use cib_model::{Blocks, Model, NodeDef, NodeState, NodeType};
use crm_scheduler::overview::NodeView;

fn is_state_of(state: &NodeState, node: &NodeView) -> bool {
    state.id.as_ref() == Some(&node.id) || state.name.as_ref() == Some(&node.name)
}

pub(super) fn mark_as_lost(model: &mut Model, node: &NodeView) {
    for state in &mut model.node_states {
        if is_state_of(state, node) {
            state.in_ccm = Some("false".into());
            state.crmd = Some("offline".into());
            state.join = Some("down".into());
            state.transient = None;
        }
    }
}

pub(super) fn set_transient(model: &mut Model, node: &NodeView, pair: (&str, &str)) {
    for state in model.node_states.iter_mut().filter(|state| is_state_of(state, node)) {
        // The first block that has a name decides.
        let known = state.transient.take().unwrap_or_default();
        state.transient = Some(Blocks([Blocks::of(&[pair]).0, known.0].concat()));
    }
}

pub(super) fn set_attribute(model: &mut Model, host: &NodeView, pair: (&str, &str)) {
    let attrs = Blocks::of(&[pair]);
    match model.nodes.iter_mut().find(|node| node.name == host.name) {
        Some(node) => node.attrs.0 = [attrs.0, node.attrs.0.clone()].concat(),
        // A remote node need not have an entry.
        None => model.nodes.push(NodeDef {
            id: host.id.clone(),
            name: host.name.clone(),
            kind: Some(NodeType::Remote),
            score: 0,
            attrs,
            utilization: Blocks::default(),
        }),
    }
}
