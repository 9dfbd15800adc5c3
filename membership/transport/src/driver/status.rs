//! Ring status for tools.

use std::time::Duration;

use membership_conf::{CmapEntry, CmapValue};

use super::Driver;
use super::settings::timing;
use crate::shared::{LinkStatus, Status};

impl Driver {
    pub(super) fn status(&self) -> Status {
        let ring = self.machine.status();
        let links = self.sockets.iter().map(|socket| {
            let link = socket.link;
            let place = |node| {
                self.addresses.get(&(node, link)).map_or(String::new(), |p| p.ip().to_string())
            };
            let peers = ring.peers.iter().filter_map(|p| {
                let state = p.links.iter().find(|l| l.link == link)?;
                Some((p.node, place(p.node), state.up))
            });
            LinkStatus { link, local: place(self.me), peers: peers.collect() }
        });
        let quorum = self.views.quorum().status();
        let cmap = self.cmap(&quorum);
        let mut status = Status {
            me: self.me,
            names: self.config.names(),
            votes_only: self.config.votes_only(),
            view: self.views.view().clone(),
            quorum,
            links: links.collect(),
            realtime: self.realtime,
            encrypted: self.encrypted,
            cmap,
            ring,
        };
        status.cmap.extend(statistics(&status));
        status.cmap.sort_by(|a, b| a.key.cmp(&b.key));
        status
    }

    fn cmap(&self, quorum: &membership_quorum::Status) -> Vec<CmapEntry> {
        let mut all = self.config.cmap.clone();
        let mut add = |key: String, value| all.push(CmapEntry { key, value });
        let at = self.config.nodes.iter().position(|n| n.id == self.me).unwrap_or(0);
        let at = u32::try_from(at).unwrap_or(0);
        add("nodelist.local_node_pos".to_owned(), CmapValue::U32(at));
        let waiting = u8::from(quorum.waiting_for_all);
        let votequorum = |name: &str| format!("runtime.votequorum.{name}");
        add(votequorum("this_node_id"), CmapValue::U32(self.me.0));
        add(votequorum("wait_for_all_status"), CmapValue::U8(waiting));
        add(votequorum("ev_barrier"), CmapValue::U32(quorum.highest_expected));
        add(votequorum("two_node"), CmapValue::U8(u8::from(self.config.quorum.two_node)));
        let version = self.config.cmap.iter().find(|entry| entry.key == "totem.config_version");
        let version = version.and_then(|entry| entry.value.to_string().parse().ok()).unwrap_or(0);
        for node in &self.config.nodes {
            let member = self.views.view().members.contains(&node.id);
            let state = if member { "joined" } else { "left" };
            let key = |name: &str| format!("runtime.members.{}.{name}", node.id);
            add(key("status"), CmapValue::Text(state.to_owned()));
            let joins = self.joins.get(&node.id).copied().unwrap_or(0);
            add(key("join_count"), CmapValue::U32(joins));
            add(key("config_version"), CmapValue::U64(version));
            let ip = |(link, address): (&u8, &String)| {
                let place = self.addresses.get(&(node.id, *link));
                format!("r({link}) ip({}) ", place.map_or(address.clone(), |p| p.ip().to_string()))
            };
            add(key("ip"), CmapValue::Text(node.addresses.iter().map(ip).collect()));
            for link in node.addresses.keys().filter(|_| node.id != self.me) {
                let changes = self.link_changes.get(&(node.id, *link));
                let (ups, downs) = changes.copied().unwrap_or_default();
                let key = |name: &str| format!("stats.knet.node{}.link{link}.{name}", node.id);
                add(key("up_count"), CmapValue::U32(ups));
                add(key("down_count"), CmapValue::U32(downs));
            }
        }
        let timing = timing(&self.config);
        let times = [
            ("token", timing.token),
            ("token_retransmit", timing.token_retransmit),
            ("hold", timing.hold),
            ("join", timing.join),
            ("consensus", timing.consensus),
        ];
        for (name, time) in times {
            let ms = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
            add(format!("runtime.config.totem.{name}"), CmapValue::U32(ms));
        }

        let settings = self.machine.settings();
        add("runtime.config.totem.window_size".to_owned(), CmapValue::U32(settings.window));
        add("runtime.config.totem.max_messages".to_owned(), CmapValue::U32(settings.visit));

        // It has no effect here, but checks of a vendor's recommendations read it. Corosync's default is 4.
        let key = "totem.token_retransmits_before_loss_const";
        let configured = self.config.cmap.iter().find(|entry| entry.key == key);
        add(
            format!("runtime.config.{key}"),
            configured.map_or(CmapValue::U32(4), |entry| entry.value.clone()),
        );
        all
    }
}

/// The link and ring statistics that Corosync exposes in its `stats` map.
fn statistics(status: &Status) -> Vec<CmapEntry> {
    let mut all = Vec::new();
    let mut add = |key: String, value| all.push(CmapEntry { key, value });
    let micros = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
    for peer in &status.ring.peers {
        for link in &peer.links {
            let key = |name: &str| format!("stats.knet.node{}.link{}.{name}", peer.node, link.link);
            add(key("connected"), CmapValue::U8(u8::from(link.up)));
            add(key("enabled"), CmapValue::U8(1));
            add(key("latency_ave"), CmapValue::U32(link.latency.map_or(0, micros)));
            if let Some(mtu) = status.path_mtu(peer.node, link) {
                add(key("mtu"), CmapValue::U32(u32::try_from(mtu).unwrap_or(u32::MAX)));
            }
        }
    }
    add("stats.srp.mcast_retx".to_owned(), CmapValue::U64(status.ring.resent_messages));
    let rotation = status.ring.rotation.map_or(0, micros) / 1000;
    add("stats.srp.mtt_rx_token".to_owned(), CmapValue::U32(rotation));
    all
}
