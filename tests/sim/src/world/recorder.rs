//! The simulated cluster as a stack for the scenarios of `tests/oracle`, with its recording agents.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_store::{Operation as Change, Target};
use cib_xml::Style;
use crm_api::{Request, Response};
use crm_attributes::Update;
use crm_executor::{Operation, RunId, Status, code, environment};
use crm_node::{AlertCall, Input};
use membership_base::{Instant, NodeId};
use tests_oracle::{Action, Call, NODES, Outcome, PROVIDER, Stack, TYPES, Tool};

use super::{Network, Scenario, What, World, ms, operator};

/// The client id of the operator. The highest one is reserved for procedures.
const OPERATOR: u64 = u64::MAX / 2;

/// How long an agent pauses after it has changed its promotion score.
const SCORE_PAUSE: Duration = Duration::from_secs(1);

/// The state of `tests/oracle/agents`.
#[derive(Default)]
pub(super) struct Recorder {
    /// The duration of an agent call on each node, in milliseconds.
    speeds: [u64; 3],
    calls: Vec<Call>,
    /// The exit status of the monitor of each active resource.
    states: BTreeMap<(NodeId, String), i32>,
    /// By node, resource and action, each with whether it only applies once.
    faults: BTreeMap<(NodeId, String, String), (Outcome, bool)>,
    running: BTreeMap<(NodeId, RunId), Outcome>,
    /// Nodes whose daemons do not start automatically.
    pub(super) down: BTreeSet<NodeId>,
    fenced: BTreeSet<String>,
    answer: Option<Response>,
}

/// Runs a scenario with the given agent duration on each node, in milliseconds. Returns the transcript.
///
/// # Errors
/// If an invariant of the simulator is violated.
pub fn play_recorded(
    scenario: &tests_oracle::Scenario,
    speeds: [u64; 3],
) -> Result<String, String> {
    let trace = std::env::var_os("TRACE").is_some();
    let mut world = World::new(Scenario { nodes: 3, seed: 1, chaos_ms: 0, trace });
    world.rng.hold();
    world.calm = true;
    world.network = Network {
        links: 1,
        encrypted: false,
        unnamed: false,
        tolerated: ms(0),
        grace_extension: ms(0),
    };
    world.recorder = Some(Recorder { speeds, ..Recorder::default() });
    (1..=3).for_each(|number| world.schedule(Instant(0), What::Boot(NodeId(number))));
    world.until(1_500);
    let xml = tests_oracle::base_configuration(|_| ("fence_sim", Vec::new()));
    world.change(Change::Replace { target: configuration(), xml });
    world.pass(ms(3000));
    let transcript = tests_oracle::play(scenario, &mut world);
    world.checker.violation.map_or(Ok(transcript), Err)
}

fn configuration() -> Target {
    Target::Section("configuration".to_owned())
}

fn id_of(node: &str) -> NodeId {
    let found = (1..).zip(NODES).find(|(_, name)| *name == node);
    NodeId(found.expect("scenarios only name their nodes").0)
}

impl Recorder {
    /// Determines the result of a call and updates the resource's state.
    fn act(&mut self, id: NodeId, operation: &Operation) -> (Outcome, bool) {
        let resource = (id, operation.resource.clone());
        let key = |action: &str| (id, operation.resource.clone(), action.to_owned());
        let action = match (operation.action.as_str(), operation.interval_ms) {
            ("monitor", 0) => "probe",
            (action, _) => action,
        };
        if let Some((outcome, once)) = self.faults.get(&key(action)).copied() {
            if once {
                self.faults.remove(&key(action));
            }
            return (outcome, false);
        }
        match action {
            "probe" | "monitor" => {
                let status = self.states.get(&resource).copied().unwrap_or(code::NOT_RUNNING);
                return (Outcome::Exit(status), false);
            }
            "start" | "migrate_from" => _ = self.states.insert(resource, code::OK),
            "promote" => _ = self.states.insert(resource, code::PROMOTED),
            "demote" => _ = self.states.entry(resource).and_modify(|status| *status = code::OK),
            "stop" | "migrate_to" => _ = self.states.remove(&resource),
            _ => {}
        }
        if matches!(action, "demote" | "stop" | "migrate_to") {
            self.faults.remove(&key("monitor"));
        }
        (Outcome::Exit(code::OK), matches!(action, "start" | "demote" | "stop"))
    }

    fn record(&mut self, id: NodeId, action: &str, outcome: Outcome, own: Vec<(String, String)>) {
        let inherited = environment::INHERITED.map(|(name, value)| (name.into(), value.into()));
        let environment = inherited.into_iter().chain(own).collect();
        let (node, action) = (format!("node{id}"), action.to_owned());
        self.calls.push(Call { node, action, outcome, environment });
    }

    pub(super) fn alert(&mut self, id: NodeId, call: &AlertCall) {
        self.record(id, "alert", Outcome::Exit(code::OK), call.variables(call.at_ms.to_string()));
    }

    pub(super) fn answered(&mut self, client: u64, response: &Response) {
        if client == OPERATOR {
            self.answer = Some(response.clone());
        }
    }

    /// A host lost power. As on real hosts, its daemon is not started at boot.
    pub(super) fn power_cut(&mut self, id: NodeId) {
        self.states.retain(|(node, _), _| *node != id);
        self.fenced.insert(format!("node{id}"));
        self.down.insert(id);
    }
}

impl World {
    /// Runs the recording agent; `false` if the operation is for another agent.
    pub(super) fn run_recorder(
        &mut self,
        (id, incarnation): (NodeId, u64),
        run: RunId,
        operation: &Operation,
    ) -> bool {
        let is_own = operation.agent.provider.as_deref() == Some(PROVIDER);
        let Some(recorder) = self.recorder.as_mut().filter(|_| is_own) else { return false };
        let (outcome, changes_score) = recorder.act(id, operation);
        recorder.record(id, &operation.action, outcome, environment::of_ocf_agent(operation));
        recorder.running.insert((id, run), outcome);
        let mut takes = ms(recorder.speeds[id.0 as usize - 1]);
        self.trace(|| format!("{id} {} {} = {outcome}", operation.resource, operation.action));
        let metadata = TYPES.iter().find(|(name, _)| *name == operation.agent.name);
        let agent = operation.agent.clone();
        let mut inputs = Vec::from_iter(
            metadata.map(|(_, text)| Input::Metadata { agent, text: (*text).to_owned() }),
        );
        if changes_score && operation.params.iter().any(|(name, _)| name == "scores") {
            let change = match operation.action.as_str() {
                "start" => crm_attributes::Change::Set((40 - 10 * id.0).to_string()),
                "demote" => crm_attributes::Change::Set("5".to_owned()),
                _ => crm_attributes::Change::Delete,
            };
            let update = Update::new("", &format!("master-{}", operation.resource), change);
            let request = Request::UpdateAttributes(vec![update]);
            inputs.push(Input::Client { id: 0, who: operator(), request });
            takes += SCORE_PAUSE;
        }
        if let Some(daemon) = &mut self.host(id).daemon {
            daemon.own.extend(inputs);
        }
        if outcome != Outcome::Hang {
            let done = What::AgentDone { host: id, incarnation, run, fails: false };
            self.schedule(self.now + takes, done);
        }
        true
    }

    /// Handles the exit or kill of a run, if it belongs to the recording agent.
    pub(super) fn end_recorder(&mut self, id: NodeId, run: RunId) {
        let outcome = match self.recorder.as_mut().and_then(|all| all.running.remove(&(id, run))) {
            Some(Outcome::Exit(status)) => crm_executor::Outcome::done(status),
            Some(Outcome::Hang) => crm_executor::Outcome::broken(Status::Error, code::ERROR, ""),
            None => return,
        };
        self.input(id, Input::AgentFinished { run, outcome });
    }

    fn recorder(&mut self) -> &mut Recorder {
        self.recorder.as_mut().expect("the world has a recorder")
    }

    fn advance(&mut self, time: Duration) {
        self.until((self.now + time).as_millis());
    }

    /// The last node with a daemon, because scenarios take down the others.
    fn console(&self) -> NodeId {
        let up = self.hosts.values().rfind(|host| host.daemon.is_some());
        up.expect("a daemon runs").id
    }

    fn request_on(&mut self, id: NodeId, request: Request) -> Option<Response> {
        self.recorder().answer = None;
        self.checker.asked(OPERATOR, id, self.now, None);
        self.input(id, Input::Client { id: OPERATOR, who: operator(), request });
        for _ in 0..10_000 {
            if let Some(answer) = self.recorder().answer.take() {
                return Some(answer);
            }
            self.advance(ms(1));
        }
        None
    }

    fn request(&mut self, request: Request) {
        let answer = self.request_on(self.console(), request.clone());
        let is_done = !matches!(answer, None | Some(Response::Failed { .. }));
        self.checker.require(is_done, || format!("{request:?} is answered with {answer:?}"));
    }

    fn change(&mut self, operation: Change) {
        self.request(Request::Cib { operation, force: false });
    }

    fn merge(&mut self, xml: String) {
        let target = configuration();
        self.change(Change::Modify { target, xml, allow_create: true, score: false });
    }

    /// The element of a resource in the CIB.
    fn element(&self, id: &str) -> cib_xml::Node<'_> {
        let daemon = self.hosts[&self.console()].daemon.as_ref().expect("a daemon runs");
        let mut all = daemon.node.cib().root().descendants();
        all.find(|element| element.attr("id") == Some(id)).expect("the resource is configured")
    }

    /// Sends the same requests as `crm_resource`.
    fn run_tool(&mut self, tool: Tool, resource: &str, node: Option<&str>) {
        match (tool, node) {
            (Tool::Cleanup | Tool::Refresh, _) => self.forget(resource, tool == Tool::Cleanup),
            (Tool::Restart, _) => self.restart(resource),
            (Tool::Fail, Some(node)) => {
                self.request(Request::FailResource {
                    node: node.into(),
                    resource: resource.into(),
                });
            }
            (Tool::Move | Tool::Ban, Some(node)) => {
                let sign = if tool == Tool::Ban { "-" } else { "" };
                self.merge(format!(
                    "<configuration><constraints><rsc_location id='cli-{resource}' rsc='{resource}' \
                     role='Started' node='{node}' score='{sign}INFINITY'/></constraints>\
                     </configuration>"
                ));
            }
            (Tool::Clear, _) => {
                self.change(Change::DeleteAll { xpath: format!("//*[@id='cli-{resource}']") });
            }
            (_, None) => panic!("{tool:?} needs a node"),
        }
    }

    fn forget(&mut self, resource: &str, failed_only: bool) {
        let primitives = self.element(resource).descendants().filter(|e| e.name() == "primitive");
        let ids: Vec<String> = primitives.filter_map(|e| Some(e.attr("id")?.to_owned())).collect();
        let cib = cib_xml::Doc::parse(&self.cib()).expect("the CIB is XML");
        let status = cib.root().child("status").expect("the CIB has a status");
        for id in ids {
            for state in status.children_named("node_state") {
                let failure = format!("{id}_last_failure_0");
                if failed_only && !state.descendants().any(|op| op.attr("id") == Some(&failure)) {
                    continue;
                }
                let node = state.attr("uname").unwrap_or_default().to_owned();
                for prefix in [format!("fail-count-{id}#"), format!("last-failure-{id}#")] {
                    self.request(Request::ClearAttributes { node: node.clone(), prefix });
                }
                let (node, resource) = (Some(node), Some(id.clone()));
                self.request(Request::ForgetResource { node, resource });
            }
        }
    }

    fn restart(&mut self, id: &str) {
        let element = self.element(id).name();
        let xml = format!(
            "<{element} id='{id}'><meta_attributes id='restart'><nvpair id='restart-role' \
             name='target-role' value='Stopped'/></meta_attributes></{element}>"
        );
        let target = Target::Section("resources".to_owned());
        self.change(Change::Modify { target, xml, allow_create: false, score: false });
        self.advance(ms(10_000));
        self.change(Change::DeleteAll { xpath: "//*[@id='restart']".to_owned() });
    }
}

impl Stack for World {
    fn perform(&mut self, action: &Action) {
        self.checker.fault();
        match action.clone() {
            Action::Merge(xml) => self.merge(xml),
            Action::Delete(xpath) => self.change(Change::DeleteAll { xpath }),
            Action::Tool { tool, resource, node } => {
                self.run_tool(tool, &resource, node.as_deref())
            }
            Action::Fault { node, resource, action, outcome, once } => {
                let key = (id_of(&node), resource, action);
                match outcome {
                    Some(outcome) => self.recorder().faults.insert(key, (outcome, once)),
                    None => self.recorder().faults.remove(&key),
                };
            }
            Action::State { node, resource, status } => {
                let key = (id_of(&node), resource);
                match status {
                    Some(status) => self.recorder().states.insert(key, status),
                    None => self.recorder().states.remove(&key),
                };
            }
            Action::Shutdown(node) => self.input(id_of(&node), Input::Shutdown),
            Action::Crash(node) => {
                self.kill_daemon(id_of(&node));
                self.advance(ms(10_000));
            }
            Action::Join(node) => {
                self.recorder().down.remove(&id_of(&node));
                self.boot(id_of(&node));
            }
            Action::Wait(time) => self.advance(time),
        }
    }

    fn pass(&mut self, time: Duration) -> Vec<Call> {
        self.advance(time);
        std::mem::take(&mut self.recorder().calls)
    }

    fn is_idle(&mut self) -> bool {
        let dc = self.hosts[&self.console()].daemon.as_ref().and_then(|daemon| daemon.node.dc());
        let answer = dc.and_then(|dc| self.request_on(dc, Request::Info));
        matches!(answer, Some(Response::Info(info)) if info.state == "S_IDLE")
    }

    fn cib(&mut self) -> String {
        let daemon = self.hosts[&self.console()].daemon.as_ref().expect("a daemon runs");
        daemon.node.cib().root().to_xml(Style::Compact)
    }

    fn fenced(&mut self) -> Vec<String> {
        std::mem::take(&mut self.recorder().fenced).into_iter().collect()
    }
}
