//! The trials that this node wants, until each has had its turn. The cluster runs one at a time.

use std::collections::VecDeque;

use super::trial::Cause;

/// More tools than this are told to try again. The node's own wishes are bounded by the number of servers.
const CLIENTS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) server: String,
    pub(super) cause: Cause,
    /// The tool that waits for the report.
    pub(super) client: Option<u64>,
}

#[derive(Default)]
pub(super) struct Orders {
    waiting: VecDeque<Order>,
    /// The order that has been sent to the members, with its number. It stays here while its trial runs.
    proposed: Option<(u64, Order)>,
    last_number: u64,
}

impl Orders {
    /// Returns false if there are too many.
    pub(super) fn add(&mut self, order: Order) -> bool {
        let clients = self.waiting.iter().filter(|one| one.client.is_some()).count();
        if order.client.is_some() && clients >= CLIENTS_MAX {
            return false;
        }
        if !self.waiting.contains(&order) {
            self.waiting.push_back(order);
        }
        true
    }

    pub(super) fn has_for(&self, id: &str) -> bool {
        let proposed = self.proposed.iter().map(|(_, order)| order);
        proposed.chain(&self.waiting).any(|order| order.server == id)
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The next order with its number, unless one is under way.
    pub(super) fn propose(&mut self) -> Option<(u64, Order)> {
        if self.proposed.is_some() {
            return None;
        }
        self.last_number += 1;
        self.proposed = Some((self.last_number, self.waiting.pop_front()?));
        self.proposed.clone()
    }

    /// Call if another node's trial has begun first.
    pub(super) fn postpone(&mut self) {
        if let Some(order) = self.end() {
            self.waiting.push_front(order);
        }
    }

    pub(super) fn end(&mut self) -> Option<Order> {
        self.proposed.take().map(|(_, order)| order)
    }
}
