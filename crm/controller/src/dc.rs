//! The DC's state machine, which one member runs in addition to its member duties.
//!
//! It receives [`Input`]s together with read-only access to the member's cluster state, and returns effects.

mod blocked;
mod connections;
mod dispatch;
mod fencing;
mod notifications;
mod plans;
mod results;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use cib_model::write as cib;
use cib_model::write::Presence;
use crm_graph::{Action, Transition};
use crm_history::{Absence, Note, Outcome, Reason, TransitionId};
use membership_base::{Instant, NodeId, Rng, timers};

use self::connections::Background;
use crate::cluster::Cluster;
use crate::connecting::Connecting;
use crate::fail_counts::FailCounts;
use crate::fence_limit::FenceLimiter;
use crate::fences::Fences;
use crate::history::Tag;
use crate::missing_nodes::MissingNodes;
use crate::outages::Absences;
use crate::pending::{PendingOperation, PendingOperations};
use crate::plan_throttle::{Cause, PlanThrottle};
use crate::post_notify::PostNotifications;
use crate::precedence::Proposal;
use crate::retries::Retries;
use crate::transition::Execution;
use crate::{
    CibChange, Effect, Fenced, InFlightOperation, Level, Message, NEVER, Phase, Setup, WireReport,
};

/// Initial backoff after a failed plan; doubles each time, up to an hour.
const PLAN_PAUSE: Duration = Duration::from_secs(60);

/// Inputs that the member forwards to its DC machine.
#[expect(clippy::large_enum_variant, reason = "an input is handled at once, and never stored")]
pub(crate) enum Input {
    /// These members have left. Nothing else is done until a DC is elected again.
    Lost(Vec<NodeId>),
    /// This node was elected: all members have joined and hold the same CIB. The daemons of the `restarted`
    /// members have restarted since the previous view.
    Elected { restarted: Vec<NodeId> },
    /// The partition has gained or lost quorum.
    QuorumChanged,
    /// The CIB has changed.
    CibChanged(CibChange),
    /// Nodes were removed, or a client has changed the node states that the DC maintains.
    RecordNodes,
    /// An operation has ended.
    Result(Box<WireReport>),
    /// A node has completed a request that has no result to report.
    Acknowledged { tag: String },
    /// A node has refused an operation because the membership changed in the meantime.
    Refused { tag: String },
    /// A client has cleaned up one or all resources on a node.
    Cleaned { node: String, resource: Option<String> },
    /// A member has lost its connection to this remote node.
    RemoteLost { node: String },
    /// A member asks for a new plan, for this reason.
    Replan(String),
    /// This missing node was declared lost, for this reason.
    DeclaredLost(NodeId, Reason),
    /// The former DC hands over its outage timelines.
    Absences(Vec<Absence>),
    /// The plan that [`Effect::Schedule`] requested.
    Planned { plan: u32, result: Result<Transition, String>, input: Option<String> },
    /// A fencing operation has ended, regardless of its requester.
    Fenced(Fenced),
    /// A resource may have migrated to a node since it was probed there.
    MayHaveArrived { node: String, resource: String },
}

/// The state of the DC. It survives changes of the membership as long as the node stays the DC.
pub(crate) struct Dc {
    uuid: String,
    pace: PlanThrottle,
    /// Counts the plans that this node has requested, over all its terms as DC.
    pub(crate) plans: u32,
    /// The reason for the last plan.
    reason: String,
    /// Whether the last plan was empty. Of consecutive empty plans, only the first one's input is saved.
    idle: bool,
    execution: Option<Execution>,
    /// In-flight operations, from any transition or DC.
    pending: PendingOperations,
    post_notifications: PostNotifications,
    pub(crate) fences: Fences,
    retries: Retries,
    /// The time at which a throttled node may get another operation.
    room_at: Option<Instant>,
    /// Counts the probes for resources that may have arrived unnoticed.
    reprobes: u32,
    /// In a starting cluster, the deadline for the other nodes to join.
    wait_until: Option<Instant>,
    awaiting: MissingNodes,
    pub(crate) absences: Absences,
    /// Time of the next periodic recheck.
    recheck_at: Instant,
    connecting: Connecting,
    background: Background,
    /// Number of consecutive failed plans.
    failed_plans: u32,
    /// Members that were granted shutdown in this view.
    leaving: BTreeSet<NodeId>,
    /// The blocked shutdowns that were broadcast in this view.
    detained: BTreeMap<NodeId, String>,
    /// Whether `have-watchdog` was set since the last election. It still holds for the nodes that no member has seen.
    unseen_had_watchdogs: bool,
    /// The last proposal in this view of who loses a split.
    proposed: Option<Proposal>,
    /// The reason why transitions do not complete, as recorded in the CIB.
    blocked: Option<String>,
    /// Whether that reason is an action that keeps failing.
    is_retrying: bool,
    /// Those of the last plan, so that each is logged once.
    shortfalls: Vec<String>,
    fail_counts: FailCounts,
    /// The nodes and resources whose failures a plan has cleared since the last complete transition.
    cleared: BTreeSet<(String, String)>,
    pub(crate) effects: VecDeque<Effect>,
}

impl Dc {
    /// A DC whose node has requested this many plans in earlier terms.
    pub(crate) fn new(setup: &Setup, plans: u32) -> Dc {
        let mut rng = Rng::new(setup.incarnation.0 ^ u64::from(setup.local.0));
        let (a, b) = (rng.next_u64(), rng.next_u64());
        let uuid = format!(
            "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
            a >> 32,
            (a >> 16) & 0xffff,
            (a & 0xfff) | 0x4000,
            ((b >> 48) & 0x3fff) | 0x8000,
            b & 0xffff_ffff_ffff
        );
        Dc {
            uuid,
            pace: PlanThrottle::new(),
            plans,
            reason: String::new(),
            idle: false,
            execution: None,
            pending: PendingOperations::default(),
            post_notifications: PostNotifications::default(),
            fences: Fences::default(),
            retries: Retries::default(),
            room_at: None,
            reprobes: 0,
            wait_until: None,
            awaiting: MissingNodes::default(),
            absences: Absences::default(),
            recheck_at: NEVER,
            connecting: Connecting::default(),
            background: Background::No,
            failed_plans: 0,
            leaving: BTreeSet::new(),
            detained: BTreeMap::new(),
            unseen_had_watchdogs: false,
            proposed: None,
            blocked: None,
            is_retrying: false,
            shortfalls: Vec::new(),
            fail_counts: FailCounts::default(),
            cleared: BTreeSet::new(),
            effects: VecDeque::new(),
        }
    }

    /// Handles one input.
    pub(crate) fn handle(&mut self, now: Instant, cluster: &Cluster, input: Input) {
        match input {
            Input::Lost(nodes) => self.lost(now, cluster, &nodes),
            Input::Elected { restarted } => {
                // A daemon that restarted between two views has lost its earlier requests.
                if !restarted.is_empty() {
                    self.lost(now, cluster, &restarted);
                }
                self.forget_pending(now, cluster);
                self.absences.continue_from(&cluster.absences);
                self.effects.extend(self.absences.view(now, cluster));
                self.effects.push_back(Effect::Dc(true));

                // A new member may have brought a newer CIB.
                self.unseen_had_watchdogs = false;
                self.begin_view(now, cluster);
            }
            Input::QuorumChanged => self.begin_view(now, cluster),
            Input::CibChanged(change) => self.cib_changed(now, cluster, change),
            Input::RecordNodes => self.record_nodes(cluster, true),
            Input::Result(report) => self.result(now, cluster, &report),
            Input::Acknowledged { tag } => self.acknowledged(&tag),
            Input::Refused { tag } => {
                if self.pending.end(&tag).is_some() {
                    self.lose_track();
                    self.want("the membership changed");
                }
            }
            // After a cleanup, failed actions may be retried immediately.
            Input::Cleaned { node, resource } => {
                self.retries.forget(Some(&node), resource.as_deref());
                if let Some(resource) = resource {
                    self.release(cluster, node, resource);
                }
            }
            Input::RemoteLost { node } => {
                self.pending.unanswered(&node);
                self.lose_track();
                self.want("the connection to a remote node was lost");
            }
            // The cause may be a probe result from a remote node, and more may follow.
            Input::Replan(reason) if self.connecting.timer().is_some() => {
                self.share_plan(now, &reason);
            }
            Input::Replan(reason) => self.want_for(&reason, Cause::Event),
            Input::DeclaredLost(node, reason) => {
                let name = cluster.name(node);
                self.absences.given_up(now, cluster, name, reason);
                self.log(Level::Notice, format!("declared {name} lost: {reason}"));
            }
            Input::Absences(told) => {
                self.effects.extend(self.absences.take_over(now, cluster, told));
            }
            Input::Planned { plan, result, input } => {
                self.planned(now, cluster, plan, result, input);
            }
            Input::Fenced(fenced) => self.fenced(now, cluster, &fenced),
            Input::MayHaveArrived { node, resource } => self.reprobe(now, cluster, &node, resource),
        }
    }

    /// The step that follows every input to the member, and every timeout.
    pub(crate) fn advance(&mut self, now: Instant, cluster: &Cluster, limiter: &mut FenceLimiter) {
        if self.wait_until.is_some_and(|at| at <= now) {
            self.wait_until = None;
            self.broadcast(Message::Started);
        }
        if self.recheck_at <= now {
            self.recheck_at = NEVER;
            self.fences.try_again(now, cluster.options.fencing_attempts);
            self.want_for("the recheck timer expired", Cause::Event);
        }
        self.expire(now, cluster);
        self.drop_stale_notifications();
        // Send these first, or a transition whose actions wait for them would end as incomplete.
        self.send_post_notifications(now, cluster);
        self.start_actions(now, cluster);
        self.request_fences(now, cluster, limiter);
        self.review_background(now, cluster);
        self.finish(now, cluster);
        self.send_post_notifications(now, cluster);
        self.request_plan(now, cluster);
        self.retries.tick(now);
    }

    /// When [`Dc::advance`] has to be called. `local` is the name of this node.
    pub(crate) fn poll_timeout(&self, local: &str) -> Option<Instant> {
        let recheck = Some(self.recheck_at);
        let other = [
            self.wait_until,
            self.room_at,
            self.connecting.timer(),
            self.background.timer(),
            self.awaiting.timer(),
            recheck,
            self.pace.timer(),
            self.retries.timer(),
        ];
        let other = other.into_iter().flatten();
        let timers = self.fences.timers(local).chain(self.pending.next_deadline()).chain(other);
        timers.min().filter(|at| *at < NEVER)
    }

    pub(crate) fn phase(&self) -> Phase {
        if self.wait_until.is_some() {
            Phase::DcWaiting
        } else if self.background == Background::Yes && !self.pace.is_wanted() {
            Phase::DcIdle
        } else if self.execution.is_some() {
            Phase::DcTransition
        } else if self.pace.is_planning() || self.pace.is_wanted() {
            Phase::DcPlanning
        } else if !self.pending.is_empty() {
            Phase::DcTransition
        } else {
            Phase::DcIdle
        }
    }

    /// Whether the last plan succeeded, and nothing is in flight or needs another plan.
    pub(crate) fn is_idle(&self) -> bool {
        self.phase() == Phase::DcIdle && self.failed_plans == 0
    }

    fn broadcast(&mut self, message: Message) {
        self.effects.push_back(Effect::Broadcast(message));
    }

    fn log(&mut self, level: Level, text: impl Into<String>) {
        self.effects.push_back(Effect::Log(level, text.into()));
    }

    /// Requests a plan, and aborts the transition at once.
    fn want(&mut self, reason: &str) {
        self.pace.want(reason, Cause::Event);
        if let Some(execution) = &mut self.execution {
            execution.abort(reason);
        }
    }

    /// Requests a plan for a change that leaves the transition safe; see [`Execution::interrupt`].
    fn want_for(&mut self, reason: &str, cause: Cause) {
        self.pace.want(reason, cause);
        if let Some(execution) = &mut self.execution {
            execution.interrupt(reason);
        }
    }

    /// Drops the operations on lost nodes, which will never be answered.
    fn lost(&mut self, now: Instant, cluster: &Cluster, nodes: &[NodeId]) {
        let names: Vec<String> = nodes.iter().map(|id| cluster.name(*id).to_owned()).collect();
        self.want(&match names.is_empty() {
            true => "the membership changed".to_owned(),
            false => format!("{} left the membership", names.join(", ")),
        });
        self.pending.lost(nodes);
        self.lose_track();
        names.iter().for_each(|name| self.retries.forget(Some(name), None));
        self.fences.lost(now, &names);
        // Fences that have yet to be requested may not be needed any more.
        self.fences.release();
    }

    /// Drops operations whose results were lost while their member was partitioned.
    fn forget_pending(&mut self, now: Instant, cluster: &Cluster) {
        let hellos = &cluster.hellos;
        let forgotten = self.pending.forgotten(|node| hellos.get(&node).map(|h| &*h.busy));
        for pending in forgotten.into_iter().filter(|pending| pending.what.is_reprobe()) {
            self.reprobe(now, cluster, &pending.what.node, pending.what.resource);
        }
    }

    /// Records the members, and adopts their in-flight operations.
    fn begin_view(&mut self, now: Instant, cluster: &Cluster) {
        self.leaving.clear();
        self.detained.clear();
        self.proposed = None;
        self.fences.try_again(now, cluster.options.fencing_attempts);
        self.record_nodes(cluster, false);
        let delay = cluster.options.cluster_delay_ms;
        for (node, hello) in &cluster.hellos {
            for what in &hello.busy {
                let timeout = Duration::from_millis(what.timeout_ms.saturating_add(delay));
                self.pending.learn(now, *node, what.clone(), now + timeout);
            }
        }
        // Counted from the gain of quorum, so that the view of the next node does not end the wait.
        let settled_at = cluster.quorum_gained_at.map(|at| at + timers::SETTLE);
        let settled_at = settled_at.filter(|at| cluster.view.quorate && now < *at);
        let deadtime = Duration::from_millis(cluster.options.dc_deadtime_ms);
        if !cluster.started && self.wait_until.is_none() {
            let missing = cluster.setup.nodes.iter().filter(|(id, _)| !cluster.is_member(**id));
            let missing: Vec<&str> = missing.map(|(_, name)| name.as_str()).collect();
            let text = format!(
                "waiting for {} before starting resources, for at most {} s (dc-deadtime)",
                missing.join(", "),
                deadtime.as_secs()
            );
            self.log(Level::Notice, text);
        }
        let wait_until = self.wait_until.unwrap_or(now + deadtime);
        self.wait_until = match cluster.started {
            false => Some(wait_until),
            true => settled_at,
        };
        self.want("the membership changed");
    }

    /// Records the nodes, their states, and the options that other programs read in the CIB. A "down" state
    /// is only repeated within a view: by a later one, another member may have seen the node.
    fn record_nodes(&mut self, cluster: &Cluster, repeats: bool) {
        let setup = &cluster.setup;
        self.unseen_had_watchdogs |= cluster.options.have_watchdog;

        // Separate from the node states, which have to be written before a plan is made: without
        // quorum a change of the configuration is applied but not acknowledged.
        let mut configuration = vec![
            cib::Update::Partition { quorate: cluster.view.quorate, dc: setup.local.to_string() },
            cib::Update::Nodes(setup.nodes.keys().map(|id| cluster.identity(*id)).collect()),
            cib::Update::BootstrapOptions {
                cluster_name: setup.cluster_name.clone(),
                watchdog: cluster.all_have_watchdogs(self.unseen_had_watchdogs),
            },
        ];
        configuration.extend(cluster.removed.iter().map(|id| cib::Update::Removed(id.to_string())));
        self.effects.push_back(Effect::Cib(configuration));
        let state = |id: &NodeId| {
            let presence = cluster.presence(*id, self.leaving.contains(id))?;
            Some(cib::Update::Presence(cluster.identity(*id), presence))
        };
        let mut states: Vec<cib::Update> = setup.nodes.keys().filter_map(state).collect();
        let down = |id: &&NodeId| {
            repeats && cluster.presence(**id, false) == Some(Presence::Lost { known_down: true })
        };
        let down = setup.nodes.keys().filter(down);
        states.extend(down.map(|id| cib::Update::ExpectedDown(id.to_string())));
        if !cluster.view.quorate {
            states.extend(cluster.view.members.iter().map(|id| {
                cib::Update::JoinedWithoutQuorum(id.to_string(), !cluster.since_quorum.contains(id))
            }));
        }
        let (dc, reason) = (cluster.local_name().to_owned(), self.blocked.clone());
        states.push(cib::Update::Blocked { dc, reason });
        self.effects.push_back(Effect::Cib(states));
    }

    fn cib_changed(&mut self, now: Instant, cluster: &Cluster, change: CibChange) {
        if change.configuration {
            self.fences.try_again(now, cluster.options.fencing_attempts);
            self.want_for("the configuration changed", Cause::Configuration);
        }
        if change.attributes {
            self.want_for("a node attribute changed", Cause::Attribute);
        }
        if change.tickets {
            self.want("a ticket changed");
        }
        if change.history_removed || change.maintained_changed {
            self.want_for("operation history was removed or changed", Cause::Event);
        }
    }

    /// Abandons operations that have timed out without a result, and probes their resources again.
    fn expire(&mut self, now: Instant, cluster: &Cluster) {
        for PendingOperation { to, what, action, .. } in self.pending.late(now) {
            let node = match cluster.node_id(&what.node) {
                Some(_) => what.node.clone(),
                None => format!("{} (through {})", what.node, cluster.name(to)),
            };
            let reason = format!(
                "node {node} did not report a result for {} of {}",
                what.action, what.resource
            );
            self.log(Level::Error, reason.clone());
            if let (Some(id), Some(execution)) = (action, &mut self.execution) {
                execution.fail(id, &reason);
            }
            self.lose_track();
            self.want(&reason);
        }
    }

    /// Handles a cleanup of a resource on an absent node. If the node is known to be down, or is a
    /// disconnected remote node, this releases the resource's shutdown lock.
    fn release(&mut self, cluster: &Cluster, node: String, resource: String) {
        let down = Some(Presence::Lost { known_down: true });
        match cluster.node_id(&node) {
            Some(id) if cluster.presence(id, false) == down => self.forget_absent(id, resource),
            None if cluster.remotes.router(&node).is_none() => {
                self.effects.push_back(Effect::Cib(vec![cib::Update::Unlock { node, resource }]));
            }
            _ => return,
        }
        self.want("a resource is no longer locked to a node");
    }

    /// Deletes the history of a resource on a node that cannot do so itself.
    fn forget_absent(&mut self, node: NodeId, resource: String) {
        let forget = cib::Update::ForgetHistory { node: node.to_string(), resource };
        self.effects.push_back(Effect::Cib(vec![forget]));
    }

    fn completed(&mut self, id: u32) {
        if let Some(execution) = &mut self.execution {
            execution.complete(id);
        }
    }

    /// Reprobes a resource that may have arrived on the node, unplanned, after the last probe. The resource
    /// is blocked until the node has discarded that probe's result.
    fn reprobe(&mut self, now: Instant, cluster: &Cluster, node: &str, resource: String) {
        let remote = cluster.node_id(node).is_none().then(|| node.to_owned());
        let Some(to) = cluster.carrier(node).filter(|to| cluster.is_member(*to)) else {
            // A remote node that has only lost its connection host is not fenced, and its old probe would stand.
            if let Some(node) = remote {
                self.want(&format!("{resource} may have been migrated to {node}"));
                self.effects
                    .push_back(Effect::Cib(vec![cib::Update::ForgetHistory { node, resource }]));
            }
            return;
        };
        let deadline = now + Duration::from_millis(cluster.options.cluster_delay_ms);
        self.reprobes += 1;
        let (action, uuid) = (u32::MAX - self.reprobes, self.uuid.clone());
        let tag = Tag { action, transition: 0, target_rc: 0, uuid }.to_string();
        self.pending.learn(
            now,
            to,
            InFlightOperation::reprobe(tag.clone(), node, &resource),
            deadline,
        );
        self.want(&format!(
            "{resource} may have been migrated to {node} without a recorded result"
        ));
        let resource = Some(resource);
        self.broadcast(Message::Forget { to, remote, resource, tag: Some(tag) });
    }

    /// Ends the transition once it has no operations in flight, or when it is aborted. Operations and fencing
    /// that it has started then continue without it.
    fn finish(&mut self, now: Instant, cluster: &Cluster) {
        self.plan_for_connected(now, cluster);
        let Some(execution) = &mut self.execution else { return };

        // Ready actions may be held by work outside this transition.
        let may_be_held = self.pending.apart() > 0
            || self.retries.waits(now)
            || self.fences.targets_apart().next().is_some();
        execution.abort_if_restarted(may_be_held);
        if execution.aborted.is_some() {
            self.pending.release();
            self.fences.release();
        }
        if !execution.is_over(may_be_held) {
            return;
        }

        self.keep_post_notifications();
        let Some(execution) = self.execution.take() else { return };
        self.schedule_recheck(now, cluster, execution.transition.recheck_by);
        if execution.outcome() == Outcome::Complete && execution.leaves_unmonitored() {
            self.want("recurring monitors were cancelled");
        }
        if execution.outcome() == Outcome::Complete && execution.deletes_history() {
            self.want("operation history was deleted");
        }
        if execution.aborted.is_none() {
            self.note_end(cluster, &execution);
            self.cleared.clear();
        }
        self.report_end(&execution);
    }

    fn schedule_recheck(&mut self, now: Instant, cluster: &Cluster, recheck_by: Option<i64>) {
        let interval = Duration::from_millis(cluster.options.recheck_ms);
        self.recheck_at = if interval.is_zero() { NEVER } else { now + interval };

        // A rule or a failure timeout changes the plan at that time.
        if let Some(at) = recheck_by {
            let wait_s = u64::try_from(at).unwrap_or(0).saturating_sub(cluster.wall_s(now));
            self.recheck_at = self.recheck_at.min(now + Duration::from_secs(wait_s + 1));
        }
    }

    fn report_end(&mut self, execution: &Execution) {
        let stuck = execution.stuck();
        let number = execution.transition.id;
        self.log(Level::Notice, execution.summary());
        if !stuck.is_empty() {
            let text = format!(
                "transition {number} is incomplete: {}; the scheduler will run again after the next \
                 change, for example when a node or a link returns",
                stuck.join("; ")
            );
            self.log(Level::Warning, text);
        }
        if let Some(reason) = &execution.aborted {
            self.log(Level::Info, format!("transition {number} aborted: {reason}"));
        }

        self.effects.push_back(Effect::Note(Note::Ended {
            id: TransitionId { number, dc: self.uuid.clone() },
            outcome: execution.outcome(),
            why: execution.aborted.clone(),
            left: execution.left(),
        }));
    }
}

/// The remote node that an action is for, if it is for one.
fn remote_of(cluster: &Cluster, action: &Action) -> Option<String> {
    let name = action.on_node.as_deref().filter(|name| cluster.node_id(name).is_none());
    name.map(str::to_owned)
}
