//! The barrier behind [`crm_api::Request::AwaitIdle`].
//!
//! The node that receives the request starts a round with a probe. The total order puts the probe after every
//! previously acknowledged change of the CIB or of a node attribute, so its position identifies the CIB
//! version that the DC must have seen. Each member answers once its own reactions to earlier messages have
//! been delivered. The DC answers last, once it is idle as well.
//!
//! A member may react to a controller request after it has answered. A round therefore releases its waiters
//! only if no controller message was delivered during it; otherwise another round follows. A new view cancels
//! all rounds, and the nodes that have waiters start new ones.
//!
//! A node runs one round at a time, regardless of the number of waiters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crm_api::{Idle, Response, exit};
use membership_base::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use super::Node;
use crate::Message;

/// Maximum number of waiting requests per node; further ones are rejected.
const WAITERS_MAX: usize = 1024;

/// The messages of a round. They are valid only in the view that they name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum BarrierMessage {
    /// Starts a round of the sender.
    Probe { view: u64 },
    /// The sender has nothing left to do or to report. The DC's answer ends the round.
    Quiet { view: u64, asker: NodeId },
}

/// The waiters of this node, and the rounds of all members.
#[derive(Default)]
pub(super) struct Barrier {
    waiters: Vec<Waiter>,
    /// This node has sent a probe in this view, and its round has not ended.
    probing: bool,
    /// The open rounds, by the member that started them.
    rounds: BTreeMap<NodeId, Round>,
}

struct Waiter {
    client: u64,
    until: Instant,
    /// The current probe was sent after the request arrived.
    probed: bool,
}

#[derive(Default)]
struct Round {
    /// The members whose answers have been delivered.
    quiet: BTreeSet<NodeId>,
    /// This node has sent its answer.
    answered: bool,
    /// A controller message was delivered after the probe.
    disturbed: bool,
}

impl Barrier {
    pub(super) fn view_changed(&mut self) {
        self.rounds.clear();
        self.probing = false;
    }

    pub(super) fn controller_message(&mut self, message: &crm_controller::Message) {
        if !matches!(message, crm_controller::Message::Load(_)) {
            self.rounds.values_mut().for_each(|round| round.disturbed = true);
        }
    }

    /// When [`Node::barrier_timeout`] has to be called.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiters.iter().map(|waiter| waiter.until).min()
    }
}

impl Node {
    pub(super) fn await_idle(&mut self, now: Instant, client: u64, timeout_ms: u64) {
        if self.barrier.waiters.len() >= WAITERS_MAX {
            let reason = "too many tools are waiting for the cluster; try again in a moment";
            return self.fail(client, exit::BUSY, reason);
        }
        let until = now + Duration::from_millis(timeout_ms.min(Idle::WAIT_MAX_MS));
        self.barrier.waiters.push(Waiter { client, until, probed: false });
    }

    pub(super) fn barrier_delivered(&mut self, sender: NodeId, message: BarrierMessage) {
        match message {
            BarrierMessage::Probe { view } if view == self.view.id => {
                self.barrier.rounds.insert(sender, Round::default());
            }
            BarrierMessage::Quiet { view, asker } if view == self.view.id => {
                if self.dc() == Some(sender) {
                    self.end_round(asker);
                } else if let Some(round) = self.barrier.rounds.get_mut(&asker) {
                    round.quiet.insert(sender);
                }
            }
            BarrierMessage::Probe { .. } | BarrierMessage::Quiet { .. } => {}
        }
    }

    fn end_round(&mut self, asker: NodeId) {
        let Some(round) = self.barrier.rounds.remove(&asker) else { return };
        if asker == self.setup.local {
            self.barrier.probing = false;
            if !round.disturbed {
                self.release_waiters(&Idle::Reached, |waiter| waiter.probed);
            }
        }
    }

    /// Sends the probe and the answers that are due. The machines must have no effects left.
    pub(super) fn advance_barrier(&mut self) {
        if self.only_votes() || self.view.members.is_empty() {
            return;
        }
        let view = self.view.id;
        if !self.barrier.probing && !self.barrier.waiters.is_empty() {
            self.barrier.probing = true;
            self.barrier.waiters.iter_mut().for_each(|waiter| waiter.probed = true);
            self.send(Message::Barrier(BarrierMessage::Probe { view }));
        }
        if self.barrier.rounds.values().all(|round| round.answered) || !self.is_quiet() {
            return;
        }
        let local = self.setup.local;
        let is_dc = self.dc() == Some(local);
        let mut due = Vec::new();
        for (asker, round) in &mut self.barrier.rounds {
            let is_done = |member: &NodeId| {
                *member == local || round.quiet.contains(member) || self.voters.contains(*member)
            };
            if !round.answered && (!is_dc || self.view.members.iter().all(is_done)) {
                round.answered = true;
                due.push(*asker);
            }
        }
        for asker in due {
            self.send(Message::Barrier(BarrierMessage::Quiet { view, asker }));
        }
    }

    /// Whether this node has nothing left to do or to report.
    fn is_quiet(&self) -> bool {
        // The DC does not know the probes of a restarted daemon. It does know recurring operations.
        let is_running = self.pending_operations().any(|operation| {
            let is_in_background =
                operation.params.iter().any(|(name, _)| name == "CRM_meta_in_background");
            operation.interval_ms == 0 && !is_in_background
        });
        self.is_synced() && self.controller.is_idle() && self.is_flushed() && !is_running
    }

    pub(super) fn barrier_timeout(&mut self, now: Instant) {
        if self.barrier.deadline().is_none_or(|until| until > now) {
            return;
        }
        let what = self.controller.waits_for().unwrap_or_else(|| match self.dc() {
            Some(_) => "the DC to finish its work".to_owned(),
            None => "the election of a DC".to_owned(),
        });
        let who =
            if self.view.quorate { "the cluster" } else { "this partition has no quorum, and" };
        let busy = Idle::Busy(format!("{who} is waiting for {what}"));
        self.release_waiters(&busy, |waiter| waiter.until <= now);
    }

    fn release_waiters(&mut self, result: &Idle, is_due: impl Fn(&Waiter) -> bool) {
        let due: Vec<Waiter> =
            self.barrier.waiters.extract_if(.., |waiter| is_due(waiter)).collect();
        for waiter in due {
            self.reply(waiter.client, Response::Idle(result.clone()));
        }
    }
}
