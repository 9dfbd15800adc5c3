//! Assigns the events of the incident log to incidents.

use std::collections::BTreeMap;

use cib_model::base_name;
use cib_model::crash_loop::CrashLoop;
use crm_history::Reason;
use crm_history::incident::{
    Active, CRASH_LOOP, CRASH_LOOP_END, DRILL_STEP, Event, HOST, Kind, Operation, SECOND_COPY,
    SERVE, SHORTAGE, UncleanExit,
};

use super::losses::{self, Loss};
use super::services::Services;
use super::{Interruption, LogExcerpt, Role};

/// An unfinished recovery without events for this long no longer takes in further failures.
const STALLED_MS: u64 = 300_000;
/// A resource that fails again within this time continues its incident.
const RELAPSE_MS: u64 = 60_000;
/// The fault of a drill's step comes within this time, even if a person causes it. The mark of the step's end is lost if
/// the DC fails at that moment.
const DRILL_STEP_MAX_MS: u64 = 900_000;

/// A node reports a shortage at its next reading, or when a resource fails.
const SHORTAGE_LAG_MS: u64 = 15_000;
/// The loss of a node can follow a shortage that began this much earlier.
const SHORTAGE_LEAD_MS: u64 = 45_000;

/// The facts of one incident.
#[derive(Default)]
pub(super) struct Case<'a> {
    pub(super) at_ms: u64,
    pub(super) last_ms: u64,
    /// Whether the first of `failures` is the cause, rather than the first of `nodes`.
    pub(super) is_of_resource: bool,
    /// Whether it began in a step of a failover drill, on a node that the step was about.
    pub(super) is_in_drill: bool,
    pub(super) nodes: Vec<NodeFault<'a>>,
    /// Failed operations with their end times.
    pub(super) failures: Vec<(u64, &'a Operation)>,
    /// The successful operations of the recovery with their end times.
    pub(super) operations: Vec<(u64, &'a Operation)>,
    pub(super) loops: Vec<Loop<'a>>,
    pub(super) two_copies: Vec<TwoCopies<'a>>,
    pub(super) interruptions: Vec<Interruption>,
    pub(super) logs: Vec<LogExcerpt>,
    /// What the host of the first failure was short of then. Each text follows a node's name.
    pub(super) shortages: Vec<&'a str>,
    pub(super) transitions: Vec<String>,
    /// When the node of the first failure left the cluster, if it was shutting down.
    pub(super) shutdown_ms: Option<u64>,
    /// When the surviving nodes first completed a transition without quorum.
    pub(super) no_quorum_ms: Option<u64>,
    /// If a host was reset without a witness: the last time before that at which the cluster is known to have worked.
    pub(super) worked_ms: Option<u64>,
    /// Whether no transition that was planned after the last failure has completed yet.
    is_recovering: bool,
    is_planned: bool,
    /// Whether the current transition has contributed an event.
    is_touched: bool,
}

/// A resource that kept failing on a node. Only its first failures are among those of the case.
pub(super) struct Loop<'a> {
    pub(super) resource: &'a str,
    pub(super) node: &'a str,
    /// When the node recognized the loop.
    pub(super) at_ms: u64,
    /// Including the first ones.
    pub(super) failures: u64,
    /// The member that counts them; `None` once the loop has ended.
    pub(super) counter: Option<&'a str>,
}

impl Loop<'_> {
    pub(super) fn is_of(&self, op: &Operation) -> bool {
        self.resource == op.resource && self.node == op.node
    }

    pub(super) fn is_reported_as(&self, current: &CrashLoop<'_>) -> bool {
        base_name(self.resource) == current.resource && self.node == current.node
    }
}

/// A resource that was active, or promoted, on two nodes at once.
pub(super) struct TwoCopies<'a> {
    pub(super) resource: &'a str,
    /// The node that had it before the split, and the one that took it over.
    pub(super) nodes: [&'a str; 2],
    pub(super) since_ms: u64,
}

/// A node that failed or was to be fenced.
#[derive(Default)]
pub(super) struct NodeFault<'a> {
    pub(super) node: &'a str,
    pub(super) at_ms: u64,
    pub(super) loss: Option<Loss<'a>>,
    /// The partial fault that the members have reported, as a clause.
    pub(super) diagnosis: Option<&'a str>,
    pub(super) declared: Option<(u64, Reason)>,
    /// The first fencing request, and its client.
    pub(super) fence_begun: Option<(u64, Option<&'a str>)>,
    /// Whether the fault began with that request.
    pub(super) is_deliberate: bool,
    pub(super) fence_errors: Vec<(u64, &'a str)>,
    /// The confirmation of the fence, and its device.
    pub(super) fenced: Option<(u64, Option<&'a str>)>,
    pub(super) restart: Option<(u64, UncleanExit)>,
    pub(super) back_ms: Option<u64>,
    /// The time of the latest request that has not failed. The power may be cut at any time after it.
    requested_ms: Option<u64>,
    /// The resources that fencing will interrupt.
    active: &'a [Active],
}

impl NodeFault<'_> {
    /// Whether the host booted without anyone having seen it fail.
    pub(super) fn is_unseen(&self) -> bool {
        self.loss.is_none() && self.restart == Some((self.at_ms, UncleanExit::HostReset))
    }

    pub(super) fn is_drill(&self) -> bool {
        let client = self.fence_begun.and_then(|(_, client)| client);
        self.is_deliberate && client.is_some_and(crm_fencer::is_drill)
    }

    /// Whether the node is stopping its resources because of a partial fault.
    fn is_leaving(&self, at_ms: u64) -> bool {
        self.diagnosis.is_some() && self.back_ms.is_none() && at_ms < self.at_ms + STALLED_MS
    }

    pub(super) fn is_absent(&self) -> bool {
        self.back_ms.is_none()
            && (self.loss.is_some() || self.fenced.is_some() || self.restart.is_some())
    }
}

impl Case<'_> {
    fn touch(&mut self, at_ms: u64) {
        (self.last_ms, self.is_touched) = (at_ms, true);
    }

    fn begin_recovery(&mut self, at_ms: u64) {
        self.touch(at_ms);
        (self.is_recovering, self.is_planned) = (true, false);
    }

    fn recovers_at(&self, at_ms: u64) -> bool {
        self.is_recovering && at_ms < self.last_ms + STALLED_MS
    }

    fn involves(&self, node: &str) -> bool {
        // A remote node has the name of its connection resource.
        self.failures.iter().any(|(_, op)| op.node == node || op.resource == node)
            || self.nodes.iter().any(|fault| fault.node == node)
    }

    /// The index of the interruption that a start of this role on this node would end.
    fn awaited(&self, resource: &str, role: Role, node: &str) -> Option<usize> {
        self.interruptions.iter().position(|it| {
            it.to.is_none()
                && it.resource == resource
                && it.role == role
                && (role != Role::Instance || it.from == node)
        })
    }

    fn interrupt(&mut self, since_ms: u64, resource: &str, role: Role, node: &str) {
        if self.awaited(resource, role, node).is_none() {
            self.interruptions.push(Interruption::begun(since_ms, resource, role, node));
        }
    }

    fn interrupt_all(&mut self, at_ms: u64, node: &str, active: &[Active]) {
        for Active { resource, instance, promoted } in active {
            if *promoted {
                self.interrupt(at_ms, resource, Role::Promoted, node);
            }
            self.interrupt(at_ms, resource, started(*instance), node);
        }
    }

    /// Nobody has recorded what was running when all nodes were reset. What the cluster then starts was down.
    fn interrupt_unseen(&mut self, at_ms: u64, op: &Operation) {
        let (Some(worked_ms), Some(boot)) =
            (self.worked_ms, self.nodes.iter().find(|n| n.is_unseen()))
        else {
            return;
        };
        if !self.recovers_at(at_ms) && at_ms >= self.last_ms + RELAPSE_MS {
            return;
        }

        let boot_ms = boot.at_ms;
        for role in roles(op) {
            let is_known = |it: &Interruption| {
                (&it.resource, it.role) == (&op.resource, role)
                    && (role != Role::Instance || it.to.is_none() || it.from == op.node)
            };
            if !self.interruptions.iter().any(is_known) {
                let one = Interruption::begun(boot_ms, &op.resource, role, &op.node);
                self.interruptions
                    .push(Interruption { earliest_ms: worked_ms.min(boot_ms), ..one });
            }
        }
    }

    /// Makes one interruption of those of a crash loop: the moments between them were of no use to clients.
    fn join_interruptions(&mut self, at_ms: u64, op: &Operation) {
        for role in roles(op) {
            let is_of_loop = |it: &mut Interruption| {
                it.resource == op.resource && it.role == role && it.from == op.node
            };
            let parts = self.interruptions.extract_if(.., is_of_loop);
            let since_ms = parts.map(|it| it.since_ms).min().unwrap_or(at_ms);
            self.interrupt(since_ms, &op.resource, role, &op.node);
        }
    }

    /// Notes the return of the node at this index.
    fn rejoin(&mut self, at_ms: u64, ix: usize) {
        self.touch(at_ms);
        let fault = &mut self.nodes[ix];
        fault.back_ms = Some(at_ms);
        if fault.fenced.is_none() && matches!(fault.restart, None | Some((_, UncleanExit::Crash))) {
            // The node's resources have kept running, except those that it has stopped itself.
            let ops = self
                .operations
                .iter()
                .chain(&self.failures)
                .filter(|(_, op)| op.node == fault.node);
            self.interruptions.retain_mut(|it| {
                let has_stopped = ops.clone().any(|(_, op)| op.resource == it.resource);
                if it.to.is_some() || it.from != fault.node || has_stopped {
                    return true;
                }

                // A pause or a network fault may have kept clients out. A crash of the daemon has not.
                it.to = Some(it.from.clone());
                it.has_resumed = true;
                it.downtime_ms = Some(at_ms.saturating_sub(it.since_ms));
                fault.restart.is_none()
            });
        }
    }
}

fn started(instance: bool) -> Role {
    if instance { Role::Instance } else { Role::Started }
}

/// The roles that an operation is about.
fn roles(op: &Operation) -> Vec<Role> {
    match &*op.action {
        _ if op.device => Vec::new(),
        SECOND_COPY => Vec::new(),
        "promote" | "demote" => vec![Role::Promoted],
        SERVE if op.promoted => vec![Role::Promoted],
        _ if op.promoted => vec![Role::Promoted, started(op.instance)],
        _ => vec![started(op.instance)],
    }
}

/// The incidents of these events, oldest first.
pub(super) fn of<'a>(events: &'a [Event], services: &Services<'_>) -> Vec<Case<'a>> {
    let mut cases = Cases::default();
    let mut losses = losses::of(events).into_iter().peekable();
    for (ix, event) in events.iter().enumerate() {
        if let Kind::Operation(op) = &event.kind
            && op.marks_drill()
        {
            cases.drill_step = (op.action == DRILL_STEP).then_some((event.at_ms, &*op.node));
            continue;
        }

        let known = cases.all.len();
        while let Some(loss) = losses.next_if(|loss| loss.event == ix) {
            cases.lost(loss);
        }
        cases.add(event, services);
        cases.mark_as_drill(known, event.at_ms);
        cases.note_sign_of_life(event);
    }
    events.iter().for_each(|event| cases.add_output(event));
    cases.all
}

#[derive(Default)]
struct Cases<'a> {
    all: Vec<Case<'a>>,
    /// The nodes whose last membership had no quorum.
    inquorate: Vec<&'a String>,
    /// The time of the latest event from a node with quorum.
    worked_ms: Option<u64>,
    /// The time and node of each resource's stop outside of an incident, until its next start.
    planned_stops: BTreeMap<&'a str, (u64, &'a str)>,
    /// The time and the nodes of the drill's step in progress.
    drill_step: Option<(u64, &'a str)>,
}

impl<'a> Cases<'a> {
    /// Marks those of the cases from the position `first` on that the drill's step explains.
    fn mark_as_drill(&mut self, first: usize, at_ms: u64) {
        let Some((began_ms, nodes)) = self.drill_step else { return };
        if at_ms.abs_diff(began_ms) > DRILL_STEP_MAX_MS {
            return;
        }
        for case in &mut self.all[first..] {
            case.is_in_drill = nodes.split(' ').any(|node| case.involves(node));
        }
    }

    fn note_sign_of_life(&mut self, event: &Event) {
        let is_of_member = !matches!(event.kind, Kind::Restarted { .. } | Kind::Output { .. });
        if is_of_member && !self.inquorate.contains(&&event.author) {
            self.worked_ms = Some(event.at_ms);
        }
    }

    /// The latest case that matches, or a new one.
    fn join(&mut self, at_ms: u64, matches: impl Fn(&Case<'a>) -> bool) -> usize {
        self.all.iter().rposition(matches).unwrap_or_else(|| {
            self.all.push(Case { at_ms, ..Case::default() });
            self.all.len() - 1
        })
    }

    /// Indices of the case and the fault of a node that is absent or being fenced.
    fn fault_of(&self, at_ms: u64, node: &str) -> Option<(usize, usize)> {
        self.all.iter().enumerate().rev().find_map(|(ix, case)| {
            let is_open = |fault: &NodeFault<'_>| {
                let is_pending = fault.back_ms.is_none() && at_ms < case.last_ms + STALLED_MS;
                fault.node == node && (fault.is_absent() || is_pending)
            };
            Some((ix, case.nodes.iter().rposition(is_open)?))
        })
    }

    fn new_fault(&mut self, at_ms: u64, node: &'a str, is_deliberate: bool) -> (usize, usize) {
        let ix = self.join(at_ms, |case| {
            // After a power failure of all nodes, the last ones return to a cluster that has recovered.
            let is_restart = case.nodes.first().is_some_and(NodeFault::is_unseen);
            case.recovers_at(at_ms) && (!case.is_of_resource || case.involves(node))
                || is_restart && !case.involves(node) && at_ms < case.last_ms + RELAPSE_MS
        });
        let case = &mut self.all[ix];
        case.begin_recovery(at_ms);
        case.nodes.push(NodeFault { node, at_ms, is_deliberate, ..NodeFault::default() });
        (ix, case.nodes.len() - 1)
    }

    fn lost(&mut self, loss: Loss<'a>) {
        let Loss { at_ms, node, .. } = loss;
        let known = self.fault_of(at_ms, node);
        let found = known.or_else(|| loss.is_failure.then(|| self.new_fault(at_ms, node, false)));
        let Some((case, ix)) = found else { return };
        let case = &mut self.all[case];
        if case.nodes[ix].loss.is_none() {
            if case.nodes[ix].fenced.is_none() {
                case.interrupt_all(case.nodes[ix].requested_ms.unwrap_or(at_ms), node, loss.active);
            }
            if loss.is_mutual {
                case.no_quorum_ms.get_or_insert(at_ms);
            }
            case.nodes[ix].loss = Some(loss);
        }
    }

    fn add(&mut self, event: &'a Event, services: &Services<'_>) {
        let (at_ms, author) = (event.at_ms, &event.author);
        match &event.kind {
            Kind::Members { members, quorate, .. } => self.members(at_ms, members, *quorate),
            Kind::Outage { node, lost, announced } => {
                if *announced {
                    self.shut_down(at_ms, node);
                }
                if let (Some((case, ix)), Some(reason)) = (self.fault_of(at_ms, node), lost) {
                    self.all[case].nodes[ix].declared.get_or_insert((at_ms, *reason));
                }
            }
            Kind::FenceBegun { .. }
            | Kind::TransitionBegun { .. }
            | Kind::TransitionEnded { .. }
                if self.is_cut_off(at_ms, author) => {}
            Kind::FenceBegun { node, client, active } => {
                let known = self.fault_of(at_ms, node);
                let (case, ix) = known.unwrap_or_else(|| self.new_fault(at_ms, node, true));
                let fault = &mut self.all[case].nodes[ix];
                fault.fence_begun.get_or_insert((at_ms, client.as_deref()));
                fault.active = active;
                fault.requested_ms = Some(at_ms);
            }
            Kind::FenceEnded { node, device, error } => {
                self.fenced(at_ms, node, device.as_deref(), error.as_deref())
            }
            Kind::Restarted { after, lines } => {
                self.abandon_loops(|counter| counter == author);
                let known = self.fault_of(at_ms, author);
                let (case, ix) = known.unwrap_or_else(|| self.new_fault(at_ms, author, false));
                let case = &mut self.all[case];
                if case.nodes[ix].restart.is_none() {
                    case.nodes[ix].restart = Some((at_ms, *after));
                    case.logs.extend(LogExcerpt::of(event, None, lines));
                    if case.nodes[ix].is_unseen() {
                        case.worked_ms = case.worked_ms.or(self.worked_ms);
                    }
                }
            }
            Kind::Operation(op) if op.action == HOST => {
                // A node that is cut off blames its peers.
                if !self.is_cut_off(at_ms, author) && !self.inquorate.contains(&author) {
                    self.diagnosed(at_ms, op);
                }
            }
            Kind::Operation(op) if op.action == CRASH_LOOP => self.looping(at_ms, author, op),
            Kind::Operation(op) if op.action == CRASH_LOOP_END => self.loop_ended(at_ms, op),
            Kind::Operation(op) if op.failure.is_some() => self.failed(at_ms, op),
            Kind::Operation(op) if matches!(&*op.action, "stop" | "demote") => {
                self.stopped(at_ms, op)
            }
            Kind::Operation(op) => self.started(at_ms, op, services),
            Kind::TransitionBegun { .. } => {
                self.all.iter_mut().for_each(|case| case.is_planned = true)
            }
            Kind::TransitionEnded { id, complete } => self.transition(event, id, *complete),
            Kind::Output { .. } => {}
        }
    }

    fn diagnosed(&mut self, at_ms: u64, op: &'a Operation) {
        let Some(failure) = &op.failure else { return };
        let known = self.fault_of(at_ms, &op.node);
        let (case, ix) = known.unwrap_or_else(|| self.new_fault(at_ms, &op.node, false));
        self.all[case].nodes[ix].diagnosis.get_or_insert(&failure.reason);
    }

    /// A host that shuts down may end its services before the cluster can stop them.
    fn shut_down(&mut self, at_ms: u64, node: &str) {
        for case in self.all.iter_mut().filter(|case| case.is_of_resource) {
            let (failed_ms, op) = case.failures[0];
            let has_recovered_there = case
                .interruptions
                .iter()
                .any(|it| it.resource == op.resource && it.to.as_deref() == Some(node));
            if op.node == node && at_ms < failed_ms + RELAPSE_MS && !has_recovered_there {
                case.shutdown_ms.get_or_insert(at_ms);
            }
        }
    }

    /// Whether a node is on the side of a network split that did not continue.
    fn is_cut_off(&self, at_ms: u64, node: &str) -> bool {
        self.fault_of(at_ms, node).is_some_and(|(case, ix)| self.all[case].nodes[ix].is_absent())
    }

    fn members(&mut self, at_ms: u64, members: &'a [String], quorate: bool) {
        self.abandon_loops(|counter| members.iter().all(|member| member != counter));
        self.inquorate.retain(|node| !members.contains(node));
        self.inquorate.extend(members.iter().filter(|_| !quorate));
        for node in members {
            let Some((case, ix)) = self.fault_of(at_ms, node) else { continue };
            let fault = &self.all[case].nodes[ix];
            let is_back = match &fault.loss {
                Some(loss) => loss.back_ms == Some(at_ms),
                None => fault.is_absent() && (quorate || members.len() > 1),
            };
            if is_back {
                self.all[case].rejoin(at_ms, ix);
            }
        }
    }

    fn fenced(&mut self, at_ms: u64, node: &str, device: Option<&'a str>, error: Option<&'a str>) {
        let Some((case, ix)) = self.fault_of(at_ms, node) else { return };
        let case = &mut self.all[case];
        let fault = &mut case.nodes[ix];
        match error {
            _ if fault.fenced.is_some() => {}
            Some(error) => {
                fault.fence_errors.push((at_ms, error));
                fault.requested_ms = None;
                case.touch(at_ms);
            }
            None => {
                fault.fenced = Some((at_ms, device));
                let active = if fault.loss.is_none() { fault.active } else { &[] };
                let since_ms = fault.requested_ms.unwrap_or(at_ms);
                case.interrupt_all(since_ms, node, active);
                case.touch(at_ms);
                case.is_recovering = true;
            }
        }
    }

    fn failed(&mut self, at_ms: u64, op: &'a Operation) {
        let (since_ms, roles) = (at_ms.saturating_sub(op.ran_ms), roles(op));
        let ix = self.join(since_ms, |case| {
            // It is usually found when a node returns, and must not pass for a part of that recovery.
            if op.action == SECOND_COPY {
                return case.recovers_at(since_ms)
                    && case.failures.iter().any(|(_, old)| old.action == SECOND_COPY);
            }

            let is_down =
                || roles.iter().any(|role| case.awaited(&op.resource, *role, &op.node).is_some());
            let is_relapse = |(ms, old): &(u64, &Operation)| {
                since_ms < ms + RELAPSE_MS && old.resource == op.resource
            };
            // A node's BMC often fails together with the node.
            let is_its_device = op.device && case.nodes.iter().any(NodeFault::is_absent);
            case.recovers_at(since_ms) && (!case.is_of_resource || case.involves(&op.node))
                || case.failures.iter().any(is_relapse)
                || since_ms < case.last_ms + STALLED_MS && (is_its_device || is_down())
        });
        let case = &mut self.all[ix];
        case.is_of_resource |= case.nodes.is_empty();
        case.failures.push((at_ms, op));
        case.begin_recovery(at_ms);
        // A failed probe does not show that the resource was running.
        if (&*op.action, op.interval_ms) != ("monitor", 0) {
            // If a planned move fails, the resource has been down since it was stopped.
            let stop = self
                .planned_stops
                .remove(&*op.resource)
                .filter(|(ms, _)| since_ms < ms + RELAPSE_MS);
            let (since_ms, from) = stop.unwrap_or((since_ms, &op.node));
            roles.into_iter().for_each(|role| case.interrupt(since_ms, &op.resource, role, from));
        }
    }

    /// Indices of the case and of its crash loop that an event continues.
    fn open_loop(&self, op: &Operation) -> Option<(usize, usize)> {
        let is_open = |known: &Loop<'_>| known.counter.is_some() && known.is_of(op);
        let mut cases = self.all.iter().enumerate().rev();
        cases.find_map(|(ix, case)| Some((ix, case.loops.iter().position(is_open)?)))
    }

    fn looping(&mut self, at_ms: u64, author: &'a str, op: &'a Operation) {
        if let Some((case, ix)) = self.open_loop(op) {
            self.all[case].loops[ix].failures = op.interval_ms;
            self.all[case].touch(at_ms);
            return;
        }

        let is_beginning = |case: &Case<'_>| {
            let is_its_own = |old: &Operation| old.resource == op.resource && old.node == op.node;
            at_ms < case.last_ms + STALLED_MS
                && case.failures.iter().any(|(_, old)| is_its_own(old))
        };
        let ix = self.join(at_ms, is_beginning);
        let case = &mut self.all[ix];
        // The rate limit may have dropped the first failures.
        if case.failures.is_empty() {
            case.is_of_resource = true;
            case.failures.push((at_ms, op));
        }

        case.loops.push(Loop {
            resource: &op.resource,
            node: &op.node,
            at_ms,
            failures: op.interval_ms,
            counter: Some(author),
        });
        case.join_interruptions(at_ms, op);
        case.touch(at_ms);
    }

    fn loop_ended(&mut self, at_ms: u64, op: &'a Operation) {
        let Some((case, ix)) = self.open_loop(op) else { return };
        let case = &mut self.all[case];
        case.loops[ix].failures = op.interval_ms;
        case.loops[ix].counter = None;
        if op.ran_ms == 0 {
            return;
        }

        let started_ms = at_ms.saturating_sub(op.ran_ms);
        for role in roles(op) {
            if let Some(ix) = case.awaited(&op.resource, role, &op.node) {
                let it = &mut case.interruptions[ix];
                it.to = Some(op.node.clone());
                it.downtime_ms = Some(started_ms.saturating_sub(it.since_ms));
            }
        }
        case.last_ms = case.last_ms.max(started_ms);
    }

    /// Ends the loops whose members can no longer report their end.
    fn abandon_loops(&mut self, is_gone: impl Fn(&str) -> bool) {
        for known in self.all.iter_mut().flat_map(|case| &mut case.loops) {
            known.counter.take_if(|counter| is_gone(counter));
        }
    }

    fn stopped(&mut self, at_ms: u64, op: &'a Operation) {
        let since_ms = at_ms.saturating_sub(op.ran_ms);
        let is_cause = |case: &&mut Case<'_>| {
            case.recovers_at(since_ms)
                || case.nodes.iter().any(|fault| {
                    fault.node == op.node && (fault.is_absent() || fault.is_leaving(since_ms))
                })
        };
        let Some(case) = self.all.iter_mut().rfind(is_cause) else {
            self.planned_stops
                .extend((!op.instance).then_some((&*op.resource, (at_ms, &*op.node))));
            return;
        };
        roles(op)
            .into_iter()
            .for_each(|role| case.interrupt(since_ms, &op.resource, role, &op.node));
        case.operations.push((at_ms, op));
        case.touch(at_ms);
    }

    fn started(&mut self, at_ms: u64, op: &'a Operation, services: &Services<'_>) {
        self.planned_stops.remove(&*op.resource);
        if let Some((case, ix)) = self.fault_of(at_ms, &op.resource)
            && self.all[case].nodes[ix].loss.is_none()
        {
            // This is the connection to a remote node.
            self.all[case].rejoin(at_ms, ix);
        }
        if let Some(case) = self.all.last_mut()
            && matches!(&*op.action, "start" | "promote")
        {
            case.interrupt_unseen(at_ms, op);
        }

        // The start may have been recorded before the beginning of the loop was known to its author.
        if self.open_loop(op).is_some() {
            return;
        }

        let roles = roles(op);
        for case in &mut self.all {
            for role in &roles {
                // With fewer instances than nodes, an instance can move.
                let moves = op.action == "start" && case.recovers_at(at_ms)
                    || services.is_replica(&op.resource);
                let is_moved = |it: &Interruption| {
                    moves && it.to.is_none() && it.role == *role && it.resource == op.resource
                };
                let found = case.awaited(&op.resource, *role, &op.node);
                let Some(ix) = found.or_else(|| case.interruptions.iter().position(is_moved))
                else {
                    continue;
                };
                let it = &mut case.interruptions[ix];
                it.to = Some(op.node.clone());
                it.downtime_ms = Some(at_ms.saturating_sub(it.since_ms));
                it.has_resumed = op.action == SERVE;
                case.operations.push((at_ms, op));
                case.touch(at_ms);

                // No transition follows a service that has come back by itself.
                if op.action == SERVE
                    && case.nodes.is_empty()
                    && case.failures.iter().all(|(_, op)| op.action == SERVE)
                {
                    case.is_recovering = false;
                }
            }
        }
    }

    fn transition(&mut self, event: &Event, id: &str, complete: bool) {
        let (at_ms, has_quorum) = (event.at_ms, !self.inquorate.contains(&&event.author));
        let mut id = Some(id.to_owned());
        for case in self.all.iter_mut().rev() {
            // A promotion may take several transitions, while the agents compare their data.
            let awaits_promotion = at_ms < case.last_ms + RELAPSE_MS
                && case.interruptions.iter().any(|it| it.to.is_none() && it.role == Role::Promoted);
            let is_touched =
                std::mem::take(&mut case.is_touched) && at_ms < case.last_ms + STALLED_MS;
            if is_touched || case.recovers_at(at_ms) || awaits_promotion {
                case.transitions.extend(id.take());
            }
            if case.recovers_at(at_ms)
                && complete
                && !has_quorum
                && case.nodes.iter().any(NodeFault::is_absent)
            {
                case.no_quorum_ms.get_or_insert(at_ms);
            }
            case.is_recovering &= !(complete && case.is_planned && has_quorum);
        }
    }

    /// Adds a resource's output to the case with the closest failure. Its author's clock may differ from the
    /// clock that dated the failure, so the order of the events is no guide.
    fn add_shortages(&mut self, event: &Event, lines: &'a [String]) {
        for case in &mut self.all {
            let (node, since_ms, until_ms) = match (case.is_of_resource, case.nodes.first()) {
                (false, Some(fault)) => {
                    // A node that is paused can only say so afterwards.
                    let fence_ms = fault.fenced.map(|(at_ms, _)| at_ms);
                    let end_ms = fence_ms.or(fault.back_ms).unwrap_or(fault.at_ms);
                    (fault.node, fault.at_ms, end_ms)
                }
                _ => {
                    let (at_ms, op) = case.failures[0];
                    (op.node.as_str(), at_ms.saturating_sub(op.ran_ms), at_ms)
                }
            };

            let span = since_ms.saturating_sub(SHORTAGE_LEAD_MS)..until_ms + SHORTAGE_LAG_MS;
            if node == event.author && span.contains(&event.at_ms) {
                for line in lines {
                    if !case.shortages.contains(&line.as_str()) {
                        case.shortages.push(line);
                    }
                }
            }
        }
    }

    fn add_output(&mut self, event: &'a Event) {
        let Kind::Output { resource, lines } = &event.kind else { return };
        if resource.starts_with(SHORTAGE) {
            return self.add_shortages(event, lines);
        }

        let distance = |case: &Case<'_>| {
            let own = case
                .failures
                .iter()
                .filter(|(_, op)| op.node == event.author && op.resource == *resource);
            own.map(|(at_ms, _)| at_ms.abs_diff(event.at_ms)).min().filter(|ms| *ms < RELAPSE_MS)
        };
        let cases = self.all.iter_mut().filter_map(|case| Some((distance(case)?, case)));
        if let Some((_, case)) = cases.min_by_key(|(ms, _)| *ms) {
            case.logs.extend(LogExcerpt::of(event, Some(resource), lines));
        }
    }
}
