//! The current state of a cluster as plain data, for tools that display it.
//!
//! [`overview`] interprets a CIB exactly as planning does, and returns which nodes are up, where
//! resources are active, what failed, and what is banned from where. With a [`Present`], planning
//! can continue from there.

use std::sync::Arc;

use cib_model::{
    HistoryOp, Model, ResourceDef, ResourceKind, Role, Str, Time, eq_ci, parse_score_with,
};

use crate::base::{NodeIx, Probe, Replica, RscFlags, RscIx};
use crate::constraints::Constrained;
use crate::status::{PlanFlags, Problem, Status, Where};

/// A cluster at one moment.
#[derive(Clone, Debug)]
pub struct Overview {
    /// The underlying CIB model.
    model: Arc<Model>,
    /// Nodes, sorted by name.
    pub nodes: Vec<NodeView>,
    /// All resources: the configured ones, instances of clones, parts of bundles, removed ones.
    pub resources: Vec<RscView>,
    /// Resources that are not part of another one, as indices of `resources`, in order.
    pub top: Vec<usize>,
    /// The DC, as an index of `nodes`.
    pub dc: Option<usize>,
    /// Number of resource instances.
    pub instances: u32,
    /// Number of instances that the configuration stops.
    pub disabled: u32,
    /// Number of instances that are blocked by a failure.
    pub blocked: u32,
    /// Failed operations.
    pub failed: Vec<OpView>,
    /// Location constraints with negative scores.
    pub bans: Vec<BanView>,
    /// Location constraints.
    pub locations: Vec<LocationView>,
    /// Colocation constraints.
    pub colocations: Vec<ColocationView>,
    /// Recorded operations by node, in the order of the status.
    pub history: Vec<NodeHistoryView>,
    /// Whether the cluster as a whole is in maintenance.
    pub in_maintenance: bool,
    /// Whether all resources are stopped by `stop-all-resources`.
    pub stop_all: bool,
    pub problems: Vec<Problem>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeSort {
    /// A full member of the cluster.
    Cluster,
    /// A node that does not run the cluster's software, and is managed through a connection.
    Remote,
    /// A remote node that itself runs as a resource of the cluster.
    Guest,
}

#[derive(Clone, Debug)]
pub struct NodeView {
    pub id: Str,
    pub name: Str,
    pub sort: NodeSort,
    pub online: bool,
    pub standby: bool,
    /// Whether the node is in standby because of a failure.
    pub fail_standby: bool,
    pub maintenance: bool,
    /// Whether the node is joining.
    pub pending: bool,
    /// Whether the node must be fenced.
    pub unclean: bool,
    /// Whether a remote node has been fenced since it was last connected.
    pub was_fenced: bool,
    /// Whether the node is shutting down.
    pub shutdown: bool,
    /// Whether the node has joined, and has not announced a shutdown since. Its loss then requires a fence.
    pub expected_up: bool,
    /// Negative for red, zero for yellow, positive for green.
    pub health: i32,
    /// Node attributes, by name.
    pub attrs: Vec<(Str, Str)>,
    /// Indices of the resources that are active on the node.
    pub running: Vec<usize>,
    /// For a guest: the resource that it runs in.
    pub launcher: Option<usize>,
    /// For a guest: the node that it runs on.
    pub host: Option<usize>,
    /// Attributes set by ping resources, with their expected values.
    pub expected: Vec<(Str, i32)>,
}

#[derive(Clone, Debug)]
pub struct RscView {
    /// For an instance, the id ends with the instance number.
    pub id: Str,
    /// The displayed id: without the number for anonymous instances.
    pub shown_id: Str,
    pub def: Arc<ResourceDef>,
    pub parent: Option<usize>,
    pub children: Vec<usize>,
    /// Meta-attributes.
    pub meta: Vec<(Str, Str)>,
    /// Whether the resource is no longer configured.
    pub removed: bool,
    /// Whether the resource is blocked by a failure.
    pub blocked: bool,
    pub maintenance: bool,
    /// Whether the cluster may start and stop the resource.
    pub managed: bool,
    pub failed: bool,
    /// Whether one of the resource's failures is ignored.
    pub failure_ignored: bool,
    pub promotable: bool,
    /// Whether instances are distinct (`globally-unique`).
    pub unique: bool,
    /// Whether the configuration stops the resource.
    pub disabled: bool,
    /// Whether all parts are active.
    pub active: bool,
    /// Whether any part is active.
    pub partly_active: bool,
    pub role: Role,
    /// The highest role of any part.
    pub state: Role,
    /// Nodes where the resource is active.
    pub nodes: Vec<usize>,
    /// The node where all parts are active, if there is one.
    pub location: Option<usize>,
    /// The current node (one of several if multiply active), or else the node of the pending operation.
    pub current: Option<usize>,
    /// For clones: the maximum number of instances.
    pub clone_max: i32,
    /// The pending operation.
    pub pending: Option<Str>,
    /// Start time of the pending operation, in seconds since the epoch.
    pub pending_since: Option<i64>,
    /// The node that the resource is locked to.
    pub locked_to: Option<usize>,
    /// Number of failures after which the resource is banned from a node.
    pub ban_after: i32,
    /// Nodes where the resource may run or was probed.
    pub allowed: Vec<usize>,
    /// Exit status of a failed probe on any node.
    pub probe_anywhere: Option<i32>,
    /// Exit statuses of failed probes by node.
    pub probes: Vec<(usize, i32)>,
    /// Indices of the resource's location constraints.
    pub locations: Vec<usize>,
    /// Indices of the colocations in which the resource is the dependent.
    pub this_with: Vec<usize>,
    /// Indices of the colocations in which the resource is the primary.
    pub with_this: Vec<usize>,
    /// The resource's id in node histories.
    pub history_id: Option<Str>,
    /// For bundles: the replicas.
    pub replicas: Vec<ReplicaView>,
}

/// One replica of a bundle.
#[derive(Clone, Debug)]
pub struct ReplicaView {
    /// The replica number.
    pub offset: i32,
    pub address: Option<Str>,
    /// The resource for the address.
    pub ip: Option<usize>,
    /// The resource inside the container.
    pub child: Option<usize>,
    pub container: usize,
    /// The connection resource for the container.
    pub remote: Option<usize>,
}

/// A recorded operation.
#[derive(Clone, Debug)]
pub struct OpView {
    /// The node that recorded the operation.
    pub node: usize,
    pub op: HistoryOp,
}

/// The history of one node.
#[derive(Clone, Debug)]
pub struct NodeHistoryView {
    pub node: usize,
    /// Resources that are configured or known, in the order of the status.
    pub resources: Vec<RscHistoryView>,
}

/// The history of one resource on one node.
#[derive(Clone, Debug)]
pub struct RscHistoryView {
    /// The id of the resource in the node's history.
    pub id: Str,
    pub rsc: usize,
    pub fail_count: i32,
    /// Time of the last failure in seconds since the epoch; 0 if never.
    pub last_failure: i64,
    /// Position in the model: the index of the node state, and that of the entry in its history.
    at: (usize, usize),
}

/// A location constraint with a negative score.
#[derive(Clone, Debug)]
pub struct BanView {
    /// The constraint's id.
    pub id: Str,
    pub rsc: usize,
    pub node: usize,
    pub score: i32,
    /// The role to which the constraint applies; unknown means all roles.
    pub role: Role,
}

/// A location constraint.
#[derive(Clone, Debug)]
pub struct LocationView {
    /// The constraint's id.
    pub id: Str,
    /// Nodes with scores.
    pub nodes: Vec<(usize, i32)>,
    /// The role to which the constraint applies; unknown means all roles.
    pub role: Role,
    probe: Probe,
}

/// A colocation constraint.
#[derive(Clone, Debug)]
pub struct ColocationView {
    /// The constraint's id.
    pub id: Str,
    pub dependent: usize,
    pub primary: usize,
    pub score: i32,
    /// The dependent's role to which the constraint applies; unknown means all roles.
    pub dependent_role: Role,
    /// The role that the primary must have; unknown means any role.
    pub primary_role: Role,
    /// The node attribute that has to be the same.
    pub attr: Str,
}

impl Overview {
    /// Whether this is the connection to a remote node that is known to be down. The cluster keeps trying to
    /// connect, but no other action waits for that.
    pub fn reconnects_in_background(&self, resource: &str) -> bool {
        let is_down =
            |node: &NodeView| node.sort == NodeSort::Remote && node.was_fenced && !node.online;
        self.nodes.iter().any(|node| is_down(node) && *node.name == *resource)
    }

    /// The CIB that this overview interprets.
    pub fn model(&self) -> &Model {
        &self.model
    }

    /// The recorded operations of an entry of [`Overview::history`].
    pub fn ops(&self, history: &RscHistoryView) -> &[HistoryOp] {
        let (state, entry) = history.at;
        let entries = self.model.node_states[state].history.as_deref().unwrap_or_default();
        &entries[entry].ops
    }

    /// The nodes on which `resource-discovery=never` certainly keeps a resource from being probed.
    pub fn never_probed_on(&self, rsc: usize) -> Vec<usize> {
        let lineage = std::iter::successors(Some(rsc), |part| self.resources[*part].parent);
        let mut nodes = Vec::new();

        for rsc in lineage.map(|part| &self.resources[part]) {
            for location in rsc.locations.iter().map(|at| &self.locations[*at]) {
                // `exclusive` outranks `never`, and a bundle's constraint does not reach all of its parts.
                if location.probe == Probe::Exclusive || rsc.def.kind == ResourceKind::Bundle {
                    return Vec::new();
                }
                if location.probe == Probe::Never && location.role == Role::Unknown {
                    nodes.extend(location.nodes.iter().map(|(node, _)| *node));
                }
            }
        }
        nodes
    }

    /// Fills in the fields that [`view`] leaves empty.
    fn add_constraints(&mut self, constrained: &Constrained) {
        let position = |node: NodeIx| position_of(node, &constrained.node_order);

        // Newest first, as usual in status displays.
        for location in constrained.locations.iter().rev() {
            for (node, score) in location.nodes.iter().rev().filter(|(_, score)| *score < 0) {
                let Some(node) = position(*node) else { continue };
                self.bans.push(BanView {
                    id: location.id.clone(),
                    rsc: location.rsc.0 as usize,
                    node,
                    score: *score,
                    role: location.role,
                });
            }
        }

        let locations = constrained.locations.iter().map(|l| LocationView {
            id: l.id.clone(),
            nodes: l.nodes.iter().filter_map(|(n, score)| Some((position(*n)?, *score))).collect(),
            role: l.role,
            probe: l.probe,
        });
        let colocations = constrained.colocs.iter().map(|c| ColocationView {
            id: c.id.clone(),
            dependent: c.dependent.0 as usize,
            primary: c.primary.0 as usize,
            score: c.score,
            dependent_role: c.dependent_role,
            primary_role: c.primary_role,
            attr: c.attr.clone(),
        });
        self.locations = locations.collect();
        self.colocations = colocations.collect();

        for (rsc, view) in self.resources.iter_mut().enumerate() {
            let own = constrained.constraints_of(RscIx(rsc as u32));
            view.locations.clone_from(&own.locations);
            view.this_with.clone_from(&own.this_with);
            view.with_this.clone_from(&own.with_this);
        }
    }
}

/// Interprets a CIB as the DC does, including its constraints and the consequences of lost tickets.
pub fn overview(model: Arc<Model>, now: Time) -> Overview {
    overview_with(model, now, PlanFlags::for_live_cluster())
}

/// As [`overview`], in the mode that `flags` select. The compatible tools display what Pacemaker would.
pub fn overview_with(model: Arc<Model>, now: Time, flags: PlanFlags) -> Overview {
    let mut constrained = Constrained::configured(Status::new(model, now, flags));
    let mut overview = view(&mut constrained);
    overview.add_constraints(&constrained);
    overview
}

/// An interpreted CIB without constraints. It can be displayed, and planned for.
pub struct Present {
    pub(crate) status: Status,
    pub(crate) now: Time,
    pub(crate) flags: PlanFlags,
}

impl Present {
    /// Interprets a CIB.
    pub fn new(model: Arc<Model>, now: Time, flags: PlanFlags) -> Present {
        Present { status: Status::new(model, now, flags), now, flags }
    }

    /// The current state.
    pub fn overview(&mut self) -> Overview {
        view(&mut self.status)
    }
}

/// The problems that agents report for resources that keep running: resource, node and description.
pub fn reported_problems(view: &Overview) -> impl Iterator<Item = (&str, &str, &str)> {
    view.nodes.iter().filter(|node| node.online).flat_map(|node| {
        let reports = node.attrs.iter().filter(|(_, text)| !text.is_empty());
        reports.filter_map(|(name, text)| {
            let resource = name.strip_prefix(cib_model::PROBLEM_PREFIX)?;
            Some((resource, &*node.name, &**text))
        })
    })
}

/// Whether a running clone lacks a promoted instance that it should have, with no operation in flight.
pub fn lacks_promoted(view: &Overview, rsc: &RscView) -> bool {
    let has_meta = |names: &[&str], values: &[&str]| {
        rsc.meta.iter().any(|(name, value)| names.contains(&&**name) && values.contains(&&**value))
    };
    let should_be_promoted = rsc.managed
        && !rsc.disabled
        && !has_meta(&["target-role"], &["Unpromoted", "Slave"])
        && !has_meta(&["promoted-max", "master-max"], &["0"]);

    let is_promotable_clone = rsc.promotable && rsc.parent.is_none() && !rsc.children.is_empty();
    let runs_unpromoted = rsc.partly_active && rsc.state != Role::Promoted;
    is_promotable_clone && runs_unpromoted && should_be_promoted && !has_pending(view, rsc)
}

/// Whether the resource or any of its parts has an operation in flight.
fn has_pending(view: &Overview, rsc: &RscView) -> bool {
    rsc.pending.is_some()
        || rsc.children.iter().any(|part| has_pending(view, &view.resources[*part]))
}

/// The index of a node in [`Overview::nodes`]. `order` has the nodes sorted by name.
fn position_of(node: NodeIx, order: &[NodeIx]) -> Option<usize> {
    order.iter().position(|other| *other == node)
}

/// The overview without constraints.
fn view(status: &mut Status) -> Overview {
    let order: Vec<NodeIx> = status.node_order.clone();
    let position = |node: NodeIx| position_of(node, &order);

    let history = history(status, &order);
    let nodes = order.iter().map(|n| node_view(status, *n, &position)).collect();
    let count = status.rscs.len();
    let resources = (0..count).map(|r| rsc_view(status, RscIx(r as u32), &order)).collect();
    let failed = status
        .failed
        .iter()
        .filter_map(|f| Some(OpView { node: position(f.node)?, op: status.op(f.op).clone() }))
        .collect();

    Overview {
        model: status.model.clone(),
        locations: Vec::new(),
        colocations: Vec::new(),
        nodes,
        resources,
        top: status.top.iter().map(|r| r.0 as usize).collect(),
        dc: status.dc.and_then(position),
        instances: status.counts.instances,
        disabled: status.counts.disabled,
        blocked: status.counts.blocked,
        failed,
        bans: Vec::new(),
        history,
        in_maintenance: status.config.in_maintenance,
        stop_all: status.config.stop_all,
        problems: status.problems.clone(),
    }
}

/// The parameters of a resource on a node.
pub fn parameters(model: Arc<Model>, now: Time, rsc: &str, node: Option<&str>) -> Vec<(Str, Str)> {
    let mut status = Status::new(model, now, PlanFlags::default());
    let Some(ix) = status.rscs.iter().position(|r| &*r.id == rsc) else { return Vec::new() };
    let node = node.and_then(|n| status.find_node_any(None, Some(n)));
    let params = status.params(RscIx(ix as u32), node);
    params.iter().map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn node_view(
    status: &mut Status,
    ix: NodeIx,
    position: &dyn Fn(NodeIx) -> Option<usize>,
) -> NodeView {
    let sort = if status.is_guest(ix) {
        NodeSort::Guest
    } else if status.is_remote_kind(ix) {
        NodeSort::Remote
    } else {
        NodeSort::Cluster
    };

    let launcher = status.node_launcher(ix);
    let host = launcher.and_then(|l| status.current_node(l)).and_then(position);
    let running = status[ix].running.clone();
    let expected = expected_ping_values(status, ix, &running);

    let node = &status[ix];
    NodeView {
        id: node.id.clone(),
        name: node.name.clone(),
        sort,
        online: node.online,
        standby: node.standby,
        fail_standby: node.fail_standby,
        maintenance: node.maintenance,
        pending: node.pending,
        unclean: node.unclean,
        was_fenced: node.remote_fenced,
        shutdown: node.shutdown,
        expected_up: node.expected_up,
        health: status.node_health(ix),
        attrs: node.attrs.iter().map(|(n, v)| (n.clone(), v.clone())).collect(),
        running: running.iter().map(|r| r.0 as usize).collect(),
        launcher: launcher.map(|l| l.0 as usize),
        host,
        expected,
    }
}

/// The attribute of each ping resource on a node, with the value that it has if all hosts answer.
fn expected_ping_values(status: &mut Status, node: NodeIx, running: &[RscIx]) -> Vec<(Str, i32)> {
    let mut expected = Vec::new();
    for rsc in running {
        if !matches!(status[*rsc].def.agent.as_deref(), Some("ping" | "pingd")) {
            continue;
        }

        let params = status.params(*rsc, Some(node));
        let name = params.get("name").unwrap_or("pingd").into();
        let hosts = params.get("host_list").map_or(0, |list| list.split(' ').count()) as i32;
        let multiplier = params.get("multiplier").and_then(|text| text.trim().parse().ok());
        expected.push((name, hosts.saturating_mul(multiplier.unwrap_or(1))));
    }
    expected
}

impl Status {
    /// Less than 0 for a red node, 0 for a yellow one, else 1.
    fn node_health(&self, node: NodeIx) -> i32 {
        let strategy = self.model.options.get("node-health-strategy").unwrap_or("none");
        if eq_ci(strategy, "none") {
            return 1;
        }

        let health = self.config.health;
        let mut worst = 1;
        for (_, value) in self[node].attrs.iter().filter(|(n, _)| n.starts_with("#health")) {
            // A colour is reported as such, regardless of the score configured for it.
            if eq_ci(value, "yellow") {
                worst = 0;
                continue;
            }

            let Some(score) = parse_score_with(value, health) else { continue };
            if eq_ci(value, "red") || score <= health.red {
                return -1;
            }
            if score <= health.yellow && health.yellow != health.green {
                worst = 0;
            }
        }
        worst
    }
}

fn rsc_view(status: &Status, ix: RscIx, order: &[NodeIx]) -> RscView {
    let position = |node: NodeIx| position_of(node, order);
    let rsc = &status[ix];
    let index = |rsc: RscIx| rsc.0 as usize;

    // With hundreds of nodes, looking up each node's position would dominate the cost.
    let positions_where = |is_wanted: &dyn Fn(NodeIx) -> bool| -> Vec<usize> {
        (0..order.len()).filter(|position| is_wanted(order[*position])).collect()
    };
    let mut allowed = positions_where(&|node| rsc.allowed.get(node).is_some());
    if allowed.is_empty() {
        allowed = positions_where(&|node| rsc.is_known_on(node));
    }

    // Failed probes are rare, and there may be millions of resource-node pairs.
    let probe_anywhere = status.failed_probe(ix, None);
    let mut probes = Vec::new();
    if probe_anywhere.is_some() {
        for (position, node) in order.iter().enumerate() {
            if let Some(exit_status) = status.failed_probe(ix, Some(*node)) {
                probes.push((position, exit_status));
            }
        }
    }

    let replica = |replica: &Replica| ReplicaView {
        offset: replica.offset,
        address: replica.ipaddr.clone(),
        ip: replica.ip.map(index),
        child: replica.child.map(index),
        container: index(replica.container),
        remote: replica.remote.map(index),
    };

    RscView {
        id: rsc.id.clone(),
        shown_id: status.printable_id(ix).clone(),
        def: rsc.def.clone(),
        parent: rsc.parent.map(index),
        children: rsc.children.iter().copied().map(index).collect(),
        meta: rsc.meta.iter().map(|(n, v)| (n.clone(), v.clone())).collect(),
        removed: rsc.is(RscFlags::REMOVED),
        blocked: rsc.is(RscFlags::BLOCKED),
        maintenance: rsc.is(RscFlags::MAINTENANCE),
        managed: rsc.is(RscFlags::MANAGED),
        failed: rsc.is(RscFlags::FAILED),
        failure_ignored: rsc.is(RscFlags::IGNORE_FAILURE),
        promotable: rsc.is(RscFlags::PROMOTABLE),
        unique: rsc.is(RscFlags::UNIQUE),
        disabled: status.is_disabled(ix),
        active: status.is_active(ix, true),
        partly_active: status.is_active(ix, false),
        role: rsc.orig_role,
        state: status.state(ix, true),
        nodes: rsc.active.iter().copied().filter_map(position).collect(),
        location: status.location(ix, Where::Current).and_then(position),
        current: status.current_node(ix).or(rsc.pending_node).and_then(position),
        clone_max: rsc.clone.max,
        pending: rsc.pending_action.map(|a| status.names.text(a).clone()),
        pending_since: rsc.pending_since,
        locked_to: rsc.lock_node.and_then(position),
        ban_after: rsc.ban_after_failures,
        allowed,
        probe_anywhere,
        probes,
        locations: Vec::new(),
        this_with: Vec::new(),
        with_this: Vec::new(),
        history_id: rsc.history_id.clone(),
        replicas: rsc.bundle.replicas.iter().map(replica).collect(),
    }
}

/// The recorded operations and fail counts of each online node.
fn history(status: &Status, order: &[NodeIx]) -> Vec<NodeHistoryView> {
    let mut histories = Vec::new();
    for (state_index, state) in status.model.node_states.iter().enumerate() {
        let found = status.find_node_any(state.id.as_deref(), state.name.as_deref());
        let (Some(node), Some(history)) = (found, &state.history) else { continue };
        let Some(position) = position_of(node, order) else { continue };
        if !status[node].online {
            continue;
        }

        let mut resources = Vec::new();
        for (entry_index, entry) in history.iter().enumerate() {
            let Some(id) = &entry.id() else { continue };
            let Some(rsc) = status.find_rsc(id) else { continue };
            let (fail_count, last_failure) = status.recorded_failures(node, rsc);
            let last_failure = if fail_count > 0 { last_failure } else { 0 };
            resources.push(RscHistoryView {
                id: (&**id).into(),
                rsc: rsc.0 as usize,
                fail_count,
                last_failure,
                at: (state_index, entry_index),
            });
        }
        histories.push(NodeHistoryView { node: position, resources });
    }
    histories
}
