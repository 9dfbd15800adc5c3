//! Reports what is wrong with peers that are running.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::peers::Peer;
use super::{Effect, Totem};

/// A fault is reported once two checks in a row have found it, because joining nodes have partial contact.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A partial fault of a peer, or of the network to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It is kept out after repeated evictions.
    Flapping,
    /// It is kept out because most of its packets are lost.
    Lossy,
    /// It is kept out because it gets heartbeats, but not messages or tokens.
    Stalling,
    /// It cannot join, because it lacks contact with this member in at least one direction.
    CutOffFrom(NodeId),
    /// It is a member, but this link carries smaller datagrams to it than it did, or than it does to others.
    SmallMtu { link: u8, datagram: usize },
}

#[derive(Default)]
pub(crate) struct Faults {
    check_at: Instant,
    found: BTreeMap<NodeId, Fault>,
    reported: BTreeMap<NodeId, Fault>,
    /// The largest datagram that each link has carried to any peer.
    largest: BTreeMap<u8, usize>,
}

impl Totem {
    pub(super) fn report_faults(&mut self) {
        if self.now < self.faults.check_at {
            return;
        }
        self.faults.check_at = self.now + CHECK_INTERVAL;

        let most = self.settings.datagram;
        for link in self.peers.values().flat_map(|peer| &peer.links) {
            let largest = self.faults.largest.entry(link.number).or_default();
            *largest = link.path.usable(most).max(*largest).min(most);
        }

        let found =
            self.peers.values().filter_map(|peer| Some((peer.id, self.fault_of(peer)?))).collect();
        let mut lasting = std::mem::replace(&mut self.faults.found, found);
        lasting.retain(|node, fault| self.faults.found.get(node) == Some(fault));
        if lasting != self.faults.reported {
            self.faults.reported.clone_from(&lasting);
            self.effects.push_back(Effect::Faults(lasting));
        }
    }

    fn fault_of(&self, peer: &Peer) -> Option<Fault> {
        if self.ring.contains(peer.id) {
            return self.small_mtu(peer);
        }
        if let Some(fault) = peer.conduct.quarantined_for() {
            return Some(fault);
        }
        if !peer.is_present() || !self.is_majority(self.ring.members.len()) {
            return None;
        }

        let member =
            self.ring.members.iter().find(|member| !self.are_connected(**member, peer.id))?;
        Some(Fault::CutOffFrom(*member))
    }

    fn small_mtu(&self, peer: &Peer) -> Option<Fault> {
        for link in peer.links.iter().filter(|link| link.up) {
            let Some(datagram) = link.path.known(self.settings.datagram) else { continue };
            // If the largest probe was lost by chance, the search ends one byte below it.
            if datagram + 1 < *self.faults.largest.get(&link.number)? {
                return Some(Fault::SmallMtu { link: link.number, datagram });
            }
        }
        None
    }
}
