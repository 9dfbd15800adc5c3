//! Ends the agents of fences that are no longer needed, so that they send nothing more.

use membership_base::Incarnation;

use crate::operation::Target;
use crate::{Effect, Fencer, Message, OperationId, Proof, Record, RunFor, State, proof_by};

impl Fencer {
    /// Recalls the selected operations that this node owns, unless they have other requesters.
    pub(crate) fn recall(&mut self, has_rejoined: impl Fn(&Record) -> bool, target: Target) {
        let mut running = Vec::new();
        for (id, operation) in &mut self.owned {
            if self.pending.get(id).is_some_and(&has_rejoined) && !self.shared.contains(id) {
                running.extend(operation.recall(target).map(|executor| (id.clone(), executor)));
            }
        }

        for (id, executor) in running {
            if executor == self.local {
                self.end_attempts(&id);
            } else {
                self.effects.push_back(Effect::Broadcast(Message::Recall { id }));
            }
        }
    }

    pub(crate) fn joined(&mut self, node: &str, incarnation: Incarnation, has_rebooted: bool) {
        let is_unharmed = |record: &Record| {
            record.target == node
                && (!has_rebooted || record.incarnation.is_none_or(|meant| meant == incarnation))
        };
        self.recall(is_unharmed, Target::Unharmed);
    }

    /// Ends this member's agents for a fence that a watchdog or an operator has completed. A BMC that answers later
    /// must not get a power-off for a node that is booting, or has been repaired.
    pub(crate) fn end_late_attempts(&mut self, record: &Record) {
        let is_overtaken = record.state == State::Done
            && matches!(self.proof_of(record), Proof::Watchdog | Proof::Operator);
        if is_overtaken {
            self.end_attempts(&record.id);
        }
    }

    /// What the operation rests on, if it has succeeded.
    pub fn proof_of(&self, record: &Record) -> Proof {
        let device = record.device.as_ref().and_then(|id| self.config.devices.get(id));
        proof_by(record.device.as_deref(), device.map(|device| device.agent.as_str()))
    }

    /// Ends the operation's agent, if that runs on this node.
    pub(crate) fn end_attempts(&mut self, operation: &OperationId) {
        self.drop_held_attempts(operation);
        for (run, purpose) in &self.running {
            if matches!(purpose, RunFor::Attempt { id, .. } if id == operation) {
                self.effects.push_back(Effect::EndRun { run: *run });
            }
        }
    }
}
