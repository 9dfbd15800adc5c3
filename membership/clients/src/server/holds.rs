//! Ensures that a process sees a node loss in its groups before it sees it through `libquorum`.
//!
//! `dlm_controld` depends on this order, which Corosync also provides. It suspends locking when a group loses
//! a member, and removes the node from the kernel when quorum reports it gone. In the opposite order, a lock
//! request in between has no destination: it is lost, or GFS2 panics the kernel.
//!
//! Writing in that order is not enough. The events use different connections, and if both are readable the
//! client reads the quorum connection first. Quorum events are therefore held until the group events have
//! been read.

use std::sync::Arc;
use std::time::{Duration, Instant};

use membership_cpg::ClientId;
use tracing::warn;

use super::Server;
use crate::client::Client;

/// How long to wait for a process to read its group events before sending the quorum events anyway.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(10);
/// Polling interval; the kernel does not signal that a socket has been drained.
pub(super) const HOLD_CHECK: Duration = Duration::from_millis(1);

/// Events held back from a connection that tracks quorum.
pub(super) struct Hold {
    until: Instant,
    /// The same process's group connections that have not been drained since the loss.
    unread: Vec<ClientId>,
    pub(super) events: Vec<Arc<Vec<u8>>>,
}

impl Server {
    /// Holds back quorum events after a node loss, once the group events are queued.
    pub(super) fn hold_quorum(&mut self, now: Instant) {
        for (id, tracker) in self.clients.iter().filter(|(_, client)| client.tracks) {
            let mut unread = self.matching_clients(|client| client.peer.pid == tracker.peer.pid);
            unread.retain(|id| self.groups.is_joined(*id));
            if !unread.is_empty() {
                let new = Hold { until: now + HOLD_MAX, unread: Vec::new(), events: Vec::new() };
                // Further losses do not extend the wait.
                self.holds.entry(*id).or_insert(new).unread = unread;
            }
        }
    }

    /// Releases the events that no longer need to be held.
    pub(super) fn release_quorum(&mut self, now: Instant) {
        let clients = &mut self.clients;
        self.holds.retain(|id, hold| {
            hold.unread.retain(|id| clients.get(id).is_some_and(Client::has_unread_events));
            let Some(tracker) = clients.get_mut(id) else { return false };
            if !hold.unread.is_empty() {
                if now < hold.until {
                    return true;
                }
                warn!(
                    "process {} ({}) did not read the node loss event of its process groups within {} s; \
                     sending the quorum notification anyway: check whether the process is hung",
                    tracker.peer.pid,
                    tracker.name,
                    HOLD_MAX.as_secs()
                );
            }
            hold.events.drain(..).for_each(|event| tracker.pass(event, 0));
            false
        });
    }
}
