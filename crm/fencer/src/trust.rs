//! What verification has shown about each device and node, and what fencing may therefore rely on.
//!
//! The checks of a node are dropped when it leaves the membership. Their conclusions are kept here, because
//! that is when they are needed.
//!
//! Invariants:
//! - a contradicted device is not used for that node, until a later check succeeds or its configuration changes;
//! - a device's "off" is believed without a command only if it has read the running node as "on".

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::mutant::{Mutant, mutant};

use crate::Fencer;
use crate::agent::is_bmc_agent;
use crate::device::{Configuration, Device};
use crate::fault::{Contradiction, Fault};
use crate::identity;
use crate::readiness::{Check, Refusals};

/// A device and a node.
type Pair = (String, String);

#[derive(Clone, Debug)]
enum Standing {
    /// The device has read the running node's state, in a check that took this long.
    Confirmed { takes: Option<Duration> },
    /// The device controls another host, or reads "off" for the running node.
    Contradicted { reason: Contradiction },
}

#[derive(Clone, Debug)]
struct Entry {
    standing: Standing,
    /// See [`Check::at_s`].
    at_s: u64,
}

/// The conclusions of verification. Has at most one entry for each configured device and former member.
#[derive(Debug, Default)]
pub(crate) struct Trust(BTreeMap<Pair, Entry>);

fn pair(device: &str, node: &str) -> Pair {
    (device.to_owned(), node.to_owned())
}

impl Trust {
    /// Takes a member's result. `took` is the duration of a check that has just ended, and `None` for an earlier
    /// result that is repeated for a new member.
    pub(crate) fn learn(&mut self, check: &Check, took: Option<Duration>) {
        let Some(node) = &check.target else { return };
        let standing = match &check.problem {
            None => Standing::Confirmed { takes: took },
            Some(Fault::Contradicted(reason)) => Standing::Contradicted { reason: reason.clone() },
            Some(Fault::Failed(_)) => return,
        };

        // The members' clocks may differ, so they only decide between repeated results, and never in favour of
        // the device.
        let key = pair(&check.device, node);
        if took.is_none()
            && let Some(known) = self.0.get(&key)
            && (check.problem.is_none() || check.at_s < known.at_s)
        {
            return;
        }
        self.0.insert(key, Entry { standing, at_s: check.at_s });
    }

    /// Withdraws a confirmation after a failed check: a BMC that has just restarted may read "off" wrongly.
    pub(crate) fn doubt(&mut self, device: &str, node: &str) {
        if self.contradiction(device, node).is_none() {
            self.0.remove(&pair(device, node));
        }
    }

    /// Keeps the conclusions for which `is_current(device, node)` holds.
    pub(crate) fn retain(&mut self, is_current: impl Fn(&String, &String) -> bool) {
        self.0.retain(|(device, node), _| is_current(device, node));
    }

    pub(crate) fn contradiction(&self, device: &str, node: &str) -> Option<&Contradiction> {
        match &self.0.get(&pair(device, node))?.standing {
            Standing::Contradicted { reason } => Some(reason),
            Standing::Confirmed { .. } => None,
        }
    }

    /// How long a reading of the node's power state is expected to take; `None` if it would not be believed.
    pub(crate) fn reading_takes(&self, device: &str, node: &str) -> Option<Duration> {
        match self.0.get(&pair(device, node))?.standing {
            Standing::Confirmed { takes } => Some(takes.unwrap_or_default()),
            Standing::Contradicted { .. } => {
                mutant(Mutant::ContradictedDevice).then_some(Duration::ZERO)
            }
        }
    }

    /// The contradictions as checks, for new members.
    pub(crate) fn contradictions(&self) -> Vec<Check> {
        let mut checks = Vec::new();
        for ((device, node), entry) in &self.0 {
            if let Standing::Contradicted { reason } = &entry.standing {
                checks.push(Check {
                    device: device.clone(),
                    target: Some(node.clone()),
                    lists: Vec::new(),
                    problem: Some(Fault::Contradicted(reason.clone())),
                    at_s: entry.at_s,
                });
            }
        }
        checks
    }
}

impl Fencer {
    /// The devices that must not be used for `target`, with the reasons.
    pub(crate) fn refused_devices(&self, target: &str) -> BTreeMap<String, String> {
        if mutant(Mutant::ContradictedDevice) {
            return BTreeMap::new();
        }

        let mut nodes = self.members.clone();
        nodes.insert(target.to_owned());
        self.refusals(&Vec::from_iter(nodes)).remove(target).unwrap_or_default()
    }

    /// Fencing and readiness both use this verdict.
    pub(crate) fn refusals(&self, nodes: &[String]) -> Refusals {
        let mut refusals = Refusals::new();
        self.refuse_shared_bmcs(nodes, &mut refusals);

        for Check { device, target, problem, .. } in self.trust.contradictions() {
            if let (Some(node), Some(reason)) = (target, problem) {
                refusals.entry(node).or_default().insert(device, reason.to_string());
            }
        }
        refusals
    }

    /// A BMC that is configured for two nodes controls another host for one of them. Other devices are left
    /// alone: what selects the host is only guessed from their parameters.
    fn refuse_shared_bmcs(&self, nodes: &[String], refusals: &mut Refusals) {
        let known = |name: &String| nodes.iter().find(|node| node.eq_ignore_ascii_case(name));

        for shared in self.config.shared_targets(nodes) {
            for (own, other) in [(0, 1), (1, 0)] {
                let Some(node) = known(&shared.nodes[own]) else { continue };
                let Some(other_node) = known(&shared.nodes[other]) else { continue };
                let device = &shared.devices[own];

                let other_device = &shared.devices[other];

                let is_bmc =
                    self.config.devices.get(device).is_some_and(|d| is_bmc_agent(&d.agent));
                // A BMC without a host list answers for any node, but is meant for the one that names it.
                let other_is_wrong = self.trust.contradiction(other_device, other_node).is_some()
                    || (self.config.is_assigned(device, node)
                        && !self.config.is_assigned(other_device, other_node));
                // Virtual machines on one server may share its BMC on purpose.
                let attribute = (node.clone(), identity::ATTRIBUTE.to_owned());
                let is_vouched_for = self.config.node_attributes.contains_key(&attribute);

                if is_bmc && !other_is_wrong && !is_vouched_for {
                    let reason = format!("{shared}, so {}", shared.consequence());
                    refusals.entry(node.clone()).or_default().insert(device.clone(), reason);
                }
            }
        }
    }
}

impl Configuration {
    /// Whether a host list or a fencing level names the device for the node.
    pub(crate) fn is_assigned(&self, device: &String, node: &str) -> bool {
        let hosts = self.devices.get(device).map(Device::hosts).unwrap_or_default();
        let levels = self.levels_for(node).unwrap_or_default();
        hosts.iter().any(|host| host.eq_ignore_ascii_case(node))
            || levels.iter().any(|level| level.devices.contains(device))
    }
}
