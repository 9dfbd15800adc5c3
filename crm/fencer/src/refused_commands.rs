//! Remembers the devices that have refused to fence a node. A status query cannot show that.
//!
//! The owner of an operation sees the results of its commands, and stores them in a node attribute, so that they
//! outlast every daemon. They decide only readiness: a fence still tries the device.
//!
//! Invariants:
//! - a failed command counts only if the device was known to answer. A BMC without power has refused nothing;
//! - only a command that succeeds ends a refusal;
//! - the attribute is written only while its node is up or fenced, so two partitions never write it against each other.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::WATCHDOG_AGENT;

use crate::device::Configuration;
use crate::{AgentFailure, Cause, Effect, Fencer, OperationId, State};

/// The permanent node attribute with the ids of the devices whose last command to fence the node has failed.
pub const REFUSED_ATTRIBUTE: &str = "fence-refused";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Obeyed,
    Refused,
}

/// What this member has learned and not yet stored. Has at most one entry for each node and device.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    /// The devices that have answered their last query about a missing node, as (node, device).
    answering: BTreeSet<(String, String)>,
    /// By node and device.
    outcomes: BTreeMap<String, BTreeMap<String, Outcome>>,
}

impl Commands {
    pub(crate) fn note_query(&mut self, node: &str, device: &str, has_answered: bool) {
        let pair = (node.to_owned(), device.to_owned());
        if has_answered {
            self.answering.insert(pair);
        } else {
            self.answering.remove(&pair);
        }
    }

    /// An answer says nothing about a later outage of the node.
    pub(crate) fn forget_queries(&mut self, is_over: impl Fn(&String) -> bool) {
        self.answering.retain(|(node, _)| !is_over(node));
    }
}

impl Configuration {
    /// See [`REFUSED_ATTRIBUTE`].
    pub(crate) fn refusing_devices(&self, node: &str) -> BTreeSet<&str> {
        let value = self.node_attributes.get(&(node.to_owned(), REFUSED_ATTRIBUTE.to_owned()));
        value.into_iter().flat_map(|ids| ids.split_whitespace()).collect()
    }
}

impl Fencer {
    /// Notes the result of an attempt, before its operation gets it.
    pub(crate) fn note_command(
        &mut self,
        id: &OperationId,
        attempt: u64,
        failure: Option<&AgentFailure>,
    ) {
        let Some(operation) = self.owned.get(id) else { return };
        let commanded = operation.commanded_device(attempt);
        let Some(device) = commanded.and_then(|id| self.config.devices.get(id)) else { return };
        // These only wait for something that the node does.
        if device.agent == WATCHDOG_AGENT || device.listens_for_dumps() {
            return;
        }

        let target = operation.target();
        let is_answering = if operation.is_for_missing() {
            self.commands.answering.contains(&(target.to_owned(), device.id.clone()))
        } else {
            self.members.contains(target) && !self.fails_here(&device.id)
        };
        let has_run =
            |failure: &AgentFailure| failure.code.is_some() || failure.cause == Cause::TimedOut;
        let outcome = match failure {
            None => Outcome::Obeyed,
            Some(failure) if is_answering && has_run(failure) => Outcome::Refused,
            Some(_) => return,
        };

        let of_target = self.commands.outcomes.entry(target.to_owned()).or_default();
        of_target.insert(device.id.clone(), outcome);
    }

    /// Whether the node's latest operation has cut it off.
    fn is_fenced(&self, node: &str) -> bool {
        let latest = self.history().filter(|record| record.target == node).last();
        latest.is_some_and(|record| record.state == State::Done && record.action.cuts_off())
    }

    /// Stores the outcomes for the nodes that are up or fenced. Any other is tried again, also by a later daemon.
    pub(crate) fn store_commands(&mut self) {
        let is_due = |node: &&String| {
            (self.verified_nodes().any(|up| up == *node) || self.is_fenced(node))
                && self.pending.values().all(|record| record.target != **node)
        };
        let due: Vec<String> = self.commands.outcomes.keys().filter(is_due).cloned().collect();

        for target in due {
            let outcomes = self.commands.outcomes.remove(&target).unwrap_or_default();
            let stored = self.config.refusing_devices(&target);
            let mut refusing = stored.clone();
            for (device, outcome) in &outcomes {
                match outcome {
                    Outcome::Obeyed => refusing.remove(device.as_str()),
                    Outcome::Refused => refusing.insert(device),
                };
            }

            if refusing != stored {
                let devices = Vec::from_iter(refusing).join(" ");
                self.effects.push_back(Effect::RecordRefusals { target, devices });
            }
        }
    }
}
