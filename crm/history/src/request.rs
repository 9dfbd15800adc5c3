//! Who has asked the cluster for an action that is no change of the configuration.

use std::fmt;

use cib_xml::{Doc, Node};
use serde::{Deserialize, Serialize};

/// A request that was authorized. It may still have failed. Members also send this type to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The same on all nodes.
    pub id: String,
    /// Wall-clock milliseconds since the epoch.
    pub at_ms: u64,
    pub user: String,
    /// The client program.
    pub client: String,
    /// The program's command, or the procedure that acts for the user; may be empty.
    pub command: String,
    /// The node that received the request.
    pub node: String,
    /// Completes "asked to", such as `fence n2 (reboot)`. It contains no secret.
    pub action: String,
    /// The nodes and resources that the request names.
    pub nodes: Vec<String>,
    pub resources: Vec<String>,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Request { user, client, command, node, action, .. } = self;
        let program = format!("{client} {command}");
        write!(f, "{user} by {} on {node}: asked to {action}", program.trim_end())
    }
}

/// What a patchset does to tickets, as [`Request::action`]s. A ticket's state is not part of the configuration.
pub fn ticket_actions(patch: &Doc) -> Vec<String> {
    let mut actions = Vec::new();
    for change in patch.root().children_named("change") {
        let path = change.attr("path").unwrap_or_default();
        if change.attr("operation") == Some("delete") && path.starts_with("/cib/status/tickets") {
            let ticket = path.split('\'').nth(1);
            actions.push(
                ticket.map_or("delete all tickets".to_owned(), |id| format!("delete ticket {id}")),
            );
        }

        // A renewal by booth changes only other attributes.
        let is_changed = |name: &str| {
            let is_named =
                |part: Node<'_>| part.name() == "change-attr" && part.attr("name") == Some(name);
            change.attr("operation") == Some("create") || change.descendants().any(is_named)
        };
        for state in change.descendants().filter(|part| part.name() == "ticket_state") {
            let id = state.attr("id").unwrap_or_default();
            for name in ["granted", "standby"].into_iter().filter(|name| is_changed(name)) {
                actions.extend(
                    state.attr(name).map(|value| format!("set {name}={value} for ticket {id}")),
                );
            }
        }
    }
    actions
}

#[cfg(test)]
mod tests {
    use cib_xml::patch::Positions;

    use super::*;

    #[test]
    fn grants_and_revocations_are_actions_but_renewals_are_not() {
        let actions = |before: &str, after: &str| {
            let [before, after] = [before, after].map(|states| {
                Doc::parse(&format!("<cib><status><tickets>{states}</tickets></status></cib>"))
                    .unwrap()
            });
            ticket_actions(&cib_xml::patch::make(&before, &after, Positions::Ignore).unwrap())
        };
        let state = |rest: &str| format!("<ticket_state id='a' {rest}/>");
        let granted = state("granted='true' expires='1'");

        assert_eq!(actions("", &granted), ["set granted=true for ticket a"]);
        assert_eq!(actions(&granted, &state("granted='true' expires='2'")), [""; 0]);
        assert_eq!(
            actions(&granted, &state("granted='false'")),
            ["set granted=false for ticket a"]
        );
        assert_eq!(actions(&granted, ""), ["delete ticket a"]);
    }
}
