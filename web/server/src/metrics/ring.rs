//! Vote and connectivity metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_api::Membership;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::{Labels, flag, many, one};

fn seconds(micros: u64) -> f64 {
    Duration::from_micros(micros).as_secs_f64()
}

pub(super) fn votes(to: &mut Registry, ring: &Membership) {
    one(to, "ha_cluster_corosync_quorate", "Whether the cluster has quorum", flag(ring.quorate));
    let votes = [
        ("expected_votes", ring.expected_votes),
        ("highest_expected", ring.highest_expected),
        ("total_votes", ring.total_votes),
        ("quorum", ring.quorum),
    ];
    let votes = votes.map(|(kind, votes)| (vec![("type", kind.to_owned())], f64::from(votes)));
    many(to, "ha_cluster_corosync_quorum_votes", "Votes, by type", votes);
    let labels = |local: bool, node: &str, id: String| {
        vec![("local", local.to_string()), ("node", node.to_owned()), ("node_id", id)]
    };
    let members = ring.members.iter().map(|(id, name, votes, _)| {
        (labels(*id == ring.local, name, id.to_string()), f64::from(*votes))
    });
    let device = ring
        .device
        .iter()
        .map(|(votes, _)| (labels(false, "Qdevice", "0".to_owned()), f64::from(*votes)));
    let help = "The votes of each member, and of the quorum device";
    many(to, "ha_cluster_corosync_member_votes", help, members.chain(device));
}

pub(super) fn links(to: &mut Registry, ring: &Membership) {
    let works = |peers: &[(_, bool)]| peers.iter().all(|(_, up)| *up);
    let faulty = ring.links.iter().filter(|(.., peers)| !works(peers)).count();
    let help = "The number of this node's links that do not reach all peers";
    one(to, "ha_cluster_corosync_ring_errors", help, faulty as f64);
    let rings = ring.links.iter().map(|(number, address, peers)| {
        let labels = vec![
            ("address", address.clone()),
            ("node_id", ring.local.to_string()),
            ("number", number.to_string()),
            ("ring_id", format!("{}/{}", ring.representative, ring.ring)),
        ];
        (labels, flag(works(peers)))
    });
    let help = "Status of each link of this node: 1 if it reaches all peers, 0 if not";
    many(to, "ha_cluster_corosync_rings", help, rings);
    let all = || {
        ring.health.peers.iter().flat_map(|peer| {
            peer.links.iter().map(|link| {
                (vec![("link", link.link.to_string()), ("node", peer.name.clone())], link)
            })
        })
    };
    let up = all().map(|(labels, link)| (labels, flag(link.up)));
    many(to, "systole_link_up", "Whether the link to a peer is up", up);
    let latency = all().filter_map(|(labels, link)| Some((labels, seconds(link.latency_us?))));
    let help = "The average round-trip time to a peer";
    many(to, "systole_link_latency_seconds", help, latency);
    let loss = all().map(|(labels, link)| (labels, f64::from(link.lost_per_mille) / 1000.0));
    many(to, "systole_link_loss_ratio", "The fraction of packets lost", loss);
    if let Some(rotation) = ring.health.rotation_us {
        let help = "Token rotation time while the ring is busy";
        one(to, "systole_ring_rotation_seconds", help, seconds(rotation));
    }
    let resent = Family::<Labels, Counter>::default();
    let counts = BTreeMap::from([
        ("token", ring.health.resent_tokens),
        ("message", ring.health.resent_messages),
    ]);
    for (what, count) in counts {
        resent.get_or_create(&vec![("what", what.to_owned())]).inc_by(count);
    }
    to.register("systole_ring_resent", "Tokens and messages retransmitted by this node", resent);
}
