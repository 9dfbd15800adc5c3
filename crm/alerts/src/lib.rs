//! Alerts: selects the agents to call for an event and builds their environment.
//!
//! Pure. Each recipient receives its alerts sequentially, in event order. Alerts never block the cluster:
//! events for an agent that is too slow are dropped and logged.
//!
//! The environment follows Pacemaker Administration, "Writing an Alert Agent". Agents act on the kinds
//! `node`, `fencing`, `resource` and `attribute`, so events that Pacemaker lacks never use one of these
//! kinds.

#![forbid(unsafe_code)]

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cib_model::{Alert, AlertEvents, UnresolvedProblem, exit_status_text};
use crm_service::{Code, Problem, Subject};

/// Maximum number of queued calls per recipient.
const WAITING_MAX: usize = 256;

/// An event that triggers alert agents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A node has joined or was lost.
    Node {
        name: String,
        id: String,
        /// Whether the node is now a member.
        member: bool,
    },
    /// One of several links between the local node and a member has failed or recovered.
    Link {
        /// The peer's name.
        name: String,
        /// The peer's id.
        id: String,
        link: u8,
        failed: bool,
    },
    /// A fencing operation has ended.
    Fencing {
        target: String,
        /// `reboot`, `off` or `on`.
        action: String,
        /// The requesting client.
        client: String,
        /// The node where the request originated.
        origin: String,
        /// The node that ran the fence agent, if any.
        executor: Option<String>,
        /// Operation id.
        reference: String,
        /// Failure kind and message; `None` on success.
        error: Option<(FenceFailure, String)>,
    },
    /// The fence readiness of some nodes has changed.
    Readiness {
        /// Comma-separated node names.
        nodes: String,
        /// Whether the nodes can be fenced.
        ready: bool,
        /// Description of the check result.
        text: String,
    },
    /// An operation on a resource has ended.
    Resource {
        /// The node that executed the operation.
        node: String,
        resource: String,
        action: String,
        interval_ms: u64,
        /// The agent's exit code.
        code: i32,
        /// The expected exit code.
        expected: i32,
        /// The `op-status` number and text if the operation did not complete normally.
        broken: Option<(i32, &'static str)>,
        /// Execution time.
        ran_ms: u64,
    },
    /// A node attribute has changed.
    Attribute {
        node: String,
        /// The node's id.
        id: String,
        /// The attribute's name.
        name: String,
        /// The new value; `None` if the attribute was deleted.
        value: Option<String>,
    },
    /// A problem that the cluster cannot repair has persisted or cleared.
    UnresolvedProblem {
        trouble: UnresolvedProblem,
        /// Whether the problem has cleared.
        over: bool,
    },
    /// A problem that `systole health` lists has persisted or cleared.
    Health {
        problem: Problem,
        /// Whether the problem has cleared.
        over: bool,
    },
}

/// The result of one of the DC's periodic checks of the health.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// All problems except notices.
    pub problems: Vec<Problem>,
    /// Those that the cluster cannot repair, as urgent and failover alerts name them.
    pub unresolved: BTreeSet<UnresolvedProblem>,
}

/// Cause of a failed fencing operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FenceFailure {
    /// No device can fence the node.
    NoDevice,
    TimedOut,
    Other,
}

impl FenceFailure {
    /// Pacemaker's result code (a negated `ENODEV`, `ETIME` or `ENODATA`) and status text.
    fn result(self) -> (i32, &'static str) {
        match self {
            FenceFailure::NoDevice => (-19, "No fence device"),
            FenceFailure::TimedOut => (-62, "Timed Out"),
            FenceFailure::Other => (-61, "Error"),
        }
    }
}

/// Call id; never reused by this daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A call of an alert agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The agent's path.
    pub path: String,
    pub environment: Vec<(String, String)>,
    /// Event time in milliseconds since the epoch.
    pub at_ms: u64,
    /// The agent's timestamp format, as in date(1).
    pub timestamp_format: String,
    pub timeout_ms: u64,
}

impl Call {
    /// Returns the complete environment. `timestamp` is the event time in the configured format, which
    /// depends on the host's time zone. Each variable is also set under its legacy `CRM_notify_` name, as in
    /// Pacemaker 2.
    pub fn variables(&self, timestamp: String) -> Vec<(String, String)> {
        let mut all = self.environment.clone();
        all.push(("CRM_alert_timestamp".to_owned(), timestamp));
        let older = all.iter().filter_map(|(name, value)| {
            Some((format!("CRM_notify_{}", name.strip_prefix("CRM_alert_")?), value.clone()))
        });
        older.chain(all.iter().cloned()).collect()
    }
}

/// Effects for the driver to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Call an agent, then call [`Alerts::ended`].
    Call(CallId, Call),
    /// Log a warning.
    Warning(String),
}

#[derive(Debug, Default)]
struct Recipient {
    calling: Option<(CallId, String)>,
    waiting: VecDeque<Call>,
    /// Number of dropped events.
    missed: u64,
}

/// The alerts of one node.
#[derive(Debug, Default)]
pub struct Alerts {
    version: String,
    config: Vec<Alert>,
    /// Keyed by recipient id.
    recipients: BTreeMap<String, Recipient>,
    /// Current problems that the cluster cannot repair, and whether each has been reported.
    unresolved_problems: BTreeMap<UnresolvedProblem, bool>,
    /// Current problems of the health, and whether each has been reported. The text of one may change.
    health: BTreeMap<(Code, Subject), (Problem, bool)>,
    is_in_drill: bool,
    events: u64,
    calls: u64,
    effects: VecDeque<Effect>,
}

impl Alerts {
    /// Creates an instance with no agents. `version` is the program version.
    pub fn new(version: &str) -> Alerts {
        Alerts { version: version.to_owned(), ..Alerts::default() }
    }

    /// Sets the agents. Calls that are already queued are still made.
    pub fn configure(&mut self, config: Vec<Alert>) {
        self.config = config;
    }

    /// Whether any agent is called for changes of a node attribute.
    pub fn want_attributes(&self) -> bool {
        self.config.iter().any(|alert| alert.events.attributes.is_some())
    }

    /// Whether any agent is called for [`Findings`].
    pub fn reports_problems(&self) -> bool {
        self.config
            .iter()
            .any(|alert| alert.urgent_only || alert.failover_readiness || alert.health)
    }

    /// Takes the result of a periodic check. A problem is reported when two consecutive checks have found it,
    /// and again when it clears.
    pub fn found(&mut self, at_ms: u64, findings: Findings) {
        self.unresolved_problems(at_ms, findings.unresolved);

        let mut before = std::mem::take(&mut self.health);
        let mut begun = Vec::new();
        for problem in findings.problems {
            let key = (problem.code, problem.subject.clone());
            if self.health.contains_key(&key) {
                continue;
            }
            let was_told = before.remove(&key).map(|(_, was_told)| was_told);
            if was_told == Some(false) {
                begun.push(problem.clone());
            }
            self.health.insert(key, (problem, was_told.is_some()));
        }

        for (problem, _) in before.into_values().filter(|(_, was_told)| *was_told) {
            self.event(at_ms, &Event::Health { problem, over: true });
        }
        for problem in begun {
            self.event(at_ms, &Event::Health { problem, over: false });
        }
    }

    fn unresolved_problems(&mut self, at_ms: u64, found: BTreeSet<UnresolvedProblem>) {
        let before = std::mem::take(&mut self.unresolved_problems);
        let found: BTreeSet<_> = found.into_iter().map(|new| as_known(&before, new)).collect();
        for (trouble, _) in before.iter().filter(|(known, told)| **told && !found.contains(*known))
        {
            self.event(at_ms, &Event::UnresolvedProblem { trouble: trouble.clone(), over: true });
        }
        for trouble in found {
            let told = before.get(&trouble).copied();
            if told == Some(false) {
                self.event(
                    at_ms,
                    &Event::UnresolvedProblem { trouble: trouble.clone(), over: false },
                );
            }
            self.unresolved_problems.insert(trouble, told.is_some());
        }
    }

    /// Discards the tracked problems because this node no longer reports them.
    pub fn clear_problems(&mut self) {
        self.unresolved_problems.clear();
        self.health.clear();
    }

    /// Number of queued and in-flight calls.
    pub fn in_flight(&self) -> usize {
        let calls = |r: &Recipient| r.waiting.len() + usize::from(r.calling.is_some());
        self.recipients.values().map(calls).sum()
    }

    /// While a drill is in progress, each call has `CRM_alert_drill=true`.
    pub fn set_drill(&mut self, is_in_drill: bool) {
        self.is_in_drill = is_in_drill;
    }

    /// Queues alerts for an event. `at_ms` is in milliseconds since the epoch.
    pub fn event(&mut self, at_ms: u64, event: &Event) {
        if is_quiet(event) {
            return;
        }
        let told: Vec<Alert> =
            self.config.iter().filter(|alert| wants(alert, event)).cloned().collect();
        if told.is_empty() {
            return;
        }
        self.events += 1;
        for alert in told {
            let call = self.call(at_ms, &alert, event);
            let recipient = self.recipients.entry(alert.id.clone()).or_default();
            if recipient.waiting.len() < WAITING_MAX {
                recipient.waiting.push_back(call);
            } else {
                recipient.missed += 1;
            }
            self.next(&alert.id);
        }
    }

    /// Records the result of a call.
    pub fn ended(&mut self, call: CallId, result: Result<(), String>) {
        let calls = |r: &Recipient| r.calling.as_ref().is_some_and(|(id, _)| *id == call);
        let Some((id, recipient)) = self.recipients.iter_mut().find(|(_, r)| calls(r)) else {
            return;
        };
        let id = id.clone();
        let path = recipient.calling.take().map(|(_, path)| path).unwrap_or_default();
        if let Err(reason) = result {
            let text = format!("alert agent {path} failed for {id}: {reason}");
            self.effects.push_back(Effect::Warning(text));
        }
        self.next(&id);
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Starts the recipient's next call unless one is in flight.
    fn next(&mut self, id: &str) {
        let Some(recipient) = self.recipients.get_mut(id).filter(|r| r.calling.is_none()) else {
            return;
        };
        let Some(call) = recipient.waiting.pop_front() else {
            if recipient.missed > 0 {
                let text = format!(
                    "the alert agent of {id} is too slow: {} events were dropped",
                    recipient.missed
                );
                self.effects.push_back(Effect::Warning(text));
            }
            self.recipients.remove(id);
            return;
        };
        self.calls += 1;
        recipient.calling = Some((CallId(self.calls), call.path.clone()));
        self.effects.push_back(Effect::Call(CallId(self.calls), call));
    }

    fn call(&self, at_ms: u64, alert: &Alert, event: &Event) -> Call {
        let mut own = vec![
            ("version", self.version.clone()),
            ("recipient", alert.recipient.clone().unwrap_or_default()),
            ("node_sequence", self.events.to_string()),
            ("timestamp_epoch", (at_ms / 1000).to_string()),
            ("timestamp_usec", format!("{:06}", at_ms % 1000 * 1000)),
        ];
        own.extend(details(event));
        if self.is_in_drill {
            own.push(("drill", "true".to_owned()));
        }
        let own = own.into_iter().map(|(name, value)| (format!("CRM_alert_{name}"), value));
        Call {
            path: alert.path.clone(),
            environment: alert.params.iter().cloned().chain(own).collect(),
            at_ms,
            timestamp_format: alert.timestamp_format.clone(),
            timeout_ms: alert.timeout_ms,
        }
    }
}

/// A resource that still cannot fail over is the same problem, even if the reason has changed.
fn as_known(
    known: &BTreeMap<UnresolvedProblem, bool>,
    new: UnresolvedProblem,
) -> UnresolvedProblem {
    let UnresolvedProblem::NoFailover(id, _) = &new else { return new };
    match known.range(UnresolvedProblem::NoFailover(id.clone(), String::new())..).next() {
        Some((old @ UnresolvedProblem::NoFailover(same, _), _)) if same == id => old.clone(),
        _ => new,
    }
}

/// Probes with the expected result are not reported.
fn is_quiet(event: &Event) -> bool {
    matches!(event, Event::Resource { action, interval_ms: 0, code, expected, broken: None, .. }
        if action == "monitor" && code == expected)
}

fn wants(alert: &Alert, event: &Event) -> bool {
    let is_for_it = match event {
        // An agent that selects some kinds may act on every call without checking the kind.
        Event::Link { .. } | Event::Readiness { .. } => {
            let AlertEvents { nodes, fencing, resources, .. } = alert.events;
            alert.urgent_only || (nodes && fencing && resources)
        }
        Event::UnresolvedProblem { trouble: UnresolvedProblem::NoFailover(..), .. } => {
            return alert.failover_readiness;
        }
        Event::UnresolvedProblem { .. } => alert.urgent_only,
        Event::Health { .. } => true,
        _ => !alert.urgent_only,
    };
    is_for_it && selects(alert, event)
}

fn selects(alert: &Alert, event: &Event) -> bool {
    match event {
        Event::Node { .. }
        | Event::Link { .. }
        | Event::UnresolvedProblem { trouble: UnresolvedProblem::NotFenced(_), .. } => {
            alert.events.nodes
        }
        Event::Fencing { .. } | Event::Readiness { .. } => alert.events.fencing,
        Event::Resource { .. } | Event::UnresolvedProblem { .. } => alert.events.resources,
        Event::Health { .. } => alert.health,
        Event::Attribute { name, .. } => {
            let names = alert.events.attributes.as_ref();
            names.is_some_and(|names| names.is_empty() || names.contains(name))
        }
    }
}

/// The variables for an event, without their prefix.
pub fn details(event: &Event) -> Vec<(&'static str, String)> {
    match event {
        Event::Node { name, id, member } => vec![
            ("kind", "node".to_owned()),
            ("node", name.clone()),
            ("nodeid", id.clone()),
            ("desc", if *member { "member" } else { "lost" }.to_owned()),
        ],
        Event::Link { name, id, link, failed } => vec![
            ("kind", "link".to_owned()),
            ("node", name.clone()),
            ("nodeid", id.clone()),
            ("link", link.to_string()),
            ("rc", i32::from(*failed).to_string()),
            ("desc", format!("link {link} {}", if *failed { "has failed" } else { "works" })),
        ],
        Event::Fencing { target, action, client, origin, executor, reference, error } => {
            let (rc, result) = error.as_ref().map_or((0, "OK".to_owned()), |(failure, reason)| {
                let (rc, status) = failure.result();
                (rc, format!("{status} ({reason})"))
            });
            let executor = executor.as_deref().unwrap_or("the cluster");
            let desc = format!(
                "Operation {action} of {target} by {executor} for {client}@{origin}: {result} \
                 (ref={reference})"
            );
            vec![
                ("kind", "fencing".to_owned()),
                ("node", target.clone()),
                ("task", "st_notify_fence".to_owned()),
                ("rc", rc.to_string()),
                ("desc", desc),
            ]
        }
        Event::Readiness { nodes, ready, text } => vec![
            ("kind", "readiness".to_owned()),
            ("node", nodes.clone()),
            ("rc", i32::from(!ready).to_string()),
            ("desc", text.clone()),
        ],
        Event::Resource { node, resource, action, interval_ms, code, expected, broken, ran_ms } => {
            vec![
                ("kind", "resource".to_owned()),
                ("node", node.clone()),
                ("rsc", resource.clone()),
                ("task", action.clone()),
                ("interval", interval_ms.to_string()),
                ("rc", code.to_string()),
                ("target_rc", expected.to_string()),
                ("status", broken.map_or(0, |(status, _)| status).to_string()),
                (
                    "desc",
                    broken.map_or_else(|| exit_status_text(*code), |(_, text)| text).to_owned(),
                ),
                ("exec_time", ran_ms.to_string()),
            ]
        }
        Event::Attribute { node, id, name, value } => vec![
            ("kind", "attribute".to_owned()),
            ("node", node.clone()),
            ("nodeid", id.clone()),
            ("attribute_name", name.clone()),
            ("attribute_value", value.clone().unwrap_or_default()),
        ],
        Event::UnresolvedProblem { trouble, over } => problem_details(trouble, *over),
        Event::Health { problem, over } => vec![
            ("kind", "health".to_owned()),
            ("code", problem.code.name().to_owned()),
            ("severity", problem.severity.name().to_owned()),
            ("rsc", problem.subject.resource.clone().unwrap_or_default()),
            ("node", problem.subject.nodes.join(",")),
            ("rc", i32::from(!over).to_string()),
            ("desc", problem.cause.clone()),
            ("remedy", problem.remedy.clone()),
            (
                "caused_by",
                problem.caused_by.as_ref().map_or("", |cause| cause.code.name()).to_owned(),
            ),
        ],
    }
}

fn problem_details(trouble: &UnresolvedProblem, over: bool) -> Vec<(&'static str, String)> {
    let (id, begun, ended) = match trouble {
        UnresolvedProblem::NotFenced(node) => {
            (node, "lost without being fenced", "fenced or rejoined")
        }
        UnresolvedProblem::Blocked(id) => {
            (id, "blocked by a failure", "no longer blocked by a failure")
        }
        UnresolvedProblem::GivenUp(id) => {
            (id, "stopped by failures", "no longer stopped by failures")
        }
        UnresolvedProblem::NotPromoted(id) => {
            (id, "lacks a promoted instance", "no longer lacks a promoted instance")
        }
        UnresolvedProblem::NoFailover(id, text) => {
            (id, text.as_str(), "no longer lacks a node to fail over to")
        }
        UnresolvedProblem::Reported(id, _) => {
            (id, "has a problem: see 'systole status'", "no longer has a problem")
        }
    };
    let desc = if over { ended } else { begun }.to_owned();
    let rc = i32::from(!over).to_string();
    let subject = if matches!(trouble, UnresolvedProblem::NotFenced(_)) { "node" } else { "rsc" };
    let kind =
        if matches!(trouble, UnresolvedProblem::NoFailover(..)) { "failover" } else { "problem" };
    let mut details =
        vec![("kind", kind.to_owned()), (subject, id.clone()), ("desc", desc), ("rc", rc)];
    if let UnresolvedProblem::Reported(_, node) = trouble {
        details.push(("node", node.clone()));
    }
    details
}

#[cfg(test)]
mod tests {
    use cib_model::{Time, alerts};
    use cib_xml::Doc;

    use super::*;

    const URGENT: &str = "<meta_attributes id='m'><nvpair id='n' name='urgent-only' value='true'/>\
                          </meta_attributes>";

    fn configured(text: &str) -> Alerts {
        let xml = format!("<cib><configuration><alerts>{text}</alerts></configuration></cib>");
        let mut machine = Alerts::new("1.0");
        machine.configure(alerts(Doc::parse(&xml).unwrap().root(), Time::from_epoch(0)));
        machine
    }

    fn node(name: &str, member: bool) -> Event {
        Event::Node { name: name.to_owned(), id: "7".to_owned(), member }
    }

    fn monitor(interval_ms: u64, code: i32, expected: i32) -> Event {
        Event::Resource {
            node: "n1".to_owned(),
            resource: "db".to_owned(),
            action: "monitor".to_owned(),
            interval_ms,
            code,
            expected,
            broken: None,
            ran_ms: 12,
        }
    }

    /// Returns the id and the selected variables of each requested call.
    fn calls(machine: &mut Alerts, names: &[&str]) -> Vec<(CallId, String)> {
        let mut out = Vec::new();
        while let Some(effect) = machine.poll_effect() {
            let Effect::Call(id, call) = effect else { panic!("{effect:?}") };
            let value = |name: &&str| {
                let found = call.environment.iter().find(|(n, _)| n.ends_with(*name));
                found.map_or("-", |(_, value)| value).to_owned()
            };
            out.push((id, names.iter().map(value).collect::<Vec<_>>().join(" ")));
        }
        out
    }

    #[test]
    fn failover_alerts_are_opt_in_and_ignore_a_changed_reason() {
        let told = |meta: &str| {
            let mut machine = configured(&format!("<alert id='a' path='/x'>{meta}</alert>"));
            let mut told = Vec::new();
            for reason in [Some("first"), Some("first"), Some("other"), Some("other"), None] {
                let found =
                    reason.map(|text| UnresolvedProblem::NoFailover("db".into(), text.into()));
                machine.unresolved_problems(0, found.into_iter().collect());
                for (id, text) in calls(&mut machine, &["_kind", "_rsc", "_rc", "_desc"]) {
                    machine.ended(id, Ok(()));
                    told.push(text);
                }
            }
            told
        };
        assert!(told("").is_empty() && told(URGENT).is_empty());
        assert_eq!(
            told(&URGENT.replace("urgent-only", "failover-readiness")),
            ["failover db 1 first", "failover db 0 no longer lacks a node to fail over to"]
        );
    }

    #[test]
    fn health_alerts_are_opt_in_and_report_each_lasting_problem_once() {
        let down = |cause: &str| {
            vec![
                Problem::new(Code::ServiceDown, cause, crm_service::Remedy::repair("Repair it"))
                    .of("db"),
            ]
        };
        let told = |meta: &str| {
            let mut machine = configured(&format!("<alert id='a' path='/x'>{meta}</alert>"));
            let mut told = Vec::new();
            for problems in [down("brief"), vec![], down("a"), down("b"), down("c"), vec![], vec![]]
            {
                machine.found(0, Findings { problems, ..Findings::default() });
                for (id, text) in
                    calls(&mut machine, &["_kind", "_code", "_severity", "_rsc", "_rc", "_desc"])
                {
                    machine.ended(id, Ok(()));
                    told.push(text);
                }
            }
            told
        };

        assert!(told("").is_empty() && told(URGENT).is_empty());
        assert_eq!(
            told(&URGENT.replace("urgent-only", "health-changes")),
            ["health service-down critical db 1 b.", "health service-down critical db 0 c."]
        );
    }

    #[test]
    fn recipient_gets_events_sequentially() {
        let mut machine = configured(
            "<alert id='a' path='/x'><recipient id='r1' value='1'/><recipient id='r2' value='2'/>\
             </alert>",
        );
        machine.event(1500, &node("n2", false));
        machine.event(2500, &node("n2", true));
        let names = ["_recipient", "_node", "_desc", "_sequence", "_epoch", "_usec"];
        assert_eq!(machine.in_flight(), 4);
        let first = calls(&mut machine, &names);
        let texts: Vec<&str> = first.iter().map(|(_, text)| text.as_str()).collect();
        assert_eq!(texts, ["1 n2 lost 1 1 500000", "2 n2 lost 1 1 500000"]);
        machine.ended(first[1].0, Ok(()));
        assert_eq!(calls(&mut machine, &names)[0].1, "2 n2 member 2 2 500000");
        machine.ended(first[0].0, Err("no such file".to_owned()));
        let Some(Effect::Warning(text)) = machine.poll_effect() else { panic!("it is logged") };
        assert_eq!(text, "alert agent /x failed for r1: no such file");
        assert_eq!(calls(&mut machine, &names)[0].1, "1 n2 member 2 2 500000");
        assert_eq!(machine.in_flight(), 2);
    }

    /// Returns the calls that an alert with these child elements makes for events that Pacemaker lacks.
    fn additional_events(children: &str) -> Vec<String> {
        let mut machine = configured(&format!("<alert id='a' path='/x'>{children}</alert>"));
        let link = |failed| Event::Link { name: "n2".into(), id: "2".into(), link: 1, failed };
        let readiness = |ready| Event::Readiness { nodes: "n2".into(), ready, text: "why".into() };
        let problems =
            [UnresolvedProblem::NotFenced("n2".into()), UnresolvedProblem::Blocked("db".into())];
        let problems = problems.map(|trouble| Event::UnresolvedProblem { trouble, over: false });
        let events = [link(true), link(false), readiness(false), readiness(true)];
        let mut texts = Vec::new();
        for event in events.iter().chain(&problems) {
            machine.event(0, event);
            for (id, text) in calls(&mut machine, &["_kind", "_node", "_task", "_rc", "_desc"]) {
                texts.push(text);
                machine.ended(id, Ok(()));
            }
        }
        texts
    }

    #[test]
    fn events_that_pacemaker_lacks_have_their_own_kinds() {
        let expected = [
            "link n2 - 1 link 1 has failed",
            "link n2 - 0 link 1 works",
            "readiness n2 - 1 why",
            "readiness n2 - 0 why",
            "problem n2 - 1 lost without being fenced",
            "problem - - 1 blocked by a failure",
        ];
        assert_eq!(additional_events(""), expected[..4]);
        assert_eq!(additional_events(URGENT), expected);
        let fencing = format!("<select><select_fencing/></select>{URGENT}");
        assert_eq!(additional_events(&fencing), expected[2..4]);
    }

    #[test]
    fn an_agent_that_selects_kinds_gets_only_pacemakers_events() {
        for kinds in [
            "<select_fencing/>",
            "<select_nodes/>",
            "<select_resources/>",
            "<select_nodes/><select_fencing/><select_attributes/>",
        ] {
            assert_eq!(additional_events(&format!("<select>{kinds}</select>")), [""; 0], "{kinds}");
        }
    }

    #[test]
    fn a_fence_is_reported_with_pacemakers_task_and_result() {
        let mut machine = configured("<alert id='a' path='/x'/>");
        let failed = |failure| Some((failure, "why".to_owned()));
        for (error, rc, result) in [
            (None, 0, "OK"),
            (failed(FenceFailure::NoDevice), -19, "No fence device (why)"),
            (failed(FenceFailure::TimedOut), -62, "Timed Out (why)"),
            (failed(FenceFailure::Other), -61, "Error (why)"),
        ] {
            let event = Event::Fencing {
                target: "n3".into(),
                action: "reboot".into(),
                client: "tool".into(),
                origin: "n1".into(),
                executor: Some("n2".into()),
                reference: "7".into(),
                error,
            };
            machine.event(1002, &event);
            let call = calls(&mut machine, &["_kind", "_task", "_rc", "_usec", "_desc"]).remove(0);
            let desc = format!("Operation reboot of n3 by n2 for tool@n1: {result} (ref=7)");
            assert_eq!(call.1, format!("fencing st_notify_fence {rc} 002000 {desc}"));
            machine.ended(call.0, Ok(()));
        }
    }

    #[test]
    fn an_agent_is_called_for_the_events_that_it_selects() {
        let select = |what: &str| {
            let text = format!("<alert id='a' path='/x'><select>{what}</select></alert>");
            let mut machine = configured(&text);
            let attribute = |name: &str| Event::Attribute {
                node: "n1".to_owned(),
                id: "1".to_owned(),
                name: name.to_owned(),
                value: None,
            };
            let fencing = Event::Fencing {
                target: "n1".to_owned(),
                action: "off".to_owned(),
                client: "c".to_owned(),
                origin: "n2".to_owned(),
                executor: None,
                reference: "n2-1".to_owned(),
                error: None,
            };
            let events = [node("n1", true), monitor(10, 7, 0), fencing];
            let mut kinds = Vec::new();
            for event in events.into_iter().chain(["standby", "ping"].map(attribute)) {
                machine.event(0, &event);
                for (id, text) in calls(&mut machine, &["_kind", "_attribute_name"]) {
                    kinds.push(text);
                    machine.ended(id, Ok(()));
                }
            }
            kinds.join(", ")
        };
        assert_eq!(select("<select_nodes/><select_fencing/>"), "node -, fencing -");
        assert_eq!(select("<select_resources/>"), "resource -");
        let some = "<select_attributes><attribute id='s' name='standby'/></select_attributes>";
        assert_eq!(select(some), "attribute standby");
        assert_eq!(select("<select_attributes/>"), "attribute standby, attribute ping");
    }

    #[test]
    fn persistent_problem_is_reported_until_it_clears() {
        let mut machine = configured(&format!(
            "<alert id='a' path='/x'>{URGENT}</alert><alert id='b' path='/y'/>"
        ));
        assert!(machine.reports_problems());
        let (db, lost) = (
            UnresolvedProblem::NotPromoted("db".to_owned()),
            UnresolvedProblem::NotFenced("n2".to_owned()),
        );
        let mut told = |at_ms, found: &[&UnresolvedProblem]| {
            machine.unresolved_problems(at_ms, found.iter().copied().cloned().collect());
            let mut texts = Vec::new();
            while let Some((id, text)) = calls(&mut machine, &["_rsc", "_node", "_desc"]).pop() {
                texts.push(text);
                machine.ended(id, Ok(()));
            }
            texts.join(", ")
        };
        assert_eq!(told(1, &[&db]), "");
        assert_eq!(told(2, &[&db, &lost]), "db - lacks a promoted instance");
        assert_eq!(told(3, &[&db]), "", "neither is news");
        assert_eq!(told(4, &[&lost]), "db - no longer lacks a promoted instance");
        assert_eq!(told(5, &[&lost]), "- n2 lost without being fenced");
        machine.event(6, &node("n2", false));
        let Some(Effect::Call(_, call)) = machine.poll_effect() else { panic!("it is an event") };
        assert_eq!((call.path.as_str(), machine.poll_effect()), ("/y", None));
        // Another node was the DC meanwhile.
        machine.clear_problems();
        machine.unresolved_problems(7, [lost.clone()].into());
        assert_eq!(machine.poll_effect(), None);
        machine.unresolved_problems(8, [lost].into());
        assert!(matches!(machine.poll_effect(), Some(Effect::Call(..))));
    }

    #[test]
    fn only_unexpected_probe_results_are_reported() {
        let mut machine = configured("<alert id='a' path='/x'/>");
        machine.event(0, &monitor(0, 7, 7));
        assert_eq!(machine.poll_effect(), None);
        machine.event(0, &monitor(0, 0, 7));
        let found = calls(&mut machine, &["_rsc", "_rc", "_target_rc", "_desc", "_status"]);
        assert_eq!(found[0].1, "db 0 7 OK 0");
    }

    #[test]
    fn dropped_events_of_a_slow_agent_are_logged() {
        let mut machine = configured("<alert id='a' path='/x'/>");
        for _ in 0..WAITING_MAX + 3 {
            machine.event(0, &node("n1", true));
        }
        let mut made = 0;
        while let Some(Effect::Call(id, _)) = machine.poll_effect() {
            made += 1;
            machine.ended(id, Ok(()));
            if made == WAITING_MAX + 1 {
                break;
            }
        }
        let last = machine.poll_effect();
        assert!(matches!(&last, Some(Effect::Warning(text)) if text.contains("slow: 2 events")));
        assert!(machine.recipients.is_empty());
    }
}
