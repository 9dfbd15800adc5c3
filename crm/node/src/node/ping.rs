//! The round trip behind [`crm_api::Request::Ping`].
//!
//! Scripts take a reply as proof that a node is alive, so a reply counts only if its ping was broadcast after
//! the request arrived. At most one ping per member is in flight, regardless of the number of waiters. A new
//! view fails all requests, and the tools retry.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_store::Requester;
use crm_api::{Pong, Response, exit};
use crm_controller::Phase;
use membership_base::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use super::Node;
use crate::Message;

/// Maximum number of waiting requests per node; further ones are rejected.
const WAITERS_MAX: usize = 1024;

/// Identifies a ping in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PingId {
    view: u64,
    asker: NodeId,
    number: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum PingMessage {
    Ask { id: PingId, to: NodeId },
    Answer { id: PingId, state: String },
}

/// The requests that wait on this node.
#[derive(Default)]
pub(super) struct Pings {
    waiters: Vec<Waiter>,
    /// The in-flight ping to each member.
    open: BTreeMap<NodeId, PingId>,
    count: u32,
}

struct Waiter {
    client: u64,
    who: Requester,
    node: NodeId,
    name: String,
    until: Instant,
    /// The in-flight ping was sent after the request arrived.
    asked: bool,
}

impl Pings {
    /// When [`Node::pings_timeout`] has to be called.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiters.iter().map(|waiter| waiter.until).min()
    }
}

impl Node {
    pub(super) fn ping(
        &mut self,
        now: Instant,
        client: u64,
        who: Requester,
        name: String,
        ms: u64,
    ) {
        let Some((&node, _)) = self.setup.nodes.iter().find(|(_, known)| **known == name) else {
            return self.fail(client, exit::NOSUCH, &format!("node {name} is not known"));
        };
        if node == self.setup.local {
            let pong = Pong { node: name, state: Some(self.reported_state()) };
            return self.show(client, who, Response::Pong(pong));
        }
        if !self.view.members.contains(&node) {
            return self.fail(client, exit::TIMEOUT, &format!("{name} is not a member"));
        }
        if self.pings.waiters.len() >= WAITERS_MAX {
            let reason = "too many tools are waiting for other nodes; try again in a moment";
            return self.fail(client, exit::BUSY, reason);
        }
        let until = now + Duration::from_millis(ms.min(Pong::WAIT_MAX_MS));
        self.pings.waiters.push(Waiter { client, who, node, name, until, asked: false });
        self.ping_if_due(node);
    }

    /// A DC with outstanding writes or results is about to plan again.
    fn reported_state(&self) -> String {
        let phase = match self.controller.phase() {
            Phase::DcIdle if !self.is_flushed() || !self.controller.is_idle() => Phase::DcPlanning,
            phase => phase,
        };
        phase.name().to_owned()
    }

    fn ping_if_due(&mut self, to: NodeId) {
        let pings = &mut self.pings;
        if pings.open.contains_key(&to) || pings.waiters.iter().all(|waiter| waiter.node != to) {
            return;
        }
        pings.count = pings.count.wrapping_add(1);
        let id = PingId { view: self.view.id, asker: self.setup.local, number: pings.count };
        pings.open.insert(to, id);
        pings.waiters.iter_mut().filter(|w| w.node == to).for_each(|waiter| waiter.asked = true);
        self.send(Message::Ping(PingMessage::Ask { id, to }));
    }

    pub(super) fn ping_delivered(&mut self, sender: NodeId, message: PingMessage) {
        match message {
            PingMessage::Ask { id, to } if to == self.setup.local => {
                self.send(Message::Ping(PingMessage::Answer { id, state: self.reported_state() }));
            }
            PingMessage::Answer { id, state } if self.pings.open.get(&sender) == Some(&id) => {
                self.ping_answered(sender, &state);
            }
            PingMessage::Ask { .. } | PingMessage::Answer { .. } => {}
        }
    }

    fn ping_answered(&mut self, node: NodeId, state: &str) {
        self.pings.open.remove(&node);
        let answered = self.pings.waiters.extract_if(.., |w| w.node == node && w.asked);
        for Waiter { client, who, name, .. } in answered.collect::<Vec<_>>() {
            self.show(
                client,
                who,
                Response::Pong(Pong { node: name, state: Some(state.to_owned()) }),
            );
        }
        self.ping_if_due(node);
    }

    pub(super) fn pings_view_changed(&mut self) {
        self.pings.open.clear();
        self.fail_pings(|_| true);
    }

    pub(super) fn pings_timeout(&mut self, now: Instant) {
        self.fail_pings(|waiter| waiter.until <= now);
    }

    fn fail_pings(&mut self, is_due: impl Fn(&Waiter) -> bool) {
        let due: Vec<Waiter> = self.pings.waiters.extract_if(.., |waiter| is_due(waiter)).collect();
        for Waiter { client, name, .. } in due {
            self.fail(client, exit::TIMEOUT, &format!("{name} did not respond"));
        }
    }
}
