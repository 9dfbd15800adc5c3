//! Maps nodes to reservation keys.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use common_disks::DerivedKeys;
use md5::{Digest, Md5};

use super::Key;
use super::disks::SharedDisk;
use super::options::Options;

/// Files in which an unfenced node stores its key and disk names until reboot. `fence_scsi` and its watchdog
/// script use the same files.
const KEY_FILE: &str = "/var/run/cluster.key";
const DISKS_FILE: &str = "/var/run/cluster.dev";
/// Where other builds of `fence_scsi` than Debian 12's keep the key.
const UPSTREAM_KEY_FILE: &str = "/var/run/cluster/fence_scsi.key";

/// The inputs for key derivation.
#[derive(Debug, PartialEq, Eq)]
struct Cluster {
    name: String,
    /// For each node in the order of `corosync.conf`: its names and addresses.
    nodes: Vec<Vec<String>>,
    /// This node's index.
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

    /// A node's key: four digits of the cluster name's hash, and four from the node's name or index.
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

    /// All keys that a node may be registered with. Release 0.1.0 derived the key from the plug, which
    /// differs from the name with `pcmk_host_map`, and such a registration survives an upgrade.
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

/// Upper bound that no cluster reaches.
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
            .stdout(Stdio::piped())
            .spawn()
            .and_then(common_fs::bounded::wait_with_output)
            .map_err(|error| format!("cannot run corosync-cmapctl: {error}"))?;
        text.push_str(&String::from_utf8_lossy(&output.stdout));
    }
    Ok(Cluster::parse(&text))
}

/// The target node's key.
pub(super) fn of_target(options: &Options) -> Result<Key, String> {
    all_of_target(options).map(|keys| keys[0])
}

/// The target node's key, followed by any other key it may be registered with.
pub(super) fn all_of_target(options: &Options) -> Result<Vec<Key>, String> {
    match (options.key, options.node.as_str()) {
        (Some(key), _) => Ok(vec![key]),
        (None, "") => Err("no node is specified: set plug or key".to_owned()),
        (None, node) => cluster(options)?.possible_keys(node, &options.plug, options.hashed),
    }
}

/// The key with which this node was last unfenced since boot, if any.
pub(super) fn last() -> Option<Key> {
    let written_at = |file: &&str| std::fs::metadata(file).and_then(|found| found.modified()).ok();
    let newest = [UPSTREAM_KEY_FILE, KEY_FILE].into_iter().max_by_key(written_at)?;
    Key::parse(&std::fs::read_to_string(newest).ok()?)
}

pub(super) fn derived(options: &Options) -> Result<BTreeMap<String, DerivedKeys>, String> {
    let cluster = cluster(options)?;
    let mut all = BTreeMap::new();
    for name in cluster.nodes.iter().filter_map(|names| names.first()) {
        if let (Ok(Key(by_position)), Ok(Key(by_name))) =
            (cluster.key(name, false), cluster.key(name, true))
        {
            all.insert(name.clone(), DerivedKeys { by_position, by_name });
        }
    }
    Ok(all)
}

/// The key with which this node is registered.
pub(super) fn own(options: &Options) -> Result<Key, String> {
    last().map_or_else(|| cluster(options)?.local_key(options.hashed), Ok)
}

/// Stores this node's key and disk names.
pub(super) fn remember(key: Key, disks: &[SharedDisk]) -> Result<(), String> {
    let names: String = disks.iter().map(|disk| format!("{}\n", disk.name())).collect();
    for (path, content) in [(KEY_FILE, format!("{:x}\n", key.0)), (DISKS_FILE, names)] {
        common_fs::volatile::write(path, content)
            .map_err(|error| format!("cannot write {path}: {error}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
