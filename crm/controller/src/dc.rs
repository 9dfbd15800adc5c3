//! The DC's state machine, which the elected member runs in addition to its member duties.
//!
//! The DC repeats one cycle: a change requests a plan, the scheduler computes it, and the DC
//! executes it as a transition. A further change aborts the transition and requests the next plan.
//! Operations and fences that the aborted transition has started continue.
//!
//! [`Dc::handle`] records an [`Input`], and [`Dc::advance`] then does all work that has become
//! possible. Both only read the member's [`Cluster`], and queue their output in `effects`.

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
use crate::milestone::Milestone;
use crate::missing_nodes::MissingNodes;
use crate::outages::Absences;
use crate::pending::{PendingOperation, PendingOperations};
use crate::plan_throttle::{Cause, PlanThrottle};

pub(crate) use self::dispatch::limit_of;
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
    /// Identifies this DC in transition keys.
    uuid: String,
    plan_throttle: PlanThrottle,
    /// Counts the plans that this node has requested, over all its terms as DC.
    pub(crate) plans: u32,
    /// The reason for the last plan.
    plan_reason: String,
    /// Of consecutive empty plans, only the first one's input is saved.
    was_last_plan_empty: bool,
    /// The current transition.
    execution: Option<Execution>,
    /// In-flight operations, from any transition or DC.
    pending: PendingOperations,
    post_notifications: PostNotifications,
    pub(crate) fences: Fences,
    retries: Retries,
    /// The time at which a throttled node may get another operation.
    throttled_until: Option<Instant>,
    /// Counts the probes for resources that may have arrived unnoticed.
    reprobes: u32,
    /// No plan is made before this time, so that further nodes can join: the end of `dc-deadtime`
    /// in a starting cluster, or of [`timers::SETTLE`] after quorum was gained.
    wait_until: Option<Instant>,
    /// The missing nodes whose grace period delays the next plan.
    missing_nodes: MissingNodes,
    pub(crate) absences: Absences,
    /// Time of the next periodic recheck.
    recheck_at: Instant,
    /// Debounces plans while remote nodes are being connected.
    connecting: Connecting,
    /// Whether the transition only retries connections to remote nodes that are down.
    background: Background,
    /// Number of consecutive failed plans.
    failed_plans: u32,
    /// Members that were granted shutdown in this view.
    leaving: BTreeSet<NodeId>,
    /// The blocked shutdowns that were broadcast in this view.
    blocked_shutdowns: BTreeMap<NodeId, String>,
    /// Whether `have-watchdog` was true at any time since the last election. If so, the nodes that
    /// no member has seen are assumed to have a watchdog.
    unseen_had_watchdogs: bool,
    /// This view's last proposal of which of two nodes should lose a split.
    proposed: Option<Proposal>,
    /// The reason why transitions do not complete, as recorded in the CIB.
    blocked: Option<String>,
    /// Whether the reason in `blocked` is an action that keeps failing.
    is_retrying: bool,
    /// The last plan's [`Transition::shortfalls`], so that each is logged only once.
    shortfalls: Vec<String>,
    fail_counts: FailCounts,
    /// The nodes and resources whose failures a plan has cleared since the last complete transition.
    cleared_failures: BTreeSet<(String, String)>,
    pub(crate) effects: VecDeque<Effect>,
}

impl Dc {
    /// A DC whose node has requested this many plans in earlier terms.
    pub(crate) fn new(setup: &Setup, plans: u32) -> Dc {
        Dc {
            uuid: dc_uuid(setup),
            plan_throttle: PlanThrottle::new(),
            plans,
            plan_reason: String::new(),
            was_last_plan_empty: false,
            execution: None,
            pending: PendingOperations::default(),
            post_notifications: PostNotifications::default(),
            fences: Fences::default(),
            retries: Retries::default(),
            throttled_until: None,
            reprobes: 0,
            wait_until: None,
            missing_nodes: MissingNodes::default(),
            absences: Absences::default(),
            recheck_at: NEVER,
            connecting: Connecting::default(),
            background: Background::No,
            failed_plans: 0,
            leaving: BTreeSet::new(),
            blocked_shutdowns: BTreeMap::new(),
            unseen_had_watchdogs: false,
            proposed: None,
            blocked: None,
            is_retrying: false,
            shortfalls: Vec::new(),
            fail_counts: FailCounts::default(),
            cleared_failures: BTreeSet::new(),
            effects: VecDeque::new(),
        }
    }

    /// Handles one input.
    pub(crate) fn handle(&mut self, now: Instant, cluster: &Cluster, input: Input) {
        match input {
            Input::Lost(nodes) => self.members_lost(now, cluster, &nodes),
            Input::Elected { restarted } => {
                // A daemon that restarted between two views has lost its earlier requests.
                if !restarted.is_empty() {
                    self.members_lost(now, cluster, &restarted);
                }
                self.drop_unlisted_operations(now, cluster);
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
                    self.stop_awaiting_results();
                    self.abort_and_replan("the membership changed");
                }
            }
            // After a cleanup, failed actions may be retried immediately.
            Input::Cleaned { node, resource } => {
                self.retries.forget(Some(&node), resource.as_deref());
                if let Some(resource) = resource {
                    self.release_shutdown_lock(cluster, node, resource);
                }
            }
            Input::RemoteLost { node } => {
                self.pending.remove_on_remote(&node);
                self.stop_awaiting_results();
                self.abort_and_replan("the connection to a remote node was lost");
            }
            // While remote nodes are being connected, the cause may be a probe result from one of
            // them. More may follow, so the plan is debounced.
            Input::Replan(reason) if self.connecting.timer().is_some() => {
                self.replan_debounced(now, &reason);
            }
            Input::Replan(reason) => self.interrupt_and_replan(&reason, Cause::Event),
            Input::DeclaredLost(node, reason) => {
                let name = cluster.name(node);
                self.absences.given_up(now, cluster, name, reason);
                self.log(Milestone::NodeLost.level(), format!("declared {name} lost: {reason}"));
            }
            Input::Absences(absences) => {
                self.effects.extend(self.absences.take_over(now, cluster, absences));
            }
            Input::Planned { plan, result, input } => {
                self.planned(now, cluster, plan, result, input);
            }
            Input::Fenced(fenced) => self.fenced(now, cluster, &fenced),
            Input::MayHaveArrived { node, resource } => self.reprobe(now, cluster, &node, resource),
        }
    }

    /// Does all work that is due. Called after every input to the member, and after every timeout.
    pub(crate) fn advance(&mut self, now: Instant, cluster: &Cluster, limiter: &mut FenceLimiter) {
        if self.wait_until.is_some_and(|at| at <= now) {
            self.wait_until = None;
            self.broadcast(Message::Started);
        }
        if self.recheck_at <= now {
            self.recheck_at = NEVER;
            self.fences.try_again(now, cluster.options.fencing_attempts);
            self.interrupt_and_replan("the recheck timer expired", Cause::Event);
        }
        self.expire_operations(now, cluster);

        // Post-notifications go first, or a transition whose actions wait for them would end as
        // incomplete.
        self.drop_stale_notifications();
        self.send_post_notifications(now, cluster);
        self.start_actions(now, cluster);
        self.request_fences(now, cluster, limiter);
        self.review_background(now, cluster);

        self.finish_transition(now, cluster);
        // A transition that has just ended may have left post-notifications to send.
        self.send_post_notifications(now, cluster);

        self.request_plan(now, cluster);
        self.retries.tick(now);
    }

    /// When [`Dc::advance`] has to be called. `local` is the name of this node.
    pub(crate) fn poll_timeout(&self, local: &str) -> Option<Instant> {
        let recheck = Some(self.recheck_at);
        let other = [
            self.wait_until,
            self.throttled_until,
            self.connecting.timer(),
            self.background.timer(),
            self.missing_nodes.timer(),
            recheck,
            self.plan_throttle.timer(),
            self.retries.timer(),
        ];
        let other = other.into_iter().flatten();
        let timers = self.fences.timers(local).chain(self.pending.next_deadline()).chain(other);
        timers.min().filter(|at| *at < NEVER)
    }

    pub(crate) fn phase(&self) -> Phase {
        if self.wait_until.is_some() {
            Phase::DcWaiting
        } else if self.background == Background::Yes && !self.plan_throttle.is_wanted() {
            Phase::DcIdle
        } else if self.execution.is_some() {
            Phase::DcTransition
        } else if self.plan_throttle.is_planning() || self.plan_throttle.is_wanted() {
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

    /// Requests a plan, and aborts the current transition at once.
    fn abort_and_replan(&mut self, reason: &str) {
        self.plan_throttle.want(reason, Cause::Event);
        if let Some(execution) = &mut self.execution {
            execution.abort(reason);
        }
    }

    /// Requests a plan for a change under which the current transition is still safe. A frozen
    /// partition may finish its restarts before it aborts; see [`Execution::interrupt`].
    fn interrupt_and_replan(&mut self, reason: &str, cause: Cause) {
        self.plan_throttle.want(reason, cause);
        if let Some(execution) = &mut self.execution {
            execution.interrupt(reason);
        }
    }

    /// Drops the operations on lost nodes, which will never be answered.
    fn members_lost(&mut self, now: Instant, cluster: &Cluster, nodes: &[NodeId]) {
        let names: Vec<String> = nodes.iter().map(|id| cluster.name(*id).to_owned()).collect();
        if names.is_empty() {
            self.abort_and_replan("the membership changed");
        } else {
            self.abort_and_replan(&format!("{} left the membership", names.join(", ")));
        }

        self.pending.remove_on_members(nodes);
        self.stop_awaiting_results();
        for name in &names {
            self.retries.forget(Some(name), None);
        }

        self.fences.lost(now, &names);
        // Fences that have yet to be requested may not be needed any more.
        self.fences.release();
    }

    /// Drops operations whose results were lost while their member was partitioned.
    fn drop_unlisted_operations(&mut self, now: Instant, cluster: &Cluster) {
        let in_flight_on = |node| cluster.hellos.get(&node).map(|hello| hello.busy.as_slice());
        for pending in self.pending.remove_unlisted(in_flight_on) {
            // A lost request to probe again is still needed, so it is repeated.
            if pending.what.is_reprobe() {
                self.reprobe(now, cluster, &pending.what.node, pending.what.resource);
            }
        }
    }

    /// Starts over after an election or a change of quorum: records the members, adopts their
    /// in-flight operations, and requests a plan.
    fn begin_view(&mut self, now: Instant, cluster: &Cluster) {
        self.leaving.clear();
        self.blocked_shutdowns.clear();
        self.proposed = None;
        self.fences.try_again(now, cluster.options.fencing_attempts);
        self.record_nodes(cluster, false);

        let delay_ms = cluster.options.cluster_delay_ms;
        for (node, hello) in &cluster.hellos {
            for operation in &hello.busy {
                let timeout = Duration::from_millis(operation.timeout_ms.saturating_add(delay_ms));
                self.pending.learn(now, *node, operation.clone(), now + timeout);
            }
        }

        self.wait_for_absent_nodes(now, cluster);
        self.abort_and_replan("the membership changed");
    }

    /// Sets the time until which plans wait for further nodes to join.
    fn wait_for_absent_nodes(&mut self, now: Instant, cluster: &Cluster) {
        if cluster.started {
            // Counted from the gain of quorum, so that the view in which the next node joins does
            // not end the wait.
            let settled_at = cluster.quorum_gained_at.map(|at| at + timers::SETTLE);
            self.wait_until = settled_at.filter(|at| cluster.view.quorate && now < *at);
            return;
        }

        // In a starting cluster, a later view does not restart `dc-deadtime`.
        if self.wait_until.is_some() {
            return;
        }

        let deadtime = Duration::from_millis(cluster.options.dc_deadtime_ms);
        let absent = cluster.setup.nodes.iter().filter(|(id, _)| !cluster.is_member(**id));
        let absent: Vec<&str> = absent.map(|(_, name)| name.as_str()).collect();
        let text = format!(
            "waiting for {} before starting resources, for at most {} s (dc-deadtime)",
            absent.join(", "),
            deadtime.as_secs()
        );
        self.log(Level::Notice, text);
        self.wait_until = Some(now + deadtime);
    }

    /// Updates the CIB with the nodes, their states, and the options that other programs read.
    ///
    /// With `rewrite_down`, the nodes that are known to be down are marked as such again. That is
    /// only safe within a view: by a later one, another member may have seen such a node.
    fn record_nodes(&mut self, cluster: &Cluster, rewrite_down: bool) {
        let setup = &cluster.setup;
        self.unseen_had_watchdogs |= cluster.options.have_watchdog;

        // The configuration is a separate write. Without quorum, a change of the configuration is
        // applied but not acknowledged, and the node states have to be written before a plan.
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

        let states = self.node_states(cluster, rewrite_down);
        self.effects.push_back(Effect::Cib(states));
    }

    /// The part of [`Dc::record_nodes`] that goes to the status section of the CIB.
    fn node_states(&self, cluster: &Cluster, rewrite_down: bool) -> Vec<cib::Update> {
        let mut states = Vec::new();
        for id in cluster.setup.nodes.keys() {
            if let Some(presence) = cluster.presence(*id, self.leaving.contains(id)) {
                states.push(cib::Update::Presence(cluster.identity(*id), presence));
            }
        }

        if rewrite_down {
            for id in cluster.setup.nodes.keys() {
                if cluster.presence(*id, false) == Some(Presence::Lost { known_down: true }) {
                    states.push(cib::Update::ExpectedDown(id.to_string()));
                }
            }
        }

        if !cluster.view.quorate {
            for id in &cluster.view.members {
                let joined_later = !cluster.members_since_quorum.contains(id);
                states.push(cib::Update::JoinedWithoutQuorum(id.to_string(), joined_later));
            }
        }

        let dc = cluster.local_name().to_owned();
        states.push(cib::Update::Blocked { dc, reason: self.blocked.clone() });
        states
    }

    fn cib_changed(&mut self, now: Instant, cluster: &Cluster, change: CibChange) {
        if change.configuration {
            self.fences.try_again(now, cluster.options.fencing_attempts);
            self.interrupt_and_replan("the configuration changed", Cause::Configuration);
        }
        if change.attributes {
            self.interrupt_and_replan("a node attribute changed", Cause::Attribute);
        }
        if change.tickets {
            self.abort_and_replan("a ticket changed");
        }
        if change.history_removed || change.maintained_changed {
            self.interrupt_and_replan("operation history was removed or changed", Cause::Event);
        }
    }

    /// Gives up on the operations whose results are overdue, and requests a new plan.
    fn expire_operations(&mut self, now: Instant, cluster: &Cluster) {
        for PendingOperation { to, what, action, .. } in self.pending.remove_overdue(now) {
            let node = match cluster.node_id(&what.node) {
                Some(_) => what.node.clone(),
                None => format!("{} (through {})", what.node, cluster.name(to)),
            };
            let reason = format!(
                "node {node} did not report a result for {} of {}",
                what.action, what.resource
            );
            self.log(Level::Error, reason.clone());

            if let Some(id) = action
                && let Some(execution) = &mut self.execution
            {
                execution.fail(id, &reason);
            }
            self.stop_awaiting_results();
            self.abort_and_replan(&reason);
        }
    }

    /// Handles a cleanup of a resource on an absent node. If the node is known to be down, or is a
    /// disconnected remote node, this releases the resource's shutdown lock.
    fn release_shutdown_lock(&mut self, cluster: &Cluster, node: String, resource: String) {
        let down = Some(Presence::Lost { known_down: true });
        match cluster.node_id(&node) {
            Some(id) if cluster.presence(id, false) == down => self.forget_absent(id, resource),
            None if cluster.remotes.router(&node).is_none() => {
                self.effects.push_back(Effect::Cib(vec![cib::Update::Unlock { node, resource }]));
            }
            _ => return,
        }
        self.abort_and_replan("a resource is no longer locked to a node");
    }

    /// Deletes the history of a resource on a node that cannot do so itself.
    fn forget_absent(&mut self, node: NodeId, resource: String) {
        let forget = cib::Update::ForgetHistory { node: node.to_string(), resource };
        self.effects.push_back(Effect::Cib(vec![forget]));
    }

    /// Marks an action of the current transition as successful.
    fn completed(&mut self, id: u32) {
        if let Some(execution) = &mut self.execution {
            execution.complete(id);
        }
    }

    /// Has a node probe a resource again, because a migration may have brought it there since the
    /// last probe. The resource is blocked until the node has discarded that probe's result.
    fn reprobe(&mut self, now: Instant, cluster: &Cluster, node: &str, resource: String) {
        let remote = cluster.node_id(node).is_none().then(|| node.to_owned());
        let Some(to) = cluster.executing_member(node).filter(|to| cluster.is_member(*to)) else {
            // No member can take the request. A remote node that has only lost its connection host
            // is not fenced, so its old probe result would stay valid unless the DC deletes it.
            if let Some(node) = remote {
                self.abort_and_replan(&format!("{resource} may have been migrated to {node}"));
                self.effects
                    .push_back(Effect::Cib(vec![cib::Update::ForgetHistory { node, resource }]));
            }
            return;
        };

        // The request is not part of a transition. Its action number counts down from the maximum,
        // far from those of planned actions.
        self.reprobes += 1;
        let action = u32::MAX - self.reprobes;
        let tag = Tag { action, transition: 0, target_rc: 0, uuid: self.uuid.clone() }.to_string();

        let request = InFlightOperation::reprobe(tag.clone(), node, &resource);
        let deadline = now + Duration::from_millis(cluster.options.cluster_delay_ms);
        self.pending.learn(now, to, request, deadline);

        self.abort_and_replan(&format!(
            "{resource} may have been migrated to {node} without a recorded result"
        ));
        let resource = Some(resource);
        self.broadcast(Message::Forget { to, remote, resource, tag: Some(tag) });
    }

    /// Ends the transition once it has no operations in flight, or when it is aborted. Operations and fencing
    /// that it has started then continue without it.
    fn finish_transition(&mut self, now: Instant, cluster: &Cluster) {
        self.plan_for_connected(now, cluster);
        let Some(execution) = &mut self.execution else { return };

        // Ready actions may be held by work outside this transition.
        let may_be_held = self.pending.count_unattached() > 0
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

        // Some complete transitions leave work that only the next plan can do.
        if execution.outcome() == Outcome::Complete && execution.leaves_unmonitored() {
            self.abort_and_replan("recurring monitors were cancelled");
        }
        if execution.outcome() == Outcome::Complete && execution.deletes_history() {
            self.abort_and_replan("operation history was deleted");
        }

        if execution.aborted.is_none() {
            self.note_end(cluster, &execution);
            self.cleared_failures.clear();
        }
        self.report_end(&execution);
    }

    fn schedule_recheck(&mut self, now: Instant, cluster: &Cluster, recheck_by: Option<i64>) {
        let interval = Duration::from_millis(cluster.options.recheck_ms);
        self.recheck_at = if interval.is_zero() { NEVER } else { now + interval };

        // A time-based rule or a failure timeout may need an earlier plan.
        if let Some(at) = recheck_by {
            let wait_s = u64::try_from(at).unwrap_or(0).saturating_sub(cluster.wall_s(now));
            self.recheck_at = self.recheck_at.min(now + Duration::from_secs(wait_s + 1));
        }
    }

    /// Logs how the transition ended, and adds that to the cluster's history.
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

/// A version 4 UUID, seeded with the node id and the incarnation.
fn dc_uuid(setup: &Setup) -> String {
    let mut rng = Rng::new(setup.incarnation.0 ^ u64::from(setup.local.0));
    let high = rng.next_u64();
    let low = rng.next_u64();
    format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        high >> 32,
        (high >> 16) & 0xffff,
        (high & 0xfff) | 0x4000,
        ((low >> 48) & 0x3fff) | 0x8000,
        low & 0xffff_ffff_ffff
    )
}

/// The remote node that an action is for, if it is for one.
fn remote_of(cluster: &Cluster, action: &Action) -> Option<String> {
    let name = action.on_node.as_deref().filter(|name| cluster.node_id(name).is_none());
    name.map(str::to_owned)
}
