//! Tests DC election, execution and fencing with three nodes on a perfect ring. Plans are scripted, and
//! agents and devices respond immediately.

mod access;
mod authors;
mod barrier;
mod edits;
mod inquiries;
mod leaving;
mod log;
mod names;
mod removal;
mod requests;
mod rules;
mod secrets;
mod timeouts;
mod unconfirmed;
mod voting;
mod watchdogs;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crm_api::inquiry::{Answer, Question};
use crm_api::secret::{Change, Place, Secret};
use crm_api::{EventKind, Request, Response, exit};
use crm_executor::Outcome;
use crm_graph::{Action, ActionKind, Resource, Synapse, Transition};
use crm_node::{Effect, Exit, Input, Node, SecretFiles, SecretJob, Setup};
use membership_base::{Delivered, Instant, NodeId, PROTOCOL, View};

type Planner = fn(&cib_xml::Doc, u32) -> Transition;

struct Cluster {
    nodes: BTreeMap<NodeId, Node>,
    /// Each node's undelivered messages, in ring order.
    rings: BTreeMap<NodeId, VecDeque<Delivered>>,
    views: BTreeMap<NodeId, View>,
    view_count: u64,
    now: u64,
    planner: Planner,
    log: Vec<String>,
    /// The log messages of all nodes.
    messages: Vec<String>,
    /// The requests in each node's history.
    requests: Vec<(NodeId, crm_history::Request)>,
    replies: Vec<(NodeId, Response)>,
    ended: Vec<(NodeId, String)>,
    planned: usize,
    fence_works: bool,
    /// Whether at most one partition can be quorate.
    is_sole: bool,
    /// The timeout of the watchdog in the configuration of hosts that boot from now on.
    watchdog: Option<Duration>,
    /// The time that the last plan was made for, in seconds since the epoch.
    planned_for: i64,
    /// A node that cannot store secrets, and one whose disk is unresponsive.
    disk_full: Option<NodeId>,
    disk_hangs: Option<NodeId>,
    /// Selects jobs on secrets that do not finish.
    stalls: fn(&SecretJob) -> bool,
    encrypted: bool,
    /// The version of the protocol that all members have.
    version: u8,
    /// The names of the hosts, if `corosync.conf` has only addresses.
    hosts: Option<[&'static str; 3]>,
    /// The vote-only nodes in the `corosync.conf` of nodes that boot from now on.
    votes_only: BTreeSet<NodeId>,
    /// Each node's disk contents, retained while it is down.
    kept: BTreeMap<NodeId, Disk>,
    /// The view in which each node was synced last, and the epoch of its CIB then.
    synced: BTreeMap<NodeId, (u64, Option<String>)>,
    /// Whether the results of plans, and those of agents, go to `held` instead of their nodes.
    holds_plans: bool,
    holds_agents: bool,
    held: Vec<(NodeId, Input)>,
}

#[derive(Default)]
struct Disk {
    full: bool,
    secrets: BTreeMap<Place, (u64, Secret)>,
}

impl SecretFiles for Disk {
    fn read(&self, place: &Place) -> Result<(u64, Secret), String> {
        self.secrets.get(place).cloned().ok_or_else(|| "not there".to_owned())
    }

    fn write(&mut self, at_ms: u64, change: &Change) -> Result<(), String> {
        if self.full {
            return Err("disk full".to_owned());
        }
        match &change.value {
            Some(value) => _ = self.secrets.insert(change.place.clone(), (at_ms, value.clone())),
            None => _ = self.secrets.remove(&change.place),
        }
        Ok(())
    }
}

fn names() -> BTreeMap<NodeId, String> {
    (1..=3).map(|n| (NodeId(n), format!("n{n}"))).collect()
}

impl Cluster {
    fn new(planner: Planner) -> Cluster {
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            rings: BTreeMap::new(),
            views: BTreeMap::new(),
            view_count: 0,
            now: 0,
            planner,
            log: Vec::new(),
            messages: Vec::new(),
            requests: Vec::new(),
            replies: Vec::new(),
            ended: Vec::new(),
            planned: 0,
            fence_works: true,
            is_sole: true,
            watchdog: Some(Duration::from_secs(5)),
            planned_for: 0,
            disk_full: None,
            disk_hangs: None,
            stalls: |_| false,
            encrypted: true,
            version: PROTOCOL.highest,
            hosts: None,
            votes_only: BTreeSet::new(),
            kept: BTreeMap::new(),
            synced: BTreeMap::new(),
            holds_plans: false,
            holds_agents: false,
            held: Vec::new(),
        };
        (1..=3).for_each(|n| cluster.boot(n));
        cluster
    }

    fn boot(&mut self, n: u32) {
        self.boot_with(n, cib_store::empty_cib());
    }

    fn boot_with(&mut self, n: u32, cib: cib_xml::Doc) {
        let (mut nodes, mut unnamed) = (names(), BTreeMap::new());
        if let Some(hosts) = self.hosts {
            unnamed = (1..=3).map(|n| (NodeId(n), format!("10.0.0.{n}"))).collect();
            nodes.clone_from(&unnamed);
            nodes.insert(NodeId(n), hosts[n as usize - 1].to_owned());
        }
        let setup = Setup {
            workloads: workloads_list::ALL,
            local: NodeId(n),
            nodes,
            unnamed,
            votes: names().keys().map(|id| (*id, 1)).collect(),
            expected_votes: 3,
            votes_only: self.votes_only.clone(),
            cluster: "test".into(),
            incarnation: membership_base::Incarnation(self.now + u64::from(n)),
            encrypted: self.encrypted,
            grace_period: Duration::ZERO,
            start_standby: None,
            watchdog: self.watchdog,
            wall_ms: 1_700_000_000_000,
            zone_s: 0,
            cib,
            started: BTreeMap::new(),
            left_by: None,
            version: "0".into(),
        };
        self.nodes.insert(NodeId(n), Node::new(setup));
        self.rings.insert(NodeId(n), VecDeque::new());
    }

    fn now(&self) -> Instant {
        Instant(self.now * 1_000_000)
    }

    fn view(&mut self, members: &[u32]) {
        self.view_count += 1;
        let members: Vec<NodeId> = members.iter().map(|n| NodeId(*n)).collect();
        for id in &members {
            let before = self.views.get(id).cloned().unwrap_or_default();
            let transitional_members = members
                .iter()
                .filter(|m| *m == id || before.members.contains(m))
                .copied()
                .collect();
            let view = View {
                id: self.view_count,
                members: members.clone(),
                quorate: members.len() > 1,
                exclusive: members.len() > 1 && self.is_sole,
                sole: members.len() > 1 && self.is_sole,
                outnumbered: false,
                transitional_members,
                met: Vec::new(),
                version: self.version,
            };
            self.views.insert(*id, view.clone());
            self.input(*id, Input::View(view));
        }
    }

    fn crash(&mut self, n: u32) {
        self.nodes.remove(&NodeId(n));
        self.rings.remove(&NodeId(n));
        self.views.remove(&NodeId(n));
    }

    fn input(&mut self, id: NodeId, input: Input) {
        if self.holds_plans && matches!(input, Input::Planned { .. })
            || self.holds_agents && matches!(input, Input::AgentFinished { .. })
        {
            return self.held.push((id, input));
        }
        let now = self.now();
        if let Some(node) = self.nodes.get_mut(&id) {
            node.handle(now, input);
        }
        self.execute(id);
    }

    fn execute(&mut self, id: NodeId) {
        while let Some(effect) = self.nodes.get_mut(&id).and_then(Node::poll_effect) {
            match effect {
                Effect::Send { bytes, .. } => {
                    for member in self.views[&id].members.clone() {
                        let delivered = Delivered { sender: id, bytes: bytes.clone() };
                        if let Some(ring) = self.rings.get_mut(&member) {
                            ring.push_back(delivered);
                        }
                    }
                }
                Effect::Persist { version, .. } => self.input(id, Input::Persisted { version }),
                Effect::RunAgent { run, operation, .. } => {
                    self.log.push(format!("{id}: {}_{}", operation.resource, operation.action));
                    let outcome = Outcome::done(0);
                    self.input(id, Input::AgentFinished { run, outcome });
                }
                // Metadata, and the verification of a device.
                Effect::RunFenceAgent { run, device, options, .. }
                    if device.is_empty() || options.iter().any(|option| option.1 == "status") =>
                {
                    self.input(id, Input::FenceAgentFinished { run, result: Ok(String::new()) });
                }
                Effect::RunFenceAgent { run, options, .. } => {
                    let target = &options.iter().find(|o| o.0 == "nodename").expect("a target").1;
                    self.log.push(format!("{id}: fence {target}"));
                    let works = self.fence_works;
                    let result =
                        if works { Ok(String::new()) } else { Err("no answer".to_owned().into()) };
                    self.input(id, Input::FenceAgentFinished { run, result });
                }
                Effect::Secrets(SecretJob::Keep { .. } | SecretJob::Look { .. })
                    if self.disk_hangs == Some(id) => {}
                Effect::Secrets(job) if (self.stalls)(&job) => {}
                Effect::Secrets(job) => {
                    if let SecretJob::Keep { change, .. } | SecretJob::Fill { change, .. } = &job {
                        self.log.push(format!("{id}: keeps {change:?}"));
                    }
                    let disk = self.kept.entry(id).or_default();
                    disk.full = self.disk_full == Some(id);
                    let inputs = job.execute(disk);
                    inputs.into_iter().for_each(|input| self.input(id, input));
                }
                Effect::Schedule { plan, cib, now } => {
                    self.planned_for = now.seconds;
                    self.planned += 1;
                    let result = Ok((self.planner)(&cib, plan));
                    self.input(id, Input::Planned { plan, result, input: None });
                }
                Effect::Ask { id: client, query } => {
                    let node = self.nodes.get_mut(&id).expect("it asks");
                    let answer = query.answer(&node.snapshot());
                    self.input(id, Input::Answered { id: client, answer });
                }
                Effect::CallAlertAgent { id: number, call } => {
                    self.log.push(format!("{id}: calls {}", call.path));
                    self.input(id, Input::AlertAgentEnded { id: number, result: Ok(()) });
                }
                Effect::Reply { response, .. } => self.replies.push((id, response)),
                Effect::Event(EventKind::TransitionEnded { id: t }) => self.ended.push((id, t)),
                Effect::End(Exit::Left) => self.log.push(format!("{id}: leaves")),
                Effect::End(Exit::CannotWrite) => self.log.push(format!("{id}: cannot write")),
                Effect::End(Exit::Forced) => self.log.push(format!("{id}: leaves by force")),
                Effect::Synced { view } => {
                    let epoch = self.nodes[&id].cib().root().attr("epoch").map(str::to_owned);
                    self.synced.insert(id, (view, epoch));
                }
                Effect::Examine(inquiry) => {
                    let answer = match &inquiry.question {
                        Question::Log { .. } => Some(Answer::Logs(vec![log::of(id)])),
                        Question::Host(_) => Some(Answer::Host(Default::default())),
                        _ => None,
                    };
                    if let Some(answer) = answer {
                        self.input(id, Input::Examined(inquiry, answer));
                    }
                }
                Effect::TestWatchdog { inquiry, .. } => {
                    let state = crm_api::watchdog::State::Unusable(format!("{id} has none"));
                    self.input(id, Input::Examined(inquiry, Answer::Watchdog(state)));
                }
                Effect::History { fact: crm_history::Fact::Requested(request), .. } => {
                    self.requests.push((id, request));
                }
                Effect::Log(_, text) => self.messages.push(text),
                Effect::LeaveRing => self.log.push(format!("{id}: leaves the ring")),
                _ => {}
            }
        }
    }

    /// Delivers and lets time pass until `until`, in milliseconds.
    fn run(&mut self, until: u64) {
        for _ in 0..100_000 {
            let next = self.rings.iter_mut().find_map(|(id, r)| Some((*id, r.pop_front()?)));
            if let Some((id, delivered)) = next {
                self.input(id, Input::Delivered(delivered));
                continue;
            }
            let due = self.nodes.values().filter_map(Node::poll_timeout).min();
            let Some(due) = due.map(Instant::as_millis).filter(|due| *due <= until) else {
                self.now = until;
                return;
            };
            self.now = self.now.max(due);
            let now = self.now();
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                if let Some(node) = self.nodes.get_mut(&id) {
                    node.confirm_view(now);
                    node.handle_timeout(now);
                }
                self.execute(id);
            }
            self.now += 1;
        }
        panic!("it does not come to rest: {:?}", self.log);
    }

    /// Sets a secret through node 1.
    fn set_secret(&mut self, user: &str) {
        self.set_secret_to(user, "open sesame");
    }

    fn set_secret_to(&mut self, user: &str, value: &str) {
        let place = Place::new("r", "password").expect("plain names");
        let change = Change { place, value: Some(Secret::new(value).expect("a line")) };
        let who = cib_store::Requester { user: user.into(), ..cib_store::Requester::default() };
        let request = Request::KeepSecret(change);
        self.input(NodeId(1), Input::Client { id: 7, who, request });
    }

    fn cib(&self, n: u32) -> cib_xml::Node<'_> {
        self.nodes[&NodeId(n)].cib().root()
    }

    fn load(&mut self, n: u32, resources: &str) {
        let operation = cib_store::Operation::Replace {
            target: cib_store::Target::Section("resources".into()),
            xml: format!("<resources>{resources}</resources>"),
        };
        let who = cib_store::Requester {
            user: "root".into(),
            client: "test".into(),
            ..Default::default()
        };
        let request = Request::Cib { operation, force: false };
        self.input(NodeId(n), Input::Client { id: 1, who, request });
    }
}

fn action(id: u32, kind: ActionKind, operation: &str, node: u32) -> Action {
    Action {
        id,
        kind,
        operation: operation.into(),
        key: format!("r_{operation}_0"),
        internal_key: None,
        on_node: Some(format!("n{node}").into()),
        on_node_uuid: Some(node.to_string().into()),
        router_node: None,
        resource: Some(Arc::new(Resource {
            id: "r".into(),
            long_id: None,
            class: "ocf".into(),
            provider: Some("test".into()),
            agent: "Dummy".into(),
        })),
        attributes: vec![("CRM_meta_timeout".into(), "20000".into())],
        downed: vec![],
        reason: None,
        params: vec![],
        maintenance: vec![],
        shutdown_lock: None,
        fence: None,
        own_params: Vec::new(),
    }
}

fn plan(actions: Vec<(Action, Vec<u32>)>) -> Transition {
    let synapse = |(action, inputs): (Action, Vec<u32>)| Synapse {
        id: action.id,
        priority: 0,
        action,
        inputs,
    };
    Transition { synapses: actions.into_iter().map(synapse).collect(), ..Transition::default() }
}

fn op_count(cib: &cib_xml::Doc, operation: &str) -> usize {
    let ops = cib.root().descendants().filter(|n| n.name() == "lrm_rsc_op");
    ops.filter(|n| n.attr("operation") == Some(operation)).count()
}

/// Starts `r` once; fences any lost node before starting `r` elsewhere.
fn planner(cib: &cib_xml::Doc, _plan: u32) -> Transition {
    let unclean = cib.root().descendants().find(|n| {
        n.name() == "node_state"
            && n.attr("in_ccm") == Some("false")
            && n.attr("expected") == Some("member")
    });
    if let Some(state) = unclean {
        let lost: u32 = state.attr("id").and_then(|id| id.parse().ok()).expect("a node id");
        let mut fence = action(1, ActionKind::Cluster, "stonith", lost);
        fence.fence = Some(crm_graph::PlannedFence::new(crm_graph::FenceAction::Off, None));
        return plan(vec![(fence, vec![]), (action(2, ActionKind::Resource, "start", 2), vec![1])]);
    }
    if op_count(cib, "start") == 0 && cib.root().find_id("r").is_some() {
        let stop = action(1, ActionKind::Resource, "stop", 3);
        return plan(vec![(stop, vec![]), (action(2, ActionKind::Resource, "start", 1), vec![1])]);
    }
    plan(vec![])
}

/// Plans the shutdown of members that request it.
fn stop_who_leaves(cib: &cib_xml::Doc, _plan: u32) -> Transition {
    let leaves = |n: &cib_xml::Node<'_>| {
        n.attr("in_ccm") == Some("true")
            && n.descendants().any(|pair| pair.attr("name") == Some("shutdown"))
    };
    let states = cib.root().descendants().filter(|n| n.name() == "node_state");
    let leaving = states.filter(leaves).filter_map(|n| n.attr("id")?.parse().ok());
    let stop = |node| (action(node, ActionKind::Cluster, "do_shutdown", node), vec![]);
    plan(leaving.map(stop).collect())
}

const RESOURCES: &str = "<primitive id='r' class='ocf' provider='pacemaker' type='Dummy'/>\
    <primitive id='st' class='stonith' type='fence_x'><instance_attributes id='st-p'>\
    <nvpair id='st-l' name='pcmk_host_list' value='n1 n2 n3'/></instance_attributes></primitive>";

fn started() -> Cluster {
    let mut cluster = Cluster::new(planner);
    cluster.view(&[1, 2, 3]);
    cluster.run(100);
    cluster.load(2, RESOURCES);
    cluster.run(200);
    cluster
}

#[test]
fn dc_joins_all_members_and_executes_the_plan_in_order() {
    let cluster = started();
    let Cluster { replies, ended, .. } = &cluster;
    assert!(matches!(replies[..], [(NodeId(2), Response::Cib(_))]), "{replies:?}");
    assert_eq!(cluster.log, ["3: r_stop", "1: r_start"]);
    for n in 1..=3 {
        let cib = cluster.cib(n);
        assert_eq!(cib.attr("dc-uuid"), Some("1"));
        assert_eq!(cib.attr("have-quorum"), Some("1"));
        let states = cib.descendants().filter(|s| s.name() == "node_state");
        assert_eq!(states.filter(|s| s.attr("crmd") == Some("online")).count(), 3);
        let op = cib.find_id("r_last_0").expect("the history is in the CIB");
        assert!(op.attr("transition-magic").is_some_and(|m| m.starts_with("0:0;")));
        assert!(ended.iter().any(|(id, _)| *id == NodeId(n)), "{n} hears of no end: {ended:?}");
    }
}

#[test]
fn a_lost_node_is_fenced_before_anything_starts_elsewhere() {
    let mut cluster = started();
    cluster.log.clear();
    cluster.crash(1);
    cluster.view(&[2, 3]);
    cluster.run(400);
    assert_eq!(cluster.log, ["2: fence n1", "2: r_start"]);
    let cib = cluster.cib(3);
    assert_eq!(cib.attr("dc-uuid"), Some("2"));
    let state = cib.find_id("1").map(|_| ()).and_then(|()| {
        cib.descendants().find(|n| n.name() == "node_state" && n.attr("id") == Some("1"))
    });
    assert_eq!(state.and_then(|s| s.attr("expected")), Some("down"));
}

#[test]
fn failed_fencing_blocks_starts_and_is_retried() {
    let mut cluster = started();
    cluster.log.clear();
    cluster.fence_works = false;
    cluster.crash(1);
    cluster.view(&[2, 3]);
    cluster.run(60_000);
    assert!(cluster.log.iter().all(|l| l.contains("fence")), "{:?}", cluster.log);
    assert!(cluster.log.len() > 6 && cluster.log.len() < 60, "{:?}", cluster.log.len());
    cluster.fence_works = true;
    cluster.run(80_000);
    assert_eq!(cluster.log.last().map(String::as_str), Some("2: r_start"));
}

#[test]
fn a_node_that_rejoins_brings_its_history_and_the_dc_stays() {
    let mut cluster = started();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(400);
    cluster.boot(3);
    cluster.view(&[1, 2, 3]);
    cluster.run(600);
    for n in 1..=3 {
        assert_eq!(cluster.cib(n).attr("dc-uuid"), Some("1"));
        assert!(cluster.cib(n).find_id("r_last_0").is_some(), "node {n} has the history");
    }
}

#[test]
fn rejoining_node_is_synced_once_it_has_caught_up() {
    let mut cluster = started();
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(400);
    cluster.boot(3);
    cluster.synced.clear();
    cluster.view(&[1, 2, 3]);
    assert_eq!(cluster.synced.get(&NodeId(3)), None);
    cluster.run(600);
    let epoch = cluster.cib(1).attr("epoch").map(str::to_owned);
    assert_eq!(cluster.synced[&NodeId(3)], (cluster.view_count, epoch));
}

fn root(operation: cib_store::Operation) -> Input {
    let who = cib_store::Requester {
        user: "root".into(),
        client: "cibadmin".into(),
        ..Default::default()
    };
    Input::Client { id: 1, who, request: Request::Cib { operation, force: true } }
}

/// The parts of a CIB that the cluster itself maintains.
fn kept(cib: cib_xml::Node<'_>) -> Vec<String> {
    let mut kept: Vec<String> = cib
        .descendants()
        .filter(|n| match n.name() {
            "node" | "node_state" | "lrm_rsc_op" => true,
            "nvpair" => n
                .parent()
                .and_then(|p| p.attr("id"))
                .is_some_and(|id| id == "cib-bootstrap-options" || id.starts_with("status-")),
            _ => false,
        })
        .map(|n| {
            let attributes = n.attrs().filter(|(name, _)| *name != "crm-debug-origin");
            format!("{} {:?}", n.name(), attributes.collect::<Vec<_>>())
        })
        .collect();
    kept.sort();
    kept.push(format!("{:?} {:?}", cib.attr("have-quorum"), cib.attr("dc-uuid")));
    kept
}

#[test]
fn cluster_maintained_cib_sections_are_restored_after_removal() {
    use cib_store::{Operation, Target};
    let mut cluster = started();
    let who =
        cib_store::Requester { user: "root".into(), client: "t".into(), ..Default::default() };
    let request = Request::UpdateAttributes(vec![crm_attributes::Update::set("", "ping", "100")]);
    cluster.input(NodeId(3), Input::Client { id: 7, who, request });
    cluster.run(300);
    let before = kept(cluster.cib(1));
    assert!(before.iter().any(|line| line.contains("r_last_0")), "{before:#?}");
    let old = cluster.cib(1).to_xml(cib_xml::Style::Compact);
    let stale = old
        .replace("in_ccm=\"true\"", "in_ccm=\"false\"")
        .replace("r_start_0", "r_stop_0")
        .replace("admin_epoch=\"0\"", "admin_epoch=\"7\"");
    let stale_whole = Operation::Replace { target: Target::Whole, xml: stale };
    let delete = |xpath: &str| Operation::DeleteAll { xpath: xpath.to_owned() };
    let operations = [
        delete("/cib/status/node_state[@id='2']"),
        delete("/cib/status/node_state/lrm"),
        delete("//transient_attributes"),
        delete("/cib/configuration/nodes/node"),
        delete("//cluster_property_set"),
        stale_whole,
        Operation::Erase,
    ];
    let mut until = 300;
    for operation in operations {
        let what = format!("{operation:?}");
        cluster.input(NodeId(2), root(operation));
        until += 1000;
        cluster.run(until);
        for n in 1..=3 {
            let after = kept(cluster.cib(n));
            assert_eq!(after, before, "after {} on node {n}", &what[..what.len().min(80)]);
        }
    }
    // The cluster keeps working: a resource that is configured again is started.
    let is_r = |n: &cib_xml::Node<'_>| n.name() == "primitive";
    assert!(!cluster.cib(1).descendants().any(|n| is_r(&n)), "the rest is gone");
    cluster.planner = |cib, _| {
        let online = |n: cib_xml::Node<'_>| n.attr("in_ccm") == Some("true");
        let states = cib.root().descendants().filter(|n| n.name() == "node_state");
        match states.filter(|n| online(*n)).count() == 3 && cib.root().find_id("st").is_some() {
            true if op_count(cib, "promote") == 0 => {
                plan(vec![(action(1, ActionKind::Resource, "promote", 1), vec![])])
            }
            _ => plan(vec![]),
        }
    };
    cluster.log.clear();
    cluster.load(2, RESOURCES);
    cluster.run(until + 1000);
    assert_eq!(cluster.log, ["1: r_promote"]);
    // A member that is shutting down does not wait forever.
    cluster.planner = stop_who_leaves;
    cluster.log.clear();
    cluster.input(NodeId(2), root(Operation::Erase));
    cluster.input(NodeId(3), Input::Shutdown);
    cluster.run(until + 2000);
    assert_eq!(cluster.log, ["3: leaves"]);
}

/// An operator's way to have a resource probed again.
#[test]
fn individually_removed_history_entry_is_not_restored() {
    let mut cluster = started();
    let planned = cluster.planned;
    cluster.planner = |_, _| plan(vec![]);
    let xpath = "//lrm_resource[@id='r']".to_owned();
    cluster.input(NodeId(2), root(cib_store::Operation::DeleteAll { xpath }));
    cluster.run(1000);
    assert!(cluster.cib(1).find_id("r_last_0").is_none());
    assert!(cluster.planned > planned, "it is planned for");
}

#[test]
fn a_ticket_that_is_granted_or_revoked_is_planned_for() {
    let mut cluster = started();
    let planned = cluster.planned;
    let xml =
        "<status><tickets><ticket_state id='t' granted='true'/></tickets></status>".to_owned();
    let target = cib_store::Target::Section("status".into());
    let grant = cib_store::Operation::Modify { target, xml, allow_create: true, score: false };
    cluster.input(NodeId(2), root(grant));
    cluster.run(1000);
    assert_eq!(cluster.planned, planned + 1);
}

#[test]
fn plans_and_history_follow_wall_clock_steps() {
    let mut cluster = Cluster::new(planner);
    cluster.view(&[1, 2, 3]);
    cluster.run(100);
    let before = cluster.planned_for;
    let hour_later = 1_700_000_000_000 + 3_600_000;
    (1..=3)
        .for_each(|n| cluster.input(NodeId(n), Input::Clock { wall_ms: hour_later, zone_s: 7200 }));
    cluster.load(2, RESOURCES);
    cluster.run(200);
    assert!((3600..3700).contains(&(cluster.planned_for - before)), "{}", cluster.planned_for);
    let op = cluster.cib(1).find_id("r_last_0").expect("the history is in the CIB");
    let changed: u64 = op.attr("last-rc-change").expect("a time").parse().unwrap();
    assert!(changed >= hour_later / 1000, "{changed}");
}

#[test]
fn an_attribute_reaches_every_cib() {
    let mut cluster = started();
    let who =
        cib_store::Requester { user: "root".into(), client: "t".into(), ..Default::default() };
    let request = Request::UpdateAttributes(vec![crm_attributes::Update::set("", "ping", "100")]);
    cluster.input(NodeId(3), Input::Client { id: 7, who, request });
    cluster.run(300);
    for n in 1..=3 {
        let pair = cluster.cib(n).find_id("status-3-ping").expect("it is in the CIB");
        assert_eq!(pair.attr("value"), Some("100"));
    }
    assert_eq!(cluster.replies.last(), Some(&(NodeId(3), Response::Done)));
}

#[test]
fn hostile_name_removes_only_the_named_item() {
    let mut cluster = started();
    let update = |cluster: &mut Cluster, set: &str, change: crm_attributes::Change, until: u64| {
        let who =
            cib_store::Requester { user: "root".into(), client: "t".into(), ..Default::default() };
        let set = Some(set.to_owned());
        let update =
            crm_attributes::Update { set, ..crm_attributes::Update::new("n3", "a", change) };
        let request = Request::UpdateAttributes(vec![update]);
        cluster.input(NodeId(3), Input::Client { id: 7, who, request });
        cluster.run(until);
    };
    let blocks = |cluster: &Cluster| -> Vec<(String, usize)> {
        let all = cluster.cib(1).descendants().filter(|n| n.name() == "instance_attributes");
        let of = |n: cib_xml::Node<'_>| {
            Some((n.attr("id")?.to_owned(), n.children_named("nvpair").count()))
        };
        all.filter_map(of).filter(|(id, _)| !id.starts_with("st")).collect()
    };
    let mut until = 200;
    let (set, delete) = (crm_attributes::Change::Set("1".into()), crm_attributes::Change::Delete);
    for hostile in ["x' or '1'='1", "x\" or \"1\"=\"1", "'\"]/..|//*"] {
        let before = blocks(&cluster);
        until += 100;
        update(&mut cluster, hostile, set.clone(), until);
        assert_eq!(blocks(&cluster).len(), before.len() + 1);
        until += 100;
        update(&mut cluster, hostile, delete.clone(), until);
        let gone = blocks(&cluster).into_iter().find(|(id, _)| id == hostile);
        assert_eq!(gone.map(|(_, pairs)| pairs), Some(0), "{hostile}");
        let feature_sets = cluster.cib(1).descendants();
        let kept = feature_sets.filter(|n| n.attr("name") == Some("#feature-set")).count();
        assert_eq!(kept, 3, "after {hostile}");
    }
}

#[test]
fn every_node_publishes_its_feature_set() {
    let mut cluster = started();
    let said = |cluster: &Cluster, node: u32, of: u32| {
        let pair = cluster.cib(node).find_id(&format!("status-{of}-.feature-set"))?;
        pair.attr("value").map(str::to_owned)
    };
    for (node, of) in [(1, 1), (1, 3), (2, 1), (3, 2)] {
        let told = said(&cluster, node, of);
        assert_eq!(told.as_deref(), Some(cib_model::FEATURE_SET), "{of} on {node}");
    }
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(1000);
    cluster.boot(3);
    cluster.view(&[1, 2, 3]);
    cluster.run(2000);
    assert!(said(&cluster, 1, 3).is_some());
}

#[test]
fn oversized_request_is_rejected_immediately() {
    let mut cluster = started();
    cluster.replies.clear();
    let who =
        cib_store::Requester { user: "root".into(), client: "t".into(), ..Default::default() };
    let value = "x".repeat(crm_node::MESSAGE_MAX + 1);
    let request = Request::UpdateAttributes(vec![crm_attributes::Update::set("", "a", &value)]);
    cluster.input(NodeId(1), Input::Client { id: 7, who, request });
    let reason = failure(&cluster.replies[0].1);
    assert!(reason.contains("smaller changes"), "{reason}");
    // The DC still plans: it does not wait for a message that never comes.
    let before = cluster.planned;
    cluster.load(1, "");
    cluster.run(2000);
    assert!(cluster.planned > before);
}

#[test]
fn empty_node_name_means_the_local_node_in_queries_and_updates() {
    let mut cluster = started();
    let who =
        cib_store::Requester { user: "root".into(), client: "t".into(), ..Default::default() };
    let request = Request::UpdateAttributes(vec![crm_attributes::Update::set("", "ping", "100")]);
    cluster.input(NodeId(3), Input::Client { id: 7, who: who.clone(), request });
    cluster.run(300);
    for (n, value) in [(3, "100"), (2, "")] {
        let request =
            Request::QueryAttributes { name: Some("ping".into()), node: Some(String::new()) };
        cluster.input(NodeId(n), Input::Client { id: 8, who: who.clone(), request });
        cluster.run(10);
        let Some((_, Response::Attributes(all))) = cluster.replies.last() else {
            panic!("not attributes: {:?}", cluster.replies.last())
        };
        assert_eq!(*all, [("ping".to_owned(), format!("n{n}"), value.to_owned())]);
    }
}

fn failure(response: &Response) -> &str {
    match response {
        Response::Failed { reason, .. } => reason,
        other => panic!("not refused: {other:?}"),
    }
}

/// An older node may join while a message that it does not support is in flight.
#[test]
fn message_unsupported_by_a_member_is_ignored_and_not_awaited() {
    let mut cluster = started();
    // The messages with which members compare their CIBs are newer than this.
    cluster.version = 12;
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    assert!(!cluster.nodes.values().any(Node::is_synced), "nothing was read");
    cluster.version = PROTOCOL.highest;
    cluster.view(&[1, 2, 3]);
    cluster.run(2000);
    let before = cluster.planned;
    cluster.load(1, "");
    cluster.run(2000);
    assert!(cluster.planned > before);
}

/// Replies wait for the ring, which may stall for a while.
#[test]
fn pending_replies_are_bounded() {
    let mut cluster = started();
    let who =
        || cib_store::Requester { user: "root".into(), client: "t".into(), ..Default::default() };
    cluster.replies.clear();
    for id in 0..20_000 {
        let request = Request::ClearAttributes { node: "n1".into(), prefix: "x".into() };
        cluster.input(NodeId(3), Input::Client { id, who: who(), request });
    }
    let refused = cluster.replies.len();
    assert!(refused > 0 && refused < 20_000, "{refused}");
    assert!(matches!(&cluster.replies[0].1,
        Response::Failed { code: crm_api::exit::BUSY, reason } if reason.contains("again")));
}

#[test]
fn injected_resource_failure_counts_as_a_failure() {
    let mut cluster = started();
    let who =
        || cib_store::Requester { user: "root".into(), client: "t".into(), ..Default::default() };
    let fail = |cluster: &mut Cluster, node: &str| {
        let request = Request::FailResource { node: node.into(), resource: "r".into() };
        cluster.input(NodeId(2), Input::Client { id: 7, who: who(), request });
        cluster.run(400);
        cluster.replies.pop().map(|(_, response)| response)
    };
    assert_eq!(fail(&mut cluster, "n1"), Some(Response::Done));
    let cib = cluster.cib(3);
    let failure = cib.find_id("r_last_failure_0").expect("the failure is in the CIB");
    assert_eq!(failure.attr("rc-code"), Some("1"));
    assert!(failure.attr("exit-reason").is_some_and(|reason| reason.ends_with("t (root)")));
    let last = cib.find_id("r_last_0").expect("what was done last is known as well");
    assert_eq!(last.attr("operation"), Some("start"));
    let count = cib.descendants().find(|n| n.attr("name") == Some("fail-count-r#asyncmon_0"));
    assert_eq!(count.and_then(|count| count.attr("value")), Some("1"));
    let unknown = fail(&mut cluster, "n9");
    assert!(matches!(unknown, Some(Response::Failed { code: exit::NOSUCH, .. })), "{unknown:?}");
}
