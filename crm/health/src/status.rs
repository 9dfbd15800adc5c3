//! The state of a cluster: nodes, resources, failures, and what needs attention.

mod answers;
mod condition;
mod failures;
pub mod health;
mod hidden;
mod histories;
mod instances;
mod intent;
mod probes;
mod states;
mod witness;

use std::collections::BTreeSet;

use cib_model::Role;
use crm_api::Membership;
use crm_fencer::{FenceAction, Ready, Record, State};
use crm_scheduler::disruption::{Hold, holds};
use crm_scheduler::overview::{Overview, RscView};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::answers::Answers;
use self::health::Health;
use self::histories::Histories;
use crate::outage::Outage;
use crate::outage::schema::Absence;
use crate::procedure::{self, Procedure};
use crate::servers::addresses::address_of;
use crate::state::ClusterState;
use crate::{fates, time};

pub use answers::Check;
pub use histories::since;
pub use instances::Instances;
pub use states::{FenceState, NodeFlag, NodeState, Note, ResourceState};
pub use witness::Witness;

/// The cluster status, as visible to the user.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The cluster's name.
    pub cluster: String,
    /// The DC, if one is elected.
    pub dc: Option<String>,
    /// Whether this partition has quorum.
    pub quorate: bool,
    /// All nodes.
    pub nodes: Vec<Node>,
    /// The witness; absent if there is none, or if ACLs restrict the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<Witness>,
    /// The top-level resources.
    pub resources: Vec<Resource>,
    /// Failed operations.
    pub failures: Vec<Failure>,
    /// The latest fencing attempt per node.
    pub fencing: Vec<Fencing>,
    /// All problems, and the overall result.
    pub health: Health,
    /// The procedures in progress; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub procedures: Vec<Procedure>,
    /// The time of this snapshot, in seconds since the epoch.
    #[serde(default)]
    #[schema(required = true)]
    pub at_s: i64,
}

/// A node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// The node name.
    pub name: String,
    /// The node state as text, such as `online, standby`.
    #[schema(value_type = String)]
    pub state: NodeState,
    /// Whether the node is the DC.
    pub dc: bool,
    /// The outage timeline, while the node is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Absence>)]
    pub absence: Option<Outage>,
    /// Whether the other members can fence the node (`Yes`, `Reduced`, `No`, `Unknown`), if that is verified.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub fence_ready: Option<Ready>,
    /// Its attribute `site-name`, if the cluster has several sites. The nodes are then ordered by that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

impl Node {
    /// Whether the node is in standby, for any reason.
    pub fn is_standby(&self) -> bool {
        self.state.has(NodeFlag::Standby) || self.state.has(NodeFlag::StandbyAfterFailure)
    }

    pub fn is_in_maintenance(&self) -> bool {
        self.state.has(NodeFlag::Maintenance)
    }

    pub fn is_online(&self) -> bool {
        self.state.has(NodeFlag::Online)
    }
}

/// A resource.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Resource {
    /// The resource id.
    pub id: String,
    /// The agent, or the resource kind in brackets.
    pub agent: String,
    /// `Started`, `Stopped`, `Promoted`, `Starting` and so on; empty if it has members.
    #[schema(value_type = String)]
    pub state: ResourceState,
    /// The nodes where the resource is active.
    pub nodes: Vec<String>,
    /// When the resource entered this state on these nodes, in seconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since_s: Option<i64>,
    /// The IP address that the resource adds to its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// For a running server: whether it answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<Check>,
    /// Notable conditions, such as `disabled` or `blocked`.
    #[schema(value_type = Vec<String>)]
    pub notes: Vec<Note>,
    /// Whether the operator keeps this primitive from running, perhaps through a resource that it needs.
    #[serde(skip)]
    pub is_held_back: bool,
    /// For a clone or bundle: how many of its instances are running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instances: Option<Instances>,
    /// The resource's members or instances.
    #[schema(no_recursion)]
    pub members: Vec<Resource>,
}

/// A failed operation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Failure {
    /// The operation, such as `vip_monitor_10000`.
    pub operation: String,
    /// The node.
    pub node: String,
    /// The agent's exit code, or -1 if it is not known.
    pub code: i32,
    /// The agent's exit reason; may be empty.
    pub reason: String,
    /// The time of the failure, in seconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_s: Option<i64>,
}

/// The latest fencing attempt on a node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Fencing {
    /// The node.
    pub target: String,
    /// `reboot`, `off` or `on`.
    #[schema(value_type = String)]
    pub action: FenceAction,
    /// `pending`, `done` or `failed`.
    #[schema(value_type = String)]
    pub state: FenceState,
    /// The failure reason; for a pending operation, why the previous attempt failed.
    pub reason: Option<String>,
    /// Whether fencing has failed too often to be retried immediately.
    pub given_up: bool,
    /// What the fence is waiting for, and until when.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// The time of the attempt, in seconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_s: Option<i64>,
}

impl Status {
    /// Describes a cluster, and rates its health.
    pub fn of(cluster: &ClusterState) -> Status {
        let nodes = nodes(cluster);
        let mut status = Status {
            cluster: cluster.info.cluster.clone(),
            dc: cluster.info.dc.clone(),
            quorate: cluster.info.quorate,
            resources: resources(cluster),
            failures: failures::all(&cluster.view),
            fencing: fencing(cluster, &nodes),
            nodes,
            witness: Witness::of(cluster),
            health: Health::default(),
            procedures: procedure::in_progress(cluster),
            at_s: cluster.now.seconds,
        };

        status.health = Health::of(cluster, &status);
        status
    }
}

fn nodes(cluster: &ClusterState) -> Vec<Node> {
    let ClusterState { facts, view, .. } = cluster;
    let info = &facts.info;
    let hidden = hidden::nodes(cluster);
    let mut nodes = Vec::new();
    for node in &view.nodes {
        let is_missing = info.awaited.iter().any(|(awaited, _)| **awaited == *node.name);
        nodes.push(Node {
            name: node.name.to_string(),
            state: if hidden.contains(&*node.name) {
                NodeState(vec![NodeFlag::Hidden])
            } else if is_missing {
                NodeState(vec![NodeFlag::Missing])
            } else {
                NodeState::of(node)
            },
            dc: info.dc.as_deref() == Some(&*node.name),
            absence: None,
            fence_ready: None,
            site: None,
        });
    }

    // A node converted to vote-only stays in the CIB view while it may still run resources.
    let voters = cluster.membership.iter().flat_map(voters);
    nodes.extend(voters.filter(|voter| view.nodes.iter().all(|node| *node.name != *voter.name)));

    for node in &mut nodes {
        node.absence =
            cluster.outages.iter().rfind(|away| away.timeline.node == node.name).cloned();
        let readiness =
            cluster.fence_readiness.iter().find(|readiness| readiness.node == node.name);
        node.fence_ready = readiness.map(|readiness| readiness.state);
    }

    for (site, members) in cib_model::Sites::of(cluster.cib.root()).nodes_by_site() {
        for node in nodes.iter_mut().filter(|node| members.contains(node.name.as_str())) {
            node.site = Some(site.to_owned());
        }
    }
    nodes.sort_by_key(|node| (node.site.is_none(), node.site.clone()));
    nodes
}

fn resources(cluster: &ClusterState) -> Vec<Resource> {
    let ClusterState { view, model, .. } = cluster;
    let held_back = intent::held_back(view);
    let histories = Histories::new(view);
    let answers = Answers::new(view, cluster.is_live);
    let is_symmetric = model.options.flag("symmetric-cluster");

    let mut resources = Vec::new();
    for ix in &view.top {
        let instances = Instances::of(view, &view.resources[*ix], is_symmetric);
        let top = resource(view, *ix, &held_back, &histories, &answers);
        resources.push(Resource { instances, ..top });
    }

    if cluster.is_cut_off() || !hidden::nodes(cluster).is_empty() {
        hidden::mark_unknown(&mut resources);
    } else if cluster.is_live && cluster.info.dc.is_some() {
        probes::mark_unknown(&mut resources, view, model, model.now);
    }
    resources
}

fn fencing(cluster: &ClusterState, nodes: &[Node]) -> Vec<Fencing> {
    // Failed power-ons and withdrawn requests are not attempts to fence or unfence.
    let mut history = cluster.fences.clone();
    history.retain(|record| !record.is_failed_power_on() && !record.is_withdrawn());

    // A node that has to be fenced now has been lost again since it rejoined.
    let is_unclean =
        |name: &str| cluster.view.nodes.iter().any(|node| *node.name == *name && node.unclean);
    history.retain(|record| !(record.has_target_rejoined() && is_unclean(&record.target)));

    // INFINITY is not a number.
    let attempts_max = cluster.model.options.get("fencing-max-attempts");
    let attempts_max = attempts_max.and_then(|max| max.trim().parse().ok()).unwrap_or(usize::MAX);

    let mut found = Vec::new();
    for record in last_of_each(&history) {
        // The fencing history outlives a removed node.
        let members = cluster.info.nodes.iter().map(|(_, name, _)| name);
        let mut names = nodes.iter().map(|node| &node.name).chain(members);
        if record.state != State::Pending
            && !names.any(|name| name.eq_ignore_ascii_case(&record.target))
        {
            continue;
        }

        let newest_first = history.iter().rev().map(|record| (&*record.target, &record.state));
        let (state, reason) = match &record.state {
            State::Failed(reason) => (FenceState::Failed, Some(reason.clone())),
            State::Pending if fates::is_recalled(cluster, &record.target) => {
                (FenceState::Pending, None)
            }
            State::Pending => (FenceState::Pending, failed_before(&history, record)),
            State::Done => (FenceState::Done, None),
        };
        found.push(Fencing {
            target: record.target.clone(),
            action: record.action,
            state,
            reason,
            given_up: failed_in_a_row(newest_first, &record.target) >= attempts_max,
            waits_for: fates::waits_of(cluster, &record.target)
                .filter(|_| record.state != State::Done),
            at_s: i64::try_from(record.at_s).ok().filter(|at_s| *at_s > 0),
        });
    }
    found
}

/// The latest attempt per node.
fn last_of_each(fencing: &[Record]) -> Vec<&Record> {
    let mut out: Vec<&Record> = Vec::new();
    for record in fencing.iter().filter(|record| !record.is_withdrawn()) {
        match out.iter().position(|r| r.target == record.target) {
            Some(ix) => out[ix] = record,
            None => out.push(record),
        }
    }
    out
}

/// Number of fencing failures for a node since the last success. Operations are given as target and state,
/// newest first.
fn failed_in_a_row<'a>(
    operations: impl Iterator<Item = (&'a str, &'a State)>,
    target: &str,
) -> usize {
    let of_node = operations.filter(|(node, _)| *node == target).map(|(_, state)| state);
    let ended = of_node.filter(|state| **state != State::Pending);
    ended.take_while(|state| **state != State::Done).count()
}

/// The failure reason of the attempt before a pending one, if any.
fn failed_before(fencing: &[Record], pending: &Record) -> Option<String> {
    let mut ended = fencing.iter().rev();
    let last = ended.find(|r| r.target == pending.target && r.state != State::Pending)?;
    match &last.state {
        State::Failed(reason) => Some(reason.clone()),
        _ => None,
    }
}

/// Notes about the nodes that a fail count excludes although the history has no failure, as after a takeover.
fn fail_counts(view: &Overview, rsc: &RscView, histories: &Histories<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    for (node, entry) in histories.of(rsc) {
        if view.resources[entry.rsc].id == rsc.id && failures::is_forgotten(view, *node, entry) {
            notes.push(format!("kept off {} by its fail count", view.nodes[*node].name));
        }
    }
    notes.dedup();
    notes
}

/// Notes about unusual conditions of a resource.
pub fn notes(view: &Overview, rsc: &RscView) -> Vec<Note> {
    let is_lost = |node: &usize| !view.nodes[*node].online && view.nodes[*node].unclean;
    let was_there = rsc.children.is_empty() && !rsc.nodes.is_empty();
    let notes = [
        (Note::Removed, rsc.removed),
        (Note::Disabled, rsc.disabled),
        (Note::Blocked, rsc.blocked),
        (Note::Failed, has_failed(view, rsc)),
        (Note::Maintenance, rsc.maintenance),
        (Note::Unmanaged, !rsc.managed && !rsc.maintenance),
        (Note::Lost, was_there && rsc.nodes.iter().all(is_lost)),
    ];
    notes.into_iter().filter(|(_, applies)| *applies).map(|(note, _)| note).collect()
}

/// Describes uncleared `move` and `ban` constraints, which may be unsatisfiable or not yet satisfied.
fn moves_and_bans(view: &Overview, rsc: &RscView) -> Vec<String> {
    let own = rsc.locations.iter().map(|ix| &view.locations[*ix]);
    let own = own.filter(|location| location.id.starts_with("cli-"));
    let wishes = own.flat_map(|location| {
        let (role, nodes) = (location.role, location.nodes.iter());
        nodes.map(move |(node, score)| (role == Role::Promoted, *node, *score < 0))
    });
    let told = |(promoted, node, is_ban): (bool, usize, bool)| {
        let name = &view.nodes[node].name;
        match (is_ban, promoted, is_on(view, rsc, node, promoted)) {
            (false, false, true) => format!("kept on {name} by a move"),
            (false, false, false) => format!("move to {name} requested"),
            (false, true, true) => format!("kept promoted on {name} by a move"),
            (false, true, false) => format!("promotion on {name} requested by a move"),
            (true, false, false) => format!("kept off {name} by a ban"),
            (true, false, true) => format!("banned from {name}, but still active there"),
            (true, true, false) => format!("kept from being promoted on {name} by a ban"),
            (true, true, true) => {
                format!("banned from promotion on {name}, but still promoted there")
            }
        }
    };
    wishes.map(told).collect()
}

/// The primitives and instances of these resources.
pub fn primitives<'a>(
    view: &'a Overview,
    resources: impl IntoIterator<Item = &'a RscView>,
) -> Vec<&'a RscView> {
    let (mut left, mut found) = (Vec::from_iter(resources), Vec::new());
    while let Some(rsc) = left.pop() {
        left.extend(rsc.children.iter().map(|at| &view.resources[*at]));
        found.extend(rsc.children.is_empty().then_some(rsc));
    }
    found
}

/// With `on-fail=ignore`, the scheduler takes a resource for running although its monitor finds it stopped.
pub(crate) fn has_failed(view: &Overview, rsc: &RscView) -> bool {
    if rsc.failed || !rsc.failure_ignored {
        return rsc.failed;
    }
    let hosts = view.history.iter().filter(|history| rsc.nodes.contains(&history.node));
    let entries = hosts.flat_map(|history| &history.resources);
    let own = entries.filter(|entry| view.resources[entry.rsc].shown_id == rsc.shown_id);

    let results = own.flat_map(|entry| view.ops(entry));
    let latest = results
        .max_by_key(|op| (op.last_rc_change(), op.call_id, op.is_last_failure() != Some(true)));
    latest.is_some_and(|op| op.interval_ms > 0 && op.rc == Some(cib_model::exit::NOT_RUNNING))
}

/// Whether any part of a resource is active on a node; with `promoted`, in that role.
fn is_on(view: &Overview, rsc: &RscView, node: usize, promoted: bool) -> bool {
    let own = rsc.nodes.contains(&node) && (!promoted || rsc.role == Role::Promoted);
    own || rsc.children.iter().any(|part| is_on(view, &view.resources[*part], node, promoted))
}

fn resource_state(view: &Overview, rsc: &RscView) -> ResourceState {
    match rsc.pending.as_deref() {
        _ if !rsc.children.is_empty() => ResourceState::Collective,
        Some("start") => ResourceState::Starting,
        Some("stop") => ResourceState::Stopping,
        Some("promote") => ResourceState::Promoting,
        Some("demote") => ResourceState::Demoting,
        Some("migrate_to" | "migrate_from") => ResourceState::Migrating,
        // Ignore a pending probe if the resource is already known to run elsewhere.
        Some(_) if rsc.nodes.is_empty() => ResourceState::Checking,
        None if rsc.nodes.is_empty() => ResourceState::Stopped,
        _ => match role(view, rsc) {
            Role::Started => ResourceState::Started,
            Role::Unpromoted => ResourceState::Unpromoted,
            Role::Promoted => ResourceState::Promoted,
            Role::Stopped => ResourceState::Stopped,
            Role::Unknown => ResourceState::Unknown,
        },
    }
}

fn resource<'a>(
    view: &'a Overview,
    ix: usize,
    held_back: &BTreeSet<&str>,
    histories: &Histories<'_>,
    answers: &Answers<'a>,
) -> Resource {
    let rsc = &view.resources[ix];
    let members: Vec<Resource> =
        rsc.children.iter().map(|ix| resource(view, *ix, held_back, histories, answers)).collect();
    let state = resource_state(view, rsc);

    // All instances of a clone may be held at once.
    let mut held: Vec<String> =
        holds(view, rsc, view.model().now).iter().map(Hold::terms).collect();
    held.dedup();

    let mut remarks = [moves_and_bans(view, rsc), fail_counts(view, rsc, histories), held].concat();
    let began = rsc.pending_since.and_then(|seconds| u64::try_from(seconds).ok());
    if state.is_transitional()
        && let Some(seconds) = began
    {
        remarks.push(format!(
            "since {}",
            time::text(seconds.saturating_mul(1000), view.model().now.offset)
        ));
    }
    let mut notes = notes(view, rsc);
    notes.extend(remarks.into_iter().map(Note::Other));

    let is_settled = !state.is_transitional() && members.is_empty();
    Resource {
        id: rsc.shown_id.to_string(),
        agent: agent(rsc),
        state,
        nodes: rsc.nodes.iter().map(|n| view.nodes[*n].name.to_string()).collect(),
        since_s: if is_settled { histories.since(view, rsc) } else { None },
        address: address_of(view, ix, rsc.nodes.first().copied()).map(|ip| ip.to_string()),
        check: answers.of(rsc).filter(|_| is_settled),
        notes,
        is_held_back: held_back.contains(&*rsc.def.id),
        instances: None,
        members,
    }
}

/// The role of an active resource. A started promotable instance is `Unpromoted`, whether or not it has been
/// monitored since.
pub fn role(view: &Overview, rsc: &RscView) -> Role {
    let mut above = std::iter::successors(Some(rsc), |rsc| Some(&view.resources[rsc.parent?]));
    match rsc.role {
        Role::Started if above.any(|rsc| rsc.promotable) => Role::Unpromoted,
        role => role,
    }
}

fn agent(rsc: &RscView) -> String {
    match (&rsc.def.class, &rsc.def.provider, &rsc.def.agent) {
        (Some(class), Some(provider), Some(agent)) => format!("{class}:{provider}:{agent}"),
        (Some(class), None, Some(agent)) => format!("{class}:{agent}"),
        _ => format!("({:?})", rsc.def.kind).to_lowercase(),
    }
}

/// Vote-only nodes, which are not in the CIB.
fn voters(ring: &Membership) -> Vec<Node> {
    let voters = ring.votes_only.iter().map(|(id, name)| {
        let is_member = ring.members.iter().any(|member| member.0 == *id);
        let state = match is_member {
            true => NodeState(vec![NodeFlag::VotesOnly]),
            false => NodeState(vec![NodeFlag::Offline, NodeFlag::VotesOnly]),
        };
        Node { name: name.clone(), state, dc: false, absence: None, fence_ready: None, site: None }
    });
    voters.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cib_model::Time;
    use cib_xml::Doc;
    use crm_api::Info;
    use crm_procedures::Facts;
    use crm_scheduler::overview::lacks_promoted;
    use membership_base::NodeId;

    use super::*;

    fn state_of(info: Info, cib: Doc) -> ClusterState {
        ClusterState::of(
            crm_procedures::Workloads::NONE,
            Facts::new(info, Arc::new(cib), Time::from_epoch(1_700_000_000)),
        )
    }

    fn view_of(cib: Doc) -> Overview {
        state_of(Info::default(), cib).view
    }

    fn first(view: &Overview) -> Resource {
        resource(
            view,
            view.top[0],
            &BTreeSet::new(),
            &Histories::new(view),
            &Answers::new(view, false),
        )
    }

    fn first_notes(view: &Overview) -> Vec<String> {
        first(view).notes.iter().map(ToString::to_string).collect()
    }

    const DB: &str = "<primitive id=\"db\" class=\"ocf\" provider=\"x\" type=\"y\"/>";

    /// A one-node CIB in which `db`, inside `resource`, ran these operations at 1000 s, 2000 s and so on.
    fn cib(resource: &str, operations: &[&str]) -> String {
        let op = |(number, name): (usize, &&str)| {
            let call = number + 1;
            format!(
                "<lrm_rsc_op id=\"db_{name}\" operation_key=\"db_{name}_0\" operation=\"{name}\" \
                 interval=\"0\" call-id=\"{call}\" rc-code=\"0\" op-status=\"0\" \
                 transition-key=\"1:1:0:a\" last-rc-change=\"{call}000\"/>"
            )
        };
        let operations: String = operations.iter().enumerate().map(op).collect();
        format!(
            "<cib validate-with=\"pacemaker-3.9\" have-quorum=\"1\"><configuration><crm_config/><nodes>\
             <node id=\"1\" uname=\"a\"/></nodes><resources>{resource}</resources><constraints/>\
             </configuration><status><node_state id=\"1\" uname=\"a\" in_ccm=\"true\" crmd=\"online\" \
             join=\"member\" expected=\"member\"><lrm id=\"1\"><lrm_resources><lrm_resource id=\"db\" \
             class=\"ocf\" provider=\"x\" type=\"y\">{operations}</lrm_resource></lrm_resources></lrm>\
             </node_state></status></cib>"
        )
    }

    fn after(resource: &str, operations: &[&str]) -> Overview {
        view_of(Doc::parse(&cib(resource, operations)).unwrap())
    }

    fn promotable(meta: &str) -> String {
        format!(
            "<clone id=\"c\"><meta_attributes id=\"m\"><nvpair id=\"p\" name=\"promotable\" value=\"true\"/>\
             {meta}</meta_attributes>{DB}</clone>"
        )
    }

    fn headlines(health: &Health) -> String {
        Vec::from_iter(health.headlines().iter().map(ToString::to_string)).join("\n")
    }

    #[test]
    fn uptime_counts_from_start_not_from_monitor() {
        let view = after(DB, &["start", "monitor"]);
        let told = first(&view);
        assert_eq!((told.state, told.since_s), (ResourceState::Started, Some(1000)));
        let view = after(DB, &["start", "stop"]);
        assert_eq!(first(&view).since_s, None);
    }

    #[test]
    fn status_notes_a_fail_count_without_a_failure() {
        let told = |count: &str| {
            let attributes = format!(
                "</lrm><transient_attributes id='1'><instance_attributes id='s'><nvpair id='f' \
                 name='fail-count-db#start_0' value='{count}'/></instance_attributes></transient_attributes>"
            );
            let view =
                view_of(Doc::parse(&cib(DB, &["stop"]).replace("</lrm>", &attributes)).unwrap());
            let listed = failures::all(&view).into_iter().map(|failure| failure.operation);
            [first_notes(&view), listed.collect()].concat()
        };
        assert_eq!(told("INFINITY"), ["kept off a by its fail count", "db_start_0"]);
        assert_eq!(told("1"), [""; 0]);
    }

    #[test]
    fn status_notes_manual_moves() {
        let told = |cib: String, location: &str| {
            let location =
                format!("<constraints><rsc_location {location} node=\"a\"/></constraints>");
            let text = cib.replace("<constraints/>", &location);
            let view = view_of(Doc::parse(&text).unwrap());
            first_notes(&view)
        };
        let started = || cib(DB, &["start"]);
        let stopped = || cib(DB, &["start", "stop"]);
        let wish = "id=\"cli-prefer-db\" rsc=\"db\" score=\"INFINITY\"";
        assert_eq!(told(started(), wish), ["kept on a by a move"]);
        assert_eq!(told(stopped(), wish), ["move to a requested"]);
        let ban = "id=\"cli-ban-db-on-a\" rsc=\"db\" score=\"-INFINITY\"";
        assert_eq!(told(started(), ban), ["banned from a, but still active there"]);
        assert_eq!(told(stopped(), ban), ["kept off a by a ban"]);
        let configured = "id=\"location-db-a\" rsc=\"db\" score=\"INFINITY\"";
        assert!(told(started(), configured).is_empty(), "that is how it is configured");

        let unpromoted = || cib(&promotable(""), &["start"]);
        let promoted = || cib(&promotable(""), &["start", "promote"]);
        let wish = "id=\"cli-prefer-c\" rsc=\"c\" role=\"Promoted\" score=\"INFINITY\"";
        assert_eq!(told(unpromoted(), wish), ["promotion on a requested by a move"]);
        assert_eq!(told(promoted(), wish), ["kept promoted on a by a move"]);
        let ban = "id=\"cli-ban-c-on-a\" rsc=\"c\" role=\"Promoted\" score=\"-INFINITY\"";
        assert_eq!(told(unpromoted(), ban), ["kept from being promoted on a by a ban"]);
        assert_eq!(told(promoted(), ban), ["banned from promotion on a, but still promoted there"]);
    }

    #[test]
    fn started_promotable_instance_is_unpromoted() {
        let state = |operations: &[&str]| {
            let view = after(&promotable(""), operations);
            first(&view).members[0].state.to_string()
        };
        assert_eq!(state(&["start"]), "Unpromoted");
        assert_eq!(state(&["start", "promote"]), "Promoted");
    }

    #[test]
    fn a_clone_that_runs_without_a_promoted_instance_needs_attention() {
        let told = |operations: &[&str], meta: &str| {
            let view = after(&promotable(meta), operations);
            view.resources.iter().any(|rsc| lacks_promoted(&view, rsc))
        };
        assert!(told(&["start"], ""));
        assert!(!told(&["start", "promote"], ""));
        let none = "<nvpair id=\"q\" name=\"promoted-max\" value=\"0\"/>";
        assert!(!told(&["start"], none));
    }

    #[test]
    fn status_reports_start_time_of_pending_operations() {
        let stop = "<lrm_rsc_op id=\"db_stop\" operation_key=\"db_stop_0\" operation=\"stop\" interval=\"0\" \
                    call-id=\"-1\" rc-code=\"193\" op-status=\"-1\" transition-key=\"1:1:0:a\" \
                    last-rc-change=\"2000\"/></lrm_resource>";
        let cib = cib(DB, &["start"]).replace("</lrm_resource>", stop);
        let view = view_of(Doc::parse(&cib).unwrap());
        let db = first(&view);
        let since = format!("since {}", time::text(2_000_000, 0));
        assert_eq!((db.state, db.notes), (ResourceState::Stopping, vec![Note::Other(since)]));
    }

    #[test]
    fn status_reports_why_resources_cannot_start() {
        let cib = Doc::parse(
                "<cib validate-with=\"pacemaker-4.0\" have-quorum=\"1\"><configuration><crm_config/><nodes>\
                 <node id=\"1\" uname=\"a\"/></nodes><resources/><constraints/></configuration><status>\
                 <node_state id=\"1\" uname=\"a\" in_ccm=\"true\" crmd=\"online\" join=\"member\" \
                 expected=\"member\"/></status></cib>",
            )
            .unwrap();
        let told = |quorate, waits_for: Option<&str>, fencing: &[Fencing]| {
            let nodes = vec![(NodeId(1), "a".to_owned(), true)];
            let (dc, waits_for) = (Some("a".to_owned()), waits_for.map(str::to_owned));
            let info = Info { nodes, dc, quorate, waits_for, ..Info::default() };
            let cluster = state_of(info, cib.clone());
            let status = Status { fencing: fencing.to_vec(), ..Status::of(&cluster) };
            headlines(&Health::of(&cluster, &status))
        };
        assert!(told(true, Some("b to join"), &[]).contains("it waits for b to join"));
        let alone = told(false, Some("b to join"), &[]);
        assert!(alone.contains("No quorum") && !alone.contains("b to join"), "{alone}");
        let unfencing = |state: &str| Fencing {
            target: "a".to_owned(),
            action: FenceAction::On,
            state: state.to_owned().into(),
            reason: (state == "failed").then(|| "no key".to_owned()),
            given_up: false,
            waits_for: None,
            at_s: None,
        };
        let failed = told(true, None, &[unfencing("failed")]);
        assert!(
            failed.contains("a could not be unfenced: no key; the operation is being retried"),
            "{failed}"
        );
        assert!(told(true, None, &[unfencing("pending")]).contains("a is being unfenced."));
        assert!(!told(true, None, &[unfencing("done")]).contains("unfenced"));
    }

    /// Of two vote-only nodes, `n3` is missing.
    fn ring_with_voters() -> Membership {
        let peer = |id: u32| -> crm_api::PeerHealth {
            let peer = serde_json::json!({
                "node": id, "name": format!("n{id}"), "state": "heard", "for_ms": 1, "links": []
            });
            serde_json::from_value(peer).unwrap()
        };
        let peers = vec![peer(2), peer(3)];
        let votes_only = peers.iter().map(|peer| (peer.node, peer.name.clone())).collect();
        Membership {
            members: vec![(peers[0].node, "n2".to_owned(), 1, String::new())],
            health: crm_api::RingHealth { peers, ..Default::default() },
            votes_only,
            ..Membership::default()
        }
    }

    #[test]
    fn status_marks_vote_only_nodes() {
        let ring = ring_with_voters();
        let states: Vec<String> =
            voters(&ring).into_iter().map(|node| node.state.to_string()).collect();
        assert_eq!(states, ["votes only", "offline, votes only"]);
    }

    #[test]
    fn status_lists_missing_vote_only_nodes_without_quorum() {
        let nodes = vec![(NodeId(1), "a".to_owned(), true), (NodeId(2), "b".to_owned(), false)];
        let info = Info { nodes, ..Info::default() };
        let mut cluster = state_of(info, Doc::parse(&cib(DB, &[])).unwrap());
        cluster.facts.membership = Some(ring_with_voters());
        let told = headlines(&Status::of(&cluster).health);
        assert!(told.contains("only 2 of 4 nodes are online"), "{told}");
        assert!(told.contains("Restore nodes, including n3 (votes only), or"), "{told}");
    }

    #[test]
    fn only_the_failures_since_the_last_success_count() {
        let failed = State::Failed("it is broken".to_owned());
        let all = [
            ("b", &failed),
            ("b", &State::Done),
            ("b", &failed),
            ("c", &failed),
            ("b", &failed),
            ("b", &State::Pending),
        ];
        let failures = |target| failed_in_a_row(all.into_iter().rev(), target);
        assert_eq!((failures("b"), failures("c")), (2, 1));
    }

    #[test]
    fn an_online_node_that_must_be_fenced_is_not_called_lost() {
        let failed_stop = cib(DB, &["stop"]).replace("rc-code=\"0\"", "rc-code=\"1\"");
        let view = view_of(Doc::parse(&failed_stop).unwrap());
        assert_eq!(
            NodeState::of(&view.nodes[0]).to_string(),
            "UNCLEAN: online, but must be fenced"
        );
    }

    #[test]
    fn a_resource_is_not_called_stopped_before_its_probe() {
        let state = |text: String| {
            let ClusterState { model, view, .. } =
                state_of(Info::default(), Doc::parse(&text).unwrap());
            let mut all = vec![first(&view)];
            probes::mark_unknown(&mut all, &view, &model, model.now);
            all[0].members.first().unwrap_or(&all[0]).state.to_string()
        };
        assert_eq!(state(cib(DB, &[])), "Checking");
        assert_eq!(state(cib(&promotable(""), &[])), "Checking");
        assert_eq!(state(cib(DB, &["start", "stop"])), "Stopped");
        let never = "<constraints><rsc_location id='l' rsc='db' node='a' score='-INFINITY' \
                     resource-discovery='never'/></constraints>";
        assert_eq!(state(cib(DB, &[]).replace("<constraints/>", never)), "Stopped");
    }

    #[test]
    fn a_clone_is_expected_on_each_node_that_may_run_it() {
        let problem = |meta: &str, operations: &[&str], b: &str, constraints: &str| {
            let text = cib(&promotable(meta), operations)
                .replace("</nodes>", &format!("<node id='2' uname='b'>{b}</node></nodes>"))
                .replace(
                    "</status>",
                    "<node_state id='2' uname='b' in_ccm='false' crmd='offline' \
                     join='down' expected='down'/></status>",
                )
                .replace("<constraints/>", &format!("<constraints>{constraints}</constraints>"));
            let view = view_of(Doc::parse(&text).unwrap());
            let found = Instances::of(&view, &view.resources[view.top[0]], true).unwrap();
            found.is_degraded().then(|| format!("{found} {:?}", found.missing_on))
        };
        let promoted = ["start", "promote"];
        assert_eq!(problem("", &promoted, "", "").unwrap(), r#"1 of 2 running ["b"]"#);
        let one = "<nvpair id='q' name='clone-max' value='1'/>";
        assert_eq!(problem(one, &promoted, "", ""), None);
        assert_eq!(problem(one, &["start"], "", "").unwrap(), "1 of 1 running, none promoted []");
        let standby = "<instance_attributes id='i'><nvpair id='s' name='standby' value='on'/></instance_attributes>";
        assert_eq!(problem("", &promoted, standby, ""), None);
        let ban =
            |role| format!("<rsc_location id='l' rsc='c' node='b' score='-INFINITY' {role}/>");
        assert_eq!(problem("", &promoted, "", &ban("")), None);
        assert!(problem("", &promoted, "", &ban("role='Promoted'")).is_some());
        let disabled = "<nvpair id='q' name='target-role' value='Stopped'/>";
        assert_eq!(problem(disabled, &["start", "stop"], "", ""), None);
    }
}
