//! Remembers who made each request that the CIB store or the fencer has not answered yet, so that
//! the result can be routed back.
//!
//! Invariants:
//! - A request id is never reused, and later requests have higher ids.
//! - Each result is routed at most once: finishing a request forgets it.

use std::collections::BTreeMap;

use super::Originator;

/// Who has asked the fencer to fence a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FenceOriginator {
    /// A tool, by its client id.
    Client(u64),
    /// The controller, by its own number for the request.
    Controller(u64),
}

#[derive(Default)]
pub(super) struct PendingRequests {
    last_id: u64,
    cib: BTreeMap<u64, Originator>,
    fences: BTreeMap<u64, FenceOriginator>,
}

impl PendingRequests {
    /// Registers a request to the CIB store, and returns its id.
    pub(super) fn begin_cib(&mut self, originator: Originator) -> u64 {
        let id = self.next_id();
        self.cib.insert(id, originator);
        id
    }

    pub(super) fn finish_cib(&mut self, id: u64) -> Option<Originator> {
        self.cib.remove(&id)
    }

    /// Whether the store has yet to answer a request from a matching originator.
    pub(super) fn has_cib_request(&self, matches: impl Fn(&Originator) -> bool) -> bool {
        self.cib.values().any(matches)
    }

    /// Registers a request to the fencer, and returns its id, which the fencer calls a ticket.
    pub(super) fn begin_fence(&mut self, originator: FenceOriginator) -> u64 {
        let ticket = self.next_id();
        self.fences.insert(ticket, originator);
        ticket
    }

    pub(super) fn finish_fence(&mut self, ticket: u64) -> Option<FenceOriginator> {
        self.fences.remove(&ticket)
    }

    /// The ticket of the originator's latest pending fence. There can be several, because the
    /// controller may have used the same number in an earlier term as DC.
    pub(super) fn latest_fence_of(&self, originator: FenceOriginator) -> Option<u64> {
        let mut newest_first = self.fences.iter().rev();
        newest_first.find(|(_, other)| **other == originator).map(|(ticket, _)| *ticket)
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        let id = self.last_id;
        debug_assert!(!self.cib.contains_key(&id) && !self.fences.contains_key(&id));
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_routed_once_and_its_id_is_not_reused() {
        let mut pending = PendingRequests::default();
        let id = pending.begin_cib(Originator::Client(7));
        assert_eq!(pending.finish_fence(id), None);
        assert!(matches!(pending.finish_cib(id), Some(Originator::Client(7))));
        assert!(pending.finish_cib(id).is_none());
        assert!(pending.begin_cib(Originator::Update) > id);
    }

    #[test]
    fn a_reused_controller_number_refers_to_the_latest_fence() {
        let mut pending = PendingRequests::default();
        let controller = FenceOriginator::Controller(1);
        let earlier = pending.begin_fence(controller);
        let later = pending.begin_fence(controller);
        pending.begin_fence(FenceOriginator::Client(1));
        assert_eq!(pending.latest_fence_of(controller), Some(later));

        pending.finish_fence(later);
        assert_eq!(pending.latest_fence_of(controller), Some(earlier));
    }
}
