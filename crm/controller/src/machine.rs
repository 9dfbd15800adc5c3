//! The part of the controller that runs on every member: it joins each view, elects the DC,
//! executes the DC's requests, records their results in the history, and shuts the node down.
//!
//! In each view a member goes through these steps:
//! 1. [`Input::View`]: the DC is unknown again;
//! 2. [`Input::Synced`]: all members hold the same CIB, so this one broadcasts its [`Hello`];
//! 3. every member's `Hello` has been delivered: each member computes the same DC, and publishes
//!    its history in the CIB.
//!
//! A broadcast is also delivered to its sender, so all members handle the same messages in the
//! same order. On the DC, the inputs that affect plans are forwarded to [`Dc`].

mod announcing;
mod migrating;
mod records;
mod remote;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::AgentTraits;
use cib_model::write::ResourceRecord;
use crm_executor::code::NOT_RUNNING;
use crm_executor::{Agent, Operation, Status};
use crm_history::{Absence, Reason};
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Incarnation, Instant, NodeId, View};

use crate::cluster::{Cluster, Difference};
use crate::dc::{self, Dc};
use crate::fence_limit::FenceLimiter;
use crate::history::{History, Tag, finding, is_probe, succeeded};
use crate::joining::Joining;
use crate::migrations::Migrations;
use crate::milestone::{self, Milestone};
use crate::outages;
use crate::remote_migrations::RemoteMigrations;
use crate::remotes::Connected;
use crate::role::{Event, Role};
use crate::{
    Announcement, CibChange, Effect, Fenced, Hello, InFlightOperation, IncarnationState, Input,
    Level, Load, Message, NEVER, Options, Phase, Setup, Subject, WatchdogOf, WireReport,
};

/// Minimum delay before a node acts on a loss of quorum: it must first learn which nodes were shut down.
const QUORUM_PAUSE_MIN: Duration = Duration::from_secs(1);

/// Timeout in milliseconds of probes for resources that may no longer be configured: the default
/// timeout of operations.
const PROBE_TIMEOUT_MS: u64 = 20_000;

/// The controller of one node; see the crate documentation.
pub struct Controller {
    cluster: Cluster,
    role: Role,
    history: History,
    /// The histories of the remote nodes that this node is connected to.
    remote_histories: BTreeMap<String, History>,
    /// The name and the CIB's history of a remote node whose connection is moving here. Kept from
    /// [`Input::RemoteHistory`] until the migration of the connection reports its result.
    incoming_history: Option<(String, BTreeMap<String, ResourceRecord>)>,
    limiter: FenceLimiter,
    migrations: Migrations,
    remote_migrations: RemoteMigrations,
    /// Start time of each node's latest operation, by that node's clock.
    latest_s: BTreeMap<NodeId, u64>,
    /// The metadata of the agents on this node.
    agent_traits: BTreeMap<Agent, AgentTraits>,
    /// Operations that the local executor has not finished, by tag.
    busy: BTreeMap<String, InFlightOperation>,
    /// The number of plans that this node requested in earlier terms as DC.
    plans: u32,
    /// Set once this node is shutting down: the end of `shutdown-escalation`, when it leaves even
    /// if resources still run. [`NEVER`] once the driver has been told to leave.
    shutdown_deadline: Option<Instant>,
    /// Timer for the members that have not joined in this view.
    join_timer: Option<Joining>,
    /// The time at which this node acts on its loss of quorum.
    quorum_deadline: Option<Instant>,
    /// The deadline that was cancelled when the current view brought quorum. It is restored by
    /// [`Input::QuorumWithheld`].
    cancelled_quorum_deadline: Option<Instant>,
    effects: VecDeque<Effect>,
}

impl Controller {
    /// A controller that knows no other nodes yet.
    pub fn new(setup: Setup) -> Controller {
        assert!(setup.nodes.contains_key(&setup.local), "the local node is among the configured");
        Controller {
            cluster: Cluster::new(setup),
            role: Role::Joining,
            history: History::default(),
            remote_histories: BTreeMap::new(),
            incoming_history: None,
            limiter: FenceLimiter::default(),
            migrations: Migrations::default(),
            remote_migrations: RemoteMigrations::default(),
            latest_s: BTreeMap::new(),
            agent_traits: BTreeMap::new(),
            busy: BTreeMap::new(),
            plans: 0,
            shutdown_deadline: None,
            join_timer: None,
            quorum_deadline: None,
            cancelled_quorum_deadline: None,
            effects: VecDeque::new(),
        }
    }

    /// Handles one input. Drain [`Controller::poll_effect`] before the next one.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Clock(wall_ms) => self.cluster.set_clock(wall_ms),
            Input::View(view) => self.view_changed(now, view),
            Input::QuorumWithheld => {
                self.cluster.withhold_quorum();
                self.quorum_deadline = self.cancelled_quorum_deadline.take();
                self.update_quorum_deadline(now);
            }
            Input::Silent { nodes, since } => {
                self.cluster.silent_since.extend(nodes.into_iter().map(|node| (node, since)));
            }
            Input::Yielding(proposal) => {
                if let Role::Dc(dc) = &mut self.role {
                    dc.propose_precedence(&self.cluster, proposal);
                    self.effects.append(&mut dc.effects);
                }
            }
            Input::RingInstalled { ring } => self.cluster.ring = Some((ring, now)),
            Input::Resumed { down } => self.cluster.resume(&down),
            Input::Joining(nodes) => self.cluster.joining = nodes,
            Input::GraceExtension(time) => self.cluster.grace_extension = time,
            Input::Unprotected(has_any) => self.cluster.has_unprotected = has_any,
            Input::Watchdog(within) => {
                self.cluster.setup.watchdog = within;
                self.cluster.announcements.are_used = true;
                self.announce();
            }
            Input::Disks(disks) => self.set_own_disks(disks),
            Input::FencedUnawares(reason) => self.react_to_own_fence(reason),
            Input::VoterLost => self.cluster.lose_voter(now),
            Input::Abandoned(nodes) => self.cluster.abandon(nodes),
            Input::Configured { nodes, grace_period } => {
                self.cluster.configure(nodes, grace_period);
                // A DC that is elected later records the nodes anyway.
                if !self.cluster.removed.is_empty() && !self.role.is_joining() {
                    self.notify_dc(now, dc::Input::RecordNodes);
                }
            }
            Input::Delivered { sender, message } => self.handle_message(now, sender, message),
            Input::Synced { seen } => {
                self.cluster.synced = Some(seen);
                if self.role.is_joining() {
                    // The join timeout starts now, because members cannot join before the CIB is in sync.
                    self.join_timer = Some(Joining::new(now));
                }
                self.announce();
                self.tell_migrations();
                self.send_hello(now);
                self.try_elect(now);
            }
            Input::CibChanged(change) => self.cib_changed(now, change),
            Input::Options(options) => self.cluster.options = options,
            Input::Planned { plan, result, input } => {
                self.notify_dc(now, dc::Input::Planned { plan, result, input });
            }
            Input::Report(report) => self.report(None, report),
            Input::RemoteReport { node, report } => self.report(Some(&node), report),
            Input::Cancelled { operation, tag } => self.cancelled(None, operation, tag),
            Input::RemoteCancelled { node, operation, tag } => {
                self.cancelled(Some(&node), operation, tag);
            }
            Input::RemoteLost { node, reason, maintenance, claimed } => {
                self.remote_lost(&node, &reason, maintenance, claimed);
            }
            Input::RemoteAdded { node } => self.cluster.remotes.added(&node),
            Input::RemoteStartState { node, standby } => self.remote_starts_in(node, standby),
            Input::RemoteHistory { node, resources } => {
                self.incoming_history = Some((node, resources));
            }
            Input::HistoryEdited { remote, resources } => self.history_edited(remote, &resources),
            Input::Metadata { agent, text } => {
                self.agent_traits.insert(agent, AgentTraits::from_metadata(&text));
            }
            Input::PoweredOff { target } if mutant(Mutant::ReadingProves) => {
                let fenced = crate::Fenced {
                    tickets: Vec::new(),
                    target,
                    action: crm_graph::FenceAction::Off,
                    error: None,
                    client: String::new(),
                    incarnation: None,
                    outdated: false,
                    is_left_off: true,
                    proof: crm_graph::Proof::Device,
                };
                self.handle_fence_result(now, fenced);
            }
            Input::PoweredOff { target } => {
                if let Some(node) = self.cluster.node_id(&target)
                    && self.cluster.powered_off(node)
                {
                    self.notify_dc(now, dc::Input::DeclaredLost(node, Reason::PowerOff));
                }
            }
            Input::Fenced(fenced) => self.handle_fence_result(now, fenced),
            Input::Load(load) => self.note_load(load),
            Input::Shutdown { limit } => self.shutdown(now, limit),
        }

        self.report_remote_nodes();
        self.advance_dc(now);
    }

    /// Handles expired timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.check_join_timeout(now);
        self.reboot_if_quorum_is_lost(now);

        if self.shutdown_deadline.is_some_and(|deadline| deadline <= now) {
            self.log(
                Level::Error,
                "resources did not stop within shutdown-escalation: leaving the cluster anyway",
            );
            self.shutdown_deadline = Some(NEVER);
            self.effects.push_back(Effect::LeaveAnyway);
        }

        self.advance_dc(now);
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When [`Controller::handle_timeout`] has to be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let dc = match &self.role {
            Role::Dc(dc) => dc.poll_timeout(self.cluster.local_name()),
            Role::Joining | Role::FormerDc(_) | Role::Member(_) => None,
        };
        let leaving = self.shutdown_deadline.filter(|deadline| *deadline < NEVER);
        let joining = self.join_timer.map(|joining| joining.report_at());
        [dc, leaving, joining, self.quorum_deadline].into_iter().flatten().min()
    }

    /// The DC, if it is known.
    pub fn dc(&self) -> Option<NodeId> {
        match &self.role {
            Role::Joining | Role::FormerDc(_) => None,
            Role::Member(dc) => Some(*dc),
            Role::Dc(_) => Some(self.local()),
        }
    }

    /// The state of this controller.
    pub fn phase(&self) -> Phase {
        match &self.role {
            Role::Joining | Role::FormerDc(_) => Phase::Joining,
            Role::Member(_) => Phase::Member,
            Role::Dc(dc) => dc.phase(),
        }
    }

    /// Whether this controller has joined and, if it is the DC, has nothing to do.
    pub fn is_idle(&self) -> bool {
        match &self.role {
            Role::Joining | Role::FormerDc(_) => false,
            Role::Member(_) => true,
            Role::Dc(dc) => dc.is_idle() && self.cluster.is_history_complete(),
        }
    }

    /// Missing nodes within their grace period, each with the remaining milliseconds.
    pub fn awaited(&self, now: Instant) -> Vec<(String, u64)> {
        let Some((nodes, until)) = self.cluster.awaited(now) else { return Vec::new() };
        let left_ms = u64::try_from(until.since(now).as_millis()).unwrap_or(u64::MAX);
        nodes.into_iter().map(|node| (self.cluster.name(node).to_owned(), left_ms)).collect()
    }

    /// The nodes whose fencing was confirmed. If a member may have seen a node again since, it
    /// comes with the earliest time of that, in milliseconds since the epoch.
    pub fn fenced_nodes(&self) -> Vec<(String, Option<u64>)> {
        let fenced = self.cluster.fenced_nodes();
        fenced.map(|(node, since_ms)| (self.cluster.name(node).to_owned(), since_ms)).collect()
    }

    /// On the DC, the nodes whose failed fence will be retried, each with the time of the retry.
    pub fn postponed_fences(&self) -> Vec<(&str, Instant)> {
        match &self.role {
            Role::Dc(dc) => dc.fences.postponed().collect(),
            Role::Joining | Role::FormerDc(_) | Role::Member(_) => Vec::new(),
        }
    }

    /// The nodes that are known to be down.
    pub fn down(&self) -> Vec<NodeId> {
        self.cluster.down()
    }

    /// The recent node outages, oldest first.
    pub fn absences(&self) -> &[Absence] {
        &self.cluster.absences
    }

    /// Takes the outages that the previous daemon knew. Call it before the first view.
    pub fn continue_absences(&mut self, absences: Vec<Absence>) {
        self.cluster.absences = absences;
    }

    /// The names of members whose shutdown is blocked, each with the reason.
    pub fn blocked_shutdown_nodes(&self) -> Vec<(String, String)> {
        let named =
            |(node, why): (&NodeId, &String)| (self.cluster.name(*node).to_owned(), why.clone());
        self.cluster.blocked_shutdowns.iter().map(named).collect()
    }

    /// Describes the condition that blocks all starts and recovery.
    pub fn waits_for(&self) -> Option<String> {
        self.cluster.waits_for(self.role.is_joining())
    }

    /// The connected remote nodes, each with its connection host.
    pub fn remote_nodes(&self) -> impl Iterator<Item = (&String, NodeId)> {
        self.cluster.remotes.connected()
    }

    /// Whether a remote node has answered, and has not been lost since. This stays true if only its
    /// connection host is lost.
    pub fn is_remote_up(&self, node: &str) -> bool {
        self.cluster.remotes.fate(node).is_connected()
    }

    /// The last known incarnation of a node.
    pub fn incarnation(&self, name: &str) -> Option<Incarnation> {
        self.cluster.node_id(name).and_then(|id| self.cluster.incarnation(id))
    }

    /// Whether this node is shutting down, and all absent nodes have left gracefully before it.
    pub fn leaves_last(&self) -> bool {
        self.shutdown_deadline.is_some() && self.cluster.lost().next().is_none()
    }

    /// The state of this incarnation of a member.
    pub fn fate(&self, node: NodeId, incarnation: Option<Incarnation>) -> IncarnationState {
        self.cluster.incarnation_state(node, incarnation)
    }

    /// How long a missing node is awaited.
    pub fn grace_period(&self) -> Duration {
        self.cluster.grace_period()
    }

    /// Whether every resource of a lost node waits for its fence.
    pub fn is_protected_by_fencing(&self) -> bool {
        self.cluster.is_protected_by_fencing()
    }

    /// In a two-node cluster, whether this node fences first or last after a split.
    pub fn turn(&self) -> Option<crm_graph::Turn> {
        self.cluster.precedence.turn()
    }

    /// How many operations the DC would let run at once on a node; `None` for no limit.
    pub fn action_limit(&self, node: &str) -> Option<usize> {
        crate::dc::limit_of(&self.cluster, node, false)
    }

    /// For how long an operation counts towards [`Controller::action_limit`].
    pub fn counts_as_busy_for(&self) -> Duration {
        crate::pending::COUNTS_AS_BUSY_FOR
    }

    /// The watchdog of a node.
    pub fn watchdog(&self, node: NodeId) -> WatchdogOf {
        self.cluster.announcements.watchdog_of(node)
    }

    fn local(&self) -> NodeId {
        self.cluster.setup.local
    }

    fn broadcast(&mut self, message: Message) {
        self.effects.push_back(Effect::Broadcast(message));
    }

    fn log(&mut self, level: Level, text: impl Into<String>) {
        self.effects.push_back(Effect::Log(level, text.into()));
    }

    /// Passes an input to the DC machine if this node is the DC, or was until this view began.
    fn notify_dc(&mut self, now: Instant, input: dc::Input) {
        if let Some(dc) = self.role.dc_mut() {
            dc.handle(now, &self.cluster, input);
            self.effects.append(&mut dc.effects);
        }
    }

    fn advance_dc(&mut self, now: Instant) {
        if let Role::Dc(dc) = &mut self.role {
            dc.advance(now, &self.cluster, &mut self.limiter);
            self.effects.append(&mut dc.effects);
        }
    }

    /// Broadcasts the local load if the change affects how the DC throttles this node. While the
    /// node is joining, its first load is only stored, for the join message.
    fn note_load(&mut self, load: Load) {
        let local = self.local();
        if self.role.is_joining() {
            self.cluster.loads.entry(local).or_insert(load);
            return;
        }

        let options = &self.cluster.options;
        let throttling = |load: Load| (load.cores, load.limit, load.is_high(options));
        let announced = self.cluster.loads.get(&local).copied();
        if announced.map(throttling) != Some(throttling(load)) {
            self.broadcast(Message::Load(load));
        }
    }

    fn log_change_of_quorum(&mut self, view: &View) {
        match (self.cluster.view.quorate, view.quorate) {
            (true, false) => {
                let text = "quorum lost: no-quorum-policy now applies to this node's resources";
                self.log(Milestone::QuorumLost.level(), text);
            }
            (false, true) => self.log(Milestone::QuorumGained.level(), "quorum acquired"),
            _ => {}
        }
    }

    fn view_changed(&mut self, now: Instant, view: View) {
        self.log_change_of_quorum(&view);

        let cluster = &mut self.cluster;
        let has_same_members = view.members == cluster.view.members;
        // Quorum was lost although no member left, so the vote of a witness or of a vote-only node
        // is missing.
        if has_same_members && cluster.view.quorate && !view.quorate {
            cluster.lose_voter(now);
        }

        // Only the quorum has changed, which needs no new election.
        if view.id == cluster.view.id && has_same_members {
            cluster.set_view(now, view);
            self.update_quorum_deadline(now);
            if matches!(self.role, Role::Dc(_)) {
                self.notify_dc(now, dc::Input::QuorumChanged);
            }
            return;
        }

        self.limiter.new_view(cluster.was_apart(&view));
        let Difference { lost, newcomers, returned } = cluster.enter(now, view);
        self.migrations.joined(&newcomers);

        for (node, missed) in returned {
            let name = self.cluster.name(node);
            let text = format!("{name} rejoined after {:.1} s", missed.as_secs_f64());
            self.log(Level::Notice, text);
        }
        for node in &lost {
            let name = self.cluster.name(*node);
            // `crm history node` matches this line.
            self.log(Milestone::NodeLeft.level(), format!("lost: {name} left the membership"));
        }

        self.update_quorum_deadline(now);
        self.join_timer = Some(Joining::new(now));

        // A newcomer may have rebooted, so queued migrations to it end like those to a lost node.
        for node in lost.iter().chain(&newcomers) {
            let node = self.cluster.name(*node).to_owned();
            self.effects.push_back(Effect::Execute(crm_executor::Input::TargetLost { node }));
        }

        self.role.change(Event::NewView);
        self.notify_dc(now, dc::Input::Lost(lost));
    }

    /// Logs the members that are slow to join, and evicts them once the join timeout has expired.
    ///
    /// Before the election, a member is late if its join message is missing. After the election,
    /// it is late if it has not published its history.
    fn check_join_timeout(&mut self, now: Instant) {
        let Some(joining) = &mut self.join_timer else { return };
        let Options { hello_timeout_ms, publishing_ms, .. } = self.cluster.options;
        let has_dc = !self.role.is_joining();
        let limit = Duration::from_millis(if has_dc { publishing_ms } else { hello_timeout_ms });
        let Some(overdue) = joining.overdue(now, limit) else { return };

        // Until the CIB is in sync, the store logs the reason for the delay.
        if self.cluster.synced.is_none() {
            return;
        }

        let cluster = &self.cluster;
        let late: Vec<NodeId> = if has_dc {
            cluster.unpublished().collect()
        } else {
            cluster.members_without_hello().collect()
        };
        if late.is_empty() {
            self.join_timer = None;
            return;
        }

        // Only one member requests the eviction: the DC, or else the lowest node that has joined.
        let is_evictor = has_dc || cluster.hellos.keys().next() == Some(&self.local());
        let since_s = cluster.wall_s(overdue.began);

        let names: Vec<&str> = late.iter().map(|id| cluster.name(*id)).collect();
        let names = names.join(", ");
        let step = if has_dc { "published its history" } else { "sent its join message" };
        let seconds = overdue.waited.as_secs();
        let text = format!(
            "scheduling and recovery are blocked: {names} has not {step} in {seconds} s, and will be \
             evicted after {} s",
            limit.as_secs()
        );
        self.log(Level::Warning, text);

        if is_evictor && overdue.expelled {
            let view = self.cluster.view.id;
            for node in late {
                let reason = format!("it has not {step} in {seconds} s");
                self.broadcast(Message::Expel { node, view, since_s, reason, greeted: has_dc });
            }
        }
    }

    /// Handles the eviction of a member that has missed the join timeout.
    fn expel(&mut self, node: NodeId, since_s: u64, reason: &str, had_sent_hello: bool) {
        // The member may have joined before the eviction was delivered.
        let has_caught_up = if had_sent_hello {
            self.cluster.published.contains(&node)
        } else {
            self.cluster.hellos.contains_key(&node)
        };
        if has_caught_up {
            return;
        }

        if node == self.local() {
            let text = format!("this node timed out joining the cluster: {reason}");
            self.effects.push_back(Effect::Fail(text));
            return;
        }

        let name = self.cluster.name(node);
        let text = format!("evicting {name} from the cluster: {reason}");
        self.log(Level::Error, text);
        self.cluster.expel(node, since_s);
    }

    /// With `no-quorum-policy=fence`, reboots this host once it has lost quorum and the grace period for
    /// stopping resources has expired. Nodes that were shut down do not count as lost.
    fn reboot_if_quorum_is_lost(&mut self, now: Instant) {
        if self.quorum_deadline.is_none_or(|at| at > now) {
            return;
        }
        if self.cluster.synced.is_none() {
            // Only the synced CIB shows which nodes were shut down.
            self.quorum_deadline = Some(now + QUORUM_PAUSE_MIN);
            return;
        }
        self.quorum_deadline = None;

        let must_reboot =
            self.cluster.options.ends_without_quorum && self.shutdown_deadline.is_none();
        if must_reboot && self.cluster.lost().next().is_some() {
            let reason = "this node has lost quorum, and no-quorum-policy is fence";
            self.effects.push_back(Effect::Panic(reason.to_owned()));
        }
    }

    /// Starts the grace period when quorum is lost, and cancels it when quorum returns.
    fn update_quorum_deadline(&mut self, now: Instant) {
        if self.cluster.view.quorate {
            self.cancelled_quorum_deadline = self.quorum_deadline.take();
        } else if self.cluster.was_quorate {
            let pause = self.cluster.grace_period().max(QUORUM_PAUSE_MIN);
            self.quorum_deadline = Some(now + pause);
        }
    }

    /// Sends the join message once the CIB is in sync. This node's writes in this view precede the join
    /// message and thus the election, so they cannot undo the new DC's writes.
    fn send_hello(&mut self, now: Instant) {
        let cluster = &self.cluster;
        let local = self.local();

        // The lowest node of each transitional set sends the start parameters of remote resources.
        // If the previous view ended before all members had joined, that node may know less than
        // the others, so all of them send.
        let lowest = cluster.view.transitional_members.iter().min();
        let is_sent_by_peer = lowest.is_some_and(|node| *node != local) && cluster.all_sent_hello;
        let started_remotely =
            if is_sent_by_peer { BTreeMap::new() } else { cluster.remotes.start_params() };

        let hello = Hello {
            view: cluster.view.id,
            is_dc: self.role.dc_mut().is_some(),
            was_quorate: cluster.was_quorate,
            started: cluster.started,
            incarnation: cluster.setup.incarnation,
            busy: self.busy.values().cloned().collect(),
            latest_s: self.latest_s.get(&local).copied().unwrap_or(0),
            inbound: self.migrations.to(local),
            member_fences: self.limiter.shared_records(now, &cluster.options),
            missing: cluster.missing(now),
            load: cluster.loads.get(&local).copied(),
            watchdog: cluster.setup.watchdog,
            inherited: !cluster.setup.left_running.is_empty(),
            connected: self.remote_histories.keys().cloned().collect(),
            started_remotely,
        };
        self.broadcast(Message::Hello(Box::new(hello)));
    }

    /// Handles a broadcast. Every member receives it, even if it is addressed `to` one of them.
    fn handle_message(&mut self, now: Instant, sender: NodeId, message: Message) {
        let local = self.local();
        let from_dc = self.dc() == Some(sender);
        match message {
            Message::Hello(hello) => self.handle_hello(now, sender, *hello),
            Message::Execute { to, operation, remote, instance } => {
                if let Some(node) = &remote {
                    self.cluster.remotes.ordered(node, &operation);
                }
                self.note_migration(to, remote.as_deref(), &operation);
                if to != local {
                    return;
                }

                if from_dc {
                    self.execute(now, operation, remote, instance);
                } else {
                    // The request was sent before a membership change and delivered after it. The
                    // DC learns the in-flight operations from the join messages, and this node's
                    // join message does not list it.
                    self.broadcast(Message::Refused { tag: operation.tag });
                }
            }
            Message::Cancel { to, remote, resource, action, interval_ms, tag } => {
                if to != local {
                    return;
                }
                // There is no history of a remote node that this member is not connected to.
                if !from_dc || self.history_of(remote.as_deref()).is_none() {
                    self.broadcast(Message::Refused { tag });
                    return;
                }

                let name = remote.as_deref().unwrap_or(self.cluster.local_name());
                let cancel =
                    InFlightOperation::cancel(tag.clone(), name, &resource, &action, interval_ms);
                self.busy.insert(tag.clone(), cancel);

                let input = crm_executor::Input::Cancel { resource, action, interval_ms, tag };
                self.effects.push_back(to_executor(remote, input));
            }
            Message::Result { report } => self.handle_result(now, sender, report),
            Message::Acknowledged { tag } => {
                self.cluster.no_longer_busy(sender, &tag);
                self.notify_dc(now, dc::Input::Acknowledged { tag });
            }
            Message::Refused { tag } => self.notify_dc(now, dc::Input::Refused { tag }),
            Message::RemoteLost { node } => {
                self.cluster.remotes.lost(&node, sender);
                if let Some(hello) = self.cluster.hellos.get_mut(&sender) {
                    hello.busy.retain(|operation| operation.node != node);
                }
                self.notify_dc(now, dc::Input::RemoteLost { node });
            }
            Message::GuestFenced { node } if from_dc => self.guest_fenced(&node),
            Message::GuestFenced { .. } => {}
            Message::Forget { to, remote, resource, tag } => {
                // Without a transition key, the request is a client's cleanup.
                if tag.is_none() {
                    let node = remote.clone().unwrap_or_else(|| self.cluster.name(to).to_owned());
                    let resource = resource.clone();
                    self.notify_dc(now, dc::Input::Cleaned { node, resource });
                }
                if to == local {
                    self.forget(remote, resource, tag);
                }
            }
            Message::Watchdogs(all) => self.watchdogs_announced(now, sender, all),
            Message::Disks(all) => self.disks_announced(sender, all),
            Message::Migrations(migrations) => {
                for migration in migrations {
                    self.remote_migrations.learn(migration);
                }
            }
            Message::Precedence { view, yielding } => {
                if view == self.cluster.view.id {
                    let number = self.cluster.precedence.proposed(local, yielding);
                    self.broadcast(Message::PrecedenceSeen { view, number });
                }
            }
            Message::PrecedenceSeen { view, number } => {
                if view == self.cluster.view.id && sender != local {
                    self.cluster.precedence.acknowledged(local, number);
                }
            }
            Message::Started => self.cluster.started = true,
            Message::LeaveGranted { to } => {
                // A grant from an earlier DC came with a write that may not have been applied.
                if to == local && from_dc {
                    self.shutdown_deadline = Some(NEVER);
                    self.effects.push_back(Effect::Leave);
                }
            }
            Message::MemberFence(fence) => _ = self.limiter.note(now, fence, 0),
            Message::Hold { to, remote, resource, reason } => {
                if to == local && from_dc {
                    self.hold(remote.as_deref(), &resource, &reason);
                }
            }
            Message::Replan { reason } => self.notify_dc(now, dc::Input::Replan(reason)),
            Message::Expel { node, view, since_s, reason, greeted } => {
                if view == self.cluster.view.id {
                    self.expel(node, since_s, &reason, greeted);
                }
            }
            Message::Load(load) => _ = self.cluster.loads.insert(sender, load),
            Message::ForgetFailure { to, remote, resource } => {
                if to == local {
                    self.forget_failure(remote, resource);
                }
            }
            Message::FailResource { to, remote, resource, reason } => {
                if to == local {
                    self.inject_failure(remote, &resource, reason);
                }
            }
            Message::Detained(nodes) => {
                if from_dc {
                    self.set_blocked_shutdowns(nodes);
                }
            }
            Message::Absences(absences) if from_dc => {
                let previous = std::mem::replace(&mut self.cluster.absences, absences);
                let cluster = &self.cluster;
                let new = outages::news(&previous, &cluster.absences, cluster.local_name());
                self.effects.extend(new.into_iter().map(Effect::Absence));
            }
            // A former DC hands over its outage timelines.
            Message::Absences(absences) => self.notify_dc(now, dc::Input::Absences(absences)),
            Message::HistoryPublished { view } => {
                if view == self.cluster.view.id {
                    self.cluster.published.insert(sender);
                    // This node's earlier writes, including its start state, are now in the CIB.
                    // Without quorum the start state is kept, because that CIB may be discarded.
                    if sender == local && self.cluster.view.quorate {
                        self.cluster.setup.start_standby = None;
                    }
                }
            }
        }
    }

    /// Deletes the last failure of a resource from the history of this node or of a remote node.
    fn forget_failure(&mut self, remote: Option<String>, resource: String) {
        let node_id = remote.clone().unwrap_or_else(|| self.local().to_string());
        let Some(history) = self.history_of(remote.as_deref()) else { return };

        if let Some(update) = history.forget_failure(node_id, resource) {
            self.effects.push_back(Effect::Cib(vec![update]));
        }
    }

    /// Has the executor report a failure of the resource, at an operator's request.
    fn inject_failure(&mut self, remote: Option<String>, resource: &str, reason: String) {
        let Some(history) = self.history_of(remote.as_deref()) else { return };
        let Some(operation) = history.simulate_failure(resource) else { return };

        let input = crm_executor::Input::Fail { operation, reason };
        self.effects.push_back(to_executor(remote, input));
    }

    /// Handles the DC's list of blocked shutdowns. The affected node logs the reason, because operators look
    /// for it there.
    fn set_blocked_shutdowns(&mut self, nodes: BTreeMap<NodeId, String>) {
        let previous = std::mem::replace(&mut self.cluster.blocked_shutdowns, nodes);

        let local = self.local();
        if let Some(why) = self.cluster.blocked_shutdowns.get(&local)
            && previous.get(&local) != Some(why)
        {
            let text = format!("this node cannot leave the cluster yet: {why}");
            self.log(Level::Warning, text);
        }
    }

    /// Merges a member's join message into the cluster state. The last one completes the election.
    fn handle_hello(&mut self, now: Instant, sender: NodeId, hello: Hello) {
        if hello.view != self.cluster.view.id {
            return;
        }

        self.note_operation_time(sender, hello.latest_s);

        let watchdog = Announcement { node: sender, view: hello.view, within: hello.watchdog };
        let has_other_disks = self.cluster.announcements.joined(sender, &self.cluster.view);
        if self.cluster.announcements.announced(watchdog) || has_other_disks {
            self.effects.push_back(Effect::Announced);
        }

        self.cluster.remotes.greeted(sender, &hello);
        if !hello.connected.is_empty() {
            self.effects.push_back(Effect::RemotesTold);
        }
        if sender != self.local() {
            self.migrations.greeted(sender, &hello, &self.cluster.view.members);
        }

        self.cluster.learn_missing(now, &hello.missing);
        for (fence, age_s) in &hello.member_fences {
            self.limiter.note(now, fence.clone(), *age_s);
        }
        if let Some(load) = hello.load {
            self.cluster.loads.insert(sender, load);
        }

        self.cluster.hellos.insert(sender, hello);
        self.try_elect(now);
    }

    /// Executes a requested operation, which the DC has already recorded as pending in the CIB.
    fn execute(
        &mut self,
        now: Instant,
        mut operation: Operation,
        remote: Option<String>,
        instance: bool,
    ) {
        let at_s = self.cluster.wall_s(now);
        let node = remote.clone().unwrap_or_else(|| self.cluster.local_name().to_owned());
        let Some(history) = self.history_of(remote.as_deref()) else {
            // The connection to the remote node has ended or moved.
            self.broadcast(Message::Refused { tag: operation.tag });
            return;
        };

        history.begin(&node, &operation, at_s);
        let in_flight = InFlightOperation::of_operation(&operation, &node, instance);
        self.busy.insert(operation.tag.clone(), in_flight);

        // Agents from before OCF 1.1 have this action under the name `reload`.
        let traits = self.agent_traits.get(&operation.agent);
        if operation.action == "reload-agent" && traits.is_some_and(AgentTraits::has_legacy_reload)
        {
            "reload".clone_into(&mut operation.action);
        }

        let connects = operation.action == "start" && operation.agent.is_remote_connection();
        // Plans treat node names as case-insensitive.
        let is_same_name = |name: &String| name.eq_ignore_ascii_case(&operation.resource);
        let input = if connects && self.cluster.setup.nodes.values().any(is_same_name) {
            let reason = format!(
                "a cluster node is also named {}: rename the remote node",
                operation.resource
            );
            crm_executor::Input::Fail { operation, reason }
        } else {
            crm_executor::Input::Execute(operation)
        };
        self.effects.push_back(to_executor(remote, input));
    }

    /// Handles a result from a node's executor.
    fn handle_result(&mut self, now: Instant, sender: NodeId, report: Box<WireReport>) {
        let WireReport { node, operation, outcome, .. } = &*report;
        self.note_operation_time(sender, report.started_s);
        self.cluster.no_longer_busy(sender, &operation.tag);

        let is_cluster_node = self.cluster.node_id(node).is_some();
        if is_cluster_node {
            self.migrations.reported(sender, &report);
        } else {
            self.cluster.remotes.ended(&report);
            if finding(&report) == Some("running") {
                self.renotify(&operation.resource);
            }
        }
        if let Some(change) = Connected::by(&report) {
            self.note_connection(sender, &report, change);
        }

        let is_expected = succeeded(&report);
        if !is_expected && !is_probe(operation) && outcome.status != Status::Cancelled {
            let why = if outcome.reason.is_empty() { "no reason given" } else { &outcome.reason };
            let failure = format!("failed with code {}: {why}", outcome.code);
            let text =
                milestone::operation_result(&operation.action, &operation.resource, node, &failure);
            let subject = Subject::operation(node, operation);
            self.effects.push_back(Effect::LogAbout(
                Milestone::OperationFailed.level(),
                text,
                subject,
            ));
        }
        if !is_expected {
            self.limiter.failed_again(node, &operation.resource);
        }

        let to_reprobe = self.remote_migrations.reported(&report);
        self.notify_dc(now, dc::Input::Result(report));
        self.reprobe_targets(now, to_reprobe);
    }

    fn note_operation_time(&mut self, node: NodeId, at_s: u64) {
        let latest = self.latest_s.entry(node).or_default();
        *latest = at_s.max(*latest);
    }

    fn cib_changed(&mut self, now: Instant, change: CibChange) {
        // A client has changed entries that the cluster maintains, so they are written again. While
        // this node is joining, the election will write them anyway.
        if change.maintained_changed && !self.role.is_joining() {
            self.cluster.published.clear();
            // Only the DC times the members' publishing.
            let is_dc = self.role.dc_mut().is_some();
            self.join_timer = is_dc.then(|| Joining::new(now));
            self.publish_history();
            self.notify_dc(now, dc::Input::RecordNodes);
        }

        self.notify_dc(now, dc::Input::CibChanged(change));
    }

    /// Completes the election as soon as the DC of this view is certain.
    fn try_elect(&mut self, now: Instant) {
        if !self.role.is_joining() {
            return;
        }
        let Some(elected) = self.cluster.elect() else { return };

        self.join_timer = None;
        self.review_migrations();
        self.publish_history();
        self.probe_left_running();
        let restarted = self.cluster.learn_from_hellos();

        if elected == self.local() {
            self.become_dc(now, restarted);
        } else {
            self.follow_dc(elected);
        }
    }

    /// Takes or keeps the DC role. `restarted` are the members whose daemons have restarted.
    fn become_dc(&mut self, now: Instant, restarted: Vec<NodeId>) {
        let was_dc = self.role.dc_mut().is_some();
        if !was_dc {
            self.log(Level::Notice, "this node is the DC");
        }

        // A node that was the DC keeps its state, and ignores the new one.
        let new = Dc::new(&self.cluster.setup, self.plans);
        self.role.change(Event::Elected(Box::new(new)));

        // The join timer now waits for the members' histories.
        self.join_timer = Some(Joining::new(now));
        self.notify_dc(now, dc::Input::Elected { restarted });
    }

    /// Accepts another member as the DC, and hands the role over if this node had it.
    fn follow_dc(&mut self, elected: NodeId) {
        let Some(former) = self.role.change(Event::OtherElected(elected)) else { return };

        self.plans = former.plans;
        let name = self.cluster.name(elected);
        self.log(Level::Notice, format!("handing over the DC role to {name}"));
        if self.cluster.was_quorate {
            self.broadcast(former.absences.into_message());
        }
        self.effects.push_back(Effect::Dc(false));
    }

    /// Applies `fencing-reaction` when this node learns that it was fenced, but is still running.
    fn react_to_own_fence(&mut self, reason: String) {
        self.effects.push_back(if self.cluster.options.panics {
            Effect::Panic(format!("{reason} (fencing-reaction=panic)"))
        } else {
            Effect::Fail(reason)
        });
    }

    /// Handles the end of a fencing operation, regardless of its requester.
    fn handle_fence_result(&mut self, now: Instant, fenced: Fenced) {
        let is_this_daemon = fenced.target == self.cluster.local_name()
            && fenced.incarnation == Some(self.cluster.setup.incarnation);
        if fenced.has_cut_off() && is_this_daemon {
            let client = &fenced.client;
            let reason =
                format!("this node was fenced on behalf of {client}, but is still running");
            return self.react_to_own_fence(reason);
        }

        let is_remote = self.cluster.node_id(&fenced.target).is_none();
        let is_remote_down = is_remote && self.cluster.remotes.fence_ended(&fenced);
        if is_remote_down {
            self.remote_fenced(&fenced.target, fenced.proof);
        }

        let member_down = self.cluster.note_fence(&fenced);

        // A migration from the fenced node may have reached its target without a recorded result,
        // so the resource is probed there again.
        let mut to_reprobe = Vec::new();
        if let Some(source) = member_down {
            for (target, resource) in self.migrations.end(source) {
                to_reprobe.push((self.cluster.name(target).to_owned(), resource));
            }
        }
        if is_remote_down || member_down.is_some() {
            to_reprobe.extend(
                self.remote_migrations.abandon(|migration| migration.source == fenced.target),
            );
        }
        self.reprobe_targets(now, to_reprobe);

        self.notify_dc(now, dc::Input::Fenced(fenced));
    }

    /// Begins a graceful shutdown by setting the node attribute `shutdown`. The DC then stops or
    /// moves this node's resources, and answers with [`Message::LeaveGranted`].
    fn shutdown(&mut self, now: Instant, limit: Duration) {
        if self.shutdown_deadline.is_some() {
            return;
        }

        let setup = &self.cluster.setup;
        if self.cluster.view.members.is_empty() && setup.left_running.is_empty() {
            self.log(
                Level::Notice,
                "leaving: this node was not a member yet and runs no resources",
            );
            self.shutdown_deadline = Some(NEVER);
            self.effects.push_back(Effect::Leave);
            return;
        }

        self.shutdown_deadline = Some(now + limit);
        self.log(Level::Notice, "leaving: stopping or moving resources first");

        let at = self.cluster.wall_s(now).to_string();
        let update = crm_attributes::Update::set(self.cluster.local_name(), "shutdown", &at);
        self.effects.push_back(Effect::Attributes(vec![update]));
    }
}

/// A command for the executor of this node or of a remote node.
fn to_executor(remote: Option<String>, input: crm_executor::Input) -> Effect {
    match remote {
        None => Effect::Execute(input),
        Some(node) => Effect::ExecuteRemotely { node, input },
    }
}

/// The probe for a resource that may have been left running.
fn probe(resource: String, agent: Agent) -> Operation {
    let tag = Tag { action: 0, transition: 0, target_rc: NOT_RUNNING, uuid: String::new() };
    Operation {
        resource,
        action: "monitor".to_owned(),
        interval_ms: 0,
        timeout_ms: PROBE_TIMEOUT_MS,
        start_delay_ms: 0,
        agent,
        params: Vec::new(),
        tag: tag.to_string(),
    }
}

#[cfg(test)]
mod tests;
