//! The state of a cluster: nodes, resources, failures, and what needs attention.

mod attention;
mod instances;
mod probes;

use admin_base::dates::Date;
use cib_model::{HistoryOp, Role};
use cib_xml::Doc;
use crm_api::{CibProblems, Info, Membership};
use crm_fencer::{Ready, Record, State, Verdict, listens_for_dumps};
use crm_scheduler::disruption::{Hold, holds, unreadable};
use crm_scheduler::overview::{NodeView, Overview, RscView, overview};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::attention::{attention, blocked, dumping, problems, waiting};
use crate::fencing::{left_off, state_name};
use crate::outage::schema::Absence;
use crate::outage::{self, Outage};
use crate::procedure_list::Procedure;
use crate::{Cluster, model_of, settings, time};

pub use attention::failed_links;
pub use instances::Instances;

/// The note on a resource whose node is lost, and not known to be down.
pub const LOST: &str = "its node is lost";
/// The note on a deleted resource that the cluster still tracks.
pub const REMOVED: &str = "no longer in the configuration";
/// The state of a vote-only node.
pub const VOTES_ONLY: &str = "votes only";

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
    /// The top-level resources.
    pub resources: Vec<Resource>,
    /// Failed operations.
    pub failures: Vec<Failure>,
    /// The latest fencing attempt per node.
    pub fencing: Vec<Fencing>,
    /// Urgent problems and their remedies.
    pub attention: Vec<String>,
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
    pub state: String,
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
}

impl Node {
    /// Whether the node is in standby, for any reason.
    pub fn is_standby(&self) -> bool {
        self.says("standby")
    }

    pub fn is_in_maintenance(&self) -> bool {
        self.says("maintenance")
    }

    fn says(&self, word: &str) -> bool {
        self.state.split(", ").any(|part| part.starts_with(word))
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
    pub state: String,
    /// The nodes where the resource is active.
    pub nodes: Vec<String>,
    /// When the resource entered this state on these nodes, in seconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since_s: Option<i64>,
    /// Notable conditions, such as `disabled` or `blocked`.
    pub notes: Vec<String>,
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
    /// The agent's exit code.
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
    pub action: String,
    /// `pending`, `done` or `failed`.
    pub state: String,
    /// The failure reason; for a pending operation, why the previous attempt failed.
    pub reason: Option<String>,
    /// Whether fencing has failed too often to be retried immediately.
    pub given_up: bool,
    /// The time of the attempt, in seconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_s: Option<i64>,
}

/// Retry notes for a failed fence.
const RETRIED: &str = "the operation is being retried";

impl Fencing {
    /// Describes when a failed fence is retried.
    fn again(&self) -> &'static str {
        match self.given_up {
            true => {
                "the operation is retried when the configuration or the membership changes, or after \
                 cluster-recheck-interval"
            }
            false => RETRIED,
        }
    }
}

/// Queries the cluster status.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn of(cluster: &mut Cluster) -> anyhow::Result<Status> {
    let info = cluster.info()?;
    let cib = cluster.cib()?;
    let mut fencing = cluster.fencing_history()?;
    let powerless = last_of_each(&fencing).into_iter();
    let powerless: Vec<Record> =
        powerless.filter(|record| record.is_failed_power_on()).cloned().collect();
    // Failed power-ons are neither fencing nor unfencing.
    fencing.retain(|(record, _)| !record.is_failed_power_on());
    let unsupported = cib_model::unsupported(cib.root());
    let idle = settings::without_effect(&cib).len().saturating_sub(unsupported.len());
    let attempts_max = cib_model::cluster_options(cib.root(), Date::now().time())
        .get("fencing-max-attempts")
        .map(str::to_owned);
    // INFINITY is not a number.
    let attempts_max = attempts_max.and_then(|max| max.trim().parse().ok()).unwrap_or(usize::MAX);
    let away = outage::present(cluster, &info)?;
    let waiting = waiting(&cib, Date::now().epoch());
    let procedures = crate::procedure_list::in_progress(cluster, &cib)?;
    let takeover = admin_base::takeover::attention(&cib);
    let blocked = blocked(&cib, &info);
    let (model, now) = model_of(cib);
    let view = overview(model.clone(), now);
    let ring = cluster.membership_if_allowed()?;
    let mut voters = ring.as_ref().map(voters).unwrap_or_default();
    // A node converted to vote-only stays in the CIB view while it may still run resources.
    voters.retain(|voter| view.nodes.iter().all(|node| *node.name != *voter.name));
    // Corosync does not report which vote-only nodes are online.
    let counted = match &ring {
        Some(ring) if !ring.health.peers.is_empty() => &voters[..],
        _ => &[],
    };
    let cib_problems = cluster.cib_problems()?.unwrap_or_default();
    let mut shown = collect(&info, &view, &fencing, attempts_max, counted, &cib_problems);
    let is_symmetric = model.options.flag("symmetric-cluster");
    for (resource, at) in shown.resources.iter_mut().zip(&view.top) {
        resource.instances = Instances::of(&view, &view.resources[*at], is_symmetric);
    }
    if cluster.is_live() && info.dc.is_some() {
        probes::mark_unknown(&mut shown.resources, &view, &model, now);
    }
    if !cluster.is_live() {
        // A CIB file has no membership state, so report only configuration problems.
        shown.attention = problems(&view);
    }
    if let Some(takeover) = takeover {
        shown.attention.retain(|text| text != attention::IN_MAINTENANCE);
        shown.attention.insert(0, takeover);
    }
    shown.attention.extend(powerless.iter().filter_map(|record| left_off(record, &view, &away)));
    shown.attention.extend(blocked);
    shown.attention.extend(waiting);
    // A takeover has its own warning, above.
    let others = procedures.iter().filter(|one| one.kind != crm_procedures::registry::TAKEOVER);
    shown.attention.extend(others.map(|one| one.text.clone()));
    shown.procedures = procedures;
    shown.attention.extend(unreadable(&view, Date::now().time()));
    shown.attention.extend(ring.iter().flat_map(failed_links));
    shown.nodes.extend(voters);
    // The fencing history outlives a removed node.
    shown.fencing.retain(|fence| {
        let names = shown.nodes.iter().map(|node| &node.name);
        let mut names = names.chain(info.nodes.iter().map(|(_, name, _)| name));
        fence.state == "pending" || names.any(|name| name.eq_ignore_ascii_case(&fence.target))
    });
    let is_listener = |device: &str| {
        let agents = view.resources.iter().filter(|rsc| *rsc.def.id == *device);
        agents.filter_map(|rsc| rsc.def.agent.as_deref()).any(listens_for_dumps)
    };
    for away in away {
        let mut fences = fencing.iter().rev().map(|(record, _)| record);
        let last = fences.find(|record| record.target == away.timeline.node);
        shown.attention.extend(last.and_then(|last| dumping(&away.timeline, last, is_listener)));
        if let Some(node) = shown.nodes.iter_mut().find(|node| node.name == away.timeline.node) {
            node.absence = Some(away);
        }
    }
    let readiness = cluster.readiness()?;
    let mut verdicts = Verdict::all(&readiness);
    verdicts.retain(|verdict| matches!(verdict.state, Ready::No | Ready::Reduced));
    shown.attention.extend(verdicts.iter().map(ToString::to_string));
    for readiness in readiness {
        if let Some(node) = shown.nodes.iter_mut().find(|node| node.name == readiness.node) {
            node.fence_ready = Some(readiness.state);
        }
    }
    shown.attention.extend(crate::readiness::attention(cluster, &view)?);
    shown.attention.extend(unsupported);
    if idle > 0 {
        let what = if idle == 1 { "1 setting has" } else { &format!("{idle} settings have") };
        shown.attention.push(format!("{what} no effect: see 'systole cluster verify'"));
    }
    Ok(shown)
}

/// Builds the cluster overview from a CIB.
pub fn view_of(cib: Doc) -> Overview {
    let (model, now) = model_of(cib);
    overview(model, now)
}

fn collect(
    info: &Info,
    view: &Overview,
    fencing: &[(Record, u64)],
    attempts_max: usize,
    voters: &[Node],
    cib_problems: &CibProblems,
) -> Status {
    let nodes: Vec<Node> = view
        .nodes
        .iter()
        .map(|n| Node {
            name: n.name.to_string(),
            state: match info.awaited.iter().any(|(awaited, _)| **awaited == *n.name) {
                true => "missing".to_owned(),
                false => node_state(n),
            },
            dc: info.dc.as_deref() == Some(&*n.name),
            absence: None,
            fence_ready: None,
        })
        .collect();
    let resources = view.top.iter().map(|ix| resource(view, &view.resources[*ix])).collect();
    let failures = view
        .failed
        .iter()
        .map(|f| Failure {
            operation: f.op.key().unwrap_or("an operation").to_owned(),
            node: view.nodes[f.node].name.to_string(),
            code: f.op.rc.unwrap_or(-1),
            reason: f.op.exit_reason().unwrap_or_default().to_owned(),
            at_s: f.op.last_rc_change(),
        })
        .collect();
    let last = last_of_each(fencing);
    let newest_first = || fencing.iter().rev().map(|(record, _)| (&*record.target, &record.state));
    let fencing: Vec<Fencing> = last
        .iter()
        .map(|r| Fencing {
            target: r.target.clone(),
            action: r.action.clone(),
            given_up: failed_in_a_row(newest_first(), &r.target) >= attempts_max,
            state: state_name(&r.state).to_owned(),
            at_s: i64::try_from(r.at_s).ok().filter(|at_s| *at_s > 0),
            reason: match &r.state {
                State::Failed(reason) => Some(reason.clone()),
                State::Pending => failed_before(fencing, r),
                State::Done => None,
            },
        })
        .collect();
    let attention = attention(info, view, &fencing, voters, cib_problems);
    Status {
        cluster: info.cluster.clone(),
        dc: info.dc.clone(),
        quorate: info.quorate,
        nodes,
        resources,
        failures,
        fencing,
        attention,
        procedures: Vec::new(),
        at_s: Date::now().epoch(),
    }
}

/// The latest attempt per node.
fn last_of_each(fencing: &[(Record, u64)]) -> Vec<&Record> {
    let mut out: Vec<&Record> = Vec::new();
    for (record, _) in fencing {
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
fn failed_before(fencing: &[(Record, u64)], pending: &Record) -> Option<String> {
    let mut ended = fencing.iter().rev().map(|(record, _)| record);
    let last = ended.find(|r| r.target == pending.target && r.state != State::Pending)?;
    match &last.state {
        State::Failed(reason) => Some(reason.clone()),
        _ => None,
    }
}

fn node_state(node: &NodeView) -> String {
    let mut words = Vec::new();
    words.push(match (node.online, node.unclean, node.pending) {
        (true, true, _) => "UNCLEAN: online, but must be fenced",
        (_, true, _) => "UNCLEAN: lost, and not confirmed to be down",
        (_, _, true) => "joining",
        (true, ..) => "online",
        (false, ..) => "offline",
    });
    if node.standby {
        words.push(if node.fail_standby { "standby after a failure" } else { "standby" });
    }
    if node.maintenance {
        words.push("maintenance");
    }
    if node.shutdown {
        words.push("leaving");
    }
    words.join(", ")
}

/// Notes about the nodes that a fail count excludes although no failure is listed, as after a takeover.
fn fail_counts(view: &Overview, rsc: &RscView) -> Vec<String> {
    let is_listed = |node: usize, id: &str| {
        let keys = view.failed.iter().filter(|f| f.node == node).filter_map(|f| f.op.key());
        keys.filter_map(|key| key.strip_prefix(id)).any(|rest| rest.starts_with('_'))
    };
    let excluded = view.history.iter().filter(|history| {
        history.resources.iter().any(|entry| {
            (1..=entry.fail_count).contains(&rsc.ban_after)
                && view.resources[entry.rsc].id == rsc.id
                && !is_listed(history.node, &entry.id)
        })
    });
    excluded.map(|h| format!("kept off {} by its fail count", view.nodes[h.node].name)).collect()
}

/// Notes about unusual conditions of a resource.
pub(crate) fn notes(view: &Overview, rsc: &RscView) -> Vec<String> {
    let mut notes = Vec::new();
    let mut note = |holds: bool, text: &str| {
        if holds {
            notes.push(text.to_owned());
        }
    };
    note(rsc.removed, REMOVED);
    note(rsc.disabled, "disabled");
    note(rsc.blocked, "blocked: a stop failed and its node cannot be fenced");
    note(rsc.failed, "failed");
    note(rsc.maintenance, "in maintenance");
    note(!rsc.managed && !rsc.maintenance, "not managed");
    // Until the node is known to be down, its resources may still be running.
    let is_lost = |node: &usize| !view.nodes[*node].online && view.nodes[*node].unclean;
    let was_there = rsc.children.is_empty() && !rsc.nodes.is_empty();
    note(was_there && rsc.nodes.iter().all(is_lost), LOST);
    notes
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
pub(crate) fn primitives<'a>(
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

/// Whether any part of a resource is active on a node; with `promoted`, in that role.
fn is_on(view: &Overview, rsc: &RscView, node: usize, promoted: bool) -> bool {
    let own = rsc.nodes.contains(&node) && (!promoted || rsc.role == Role::Promoted);
    own || rsc.children.iter().any(|part| is_on(view, &view.resources[*part], node, promoted))
}

fn resource(view: &Overview, rsc: &RscView) -> Resource {
    let members: Vec<Resource> =
        rsc.children.iter().map(|ix| resource(view, &view.resources[*ix])).collect();
    let in_flight = rsc.pending.as_deref().and_then(|operation| match operation {
        "start" => Some("Starting"),
        "stop" => Some("Stopping"),
        "promote" => Some("Promoting"),
        "demote" => Some("Demoting"),
        "migrate_to" | "migrate_from" => Some("Migrating"),
        // Ignore a pending probe if the resource is already known to run elsewhere.
        _ => rsc.nodes.is_empty().then_some("Checking"),
    });
    let mut notes = [notes(view, rsc), moves_and_bans(view, rsc), fail_counts(view, rsc)].concat();
    let mut held: Vec<String> =
        holds(view, rsc, Date::now().time()).iter().map(Hold::terms).collect();
    // All instances of a clone may be held at once.
    held.dedup();
    notes.extend(held);
    let began = rsc.pending_since.and_then(|seconds| u64::try_from(seconds).ok());
    if let Some(seconds) = began.filter(|_| in_flight.is_some()) {
        notes.push(format!("since {}", time(seconds.saturating_mul(1000))));
    }
    let state = if !members.is_empty() {
        String::new()
    } else if let Some(state) = in_flight {
        state.to_owned()
    } else if rsc.nodes.is_empty() {
        "Stopped".to_owned()
    } else {
        format!("{:?}", role(view, rsc))
    };
    let is_settled = in_flight.is_none() && members.is_empty();
    Resource {
        id: rsc.shown_id.to_string(),
        agent: agent(rsc),
        state,
        nodes: rsc.nodes.iter().map(|n| view.nodes[*n].name.to_string()).collect(),
        since_s: is_settled
            .then(|| since(view, &rsc.shown_id, |node| rsc.nodes.contains(&node)))
            .flatten(),
        notes,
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

/// When the resource with this display id entered its current role on the selected nodes, according to their
/// operation history, in seconds since the epoch.
pub fn since(view: &Overview, id: &str, is_there: impl Fn(usize) -> bool) -> Option<i64> {
    let there = view.history.iter().filter(|known| is_there(known.node));
    let entries = there.flat_map(|known| &known.resources);
    let entries = entries.filter(|entry| *view.resources[entry.rsc].shown_id == *id);
    let changes = entries.flat_map(|entry| view.ops(entry)).filter(|op| {
        let role = ["start", "promote", "demote", "migrate_from"];
        op.rc == Some(0) && op.operation().is_some_and(|name| role.contains(&name))
    });
    changes.filter_map(HistoryOp::last_rc_change).max()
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
        // On Corosync, only members that run the daemon are known.
        let is_missing = !is_member && ring.health.peers.iter().any(|peer| peer.node == *id);
        let state = match is_missing {
            true => format!("offline, {VOTES_ONLY}"),
            false => VOTES_ONLY.to_owned(),
        };
        Node { name: name.clone(), state, dc: false, absence: None, fence_ready: None }
    });
    voters.collect()
}

#[cfg(test)]
mod tests {
    use cib_store::unconfirmed;
    use crm_history::Absence;
    use crm_scheduler::overview::lacks_promoted;
    use membership_base::NodeId;

    use super::*;

    #[test]
    fn crash_dump_is_reported_only_for_current_outage() {
        let story = Absence { node: "b".to_owned(), since_ms: 50_500, ..Absence::default() };
        let fence = |device: &str, at_s: u64, state: &str| -> Record {
            let id =
                serde_json::json!({"owner": "a", "incarnation": 1, "asked_by": "a", "number": 1});
            let record = serde_json::json!({
                "id": id, "target": "b", "action": "off", "incarnation": null, "client": "c",
                "state": state, "cause": null, "device": device, "executor": null, "at_s": at_s
            });
            serde_json::from_value(record).unwrap()
        };
        let told = |record| dumping(&story, &record, |device| device == "dump").is_some();
        assert!(told(fence("dump", 50, "Done")) && told(fence("dump", 60, "Done")));
        assert!(!told(fence("dump", 40, "Done")), "it was back since");
        assert!(!told(fence("bmc", 60, "Done")) && !told(fence("dump", 60, "Pending")));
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

    #[test]
    fn uptime_counts_from_start_not_from_monitor() {
        let view = after(DB, &["start", "monitor"]);
        let told = resource(&view, &view.resources[view.top[0]]);
        assert_eq!((&*told.state, told.since_s), ("Started", Some(1000)));
        let view = after(DB, &["start", "stop"]);
        assert_eq!(resource(&view, &view.resources[view.top[0]]).since_s, None);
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
            resource(&view, &view.resources[view.top[0]]).notes
        };
        assert_eq!(told("INFINITY"), ["kept off a by its fail count"]);
        assert_eq!(told("1"), [""; 0]);
    }

    #[test]
    fn status_notes_manual_moves() {
        let told = |cib: String, location: &str| {
            let location =
                format!("<constraints><rsc_location {location} node=\"a\"/></constraints>");
            let text = cib.replace("<constraints/>", &location);
            let view = view_of(Doc::parse(&text).unwrap());
            resource(&view, &view.resources[view.top[0]]).notes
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
            resource(&view, &view.resources[view.top[0]]).members[0].state.clone()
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
        let db = resource(&view, &view.resources[view.top[0]]);
        let since = format!("since {}", time(2_000_000));
        assert_eq!((db.state.as_str(), db.notes), ("Stopping", vec![since]));
    }

    #[test]
    fn status_reports_why_resources_cannot_start() {
        let view = view_of(
            Doc::parse(
                "<cib validate-with=\"pacemaker-4.0\" have-quorum=\"1\"><configuration><crm_config/><nodes>\
                 <node id=\"1\" uname=\"a\"/></nodes><resources/><constraints/></configuration><status>\
                 <node_state id=\"1\" uname=\"a\" in_ccm=\"true\" crmd=\"online\" join=\"member\" \
                 expected=\"member\"/></status></cib>",
            )
            .unwrap(),
        );
        let told = |quorate, waits_for: Option<&str>, fencing: &[Fencing]| {
            let nodes = vec![(NodeId(1), "a".to_owned(), true)];
            let (dc, waits_for) = (Some("a".to_owned()), waits_for.map(str::to_owned));
            let info = Info { nodes, dc, quorate, waits_for, ..Info::default() };
            attention(&info, &view, fencing, &[], &CibProblems::default()).join("\n")
        };
        assert!(told(true, Some("b to join"), &[]).contains("it waits for b to join"));
        let alone = told(false, Some("b to join"), &[]);
        assert!(alone.contains("No quorum") && !alone.contains("b to join"), "{alone}");
        let unfencing = |state: &str| Fencing {
            target: "a".to_owned(),
            action: "on".to_owned(),
            state: state.to_owned(),
            reason: (state == "failed").then(|| "no key".to_owned()),
            given_up: false,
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

    #[test]
    fn status_reports_remaining_confirmation_time() {
        let cib = |agent: &str| {
            Doc::parse(&format!(
                "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
                 <configuration><crm_config/><nodes/><resources><primitive id=\"a\" class=\"ocf\" \
                 provider=\"x\" type=\"{agent}\"/></resources><constraints/></configuration><status/></cib>"
            ))
            .unwrap()
        };
        let change = unconfirmed::change(&cib("old"), &cib("new"), "1970-01-01 01:00:00Z").unwrap();
        let waits = crate::change::after(&cib("old"), &change).unwrap();
        assert_eq!(waiting(&cib("old"), 0), None);
        assert!(waiting(&waits, 3475).unwrap().contains("rolled back in 2 min 5 s"));
        assert!(waiting(&waits, 3600).unwrap().contains("as soon as there is a DC"));
        let text = waits.root().to_xml(cib_xml::Style::Compact);
        let changed = Doc::parse(&text.replace("type=\"new\"", "type=\"newer\"")).unwrap();
        assert!(waiting(&changed, 3600).unwrap().contains("cannot be rolled back"));
    }

    #[test]
    fn status_marks_vote_only_nodes() {
        let peer = |id: u32| -> crm_api::PeerHealth {
            let peer = serde_json::json!({
                "node": id, "name": format!("n{id}"), "state": "heard", "for_ms": 1, "links": []
            });
            serde_json::from_value(peer).unwrap()
        };
        let peers = vec![peer(2), peer(3)];
        let votes_only = peers.iter().map(|peer| (peer.node, peer.name.clone())).collect();
        let ring = Membership {
            members: vec![(peers[0].node, "n2".to_owned(), 1, String::new())],
            health: crm_api::RingHealth { peers, ..Default::default() },
            votes_only,
            ..Membership::default()
        };
        let states: Vec<String> = voters(&ring).into_iter().map(|node| node.state).collect();
        assert_eq!(states, ["votes only", "offline, votes only"]);
    }

    #[test]
    fn status_lists_missing_vote_only_nodes_without_quorum() {
        let voter = |name: &str, state: &str| Node {
            name: name.to_owned(),
            state: state.to_owned(),
            dc: false,
            absence: None,
            fence_ready: None,
        };
        let nodes = vec![(NodeId(1), "a".to_owned(), true), (NodeId(2), "b".to_owned(), false)];
        let info = Info { nodes, ..Info::default() };
        let voters = [voter("c", "offline, votes only"), voter("d", VOTES_ONLY)];
        let told =
            attention(&info, &after(DB, &[]), &[], &voters, &CibProblems::default()).join("\n");
        assert!(told.contains("only 2 of 4 nodes are online"), "{told}");
        assert!(told.contains("Restore nodes, including c (votes only), or"), "{told}");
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
        assert_eq!(node_state(&view.nodes[0]), "UNCLEAN: online, but must be fenced");
    }

    #[test]
    fn a_resource_is_not_called_stopped_before_its_probe() {
        let state = |text: String| {
            let (model, now) = model_of(Doc::parse(&text).unwrap());
            let view = overview(model.clone(), now);
            let mut all = vec![resource(&view, &view.resources[view.top[0]])];
            probes::mark_unknown(&mut all, &view, &model, now);
            all[0].members.first().unwrap_or(&all[0]).state.clone()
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
