//! Text scenarios ("stories"): a script as input, and a trace of the cluster's reaction as output.
//!
//! A scenario begins with a description and a cluster: `nodes COUNT` (default 3), `votes NODE COUNT`,
//! `votes-only NODE`, `wait-for-all`, `last-man-standing`, `allow-downscale VOTES` (the minimum of
//! expected votes), `tie-breaker NODE...`, `witness`, `lingering-votes` (a node that cannot reach the
//! witness keeps its vote, as may happen with `corosync-qdevice`), `links COUNT`,
//! `on-corosync`, `with shop|net|pg|lb` (resources in addition to `vip`, `temp`, `db` and `web`, which
//! starts after `db`; see `resources.rs`), `with far|guest|bundle` (a remote or guest node, the latter in a
//! VM or in a container with `app`), `with dumps` (`fence_kdump` before the fence devices),
//! `with bmcs|stock-bmcs` (real BMCs with the built-in or a stock agent), `with watchdogs`,
//! `slow-clock NODE PERCENT`, `readiness-checks`, `option NAME=VALUE`. The steps begin once that cluster is up
//! and idle:
//!
//! - `at SECONDSs STEP`: an event, see [`World::step_of`]
//! - `at SECONDSs expect CLAIM`: an expectation, see [`World::claim`]
//!
//! There are no random decisions, so the output only changes with the behaviour of the state machines.

use std::collections::BTreeSet;

use cib_model::Time;
use cib_store::{Context, Operation, Target, unconfirmed};
use crm_api::{Request, Response};
use crm_executor::code;
use crm_node::{Input, Load};
use membership_base::{Instant, NodeId};
use membership_quorum::TieBreaker;

use super::fault::{Fault, duration};
use super::host::TIME_LIMIT;
use super::randomness::Luck;
use super::remote_host::{FAR, FAR_ID};
use super::resources::{self, Workload};
use super::{Network, PROMOTED, Scenario, What, World, ms, operator, option, votes};
use crate::check::Checker;

/// The start time of the steps. The cluster is up by then.
const BEGIN_MS: u64 = 12_000;

/// The result of a text scenario.
pub struct Told {
    /// Each step with the events up to the next one.
    pub log: String,
    /// Failed expectations and violations of invariants.
    pub wrong: Vec<String>,
}

/// Writes the events of a run as text.
#[derive(Default)]
pub(super) struct Teller {
    on: bool,
    lines: Vec<String>,
    /// Log messages of nodes.
    said: Vec<String>,
    /// Memberships that were already reported.
    views: BTreeSet<(u64, Vec<NodeId>, bool)>,
    /// Nodes whose fence fails, which is reported only once.
    unfenceable: BTreeSet<NodeId>,
    /// The number of the operator's last request.
    asked: u64,
    /// The result of that request.
    answer: Option<Result<(), String>>,
    wrong: Vec<String>,
    /// Whether fencing is disabled.
    unfenced: bool,
    /// Whether to print each line immediately with its time, instead of storing it.
    prints: bool,
}

impl Teller {
    /// A writer that prints the events of a random run.
    pub(super) fn printing() -> Teller {
        // Random runs have no operator requests.
        Teller { on: true, prints: true, asked: u64::MAX, ..Teller::default() }
    }

    pub(super) fn unfenced(&self) -> bool {
        self.unfenced
    }
}

/// Runs a text scenario.
///
/// # Panics
/// If a line is invalid.
#[must_use]
pub fn play(story: &str) -> Told {
    let lines = || story.lines().map(str::trim).filter(|l| !l.is_empty() && !l.starts_with('#'));
    let (steps, header): (Vec<&str>, Vec<&str>) = lines().partition(|l| l.starts_with("at "));
    let mut world = World::of_story(&header);
    world.scenario.trace = std::env::var_os("TRACE").is_some();
    for line in steps {
        let (at, step) = line["at ".len()..].split_once(' ').expect("a step has a time");
        let seconds: f64 = at.trim_end_matches('s').parse().expect("a time is a number");
        world.until(BEGIN_MS + (seconds * 1000.0) as u64);
        world.teller.lines.push(format!("> {line}"));
        match step.strip_prefix("expect ") {
            Some(claim) => world.expect(claim),
            None => world.step_of(step),
        }
    }
    let Teller { lines, mut wrong, .. } = world.teller;
    wrong.extend(world.checker.violation);
    Told { log: lines.join("\n") + "\n", wrong }
}

fn pair(text: &str) -> (&str, &str) {
    text.split_once('=').unwrap_or_else(|| panic!("{text} is not a pair"))
}

pub(super) fn modify(section: &str, xml: String) -> Request {
    let target = Target::Section(section.to_owned());
    let operation = Operation::Modify { target, xml, allow_create: true, score: false };
    Request::Cib { operation, force: false }
}

/// A resource with a meta-attribute, as XML.
pub(super) fn meta(id: &str, name: &str, value: &str) -> Request {
    let element = match id {
        "shop" => "group",
        _ if id.ends_with("-clone") => "clone",
        _ => "primitive",
    };
    let xml = format!(
        "<resources><{element} id=\"{id}\"><meta_attributes id=\"{id}-meta\"><nvpair \
         id=\"{id}-{name}\" name=\"{name}\" value=\"{value}\"/></meta_attributes></{element}>\
         </resources>"
    );
    modify("resources", xml)
}

/// A primitive with a parameter, as XML.
pub(super) fn parameter(id: &str, (name, value): (&str, &str)) -> Request {
    let xml = format!(
        "<resources><primitive id=\"{id}\"><instance_attributes id=\"{id}-params\"><nvpair \
         id=\"{id}-{name}\" name=\"{name}\" value=\"{value}\"/></instance_attributes></primitive>\
         </resources>"
    );
    modify("resources", xml)
}

/// An operation of a primitive with an attribute, as XML.
fn operation(id: &str, name: &str, (attribute, value): (&str, &str)) -> Request {
    let xml = format!(
        "<resources><primitive id=\"{id}\"><operations><op id=\"{id}-{name}\" \
         {attribute}=\"{value}\"/></operations></primitive></resources>"
    );
    modify("resources", xml)
}

/// A primitive with an agent `CLASS:PROVIDER:TYPE`.
fn create(id: &str, agent: &str) -> Request {
    let parts: Vec<&str> = agent.split(':').collect();
    let [class, provider, kind] = parts[..] else { panic!("{agent} is not an agent") };
    let xml = format!(
        "<resources><primitive id=\"{id}\" class=\"{class}\" provider=\"{provider}\" \
         type=\"{kind}\"/></resources>"
    );
    modify("resources", xml)
}

fn location(kind: &str, resource: &str, role: &str, (node, score): (&str, &str)) -> Request {
    let xml = format!(
        "<constraints><rsc_location id=\"{kind}-{resource}\" rsc=\"{resource}\" {role}\
         node=\"{node}\" score=\"{score}\"/></constraints>"
    );
    modify("constraints", xml)
}

/// An attribute of a node.
fn attribute(id: NodeId, node: &str, (name, value): (&str, &str)) -> Request {
    let xml = format!(
        "<nodes><node id=\"{id}\" uname=\"{node}\"><instance_attributes id=\"nodes-{id}\"><nvpair \
         id=\"nodes-{id}-{name}\" name=\"{name}\" value=\"{value}\"/></instance_attributes></node>\
         </nodes>"
    );
    modify("nodes", xml)
}

impl World {
    /// A cluster that is up and idle.
    fn of_story(header: &[&str]) -> World {
        let words = |line: &&str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let header: Vec<Vec<String>> = header.iter().map(words).collect();
        let find = |word: &str| {
            let own = header.iter().filter(|line| line[0] == word);
            own.map(|line| line[1..].iter().map(String::as_str).collect())
                .collect::<Vec<Vec<&str>>>()
        };
        let known = [
            "nodes",
            "votes",
            "votes-only",
            "wait-for-all",
            "last-man-standing",
            "allow-downscale",
            "tie-breaker",
            "witness",
            "lingering-votes",
            "links",
            "slow-clock",
            "readiness-checks",
            "on-corosync",
            "with",
            "option",
        ];
        let strange = header.iter().find(|line| !known.contains(&line[0].as_str()));
        assert!(strange.is_none(), "what is {strange:?}?");
        let nodes = find("nodes").first().map_or(3, |n| n[0].parse().expect("a number of nodes"));
        let mut world = World::new(Scenario { nodes, seed: 1, chaos_ms: 0, trace: false });
        world.rng = Luck::of(1);
        world.rng.hold();
        world.workload = Workload::with(&find("with").concat());
        world.teller.on = true;
        for vote in find("votes") {
            let id = world.named(vote[0]);
            world.rules.votes.insert(id, vote[1].parse().expect("a number of votes"));
        }
        for clock in find("slow-clock") {
            let id = world.named(clock[0]);
            world.host(id).slow_percent = clock[1].parse().expect("a percentage");
        }
        for voter in find("votes-only") {
            let id = world.named(voter[0]);
            world.rules.votes_only.insert(id);
        }
        world.rules.expected_votes = world.rules.votes.values().sum();
        world.on_corosync = !find("on-corosync").is_empty();
        if world.on_corosync {
            world.rules.tie_breaker = None;
        }
        if let Some(names) = find("tie-breaker").first() {
            let list = names.iter().map(|name| world.named(name)).collect();
            world.rules.tie_breaker = Some(TieBreaker::List(list));
        }
        if !find("witness").is_empty() {
            world.rules = votes::with_device(world.rules);
        }
        if let Some(device) = &mut world.rules.device {
            device.may_linger = !find("lingering-votes").is_empty();
        }
        world.rules.wait_for_all |= !find("wait-for-all").is_empty();
        if !find("last-man-standing").is_empty() {
            world.rules.wait_for_all = true;
            world.rules.last_man_standing = Some(votes::LAST_MEN_WINDOW);
        }
        if let Some(least) = find("allow-downscale").first() {
            world.rules.wait_for_all = true;
            world.rules.allow_downscale = true;
            world.rules.expected_votes = least[0].parse().expect("a number of votes");
        }
        world.checker = Checker::new(world.rules.clone());
        let links = find("links").first().map_or(1, |n| n[0].parse().expect("a number of links"));
        let tolerated = if world.on_corosync { TIME_LIMIT } else { ms(0) };
        world.network =
            Network { links, encrypted: false, unnamed: false, tolerated, grace_extension: ms(0) };
        if !find("readiness-checks").is_empty() {
            world.enable_readiness();
        }
        world.calm = true;
        world.boot_takes = ms(1000);
        for id in world.names.keys().copied().collect::<Vec<_>>() {
            world.schedule(Instant(0), What::Boot(id));
        }
        world.start_watchdogs();
        world.until(1_500);
        world.ask(NodeId(1), resources::load(world.workload, &world.names.clone()));
        world.until(2_000);
        for pairs in find("option") {
            let (name, value) = pair(pairs[0]);
            world.teller.unfenced |= (name, value) == ("stonith-enabled", "false");
            world.ask(NodeId(1), option(name, value));
        }
        world.until(BEGIN_MS);
        let well = world.is_well();
        world.checker.require(well, || "the cluster did not start".to_owned());
        world.teller.lines.clear();
        world.counts = [0; 5];
        world
    }

    /// Reports a fault. A text scenario reports the step itself instead.
    pub(super) fn tell_fault(&mut self, fault: &Fault) {
        if self.teller.prints {
            self.tell(|_| format!("--- {fault}"));
        }
    }

    /// Adds a line, unless it repeats the previous one.
    pub(super) fn tell(&mut self, text: impl FnOnce(&World) -> String) {
        if self.teller.on {
            let line = format!("  {}", text(self));
            if self.teller.prints && self.teller.lines.last() != Some(&line) {
                println!("{:>9.3}s{line}", self.now.0 as f64 / 1e9);
            }
            if self.teller.lines.last() != Some(&line) {
                self.teller.lines.push(line);
            }
        }
    }

    /// A fence has begun.
    pub(super) fn tell_fence(&mut self, id: NodeId, target: NodeId, action: &str) {
        if !self.teller.unfenceable.contains(&target) {
            self.tell(|w| format!("{} has {} fenced: {action}", w.names[&id], w.names[&target]));
        }
    }

    /// A fence has failed or has been confirmed.
    pub(super) fn tell_fenced(&mut self, target: NodeId, confirmed: Option<&str>) {
        let name = self.names.get(&target).cloned().unwrap_or_default();
        if let Some(action) = confirmed {
            self.teller.unfenceable.remove(&target);
            self.tell(|_| format!("the fence device of {name} confirms: {action}"));
        } else if self.teller.unfenceable.insert(target) {
            self.tell(|_| format!("the fence device of {name} does not answer, again and again"));
        }
    }

    /// Records a node's log message.
    pub(super) fn heard(&mut self, id: NodeId, text: &str) {
        if self.teller.on {
            self.teller.said.push(format!("{}: {text}", self.names[&id]));
        }
    }

    /// Reports a membership once, not once for each member.
    pub(super) fn tell_view(&mut self, id: NodeId) {
        let Some(view) = self.hosts[&id].daemon.as_ref().map(|d| d.view.clone()) else { return };
        let quorate = view.quorate;
        if self.teller.on && self.teller.views.insert((view.id, view.members.clone(), quorate)) {
            let names: Vec<&str> = view.members.iter().map(|id| &*self.names[id]).collect();
            let quorum = if quorate { "quorate" } else { "without quorum" };
            let names = names.join(" ");
            self.tell(|_| format!("membership: {names}, {quorum}"));
        }
    }

    /// The operator's last request was answered.
    pub(super) fn answered(&mut self, client: u64, response: &Response) {
        self.recorder.iter_mut().for_each(|recorder| recorder.answered(client, response));
        if let Response::Failed { reason, .. } = response {
            self.last_refusal = Some((client, reason.clone()));
        }
        let own = client == self.teller.asked && !matches!(response, Response::Event(_));
        if !self.teller.on || !own {
            return;
        }
        let answer = match response {
            Response::Failed { reason, .. } => Err(reason.clone()),
            _ => Ok(()),
        };
        let text = match &answer {
            Ok(()) => "the operator is told that it is done".to_owned(),
            Err(reason) => format!("the operator is refused: {reason}"),
        };
        self.teller.answer = Some(answer);
        self.tell(|_| text);
    }

    fn named(&self, name: &str) -> NodeId {
        if name == FAR {
            return FAR_ID;
        }
        let found = self.names.iter().find(|(_, known)| *known == name);
        *found.unwrap_or_else(|| panic!("{name} is not a node")).0
    }

    fn ask(&mut self, id: NodeId, request: Request) {
        self.teller.answer = None;
        self.writes += 1;
        let client = self.writes;
        self.teller.asked = client;
        self.checker.asked(client, id, self.now, None);
        self.input(id, Input::Client { id: client, who: operator(), request });
    }

    /// Executes a step.
    pub(super) fn step_of(&mut self, step: &str) {
        if let Some(fault) = Fault::parse(step) {
            return self.strike(&fault);
        }
        let words: Vec<&str> = step.split_whitespace().collect();
        self.checker.fault();
        match words[..] {
            ["update", ref words @ ..] => self.operate_update(words),
            ["on", name, ref words @ ..] => self.operator_on(self.named(name), words),
            [name, "hangs", "when", "it", "joins"] => {
                self.host(self.named(name)).hangs_when_joining = true;
            }
            [name, "hangs", "after", "it", "has", "greeted"] => {
                self.host(self.named(name)).hangs_after_greeting = true;
            }
            [name, "lacks", "software"] => {
                self.host(self.named(name)).readiness = Some(super::failover::lacking())
            }
            [name, "has", "software"] => {
                self.host(self.named(name)).readiness = Some(crm_readiness::Verdict::Passed)
            }
            [name, "has", "one", "processor", "with", "a", "load", "of", percent] => {
                let percent = percent.trim_end_matches('%').parse().expect("a percentage");
                self.input(self.named(name), Input::Load(Load { cores: 1, percent, limit: None }));
            }
            [resource, ref words @ ..] => self.happens_to(resource, words),
            [] => panic!("a step says nothing"),
        }
    }

    /// An event of a resource or its agent.
    fn happens_to(&mut self, resource: &str, words: &[&str]) {
        let key = |action: &str| (resource.to_owned(), action.to_owned());
        match *words {
            ["dies"] => {
                let homes = self.checker.active(resource);
                homes.into_iter().for_each(|home| self.is_gone(home, resource));
            }
            ["dies", "on", name] => self.is_gone(self.named(name), resource),
            ["cannot", action] => _ = self.answers.insert(key(action), code::ERROR),
            ["answers", code, "to", action] => {
                let code = code.parse().expect("an exit status");
                self.answers.insert(key(action), code);
            }
            ["refuses", action] => _ = self.answers.insert(key(action), code::NOT_CONFIGURED),
            ["can", action, "again"] => _ = self.answers.remove(&key(action)),
            [action, "takes", time] => {
                let seconds: u64 = time.trim_end_matches('s').parse().expect("a duration");
                self.durations.insert(key(action), ms(seconds * 1000));
            }
            _ => panic!("what happens to {resource}: {words:?}?"),
        }
    }

    /// An operator's request to a node.
    fn operator_on(&mut self, id: NodeId, words: &[&str]) {
        let request = match *words {
            ["set", text] => {
                let (name, value) = pair(text);
                option(name, value)
            }
            ["stop", resource] => meta(resource, "target-role", "Stopped"),
            ["start", resource] => meta(resource, "target-role", "Started"),
            ["set", resource, text] => {
                let (name, value) = pair(text);
                meta(resource, name, value)
            }
            ["set", name, "of", resource, text] => operation(resource, name, pair(text)),
            ["set", "parameter", text, "of", resource] => parameter(resource, pair(text)),
            ["move", resource, "to", node] => location("move", resource, "", (node, "INFINITY")),
            ["promote", resource, "on", node] => {
                let clone = format!("{resource}-clone");
                location("promote", &clone, "role=\"Promoted\" ", (node, "1000"))
            }
            ["node", node, text] => attribute(self.named(node), node, pair(text)),
            ["create", resource, "as", agent] => create(resource, agent),
            ["remove", resource] => {
                // As the tools do, this also deletes the constraints that refer to it.
                let sides = ["rsc", "with-rsc", "first", "then"];
                let refers = sides.map(|side| format!("@{side}='{resource}'")).join(" or ");
                let steps = [
                    format!("/cib/configuration/constraints/*[{refers}]"),
                    format!("/cib/configuration/resources/*[@id='{resource}']"),
                ];
                let steps = steps.map(|xpath| Operation::DeleteAll { xpath });
                Request::Cib { operation: Operation::Transaction(steps.into()), force: false }
            }
            ["clean", "up", resource] => {
                Request::ForgetResource { node: None, resource: Some(resource.to_owned()) }
            }
            ["clean", "up", resource, "on", node] => Request::ForgetResource {
                node: Some(node.to_owned()),
                resource: Some(resource.to_owned()),
            },
            ["fence", node] => Request::Fence {
                target: node.to_owned(),
                action: "reboot".to_owned(),
                timeout_ms: 60_000,
                delay_ms: Some(0),
                tag: None,
            },
            ["confirm", node, "is", "down"] => {
                let target = self.named(node);
                self.checker.fenced(target);
                Request::ConfirmFenced { target: node.to_owned() }
            }
            ["unblock"] => Request::StopWaitingForCib,
            ["dismiss", "the", "loss"] => Request::DismissCibLosses,
            ["write", name] => option(name, "1"),
            ["write", name, "to", "be", "confirmed", "within", time] => {
                self.to_be_confirmed(id, &option(name, "1"), time)
            }
            ["confirm"] => {
                let operation = Operation::DeleteAll { xpath: unconfirmed::PATH.to_owned() };
                Request::Cib { operation, force: false }
            }
            _ => panic!("what is the operator to do: {words:?}?"),
        };
        self.ask(id, request);
    }

    /// Wraps a change so that it is rolled back unless it is confirmed in time.
    fn to_be_confirmed(&self, id: NodeId, request: &Request, time: &str) -> Request {
        let Request::Cib { operation, force } = request else { panic!("this changes no CIB") };
        let host = &self.hosts[&id];
        let before = host.daemon.as_ref().expect("its daemon runs").node.cib();
        let (mut after, who) = (before.clone(), operator());
        cib_store::apply(&mut after, operation, &Context::of(&who)).expect("it is possible");
        let period = duration(time).expect("a time");
        let until = host.clock + self.now.since(Instant(0)) + period;
        let until = Time::from_epoch(i64::try_from(until.as_secs()).expect("it is not that late"));
        let operation =
            unconfirmed::change(before, &after, period, &until.text()).expect("it is small");
        Request::Cib { operation, force: *force }
    }

    fn expect(&mut self, claim: &str) {
        let verdict = match self.claim(claim) {
            Ok(()) => "  so it is".to_owned(),
            Err(is) => {
                self.teller.wrong.push(format!("expected {claim}: {is}"));
                format!("  WRONG: {is}")
            }
        };
        self.teller.lines.push(verdict);
    }

    /// Checks an expectation; the error describes the actual state.
    pub(super) fn claim(&mut self, claim: &str) -> Result<(), String> {
        let words: Vec<&str> = claim.split_whitespace().collect();
        let daemon = |name: &str| self.hosts[&self.named(name)].daemon.as_ref();
        let is = |holds: bool, is: String| if holds { Ok(()) } else { Err(is) };
        let places = self.places().join(", ");
        match words[..] {
            ["update", ref words @ ..] => self.claim_update(words),
            ["all", "well"] => is(self.is_well(), places),
            ["pg", "promoted", "on", ref names @ ..] => self.is_active_on(PROMOTED, names),
            ["pg", "promoted", "nowhere"] => self.is_active_on(PROMOTED, &[]),
            ["nothing", "left", "to", "do"] => {
                let left = self.left_to_do();
                is(left.is_none(), left.clone().unwrap_or_default())
            }
            [count, "fence" | "fences"] => {
                let fences = self.counts[2].to_string();
                is(fences == count, format!("{fences} fences"))
            }
            ["refused", ref text @ ..] => match &self.teller.answer {
                Some(Err(reason)) => is(reason.contains(&text.join(" ")), reason.clone()),
                other => Err(format!("the answer is {other:?}")),
            },
            ["done"] => is(self.teller.answer == Some(Ok(())), format!("{:?}", self.teller.answer)),
            ["no", "answer"] => {
                is(self.teller.answer.is_none(), format!("{:?}", self.teller.answer))
            }
            ["said", ref text @ ..] => {
                let text = text.join(" ");
                let said = self.teller.said.iter().any(|line| line.contains(&text));
                is(said, format!("said was\n{}", self.teller.said.join("\n")))
            }
            ["loss", "reported", "on", ref names @ ..] => self.is_loss_reported_on(names),
            ["no", "loss", "reported"] => self.is_loss_reported_on(&[]),
            [mark, "kept", "on", name] => {
                is(self.is_kept_on(mark, self.named(name)), "no file has it".to_owned())
            }
            [mark, "written", "on", ref names @ ..] => self.is_written(mark, names),
            ["remote", "daemon", "down"] => is(self.has_far_daemon_ended(), "it is up".to_owned()),
            ["remote", "host", "unconnected"] => {
                is(self.far_router().is_none(), "a node is connected".to_owned())
            }
            [mark, "written", "nowhere"] => self.is_written(mark, &[]),
            [name, "up"] => is(daemon(name).is_some(), "it is down".to_owned()),
            [name, "down"] => is(daemon(name).is_none(), "it is up".to_owned()),
            [name, "quorate"] => {
                is(daemon(name).is_some_and(|d| d.view.quorate), "it has no quorum".to_owned())
            }
            [name, "without", "quorum"] => {
                is(daemon(name).is_some_and(|d| !d.view.quorate), "it has quorum".to_owned())
            }
            ["failures", "of", resource] => {
                is(self.has_failures(resource), "none is recorded".to_owned())
            }
            ["no", "failures", "of", resource] => {
                is(!self.has_failures(resource), "some are recorded".to_owned())
            }
            [resource, "stranded"] => self.is_stranded(resource, true),
            [resource, "not", "stranded"] => self.is_stranded(resource, false),
            [resource, "running"] => {
                let count = self.checker.active(resource).len();
                is(count == 1, format!("it is active {count} times"))
            }
            [resource, "stopped"] => self.is_active_on(resource, &[]),
            [resource, "on", ref names @ ..] => self.is_active_on(resource, names),
            _ => panic!("what is 'expect {claim}'?"),
        }
    }

    fn is_active_on(&self, resource: &str, names: &[&str]) -> Result<(), String> {
        let homes = self.checker.active(resource);
        let name = |id: &NodeId| self.names.get(id).map_or(FAR, String::as_str);
        let homes: Vec<&str> = homes.iter().map(name).collect();
        if homes == names { Ok(()) } else { Err(format!("{resource} is on {homes:?}")) }
    }

    /// Whether the CIB has a failure of a resource: in the history, or as a fail count.
    fn has_failures(&self, resource: &str) -> bool {
        let (entry, count) =
            (format!("{resource}_last_failure_0"), format!("fail-count-{resource}#"));
        let is_one = |node: cib_xml::Node<'_>| {
            node.attr("id") == Some(&entry)
                || node.attr("name").is_some_and(|name| name.starts_with(&count))
        };
        let mut daemons = self.hosts.values().filter_map(|host| host.daemon.as_ref());
        daemons.any(|daemon| daemon.node.cib().root().descendants().any(is_one))
    }

    /// Whether exactly these nodes have a change of the configuration.
    fn is_written(&self, mark: &str, names: &[&str]) -> Result<(), String> {
        let has = |cib: cib_xml::Node<'_>| cib.descendants().any(|n| n.attr("id") == Some(mark));
        let hosts = self.hosts.values().filter(|host| {
            host.daemon.as_ref().is_some_and(|daemon| has(daemon.node.cib().root()))
        });
        let there: Vec<&str> = hosts.map(|host| &*self.names[&host.id]).collect();
        if there == names { Ok(()) } else { Err(format!("{mark} is on {there:?}")) }
    }
}
