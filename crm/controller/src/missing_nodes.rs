//! The DC's grace period for missing nodes.
//!
//! No plan is made while a missing node may still return (see `Cluster::awaited`). Meanwhile its fence device
//! is polled: if the node is powered off, it cannot return, and the grace period ends early.
//!
//! When a switch fails, every node is the DC of its own partition. So a device is polled only where its answer can
//! lead to a decision: otherwise 32 nodes would start 992 agents each second.

use std::time::Duration;

use membership_base::{Instant, NodeId};

use crate::cluster::Cluster;
use crate::{Effect, Level};

/// Polling interval for the power state of a missing node.
const POWER_CHECK: Duration = Duration::from_secs(1);

/// How many missing nodes a minority asks about at a time. It can act early only if all are off, so one that is on
/// makes the other answers useless. Two cover a cluster of three nodes at once.
pub const MINORITY_QUERIES_MAX: usize = 2;

fn queries_max(cluster: &Cluster) -> usize {
    if cluster.view.quorate {
        usize::MAX
    } else if cluster.options.ignores_quorum || cluster.options.ends_without_quorum {
        MINORITY_QUERIES_MAX
    } else {
        0
    }
}

/// The nodes that the DC waits for.
#[derive(Default)]
pub(crate) struct MissingNodes {
    nodes: Vec<NodeId>,
    /// Time of the next update; `None` if no node is awaited.
    timer: Option<Instant>,
    check_at: Instant,
}

impl MissingNodes {
    /// When to call [`MissingNodes::update`] again; `None` if plans can be made.
    pub(crate) fn timer(&self) -> Option<Instant> {
        self.timer
    }

    /// Updates the set of missing nodes from the cluster state. New ones are reported immediately.
    pub(crate) fn update(&mut self, now: Instant, cluster: &Cluster) -> Vec<Effect> {
        let Some((nodes, until)) = cluster.awaited(now) else {
            *self = MissingNodes::default();
            return Vec::new();
        };
        let is_new = nodes.iter().any(|node| !self.nodes.contains(node));
        let mut effects = Vec::new();
        if is_new || self.check_at <= now {
            self.check_at = now + POWER_CHECK;
            let names = nodes.iter().map(|node| cluster.name(*node).to_owned());
            let names: Vec<String> = names.collect();
            let left = until.since(now);
            if is_new {
                let or_until = match queries_max(cluster) {
                    0 => "",
                    _ => ", or until a fence device reports that its node is off",
                };
                let text = format!(
                    "missing: {}; recovery is delayed for up to {:.1} s{or_until}",
                    names.join(", "),
                    left.as_secs_f64()
                );
                effects.push(Effect::Log(Level::Notice, text));
            }
            let timeout_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            let check = |target| Effect::CheckPower { target, timeout_ms };
            effects.extend(names.into_iter().take(queries_max(cluster)).map(check));
        }
        self.nodes = nodes;
        self.timer = Some(until.min(self.check_at));
        effects
    }
}
