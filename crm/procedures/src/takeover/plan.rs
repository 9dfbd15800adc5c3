//! Classifies the actions of a transition graph of either stack.

use cib_xml::{Doc, Node};

/// Each action is described as `KEY on NODE`.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Actions {
    pub probes: Vec<String>,
    /// Actions that change a resource or a node.
    pub disruptive: Vec<String>,
}

impl Actions {
    pub fn of(graph: &Doc) -> Actions {
        let mut found = Actions::default();
        let sets = graph.root().children().filter_map(|synapse| synapse.child("action_set"));
        for action in sets.flat_map(Node::children).filter(|a| a.name() != "pseudo_event") {
            let key = action.attr("operation_key").unwrap_or_default();
            let text = format!("{key} on {}", action.attr("on_node").unwrap_or_default());
            let class = action.child("primitive").and_then(|resource| resource.attr("class"));
            match action.attr("operation").unwrap_or_default() {
                "monitor" if key.ends_with("_0") => found.probes.push(text),
                // Notifications accompany an action that is listed.
                "monitor" | "cancel" | "notify" | "clear_failcount" | "lrm_delete" | "delete" => {}
                // A fence device is active only inside of the daemon.
                _ if class == Some("stonith") => {}
                _ => found.disruptive.push(text),
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monitors_and_fence_devices_are_not_disruptive() {
        let action = |(element, operation, key, class)| {
            format!(
                "<synapse><action_set><{element} operation='{operation}' operation_key='{key}' \
                 on_node='a'><primitive class='{class}'/></{element}></action_set></synapse>"
            )
        };
        let all = [
            ("rsc_op", "monitor", "r_monitor_0", "ocf"),
            ("rsc_op", "monitor", "r_monitor_1000", "ocf"),
            ("rsc_op", "start", "f_start_0", "stonith"),
            ("pseudo_event", "start", "g_start_0", ""),
            ("rsc_op", "demote", "r_demote_0", "ocf"),
            ("crm_event", "stonith", "stonith-a-reboot", ""),
        ];
        let graph = format!("<transition_graph>{}</transition_graph>", all.map(action).concat());
        let found = Actions::of(&Doc::parse(&graph).unwrap());
        assert_eq!(found.probes, ["r_monitor_0 on a"]);
        assert_eq!(found.disruptive, ["r_demote_0 on a", "stonith-a-reboot on a"]);
    }
}
