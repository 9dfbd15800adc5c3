//! The state of a cluster, from the XML output of either stack's `crm_mon`.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::Doc;

/// The command whose output is parsed.
pub(crate) const COMMAND: [&str; 2] = ["crm_mon", "--output-as=xml"];

#[derive(Debug, Default)]
pub(crate) struct Status {
    /// The DC, if there is one and it has quorum.
    pub(crate) dc: Option<String>,
    /// Cluster nodes and remote nodes that are online.
    pub(crate) online: BTreeSet<String>,
    /// Nodes that are offline and need no fencing.
    pub(crate) offline: BTreeSet<String>,
    /// The node of each resource that has completed its start and has not failed.
    pub(crate) started: BTreeMap<String, String>,
}

impl Status {
    pub(crate) fn parse(xml: &str) -> anyhow::Result<Status> {
        let doc = Doc::parse(xml)?;
        let mut status = Status::default();
        for element in doc.root().descendants() {
            let is = |name: &str| element.attr(name) == Some("true");
            let name = element.attr("name").map(str::to_owned);
            match element.name() {
                "current_dc" if is("with_quorum") => status.dc = name,
                "node" if is("unclean") || is("pending") => {}
                "node" if is("online") => status.online.extend(name),
                "node" if element.attr("online").is_some() => status.offline.extend(name),
                "resource" if is("failed") || element.attr("pending").is_some() => {}
                "resource" if element.attr("role") == Some("Started") => {
                    let node = element.descendants().find(|child| child.name() == "node");
                    let node = node.and_then(|node| node.attr("name"));
                    if let (Some(id), Some(node)) = (element.attr("id"), node) {
                        status.started.insert(id.to_owned(), node.to_owned());
                    }
                }
                _ => {}
            }
        }
        Ok(status)
    }
}

#[cfg(test)]
mod tests {
    use super::Status;

    #[test]
    fn unclean_nodes_and_pending_resources_do_not_count() {
        let xml = "<pacemaker-result><summary><current_dc name='a' with_quorum='true'/></summary>\
            <nodes><node name='a' online='true'/><node name='b' online='false' unclean='true'/>\
            <node name='c' online='false' unclean='false'/></nodes><resources>\
            <resource id='x' role='Started'><node name='a'/></resource>\
            <resource id='y' role='Started' pending='Starting'><node name='a'/></resource>\
            </resources></pacemaker-result>";
        let status = Status::parse(xml).unwrap();
        assert_eq!(status.dc.as_deref(), Some("a"));
        assert_eq!(Vec::from_iter(status.online), ["a"]);
        assert_eq!(Vec::from_iter(status.offline), ["c"]);
        assert_eq!(Vec::from_iter(status.started), [("x".to_owned(), "a".to_owned())]);
    }
}
