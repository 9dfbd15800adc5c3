//! Derives the state machines' settings from the configuration.

use std::collections::BTreeSet;

use membership_base::NodeId;
use membership_conf::Config;
use membership_quorum::{Device, Rules};
use membership_totem::{LinkMode, NodeLinks, Settings, Timing};

use crate::keyfile::Key;
use crate::socket::{LinkSocket, headers};
use crate::state::Saved;

const DATAGRAM_MAX: usize = 65_507;

pub(super) fn settings(
    config: &Config,
    me: NodeId,
    key: Option<Key>,
    saved: Saved,
    salt: u64,
    sockets: &[LinkSocket],
    v6: bool,
) -> Settings {
    let links: BTreeSet<u8> = sockets.iter().map(|s| s.link).collect();
    let nodes = config.nodes.iter().map(|n| NodeLinks {
        node: n.id,
        links: n.addresses.keys().filter(|l| links.contains(l)).copied().collect(),
    });
    let mut s = Settings::new(me, nodes.collect());
    s.datagram = (config.totem.netmtu as usize - headers(v6)).min(DATAGRAM_MAX);
    s.cluster_name.clone_from(&config.totem.cluster_name);
    s.key = key.map(Key::into_bytes);
    s.incarnation = saved.incarnation;
    s.salt = salt;
    s.ring_seq = saved.ring_seq;
    s.timing = timing(config);
    s.link_mode = match config.totem.link_mode.as_str() {
        "active" => LinkMode::Active,
        "rr" => LinkMode::RoundRobin,
        _ => LinkMode::Passive,
    };
    s.link_priority.clone_from(&config.totem.link_priority);
    // The handle enforces the backlog limit, so the state machine accepts everything.
    s.backlog = usize::MAX / 2;
    // The kernel counts about twice a datagram's size against the buffer; the retransmissions of
    // what did not fit would cost more than the smaller window does.
    let room = sockets.iter().map(LinkSocket::receive_buffer).min().unwrap_or(0);
    let fits = room / 2 / (2 * s.datagram.max(1));
    let window = config.totem.window.unwrap_or(s.window);
    s.window = window.min(u32::try_from(fits).unwrap_or(u32::MAX)).max(8);
    s.visit = config.totem.max_messages.unwrap_or(s.window / 2).max(1);
    s
}

/// The silence after which a member is declared lost, unless pauses are tolerated.
pub fn detection(config: &Config) -> std::time::Duration {
    let timing = timing(config);
    timing.suspect + timing.confirm
}

pub(super) fn timing(config: &Config) -> Timing {
    let t = &config.totem;
    let d = Timing::for_nodes(config.nodes.len());
    let suspect = t.heartbeat_suspect.unwrap_or(d.suspect);
    let heartbeat = t.heartbeat_interval.unwrap_or(d.heartbeat.min(suspect / 2));
    Timing {
        heartbeat,
        calm_heartbeat: t.heartbeat_interval.unwrap_or(d.calm_heartbeat),
        suspect,
        suspect_max: t.heartbeat_suspect_max.unwrap_or(d.suspect_max).max(suspect),
        confirm: t.heartbeat_confirm.unwrap_or(d.confirm),
        token: t.token,
        grace: t.grace_period + t.grace_extension,
        token_retransmit: t.token_retransmit.unwrap_or(d.token_retransmit),
        hold: t.hold.unwrap_or(d.hold).min(t.token / 4),
        join: t.join.unwrap_or(d.join),
        consensus: t.consensus.unwrap_or(d.consensus),
        commit: d.commit.max(t.token / 6),
        // Any gap long enough to make others suspect us counts as a pause.
        pause: suspect.saturating_sub(heartbeat),
        ..d
    }
}

/// The quorum rules in the configuration of node `me`.
pub fn rules(config: &Config, me: NodeId) -> Rules {
    let q = &config.quorum;
    Rules {
        enabled: q.enabled,
        me,
        votes: config.votes(),
        votes_only: config.votes_only(),
        expected_votes: config.expected_votes(),
        two_node: q.two_node,
        wait_for_all: q.wait_for_all,
        tie_breaker: q.auto_tie_breaker.clone(),
        last_man_standing: q.last_man_standing.then_some(q.last_man_standing_window),
        allow_downscale: q.allow_downscale,
        device: q.device.as_ref().map(|device| Device {
            votes: device.votes,
            timeout: device.sync_timeout,
            settings: config.device_identity().unwrap_or_default(),
            may_linger: device.is_external,
        }),
    }
}
