//! Converts the ring's status to the form in which tools receive it.

use std::time::Duration;

use crm_api::{LinkHealth, Membership, PeerHealth, RingHealth};
use membership_base::NodeId;
use membership_transport::{self as transport, Liveness};

pub(super) fn membership(status: &transport::Status) -> Membership {
    // The first link on which the address is known.
    let address = |id: NodeId| {
        let mut all = status.links.iter().map(|link| match id == status.me {
            true => link.local.as_str(),
            false => status.address(id, link.link),
        });
        all.find(|address| !address.is_empty()).unwrap_or_default().to_owned()
    };
    let votes =
        |id: NodeId| status.quorum.nodes.iter().find(|n| n.node == id).map_or(1, |n| n.votes);
    let name = |id: &NodeId| status.names.get(id).cloned().unwrap_or_default();
    let members = status.view.members.iter().map(|id| (*id, name(id), votes(*id), address(*id)));
    let links = status.links.iter().map(|l| {
        let peers = l.peers.iter().map(|(id, _, up)| (*id, *up)).collect();
        (u32::from(l.link), l.local.clone(), peers)
    });
    Membership {
        local: status.me,
        ring: status.view.id,
        representative: status.ring.ring.rep,
        quorate: status.quorum.quorate,
        expected_votes: status.quorum.expected_votes,
        highest_expected: status.quorum.highest_expected,
        total_votes: status.quorum.total_votes,
        quorum: status.quorum.quorum,
        flags: status.quorum.flags.iter().map(|f| (*f).to_owned()).collect(),
        members: members.collect(),
        device: status.quorum.device.clone(),
        votes_only: status.votes_only.iter().map(|id| (*id, name(id))).collect(),
        links: links.collect(),
        health: health(status),
    }
}

fn health(status: &transport::Status) -> RingHealth {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let peers = status.ring.peers.iter().map(|peer| PeerHealth {
        node: peer.node,
        name: status.names.get(&peer.node).cloned().unwrap_or_default(),
        state: match peer.liveness {
            _ if peer.incompatible.is_some() => "incompatible",
            Liveness::Unheard => "never heard",
            Liveness::Alive => "heard",
            Liveness::Suspect => "suspected",
            Liveness::Dead => "lost",
        }
        .to_owned(),
        for_ms: micros(peer.since) / 1000,
        links: peer
            .links
            .iter()
            .map(|l| LinkHealth {
                link: l.link,
                address: status.address(peer.node, l.link).to_owned(),
                up: l.up,
                latency_us: l.latency.map(micros),
                lost_per_mille: l.lost_per_mille,
                mtu: status.path_mtu(peer.node, l).and_then(|size| u32::try_from(size).ok()),
                used: l.used,
            })
            .collect(),
    });
    RingHealth {
        rotation_us: status.ring.rotation.map(micros),
        resent_tokens: status.ring.resent_tokens,
        resent_messages: status.ring.resent_messages,
        peers: peers.collect(),
    }
}
