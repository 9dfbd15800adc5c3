//! Simulated programs that join process groups and exchange messages.

use membership_base::{Delivered, Guarantee, NodeId, Rng};
use membership_cpg::{ClientId, Effect, Groups, Name, RingId};
use membership_totem::{Input, RingView};

use super::World;
use crate::check::Point;

/// The first byte of process group messages.
const GROUPS: u8 = 254;
/// Programs on each host.
const PROGRAMS: u64 = 3;

/// A host's process groups, and the number of messages that the ring has delivered for them.
pub(crate) struct Programs {
    pub(super) groups: Groups,
    pub(super) at: Point,
}

impl Programs {
    pub(crate) fn new(me: NodeId) -> Programs {
        let mut groups = Groups::new(me);
        (0..PROGRAMS).for_each(|id| groups.connected(ClientId(id)));
        Programs { groups, at: Point::default() }
    }
}

/// The payload of a process group message.
pub(super) fn message_of(bytes: &[u8]) -> Option<&[u8]> {
    bytes.strip_prefix(&[GROUPS])
}

impl World {
    /// Each program may join its group, leave it, or send a message. They use a separate random source, so
    /// that they do not affect the rest of the run.
    pub(super) fn programs_act(&mut self) {
        if self.calm {
            return;
        }
        let mut rng = Rng::new(self.scenario.seed ^ self.now.0);
        for id in self.names.keys().copied().collect::<Vec<_>>() {
            if self.paused(id).is_some() {
                continue;
            }
            let Some(ring) = &mut self.host(id).ring else { continue };
            let groups = &mut ring.programs.groups;
            for program in 0..PROGRAMS {
                let (client, pid) = (ClientId(program), u32::try_from(program).unwrap_or(0));
                let name = if program == 0 { b"odd".to_vec() } else { b"all".to_vec() };
                let group = Name::try_from(name).unwrap_or_default();
                // Each call is rejected if it is invalid in the current state.
                _ = match rng.below(8) {
                    0 => groups.leave(client),
                    1 | 2 => groups.join(client, group, pid, false),
                    _ => groups.send(client, &rng.next_u64().to_le_bytes()),
                };
            }
            self.tell_programs(id);
        }
    }

    pub(super) fn group_view(&mut self, id: NodeId, ring: &RingView) {
        let Some(own) = &mut self.host(id).ring else { return };
        let Programs { groups, at } = &mut own.programs;
        if ring.transitional {
            at.next = ring.ring;
            return;
        }
        *at = Point { ring: ring.ring, ..Point::default() };
        let name = RingId { node: ring.ring.rep, seq: ring.ring.seq };
        groups.view(name, &ring.members, &ring.transitional_members);
        self.tell_programs(id);
    }

    pub(super) fn group_message(&mut self, id: NodeId, delivered: Delivered) {
        let Some(ring) = &mut self.host(id).ring else { return };
        ring.programs.at.message += 1;
        ring.programs.groups.delivered(delivered);
        self.tell_programs(id);
    }

    pub(super) fn tell_programs(&mut self, id: NodeId) {
        // Sending may deliver immediately, so earlier events must be delivered first.
        let (mut to_send, mut tolerates) = (Vec::new(), None);
        while let Some(ring) = &mut self.host(id).ring
            && let Some(effect) = ring.programs.groups.poll_effect()
        {
            let at = ring.programs.at;
            self.report_group(id, &effect);
            match effect {
                Effect::Broadcast(bytes) => to_send.push([&[GROUPS][..], &bytes].concat()),
                Effect::Changed { group, members, .. } => {
                    self.checker.group_changed(id, at, &group, members);
                }
                Effect::Message { group, from, bytes, start, .. } => {
                    self.checker.group_message(id, at, &group, from, &bytes[start..]);
                }
                Effect::ToleratePauses(new) => tolerates = Some(new),
                _ => {}
            }
        }
        let now = self.now;
        if let Some((ring, tolerates)) = self.host(id).ring.as_mut().zip(tolerates) {
            ring.totem.handle(now, Input::ToleratePauses(tolerates));
        }
        to_send.into_iter().for_each(|bytes| self.broadcast(id, bytes, Guarantee::Agreed));
    }

    /// Describes messages that some hosts have not received yet. Until then their process lists may differ.
    pub(super) fn group_messages_left(&self) -> Option<String> {
        let rings = self.hosts.values().filter_map(|host| host.ring.as_ref());
        let points: Vec<Point> = rings.map(|ring| ring.programs.at).collect();
        let differ = points.windows(2).any(|two| two[0] != two[1]);
        differ.then(|| format!("groups: not all hosts have the same messages: {points:?}"))
    }

    /// Final check that all hosts have the same process lists.
    pub(super) fn check_groups(&mut self) {
        let rings = self.hosts.values().filter_map(|host| host.ring.as_ref());
        let all = rings.map(|ring| ring.programs.groups.all().collect::<Vec<_>>());
        let all: Vec<_> = all.collect();
        let same = all.windows(2).all(|two| two[0] == two[1]);
        let text = || format!("groups: the hosts know different processes: {all:?}");
        self.checker.require(same, text);
    }
}
