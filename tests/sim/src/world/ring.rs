//! The ring on a host. It is part of the daemon, unless it stands in for Corosync.

use std::collections::VecDeque;

use crm_node::Input;
use membership_base::{Delivered, Guarantee, Incarnation, Instant, NodeId, Versions, View};
use membership_qdevice::client::{self, Client};
use membership_qdevice::wire::RingId;
use membership_quorum::{Report, Rules, Views};
use membership_totem::{self as totem, NodeLinks, Settings, Totem};

use super::groups::{Programs, message_of};
use super::reconfiguration::RELOAD;
use super::witness::{client_of, control_of};
use super::{What, World};

/// A host's ring member and vote counter.
pub(crate) struct Ring {
    pub(crate) totem: Totem,
    pub(crate) views: Views<()>,
    /// The nodes in the configuration that this member has adopted.
    pub(crate) nodes: Vec<NodeId>,
    /// Programs that are in process groups.
    pub(crate) programs: Programs,
    /// The connection to the witness, if there is one.
    pub(crate) device: Option<Client>,
    /// The last ring.
    pub(crate) id: RingId,
    /// The time at which the ring was installed.
    pub(crate) installed: Instant,
    /// The last transitional view.
    transitional: u64,
    /// Distinguishes this member from earlier ones on its host.
    pub(crate) incarnation: u64,
    /// Messages that the ring has not accepted yet, in order.
    pub(crate) outbox: VecDeque<(Vec<u8>, Guarantee)>,
    /// Whether the ring has rejected a message, which is retried shortly.
    is_full: bool,
    /// The ring is in the gather phase.
    pub(crate) gathering: bool,
}

impl Ring {
    /// The deadline for [`World::wake_ring`].
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let device = self.device.as_ref().and_then(Client::poll_timeout);
        [self.totem.poll_timeout(), self.views.quorum().poll_timeout(), device]
            .into_iter()
            .flatten()
            .min()
    }

    /// Attaches the current vote state to the next membership.
    pub(super) fn attach(&mut self, now: Instant) {
        self.totem.handle(now, totem::Input::Attach(self.views.quorum().attachment()));
    }
}

impl World {
    /// The settings of a host's ring that follow from `corosync.conf`.
    pub(super) fn ring_settings(&self, id: NodeId) -> Settings {
        let network = self.network;
        let links = |id: &NodeId| NodeLinks { node: *id, links: (0..network.links).collect() };
        let mut settings = Settings::new(id, self.names.keys().map(links).collect());
        settings.key = network.encrypted.then(|| vec![7; 128]);
        settings.timing.tolerated = network.tolerated;
        settings.timing.token = settings.timing.token.max(network.tolerated);
        settings.timing.grace = self.grace_period() + network.grace_extension;
        settings
    }

    /// Creates a ring member for a host, without starting it.
    pub(super) fn new_ring(
        &self,
        id: NodeId,
        incarnation: Incarnation,
        versions: Versions,
    ) -> Ring {
        let mut settings = self.ring_settings(id);
        settings.incarnation = incarnation;
        settings.versions = versions;
        settings.salt = incarnation.0.wrapping_mul(0x9e37_79b9);
        settings.ring_seq = self.hosts[&id].disk.ring_seq;

        let mut views = Views::new(Rules { me: id, ..self.rules.clone() });
        if self.hosts[&id].daemon.as_ref().is_some_and(|daemon| daemon.node.was_last_standing()) {
            views.resume();
        }
        Ring {
            totem: Totem::new(settings, self.now),
            views,
            nodes: self.names.keys().copied().collect(),
            programs: Programs::new(id),
            device: client_of(id, &self.rules, self.witness.tie_breaker),
            id: RingId::default(),
            installed: self.now,
            transitional: 0,
            incarnation: incarnation.0,
            outbox: VecDeque::new(),
            is_full: false,
            gathering: true,
        }
    }

    pub(super) fn start_ring(&mut self, id: NodeId) {
        let abandoned = self.notice_keys();
        self.ring(id, |ring, now| {
            ring.totem.handle(now, totem::Input::Abandoned(abandoned));
            ring.attach(now);
            ring.totem.handle(now, totem::Input::Start);
        });
    }

    /// Applies `step` to a host's ring and processes the resulting effects.
    pub(super) fn ring(&mut self, id: NodeId, step: impl FnOnce(&mut Ring, Instant)) {
        let now = self.now;
        if let Some(ring) = &mut self.host(id).ring {
            step(ring, now);
            self.drain(id);
        }
    }

    /// Executes the next effect of a host's ring. Returns whether there was one.
    pub(super) fn ring_step(&mut self, id: NodeId) -> bool {
        let Some(ring) = &mut self.host(id).ring else { return false };
        let incarnation = ring.incarnation;
        if let Some(report) = ring.views.poll() {
            self.pass_on(id, report);
        } else if let Some(effect) = ring.totem.poll_effect() {
            self.ring_effect(id, effect);
        } else if let Some(effect) = ring.device.as_mut().and_then(Client::poll_effect) {
            self.device_effect(id, incarnation, effect);
        } else {
            return false;
        }
        true
    }

    /// Executes the ring's remaining effects, such as the leave message.
    pub(super) fn finish_ring(&mut self, id: NodeId) {
        while let Some(effect) = self.host(id).ring.as_mut().and_then(|r| r.totem.poll_effect()) {
            self.ring_effect(id, effect);
        }
    }

    /// Handles the ring's own timeout.
    pub(super) fn wake_ring(&mut self, id: NodeId) {
        self.ring(id, |ring, now| {
            if ring.totem.poll_timeout().is_some_and(|at| at <= now) {
                ring.totem.handle_timeout(now);
            }
        });
    }

    /// Handles the timeouts of the vote counter and of the witness connection.
    pub(super) fn wake_quorum(&mut self, id: NodeId) {
        let now = self.now;
        let Some(ring) = &mut self.host(id).ring else { return };
        if let Some(device) = &mut ring.device {
            device.handle_timeout(now);
        }
        let due = ring.views.quorum().poll_timeout().is_some_and(|at| at <= now);
        if let Some(control) = due.then(|| ring.views.handle_timeout(now)).flatten() {
            self.send_control(id, control);
        }
    }

    fn ring_effect(&mut self, id: NodeId, effect: totem::Effect) {
        match effect {
            totem::Effect::Transmit { to, link, bytes }
            | totem::Effect::Probe { to, link, bytes }
            | totem::Effect::Notice { to, link, bytes } => self.transmit(id, to, link, bytes),
            totem::Effect::Abandoned => {
                self.input(id, Input::Fail { reason: "this node was abandoned".to_owned() });
            }
            totem::Effect::Deliver(delivered) if delivered.bytes == RELOAD => self.adopt(id),
            totem::Effect::Deliver(Delivered { sender, bytes }) if message_of(&bytes).is_some() => {
                let bytes = message_of(&bytes).unwrap_or_default().to_vec();
                self.group_message(id, Delivered { sender, bytes });
            }
            totem::Effect::Deliver(delivered) => match control_of(&delivered.bytes) {
                Some(control) => self.controlled(id, delivered.sender, control),
                None => {
                    if let Some(ring) = &mut self.host(id).ring {
                        ring.views.deliver(delivered);
                    }
                }
            },
            totem::Effect::View(ring) => self.ring_view(id, ring),
            totem::Effect::Refused { ticket, bytes } => {
                let Some(ring) = &mut self.host(id).ring else { return };
                let guarantee = if ticket == 0 { Guarantee::Agreed } else { Guarantee::Safe };
                ring.outbox.push_front((bytes, guarantee));
                ring.is_full = true;
                let incarnation = ring.incarnation;
                self.after(5, 10, What::Resubmit(id, incarnation));
            }
            totem::Effect::Incompatible { node, .. } => {
                let other = self.names[&node].clone();
                self.heard(id, &format!("has no version of the protocol in common with {other}"));
            }
            totem::Effect::Outage { node, link, failed } if !self.on_corosync => {
                self.input(id, Input::LinkOutage { node, link, failed });
            }
            totem::Effect::Joining(nodes) if !self.on_corosync => {
                self.input(id, Input::Joining(nodes));
            }
            totem::Effect::Ended(node) => self.trace(|| format!("{id}: {node} has ended")),
            totem::Effect::Persist { ring_seq } => self.host(id).disk.ring_seq = ring_seq,
            totem::Effect::Gathering(reason) => {
                if let Some(ring) = &mut self.host(id).ring {
                    ring.gathering = true;
                }
                self.trace(|| format!("{id} gathers: {reason:?}"));
            }
            _ => {}
        }
    }

    pub(super) fn tell_silence(&mut self, id: NodeId, view: u64, node: NodeId, since: Instant) {
        let now = self.now;
        let time = now.since(since);
        let host = self.host(id);
        let local = host.local(now);
        if let Some(daemon) = &mut host.daemon {
            daemon.node.handle(local, crm_node::Input::Silent { view, node, time });
        }
    }

    fn ring_view(&mut self, id: NodeId, new: totem::RingView) {
        let now = self.now;
        if !self.on_corosync {
            for &(node, since) in &new.silent {
                self.tell_silence(id, new.id, node, since);
            }
        }
        if !new.transitional {
            let number = RingId { node: new.ring.rep, seq: new.id };
            self.tell_device(id, number, new.members.clone(), new.left.clone());
        }
        self.group_view(id, &new);
        let on_corosync = self.on_corosync;
        let Some(ring) = &mut self.host(id).ring else { return };
        let attachments = Some(&new.attachments).filter(|_| !new.transitional);
        if new.transitional {
            ring.transitional = new.id;
        }
        let view = View {
            id: new.id,
            members: new.members,
            transitional_members: new.transitional_members,
            met: new.met,
            version: new.version,
            ..View::default()
        };
        ring.views.install(now, view, attachments);
        ring.installed = now;
        if !new.transitional {
            // Corosync does not wait for the daemons to synchronize their state.
            if on_corosync {
                ring.views.up_to_date();
            }
            ring.gathering = false;
            ring.attach(now);
        }
    }

    /// Forwards the ring's reports, with the quorum decisions.
    fn pass_on(&mut self, id: NodeId, report: Report<()>) {
        let now = self.now;
        let view = match report {
            Report::View(view) => view,
            Report::Delivered(delivered) => return self.delivered(id, delivered),
            Report::Configured(()) => return self.tell_configuration(id),
        };
        let Some(ring) = &mut self.host(id).ring else { return };
        let transitional = ring.transitional == view.id;
        if let Some(device) = &mut ring.device {
            device.handle(now, client::Input::Quorate(view.quorate));
        }
        ring.totem.handle(now, totem::Input::Quorate(view.quorate));
        // A returning node counts by its old file.
        if self.names.contains_key(&id) {
            self.checker.votes(&view);
        }
        if !self.on_corosync {
            self.install(id, view.id, view, transitional);
        } else if !transitional {
            self.report_quorum(id);
        }
    }

    /// Sends a message over the ring, behind the queued ones.
    pub(super) fn broadcast(&mut self, id: NodeId, bytes: Vec<u8>, guarantee: Guarantee) {
        let Some(ring) = &mut self.host(id).ring else { return };
        ring.outbox.push_back((bytes, guarantee));
        self.submit_outbox(id);
    }

    /// Retries the queued messages after the ring was full.
    pub(super) fn resubmit(&mut self, id: NodeId, incarnation: u64) {
        if let Some(ring) = self.host(id).ring.as_mut().filter(|r| r.incarnation == incarnation) {
            ring.is_full = false;
            self.submit_outbox(id);
        }
    }

    fn submit_outbox(&mut self, id: NodeId) {
        let now = self.now;
        while let Some(ring) = &mut self.host(id).ring
            && !ring.is_full
        {
            let Some((bytes, guarantee)) = ring.outbox.pop_front() else { break };
            let ticket = u64::from(guarantee == Guarantee::Safe);
            ring.totem.handle(now, totem::Input::Submit { ticket, bytes, guarantee });
            self.drain(id);
        }
    }
}
