//! The cluster's own writes to the CIB; the counterpart of the typed view.
//!
//! The state machines emit [`Update`]s. Only this module knows their CIB representation.
//!
//! Attribute names and meanings: Pacemaker Explained, "Status".

use std::collections::BTreeMap;

use cib_xml::{Doc, quoted};

use crate::FEATURE_SET;
use crate::agent::ParameterDigest;

/// A node, as the CIB identifies it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    pub id: String,
    pub name: String,
}

/// Whether a node is part of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The node is a member. If it is `leaving` with the DC's consent, it must not be fenced for leaving.
    Member {
        /// The DC has allowed the node to leave.
        leaving: bool,
    },
    /// The node is a ring member but has not joined the cluster yet.
    Pending {
        /// Since when, in seconds since the epoch.
        since_s: u64,
    },
    /// The node left the membership unexpectedly, or cleanly if that is already recorded.
    Lost {
        /// The CIB already records the node as expected down.
        known_down: bool,
    },
    /// The node is confirmed fenced and runs nothing.
    Fenced,
}

/// Whether the cluster can use a remote node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemotePresence {
    /// A member is connected to the node.
    Connected,
    /// No member is connected. Resources may still be running on the node.
    Disconnected,
    /// The node's resources were stopped, and then its connection. Like a fenced node, it needs no fence until
    /// it is connected again, and is recorded as one. Its history stays, with the shutdown locks.
    ShutDown,
    /// The node is confirmed fenced and runs nothing.
    Fenced,
}

/// A fact that the cluster itself records in the CIB.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Whether this partition has quorum, and the id of its DC.
    Partition { quorate: bool, dc: String },
    /// The configured nodes.
    Nodes(Vec<NodeIdentity>),
    /// The node with this id is no longer part of the cluster.
    Removed(String),
    /// The options that identify the cluster type to other programs.
    BootstrapOptions {
        /// The cluster's name, possibly empty.
        cluster_name: String,
        /// Whether all nodes have an armed watchdog.
        watchdog: bool,
    },
    /// The state of a node.
    Presence(NodeIdentity, Presence),
    /// Whether the member with this id joined the partition after it had lost quorum. It is only kept up
    /// to date while the partition has no quorum.
    JoinedWithoutQuorum(String, bool),
    /// The state of the remote node with this name, which is also its id.
    Remote(String, RemotePresence),
    /// Whether the remote node with this name is in maintenance.
    RemoteMaintenance(String, bool),
    /// Whether the remote node with this name is in standby.
    RemoteStandby(String, bool),
    /// The node with this id is about to leave cleanly.
    ExpectedDown(String),
    /// Adds or updates entries in a node's operation history, by resource.
    History(NodeIdentity, BTreeMap<String, ResourceRecord>),
    /// Clears a node's operation history.
    ForgetAll {
        /// The node's id.
        node: String,
        /// Whether to keep shutdown locks.
        keep_locks: bool,
    },
    /// Clears one resource's operation history on a node.
    ForgetHistory {
        /// The node's id.
        node: String,
        resource: String,
    },
    /// Releases a resource's shutdown lock on a remote node. Does nothing unless the resource is locked to
    /// that node and known not to run there.
    Unlock {
        /// The node's id.
        node: String,
        resource: String,
    },
    /// Removes a single operation history entry.
    ForgetOperation {
        /// The node's id.
        node: String,
        resource: String,
        /// The id of the entry.
        id: String,
    },
    /// A transient attribute of a node was set, or removed if there is no value.
    Attribute {
        node: NodeIdentity,
        /// The id of the enclosing block; `None` for the default block.
        set: Option<String>,
        name: String,
        value: Option<String>,
        /// Whether this is a utilization attribute.
        utilization: bool,
    },
    /// Why the DC's transitions do not complete.
    Blocked {
        /// The DC's name.
        dc: String,
        /// `None` if transitions are not blocked.
        reason: Option<String>,
    },
    /// Whether the members that are shutting down take quorum with them.
    QuorumEnding {
        /// The DC's id.
        dc: String,
        is_ending: bool,
    },
    /// Sets or clears a node's standby mode.
    Standby { node: NodeIdentity, standby: bool },
}

/// One resource's history on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceRecord {
    /// The class of the agent.
    pub class: String,
    /// The provider of the agent, if its class has providers.
    pub provider: Option<String>,
    /// The name of the agent.
    pub agent: String,
    /// The resource that hosts this one, or that a connection leads to. After that resource is removed from
    /// the configuration, this is the only record that its node was a guest.
    pub container: Option<String>,
    /// The operations, by the ids of their entries.
    pub operations: BTreeMap<String, OperationRecord>,
    /// When the resource was locked to the node during shutdown, in seconds since the epoch; 0 clears the
    /// lock. `None` keeps the recorded value.
    pub shutdown_lock: Option<u64>,
    /// Whether the clone's instances still have to be notified of a completed `start` or `promote`. Absent
    /// keys keep the recorded value.
    pub untold: BTreeMap<String, bool>,
}

/// An entry of an operation history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationRecord {
    /// The operation name, such as `start`.
    pub operation: String,
    /// Interval in milliseconds; 0 for a non-recurring operation.
    pub interval_ms: u64,
    /// The transition key.
    pub key: String,
    /// The target node's name.
    pub on_node: String,
    /// The source of a migration.
    pub migrate_source: Option<String>,
    /// The target of a migration.
    pub migrate_target: Option<String>,
    /// The digest of its parameters.
    pub digest: String,
    /// The parameters that cannot change without a restart, if the agent can reload others.
    pub restart: Option<ParameterDigest>,
    /// The secret parameters, with the digest of all others.
    pub secure: Option<ParameterDigest>,
    /// Start time in seconds since the epoch.
    pub started_s: u64,
    /// `None` while the operation is pending.
    pub result: Option<OperationResult>,
    /// A failure of this operation does not cause the node to be fenced.
    pub fence_held: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperationResult {
    /// The call id on the node.
    pub call: u32,
    /// The exit status of the agent.
    pub code: i32,
    /// The execution status, as in [`crate::ExecStatus`].
    pub status: i32,
    /// The failure reason; possibly empty.
    pub reason: String,
    /// Execution time in milliseconds.
    pub ran_ms: u64,
    /// Queue time in milliseconds.
    pub queued_ms: u64,
}

/// A step of an [`Update`], in terms of the document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Set attributes of `<cib>` itself, given as a `<cib …/>` element.
    Root(String),
    /// Merge an element into a section, creating what is missing.
    Merge {
        /// The name of the section.
        section: &'static str,
        xml: String,
    },
    /// Remove everything that an XPath expression selects.
    Delete { xpath: String },
}

/// The cluster options that the cluster itself writes.
pub(crate) const BOOTSTRAP_OPTIONS: [&str; 4] =
    ["have-watchdog", "dc-version", "cluster-infrastructure", "cluster-name"];

/// The id of the block that holds these options.
pub(crate) const BOOTSTRAP_SET: &str = "cib-bootstrap-options";

/// The element in the status for [`Update::Blocked`].
const BLOCKED: &str = "blocked_transition";

/// The reason of [`Update::Blocked`] in a `<cib>` element, if this DC has written it.
pub fn blocked<'a>(cib: cib_xml::Node<'a>, dc: &str) -> Option<&'a str> {
    let element = cib.child("status")?.child(BLOCKED)?;
    element.attr("reason").filter(|_| element.attr("dc") == Some(dc))
}

/// The element in the status for [`Update::QuorumEnding`].
const ENDING_QUORUM: &str = "ending_quorum";

/// Whether the current DC has recorded in a `<cib>` element that [quorum is ending](Update::QuorumEnding).
pub fn is_quorum_ending(cib: cib_xml::Node<'_>) -> bool {
    let element = cib.child("status").and_then(|status| status.child(ENDING_QUORUM));
    element.is_some_and(|element| element.attr("dc") == cib.attr("dc-uuid"))
}

impl Update {
    /// Whether the update affects the status rather than the configuration or the partition.
    pub fn is_status(&self) -> bool {
        !matches!(
            self,
            Update::Partition { .. }
                | Update::Nodes(_)
                | Update::Removed(_)
                | Update::BootstrapOptions { .. }
                | Update::Standby { .. }
                | Update::RemoteStandby(..)
        )
    }

    /// The changes of the document, in their order.
    pub fn edits(&self) -> Vec<Edit> {
        let status = |doc: Doc| Edit::Merge { section: "status", xml: doc.to_compact_xml() };
        match self {
            Update::Partition { quorate, dc } => {
                let quorum = if *quorate { "1" } else { "0" };
                let doc = Doc::with_attrs("cib", &[("have-quorum", quorum), ("dc-uuid", dc)]);
                vec![Edit::Root(doc.to_compact_xml())]
            }
            Update::Nodes(nodes) => {
                vec![Edit::Merge { section: "nodes", xml: configured(nodes).to_compact_xml() }]
            }
            Update::Removed(id) => {
                let node = format!("/cib/configuration/nodes/node[@id={}]", quoted(id));
                vec![Edit::Delete { xpath: node }, Edit::Delete { xpath: state_path(id) }]
            }
            Update::BootstrapOptions { cluster_name, watchdog } => {
                let xml = bootstrap_options(cluster_name, *watchdog).to_compact_xml();
                vec![Edit::Merge { section: "crm_config", xml }]
            }
            Update::Presence(node, presence) => presence_edits(node, *presence),
            Update::JoinedWithoutQuorum(id, is_late) => {
                let value = if *is_late { "1" } else { "0" };
                let doc =
                    Doc::with_attrs("node_state", &[("id", id), ("joined_without_quorum", value)]);
                vec![status(doc)]
            }
            Update::Remote(name, presence) => remote_edits(name, *presence),
            Update::RemoteMaintenance(name, on) => {
                let mut doc = remote_state(name);
                doc.set_attrs(
                    doc.root_id(),
                    &[("node_in_maintenance", if *on { "1" } else { "0" })],
                );
                vec![status(doc)]
            }
            Update::ExpectedDown(id) => {
                let doc = Doc::with_attrs("node_state", &[("id", id), ("expected", "down")]);
                vec![status(doc)]
            }
            Update::History(node, resources) => vec![status(history(node, resources))],
            Update::ForgetAll { node, keep_locks: false } => {
                vec![Edit::Delete { xpath: format!("{}/lrm", state_path(node)) }]
            }
            Update::ForgetAll { node, keep_locks: true } => {
                let resources = format!("{}/lrm/lrm_resources/lrm_resource", state_path(node));
                let parts = ["[not(@shutdown-lock > 0)]", "/lrm_rsc_op"];
                let delete = |part| Edit::Delete { xpath: format!("{resources}{part}") };
                parts.into_iter().map(delete).collect()
            }
            Update::ForgetHistory { node, resource } => {
                vec![Edit::Delete { xpath: resource_path(node, resource) }]
            }
            Update::Unlock { node, resource } => vec![unlock(node, resource)],
            Update::ForgetOperation { node, resource, id } => {
                let resource = resource_path(node, resource);
                vec![Edit::Delete { xpath: format!("{resource}/lrm_rsc_op[@id={}]", quoted(id)) }]
            }
            Update::Attribute { node, set, name, value, utilization } => {
                let block = if *utilization { "utilization" } else { "instance_attributes" };
                vec![attribute(node, (block, set.as_deref()), name, value.as_deref())]
            }
            Update::Blocked { reason: None, .. } => {
                vec![Edit::Delete { xpath: format!("/cib/status/{BLOCKED}") }]
            }
            Update::Blocked { dc, reason: Some(reason) } => {
                let doc =
                    Doc::with_attrs(BLOCKED, &[("id", BLOCKED), ("dc", dc), ("reason", reason)]);
                vec![status(doc)]
            }
            Update::QuorumEnding { is_ending: false, .. } => {
                vec![Edit::Delete { xpath: format!("/cib/status/{ENDING_QUORUM}") }]
            }
            Update::QuorumEnding { dc, is_ending: true } => {
                vec![status(Doc::with_attrs(ENDING_QUORUM, &[("id", ENDING_QUORUM), ("dc", dc)]))]
            }
            Update::Standby { node, standby } => standby_edits(node, &[], *standby),
            Update::RemoteStandby(name, standby) => {
                let node = NodeIdentity { id: name.clone(), name: name.clone() };
                standby_edits(&node, &[("type", "remote")], *standby)
            }
        }
    }
}

fn node_state(node: &NodeIdentity) -> Doc {
    Doc::with_attrs("node_state", &[("id", &node.id), ("uname", &node.name)])
}

fn state_path(node: &str) -> String {
    format!("/cib/status/node_state[@id={}]", quoted(node))
}

fn resource_path(node: &str, resource: &str) -> String {
    format!("{}/lrm/lrm_resources/lrm_resource[@id={}]", state_path(node), quoted(resource))
}

/// The conditions are part of the edit to avoid a race with a member connecting to the node.
fn unlock(node: &str, resource: &str) -> Edit {
    let (path, last) = (resource_path(node, resource), quoted(&format!("{resource}_last_0")));
    let inactive = "@rc-code='7' or (@operation='stop' and @rc-code='0')";
    let idle = "not(lrm_rsc_op[@op-status='-1'])";
    let xpath = format!("{path}[@shutdown-lock > 0][lrm_rsc_op[@id={last}][{inactive}]][{idle}]");
    Edit::Delete { xpath }
}

fn configured(nodes: &[NodeIdentity]) -> Doc {
    let mut doc = Doc::new("nodes");
    let root = doc.root_id();
    for NodeIdentity { id, name } in nodes {
        doc.append_with(root, "node", &[("id", id), ("uname", name)]);
    }
    doc
}

fn bootstrap_options(cluster_name: &str, watchdog: bool) -> Doc {
    let version = concat!(env!("CARGO_PKG_VERSION"), "-systole");
    let mut doc = Doc::new("crm_config");
    let root = doc.root_id();
    let block = doc.append_with(root, "cluster_property_set", &[("id", BOOTSTRAP_SET)]);
    let watchdog = if watchdog { "true" } else { "false" };
    let values = [watchdog, version, "corosync", cluster_name];
    for (name, value) in BOOTSTRAP_OPTIONS.into_iter().zip(values) {
        let id = format!("{BOOTSTRAP_SET}-{name}");
        doc.append_with(block, "nvpair", &[("id", &id), ("name", name), ("value", value)]);
    }
    doc
}

fn presence_edits(node: &NodeIdentity, presence: Presence) -> Vec<Edit> {
    let member = ["true", "online", "member"];
    let absent = ["false", "offline", "down"];
    let since = if let Presence::Pending { since_s } = presence { since_s } else { 0 }.to_string();
    let ([in_ccm, crmd, join], origin, expected) = match presence {
        Presence::Member { leaving: false } => (member, "join", Some("member")),
        Presence::Member { leaving: true } => (member, "join", Some("down")),
        // The expected state depends on whether the node has joined before.
        Presence::Pending { .. } => ([&*since, "offline", "down"], "pending", None),
        // A state without `expected` would be mistaken for a node that is safely down. An existing `down`
        // dates from another view, and rewriting it would look like a new event.
        Presence::Lost { known_down } => (absent, "lost", (!known_down).then_some("member")),
        Presence::Fenced => (absent, "fenced", Some("down")),
    };
    let mut doc = node_state(node);
    let state = [("in_ccm", in_ccm), ("crmd", crmd), ("crm-debug-origin", origin), ("join", join)];
    doc.set_attrs(doc.root_id(), &state);
    expected.iter().for_each(|expected| doc.set_attrs(doc.root_id(), &[("expected", expected)]));
    let mut edits = vec![Edit::Merge { section: "status", xml: doc.to_compact_xml() }];
    let outdated: &[&str] = match presence {
        Presence::Member { .. } | Presence::Pending { .. } => &[],
        Presence::Lost { .. } => &["transient_attributes"],
        Presence::Fenced => &["lrm", "transient_attributes"],
    };
    let path = state_path(&node.id);
    edits.extend(outdated.iter().map(|part| Edit::Delete { xpath: format!("{path}/{part}") }));
    edits
}

fn remote_state(name: &str) -> Doc {
    let mut doc = node_state(&NodeIdentity { id: name.to_owned(), name: name.to_owned() });
    doc.set_attrs(doc.root_id(), &[("remote_node", "true")]);
    doc
}

fn remote_edits(name: &str, presence: RemotePresence) -> Vec<Edit> {
    let state: &[(&str, &str)] = match presence {
        RemotePresence::Connected => &[("in_ccm", "true"), ("node_fenced", "0")],
        RemotePresence::Disconnected => &[("in_ccm", "false")],
        RemotePresence::ShutDown | RemotePresence::Fenced => {
            &[("in_ccm", "false"), ("node_fenced", "1")]
        }
    };
    let mut doc = remote_state(name);
    doc.set_attrs(doc.root_id(), state);
    let mut edits = vec![Edit::Merge { section: "status", xml: doc.to_compact_xml() }];
    if presence == RemotePresence::Fenced {
        let path = state_path(name);
        let outdated = ["lrm", "transient_attributes"];
        edits.extend(outdated.map(|part| Edit::Delete { xpath: format!("{path}/{part}") }));
    }
    edits
}

fn history(node: &NodeIdentity, resources: &BTreeMap<String, ResourceRecord>) -> Doc {
    let mut doc = node_state(node);
    let root = doc.root_id();
    let lrm = doc.append_with(root, "lrm", &[("id", &node.id)]);
    let list = doc.append_element(lrm, "lrm_resources");
    for (id, record) in resources {
        let element =
            doc.append_with(list, "lrm_resource", &[("id", id), ("class", &record.class)]);
        if let Some(provider) = &record.provider {
            doc.set_attr(element, "provider", provider);
        }
        doc.set_attr(element, "type", &record.agent);
        if let Some(container) = &record.container {
            doc.set_attr(element, "container", container);
        }
        if let Some(lock) = record.shutdown_lock {
            doc.set_attr(element, "shutdown-lock", &lock.to_string());
        }
        for (operation, is_untold) in &record.untold {
            doc.set_attr(element, &format!("untold-{operation}"), &is_untold.to_string());
        }
        for (entry, operation) in &record.operations {
            let element = doc.append_with(element, "lrm_rsc_op", &[("id", entry)]);
            operation.write(id, &mut |name, value| doc.set_attr(element, name, value));
        }
    }
    doc
}

impl OperationRecord {
    fn write(&self, resource: &str, put: &mut impl FnMut(&str, &str)) {
        let OperationRecord { operation, interval_ms, key, .. } = self;
        put("operation_key", &format!("{resource}_{operation}_{interval_ms}"));
        put("operation", operation);
        put("crm-debug-origin", "controller");
        put("crm_feature_set", FEATURE_SET);
        put("transition-key", key);
        put("on_node", &self.on_node);
        put("interval", &interval_ms.to_string());
        self.migrate_source.iter().for_each(|node| put("migrate_source", node));
        self.migrate_target.iter().for_each(|node| put("migrate_target", node));
        put("op-digest", &self.digest);
        if let Some(ParameterDigest { names, digest }) = &self.restart {
            put("op-force-restart", &format!(" {} ", names.join(" ")));
            put("op-restart-digest", digest);
        }
        if let Some(ParameterDigest { names, digest }) = &self.secure {
            put("op-secure-params", &format!(" {} ", names.join(" ")));
            put("op-secure-digest", digest);
        }
        // The values of an operation without a result are those that Pacemaker writes.
        let (status, code, call, reason, ran_ms, queued_ms) = match &self.result {
            None => (-1, 193, "-1".to_owned(), "", 0, 0),
            Some(r) => (r.status, r.code, r.call.to_string(), &*r.reason, r.ran_ms, r.queued_ms),
        };
        put("transition-magic", &format!("{status}:{code};{key}"));
        put("exit-reason", reason);
        put("call-id", &call);
        put("rc-code", &code.to_string());
        put("op-status", &status.to_string());
        put("last-rc-change", &self.started_s.to_string());
        put("exec-time", &ran_ms.to_string());
        put("queue-time", &queued_ms.to_string());
        if self.fence_held {
            put("fence-held", "true");
        }
    }
}

/// The block is given by name and id, unless it is the default block.
fn attribute(
    node: &NodeIdentity,
    (block, set): (&str, Option<&str>),
    name: &str,
    value: Option<&str>,
) -> Edit {
    let usual = || match block {
        "instance_attributes" => format!("status-{}", node.id),
        _ => format!("status-{}-{block}", node.id),
    };
    let set = set.map_or_else(usual, str::to_owned);
    let pair = attribute_id(&set, name);
    let Some(value) = value else {
        let xpath = format!(
            "{}/transient_attributes/{block}[@id={}]/nvpair[@id={}]",
            state_path(&node.id),
            quoted(&set),
            quoted(&pair)
        );
        return Edit::Delete { xpath };
    };
    let mut doc = node_state(node);
    let root = doc.root_id();
    let transient = doc.append_with(root, "transient_attributes", &[("id", &node.id)]);
    let block = doc.append_with(transient, block, &[("id", &set)]);
    doc.append_with(block, "nvpair", &[("id", &pair), ("name", name), ("value", value)]);
    Edit::Merge { section: "status", xml: doc.to_compact_xml() }
}

/// The id of a transient attribute in the block `set`.
pub fn attribute_id(set: &str, name: &str) -> String {
    let valid = |c: char| if c.is_alphanumeric() || "-_.".contains(c) { c } else { '.' };
    format!("{set}-{name}").chars().map(valid).collect()
}

/// The attribute may be in any block of the node, but only once.
/// `more` are further attributes of the node's element, which may not exist yet.
fn standby_edits(node: &NodeIdentity, more: &[(&str, &str)], standby: bool) -> Vec<Edit> {
    let id = quoted(&node.id);
    let xpath = format!(
        "/cib/configuration/nodes/node[@id={id}]/instance_attributes/nvpair[@name='standby']"
    );
    let mut doc = configured(std::slice::from_ref(node));
    let Some(element) = doc.root().child("node").map(|element| element.id()) else {
        return Vec::new();
    };
    doc.set_attrs(element, more);
    let block_id = format!("nodes-{}", node.id);
    let block = doc.append_with(element, "instance_attributes", &[("id", &block_id)]);
    let value = if standby { "on" } else { "off" };
    let pair = format!("{block_id}-standby");
    doc.append_with(block, "nvpair", &[("id", &pair), ("name", "standby"), ("value", value)]);
    vec![Edit::Delete { xpath }, Edit::Merge { section: "nodes", xml: doc.to_compact_xml() }]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node() -> NodeIdentity {
        NodeIdentity { id: "2".into(), name: "n2".into() }
    }

    fn merged(section: &'static str, xml: &str) -> Edit {
        Edit::Merge { section, xml: xml.into() }
    }

    fn deleted(xpath: &str) -> Edit {
        Edit::Delete { xpath: xpath.into() }
    }

    #[test]
    fn a_fenced_node_has_neither_history_nor_attributes() {
        let state = "/cib/status/node_state[@id='2']";
        assert_eq!(
            Update::Presence(node(), Presence::Fenced).edits(),
            [
                merged(
                    "status",
                    "<node_state id=\"2\" uname=\"n2\" in_ccm=\"false\" crmd=\"offline\" \
                     crm-debug-origin=\"fenced\" join=\"down\" expected=\"down\"/>"
                ),
                deleted(&format!("{state}/lrm")),
                deleted(&format!("{state}/transient_attributes")),
            ]
        );
    }

    #[test]
    fn removing_a_node_deletes_all_its_entries() {
        let paths = ["/cib/configuration/nodes/node[@id='2']", "/cib/status/node_state[@id='2']"];
        assert_eq!(Update::Removed("2".into()).edits(), paths.map(deleted));
    }

    /// A state without `expected` would be mistaken for a node that is safely down.
    #[test]
    fn lost_node_is_expected_up_unless_recorded_down() {
        for (known_down, said) in [(false, true), (true, false)] {
            let edits = Update::Presence(node(), Presence::Lost { known_down }).edits();
            let Edit::Merge { xml, .. } = &edits[0] else { panic!("{edits:?}") };
            assert_eq!(xml.contains(" expected=\"member\""), said, "{xml}");
            assert_eq!(xml.contains("expected"), said, "{xml}");
        }
    }

    #[test]
    fn names_are_escaped_in_elements_and_in_expressions() {
        let node = NodeIdentity { id: "2".into(), name: "a<b&\"c\"".into() };
        let Edit::Merge { xml, .. } = &Update::Nodes(vec![node]).edits()[0] else { panic!() };
        assert!(xml.contains("uname=\"a&lt;b&amp;&quot;c&quot;\""), "{xml}");
        let resource = "it's".to_owned();
        let forgotten = Update::ForgetHistory { node: "2".into(), resource }.edits();
        let path = "/cib/status/node_state[@id='2']/lrm/lrm_resources/lrm_resource[@id=\"it's\"]";
        assert_eq!(forgotten, [deleted(path)]);
    }

    #[test]
    fn a_node_has_one_standby_attribute() {
        let path = "/cib/configuration/nodes/node[@id='2']/instance_attributes\
                    /nvpair[@name='standby']";
        let xml = "<nodes><node id=\"2\" uname=\"n2\"><instance_attributes id=\"nodes-2\"><nvpair \
                   id=\"nodes-2-standby\" name=\"standby\" value=\"on\"/></instance_attributes></node>\
                   </nodes>";
        let update = Update::Standby { node: node(), standby: true };
        assert_eq!(update.edits(), [deleted(path), merged("nodes", xml)]);
    }

    /// Otherwise the node would be mistaken for a missing member and fenced.
    #[test]
    fn a_remote_node_in_standby_is_configured_as_a_remote_one() {
        let edits = Update::RemoteStandby("far".into(), true).edits();
        let xml = "<nodes><node id=\"far\" uname=\"far\" type=\"remote\"><instance_attributes \
                   id=\"nodes-far\"><nvpair id=\"nodes-far-standby\" name=\"standby\" \
                   value=\"on\"/></instance_attributes></node></nodes>";
        assert_eq!(edits.last(), Some(&merged("nodes", xml)));
    }

    #[test]
    fn unlocks_only_locked_stopped_resources() {
        let edits = Update::Unlock { node: "far".into(), resource: "db".into() }.edits();
        let [Edit::Delete { xpath }] = &edits[..] else { panic!("{edits:?}") };
        let is_unlocked = |lock: u64, operation: &str, code: i32, more: &str| {
            let cib = format!(
                "<cib><status><node_state id='far'><lrm><lrm_resources><lrm_resource id='db' \
                 shutdown-lock='{lock}'><lrm_rsc_op id='db_last_0' operation='{operation}' \
                 rc-code='{code}'/>{more}</lrm_resource></lrm_resources></lrm></node_state>\
                 </status></cib>"
            );
            let cib = Doc::parse(&cib).unwrap();
            !cib_xml::XPath::parse(xpath).unwrap().select(&cib).unwrap().is_empty()
        };
        assert!(is_unlocked(5, "stop", 0, "") && is_unlocked(5, "monitor", 7, ""));
        assert!(!is_unlocked(0, "stop", 0, ""), "it is not locked");
        assert!(!is_unlocked(5, "stop", 1, ""), "its stop has failed");
        let starts = "<lrm_rsc_op id='db_start_0' operation='start' op-status='-1'/>";
        assert!(!is_unlocked(5, "stop", 0, starts), "its start is under way");
    }

    #[test]
    fn attribute_id_is_derived_from_name() {
        let in_block = |utilization, value: Option<&str>| Update::Attribute {
            node: node(),
            set: None,
            name: "#health:disk".into(),
            value: value.map(str::to_owned),
            utilization,
        };
        let attribute = |value| in_block(false, value);
        let xml = "<node_state id=\"2\" uname=\"n2\"><transient_attributes id=\"2\">\
                   <instance_attributes id=\"status-2\"><nvpair id=\"status-2-.health.disk\" \
                   name=\"#health:disk\" value=\"red\"/></instance_attributes>\
                   </transient_attributes></node_state>";
        assert_eq!(attribute(Some("red")).edits(), [merged("status", xml)]);
        let path = "/cib/status/node_state[@id='2']/transient_attributes\
                    /instance_attributes[@id='status-2']/nvpair[@id='status-2-.health.disk']";
        assert_eq!(attribute(None).edits(), [deleted(path)]);
        let path = "/cib/status/node_state[@id='2']/transient_attributes/utilization\
                    [@id='status-2-utilization']/nvpair[@id='status-2-utilization-.health.disk']";
        assert_eq!(in_block(true, None).edits(), [deleted(path)]);
    }
}
