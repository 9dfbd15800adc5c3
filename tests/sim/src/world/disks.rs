//! SBD fencing. In some runs the fence device writes to three shared disks instead of cutting the power; a
//! host whose BMC would be down then reaches only one of them. The last disk is unavailable to each host for
//! a third of the time. An acknowledgement is written to one disk only.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_node::Input;
use fence_agents_sbd::{Effect, Mail, Message, Seen, Settings, Timeouts, Watcher};
use membership_base::{Instant, NodeId};

use super::{What, World};

const DISKS: usize = 3;

/// The slots of all nodes, and the last messages written.
#[derive(Default)]
pub(super) struct Disks {
    slots: BTreeMap<NodeId, [Mail; DISKS]>,
    /// The target's daemon, if it had started, and its outage count when the last message to it was written.
    sent: BTreeMap<NodeId, (Option<u64>, u32)>,
    /// [`Disks::started`] of the target at that time.
    sent_after: BTreeMap<NodeId, Option<u64>>,
    /// The last daemon of each node that has read its disks.
    started: BTreeMap<NodeId, u64>,
}

/// Creates a daemon's disk watcher. `continues` means that resources or agents are still running on the host.
pub(super) fn watcher(continues: bool) -> Watcher {
    let names = (1..=DISKS).map(|disk| format!("disk {disk}")).collect();
    let settings = Settings::new(names, &Timeouts::default()).expect("the default is sound");
    Watcher::new(Settings { continues, ..settings })
}

impl World {
    /// The disks that a host can access.
    fn disks_of(&self, id: NodeId) -> std::ops::Range<usize> {
        let turn = self.now.as_millis() / 20_000 + u64::from(id.0);
        match self.faults.dead_bmcs.contains(&id) {
            true => 0..1,
            false => 0..DISKS - usize::from(turn.is_multiple_of(3)),
        }
    }

    /// The agent writes its message, then waits until it must have taken effect.
    pub(super) fn send_by_disk(
        &mut self,
        id: NodeId,
        incarnation: u64,
        run: crm_fencer::RunId,
        action: String,
        target: NodeId,
    ) {
        let disks = self.disks_of(id);
        if target == NodeId(0) || disks.len() <= DISKS / 2 {
            let result = Err("most disks cannot be used".to_owned().into());
            return self.input(id, Input::FenceAgentFinished { run, result });
        }
        // The disks cannot show whether a node is off.
        if action == "status" {
            return self.input(id, Input::FenceAgentFinished { run, result: Ok(String::new()) });
        }
        let is_fence = matches!(action.as_str(), "off" | "reboot");
        let message = if is_fence { Message::Reset } else { Message::Clear };
        self.trace(|| format!("{id} writes '{message}' for {target} to the disks"));
        // Half of the senders ignore acknowledgements, like `sbd`.
        let ticket = if is_fence { self.now.as_millis() * (self.now.as_millis() % 2) } else { 0 };
        let mail = Mail { message, from: self.names[&id].clone(), ticket, ..Mail::default() };
        let slots = self.disks.slots.entry(target).or_default();
        disks.for_each(|disk| slots[disk] = mail.clone());
        if is_fence {
            self.counts[2] += 1;
            self.checker.power_cut(target);
            let host = &self.hosts[&target];
            // A daemon that has not read its disks yet has not started any resource.
            let incarnation = host.daemon.as_ref().map(|daemon| daemon.incarnation);
            let has_started =
                incarnation.is_none() || incarnation == self.disks.started.get(&target).copied();
            let sent = (incarnation.filter(|_| has_started), host.outages);
            self.disks.sent.insert(target, sent);
            self.disks.sent_after.insert(target, self.disks.started.get(&target).copied());
        }
        let wait = if is_fence { Timeouts::default().msgwait() } else { Duration::ZERO };
        let done = What::FenceDone { host: id, incarnation, run, action, target };
        self.schedule(self.now + wait, done);
    }

    /// The agent reports success: whatever ran at the time of the message must have stopped.
    pub(super) fn check_message(&mut self, target: NodeId) {
        let Some((incarnation, outages)) = self.disks.sent.get(&target).copied() else { return };
        let host = &self.hosts[&target];
        // A host without a daemon at both times may have had another one in between.
        let last = self.disks.started.get(&target).copied();
        let same = host.daemon.as_ref().map(|daemon| daemon.incarnation) == incarnation
            && self.disks.sent_after.get(&target) == Some(&last);
        let lives = host.power && host.outages == outages && same && host.watchdog.is_some();
        self.checker
            .require(!lives, || format!("disks: node {target} counts as fenced and has not ended"));
    }

    /// The daemon polls its disks. Returns whether it may feed its watchdog.
    pub(super) fn look_at_disks(&mut self, id: NodeId) -> bool {
        let now = self.now.since(Instant(0));
        let readable = self.disks_of(id);
        let slots = self.disks.slots.entry(id).or_default();
        let host = self.hosts.get_mut(&id).expect("every configured node has a host");
        let Some(daemon) = &mut host.daemon else { return false };
        let Some(watcher) = &mut daemon.watcher else { return false };
        for disk in readable {
            let mail = slots[disk].clone();
            watcher.handle(now, disk, Seen::Mail(mail));
        }
        if watcher.start(now) {
            self.disks.started.insert(id, daemon.incarnation);
        }
        let may_live = watcher.may_live(now, daemon.node.is_vouched_for(self.now));
        let mut ends = false;
        while let Some(effect) = watcher.poll_effect() {
            match effect {
                Effect::Clear(disk, old) if slots[disk] == old => slots[disk] = Mail::default(),
                Effect::Obeyed(disk, old) if slots[disk] == old => slots[disk] = old.removed(),
                Effect::End(_, disk, mail) => {
                    ends = true;
                    slots[disk].ends_within_ms = if mail.ticket == 0 { 0 } else { 1000 };
                    let sent = self.disks.sent.get(&id);
                    let is_new = sent.is_some_and(|sent| sent.1 == host.outages);
                    // If a majority of disks return at once with a message, it may be new unless its ticket
                    // is known.
                    let is_doubtful = self.once_dead_bmcs.contains(&id) && mail.ticket == 0;
                    self.checker.require(is_new || is_doubtful, || {
                        format!("disks: node {id} is reset again by an old message")
                    });
                }
                Effect::Starved => ends = true,
                _ => {}
            }
        }
        if ends {
            self.trace(|| format!("{id} ends because of its disks"));
            self.tell(|w| format!("{} is reset by a message or for lack of disks", w.names[&id]));
            self.cut_power(id);
            self.after(500, 3000, What::Boot(id));
            return false;
        }
        may_live
    }
}
