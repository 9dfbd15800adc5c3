//! `systole drill`: previews a failover drill, has the cluster carry it out, and reads its report.

mod html;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use admin_base::agents::Agent;
use admin_base::rules::{Agents, Installed};
use cib_model::server_check::Protocol;
use cib_model::{FenceAgent, WATCHDOG_DEVICE};
use common_text::format::{duration, listed};
use common_text::{command, single_line};
use crm_api::inquiry::{HostQuestion, Silence};
use crm_fencer::{Configuration, Device};
use crm_health::ClusterState;
use crm_health::drill::NoPlan;
use crm_health::status::Status;
use crm_procedures::guard::Objection;
use crm_procedures::kinds::drill::{self, Event, Method, Obstacle, Plan, STEPS_MAX, foresight};
use crm_procedures::kinds::{Work, fence_drill};
use crm_procedures::observation::Observation;
use crm_procedures::{Progress, edit};
use crm_service::{Code, Severity};
use serde::Serialize;
use workloads_list::Drill;

pub use self::report::{Client, Entry, Report, Step, Verdict, all, find, last, summary_of};
use crate::judge::readiness;
use crate::shared::edit::no_such;
use crate::state::{inquiry, procedure_list};
use crate::writing::disruption::{self, DisruptionPolicy};
use crate::writing::procedure::{self, Follower};
use crate::{Cluster, ErrorKind};

pub use crm_health::drill::Scope;

/// A server with much memory needs minutes to boot.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(900);
pub const TIMEOUT_MAX: Duration = Duration::from_secs(drill::TIMEOUT_MAX_S);

/// The start of the clients, their steady end, and the writes of the record.
const STEP_OVERHEAD_MS: u64 = 5000;
/// For a node that has had no drill. The estimate says so.
const ASSUMED_BOOT_MS: u64 = 120_000;

/// The problems that a drill reports as the result of the step that they concern.
const FINDINGS: [Code; 7] = [
    Code::NoFailover,
    Code::NoSuccessor,
    Code::HostNotReady,
    Code::CannotFence,
    Code::FencingReduced,
    Code::FencingUnchecked,
    Code::FailoverRestricted,
];

/// What a drill would do.
#[derive(Clone, Debug, Serialize)]
pub struct Preview {
    pub steps: Vec<PlannedStep>,
    /// How the services are used, as sentences.
    pub clients: Vec<String>,
    /// What the user should know, including `not_tested`.
    pub remarks: Vec<String>,
    /// What the drill leaves out.
    pub not_tested: Vec<String>,
    /// The sum over all steps, of which most interrupt only one service.
    pub downtime_ms: u64,
    /// Whether some operation has never been measured, so that the downtime is longer.
    pub is_minimum: bool,
    /// An estimate for the whole drill.
    pub duration_ms: u64,
    /// The nodes that are restarted.
    pub restarts: Vec<String>,
    #[serde(skip)]
    plan: Plan,
}

#[derive(Clone, Debug, Serialize)]
pub struct PlannedStep {
    pub title: String,
    /// The downtime by the forecast; `None` if the step would not be caused.
    pub forecast_ms: Option<u64>,
    pub is_minimum: bool,
    /// Why it would not be caused.
    pub reason: Option<String>,
    /// The other services that a move or a kill interrupts.
    pub also_interrupts: Vec<String>,
}

/// Checks that a drill may begin, and draws up its plan.
///
/// # Errors
/// If the cluster is not healthy, if holds or limits speak against a step, or if there is nothing to try.
pub fn preview(
    cluster: &mut Cluster,
    scope: &Scope,
    policy: DisruptionPolicy,
) -> anyhow::Result<Preview> {
    cluster.ensure_live()?;
    let mut state = readiness::read(cluster)?;
    ensure_healthy(&state, policy)?;

    // The operator may just have repaired what the last drill has found. Not every user may repeat the checks.
    if has_findings(&state) && readiness::recheck(cluster).is_ok() {
        state = readiness::read(cluster)?;
    }

    let obstacles = test_configurations(cluster)?;
    let hosts =
        inquiry::hosts(cluster, HostQuestion { wants_listeners: true, ..HostQuestion::default() })?;
    let listeners = BTreeMap::from_iter(
        hosts.answers.into_iter().map(|(node, answer)| (node, answer.listeners)),
    );

    let mut plan = crm_health::drill::plan(&state, scope, &listeners, obstacles)
        .map_err(|why| no_plan(scope, &why))?;
    if plan.events.is_empty() {
        let omissions = scope.omissions();
        plan.untested.retain(|sentence| !omissions.contains(sentence));
        let why = if plan.untested.is_empty() {
            "No service runs on a single node.".to_owned()
        } else {
            plan.untested.join(" ")
        };
        return Err(ErrorKind::Refused.error(format!("there is nothing to try. {why}")));
    }

    if scope.is_hard {
        plan.switchable = switchable_nodes(&state);
    }

    let seen = crm_health::guard::observe(workloads_list::ALL, &state.facts);
    let preview = Preview::of(plan, &seen);
    ensure_unguarded(&preview, &seen, policy)?;
    Ok(preview)
}

/// The nodes of which every fence device can leave the power off. A watchdog only steps in if those fail.
fn switchable_nodes(state: &ClusterState) -> BTreeSet<String> {
    let config = Configuration::from(cib_model::fencing(state.cib.root(), state.now));
    let mut agents = BTreeMap::new();
    let mut can_leave_off = |device: &Device| {
        let known = agents.entry(device.agent.clone()).or_insert_with(|| {
            let agent =
                Agent { class: "stonith".to_owned(), provider: None, name: device.agent.clone() };
            FenceAgent::from_metadata(&Installed.metadata(&agent)?)
        });
        known.as_ref().is_some_and(|agent| device.can_leave_off(agent))
    };

    let mut nodes = BTreeSet::new();
    for node in state.view.nodes.iter().map(|node| &*node.name) {
        let is_own = |device: &&Device| {
            device.id != WATCHDOG_DEVICE && device.covers(node, None) != Some(false)
        };
        let own = Vec::from_iter(config.devices.values().filter(is_own));
        if !own.is_empty() && own.into_iter().all(&mut can_leave_off) {
            nodes.insert(node.to_owned());
        }
    }
    nodes
}

/// A running server may have a configuration with which it would not start again.
fn test_configurations(cluster: &mut Cluster) -> anyhow::Result<Vec<Obstacle>> {
    let outdated = || {
        ErrorKind::Refused
            .error("a drill needs this release on all nodes: finish the upgrade first")
    };

    let mut obstacles = Vec::new();
    for (node, answer) in inquiry::obstacles(cluster)?.ok_or_else(outdated)? {
        let found = match answer {
            Ok(found) => found,
            Err(Silence::Absent) => continue,
            Err(Silence::EarlierRelease) => return Err(outdated()),
            Err(Silence::Late) => {
                return Err(ErrorKind::Refused.error(format!(
                    "{node} did not test the configurations of its services in time; try again when it is less busy"
                )));
            }
        };
        for (service, reason) in found {
            obstacles.push(Obstacle { service, node: node.clone(), reason });
        }
    }
    Ok(obstacles)
}

fn has_findings(state: &ClusterState) -> bool {
    Status::of(state).health.problems.iter().any(|problem| FINDINGS.contains(&problem.code))
}

fn ensure_healthy(state: &ClusterState, policy: DisruptionPolicy) -> anyhow::Result<()> {
    let health = Status::of(state).health;
    let stands_in_the_way = |severity: Severity| match severity {
        Severity::Critical => true,
        Severity::Unknown | Severity::Warning => !policy.is_forced(),
        Severity::Notice => false,
    };

    // A certificate or token that is still valid does not make a drill less safe, and would prevent one for a month.
    let is_harmless = |code: Code| FINDINGS.contains(&code) || code == Code::ExpiresSoon;
    let mut problems = health.problems.iter().filter(|problem| !is_harmless(problem.code));
    let Some(problem) = problems.find(|problem| stands_in_the_way(problem.severity)) else {
        return Ok(());
    };

    let is_forceable = problem.severity != Severity::Critical;
    let force = if is_forceable { ", or use --force" } else { "" };
    Err(ErrorKind::Refused.error(format!(
        "a drill needs a healthy cluster. {} {} See 'systole health' for all problems{force}",
        problem.cause, problem.remedy
    )))
}

/// The DC asks the guard before each step. Asking now keeps the drill from stopping halfway for a hold that exists already.
fn ensure_unguarded(
    preview: &Preview,
    seen: &Observation<'_>,
    policy: DisruptionPolicy,
) -> anyhow::Result<()> {
    let plan = &preview.plan;
    let mut objections = Vec::new();
    for (event, step) in plan.events.iter().zip(&preview.steps) {
        if step.reason.is_none()
            && let Some(disruption) = foresight::disruption(plan, seen, event)
        {
            objections.extend(seen.guard.objections(&disruption));
        }

        objections.retain(|objection: &Objection| {
            let is_overridden = policy.is_forced() && objection.yields_to_force();
            !objection.is_brief() && !is_overridden
        });
        if !objections.is_empty() {
            return Err(disruption::refusal(&objections)
                .context(format!("the drill has a step in which {}", step.title)));
        }
    }
    Ok(())
}

fn no_plan(scope: &Scope, why: &NoPlan) -> anyhow::Error {
    match why {
        NoPlan::NoSuchService => no_such(format!(
            "there is no managed service '{}' that runs on a single node; see 'systole status'",
            scope.service.as_deref().unwrap_or_default()
        )),
        NoPlan::NoSuchNode => no_such(format!(
            "there is no node '{}'; see 'systole node list'",
            scope.node.as_deref().unwrap_or_default()
        )),
        NoPlan::TooLarge(count) => ErrorKind::Refused.error(format!(
            "the drill would have {count} steps, but the limit is {STEPS_MAX}: limit it with --service or --node"
        )),
    }
}

impl Preview {
    fn of(plan: Plan, seen: &Observation<'_>) -> Preview {
        let mut steps: Vec<PlannedStep> = Vec::new();
        let mut duration_ms = 0;
        let mut restarts = Vec::new();

        for (position, event) in plan.events.iter().enumerate() {
            let mut step = PlannedStep {
                title: plan.title(event),
                forecast_ms: None,
                is_minimum: false,
                reason: None,
                also_interrupts: Vec::new(),
            };
            match expectation(&plan, seen, position) {
                Some(Ok(expected)) => {
                    step.forecast_ms = Some(expected.downtime_ms);
                    step.is_minimum = expected.is_minimum;
                    step.also_interrupts = plan.bystanders(event, &expected);
                    duration_ms += expected.downtime_ms + STEP_OVERHEAD_MS;
                    duration_ms += foresight::stay(seen, &expected).as_secs() * 1000;
                    for node in expected.lost {
                        duration_ms += boot_ms(seen, &node);
                        if !restarts.contains(&node) {
                            restarts.push(node);
                        }
                    }
                }
                Some(Err(reason)) => step.reason = Some(reason),
                None => step.reason = Some("it will not have left".to_owned()),
            }
            steps.push(step);
        }

        Preview {
            clients: clients(&plan),
            remarks: [&plan.remarks[..], &plan.untested].concat(),
            not_tested: plan.untested.clone(),
            downtime_ms: steps.iter().filter_map(|step| step.forecast_ms).sum(),
            is_minimum: steps.iter().any(|step| step.is_minimum),
            duration_ms,
            restarts,
            steps,
            plan,
        }
    }

    /// The question before the drill begins.
    pub fn question(&self) -> String {
        let restarts = if self.restarts.is_empty() {
            String::new()
        } else {
            format!(", and restart {}", self.restarts.join(" and "))
        };
        format!(
            "Interrupt the services for {} in all{restarts}?",
            report::forecast_text(self.downtime_ms, self.is_minimum)
        )
    }
}

/// The forecast for the event at this position. A return is taken to last as long as the way there; `None` if there is
/// no such way.
fn expectation(
    plan: &Plan,
    seen: &Observation<'_>,
    position: usize,
) -> Option<Result<crm_procedures::guard::Expectation, String>> {
    let event = &plan.events[position];
    let is_return =
        |service: &str, to: &String| plan.unit(service).is_some_and(|unit| unit.home == *to);
    let Event::Move { service, to } = event else {
        return Some(foresight::expectation(plan, seen, event));
    };
    if !is_return(service, to) {
        return Some(foresight::expectation(plan, seen, event));
    }

    let is_way_there = |other: &&Event| matches!(other, Event::Move { service: own, to } if own == service && !is_return(own, to));
    let ways = plan.events[..position].iter().filter(is_way_there);
    ways.map(|way| foresight::expectation(plan, seen, way)).find(Result::is_ok)
}

/// The time from a fence until the node has rejoined.
fn boot_ms(seen: &Observation<'_>, node: &str) -> u64 {
    let last = edit::node_attribute(&seen.facts.cib, node, fence_drill::ATTRIBUTE)
        .and_then(fence_drill::DrillResult::split);
    match last {
        Some((_, fence_drill::DrillResult::Passed { fenced_after, back_after })) => {
            u64::try_from((fenced_after + back_after).as_millis()).unwrap_or(ASSUMED_BOOT_MS)
        }
        _ => ASSUMED_BOOT_MS,
    }
}

fn clients(plan: &Plan) -> Vec<String> {
    let is_moved = |name: &String| {
        plan.events
            .iter()
            .any(|event| matches!(event, Event::Move { service, .. } if service == name))
    };

    let mut sentences = Vec::new();
    for name in plan.units.iter().map(|unit| &unit.name).filter(|name| is_moved(name)) {
        let methods = Vec::from_iter(
            plan.probes
                .iter()
                .filter(|probe| probe.service.as_ref() == Some(name))
                .map(|probe| &probe.method),
        );
        if methods.is_empty() {
            sentences.push(format!(
                "{name} has no address or published port, so only its agent is asked."
            ));
            continue;
        }

        let titles = Vec::from_iter(methods.iter().map(|method| method.title()));
        sentences.push(format!("{name} is measured by {}.", titles.join(" and ")));
        for method in methods {
            if let Method::Commits(writer) = method {
                sentences.push(format!(
                    "They write only {}, which are removed afterwards.",
                    writer.place
                ));
            }
        }
    }

    let is_tried = |method: &Method| matches!(method, Method::Port { request: Some(request), .. } if request.protocol == Protocol::Web);
    if plan.probes.iter().any(|probe| is_tried(&probe.method)) {
        sentences.push(
            "A port of an unknown protocol first gets one HTTP request and one TLS handshake."
                .to_owned(),
        );
    }
    if plan.probes.iter().any(|probe| probe.service.is_none()) {
        sentences.push(
            "Your command is run again and again during each step, as root on one of the nodes."
                .to_owned(),
        );
    }
    sentences
}

impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![["step".to_owned(), "forecast".to_owned()]];
        for step in &self.steps {
            let forecast = match (step.forecast_ms, &step.reason) {
                (Some(ms), _) if step.also_interrupts.is_empty() => {
                    report::forecast_text(ms, step.is_minimum)
                }
                (Some(ms), _) => {
                    format!(
                        "{}, also interrupts {}",
                        report::forecast_text(ms, step.is_minimum),
                        listed(&step.also_interrupts)
                    )
                }
                (None, reason) => format!("NOT CAUSED: {}", reason.as_deref().unwrap_or_default()),
            };
            rows.push([step.title.clone(), forecast]);
        }
        for line in common_text::format::table(&rows, 4) {
            writeln!(f, "{}", single_line(&line))?;
        }

        writeln!(f)?;
        for sentence in self.clients.iter().chain(&self.plan.remarks) {
            writeln!(f, "{}", single_line(sentence))?;
        }
        writeln!(
            f,
            "Each service starts again from its files. Only well-known servers and agents can test those beforehand."
        )?;
        if !self.restarts.is_empty() {
            writeln!(
                f,
                "The drill goes on if this command's node is restarted. For the result, then run {}.",
                command!("systole drill report")
            )?;
        }
        if !self.not_tested.is_empty() {
            writeln!(f, "{}", report::not_tested_text(&self.not_tested))?;
        }
        write!(
            f,
            "The downtime adds up to {}, and the drill takes about {}.",
            report::forecast_text(self.downtime_ms, self.is_minimum),
            duration(self.duration_ms.next_multiple_of(1000)).replace(".0 s", " s")
        )
    }
}

/// Carries the drill out, and returns its report. A drill that has not passed is no error.
///
/// # Errors
/// If it is refused or ends before its first step, or if the connection is lost, in which case it continues.
pub fn run(
    cluster: &mut Cluster,
    preview: Preview,
    policy: DisruptionPolicy,
    mut on_step: impl FnMut(&str),
) -> anyhow::Result<Report> {
    let earlier = drill::report::Report::read(&cluster.cib()?);

    // A person may take ten minutes for a step, on top of its own time limit.
    let timeout = Duration::from_secs(preview.plan.timeout_s) * 2;
    let follower = Follower { timeout, ..Follower::to_the_end(&mut on_step) };
    let ended = procedure::run(cluster, Work::new(Drill::new(preview.plan)), policy, follower);

    let Ok(cib) = cluster.cib() else { return Err(ended.err().unwrap_or_else(no_report)) };
    if drill::report::Report::read(&cib) == earlier {
        return Err(ended.err().unwrap_or_else(no_report));
    }
    last(cluster)?.ok_or_else(no_report)
}

fn no_report() -> anyhow::Error {
    anyhow::anyhow!("the drill has ended without a report; see 'systole procedure list'")
}

/// The drill that is in progress, as a sentence.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn in_progress(cluster: &mut Cluster) -> anyhow::Result<Option<String>> {
    Ok(running(cluster)?.map(|progress| procedure::Procedure::from(progress).text))
}

fn running(cluster: &mut Cluster) -> anyhow::Result<Option<Progress>> {
    let is_it = |progress: &Progress| progress.kind == drill::KIND && !progress.state.has_ended();
    Ok(procedure_list::all(cluster)?.into_iter().find(is_it))
}

/// The failed steps for which no later drill has tried their service on their node again, by the ids of their reports.
pub fn failed_steps(cib: &cib_xml::Doc) -> Vec<(String, Step)> {
    let mut failed: Vec<(String, Step)> = Vec::new();
    for report in all(cib) {
        for step in report.steps {
            if step.verdict == Verdict::Passed || step.verdict.is_bad() {
                let is_same = |known: &Step| {
                    (&known.kind, &known.service, &known.node)
                        == (&step.kind, &step.service, &step.node)
                };
                failed.retain(|(id, known)| *id == report.id || !is_same(known));
            }
            if step.verdict.is_bad() {
                failed.push((report.id.clone(), step));
            }
        }
    }

    let exists = |id: &String| edit::resource(cib, id).is_some();
    failed.retain(|(_, step)| step.service.as_ref().is_none_or(exists));
    failed
}

/// Makes the drill in progress stop and put the services back. Returns whether there was one.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn cancel(cluster: &mut Cluster) -> anyhow::Result<bool> {
    let Some(progress) = running(cluster)? else { return Ok(false) };
    procedure::order(cluster, &crm_api::ProcedureOrder::Cancel(progress.id))?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use admin_base::dates::Date;
    use crm_api::Info;
    use crm_health::Facts;
    use crm_service::expiry::{Expiry, Kind, OF_WEB_SERVER};
    use membership_base::NodeId;

    use super::*;
    use crate::judge::readiness::tests::cluster;

    fn with_token(ends_in_s: i64) -> ClusterState {
        let now = Date::now().time();
        let name = "abc".to_owned();
        let token =
            Expiry { ends_s: now.seconds + ends_in_s, begins_s: None, kind: Kind::Token, name };
        let value = serde_json::to_string(&token).unwrap();

        let mut cib = cluster(1, "");
        let state = cib.root().child("status").unwrap().child("node_state").unwrap().id();
        let transient = cib.append_with(state, "transient_attributes", &[("id", "t")]);
        let block = cib.append_with(transient, "instance_attributes", &[("id", "b")]);
        let name = format!("{OF_WEB_SERVER}0");
        cib.append_with(block, "nvpair", &[("id", "e"), ("name", &name), ("value", &value)]);

        let nodes = vec![(NodeId(1), "n1".to_owned(), true)];
        let info = Info { nodes, dc: Some("n1".to_owned()), quorate: true, ..Info::default() };
        ClusterState::of(workloads_list::ALL, Facts::new(info, Arc::new(cib), now))
    }

    #[test]
    fn only_a_token_that_has_expired_stands_in_the_way() {
        let state = with_token(3600);
        let problems = Status::of(&state).health.problems;
        assert!(problems.iter().any(|problem| problem.code == Code::ExpiresSoon), "{problems:?}");
        ensure_healthy(&state, DisruptionPolicy::NOW).unwrap();

        let error = ensure_healthy(&with_token(-3600), DisruptionPolicy::NOW).unwrap_err();
        assert!(error.to_string().contains("The API token abc on n1 expired"), "{error}");
    }
}
