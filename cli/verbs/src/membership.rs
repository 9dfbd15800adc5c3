//! `systole membership`: connectivity between the nodes.

use admin_ops::records::outage;
use admin_ops::state::status::NodeFlag;
use admin_ops::time;
use common_text::format::duration;
use crm_api::{LinkHealth, Membership, PeerHealth};

use crate::print_json;
use crate::session::Session;

/// Number of outages shown; JSON output includes all recorded ones.
const ABSENCES: usize = 10;

/// Shows members, suspects, links and quorum as the local node sees them.
pub(crate) fn run(session: &mut Session) -> anyhow::Result<()> {
    let ring = session.membership()?;
    let info = session.info()?;
    let absences = outage::latest(session, &info)?;
    if session.json {
        let mut all = serde_json::to_value(&ring)?;
        all["absences"] = serde_json::to_value(&absences)?;
        print_json(&all);
        return Ok(());
    }
    lines(&ring).iter().for_each(|line| outln!("{line}"));
    // The membership is shown even if the CIB is unavailable.
    let absences = match session.cib() {
        Ok(cib) => outage::with_disk_faults(absences, &cib),
        Err(_) => absences,
    };
    let latest = &absences[absences.len().saturating_sub(ABSENCES)..];
    if !latest.is_empty() {
        outln!("Nodes that have left, most recent last:");
    }
    for away in latest {
        if let Some(cause) = &away.disk_fault {
            outln!(
                "  {} {} left because {cause}",
                time(away.timeline.since_ms),
                away.timeline.node
            );
            continue;
        }
        let grace_period_note =
            away.grace_period_note().map_or_else(String::new, |text| format!("; {text}"));
        outln!("  {} {}{grace_period_note}", time(away.timeline.since_ms), away.timeline);
    }
    Ok(())
}

fn lines(ring: &Membership) -> Vec<String> {
    let rotation = ring
        .health
        .rotation_us
        .map_or_else(String::new, |us| format!("; token rotation time {} when active", millis(us)));
    let mut lines = vec![
        format!("Ring {} has {} members{rotation}", ring.ring, ring.members.len()),
        quorum(ring),
    ];
    let member = |peer: &PeerHealth| ring.members.iter().any(|(id, ..)| *id == peer.node);
    let role = |id| match ring.votes_only.iter().any(|(voter, _)| *voter == id) {
        true => format!(", {}", NodeFlag::VotesOnly),
        false => String::new(),
    };
    for (id, name, ..) in ring.members.iter().filter(|(id, ..)| *id == ring.local) {
        lines.push(format!("  {:>3} {name:<20} member, this node{}", id.0, role(*id)));
    }
    let hosts = ring.hosts_without_daemon();
    for peer in &ring.health.peers {
        let state = match (member(peer), peer.state.as_str()) {
            _ if hosts.iter().any(|(host, _)| host.node == peer.node) => {
                "not a member: only Corosync runs there, and votes".to_owned()
            }
            (true, "heard") => "member".to_owned(),
            (true, state) => format!("member, {state} for {}", duration(peer.for_ms)),
            (false, "never heard") => {
                "not a member, not seen since this node started".to_owned()
            }
            (false, "incompatible") => {
                "NOT a member: its release is incompatible with this node's; see the log for the versions"
                    .to_owned()
            }
            (false, state) => format!("not a member, {state} for {}", duration(peer.for_ms)),
        };
        let role = role(peer.node);
        lines.push(format!("  {:>3} {:<20} {state}{role}", peer.node.0, peer.name));
        lines.extend(peer.links.iter().map(link));
    }
    lines.push(format!(
        "Retransmitted since startup: {} tokens, {} messages",
        ring.health.resent_tokens, ring.health.resent_messages
    ));
    lines
}

fn quorum(ring: &Membership) -> String {
    let (present, needed, all) = (ring.total_votes, ring.quorum, ring.expected_votes);
    let flags = ring.flags.join(", ");
    match ring.quorate {
        true => {
            format!("The partition has quorum: {present} of {all} votes, {needed} needed ({flags})")
        }
        false if present >= needed => {
            format!(
                "The partition has NO quorum although {present} of {all} votes are present ({flags})"
            )
        }
        false => format!("The partition has NO quorum: {present} of {all} votes, {needed} needed"),
    }
}

fn link(link: &LinkHealth) -> String {
    let quality = match (link.up, link.latency_us) {
        (false, _) => "DOWN".to_owned(),
        (true, None) => "up".to_owned(),
        (true, Some(us)) => {
            let lost = f64::from(link.lost_per_mille) / 10.0;
            let mtu = link.mtu.map_or_else(String::new, |mtu| format!(", MTU {mtu}"));
            format!("up, {} round trip, {lost:.1} % loss{mtu}", millis(us))
        }
    };
    let spare = if link.up && !link.used { ", backup" } else { "" };
    format!("        link {} ({}): {quality}{spare}", link.link, link.address)
}

fn millis(us: u64) -> String {
    format!("{}.{:02} ms", us / 1000, us % 1000 / 10)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use admin_ops::state::status::health::failed_links;
    use crm_api::RingHealth;

    use super::*;

    #[test]
    fn lists_suspects_and_failed_links() {
        let node = |id: u32| serde_json::from_value(id.into()).unwrap();
        let link = |link, up| LinkHealth {
            link,
            address: format!("10.0.{link}.2"),
            up,
            latency_us: up.then_some(250),
            lost_per_mille: 15,
            mtu: Some(1450),
            used: link == 0,
        };
        let peer = |id: u32, state: &str, links| PeerHealth {
            node: node(id),
            name: format!("node{id}"),
            state: state.to_owned(),
            for_ms: 1250,
            links,
        };
        let member = |id: u32| (node(id), format!("node{id}"), 1, String::new());
        let ring = Membership {
            local: node(1),
            ring: 1024,
            quorate: true,
            expected_votes: 4,
            total_votes: 3,
            quorum: 3,
            flags: vec!["Quorate".to_owned()],
            members: vec![member(1), member(2), member(3)],
            votes_only: vec![(node(2), "node2".to_owned())],
            health: RingHealth {
                rotation_us: Some(310),
                resent_tokens: 2,
                resent_messages: 0,
                peers: vec![
                    peer(2, "heard", vec![link(0, true), link(1, true), link(2, false)]),
                    peer(3, "suspected", Vec::new()),
                    peer(4, "lost", Vec::new()),
                    peer(5, "incompatible", Vec::new()),
                ],
            },
            ..Membership::default()
        };
        let failed = failed_links(&ring);
        assert!(failed[0].cause.starts_with("Link 2 from this node to node2 (10.0.2.2) is down"));
        assert_eq!(failed.len(), 1);
        assert_eq!(
            lines(&ring),
            [
                "Ring 1024 has 3 members; token rotation time 0.31 ms when active",
                "The partition has quorum: 3 of 4 votes, 3 needed (Quorate)",
                "    1 node1                member, this node",
                "    2 node2                member, votes only",
                "        link 0 (10.0.0.2): up, 0.25 ms round trip, 1.5 % loss, MTU 1450",
                "        link 1 (10.0.1.2): up, 0.25 ms round trip, 1.5 % loss, MTU 1450, \
                 backup",
                "        link 2 (10.0.2.2): DOWN",
                "    3 node3                member, suspected for 1.3 s",
                "    4 node4                not a member, lost for 1.3 s",
                "    5 node5                NOT a member: its release is incompatible with this node's; \
                 see the log for the versions",
                "Retransmitted since startup: 2 tokens, 0 messages",
            ]
        );
    }
}
