//! Configuration diffs, and whether a running cluster can apply them.

use std::collections::BTreeMap;
use std::fmt;

use membership_base::NodeId;

use crate::config::Config;

/// Settings by name, as in `totem.token` or `ring0_addr of node 3`.
pub type Settings = BTreeMap<String, String>;

/// A change that a running cluster can apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A node was added.
    Added { node: NodeId, name: String },
    /// A node was removed.
    Removed { node: NodeId, name: String },
    /// The key file changed.
    Key,
    /// A cluster-wide setting changed.
    Set { name: String, from: Option<String>, to: Option<String> },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "the default".into());
        match self {
            Change::Added { node, name } => write!(f, "node {name} (id {node}) is added"),
            Change::Removed { node, name } => write!(f, "node {name} (id {node}) is removed"),
            Change::Key => f.write_str("the key is replaced"),
            Change::Set { name, from, to } => {
                write!(f, "{name} changes from {} to {}", value(from), value(to))
            }
        }
    }
}

/// A change that cannot be made while the cluster runs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} cannot be changed while the cluster is running: {why}")]
pub struct Fixed {
    pub name: String,
    pub why: &'static str,
}

/// Settings that cannot change at run time, with the reason.
const RESTART_REQUIRED: [(&str, &str); 5] = [
    ("totem.cluster_name", "it identifies the cluster's messages"),
    ("totem.transport", "the daemon selects the transport at startup"),
    ("totem.ip_version", "the daemon selects the addresses at startup"),
    ("totem.netmtu", "the daemon sets its message size at startup"),
    ("quorum.provider", "it determines how the whole cluster counts votes"),
];

/// Node-local settings within the shared sections.
const NODE_LOCAL: [&str; 3] = ["totem.keyfile", "totem.nodeid", "totem.version"];

impl Config {
    /// The settings that must match on all nodes: `totem`, `nodelist` and `quorum`, regardless of their order
    /// in the file.
    pub fn shared_settings(&self) -> Settings {
        let entries = self.cmap.iter().filter_map(|entry| {
            let key = entry.key.as_str();
            let name = match key.strip_prefix("nodelist.node.") {
                Some(rest) => {
                    let (at, name) = rest.split_once('.')?;
                    format!("{name} of node {}", self.nodes.get(at.parse::<usize>().ok()?)?.id)
                }
                None => key.to_owned(),
            };
            let common = ["totem.", "quorum.", "nodelist."].iter().any(|s| key.starts_with(s));
            let own = NODE_LOCAL.contains(&key) || key.ends_with(".bindnetaddr");
            (common && !own).then(|| (name, entry.value.to_string()))
        });
        entries.collect()
    }

    /// Host-local settings that differ in `new` and only take effect at daemon startup. They do not affect
    /// other nodes, so the rest of the reload proceeds.
    pub fn changes_for_restart(&self, new: &Config) -> Vec<&'static str> {
        let all = [
            ("system.sched_rr", self.sched_rr != new.sched_rr),
            ("system.priority", self.nice != new.nice),
            ("resources.watchdog_device", self.watchdog.device != new.watchdog.device),
            ("resources.watchdog_timeout", self.watchdog.timeout_s != new.watchdog.timeout_s),
        ];
        all.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
    }
}

/// The cluster-wide changes if `new` replaces `running` on node `me`.
///
/// # Errors
/// All changes that require a daemon restart.
pub fn changes(running: &Config, new: &Config, me: NodeId) -> Result<Vec<Change>, Vec<Fixed>> {
    let name = |config: &Config, id| config.node_name(id).unwrap_or_default().to_owned();
    let mut fixed = Vec::new();
    let mut refuse = |name: String, why| fixed.push(Fixed { name, why });
    if new.node(me).is_none() {
        let why = "the new configuration does not contain this node; to remove it, stop it and \
                   make the change on another node";
        refuse(format!("nodeid {me} of the local node"), why);
    }
    if new.totem.encrypted != running.totem.encrypted {
        refuse("encryption".into(), "encrypted and unencrypted nodes cannot communicate");
    }
    let mut found = Vec::new();
    for node in &running.nodes {
        let (before, after) = (name(running, node.id), name(new, node.id));
        if new.node(node.id).is_none() {
            found.push(Change::Removed { node: node.id, name: before });
        } else if before != after {
            let why =
                "the name identifies the node in the cluster; remove the node and add it again";
            refuse(format!("the name of node {before}"), why);
        }
    }
    let is_new = |id: NodeId| running.node(id).is_none();
    for node in new.nodes.iter().filter(|node| is_new(node.id)) {
        if running.has_abandoned(node.id) {
            let why =
                "it belongs to an abandoned node; give the new node an id that has never been used";
            refuse(format!("nodeid {}", node.id), why);
        }
        found.push(Change::Added { node: node.id, name: name(new, node.id) });
    }
    for (name, from, to) in differences(&running.shared_settings(), &new.shared_settings()) {
        if let Some((_, why)) = RESTART_REQUIRED.iter().find(|(fixed, _)| *fixed == name) {
            refuse(name, why);
        } else if !name.rsplit_once(" of node ").is_some_and(|(_, id)| {
            let id = id.parse().map(NodeId).unwrap_or_default();
            is_new(id) || new.node(id).is_none()
        }) {
            found.push(Change::Set { name, from, to });
        }
    }
    if fixed.is_empty() { Ok(found) } else { Err(fixed) }
}

/// The settings that differ, with both values.
pub fn differences(
    one: &Settings,
    other: &Settings,
) -> Vec<(String, Option<String>, Option<String>)> {
    let all: std::collections::BTreeSet<&String> = one.keys().chain(other.keys()).collect();
    let both = all.into_iter().map(|name| (name, one.get(name), other.get(name)));
    both.filter(|(_, a, b)| a != b)
        .map(|(name, a, b)| (name.clone(), a.cloned(), b.cloned()))
        .collect()
}
