//! Detects daemons that have exited on a running host, which answers heartbeats with "port unreachable".
//!
//! Such replies can be forged. They therefore count only for a node that the members have already evicted as
//! silent, and only if they recur after the time a daemon needs to restart. Hosts rate-limit these replies to
//! one per second after an initial burst.

use std::time::Duration;

use membership_base::NodeId;

use super::peers::Liveness;
use super::{Effect, Totem};

/// Time within which a restarted daemon is listening again, even on a busy host. Just under two seconds, so
/// that the reply two seconds after the first one counts.
const RESTART: Duration = Duration::from_millis(1900);

impl Totem {
    pub(crate) fn on_port_closed(&mut self, node: NodeId) {
        let now = self.now;
        let Some(peer) = self.peers.get_mut(&node).filter(|peer| !peer.left) else { return };
        let since = *peer.closed_since.get_or_insert(now);
        if peer.liveness == Liveness::Dead && !peer.ended && now.since(since) >= RESTART {
            peer.ended = true;
            self.effects.push_back(Effect::Ended(node));
        }
    }
}
