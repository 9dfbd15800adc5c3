//! The cluster state that every member tracks, whether or not it is the DC.
//!
//! It holds the current view and the members' join messages, from which the DC is elected, and a
//! [`Fate`] for each node, which says whether an absent node is still awaited or known to be down.
//!
//! An absent node is *missing* from the time it leaves the membership. A missing node is *lost*
//! unless there is a [`Proof`] that it is down. A lost node is *awaited* during its grace period.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::write::{NodeIdentity, Presence};
use crm_graph::Proof;
use crm_history::Absence;
use membership_base::mutant::{Mutant, mutant};
use membership_base::timers;
use membership_base::{Incarnation, Instant, NodeId, View};

use crate::announcements::Announcements;
use crate::fate::{Fate, Grace, InCib};
use crate::precedence::Precedence;
use crate::remotes::Remotes;
use crate::{Fenced, Hello, IncarnationState, Load, Options, Seen, Setup, WatchdogOf};

/// A member's view of the cluster. The DC machine only reads it.
pub(crate) struct Cluster {
    pub(crate) setup: Setup,
    pub(crate) options: Options,
    pub(crate) view: View,
    /// Whether the partition had quorum before the last change of the view.
    pub(crate) was_quorate: bool,
    /// The previous `members_since_quorum`, which is restored if the quorum of this view is withheld.
    earlier_members_since_quorum: Vec<NodeId>,
    /// The members that have stayed in this node's partition ever since it last had quorum.
    pub(crate) members_since_quorum: Vec<NodeId>,
    /// The join messages received in this view.
    pub(crate) hellos: BTreeMap<NodeId, Hello>,
    /// Members whose history is in the CIB in this view. Each member writes its own, because only
    /// its own writes are ordered relative to the results that it reports in the meantime.
    pub(crate) published: BTreeSet<NodeId>,
    /// Set once the CIB is in sync in this view: the nodes that it lists as former members.
    pub(crate) synced: Option<Vec<Seen>>,
    /// The cluster has finished starting, so `dc-deadtime` no longer applies.
    pub(crate) started: bool,
    fates: BTreeMap<NodeId, Fate>,
    /// Nodes that were abandoned, or removed while this node was running.
    pub(crate) removed: BTreeSet<NodeId>,
    /// The last known load of each node.
    pub(crate) loads: BTreeMap<NodeId, Load>,
    pub(crate) announcements: Announcements,
    /// When a vote-only node or the witness's vote went missing. Cleared by a quorate view.
    voter_missing_since: Option<Instant>,
    /// The last time at which this partition lost quorum.
    quorum_lost_at: Option<Instant>,
    /// The last time at which this partition gained quorum. Cleared once all nodes are members.
    pub(crate) quorum_gained_at: Option<Instant>,
    /// When each node fell silent before it last left the membership. Only for reports.
    pub(crate) silent_since: BTreeMap<NodeId, Instant>,
    /// The number of the last ring and the time of its installation; see [`Cluster::formed_at`].
    pub(crate) ring: Option<(u64, Instant)>,
    /// Whether this daemon has ever been in a view without quorum.
    has_lacked_quorum: bool,
    pub(crate) precedence: Precedence,
    /// Nodes that are not members yet, but are in contact with all members.
    pub(crate) joining: Vec<NodeId>,
    /// See [`crate::Input::GraceExtension`].
    pub(crate) grace_extension: Duration,
    /// Whether any resource may be recovered without fencing (`requires=quorum`).
    pub(crate) has_unprotected: bool,
    /// The recent outages, as broadcast by the DC.
    pub(crate) absences: Vec<Absence>,
    /// Members whose shutdown is blocked, with the DC's reason.
    pub(crate) blocked_shutdowns: BTreeMap<NodeId, String>,
    pub(crate) remotes: Remotes,
    /// Whether all members of the previous view sent their join message before it ended.
    pub(crate) all_sent_hello: bool,
}

/// How the members of a view differ from those of the previous one.
pub(crate) struct Difference {
    /// Members that have left.
    pub(crate) lost: Vec<NodeId>,
    /// Members that have joined from another view.
    pub(crate) newcomers: Vec<NodeId>,
    /// Members that were missing, and for how long.
    pub(crate) returned: Vec<(NodeId, Duration)>,
}

impl Cluster {
    pub(crate) fn new(setup: Setup) -> Cluster {
        Cluster {
            setup,
            options: Options::default(),
            view: View::default(),
            was_quorate: false,
            earlier_members_since_quorum: Vec::new(),
            members_since_quorum: Vec::new(),
            hellos: BTreeMap::new(),
            published: BTreeSet::new(),
            synced: None,
            started: false,
            fates: BTreeMap::new(),
            removed: BTreeSet::new(),
            loads: BTreeMap::new(),
            announcements: Announcements::default(),
            voter_missing_since: None,
            quorum_lost_at: None,
            quorum_gained_at: None,
            silent_since: BTreeMap::new(),
            ring: None,
            has_lacked_quorum: false,
            precedence: Precedence::default(),
            joining: Vec::new(),
            grace_extension: Duration::ZERO,
            has_unprotected: false,
            absences: Vec::new(),
            blocked_shutdowns: BTreeMap::new(),
            remotes: Remotes::default(),
            all_sent_hello: true,
        }
    }

    /// Applies a new node list and grace period.
    pub(crate) fn configure(&mut self, nodes: BTreeMap<NodeId, String>, grace_period: Duration) {
        assert!(nodes.contains_key(&self.setup.local), "a node never removes itself");
        let old = std::mem::replace(&mut self.setup.nodes, nodes);
        self.setup.grace_period = grace_period;

        for node in self.setup.nodes.keys().filter(|node| !old.contains_key(node)) {
            self.fates.entry(*node).or_default().added();
        }
        for (node, fate) in &mut self.fates {
            if !self.setup.nodes.contains_key(node) {
                fate.stop_waiting();
            }
        }

        self.removed.extend(old.into_keys());
        self.removed.retain(|node| !self.setup.nodes.contains_key(node));
        self.stop_settling_if_complete();
    }

    /// Marks abandoned nodes for removal from the CIB. A node that is still configured is skipped:
    /// [`Cluster::configure`] marks it when it is removed.
    pub(crate) fn abandon(&mut self, nodes: Vec<NodeId>) {
        self.removed.extend(nodes.into_iter().filter(|node| !self.setup.nodes.contains_key(node)));
    }

    pub(crate) fn fate(&self, node: NodeId) -> Fate {
        self.fates.get(&node).copied().unwrap_or_default()
    }

    fn fate_mut(&mut self, node: NodeId) -> &mut Fate {
        self.fates.entry(node).or_default()
    }

    fn grace(&self, node: NodeId) -> Grace {
        Grace { period: self.grace_period(), is_joining: self.joining.contains(&node) }
    }

    fn in_cib(&self, node: NodeId) -> InCib {
        InCib::of(node, self.synced.as_deref())
    }

    /// The incarnation that a member has announced in this view.
    fn announced_incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.hellos.get(&node).map(|hello| hello.incarnation)
    }

    /// The name of a configured node.
    pub(crate) fn name(&self, node: NodeId) -> &str {
        self.setup.nodes.get(&node).map_or("unknown", String::as_str)
    }

    /// The name of this node.
    pub(crate) fn local_name(&self) -> &str {
        self.name(self.setup.local)
    }

    pub(crate) fn node_id(&self, name: &str) -> Option<NodeId> {
        self.setup.nodes.iter().find(|(_, n)| *n == name).map(|(id, _)| *id)
    }

    /// A node as the CIB identifies it.
    pub(crate) fn identity(&self, node: NodeId) -> NodeIdentity {
        NodeIdentity { id: node.to_string(), name: self.name(node).to_owned() }
    }

    /// The CIB identity of the cluster node or remote node with this name.
    pub(crate) fn identity_of(&self, name: &str) -> NodeIdentity {
        match self.node_id(name) {
            Some(node) => self.identity(node),
            None => NodeIdentity { id: name.to_owned(), name: name.to_owned() },
        }
    }

    /// The member that executes operations for the named node: the node itself, or a remote node's connection
    /// host.
    pub(crate) fn executing_member(&self, name: &str) -> Option<NodeId> {
        self.node_id(name).or_else(|| self.remotes.router(name))
    }

    /// The last known incarnation of a node.
    pub(crate) fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.fate(node).incarnation()
    }

    pub(crate) fn incarnation_state(
        &self,
        node: NodeId,
        incarnation: Option<Incarnation>,
    ) -> IncarnationState {
        match self.hellos.get(&node) {
            None => IncarnationState::Unknown,
            Some(hello) if Some(hello.incarnation) == incarnation => IncarnationState::Alive,
            Some(hello) if hello.inherited => IncarnationState::Succeeded,
            Some(_) => IncarnationState::Over,
        }
    }

    /// The value for `have-watchdog`: whether each node had an armed watchdog when it could last get a resource.
    ///
    /// For a node that no member has seen, the option's previous value is the only record. A daemon
    /// arms its watchdog only after it has joined, and that delay must not erase the record.
    pub(crate) fn all_have_watchdogs(&self, unseen_had_watchdogs: bool) -> bool {
        let mut watchdogs =
            self.setup.nodes.keys().map(|node| self.announcements.watchdog_of(*node));

        // A partition that starts no resources keeps the value while any node is unknown.
        let starts_resources = self.view.quorate || self.options.ignores_quorum;
        if !starts_resources && watchdogs.clone().any(|watchdog| watchdog == WatchdogOf::Unknown) {
            return self.options.have_watchdog;
        }

        watchdogs.all(|watchdog| match watchdog {
            WatchdogOf::Armed(_) => true,
            WatchdogOf::None => false,
            WatchdogOf::Unknown => unseen_had_watchdogs,
        })
    }

    /// The missing nodes that may still return, and the end of their grace period. Planning waits until then,
    /// so a node that was only paused or briefly partitioned causes neither fencing nor failover.
    pub(crate) fn awaited(&self, now: Instant) -> Option<(Vec<NodeId>, Instant)> {
        if mutant(Mutant::NoGracePeriod) {
            return None;
        }
        if !self.view.quorate {
            let until = self.grace_end_without_quorum().filter(|until| now < *until)?;
            return Some((self.lost().map(|(node, _)| node).collect(), until));
        }

        let mut nodes = Vec::new();
        let mut last_end = None;
        for (node, _) in self.lost() {
            if let Some(end) = self.fate(node).fence_due_at(self.grace(node))
                && now < end
            {
                nodes.push(node);
                last_end = last_end.max(Some(end));
            }
        }
        Some((nodes, last_end?))
    }

    /// How long a node may be cut off from the majority before it stops its resources and is
    /// fenced. The extension applies only if fencing protects all resources. Otherwise, safety
    /// depends on the node stopping them before the majority starts them.
    pub(crate) fn grace_period(&self) -> Duration {
        if !self.is_protected_by_fencing() {
            return self.setup.grace_period;
        }
        self.setup.grace_period + self.grace_extension
    }

    /// Whether no resource of a lost node is recovered before the node is fenced.
    pub(crate) fn is_protected_by_fencing(&self) -> bool {
        self.options.fences && !self.has_unprotected
    }

    /// When a partition without quorum stops waiting for the nodes or votes that it has lost.
    fn grace_end_without_quorum(&self) -> Option<Instant> {
        let first_loss =
            self.lost().map(|(_, since)| since).chain(self.voter_missing_since).min()?;
        let grace_period = self.grace_period();
        let is_protected = self.is_protected_by_fencing();
        let wait = timers::without_quorum(grace_period, is_protected);
        if !is_protected {
            // The other partition may start the resources one grace period after the first loss.
            return Some(first_loss + wait);
        }

        let since = self.quorum_lost_at.map_or(first_loss, |at| first_loss.max(at));
        let is_any_rejoining = self.lost().any(|(node, _)| self.joining.contains(&node));
        if is_any_rejoining {
            return Some(since + wait + timers::joining(grace_period));
        }
        Some(since + wait)
    }

    /// The missing nodes that are not known to be down, with the time at which they left. This includes nodes
    /// unknown to the CIB, which may come from a member of another partition.
    pub(crate) fn lost(&self) -> impl Iterator<Item = (NodeId, Instant)> {
        self.missing_since().filter(|(node, _)| self.proof(*node).is_none())
    }

    /// The nodes that have left the membership, with the time and whether they shut down gracefully.
    pub(crate) fn absent(&self) -> impl Iterator<Item = (NodeId, Instant, bool)> {
        self.missing_since()
            .map(|(node, since)| (node, since, self.proof(node) == Some(Proof::Recorded)))
    }

    fn missing_since(&self) -> impl Iterator<Item = (NodeId, Instant)> {
        self.fates.iter().filter_map(|(node, fate)| Some((*node, fate.missing_since()?)))
    }

    /// The evidence that the node is down, if there is any.
    fn proof(&self, node: NodeId) -> Option<Proof> {
        self.fate(node).proof(self.in_cib(node))
    }

    /// The nodes whose fencing was confirmed. If a member may have seen a node again since, it
    /// comes with the earliest time of that, in milliseconds since the epoch.
    pub(crate) fn fenced_nodes(&self) -> impl Iterator<Item = (NodeId, Option<u64>)> {
        self.fates.iter().filter_map(|(node, fate)| match fate.superseded_at() {
            Some(since) => Some((*node, Some(self.wall_ms(since)))),
            None => fate.is_fenced().then_some((*node, None)),
        })
    }

    /// Handles a wall clock step, after which earlier timestamps are no longer comparable.
    pub(crate) fn set_clock(&mut self, wall_ms: u64) {
        self.setup.wall_ms = wall_ms;
        for fate in self.fates.values_mut() {
            fate.clock_stepped();
        }
    }

    /// The missing nodes to announce in the join message. A member from another partition has not seen them
    /// leave, and may become the DC.
    pub(crate) fn missing(&self, now: Instant) -> Vec<(NodeId, u64)> {
        let ago_ms = |since| u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX);
        self.missing_since().map(|(node, since)| (node, ago_ms(since))).collect()
    }

    /// Merges the missing nodes reported by another member. Entries older than the grace period are
    /// irrelevant.
    pub(crate) fn learn_missing(&mut self, now: Instant, missing: &[(NodeId, u64)]) {
        for (node, ago_ms) in missing {
            let ago = Duration::from_millis(*ago_ms);
            if ago < self.grace_period() && self.setup.nodes.contains_key(node) {
                self.fate_mut(*node).reported_missing(now, ago);
            }
        }
    }

    /// Records that a fence device reports the node as off. Returns whether that ends a wait for it.
    pub(crate) fn powered_off(&mut self, node: NodeId) -> bool {
        let grace = self.grace(node);
        self.fate_mut(node).read_as_off(grace)
    }

    /// Whether a missing node may also have quorum, and fence this partition.
    pub(crate) fn is_rival(&self, node: NodeId) -> bool {
        // This partition's quorum rules out any other.
        if self.view.sole {
            return false;
        }

        // Without `wait_for_all`, two nodes that start during a split both act, although they have
        // never seen each other.
        let may_act_without_meeting = !self.has_lacked_quorum || !self.view.quorate;
        let fate = self.fate(node);
        fate.may_be_apart() || (may_act_without_meeting && fate.is_unseen())
    }

    /// Takes over the previous daemon's knowledge that these nodes are down; see
    /// [`crate::Input::Resumed`].
    pub(crate) fn resume(&mut self, down: &[NodeId]) {
        for node in down {
            self.fate_mut(*node).remembered_as_down();
        }

        let are_all_others_down = down.len() + 1 == self.setup.nodes.len();
        if are_all_others_down {
            self.started = true;
        } else {
            // A fence race may be under way, and the restart has lost the agreed order.
            self.precedence.go_last();
        }
    }

    /// The nodes that are known to be down.
    pub(crate) fn down(&self) -> Vec<NodeId> {
        self.setup.nodes.keys().copied().filter(|node| self.proof(*node).is_some()).collect()
    }

    /// The time from which grace periods count in a new view.
    ///
    /// A view may be delivered well after its ring was installed, because it waits for the
    /// witness. The witness and the grace period wait for the same nodes to return, so both count
    /// from the installation. Without fencing they cannot overlap: the other partition needs the
    /// grace period after the vote to stop its resources.
    fn formed_at(&self, now: Instant, view: &View) -> Instant {
        match self.ring {
            Some((ring, at)) if view.id <= ring && self.is_protected_by_fencing() => at,
            _ => now,
        }
    }

    pub(crate) fn is_member(&self, node: NodeId) -> bool {
        self.view.members.contains(&node)
    }

    pub(crate) fn wall_ms(&self, now: Instant) -> u64 {
        self.setup.wall_ms.saturating_add(now.as_millis())
    }

    pub(crate) fn wall_s(&self, now: Instant) -> u64 {
        self.wall_ms(now) / 1000
    }

    /// Records the loss of a vote-only member, or of the witness's vote. If that costs quorum, it also gets a
    /// grace period.
    pub(crate) fn lose_voter(&mut self, now: Instant) {
        self.voter_missing_since.get_or_insert(now);
    }

    /// Whether the other members of the next view may have continued without this node: it had no quorum, or
    /// joins without a majority of its previous view.
    pub(crate) fn was_apart(&self, next: &View) -> bool {
        let stays_with_us = |node: &&NodeId| next.transitional_members.contains(node);
        let members = &self.view.members;
        let is_minority = 2 * members.iter().filter(stays_with_us).count() <= members.len();
        let has_newcomers = next.members.iter().any(|node| !stays_with_us(&node));
        has_newcomers && (is_minority || !self.view.quorate)
    }

    /// Enters a new view, whose members have yet to send their join messages.
    pub(crate) fn enter(&mut self, now: Instant, view: View) -> Difference {
        let old = &self.view;
        let lost = old.members.iter().filter(|m| !view.members.contains(m));
        let lost: Vec<NodeId> = lost.copied().collect();
        let newcomers = view.members.iter().filter(|m| !view.transitional_members.contains(m));
        let newcomers: Vec<NodeId> = newcomers.copied().collect();

        for member in &view.members {
            self.fates.entry(*member).or_default();
        }
        let grace_period = self.grace_period();
        let formed_at = self.formed_at(now, &view);
        let mut returned = Vec::new();
        for (node, fate) in &mut self.fates {
            if let Some(missed) = fate.enter(formed_at, *node, &view, grace_period) {
                returned.push((*node, missed));
            }
        }

        self.precedence.enter(&view, self.setup.nodes.len());
        self.remotes.enter(&view.members);
        self.all_sent_hello = old.members.iter().all(|member| self.hellos.contains_key(member));

        self.hellos.clear();
        self.published.clear();
        self.blocked_shutdowns.clear();
        self.synced = None;
        self.members_since_quorum.retain(|node| view.transitional_members.contains(node));
        self.set_view(now, view);

        Difference { lost, newcomers, returned }
    }

    /// Replaces the view. Unless called by [`Self::enter`], only its quorum has changed.
    pub(crate) fn set_view(&mut self, now: Instant, view: View) {
        if self.view.quorate && !view.quorate {
            self.quorum_lost_at = Some(now);
        }

        if view.quorate && !self.view.quorate {
            let at = if view.id == self.view.id { now } else { self.formed_at(now, &view) };
            self.quorum_gained_at = Some(at);
            for fate in self.fates.values_mut() {
                fate.quorum_gained(at);
            }
        }

        if view.quorate {
            self.voter_missing_since = None;
            self.earlier_members_since_quorum =
                std::mem::replace(&mut self.members_since_quorum, view.members.clone());
        }

        self.has_lacked_quorum |= !view.quorate;
        self.was_quorate = self.view.quorate;
        self.view = view;
        self.stop_settling_if_complete();
    }

    /// Ends the wait for further nodes after a gain of quorum, if all nodes are members.
    fn stop_settling_if_complete(&mut self) {
        if self.view.members.len() >= self.setup.nodes.len() {
            self.quorum_gained_at = None;
        }
    }

    /// Treats the view as if it had begun without quorum.
    pub(crate) fn withhold_quorum(&mut self) {
        self.view.quorate = false;
        self.members_since_quorum = std::mem::take(&mut self.earlier_members_since_quorum);
    }

    /// The members that have not sent their join message in this view.
    pub(crate) fn members_without_hello(&self) -> impl Iterator<Item = NodeId> {
        self.view.members.iter().copied().filter(|member| !self.hellos.contains_key(member))
    }

    /// Records the eviction of a member that missed the join timeout.
    pub(crate) fn expel(&mut self, node: NodeId, since_s: u64) {
        if self.options.fences_pending {
            self.fate_mut(node).expelled(since_s);
        }
    }

    /// Elects the DC once all members have the same CIB and have sent their join messages. An existing DC
    /// stays; one from a quorate partition takes precedence over one without quorum; then the lowest node id
    /// decides.
    pub(crate) fn elect(&self) -> Option<NodeId> {
        if self.synced.is_none() || self.members_without_hello().next().is_some() {
            return None;
        }

        // The lowest rank wins, and `false` sorts before `true`.
        let rank = |(id, hello): &(&NodeId, &Hello)| {
            let was_quorate_dc = hello.is_dc && hello.was_quorate;
            (!was_quorate_dc, !hello.is_dc, **id)
        };
        self.hellos.iter().min_by_key(rank).map(|(id, _)| *id)
    }

    /// Records the members' incarnations, and whether the cluster has finished starting. Returns
    /// the members whose daemon has restarted between two views.
    pub(crate) fn learn_from_hellos(&mut self) -> Vec<NodeId> {
        let has_all_nodes = self.view.members.len() >= self.setup.nodes.len();
        if has_all_nodes || self.hellos.values().any(|hello| hello.started) {
            self.started = true;
        }

        let mut restarted = Vec::new();
        for (node, hello) in &self.hellos {
            if self.fates.entry(*node).or_default().greeted(hello.incarnation) {
                restarted.push(*node);
            }
        }
        restarted
    }

    /// Records an operation that ended between a member's join message and the election, so that the DC does
    /// not wait for it.
    pub(crate) fn no_longer_busy(&mut self, node: NodeId, tag: &str) {
        if let Some(hello) = self.hellos.get_mut(&node) {
            hello.busy.retain(|known| known.tag != tag);
        }
    }

    /// The members whose histories are not in the CIB yet.
    pub(crate) fn unpublished(&self) -> impl Iterator<Item = NodeId> {
        self.view.members.iter().copied().filter(|member| !self.published.contains(member))
    }

    /// What blocks all starts and recovery, as the end of the sentence "The cluster waits for …".
    /// `is_joining` is true while the DC is unknown.
    pub(crate) fn waits_for(&self, is_joining: bool) -> Option<String> {
        if self.synced.is_none() {
            return Some("its members to agree on the configuration".to_owned());
        }

        let late: Vec<NodeId> = if is_joining {
            self.members_without_hello().collect()
        } else {
            self.unpublished().collect()
        };
        if !late.is_empty() {
            return Some(format!("{} to join", self.name_list(&late)));
        }

        let configured = self.setup.nodes.keys().copied();
        let absent: Vec<NodeId> = configured.filter(|id| !self.is_member(*id)).collect();
        if self.started || absent.is_empty() {
            return None;
        }

        let absent = self.name_list(&absent);
        let seconds = self.options.dc_deadtime_ms / 1000;
        Some(format!("{absent}, for at most {seconds} s (dc-deadtime)"))
    }

    fn name_list(&self, nodes: &[NodeId]) -> String {
        let names: Vec<&str> = nodes.iter().map(|id| self.name(*id)).collect();
        names.join(", ")
    }

    /// Whether the histories of all members are in the CIB.
    pub(crate) fn is_history_complete(&self) -> bool {
        self.unpublished().next().is_none()
    }

    /// See [`Fate::may_have_restarted`]. A remote node has no incarnation.
    pub(crate) fn may_have_restarted(&self, fenced: &Fenced) -> bool {
        match self.node_id(&fenced.target) {
            Some(node) => {
                self.fate(node).may_have_restarted(fenced, self.announced_incarnation(node))
            }
            None => self.remotes.fate(&fenced.target).may_have_restarted(fenced, None),
        }
    }

    /// Records a fencing result, and returns the node that is thereby known to be down.
    pub(crate) fn note_fence(&mut self, fenced: &Fenced) -> Option<NodeId> {
        let node = self.node_id(&fenced.target)?;
        let announced = self.announced_incarnation(node);
        let is_down = self.fate_mut(node).fence_ended(fenced, announced);
        is_down.then_some(node)
    }

    /// See [`Fate::presence`].
    pub(crate) fn presence(&self, node: NodeId, leaving: bool) -> Option<Presence> {
        let presence = self.fate(node).presence(self.in_cib(node), leaving);
        debug_assert_eq!(self.is_member(node), presence == Some(Presence::Member { leaving }));
        presence
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> Cluster {
        Cluster::new(Setup {
            local: NodeId(1),
            nodes: (1..=3).map(|n| (NodeId(n), format!("n{n}"))).collect(),
            cluster_name: String::new(),
            incarnation: Incarnation(1),
            wall_ms: 0,
            left_running: BTreeMap::new(),
            grace_period: Duration::from_secs(3),
            start_standby: None,
            watchdog: None,
        })
    }

    fn view(members: &[u32], transitional: &[u32]) -> View {
        let ids = |ids: &[u32]| ids.iter().copied().map(NodeId).collect();
        View {
            quorate: true,
            members: ids(members),
            transitional_members: ids(transitional),
            ..View::default()
        }
    }

    fn send_hello(
        cluster: &mut Cluster,
        node: u32,
        is_dc: bool,
        was_quorate: bool,
        incarnation: u64,
    ) {
        let incarnation = Incarnation(incarnation);
        let hello = Hello { is_dc, was_quorate, incarnation, ..Hello::default() };
        cluster.hellos.insert(NodeId(node), hello);
    }

    fn fence(target: &str, incarnation: Option<u64>) -> Fenced {
        Fenced {
            tickets: Vec::new(),
            target: target.into(),
            action: crm_graph::FenceAction::Reboot,
            error: None,
            client: String::new(),
            incarnation: incarnation.map(Incarnation),
            outdated: false,
            is_left_off: false,
            proof: crate::Proof::Device,
        }
    }

    #[test]
    fn a_dc_with_quorum_stays_and_otherwise_the_lowest_node_is_elected() {
        for (dcs, elected) in [
            (&[][..], 1),
            (&[(3, true)], 3),
            (&[(2, false), (3, true)], 3),
            (&[(2, true), (3, true)], 2),
            (&[(3, false)], 3),
        ] {
            let mut cluster = cluster();
            cluster.enter(Instant(0), view(&[1, 2, 3], &[1]));
            cluster.synced = Some(Vec::new());
            for node in 1..=3 {
                assert_eq!(cluster.elect(), None, "not all members have greeted");
                let dc = dcs.iter().find(|(id, _)| *id == node);
                send_hello(&mut cluster, node, dc.is_some(), dc.is_some_and(|dc| dc.1), 1);
            }
            assert_eq!(cluster.elect(), Some(NodeId(elected)), "{dcs:?}");
            cluster.synced = None;
            assert_eq!(cluster.elect(), None, "the members may hold different CIBs");
        }
    }

    #[test]
    fn a_daemon_that_has_restarted_between_two_views_is_noticed() {
        let mut cluster = cluster();
        for (incarnation, restarted) in [(5, &[][..]), (5, &[]), (6, &[NodeId(2)])] {
            cluster.enter(Instant(0), view(&[1, 2], &[1, 2]));
            send_hello(&mut cluster, 2, false, true, incarnation);
            assert_eq!(cluster.learn_from_hellos(), restarted);
        }
    }

    #[test]
    fn grace_period_ends_on_rejoin_power_off_or_timeout() {
        let ids = |nodes: &[u32]| nodes.iter().copied().map(NodeId).collect::<Vec<_>>();
        let seen = |node| Seen { node: NodeId(node), down: node == 4 };
        let mut cluster = cluster();
        let mut enter = |s, members: &[u32], quorate| {
            cluster.enter(at(s), View { quorate, ..view(members, &[1]) });
            cluster.synced = Some((1..=4).map(seen).collect());
            cluster.awaited(at(s))
        };
        assert_eq!(enter(1, &[1, 2, 3, 4], true), None);
        assert_eq!(enter(10, &[1, 2, 3], true), None, "node 4 was told to leave");
        assert_eq!(enter(11, &[1, 2], true), Some((ids(&[3]), at(14))));
        assert_eq!(enter(12, &[1, 2, 3], true), None, "it is back");
        assert_eq!(enter(20, &[1, 2], true), Some((ids(&[3]), at(23))));
        assert_eq!(enter(22, &[1], true), Some((ids(&[2, 3]), at(25))));
        assert_eq!(enter(22, &[1, 2], true), Some((ids(&[3]), at(23))));
        assert_eq!(enter(25, &[1], true), Some((ids(&[2]), at(28))), "node 3 has had its time");
        assert_eq!(cluster.awaited(at(28)), None);
        assert!(cluster.powered_off(NodeId(2)) && !cluster.powered_off(NodeId(2)));
        assert_eq!(cluster.awaited(at(27)), None);
    }

    fn at(s: u64) -> Instant {
        Instant(s * 1_000_000_000)
    }

    /// Enters a view in which one node has no quorum, and returns the end of the grace period.
    fn awaited_until(cluster: &mut Cluster, s: u64, members: &[u32]) -> Option<Instant> {
        cluster.enter(at(s), View { quorate: members.len() > 1, ..view(members, &[1]) });
        cluster.synced = Some(Vec::new());
        cluster.awaited(at(s)).map(|(_, until)| until)
    }

    #[test]
    fn only_a_node_that_is_mostly_absent_loses_part_of_its_grace_period() {
        for (present_s, last_grace_s) in [(4, 3), (2, 2)] {
            let mut cluster = cluster();
            awaited_until(&mut cluster, 0, &[1, 2, 3]);
            let mut now_s = 10;
            for _ in 0..4 {
                awaited_until(&mut cluster, now_s, &[1, 2]);
                awaited_until(&mut cluster, now_s + 2, &[1, 2, 3]);
                now_s += 2 + present_s;
            }
            let until = awaited_until(&mut cluster, now_s, &[1, 2]);
            assert_eq!(until, Some(at(now_s + last_grace_s)), "present for {present_s} s");
        }
    }

    #[test]
    fn the_grace_period_begins_again_once_when_quorum_returns() {
        let mut cluster = cluster();
        awaited_until(&mut cluster, 0, &[1, 2, 3]);
        awaited_until(&mut cluster, 10, &[1]);
        assert_eq!(awaited_until(&mut cluster, 20, &[1, 2]), Some(at(23)));
        assert_eq!(awaited_until(&mut cluster, 21, &[1, 2]), Some(at(23)), "in another view");
        assert_eq!(awaited_until(&mut cluster, 30, &[1]), Some(at(33)), "from the loss of quorum");
        assert_eq!(awaited_until(&mut cluster, 31, &[1, 2]), None);
    }

    #[test]
    fn a_node_that_is_joining_gets_more_time_but_not_forever() {
        for members in [&[1, 2][..], &[1]] {
            let mut cluster = cluster();
            awaited_until(&mut cluster, 0, &[1, 2, 3]);
            assert_eq!(awaited_until(&mut cluster, 10, members), Some(at(13)));
            cluster.joining = vec![NodeId(3)];
            assert_eq!(cluster.awaited(at(13)).map(|(_, until)| until), Some(at(16)));
            assert_eq!(cluster.awaited(at(16)), None);
        }
    }

    #[test]
    fn grace_period_is_shared_with_joining_members() {
        let mut cluster = cluster();
        cluster.enter(at(50), view(&[1, 2], &[1]));
        cluster.synced = Some(vec![Seen { node: NodeId(3), down: false }]);
        assert_eq!(cluster.awaited(at(50)), None);
        cluster.learn_missing(at(50), &[(NodeId(3), 1000), (NodeId(2), 10)]);
        assert_eq!(cluster.awaited(at(50)), Some((vec![NodeId(3)], at(52))));
        assert_eq!(cluster.missing(at(51)), [(NodeId(3), 2000)]);
    }

    #[test]
    fn a_missing_node_that_is_not_in_the_common_cib_is_awaited() {
        let mut cluster = cluster();
        cluster.enter(Instant(0), view(&[1, 2, 3], &[1]));
        cluster.enter(Instant(0), view(&[1, 2], &[1]));
        cluster.synced = Some(Vec::new());
        assert_eq!(cluster.awaited(Instant(0)).map(|(nodes, _)| nodes), Some(vec![NodeId(3)]));
    }

    #[test]
    fn without_quorum_resources_that_fencing_does_not_protect_get_half_of_the_time() {
        let half = Instant(1_500_000_000);
        for (fences, has_unprotected, until) in
            [(true, false, at(3)), (true, true, half), (false, false, half)]
        {
            let mut cluster = cluster();
            cluster.options.fences = fences;
            cluster.has_unprotected = has_unprotected;
            cluster.enter(Instant(0), view(&[1, 2, 3], &[1]));
            cluster.enter(Instant(0), View { quorate: false, ..view(&[1], &[1]) });
            cluster.synced = Some(vec![Seen { node: NodeId(2), down: true }]);
            assert_eq!(cluster.awaited(at(0)), Some((vec![NodeId(3)], until)), "node 2 was to go");
            assert_eq!(cluster.awaited(until), None);
        }
    }

    /// No other partition has quorum, so nothing can be started elsewhere in the meantime.
    #[test]
    fn vote_only_node_gets_the_grace_period_without_quorum() {
        let begin = Instant(0);
        let only_voter = Vec::new();
        let also_others = vec![NodeId(2), NodeId(3)];
        for (down, quorate, nodes) in
            [(true, false, Some(only_voter)), (true, true, None), (false, false, Some(also_others))]
        {
            let mut cluster = cluster();
            cluster.enter(begin, view(&[1, 2, 3], &[1]));
            cluster.enter(begin, view(&[1], &[1]));
            let later = Instant(60_000_000_000);
            cluster.lose_voter(later);
            cluster.enter(later, View { quorate, ..view(&[1], &[1]) });
            cluster.synced = Some([2, 3].map(|node| Seen { node: NodeId(node), down }).into());
            let until = nodes.map(|nodes| (nodes, at(63)));
            assert_eq!(cluster.awaited(later), until, "others are down: {down}, quorum: {quorate}");
        }
    }

    #[test]
    fn fencing_confirmation_holds_until_the_node_may_have_rejoined() {
        let mut cluster = cluster();
        cluster.enter(Instant(0), view(&[1, 2], &[1, 2]));
        assert_eq!(cluster.note_fence(&fence("n3", None)), Some(NodeId(3)));
        assert_eq!(cluster.presence(NodeId(3), false), Some(Presence::Fenced));
        cluster.enter(Instant(0), view(&[1], &[1]));
        assert_eq!(cluster.presence(NodeId(3), false), Some(Presence::Fenced));
        cluster.enter(Instant(0), view(&[1, 2], &[1]));
        assert_eq!(cluster.presence(NodeId(3), false), None);
    }

    /// Otherwise the node would be fenced before its daemon is first started.
    #[test]
    fn a_node_that_is_added_counts_as_down_until_it_is_a_member() {
        let mut cluster = cluster();
        cluster.enter(Instant(0), view(&[1, 2, 3], &[1, 2, 3]));
        let four = (1..=4).map(|n| (NodeId(n), format!("n{n}"))).collect();
        cluster.configure(four, Duration::from_secs(3));
        cluster.enter(Instant(0), view(&[1, 2, 3], &[1, 2, 3]));
        assert_eq!(cluster.presence(NodeId(4), false), None, "the CIB may know more");
        cluster.synced = Some(Vec::new());
        assert_eq!(cluster.presence(NodeId(4), false), Some(Presence::Fenced));
        // Other members may have known the node for longer.
        cluster.synced = Some(vec![Seen { node: NodeId(4), down: false }]);
        let lost = Presence::Lost { known_down: false };
        assert_eq!(cluster.presence(NodeId(4), false), Some(lost));
        cluster.enter(Instant(0), view(&[1, 2, 3, 4], &[1, 2, 3]));
        cluster.enter(Instant(0), view(&[1, 2, 3], &[1, 2, 3]));
        assert_eq!(cluster.presence(NodeId(4), false), None);
    }

    #[test]
    fn a_fence_does_not_concern_a_later_incarnation() {
        let mut cluster = cluster();
        cluster.enter(Instant(0), view(&[1, 3], &[1]));
        assert!(cluster.may_have_restarted(&fence("n3", Some(7))), "it may have restarted");
        send_hello(&mut cluster, 3, false, true, 7);
        assert!(!cluster.may_have_restarted(&fence("n3", Some(7))), "it says that it is the one");
        assert!(cluster.may_have_restarted(&fence("n3", Some(6))));
        assert_eq!(cluster.note_fence(&fence("n3", Some(6))), None);
    }
}
