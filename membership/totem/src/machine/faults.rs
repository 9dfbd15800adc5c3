//! Reports what is wrong with peers that are running.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Instant, NodeId};

use super::peers::{LOSES_MUCH_PER_MILLE, Peer};
use super::{Effect, Totem};
use crate::link_watch::BadLinks;
use crate::seal::Reject;

/// A fault is reported once two checks in a row have found it, because joining nodes have partial contact.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A partial fault of a peer, or of the network to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Its process keeps being paused. That explains its lost packets and absences too.
    Starved,
    /// The same, and it is no member.
    StarvedOut,
    /// It is kept out after repeated evictions.
    Flapping,
    /// It is kept out because most of its packets are lost.
    Lossy,
    /// It is kept out because it gets heartbeats, but not messages or tokens.
    Stalling,
    /// It cannot join, because it lacks contact with this member in at least one direction.
    CutOffFrom(NodeId),
    /// Its ring cannot merge with ours, which is a minority, because it lacks contact with this member.
    BlocksMerge(NodeId),
    /// A second host sends in its name. Reported about the local node, that host is this one.
    Duplicate,
    /// Its datagrams are rejected, because it has another key, cluster name or encryption setting.
    Mismatch(Reject),
    /// It is a member, but this link carries smaller datagrams to it than it did, or than it does to others.
    SmallMtu { link: u8, datagram: usize },
    /// It is a member, but some links to it have failed or lose packets.
    Links(BadLinks),
}

#[derive(Default)]
pub(crate) struct Faults {
    check_at: Instant,
    found: BTreeMap<NodeId, Fault>,
    reported: BTreeMap<NodeId, Fault>,
    /// The largest datagram that each link has carried to any peer.
    largest: BTreeMap<u8, usize>,
}

impl Faults {
    pub(super) fn has_reported(&self, node: NodeId) -> bool {
        self.reported.contains_key(&node)
    }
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

        let mut found: BTreeMap<NodeId, Fault> =
            self.peers.values().filter_map(|peer| Some((peer.id, self.fault_of(peer)?))).collect();
        for (ours, theirs) in self.pairs_that_block_merges() {
            found.entry(theirs).or_insert(Fault::BlocksMerge(ours));
        }
        if self.is_identity_taken() && !self.is_admitted() {
            found.insert(self.me, Fault::Duplicate);
        }

        let mut lasting = std::mem::replace(&mut self.faults.found, found);
        lasting.retain(|node, fault| self.faults.found.get(node) == Some(fault));
        if lasting != self.faults.reported {
            self.faults.reported.clone_from(&lasting);
            self.effects.push_back(Effect::Faults(lasting));
        }
    }

    fn fault_of(&self, peer: &Peer) -> Option<Fault> {
        if peer.rivals.has_duplicate(self.now) {
            return Some(Fault::Duplicate);
        }
        let is_kept_out = peer.conduct.quarantined_for().is_some();
        if peer.is_starved(self.now) && (peer.is_present() || is_kept_out) {
            let is_member = self.ring.contains(peer.id);
            return Some(if is_member { Fault::Starved } else { Fault::StarvedOut });
        }
        if self.ring.contains(peer.id) {
            let links = peer.links.iter().map(|link| (link.number, &link.watch));
            return BadLinks::among(links).map(Fault::Links).or_else(|| self.small_mtu(peer));
        }
        if let Some((reject, at)) = peer.mismatch
            && !peer.is_present()
            && self.now.since(at) < CHECK_INTERVAL + self.round()
        {
            return Some(Fault::Mismatch(reject));
        }
        if let Some(fault) = peer.conduct.quarantined_for()
            && !self.lacks_quorum()
        {
            return Some(fault);
        }
        if !peer.is_present() || !self.is_majority(self.ring.members.len()) {
            return None;
        }
        if self.awaits_pong(peer) && !self.lacks_quorum() {
            return Some(Fault::Lossy);
        }

        let member =
            self.ring.members.iter().find(|member| !self.are_connected(**member, peer.id))?;
        Some(Fault::CutOffFrom(*member))
    }

    /// A majority reports the nodes that it keeps out instead.
    fn pairs_that_block_merges(&self) -> Vec<(NodeId, NodeId)> {
        if self.ring.id.seq == 0 || self.is_majority(self.ring.members.len()) {
            return Vec::new();
        }

        let outside = self.peers.values().filter(|peer| !self.ring.contains(peer.id));
        outside.filter(|peer| peer.is_present()).filter_map(|peer| self.broken_pair(peer)).collect()
    }

    fn small_mtu(&self, peer: &Peer) -> Option<Fault> {
        for link in peer.links.iter().filter(|link| peer.works_on(link.number)) {
            // The size is to blame only while smaller pings pass.
            if link.quality.lost_per_mille >= LOSES_MUCH_PER_MILLE {
                continue;
            }
            let Some(datagram) = link.path.confirmed_limit(self.settings.datagram) else {
                continue;
            };
            // A search that lost one probe by chance ends one byte below the limit.
            if datagram + 1 < *self.faults.largest.get(&link.number)? {
                return Some(Fault::SmallMtu { link: link.number, datagram });
            }
        }
        None
    }
}
