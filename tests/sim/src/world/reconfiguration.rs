//! Changes of the node list: nodes are abandoned and replaced, and abandoned ones return with their old files.
//!
//! The agreement on a change has its own tests, so here one ordered message stands for it.

use std::collections::{BTreeMap, BTreeSet};

use crm_node::Input;
use membership_base::timers::FEED_INTERVAL;
use membership_base::{Guarantee, NodeId};
use membership_qdevice::client;
use membership_quorum::{Rules, UnsafeChange};
use membership_totem::{self as totem, NoticeKey};

use super::host::Host;
use super::{What, World, votes};
use crate::disk::Disk;

/// The message with which the members adopt the world's node list. Others begin with a version of the protocol.
pub(super) const RELOAD: [u8; 1] = [254];

type Names = BTreeMap<NodeId, String>;

#[derive(Default)]
pub(super) struct Losses {
    /// The hosts that nothing can switch on. Abandoned ones stay among them.
    pub(super) destroyed: BTreeSet<NodeId>,
    /// The abandoned nodes, each with the file on its disk.
    pub(super) abandoned: BTreeMap<NodeId, (Names, Rules)>,
}

impl World {
    pub(super) fn destroy(&mut self, id: NodeId) {
        self.losses.destroyed.insert(id);
        self.pull_cord(id);
        self.faults.dead_bmcs.insert(id);
    }

    /// The abandoned nodes according to the present node list. A returning node has one from before.
    pub(super) fn abandoned_nodes(&self) -> Vec<NodeId> {
        let highest = self.names.keys().max().copied().unwrap_or_default();
        let is_old_list = self.losses.abandoned.keys().any(|id| self.names.contains_key(id));
        let unlisted = self.losses.abandoned.keys().filter(|id| !self.names.contains_key(id));
        unlisted.filter(|id| !is_old_list || **id < highest).copied().collect()
    }

    /// Whether a destroyed host has had this name.
    pub(super) fn had_namesake(&self, name: &str) -> bool {
        self.losses.abandoned.iter().any(|(id, (names, _))| names[id] == name)
    }

    pub(super) fn notice_keys(&self) -> BTreeMap<NodeId, NoticeKey> {
        let key = self.network.encrypted.then_some(&[7; 128][..]);
        self.abandoned_nodes().into_iter().map(|id| (id, totem::notice_key("", key, id))).collect()
    }

    /// Does what `systole node abandon` does to `corosync.conf`.
    pub(super) fn abandon(&mut self, at: NodeId, gone: &[NodeId]) -> Result<(), UnsafeChange> {
        let Some(ring) = &self.hosts[&at].ring else { return Err(UnsafeChange::TooEarly) };
        let quorum = ring.views.quorum();
        let members = ring.views.view().members.len();
        let has_vote = quorum.status().device.is_some_and(|(_, holders)| holders.len() == members);

        let mut names = self.names.clone();
        names.retain(|id, _| !gone.contains(id));
        let rules = rules_for(&names, at, has_vote);
        quorum.may_abandon(&rules)?;

        for id in gone {
            self.losses.abandoned.insert(*id, (self.names.clone(), self.rules.clone()));
            self.once_dead_bmcs.remove(id);
            self.faults.dead_bmcs.remove(id);
        }
        self.reload(at, names, rules);
        Ok(())
    }

    /// Adds a new host, with an id that no node has had.
    pub(super) fn add_node(&mut self, at: NodeId, name: &str) -> Result<(), UnsafeChange> {
        let Some(ring) = &self.hosts[&at].ring else { return Err(UnsafeChange::TooEarly) };
        let id = NodeId(self.hosts.keys().map(|id| id.0).max().unwrap_or(0) + 1);
        let mut names = self.names.clone();
        names.insert(id, name.to_owned());
        let rules = rules_for(&names, at, self.rules.device.is_some());
        ring.views.quorum().may_adopt(&rules)?;

        self.hosts.insert(id, Host::new(id, Disk::default()));
        if self.workload.has_watchdogs() || self.workload.has_disks() {
            self.schedule(self.now + FEED_INTERVAL, What::Watchdog(id));
        }
        self.reload(at, names, rules);
        Ok(())
    }

    fn reload(&mut self, at: NodeId, names: Names, rules: Rules) {
        self.trace(|| format!("the node list becomes {names:?}"));
        self.checker.set_rules(rules.clone());
        (self.names, self.rules) = (names, rules);
        self.broadcast(at, RELOAD.to_vec(), Guarantee::Agreed);
        self.spend(500, 500);

        // A member that has missed the message gets the file from the others.
        for id in Vec::from_iter(self.names.keys().copied()) {
            self.adopt(id);
            self.drain(id);
        }
    }

    /// A member's ring switches to the world's node list.
    pub(super) fn adopt(&mut self, id: NodeId) {
        let now = self.now;
        let nodes: Vec<NodeId> = self.names.keys().copied().collect();
        let rules = Rules { me: id, ..self.rules.clone() };
        let abandoned = self.notice_keys();
        let settings = self.ring_settings(id);
        if self.hosts[&id].ring.as_ref().is_none_or(|ring| ring.nodes == nodes) {
            return;
        }
        if rules.device.is_none() {
            self.hang_up(id);
        }

        let Some(ring) = &mut self.host(id).ring else { return };
        if rules.device.is_none() {
            ring.device = None;
        }
        ring.views.adopt(rules, ());
        ring.attach(now);
        if let Some(device) = &mut ring.device {
            device.handle(now, client::Input::Configured(nodes.to_vec()));
        }
        ring.nodes = nodes;

        let totem::Settings { nodes, timing, window, visit, link_mode, link_priority, .. } =
            settings;
        let new = totem::Configuration {
            nodes,
            timing,
            window,
            visit,
            link_mode,
            link_priority,
            reform: false,
        };
        ring.totem.handle(now, totem::Input::Abandoned(abandoned));
        ring.totem.handle(now, totem::Input::Configure(Box::new(new)));
    }

    /// Passes the adopted configuration to a daemon.
    pub(super) fn tell_configuration(&mut self, id: NodeId) {
        let inputs = [
            Input::Voting(Box::new(votes::voting(id, &self.rules))),
            Input::Abandoned(self.abandoned_nodes()),
            Input::Configured {
                nodes: self.names.clone(),
                unnamed: BTreeMap::new(),
                votes: self.rules.votes.clone(),
                expected_votes: self.rules.expected_votes,
                votes_only: BTreeSet::new(),
                grace_period: self.grace_period(),
            },
        ];
        let local = self.hosts[&id].local(self.now);
        if let Some(daemon) = &mut self.host(id).daemon {
            inputs.into_iter().for_each(|input| daemon.node.handle(local, input));
        }
    }

    /// Starts an abandoned node from its old disk.
    pub(super) fn boot_abandoned(&mut self, id: NodeId) {
        let (mut names, mut rules) = self.losses.abandoned[&id].clone();
        std::mem::swap(&mut names, &mut self.names);
        std::mem::swap(&mut rules, &mut self.rules);
        self.losses.destroyed.remove(&id);

        self.boot(id);

        self.losses.destroyed.insert(id);
        (self.names, self.rules) = (names, rules);
    }

    /// A host calls a resource agent or a fence agent.
    pub(super) fn check_not_abandoned(&mut self, id: NodeId, action: &str) {
        let acts = matches!(action, "start" | "promote" | "on" | "off" | "reboot");
        self.checker.require(!acts || !self.losses.abandoned.contains_key(&id), || {
            format!("invariant 1: the abandoned node {id} calls an agent for '{action}'")
        });
    }
}

fn rules_for(names: &Names, me: NodeId, has_witness: bool) -> Rules {
    let rules = Rules { me, ..votes::rules(names, 1) };
    if has_witness { votes::with_device(rules) } else { rules }
}
