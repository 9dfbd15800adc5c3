//! Which key belongs to which node.

use std::process::{Command, Stdio};

use md5::{Digest, Md5};

use super::Key;
use super::disks::SharedDisk;
use super::options::Options;

/// Where a node that was unfenced keeps its key, and the names of its disks, until it restarts.
/// `fence_scsi` and its script for the watchdog daemon use the same files.
const KEY_FILE: &str = "/var/run/cluster.key";
const DISKS_FILE: &str = "/var/run/cluster.dev";

/// What the keys are made of.
#[derive(Debug, PartialEq, Eq)]
struct Cluster {
    name: String,
    /// For each node in the order of `corosync.conf`: its names and addresses.
    nodes: Vec<Vec<String>>,
    /// The place of this node.
    local: Option<usize>,
}

impl Cluster {
    /// From the output of `corosync-cmapctl`: lines such as `nodelist.node.0.name (str) = alpha`.
    fn parse(text: &str) -> Cluster {
        let mut cluster = Cluster { name: String::new(), nodes: Vec::new(), local: None };
        for line in text.lines() {
            let Some((name, value)) = line.split_once(" = ") else { continue };
            let name = name.split(' ').next().unwrap_or_default();
            let value = value.trim();
            if name == "totem.cluster_name" {
                cluster.name = value.to_owned();
            } else if name == "nodelist.local_node_pos" {
                cluster.local = value.parse().ok();
            } else if let Some((place, of)) =
                name.strip_prefix("nodelist.node.").and_then(|rest| rest.split_once('.'))
                && (of == "name" || of.starts_with("ring") && of.ends_with("_addr"))
                && let Ok(place) = place.parse::<usize>()
                && place < NODES_MAX
            {
                if cluster.nodes.len() <= place {
                    cluster.nodes.resize(place + 1, Vec::new());
                }
                // The name comes first.
                let at = if of == "name" { 0 } else { cluster.nodes[place].len() };
                cluster.nodes[place].insert(at, value.to_owned());
            }
        }
        cluster
    }

    /// The key of a node: four digits of the cluster's name as a hash, and four of the node's name or
    /// its place.
    fn key(&self, node: &str, hashed: bool) -> Result<Key, String> {
        if self.name.is_empty() {
            return Err("the cluster has no name: set cluster_name in corosync.conf".to_owned());
        }
        let own = match hashed {
            true => hash(node),
            false => {
                let named =
                    self.nodes.iter().position(|names| names.first().is_some_and(|n| n == node));
                let place = named.or_else(|| {
                    self.nodes.iter().position(|names| names.iter().any(|n| n == node))
                });
                let unknown = || format!("the node {node} is not in the nodelist of corosync.conf");
                format!("{:04}", place.ok_or_else(unknown)?)
            }
        };
        let text = format!("{}{own}", hash(&self.name));
        Key::parse(&text).ok_or_else(|| format!("the node {node} has no valid key ({text})"))
    }

    /// The keys with which a node may be registered. Release 0.1.0 derived the key from the plug, which differs
    /// from the name with `pcmk_host_map`, and that registration outlasts an upgrade.
    fn possible_keys(&self, node: &str, plug: &str, hashed: bool) -> Result<Vec<Key>, String> {
        let key = self.key(node, hashed)?;
        let is_taken = |former: &Key| {
            let mut names = self.nodes.iter().filter_map(|names| names.first());
            *former == key || names.any(|name| self.key(name, hashed) == Ok(*former))
        };
        let former =
            self.key(plug, hashed).ok().filter(|former| !plug.is_empty() && !is_taken(former));
        Ok([key].into_iter().chain(former).collect())
    }

    /// The key of this node.
    fn local_key(&self, hashed: bool) -> Result<Key, String> {
        let names = self.local.and_then(|place| self.nodes.get(place));
        let name = names.and_then(|names| names.first());
        self.key(name.ok_or("this node is not in the nodelist of corosync.conf")?, hashed)
    }
}

/// More than a cluster can have.
const NODES_MAX: usize = 10_000;

/// The first four digits of a hash.
fn hash(text: &str) -> String {
    let [first, second, ..]: [u8; 16] = Md5::digest(text).into();
    format!("{first:02x}{second:02x}")
}

fn cluster(options: &Options) -> Result<Cluster, String> {
    let mut text = String::new();
    for key in ["totem.cluster_name", "nodelist"] {
        let mut command = match &options.cmap_path {
            Some(path) => Command::new(path),
            None => {
                let mut own = Command::new("/proc/self/exe");
                own.arg("corosync-cmapctl");
                own
            }
        };
        let output = command
            .arg(key)
            .stdin(Stdio::null())
            .stderr(Stdio::inherit())
            .output()
            .map_err(|error| format!("cannot run corosync-cmapctl: {error}"))?;
        text.push_str(&String::from_utf8_lossy(&output.stdout));
    }
    Ok(Cluster::parse(&text))
}

/// The key of the node that the action is about.
pub(super) fn of_target(options: &Options) -> Result<Key, String> {
    all_of_target(options).map(|keys| keys[0])
}

/// The same, followed by any other key with which it may be registered.
pub(super) fn all_of_target(options: &Options) -> Result<Vec<Key>, String> {
    match (options.key, options.node.as_str()) {
        (Some(key), _) => Ok(vec![key]),
        (None, "") => Err("the node is missing: set plug or key".to_owned()),
        (None, node) => cluster(options)?.possible_keys(node, &options.plug, options.hashed),
    }
}

/// The key with which this node was unfenced last, if it was since its start.
pub(super) fn last() -> Option<Key> {
    std::fs::read_to_string(KEY_FILE).ok().as_deref().and_then(Key::parse)
}

/// The key with which this node is registered.
pub(super) fn own(options: &Options) -> Result<Key, String> {
    last().map_or_else(|| cluster(options)?.local_key(options.hashed), Ok)
}

/// Keeps the key of this node and the names of its disks.
pub(super) fn remember(key: Key, disks: &[SharedDisk]) -> Result<(), String> {
    let names: String = disks.iter().map(|disk| format!("{}\n", disk.name())).collect();
    for (path, content) in [(KEY_FILE, format!("{:x}\n", key.0)), (DISKS_FILE, names)] {
        std::fs::write(path, content).map_err(|error| format!("cannot write {path}: {error}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
