//! The duties of every member: join, elect the DC, execute its requests, maintain the history, and leave.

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
    histories: BTreeMap<String, History>,
    /// The CIB's history of a remote node whose connection has just moved here.
    recorded: Option<(String, BTreeMap<String, ResourceRecord>)>,
    limiter: FenceLimiter,
    migrations: Migrations,
    remote_migrations: RemoteMigrations,
    /// Start time of each node's latest operation, by that node's clock.
    latest_s: BTreeMap<NodeId, u64>,
    /// The metadata of the agents on this node.
    agents: BTreeMap<Agent, AgentTraits>,
    /// Operations that the local executor has not finished, by tag.
    busy: BTreeMap<String, InFlightOperation>,
    /// The number of plans that this node requested in earlier terms as DC.
    plans: u32,
    leaving: Option<Instant>,
    /// Timer for the members that have not joined in this view.
    joining: Option<Joining>,
    /// The time at which this node acts on its loss of quorum.
    quorum_lost: Option<Instant>,
    /// That time before the current view brought quorum, which may yet be withheld.
    cancelled_quorum_lost: Option<Instant>,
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
            histories: BTreeMap::new(),
            recorded: None,
            limiter: FenceLimiter::default(),
            migrations: Migrations::default(),
            remote_migrations: RemoteMigrations::default(),
            latest_s: BTreeMap::new(),
            agents: BTreeMap::new(),
            busy: BTreeMap::new(),
            plans: 0,
            leaving: None,
            joining: None,
            quorum_lost: None,
            cancelled_quorum_lost: None,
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
                self.quorum_lost = self.cancelled_quorum_lost.take();
                self.watch_quorum(now);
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
            Input::Delivered { sender, message } => self.delivered(now, sender, message),
            Input::Synced { seen } => {
                self.cluster.synced = Some(seen);
                if self.role.is_joining() {
                    // The join timeout starts now, because members cannot join before the CIB is in sync.
                    self.joining = Some(Joining::new(now));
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
            Input::RemoteHistory { node, resources } => self.recorded = Some((node, resources)),
            Input::HistoryEdited { remote, resources } => self.history_edited(remote, &resources),
            Input::Metadata { agent, text } => {
                self.agents.insert(agent, AgentTraits::from_metadata(&text));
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
                self.fenced(now, fenced);
            }
            Input::PoweredOff { target } => {
                let node = self.cluster.node_id(&target);
                if let Some(node) = node.filter(|node| self.cluster.powered_off(*node)) {
                    self.notify_dc(now, dc::Input::DeclaredLost(node, Reason::PowerOff));
                }
            }
            Input::Fenced(fenced) => self.fenced(now, fenced),
            Input::Load(load) => self.note_load(load),
            Input::Shutdown => self.shutdown(now),
        }
        self.report_remote_nodes();
        self.advance_dc(now);
    }

    /// Handles expired timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.hurry_members(now);
        self.end_without_quorum(now);
        if self.leaving.is_some_and(|deadline| deadline <= now) {
            self.log(
                Level::Error,
                "resources did not stop within shutdown-escalation: leaving the cluster anyway",
            );
            self.leaving = Some(NEVER);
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
        let leaving = self.leaving.filter(|deadline| *deadline < NEVER);
        let joining = self.joining.map(|joining| joining.report_at());
        [dc, leaving, joining, self.quorum_lost].into_iter().flatten().min()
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

    /// Nodes whose fencing was confirmed, each with the earliest time at which a member can have seen it
    /// again, in milliseconds since the epoch.
    pub fn fenced_nodes(&self) -> Vec<(String, Option<u64>)> {
        let all = self.cluster.confirmed();
        all.map(|(node, since_ms)| (self.cluster.name(node).to_owned(), since_ms)).collect()
    }

    /// On the DC, the nodes whose fence will be repeated, each with the time.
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

    /// The names of members whose shutdown is blocked, each with the reason.
    pub fn blocked_shutdown_nodes(&self) -> Vec<(String, String)> {
        let named =
            |(node, why): (&NodeId, &String)| (self.cluster.name(*node).to_owned(), why.clone());
        self.cluster.detained.iter().map(named).collect()
    }

    /// Describes the condition that blocks all starts and recovery.
    pub fn waits_for(&self) -> Option<String> {
        self.cluster.waits_for(self.role.is_joining())
    }

    /// The connected remote nodes, each with its connection host.
    pub fn remote_nodes(&self) -> impl Iterator<Item = (&String, NodeId)> {
        self.cluster.remotes.connected()
    }

    /// Whether a remote node has answered, and not been lost since. Its connection host may have been.
    pub fn is_remote_up(&self, node: &str) -> bool {
        self.cluster.remotes.fate(node).is_connected()
    }

    /// The last known incarnation of a node.
    pub fn incarnation(&self, name: &str) -> Option<Incarnation> {
        self.cluster.node_id(name).and_then(|id| self.cluster.incarnation(id))
    }

    /// Whether this node is shutting down, and all absent nodes have left gracefully before it.
    pub fn leaves_last(&self) -> bool {
        self.leaving.is_some() && self.cluster.lost().next().is_none()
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

    /// This node's turn in a race of two nodes.
    pub fn turn(&self) -> Option<crm_graph::Turn> {
        self.cluster.precedence.turn()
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

    /// Records the local load. Peers only need to know whether this node should be throttled; the first value
    /// is part of the join message.
    fn note_load(&mut self, load: Load) {
        let (local, options) = (self.local(), &self.cluster.options);
        let told = self.cluster.loads.get(&local).copied();
        let matters = |load: Load| (load.cores, load.limit, load.is_high(options));
        if self.role.is_joining() {
            self.cluster.loads.entry(local).or_insert(load);
        } else if told.map(matters) != Some(matters(load)) {
            self.broadcast(Message::Load(load));
        }
    }

    fn view_changed(&mut self, now: Instant, view: View) {
        let cluster = &mut self.cluster;
        let has_same_members = view.members == cluster.view.members;
        if has_same_members && cluster.view.quorate && !view.quorate {
            cluster.lose_voter(now);
        }

        if view.id == cluster.view.id && has_same_members {
            cluster.set_view(now, view);
            self.watch_quorum(now);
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
            self.log(Level::Notice, format!("lost: {name} left the membership"));
        }
        self.watch_quorum(now);
        self.joining = Some(Joining::new(now));
        for node in lost.iter().chain(&newcomers) {
            let node = self.cluster.name(*node).to_owned();
            self.effects.push_back(Effect::Execute(crm_executor::Input::TargetLost { node }));
        }
        self.role.change(Event::NewView);
        self.notify_dc(now, dc::Input::Lost(lost));
    }

    /// Logs members that are slow to join, and finally evicts them.
    fn hurry_members(&mut self, now: Instant) {
        let Some(joining) = &mut self.joining else { return };
        let Options { hello_timeout_ms, publishing_ms, .. } = self.cluster.options;
        let elected = !self.role.is_joining();
        let limit = Duration::from_millis(if elected { publishing_ms } else { hello_timeout_ms });
        let Some(overdue) = joining.overdue(now, limit) else { return };
        // Until the CIB is in sync, the store logs the reason for the delay.
        if self.cluster.synced.is_none() {
            return;
        }
        let cluster = &self.cluster;
        let (late, what): (Vec<NodeId>, &str) = match elected {
            false => (cluster.silent().collect(), "sent its join message"),
            true => (cluster.unpublished().collect(), "published its history"),
        };
        if late.is_empty() {
            self.joining = None;
            return;
        }
        let names: Vec<&str> = late.iter().map(|id| cluster.name(*id)).collect();
        let (names, seconds) = (names.join(", "), overdue.waited.as_secs());
        let since_s = cluster.wall_s(overdue.began);
        // Only one of the joined members reports: the DC, if there is one.
        let speaks = elected || cluster.hellos.keys().next() == Some(&self.local());
        let text = format!(
            "scheduling and recovery are blocked: {names} has not {what} in {seconds} s, and will be \
             evicted after {} s",
            limit.as_secs()
        );
        self.log(Level::Warning, text);
        if speaks && overdue.expelled {
            let view = self.cluster.view.id;
            for node in late {
                let reason = format!("it has not {what} in {seconds} s");
                let greeted = elected;
                self.broadcast(Message::Expel { node, view, since_s, reason, greeted });
            }
        }
    }

    /// Handles the eviction of a member that has missed the join timeout.
    fn expel(&mut self, node: NodeId, since_s: u64, reason: &str, greeted: bool) {
        // The member may have joined before the eviction was delivered.
        let late = match greeted {
            true => !self.cluster.published.contains(&node),
            false => !self.cluster.hellos.contains_key(&node),
        };
        if !late {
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
    fn end_without_quorum(&mut self, now: Instant) {
        if self.quorum_lost.is_none_or(|at| at > now) {
            return;
        }
        if self.cluster.synced.is_none() {
            // Only the synced CIB shows which nodes were shut down.
            self.quorum_lost = Some(now + QUORUM_PAUSE_MIN);
            return;
        }
        self.quorum_lost = None;
        let ends = self.cluster.options.ends_without_quorum && self.leaving.is_none();
        if ends && self.cluster.lost().next().is_some() {
            let reason = "this node has lost quorum, and no-quorum-policy is fence";
            self.effects.push_back(Effect::Panic(reason.to_owned()));
        }
    }

    /// Handles a possible change of quorum.
    fn watch_quorum(&mut self, now: Instant) {
        if self.cluster.view.quorate {
            self.cancelled_quorum_lost = self.quorum_lost.take();
        } else if self.cluster.was_quorate {
            let pause = self.cluster.grace_period().max(QUORUM_PAUSE_MIN);
            self.quorum_lost = Some(now + pause);
        }
    }

    /// Sends the join message once the CIB is in sync. This node's writes in this view precede the join
    /// message and thus the election, so they cannot undo the new DC's writes.
    fn send_hello(&mut self, now: Instant) {
        let (cluster, local) = (&self.cluster, self.local());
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
            connected: self.histories.keys().cloned().collect(),
            started_remotely: match cluster.view.transitional_members.iter().min() {
                // The designated sender may have joined last and know less than the others.
                Some(teller) if *teller != local && cluster.all_sent_hello => BTreeMap::new(),
                _ => cluster.remotes.told(),
            },
        };
        self.broadcast(Message::Hello(Box::new(hello)));
    }

    fn delivered(&mut self, now: Instant, sender: NodeId, message: Message) {
        let local = self.local();
        let from_dc = self.dc() == Some(sender);
        match message {
            Message::Hello(hello) => self.greeted(now, sender, *hello),
            Message::Execute { to, operation, remote, instance } => {
                if let Some(node) = &remote {
                    self.cluster.remotes.ordered(node, &operation);
                }
                self.note_migration(to, remote.as_deref(), &operation);
                // Reject a request that was sent before a membership change and delivered after it: it is
                // missing from this node's join message, from which the DC learns the in-flight operations.
                if to == local && !from_dc {
                    self.broadcast(Message::Refused { tag: operation.tag });
                } else if to == local {
                    self.execute(now, operation, remote, instance);
                }
            }
            Message::Cancel { to, tag, .. } if to == local && !from_dc => {
                self.broadcast(Message::Refused { tag });
            }
            Message::Cancel { to, remote, tag, .. }
                if to == local && self.history_of(remote.as_deref()).is_none() =>
            {
                self.broadcast(Message::Refused { tag });
            }
            Message::Cancel { to, remote, resource, action, interval_ms, tag } => {
                if to == local {
                    let name = remote.as_deref().unwrap_or(self.cluster.local_name());
                    let cancel = InFlightOperation::cancel(
                        tag.clone(),
                        name,
                        &resource,
                        &action,
                        interval_ms,
                    );
                    self.busy.insert(tag.clone(), cancel);
                    let input = crm_executor::Input::Cancel { resource, action, interval_ms, tag };
                    self.effects.push_back(order(remote, input));
                }
            }
            Message::Result { report } => self.result(now, sender, report),
            Message::Acknowledged { tag } => {
                self.cluster.no_longer_busy(sender, &tag);
                self.notify_dc(now, dc::Input::Acknowledged { tag });
            }
            Message::Refused { tag } => self.notify_dc(now, dc::Input::Refused { tag }),
            Message::RemoteLost { node } => {
                self.cluster.remotes.lost(&node, sender);
                if let Some(hello) = self.cluster.hellos.get_mut(&sender) {
                    hello.busy.retain(|what| what.node != node);
                }
                self.notify_dc(now, dc::Input::RemoteLost { node });
            }
            Message::GuestFenced { node } if from_dc => self.guest_fenced(&node),
            Message::GuestFenced { .. } => {}
            Message::Forget { to, remote, resource, tag } => {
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
            Message::Migrations(all) => {
                all.into_iter().for_each(|told| self.remote_migrations.learn(told))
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
                    self.leaving = Some(NEVER);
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
                    let node = remote.clone().unwrap_or_else(|| local.to_string());
                    let history = self.history_of(remote.as_deref());
                    let update = history.and_then(|known| known.forget_failure(node, resource));
                    self.effects.extend(update.map(|update| Effect::Cib(vec![update])));
                }
            }
            Message::FailResource { to, remote, resource, reason } => {
                if to == local {
                    let history = self.history_of(remote.as_deref());
                    let failure = history.and_then(|known| known.simulate_failure(&resource));
                    let fail = |operation| crm_executor::Input::Fail { operation, reason };
                    self.effects.extend(failure.map(|failure| order(remote, fail(failure))));
                }
            }
            Message::Detained(nodes) => {
                if from_dc {
                    self.detained(nodes);
                }
            }
            Message::Absences(stories) if from_dc => {
                let known = std::mem::replace(&mut self.cluster.absences, stories);
                let cluster = &self.cluster;
                let news = outages::news(&known, &cluster.absences, cluster.local_name());
                self.effects.extend(news.into_iter().map(Effect::Absence));
            }
            Message::Absences(stories) => self.notify_dc(now, dc::Input::Absences(stories)),
            Message::HistoryPublished { view } => {
                if view == self.cluster.view.id {
                    self.cluster.published.insert(sender);
                    // Writes before this message are now in the CIB too, but a partition without quorum may
                    // have its CIB discarded.
                    if sender == local && self.cluster.view.quorate {
                        self.cluster.setup.start_standby = None;
                    }
                }
            }
        }
    }

    /// Handles the DC's list of blocked shutdowns. The affected node logs the reason, because operators look
    /// for it there.
    fn detained(&mut self, nodes: BTreeMap<NodeId, String>) {
        let known = std::mem::replace(&mut self.cluster.detained, nodes);
        let local = self.local();
        let why = self.cluster.detained.get(&local).filter(|why| known.get(&local) != Some(why));
        if let Some(why) = why {
            let text = format!("this node cannot leave the cluster yet: {why}");
            self.log(Level::Warning, text);
        }
    }

    fn greeted(&mut self, now: Instant, sender: NodeId, hello: Hello) {
        if hello.view != self.cluster.view.id {
            return;
        }
        self.note_time(sender, hello.latest_s);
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
        self.cluster.loads.extend(hello.load.map(|load| (sender, load)));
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
            return self.broadcast(Message::Refused { tag: operation.tag });
        };
        history.begin(&node, &operation, at_s);
        let underway = InFlightOperation::of_operation(&operation, &node, instance);
        self.busy.insert(operation.tag.clone(), underway);
        let traits = self.agents.get(&operation.agent);
        if operation.action == "reload-agent" && traits.is_some_and(AgentTraits::has_legacy_reload)
        {
            "reload".clone_into(&mut operation.action);
        }
        let connects = operation.action == "start" && operation.agent.is_remote_connection();
        // Plans treat node names as case-insensitive.
        let is_taken = |name: &String| name.eq_ignore_ascii_case(&operation.resource);
        let input = if connects && self.cluster.setup.nodes.values().any(is_taken) {
            let reason = format!(
                "a cluster node is also named {}: rename the remote node",
                operation.resource
            );
            crm_executor::Input::Fail { operation, reason }
        } else {
            crm_executor::Input::Execute(operation)
        };
        self.effects.push_back(order(remote, input));
    }

    /// Handles a result from a node's executor.
    fn result(&mut self, now: Instant, sender: NodeId, report: Box<WireReport>) {
        let WireReport { node, operation, outcome, .. } = &*report;
        self.note_time(sender, report.started_s);
        self.cluster.no_longer_busy(sender, &operation.tag);
        if self.cluster.node_id(node).is_some() {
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
        let good = succeeded(&report);
        if !good && !is_probe(operation) && outcome.status != Status::Cancelled {
            let why = if outcome.reason.is_empty() { "no reason given" } else { &outcome.reason };
            let text = format!(
                "{} of {} on {node} failed with code {}: {why}",
                operation.action, operation.resource, outcome.code
            );
            let subject = Subject::operation(node, operation);
            self.effects.push_back(Effect::LogAbout(Level::Warning, text, subject));
        }
        if !good {
            self.limiter.failed_again(node, &operation.resource);
        }

        let doubts = self.remote_migrations.reported(&report);
        self.notify_dc(now, dc::Input::Result(report));
        self.doubt(now, doubts);
    }

    fn note_time(&mut self, node: NodeId, at_s: u64) {
        let latest = self.latest_s.entry(node).or_default();
        *latest = at_s.max(*latest);
    }

    fn cib_changed(&mut self, now: Instant, change: CibChange) {
        // Until the DC is known, this state has yet to be published anyway.
        if change.maintained_changed && !self.role.is_joining() {
            self.cluster.published.clear();
            self.joining = self.role.dc_mut().map(|_| Joining::new(now));
            self.publish_history();
            self.notify_dc(now, dc::Input::RecordNodes);
        }
        self.notify_dc(now, dc::Input::CibChanged(change));
    }

    /// Completes the election as soon as the DC of this view is certain.
    fn try_elect(&mut self, now: Instant) {
        let elected = self.cluster.elect().filter(|_| self.role.is_joining());
        let Some(elected) = elected else { return };
        self.joining = None;
        self.review_migrations();
        self.publish_history();
        self.probe_left_running();
        let restarted = self.cluster.learn_from_greetings();
        if elected != self.local() {
            if let Some(dc) = self.role.change(Event::OtherElected(elected)) {
                self.plans = dc.plans;
                let name = self.cluster.name(elected);
                self.log(Level::Notice, format!("handing over the DC role to {name}"));
                if self.cluster.was_quorate {
                    self.broadcast(dc.absences.into_message());
                }
                self.effects.push_back(Effect::Dc(false));
            }
            return;
        }
        if self.role.dc_mut().is_none() {
            self.log(Level::Notice, "this node is the DC");
        }
        let new = Dc::new(&self.cluster.setup, self.plans);
        self.role.change(Event::Elected(Box::new(new)));
        self.joining = Some(Joining::new(now));
        self.notify_dc(now, dc::Input::Elected { restarted });
    }

    fn react_to_own_fence(&mut self, reason: String) {
        self.effects.push_back(if self.cluster.options.panics {
            Effect::Panic(format!("{reason} (fencing-reaction=panic)"))
        } else {
            Effect::Fail(reason)
        });
    }

    /// Handles the end of a fencing operation, regardless of its requester.
    fn fenced(&mut self, now: Instant, fenced: Fenced) {
        let own = fenced.target == self.cluster.local_name()
            && fenced.incarnation == Some(self.cluster.setup.incarnation);
        if fenced.has_cut_off() && own {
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
        let mut doubts = Vec::new();
        for (target, resource) in
            member_down.map(|node| self.migrations.end(node)).unwrap_or_default()
        {
            doubts.push((self.cluster.name(target).to_owned(), resource));
        }
        if is_remote_down || member_down.is_some() {
            doubts.extend(
                self.remote_migrations.abandon(|migration| migration.source == fenced.target),
            );
        }
        self.doubt(now, doubts);
        self.notify_dc(now, dc::Input::Fenced(fenced));
    }

    fn shutdown(&mut self, now: Instant) {
        if self.leaving.is_some() {
            return;
        }
        let setup = &self.cluster.setup;
        if self.cluster.view.members.is_empty() && setup.left_running.is_empty() {
            self.log(
                Level::Notice,
                "leaving: this node was not a member yet and runs no resources",
            );
            self.leaving = Some(NEVER);
            self.effects.push_back(Effect::Leave);
            return;
        }
        let escalation = Duration::from_millis(self.cluster.options.shutdown_escalation_ms);
        self.leaving = Some(now + escalation);
        self.log(Level::Notice, "leaving: stopping or moving resources first");
        let at = self.cluster.wall_s(now).to_string();
        let update = crm_attributes::Update::set(self.cluster.local_name(), "shutdown", &at);
        self.effects.push_back(Effect::Attributes(vec![update]));
    }
}

/// A command for the executor of this node or of a remote node.
fn order(remote: Option<String>, input: crm_executor::Input) -> Effect {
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
