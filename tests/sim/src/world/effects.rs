//! Drives a host's state machines and transports its datagrams.

use std::hash::Hash;
use std::time::Duration;

use bytes::Bytes;
use cib_store::Version;
use crm_api::{EventKind, Response};
use crm_node::Input;
use membership_base::{Delivered, Guarantee, Instant, NodeId, View};
use membership_synchrony as synchrony;

use super::ring::Ring;
use super::surroundings::Surroundings;
use super::{DATA, What, World, hash, ms};
use crate::digest;

impl World {
    pub(super) fn input(&mut self, id: NodeId, input: Input) {
        let now = self.hosts[&id].local(self.now);
        if let Some(daemon) = &mut self.host(id).daemon {
            daemon.node.handle(now, input);
            self.drain(id);
        }
    }

    /// Executes the effects of a host's state machines and schedules its next timeout.
    pub(super) fn drain(&mut self, id: NodeId) {
        while self.ring_step(id) || self.daemon_step(id) {}
        let host = &self.hosts[&id];
        let of_daemon = host.daemon.as_ref().and_then(|daemon| {
            let beat = daemon.member.as_ref().and_then(|member| member.group.poll_timeout());
            match host.hangs_until > self.now {
                true => Some(host.hangs_until),
                false => daemon
                    .node
                    .poll_timeout()
                    .map(|at| host.global(at))
                    .into_iter()
                    .chain(beat)
                    .min(),
            }
        });
        let of_ring = host.ring.as_ref().and_then(Ring::poll_timeout);
        let Some(at) = of_daemon.into_iter().chain(of_ring).min() else { return };
        self.wake_at(id, at);
        self.check_replica(id);
    }

    /// Schedules a wake-up of a host, unless an earlier one is scheduled.
    pub(super) fn wake_at(&mut self, id: NodeId, at: Instant) {
        let now = self.now;
        let at = at.max(now + Duration::from_nanos(1));
        let host = self.host(id);
        if host.wake_at.is_none_or(|old| at < old || old <= now) {
            host.wake_at = Some(at);
            self.schedule(at, What::Wake(id));
        }
    }

    /// Runs one step of a daemon. Returns whether there was any work.
    fn daemon_step(&mut self, id: NodeId) -> bool {
        let now = self.now;
        if self.hosts[&id].hangs_until > now {
            return false;
        }
        if self.member_step(id) {
            return true;
        }
        let local = self.hosts[&id].local(now);
        let Some(daemon) = &mut self.host(id).daemon else { return false };
        let incarnation = daemon.incarnation;
        if let Some(effect) = daemon.node.poll_effect() {
            let input = crm_node::execute(effect, &mut Surroundings::of(self, id));
            let input = input.and_then(|input| self.unless_slow(id, incarnation, input));
            if let Some(daemon) = &mut self.host(id).daemon {
                daemon.own.extend(input);
            }
        } else if let Some(input) = daemon.own.pop_front() {
            daemon.node.handle(local, input);
        } else {
            return false;
        }
        true
    }

    /// Checks a host's CIB if it has changed.
    pub(super) fn check_replica(&mut self, id: NodeId) {
        let host = self.hosts.get_mut(&id);
        let Some(daemon) = host.and_then(|host| host.daemon.as_mut()) else { return };
        let version = Version::of(daemon.node.cib());
        let seen = daemon.node.is_synced().then_some((daemon.delivering.id, version));
        // Divergence persists, so it is not necessary to check every status change.
        let due = version.num_updates.is_multiple_of(4);
        if seen.is_some() && seen != daemon.compared && due {
            let before = std::mem::replace(&mut daemon.compared, seen).map(|(view, _)| view);
            let (view, cib) = (&daemon.delivering, daemon.node.cib().root());
            if before != Some(view.id) && !daemon.node.awaits_cib() {
                self.checker.synced(id, view, cib);
            }
            self.checker.replica(id, view, version, digest::of(cib));
        }
        self.checker.version(id, version);
    }

    /// Delivers a view to a daemon. The checks identify it by `number`.
    pub(super) fn install(&mut self, id: NodeId, number: u64, told: View, transitional: bool) {
        let now = self.now;
        let local = self.hosts[&id].local(now);
        self.regrouped = now;
        self.trace(|| format!("{id} view {} {:?}", told.id, told.members));
        let Some(daemon) = &mut self.host(id).daemon else { return };
        let view = View { id: number, ..told.clone() };
        let before = std::mem::replace(&mut daemon.delivering, view.clone());
        if daemon.node.awaits_names() {
            daemon.absences.held_until(now);
        }
        daemon.absences.view(now, &before.members, &view.members);
        daemon.view = view.clone();
        let incarnation = daemon.incarnation;
        daemon.node.handle(local, Input::View(told));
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

    pub(super) fn delivered(&mut self, id: NodeId, delivered: Delivered) {
        let digest = hash(&delivered.bytes);
        (id, delivered.sender, digest).hash(&mut self.digest);
        let now = self.now;
        let local = self.hosts[&id].local(now);
        let Some(daemon) = &mut self.host(id).daemon else { return };
        let view = daemon.delivering.clone();
        let sender = delivered.sender;
        self.checker.delivered(id, &view, sender, digest);
        if self.takes_news(id, &view, &delivered.bytes) {
            return;
        }
        let Some(daemon) = &mut self.host(id).daemon else { return };
        if daemon.node.awaits_names() {
            daemon.absences.held_until(now);
        }
        daemon.node.handle(local, Input::Delivered(delivered));
        let node = &daemon.node;
        if node.dc().is_some() && !node.awaits_names() {
            daemon.greeted_by.clone_from(&view.members);
        }
        let is_replica = !node.awaits_names() && !node.only_votes() && !node.is_in_emergency();
        let agreed = node.attributes().agreed().filter(|_| is_replica);
        if let Some(agreed) = agreed {
            self.checker.attributes(id, &view, agreed);
        }
        if let Some(daemon) = &self.hosts[&id].daemon {
            self.checker.queued(id, daemon.node.pending_operations());
        }
    }

    /// A daemon sends a message to all members.
    pub(super) fn submit(&mut self, id: NodeId, bytes: Vec<u8>, guarantee: Guarantee) {
        match self.on_corosync {
            true => self.tell_member(id, synchrony::Input::Submit { bytes, guarantee }),
            false => self.broadcast(id, bytes, guarantee),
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
        if let Some((node, size)) = self.faults.black_hole
            && (node == from || node == to)
            && bytes.len() > size
        {
            return;
        }
        if self.faults.is_cut(from, to, link)
            || !self.hosts[&to].power
            || self.rng.chance(self.faults.loss_per_mille)
        {
            return;
        }
        if self.hosts[&to].ring.is_none() {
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

    /// A host without a listener replies with port unreachable, subject to a rate limit.
    fn answer(&mut self, to: NodeId, host: NodeId, link: u8) {
        let now = self.now;
        let last = self.host(host).answered.get(&to).copied();
        if last.is_none_or(|at| now.since(at) >= ms(300)) && !self.faults.is_cut(host, to, link) {
            self.host(host).answered.insert(to, now);
            self.after(0, 1, What::PortClosed(to, host));
        }
    }

    /// Replies to a client. Client 0 does not wait for replies.
    pub(super) fn replied(&mut self, id: NodeId, client: u64, response: &Response) {
        if client == super::remote_host::FAR_AGENT {
            return self.check_far_agents_reply(response);
        }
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
            self.enter_in_ledger(id, mark.number);
            if let Some(daemon) = &self.hosts[&id].daemon {
                self.checker.acknowledged(mark, &daemon.delivering, daemon.node.cib().root());
            }
            self.trace(|| format!("{id} acknowledges change {}", mark.number));
        }
    }

    /// Records an event that the node received after it requested a plan.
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
