//! Removal of former nodes.

use cib_store::Operation;
use cib_xml::{Doc, Node};
use crm_api::Request;

use crate::connect::connect;
use crate::error::ToolError;
use crate::live::ask;

/// Removes a node, given by name or id, from the configuration, the status and the attribute manager.
///
/// # Errors
/// If the CIB is unreachable or rejects the change.
pub fn purge(name: &str) -> Result<(), ToolError> {
    let mut cib = connect()?;

    // A separate change, because the members write their histories again when a node's state is deleted.
    if let Some(deletion) = connection_history(&cib.read()?, name) {
        cib.apply(&deletion, true)?;
    }

    let quoted = cib_xml::quoted(name);
    let steps = [("nodes", "node"), ("status", "node_state")].map(|(section, element)| {
        let base = cib_store::section_path(section).unwrap_or_default();
        Operation::delete_xpath(format!("{base}/{element}[@uname={quoted} or @id={quoted}]"))
    });
    cib.apply_all(steps.into(), true)?;
    if cib.is_live() {
        let request = Request::ClearAttributes { node: name.into(), prefix: String::new() };
        ask(&request)?;
    }
    Ok(())
}

/// Deletes the history of a remote node's connection, if that has been stopped and deleted. The scheduler would
/// infer the node from this history, and fence it for lack of a state.
fn connection_history(cib: &Doc, name: &str) -> Option<Operation> {
    if cib_model::remote_nodes(cib.root()).any(|node| node.name == name) {
        return None;
    }

    let is_connection = |entry: &Node<'_>| {
        entry.name() == "lrm_resource"
            && entry.attr("id") == Some(name)
            && entry.attr("type") == Some("remote")
    };
    let is_stopped = |entry: &Node<'_>| {
        let last = entry.children().find(|op| op.attr("id") == Some(&format!("{name}_last_0")));
        let result = last.map(|op| (op.attr("operation"), op.attr("rc-code")));
        matches!(result, Some((Some("stop"), Some("0")) | (Some("monitor"), Some("7"))))
    };
    let histories: Vec<Node<'_>> =
        cib.root().child("status")?.descendants().filter(is_connection).collect();
    if histories.is_empty() || !histories.iter().all(is_stopped) {
        return None;
    }

    let id = cib_xml::quoted(name);
    let xpath = format!("/cib/status/node_state/lrm/lrm_resources/lrm_resource[@id={id}]");
    Some(Operation::DeleteAll { xpath })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_history_of_a_stopped_and_deleted_connection_is_removed() {
        let agent = "id='far' class='ocf' provider='pacemaker' type='remote'";
        let is_removed = |resources: &str, operation: &str| {
            let cib = format!(
                "<cib><configuration><resources>{resources}</resources></configuration><status><node_state><lrm>\
                 <lrm_resources><lrm_resource {agent}><lrm_rsc_op id='far_last_0' operation='{operation}' \
                 rc-code='0'/></lrm_resource></lrm_resources></lrm></node_state></status></cib>"
            );
            connection_history(&Doc::parse(&cib).unwrap(), "far").is_some()
        };

        assert!(is_removed("", "stop"));
        assert!(!is_removed("", "start"));
        assert!(!is_removed(&format!("<primitive {agent}/>"), "stop"));
    }
}
