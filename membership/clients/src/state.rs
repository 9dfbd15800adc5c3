//! Converts the ring status to the client libraries' types.

use membership_api::{Link, Node, State};
use membership_base::NodeId;
use membership_transport::Status;

/// `VOTEQUORUM_INFO_*` bits by the vote counter's flag names. The built-in quorum device is reported as
/// registered and alive.
const FLAGS: [(&str, u32); 7] = [
    ("2Node", 1),
    ("Quorate", 2),
    ("WaitForAll", 4),
    ("LastManStanding", 8),
    ("AutoTieBreaker", 16),
    ("AllowDownscale", 32),
    ("Qdevice", 64 + 128),
];

pub(crate) fn state_of(status: &Status) -> State {
    let quorum = &status.quorum;
    let holders = quorum.device.as_ref().map(|(_, holders)| &holders[..]).unwrap_or_default();
    let flags = FLAGS.iter().filter(|(name, _)| quorum.flags.contains(name));
    let nodes = quorum.nodes.iter().map(|node| Node {
        id: node.node.0,
        votes: node.votes,
        is_member: node.member,
        has_device: holders.contains(&node.node),
        links: links(status, node.node),
    });
    State {
        local: status.me.0,
        quorate: quorum.quorate,
        expected_votes: quorum.expected_votes,
        highest_expected: quorum.highest_expected,
        total_votes: quorum.total_votes,
        quorum: quorum.quorum,
        flags: flags.map(|(_, bit)| bit).sum(),
        device_votes: quorum.device.as_ref().map(|(votes, _)| *votes),
        nodes: nodes.collect(),
    }
}

fn links(status: &Status, node: NodeId) -> Vec<Link> {
    let known = status.ring.peers.iter().find(|peer| peer.node == node);
    let link = |link: &membership_transport::LinkStatus| {
        let from = link.local.clone();
        if node == status.me {
            return Some(Link { number: link.link, to: from.clone(), from, is_up: true, mtu: 0 });
        }
        let (_, to, is_up) = link.peers.iter().find(|(peer, ..)| *peer == node)?;
        let measured = known.and_then(|peer| peer.links.iter().find(|l| l.link == link.link));
        let mtu = measured.and_then(|measured| status.path_mtu(node, measured)).unwrap_or(0);
        let mtu = u32::try_from(mtu).unwrap_or(0);
        Some(Link { number: link.link, from, to: to.clone(), is_up: *is_up, mtu })
    };
    status.links.iter().filter_map(link).collect()
}
