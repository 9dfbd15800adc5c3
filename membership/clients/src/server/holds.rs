//! A process hears of a lost node from its groups first, and from `libquorum` only after that.
//!
//! `dlm_controld` depends on this order, which Corosync keeps too. It stops locking when a group loses a
//! member, and takes the node from the kernel when quorum reports it gone. The other way round, a request
//! for a lock has nowhere to go in between: it is lost, or GFS2 has a kernel panic.
//!
//! Writing in that order is not enough: these are different connections, and of two that are readable the
//! program takes the one for quorum first. So the groups' events have to be read before the others are written.

use std::sync::Arc;
use std::time::{Duration, Instant};

use membership_cpg::ClientId;
use tracing::warn;

use super::Server;
use crate::client::Client;

/// How long a process may take to read. After that it is told about quorum anyway.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(10);
/// How often to check: the system does not report that a connection has been read.
pub(super) const HOLD_CHECK: Duration = Duration::from_millis(1);

/// Events for a connection that tracks quorum, which are not written yet.
pub(super) struct Hold {
    until: Instant,
    /// The same process's connections to groups, as far as they have not been read since the loss.
    unread: Vec<ClientId>,
    pub(super) events: Vec<Arc<Vec<u8>>>,
}

impl Server {
    /// A node is lost, and the groups have their events about it. Holds back those about quorum.
    pub(super) fn hold_quorum(&mut self, now: Instant) {
        for (id, tracker) in self.clients.iter().filter(|(_, client)| client.tracks) {
            let mut unread = self.those(|client| client.peer.pid == tracker.peer.pid);
            unread.retain(|id| self.groups.is_joined(*id));
            if !unread.is_empty() {
                let new = Hold { until: now + HOLD_MAX, unread: Vec::new(), events: Vec::new() };
                // Further losses do not extend the wait.
                self.holds.entry(*id).or_insert(new).unread = unread;
            }
        }
    }

    /// Passes on what has been held back for long enough.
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
                    "process {} ({}) has not read within {} s that its process groups have lost a node, \
                     and is told about quorum anyway: check whether it hangs",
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
