//! Carries out the ring's effects, and drives the machines of a host.

use std::hash::Hash;
use std::time::Duration;

use bytes::Bytes;
use cib_store::Version;
use crm_api::{EventKind, Response};
use crm_node::Input;
use membership_base::{Delivered, Instant, NodeId, View};
use membership_qdevice::client::{self, Client};
use membership_qdevice::wire::RingId;
use membership_quorum::Report;
use membership_totem::{self as totem, Guarantee};

use super::groups::message_of;
use super::surroundings::Surroundings;
use super::witness::control_of;
use super::{DATA, What, World, hash, ms};
use crate::digest;

impl World {
    pub(super) fn ring(&mut self, id: NodeId, step: impl FnOnce(&mut totem::Totem, Instant)) {
        let now = self.now;
        if let Some(daemon) = &mut self.host(id).daemon {
            step(&mut daemon.totem, now);
            self.drain(id);
        }
    }

    pub(super) fn input(&mut self, id: NodeId, input: Input) {
        let now = self.now;
        if let Some(daemon) = &mut self.host(id).daemon {
            daemon.node.handle(now, input);
            self.drain(id);
        }
    }

    /// Carries out the effects of a host's machines and schedules its next timeout.
    pub(super) fn drain(&mut self, id: NodeId) {
        loop {
            let Some(daemon) = &mut self.host(id).daemon else { return };
            let incarnation = daemon.incarnation;
            if let Some(report) = daemon.views.poll() {
                self.pass_on(id, report);
            } else if let Some(effect) = daemon.totem.poll_effect() {
                self.ring_effect(id, effect);
            } else if let Some(effect) = daemon.device.as_mut().and_then(Client::poll_effect) {
                self.device_effect(id, incarnation, effect);
            } else if let Some(effect) = daemon.node.poll_effect() {
                let input = crm_node::carry_out(effect, &mut Surroundings::of(self, id));
                let input = input.and_then(|input| self.unless_slow(id, incarnation, input));
                if let Some(daemon) = &mut self.host(id).daemon {
                    daemon.own.extend(input);
                }
            } else if let Some(input) = daemon.own.pop_front() {
                let now = self.now;
                let Some(daemon) = &mut self.host(id).daemon else { return };
                daemon.node.handle(now, input);
            } else {
                break;
            }
        }
        let now = self.now;
        let host = self.host(id);
        let Some(daemon) = &host.daemon else { return };
        let next = [
            daemon.totem.poll_timeout(),
            daemon.node.poll_timeout(),
            daemon.views.quorum().poll_timeout(),
            daemon.device.as_ref().and_then(Client::poll_timeout),
        ];
        let Some(at) = next.into_iter().flatten().min() else { return };
        let at = at.max(now + Duration::from_nanos(1));
        if host.wake_at.is_none_or(|old| at < old || old <= now) {
            host.wake_at = Some(at);
            self.schedule(at, What::Wake(id));
        }
        self.check_replica(id);
    }

    /// Checks a host's CIB if it has changed.
    pub(super) fn check_replica(&mut self, id: NodeId) {
        let host = self.hosts.get_mut(&id);
        let Some(daemon) = host.and_then(|host| host.daemon.as_mut()) else { return };
        let version = Version::of(daemon.node.cib());
        let seen = daemon.node.is_synced().then_some((daemon.delivering.id, version));
        // A difference persists, so it is not necessary to check every change of the status.
        let due = version.num_updates.is_multiple_of(4);
        if seen.is_some() && seen != daemon.compared && due {
            let before = std::mem::replace(&mut daemon.compared, seen).map(|(view, _)| view);
            let (view, cib) = (&daemon.delivering, daemon.node.cib().root());
            if before != Some(view.id) {
                self.checker.synced(id, view, cib);
            }
            self.checker.replica(id, view, version, digest::of(cib));
        }
        self.checker.version(id, version);
    }

    pub(super) fn ring_effect(&mut self, id: NodeId, effect: totem::Effect) {
        match effect {
            totem::Effect::Transmit { to, link, bytes }
            | totem::Effect::Probe { to, link, bytes } => self.transmit(id, to, link, bytes),
            totem::Effect::Deliver(Delivered { sender, bytes }) if message_of(&bytes).is_some() => {
                let bytes = message_of(&bytes).unwrap_or_default().to_vec();
                self.group_message(id, Delivered { sender, bytes });
            }
            totem::Effect::Deliver(delivered) => match control_of(&delivered.bytes) {
                Some(control) => self.controlled(id, delivered.sender, control),
                None => {
                    if let Some(daemon) = &mut self.host(id).daemon {
                        daemon.views.deliver(delivered);
                    }
                }
            },
            totem::Effect::View(ring) => self.ring_view(id, ring),
            totem::Effect::Refused { ticket, bytes } => {
                let Some(daemon) = &mut self.host(id).daemon else { return };
                let guarantee = if ticket == 0 { Guarantee::Agreed } else { Guarantee::Safe };
                daemon.outbox.push_front((bytes, guarantee));
                daemon.ring_is_full = true;
                let incarnation = daemon.incarnation;
                self.after(5, 10, What::Resubmit(id, incarnation));
            }
            totem::Effect::Incompatible { node, .. } => {
                let other = self.names[&node].clone();
                self.heard(id, &format!("has no version of the protocol in common with {other}"));
            }
            totem::Effect::Outage { node, link, failed } => {
                self.input(id, Input::LinkOutage { node, link, failed });
            }
            totem::Effect::Ended(node) => self.trace(|| format!("{id}: {node} has ended")),
            totem::Effect::Persist { ring_seq } => self.host(id).disk.ring_seq = ring_seq,
            totem::Effect::Gathering(reason) => {
                if let Some(daemon) = &mut self.host(id).daemon {
                    daemon.gathering = true;
                }
                self.trace(|| format!("{id} gathers: {reason:?}"));
            }
            _ => {}
        }
    }

    fn ring_view(&mut self, id: NodeId, ring: totem::RingView) {
        let now = self.now;
        if !ring.transitional {
            let number = RingId { node: ring.ring.rep, seq: ring.id };
            self.tell_device(id, number, ring.members.clone());
        }
        self.group_view(id, &ring);
        let Some(daemon) = &mut self.host(id).daemon else { return };
        let attachments = Some(&ring.attachments).filter(|_| !ring.transitional);
        if ring.transitional {
            daemon.transitional = ring.id;
        }
        let view = View {
            id: ring.id,
            members: ring.members,
            transitional_members: ring.transitional_members,
            met: ring.met,
            version: ring.version,
            ..View::default()
        };
        daemon.views.install(now, view, attachments);
        daemon.installed = now;
        if !ring.transitional {
            daemon.gathering = false;
            let attachment = daemon.views.quorum().attachment();
            daemon.totem.handle(now, totem::Input::Attach(attachment));
        }
    }

    /// Passes on what the ring has reported, with the verdicts on quorum.
    fn pass_on(&mut self, id: NodeId, report: Report) {
        let now = self.now;
        let view = match report {
            Report::View(view) => view,
            Report::Delivered(delivered) => return self.delivered(id, delivered),
        };
        self.regrouped = now;
        self.trace(|| format!("{id} view {} {:?}", view.id, view.members));
        let Some(daemon) = &mut self.host(id).daemon else { return };
        let transitional = daemon.transitional == view.id;
        let before = std::mem::replace(&mut daemon.delivering, view.clone());
        daemon.absences.view(now, &before.members, &view.members);
        daemon.view = view.clone();
        if let Some(device) = &mut daemon.device {
            device.handle(now, client::Input::Quorate(view.quorate));
        }
        let incarnation = daemon.incarnation;
        daemon.node.handle(now, Input::View(view.clone()));
        self.checker.view(id, &before, &view);
        self.check_partitions();
        if !transitional {
            self.checker.joined(id, &view);
            self.tell_view(id);
            self.send_news(id, &view);
        }
        if !self.calm {
            self.end_some(id, incarnation);
        }
    }

    fn delivered(&mut self, id: NodeId, delivered: Delivered) {
        let digest = hash(&delivered.bytes);
        (id, delivered.sender, digest).hash(&mut self.digest);
        let now = self.now;
        let Some(daemon) = &mut self.host(id).daemon else { return };
        let view = daemon.delivering.clone();
        let sender = delivered.sender;
        self.checker.delivered(id, &view, sender, digest);
        if self.takes_news(id, &view, &delivered.bytes) {
            return;
        }
        let Some(daemon) = &mut self.host(id).daemon else { return };
        daemon.node.handle(now, Input::Delivered(delivered));
        let has_some = !daemon.node.awaits_names() && !daemon.node.only_votes();
        let agreed = daemon.node.attributes().agreed().filter(|_| has_some);
        if let Some(agreed) = agreed {
            self.checker.attributes(id, &view, agreed);
        }
        if let Some(daemon) = &self.hosts[&id].daemon {
            self.checker.queued(id, daemon.node.pending_operations());
        }
    }

    /// Sends a message over the ring, after those that wait.
    pub(super) fn submit(&mut self, id: NodeId, bytes: Vec<u8>, guarantee: Guarantee) {
        let Some(daemon) = &mut self.host(id).daemon else { return };
        daemon.outbox.push_back((bytes, guarantee));
        self.submit_outbox(id);
    }

    pub(super) fn submit_outbox(&mut self, id: NodeId) {
        let now = self.now;
        while let Some(daemon) = &mut self.host(id).daemon
            && !daemon.ring_is_full
        {
            let Some((bytes, guarantee)) = daemon.outbox.pop_front() else { break };
            let ticket = u64::from(guarantee == Guarantee::Safe);
            daemon.totem.handle(now, totem::Input::Submit { ticket, bytes, guarantee });
            self.drain(id);
        }
    }

    pub(super) fn transmit(&mut self, from: NodeId, to: NodeId, link: u8, bytes: Bytes) {
        self.counts[0] += 1;
        if let Some((dc, source)) = self.faults.cut_off
            && from == dc
            && bytes.len() > DATA
        {
            self.faults.cut_off = None;
            self.faults.parts = vec![[dc, source].into()];
            self.trace(|| format!("{dc} and {source} are cut off"));
        }
        let attack = self.rng.chance(self.faults.attack_per_mille);
        if attack {
            let nth = u32::try_from(self.rng.below(self.names.len() as u64)).unwrap_or(0);
            let (to, bytes) = (NodeId(1 + nth), bytes.clone());
            self.after(0, 3000, What::Packet { to, link, bytes });
        }
        if self.rng.chance(self.faults.denied_per_mille) {
            self.after(0, 5, What::PortClosed(from, to));
        }
        if self.faults.is_cut(from, to, link)
            || !self.hosts[&to].power
            || self.rng.chance(self.faults.loss_per_mille)
        {
            return;
        }
        if self.hosts[&to].daemon.is_none() {
            return self.answer(from, to, link);
        }
        let copies = 1 + u8::from(self.rng.chance(self.faults.repeated_per_mille));
        for _ in 0..copies {
            let jitter = self.faults.jitter_ms * 1000;
            let lingers = if self.faults.farewell { 20_000 } else { 0 };
            let delay = Duration::from_micros(100 + lingers + self.rng.below(100 + jitter));
            let bytes = bytes.clone();
            self.schedule(self.now + delay, What::Packet { to, link, bytes });
        }
    }

    /// A host without a daemon says so, but not for each datagram.
    fn answer(&mut self, to: NodeId, host: NodeId, link: u8) {
        let now = self.now;
        let last = self.host(host).answered.get(&to).copied();
        if last.is_none_or(|at| now.since(at) >= ms(300)) && !self.faults.is_cut(host, to, link) {
            self.host(host).answered.insert(to, now);
            self.after(0, 1, What::PortClosed(to, host));
        }
    }

    /// Carries out the ring's remaining effects, such as the farewell.
    pub(super) fn finish_ring(&mut self, id: NodeId) {
        while let Some(daemon) = &mut self.host(id).daemon {
            let Some(effect) = daemon.totem.poll_effect() else { break };
            self.ring_effect(id, effect);
        }
    }

    /// Replies to a client; 0 is one that does not wait.
    pub(super) fn replied(&mut self, id: NodeId, client: u64, response: &Response) {
        self.answered(client, response);
        if client == 0 {
            return;
        }
        if client == self.secrets.asked && matches!(response, Response::Done) {
            let view = self.host(id).daemon.as_ref().map_or(0, |daemon| daemon.view.id);
            self.checker.secret_kept(&self.secrets.value(), view, self.now);
        }
        self.check_logs(client, response);
        let done = matches!(response, Response::Cib(_));
        if let Some(mark) = self.checker.answered(id, client, done) {
            self.counts[3] += 1;
            if let Some(daemon) = &self.hosts[&id].daemon {
                self.checker.acknowledged(mark, &daemon.delivering, daemon.node.cib().root());
            }
            self.trace(|| format!("{id} acknowledges change {}", mark.number));
        }
    }

    /// Records what the node has learned since it requested a plan.
    pub(super) fn misses(&mut self, id: NodeId, event: &EventKind) {
        let what = match event {
            EventKind::Operation { node, resource, action, interval_ms: 0, .. }
                if action != "notify" =>
            {
                format!("{action} of {resource} on {node} has ended")
            }
            EventKind::Membership { members, .. } => format!("the members are {members:?}"),
            _ => return,
        };
        if let Some(daemon) = &mut self.host(id).daemon {
            daemon.missed.get_or_insert(what);
        }
    }
}
