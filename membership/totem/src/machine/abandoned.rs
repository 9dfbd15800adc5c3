//! Nodes that the cluster has abandoned, and that return with their old files.
//!
//! Ignoring them is not enough: together they may have a majority of the votes in those files, and would then fence
//! the survivors. So a member answers their datagrams with a [notice](crate::notice), which ends their ring.

use std::time::Duration;

use membership_base::Instant;

use super::{Effect, Totem};
use crate::notice::{self, NoticeKey};
use crate::seal;

/// Limits the replies to forged datagrams. It is below the heartbeat interval, so a lost notice is soon repeated.
const NOTICE_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Abandoned {
    key: NoticeKey,
    told_at: Option<Instant>,
}

impl Abandoned {
    pub(super) fn new(key: NoticeKey) -> Abandoned {
        Abandoned { key, told_at: None }
    }
}

impl Totem {
    /// Whether a datagram names an abandoned node as its sender. The driver passes those on from any address.
    pub fn is_from_abandoned(&self, datagram: &[u8]) -> bool {
        seal::claimed_sender(datagram).is_some_and(|node| self.abandoned.contains_key(&node))
    }

    /// The key with which other nodes can tell this one that it was abandoned.
    pub fn own_notice_key(&self) -> NoticeKey {
        self.keyring.notice_key(self.me)
    }

    /// Handles a notice, or a datagram of an abandoned node. Returns false for any other datagram.
    pub(super) fn on_abandonment(&mut self, link: u8, datagram: &[u8]) -> bool {
        if notice::is_for(&self.keyring, self.me, self.settings.salt, datagram) {
            self.effects.push_back(Effect::Abandoned);
            self.leave();
            return true;
        }
        if !self.is_from_abandoned(datagram) {
            return false;
        }

        // The datagram is not authenticated, because it may be sealed with an earlier key.
        let Ok(header) = self.keyring.peek(datagram) else { return false };
        let to = header.sender;
        if let Some(node) = self.abandoned.get_mut(&to)
            && node.told_at.is_none_or(|at| self.now.since(at) >= NOTICE_INTERVAL)
        {
            node.told_at = Some(self.now);
            let bytes = notice::write(&node.key, &header).into();
            self.effects.push_back(Effect::Notice { to, link, bytes });
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use membership_base::NodeId;

    use super::*;
    use crate::{Input, NodeLinks, Phase, Settings, notice_key};

    const OLD_KEY: [u8; 128] = [7; 128];
    const NOW: Instant = Instant(1);

    fn started(me: u32, nodes: &[u32], key: &[u8], salt: u64) -> Totem {
        let nodes = nodes.iter().map(|id| NodeLinks { node: NodeId(*id), links: vec![0] });
        let mut settings = Settings::new(NodeId(me), nodes.collect());
        settings.key = Some(key.to_vec());
        settings.salt = salt;

        let mut machine = Totem::new(settings, NOW);
        machine.handle(NOW, Input::Start);
        machine
    }

    /// A later member, with another cluster key, that has abandoned node 2 with this key.
    fn survivor(key_of_notices: &[u8]) -> Totem {
        let mut machine = started(4, &[4], &[9; 128], 0);
        let key = notice_key("", Some(key_of_notices), NodeId(2));
        machine.handle(NOW, Input::Abandoned([(NodeId(2), key)].into()));
        machine
    }

    fn sent(machine: &mut Totem) -> Vec<Bytes> {
        let bytes_of = |effect| match effect {
            Effect::Transmit { bytes, .. } | Effect::Notice { bytes, .. } => Some(bytes),
            _ => None,
        };
        std::iter::from_fn(|| machine.poll_effect()).filter_map(bytes_of).collect()
    }

    fn receive(machine: &mut Totem, datagrams: &[Bytes]) {
        for bytes in datagrams {
            machine.handle(NOW, Input::Packet { link: 0, bytes: bytes[..].into() });
        }
    }

    fn replies(member: &mut Totem, node: &mut Totem) -> Vec<Bytes> {
        receive(member, &sent(node));
        sent(member)
    }

    #[test]
    fn a_returning_node_leaves_although_the_key_and_the_members_have_changed() {
        let mut returned = started(2, &[1, 2, 3], &OLD_KEY, 5);
        let notices = replies(&mut survivor(&OLD_KEY), &mut returned);
        assert_eq!(notices.len(), 1, "replies are limited");

        receive(&mut returned, &notices);
        assert!(matches!(returned.poll_effect(), Some(Effect::Abandoned)));
        assert_eq!(returned.status().phase, Phase::Left);
    }

    #[test]
    fn a_notice_is_valid_only_with_the_right_key_and_for_one_start_of_one_node() {
        let notices =
            |key: &[u8]| replies(&mut survivor(key), &mut started(2, &[1, 2, 3], &OLD_KEY, 5));
        for (key, node, salt) in [([8; 128], 2, 5), (OLD_KEY, 2, 6), (OLD_KEY, 3, 5)] {
            let mut other = started(node, &[1, 2, 3], &OLD_KEY, salt);
            receive(&mut other, &notices(&key));
            assert_ne!(other.status().phase, Phase::Left);
        }
    }

    #[test]
    fn other_unknown_nodes_get_no_reply() {
        let mut stranger = started(3, &[1, 2, 3], &OLD_KEY, 5);
        assert!(replies(&mut survivor(&OLD_KEY), &mut stranger).is_empty());
    }
}
