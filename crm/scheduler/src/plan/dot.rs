//! Graphviz DOT output.

use std::fmt::Write as _;

use crate::base::{ActionFlags, ActionIx, OrderFlags, RscFlags, task};
use crate::graph::number;
use crate::ordering::Ordered;

/// The label of an action.
fn name_of(ordered: &Ordered, action: ActionIx) -> String {
    let a = &ordered[action];
    let host = match a.node {
        Some(node) => Some(&*ordered[node].name),
        None if a.is(ActionFlags::PSEUDO) => None,
        None => Some("<none>"),
    };
    let on = |text: String| match host {
        Some(host) => format!("{text} {host}"),
        None => text,
    };
    let cancels = a.task == task::CANCEL;
    let prefix = if cancels { "Cancel " } else { "" };
    let name = ordered.names.text(if cancels { a.cancel_task.unwrap_or(a.task) } else { a.task });
    let meta = |name: &str| a.meta.get(name).unwrap_or("");
    if let Some(id) = a.rsc.and_then(|r| ordered[r].history_id.as_deref()) {
        let key = if matches!(a.task, task::NOTIFY | task::NOTIFIED) {
            let (kind, about) = (meta("notify_key_type"), meta("notify_key_operation"));
            format!("{prefix}{id}_{kind}_notify_{about}_0")
        } else {
            format!("{prefix}{id}_{name}_{}", ordered.meta_interval(action))
        };
        return on(key);
    }
    if a.task == task::STONITH {
        return on(format!("{prefix}{name} '{}'", a.fencing_op()));
    }
    match (a.rsc, host) {
        (Some(_), Some(_)) => on(format!("{prefix}{}", ordered.key_text(action))),
        (None, Some(_)) => on(format!("{prefix}{name}")),
        _ => ordered.key_text(action),
    }
}

/// Renders the whole graph.
///
/// `all` includes optional actions and unmanaged resources; `numbers` adds the action numbers.
pub(super) fn write(ordered: &Ordered, all: bool, numbers: bool) -> String {
    let mut out = String::from(" digraph \"g\" {\n");
    let mut shown = vec![false; ordered.actions.len()];
    let named = |at: usize| match (name_of(ordered, ActionIx(at as u32)), numbers) {
        (name, true) => format!("{name} ({})", number(ActionIx(at as u32))),
        (name, false) => name,
    };
    let names: Vec<String> = (0..ordered.actions.len()).map(named).collect();
    for at in (0..ordered.actions.len()).rev() {
        let a = &ordered.actions[at];
        let graphed = a.is(ActionFlags::ADDED_TO_GRAPH);
        let unmanaged = a.rsc.is_some_and(|r| !ordered[r].is(RscFlags::MANAGED));
        if !all && !graphed && (unmanaged || a.is(ActionFlags::OPTIONAL)) {
            continue;
        }
        shown[at] = true;
        let font = if a.is(ActionFlags::PSEUDO) { "orange" } else { "black" };
        let (style, color, font) = match (graphed, unmanaged, a.is(ActionFlags::OPTIONAL)) {
            (true, ..) => ("bold", "green", font),
            (_, true, _) => ("dashed", "red", "purple"),
            (.., true) => ("dashed", "blue", font),
            _ => ("dashed", "red", font),
        };
        let name = &names[at];
        let _ = writeln!(out, "\"{name}\" [ style={style} color=\"{color}\" fontcolor=\"{font}\"]");
    }
    for at in (0..ordered.actions.len()).rev() {
        for rel in ordered.actions[at].before.iter().rev() {
            let first = rel.action.0 as usize;
            let style = if rel.graphed {
                "bold"
            } else if rel.flags != OrderFlags::empty()
                && (all
                    || (shown[first]
                        && shown[at]
                        && rel.flags != OrderFlags::IF_ON_SAME_NODE_OR_TARGET))
            {
                "dashed"
            } else {
                continue;
            };
            let _ = writeln!(out, "\"{}\" -> \"{}\" [ style = {style}]", names[first], names[at]);
        }
    }
    out.push_str("}\n");
    out
}
