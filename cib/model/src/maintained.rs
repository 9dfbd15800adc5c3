//! Reads the cluster-maintained parts of a CIB without parsing the rest; the counterpart of [`crate::write`].

use std::collections::BTreeMap;

use cib_xml::Node;

use crate::agent::ParameterDigest;
use crate::resource::BundleDef;
use crate::write::{
    BOOTSTRAP_OPTIONS, BOOTSTRAP_SET, NodeIdentity, OperationRecord, OperationResult,
    ResourceRecord,
};

/// The policy engine's limit on containers per bundle.
const REPLICAS_MAX: i32 = 1000;

/// One `<node_state>`.
#[derive(Clone, Copy)]
pub struct RecordedNode<'a>(Node<'a>);

impl<'a> RecordedNode<'a> {
    /// The nodes whose state a `<cib>` element records.
    pub fn all(cib: Node<'a>) -> impl Iterator<Item = RecordedNode<'a>> {
        let status = cib.child("status").into_iter();
        status.flat_map(|status| status.children_named("node_state")).map(RecordedNode)
    }

    pub fn id(self) -> Option<&'a str> {
        self.0.attr("id")
    }

    pub fn name(self) -> Option<&'a str> {
        self.0.attr("uname")
    }

    /// Whether this is a remote node, whose id is its name.
    pub fn is_remote(self) -> bool {
        self.0.attr("remote_node") == Some("true")
    }

    /// Whether this is a remote node in maintenance.
    pub fn is_in_maintenance(self) -> bool {
        self.0.attr("node_in_maintenance") == Some("1")
    }

    /// The node's operation history, by resource.
    pub fn history(self) -> BTreeMap<String, ResourceRecord> {
        let resources = self.0.child("lrm").and_then(|lrm| lrm.child("lrm_resources"));
        let all = resources.into_iter().flat_map(|all| all.children_named("lrm_resource"));
        all.filter_map(|entry| Some((entry.attr("id")?.to_owned(), resource_record(entry))))
            .collect()
    }

    /// Whether the node has been a member.
    pub fn was_member(self) -> bool {
        self.0.attr("in_ccm").is_some() || self.0.child("lrm").is_some()
    }

    /// Whether the node left cleanly or was confirmed fenced.
    pub fn is_expected_down(self) -> bool {
        self.0.attr("expected") == Some("down")
    }

    pub fn transient_attributes(self) -> impl Iterator<Item = TransientAttribute<'a>> {
        let parts = self.0.children_named("transient_attributes").flat_map(Node::children);
        let blocks =
            parts.filter(|part| ["instance_attributes", "utilization"].contains(&part.name()));
        blocks.flat_map(|block| {
            let names = block.children_named("nvpair").filter_map(|pair| pair.attr("name"));
            let (set, utilization) = (block.attr("id"), block.name() == "utilization");
            names.map(move |name| TransientAttribute { name, set, utilization })
        })
    }

    /// The names and values of the node's transient attributes.
    pub fn transient_values(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let parts = self.0.children_named("transient_attributes").flat_map(Node::descendants);
        let pairs = parts.filter(|part| part.name() == "nvpair");
        pairs.filter_map(|pair| Some((pair.attr("name")?, pair.attr("value")?)))
    }
}

fn resource_record(entry: Node<'_>) -> ResourceRecord {
    let owned = |name: &str| entry.attr(name).map(str::to_owned);
    let operations = entry.children_named("lrm_rsc_op");
    let untold = entry.attrs().filter_map(|(name, value)| {
        let operation = name.strip_prefix("untold-")?;
        Some((operation.to_owned(), value == "true"))
    });
    ResourceRecord {
        class: owned("class").unwrap_or_default(),
        provider: owned("provider"),
        agent: owned("type").unwrap_or_default(),
        container: owned("container"),
        operations: operations
            .filter_map(|op| Some((op.attr("id")?.to_owned(), operation_record(op))))
            .collect(),
        shutdown_lock: entry.attr("shutdown-lock").and_then(|lock| lock.parse().ok()),
        untold: untold.collect(),
    }
}

/// Parses an entry written by [`crate::write`].
fn operation_record(op: Node<'_>) -> OperationRecord {
    let owned = |name: &str| op.attr(name).map(str::to_owned);
    let text = |name: &str| owned(name).unwrap_or_default();
    let number = |name: &str| op.attr(name).and_then(|number| number.parse().ok()).unwrap_or(0);
    let code = |name: &str| op.attr(name).and_then(|code| code.parse::<i32>().ok());
    let digest = |names: &str, digest: &str| {
        let names = op.attr(names)?.split_whitespace().map(str::to_owned).collect();
        Some(ParameterDigest { names, digest: owned(digest)? })
    };
    // A pending operation has call id -1.
    let call = op.attr("call-id").and_then(|call| call.parse().ok());
    OperationRecord {
        operation: text("operation"),
        interval_ms: number("interval"),
        key: text("transition-key"),
        on_node: text("on_node"),
        migrate_source: owned("migrate_source"),
        migrate_target: owned("migrate_target"),
        digest: text("op-digest"),
        restart: digest("op-force-restart", "op-restart-digest"),
        secure: digest("op-secure-params", "op-secure-digest"),
        started_s: number("last-rc-change"),
        result: call.map(|call| OperationResult {
            call,
            code: code("rc-code").unwrap_or(1),
            status: code("op-status").unwrap_or(4),
            reason: text("exit-reason"),
            ran_ms: number("exec-time"),
            queued_ms: number("queue-time"),
        }),
        fence_held: op.attr("fence-held") == Some("true"),
    }
}

/// A configured node that runs resources without being a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteNode {
    /// The node name, which is also the id of its connection resource.
    pub name: String,
    /// Whether this is a guest node, which runs inside another resource.
    pub is_guest: bool,
    /// Whether the node is a bundle's container.
    pub in_bundle: bool,
}

/// All names and values in the definitions of resources, whatever their rules.
pub fn resource_pairs(cib: Node<'_>) -> impl Iterator<Item = (&str, &str)> {
    let elements = crate::section(cib, "resources").into_iter().flat_map(Node::descendants);
    elements.filter_map(|pair| pair.attr("name").zip(pair.attr("value")))
}

/// The remote and guest nodes of a `<cib>` element, in configuration order.
pub fn remote_nodes(cib: Node<'_>) -> impl Iterator<Item = RemoteNode> {
    let resources = crate::section(cib, "resources");
    resources.into_iter().flat_map(|top| {
        top.descendants().flat_map(move |element| match element.name() {
            "primitive" => remote_node(top, element).into_iter().collect(),
            "bundle" => replicas(element),
            _ => Vec::new(),
        })
    })
}

/// The nodes inside of a `<bundle>` with a resource, one for each of its containers.
fn replicas(bundle: Node<'_>) -> Vec<RemoteNode> {
    let (Some(id), Some(_)) = (bundle.attr("id"), bundle.child("primitive")) else {
        return Vec::new();
    };
    let count = BundleDef::read(bundle).map_or(0, |bundle| bundle.replicas.min(REPLICAS_MAX));
    (0..count)
        .map(|n| RemoteNode { name: format!("{id}-{n}"), is_guest: true, in_bundle: true })
        .collect()
}

/// The node that a `<primitive>` connects to, or that runs inside of it.
fn remote_node(resources: Node<'_>, primitive: Node<'_>) -> Option<RemoteNode> {
    let template = primitive.attr("template").and_then(|id| {
        resources.children_named("template").find(|template| template.attr("id") == Some(id))
    });
    let sources = || [Some(primitive), template].into_iter().flatten();
    if sources().any(is_connection) {
        let name = primitive.attr("id")?.to_owned();
        return Some(RemoteNode { name, is_guest: false, in_bundle: false });
    }
    let meta = sources().flat_map(|element| element.children_named("meta_attributes"));
    let mut pairs = meta.flat_map(Node::descendants);
    let pair = pairs.find(|pair| pair.attr("name") == Some("remote-node"))?;
    Some(RemoteNode { name: pair.attr("value")?.to_owned(), is_guest: true, in_bundle: false })
}

/// Whether an element describes the connection to a remote node.
fn is_connection(element: Node<'_>) -> bool {
    ["class", "provider", "type"].map(|name| element.attr(name))
        == [Some("ocf"), Some("pacemaker"), Some("remote")]
}

/// A transient attribute of a node in the CIB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransientAttribute<'a> {
    pub name: &'a str,
    /// The id of the enclosing block.
    pub set: Option<&'a str>,
    /// Whether this is a utilization attribute.
    pub utilization: bool,
}

/// Which cluster-maintained parts a patchset changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MaintainedChange {
    /// Transient attributes.
    pub attributes: bool,
    /// Tickets.
    pub tickets: bool,
    /// Operation history entries were deleted, with no other change to their node.
    pub history_deleted: bool,
    /// Quorum, the DC or any other node state.
    pub state: bool,
}

impl MaintainedChange {
    /// Reads a patchset.
    pub fn of(patch: Node<'_>) -> MaintainedChange {
        let mut found = MaintainedChange::default();
        for element in patch.children_named("change") {
            let path = element.attr("path").unwrap_or_default();
            let inside = |name: &str| element.descendants().any(|n| n.name() == name);
            if path == "/cib" {
                let partition =
                    |n: Node<'_>| matches!(n.attr("name"), Some("have-quorum" | "dc-uuid"));
                found.state |= element.descendants().any(partition);
            }
            if !(path.starts_with("/cib/status") || (path == "/cib" && inside("status"))) {
                continue;
            }
            found.attributes |=
                path.contains("/transient_attributes") || inside("transient_attributes");
            found.tickets |= path.starts_with("/cib/status/tickets") || inside("tickets");
            let deletes = element.attr("operation") == Some("delete");
            let entry = deletes && path.contains("/lrm_resource[");
            found.history_deleted |= entry;
            let of_node = path.starts_with("/cib/status/node_state") || inside("node_state");
            let all = deletes && path == "/cib/status";
            found.state |= all || (of_node && !entry);
        }
        found
    }
}

/// A transient attribute that a patchset creates, changes or deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttributeEdit<'a> {
    /// The node id.
    pub node: &'a str,
    /// The block id.
    pub set: &'a str,
    /// The attribute id.
    pub id: &'a str,
    /// The name and new value; `None` if deleted.
    pub pair: Option<(&'a str, &'a str)>,
}

impl<'a> AttributeEdit<'a> {
    /// The edits in a patchset; `None` if it changes any node state other than single attributes and history
    /// entries.
    pub fn all(patch: Node<'a>) -> Option<Vec<AttributeEdit<'a>>> {
        let mut edits = Vec::new();
        for change in patch.children_named("change") {
            let path = change.attr("path").unwrap_or_default();
            let has_states = change.descendants().any(|element| element.name() == "node_state");
            if path.contains("/transient_attributes") {
                edits.push(AttributeEdit::of(change, path)?);
            } else if path == "/cib/status"
                || has_states
                || (path.starts_with("/cib/status/node_state") && !path.contains("/lrm_resource["))
            {
                return None;
            }
        }
        Some(edits)
    }

    fn of(change: Node<'a>, path: &'a str) -> Option<AttributeEdit<'a>> {
        let id_of = |element: &str| {
            let (_, rest) = path.split_once(&format!("/{element}[@id='"))?;
            rest.split_once("']").map(|(id, _)| id)
        };
        let (node, set) = (id_of("node_state")?, id_of("instance_attributes")?);
        if change.attr("operation") == Some("delete") {
            return Some(AttributeEdit { node, set, id: id_of("nvpair")?, pair: None });
        }
        let new = change.descendants().find(|element| element.name() == "nvpair")?;
        let pair = Some((new.attr("name")?, new.attr("value")?));
        Some(AttributeEdit { node, set, id: new.attr("id")?, pair })
    }
}

/// Whether the configuration of a `<cib>` element has these nodes and the options that the cluster
/// itself writes.
pub fn has_maintained_configuration(cib: Node<'_>, nodes: &[NodeIdentity]) -> bool {
    let section = |name| crate::section(cib, name);
    let has_node = |NodeIdentity { id, name }: &NodeIdentity| {
        let is = |n: Node<'_>| n.attr("id") == Some(id) && n.attr("uname") == Some(name);
        section("nodes").is_some_and(|nodes| nodes.children_named("node").any(is))
    };
    let bootstrap = section("crm_config").and_then(|config| {
        let mut sets = config.children_named("cluster_property_set");
        sets.find(|set| set.attr("id") == Some(BOOTSTRAP_SET))
    });
    let has_option = |name: &&str| {
        let is = |pair: Node<'_>| pair.attr("name") == Some(name);
        bootstrap.is_some_and(|set| set.children_named("nvpair").any(is))
    };
    nodes.iter().all(has_node) && BOOTSTRAP_OPTIONS.iter().all(has_option)
}

/// The ids and names of the nodes in the configuration of a `<cib>` element.
pub fn node_names(cib: Node<'_>) -> impl Iterator<Item = (&str, &str)> {
    let nodes = crate::section(cib, "nodes");
    let nodes = nodes.into_iter().flat_map(|nodes| nodes.children_named("node"));
    nodes.filter_map(|node| Some((node.attr("id")?, node.attr("uname")?)))
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;

    fn change(operation: &str, path: &str, content: &str) -> MaintainedChange {
        let change = format!("<change operation='{operation}' path=\"{path}\">{content}</change>");
        let patch = Doc::parse(&format!("<diff format='2'>{change}</diff>")).unwrap();
        MaintainedChange::of(patch.root())
    }

    /// Deleting history entries, and nothing else, is how a probe is requested.
    #[test]
    fn distinguishes_history_deletion_from_other_node_changes() {
        let state = "/cib/status/node_state[@id='1']";
        let resource = format!("{state}/lrm[@id='1']/lrm_resources/lrm_resource[@id='db']");
        let none = MaintainedChange::default();
        let history = MaintainedChange { history_deleted: true, ..none };
        let other = MaintainedChange { state: true, ..none };
        assert_eq!(change("delete", &resource, ""), history);
        assert_eq!(change("modify", &resource, ""), other);
        assert_eq!(change("delete", state, ""), other);
        assert_eq!(change("delete", "/cib/status", ""), other);
        assert_eq!(change("create", "/cib/configuration/resources", "<primitive/>"), none);
    }

    #[test]
    fn remote_and_guest_nodes_are_found_wherever_they_are_configured() {
        let meta = "<meta_attributes id='m'><nvpair id='n' name='remote-node' value='inner'/>\
                    </meta_attributes>";
        let xml = format!(
            "<cib><configuration><resources><template id='t' class='ocf' provider='pacemaker' \
             type='remote'/><primitive id='far' template='t'/><primitive id='web' class='ocf' \
             provider='x' type='y'/><group id='g'><primitive id='vm' class='ocf' provider='x' \
             type='y'>{meta}</primitive></group><bundle id='b'><podman image='i' \
             replicas='2'/><primitive id='in' class='ocf' provider='x' type='y'/></bundle>\
             </resources></configuration></cib>"
        );
        let doc = Doc::parse(&xml).unwrap();
        let found: Vec<(String, bool)> =
            remote_nodes(doc.root()).map(|node| (node.name, node.is_guest)).collect();
        let expected = [("far", false), ("inner", true), ("b-0", true), ("b-1", true)];
        assert_eq!(found, expected.map(|(name, is_guest)| (name.to_owned(), is_guest)));
    }

    #[test]
    fn quorum_attributes_and_tickets_are_recognised() {
        let none = MaintainedChange::default();
        let quorum = "<change-list><change-attr name='have-quorum'/></change-list>";
        let version = "<change-list><change-attr name='epoch'/></change-list>";
        assert_eq!(change("modify", "/cib", quorum), MaintainedChange { state: true, ..none });
        assert_eq!(change("modify", "/cib", version), none);
        let attributes = "/cib/status/node_state[@id='1']/transient_attributes[@id='1']";
        let found = change("modify", attributes, "");
        assert_eq!(found, MaintainedChange { attributes: true, state: true, ..none });
        let found = change("create", "/cib/status", "<tickets/>");
        assert_eq!(found, MaintainedChange { tickets: true, ..none });
    }
}
