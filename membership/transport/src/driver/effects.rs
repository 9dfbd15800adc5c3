//! Executes Totem's effects: sends datagrams and reports views and messages.

use std::time::Duration;

use bytes::Bytes;
use membership_base::{Delivered, NodeId, View};
use membership_conf::agreement;
use membership_qdevice::wire;
use membership_quorum::{Control, Report};
use membership_totem::{Effect, RingView};

use super::{Driver, FOR_CONFIGURATION, FOR_GROUPS, FOR_QUORUM, FOR_USER};
use crate::realtime;
use crate::shared::Event;
use crate::socket::{LinkSocket, Outgoing};

/// The rejected datagrams of one address are logged at most this often.
const REJECT_LOG: Duration = Duration::from_secs(10);

impl Driver {
    pub(super) fn drain_effects(&mut self) {
        while let Some(effect) = self.machine.poll_effect() {
            match effect {
                Effect::Transmit { .. } | Effect::Probe { .. } if self.is_cut() => {}
                Effect::Transmit { to, link, bytes } => self.transmit(to, link, bytes),
                Effect::Probe { to, link, bytes } => {
                    let socket = self.sockets.iter().find(|socket| socket.link == link);
                    if let (Some(socket), Some(target)) = (socket, self.targets.get(&(to, link))) {
                        socket.send_unfragmented(target, &bytes);
                    }
                }
                Effect::Deliver(delivered) => self.deliver(delivered),
                Effect::View(view) => self.new_view(view),
                Effect::Persist { ring_seq } => {
                    self.saved.ring_seq = ring_seq;
                    self.saver.save(self.saved);
                }
                Effect::Refused { .. } => {
                    tracing::error!("the ring rejected a message although its queue was not full")
                }
                Effect::Gathering(reason) => {
                    // The receiver logs the reason with node names.
                    tracing::debug!(?reason, "forming a ring");
                    (self.sink)(Event::Gathering(reason));
                }
                Effect::Peer { node, liveness } => tracing::info!(%node, ?liveness, "peer"),
                Effect::Link { node, link, up } => self.link_changed(node, link, up),
                Effect::Paused(length) => {
                    tracing::warn!(?length, "this process was paused");
                    self.discarding = true;
                    (self.sink)(Event::Paused(length));
                }
                Effect::Diverged { with, seq } => tracing::error!(
                    %with,
                    seq,
                    "another node has a different message with the same sequence number; leaving the ring \
                     to force a comparison of the replicas; please report this"
                ),
                Effect::IncarnationFell { node, from, to } => tracing::warn!(
                    %node,
                    %from,
                    %to,
                    "the node restarted with an incarnation that is not greater than the previous one: its \
                     state directory was lost and its clock was set back, or two instances are running"
                ),
                Effect::Incompatible { node, theirs, ours } => {
                    let name = self.config.node_name(node).unwrap_or("?");
                    let who = match self.ring.seq {
                        0 => "this node cannot join the cluster",
                        _ => "that node cannot join the cluster",
                    };
                    tracing::error!(
                        "node {name} supports {theirs} of the cluster protocol, but this node supports \
                         {ours}: {who} until both run the same release or consecutive releases. {}",
                        theirs.remedy()
                    );
                }
                Effect::Outage { node, link, failed } => {
                    (self.sink)(Event::Outage { node, link, failed });
                }
                Effect::Faults(faults) => (self.sink)(Event::Faults(faults)),
                Effect::Joining(nodes) => (self.sink)(Event::Joining(nodes)),
                Effect::Ended(node) => (self.sink)(Event::Ended(node)),
                Effect::RingNumberRefused { from, ring_seq } => {
                    let text = format!(
                        "node {from} sent the implausible ring sequence number {ring_seq}; if encryption \
                         is disabled, it may have been forged"
                    );
                    self.rejected(0, &text);
                }
                Effect::Rejected { link, reject } => self.rejected(link, &reject.to_string()),
                Effect::Notice { to, link, bytes } => self.send_notice(to, link, bytes),
                Effect::Abandoned => self.end_as_abandoned(),
            }
        }
    }

    fn link_changed(&mut self, node: NodeId, link: u8, up: bool) {
        let (ups, downs) = self.link_changes.entry((node, link)).or_default();
        *(if up { ups } else { downs }) += 1;
        let name = self.config.node_name(node).unwrap_or("?");
        if up {
            tracing::info!("link {link} to node {name} is up");
            return;
        }
        let status = self.machine.status();
        let peer = status.peers.iter().find(|p| p.node == node);
        let rest = peer.and_then(|p| p.links.iter().find(|l| l.up));
        match rest {
            Some(other) => tracing::warn!(
                "link {link} to node {name} is down; link {} carries all traffic: check the cable, the \
                 switch and the address of link {link}",
                other.link
            ),
            None => tracing::warn!("link {link} to node {name} is down, and no other link is up"),
        }
    }

    fn transmit(&mut self, to: NodeId, link: u8, bytes: Bytes) {
        let Some(target) = self.targets.get(&(to, link)) else { return };
        if let Some(socket) = self.sockets.iter_mut().find(|socket| socket.link == link) {
            socket.push(Outgoing { node: to, to: target.clone(), bytes });
        }
    }

    pub(super) fn flush(&mut self) {
        self.sockets.iter_mut().for_each(LinkSocket::flush);
    }

    fn deliver(&mut self, mut delivered: Delivered) {
        match delivered.bytes.pop() {
            Some(FOR_USER) => self.views.deliver(delivered),
            Some(FOR_GROUPS) => return (self.sink)(Event::Group(delivered)),
            Some(FOR_QUORUM) => {
                let Some(control) = Control::decode(&delivered.bytes) else { return };
                self.views.control(delivered.sender, control);
                self.attach = true;
                self.confirm_if_quorate();
                self.pass();
                if let Control::Device { ring, vote } = control
                    && delivered.sender == self.me
                    && ring == self.ring.seq
                {
                    (self.sink)(Event::DeviceVote { ring: self.ring, vote });
                }
            }
            Some(FOR_CONFIGURATION) => {
                let Ok(message) = postcard::from_bytes::<agreement::Message>(&delivered.bytes)
                else {
                    return tracing::error!(sender = %delivered.sender, "received a malformed proposal");
                };
                self.agreement.delivered(realtime::now(), delivered.sender, message);
                self.agree();
            }
            _ => {
                tracing::error!(sender = %delivered.sender, "received a message of an unknown type")
            }
        }
        self.pass();
    }

    fn new_view(&mut self, mut view: RingView) {
        for &(node, since) in &view.silent {
            (self.sink)(Event::Silent { view: view.id, node, time: realtime::now().since(since) });
        }

        self.agreement.view(view.id, &view.members);
        self.agree();
        let aligns = self.extract_summaries(view.id, &mut view.attachments);
        let RingView { id, ring, members, transitional_members, met, attachments, .. } = view;
        let RingView { version, transitional, left, .. } = view;
        if !transitional {
            self.ring = wire::RingId { node: ring.rep, seq: id };
            self.attach = true;
            if self.config.quorum.device.is_some() {
                (self.sink)(Event::Ring { ring: self.ring, members: members.clone(), left });
            }
            (self.sink)(Event::Members {
                ring: self.ring,
                members: members.clone(),
                together: transitional_members.clone(),
            });
        }
        let known = &self.views.view().members;
        for id in members.iter().filter(|id| !known.contains(id)) {
            *self.joins.entry(*id).or_default() += 1;
        }
        let view = View { id, members, transitional_members, met, version, ..View::default() };
        let attachments = Some(&attachments).filter(|_| !transitional);
        self.views.install(realtime::now(), view, attachments);
        if !transitional {
            self.confirm_if_quorate();
            if self.new_sockets.is_some() {
                tracing::info!(
                    id,
                    "the configuration changed during ring formation: forming a new ring"
                );
                self.agreed_before = true;
                self.views.hold();
            } else if self.views.is_waiting() {
                tracing::info!(id, "waiting for the quorum device's decision on the view");
            }
        }
        self.pass();
        self.align_at = aligns.then(realtime::now);
    }

    /// Confirms the effective configuration if the partition is quorate.
    fn confirm_if_quorate(&mut self) {
        if !self.views.quorum().is_quorate() {
            return;
        }
        self.generation = self.generation.max(self.ring.seq);
        if self.saved.confirm(self.generation, self.is_effective) != self.saved {
            self.confirm_configuration(self.generation);
        }
    }

    /// Reports the events that are not held back.
    pub(super) fn pass(&mut self) {
        while let Some(report) = self.views.poll() {
            (self.sink)(match report {
                Report::View(view) => {
                    let members: Vec<u32> = view.members.iter().map(|n| n.0).collect();
                    tracing::info!(id = view.id, ?members, quorate = view.quorate, "view");
                    self.quorate = Some(view.quorate);
                    Event::View(view)
                }
                Report::Delivered(delivered) => Event::Delivered(delivered),
                Report::Configured(config) => Event::Configured(config),
            });
        }
    }

    pub(super) fn rejected(&mut self, link: u8, reject: &str) {
        let now = realtime::now();
        // Unknown addresses share one entry, because a sender can forge any number of them.
        let source = self.source.map(|source| source.ip());
        let source = source.filter(|source| self.known_sources.contains(source));
        let (count, logged_at) = self.rejected.entry(source).or_default();
        *count += 1;
        if logged_at.is_some_and(|at| now.since(at) < REJECT_LOG) {
            return;
        }
        *logged_at = Some(now);

        let place = self.addresses.iter().find(|(_, place)| Some(place.ip()) == source);
        let sender = match place {
            Some(((node, _), place)) => {
                format!("node {} ({})", self.config.node_name(*node).unwrap_or("?"), place.ip())
            }
            None => "an unknown address".to_owned(),
        };
        tracing::warn!(link, reject, count = *count, "datagrams rejected from {sender}");
    }
}
