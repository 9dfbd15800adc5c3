//! What would fail next: the present problems, failover readiness, fencing, the host and the configuration.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use admin_base::rules::{self, Finding, Installed};
use common_text::command;
use crm_health::ClusterState;
use crm_health::forecast::table::Table;
use crm_health::forecast::{Effort, Forecast};
use crm_health::readiness::risks;
use crm_health::status::Status;
use crm_health::status::health::causes;
use crm_service::{Code, Problem, Remedy, Severity};
use serde::Serialize;

use crate::Cluster;
use crate::fence::audit;
use crate::judge::{faults, readiness, verify};

/// The checks, in the order in which problems of the same severity are listed.
const CHECKS: [fn(&Input<'_>) -> Vec<Problem>; 6] =
    [present, silent_devices, failover, at_stake, host, configuration];

/// The result of all checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The result in one sentence.
    pub summary: String,
    /// The most severe first.
    pub problems: Vec<Problem>,
    /// What each single failure would do.
    pub forecast: Table,
}

/// What the caller has found out about its host.
#[derive(Default)]
pub struct Host {
    pub problems: Vec<Problem>,
}

struct Input<'a> {
    cluster: &'a ClusterState,
    forecast: &'a Forecast<'a>,
    /// The problems of the health.
    known: &'a [Problem],
    host: &'a Host,
    /// Those of all rules.
    findings: &'a [Finding],
}

/// Runs all checks.
///
/// # Errors
/// If ACLs restrict the user; others as [`Cluster::ask`].
pub fn run(cluster: &mut Cluster, mut host: Host) -> anyhow::Result<Report> {
    crate::state::paths::refresh(cluster)?;
    let state = readiness::read(cluster)?;
    let fence_readiness = state.fence_readiness.clone();
    let surroundings = if state.is_live {
        let (surroundings, silent) = verify::on_all_hosts(cluster, &state.cib, fence_readiness)?;
        host.problems.extend(silent);
        surroundings
    } else {
        audit::surroundings(&state.cib, None, fence_readiness)
    };
    let mut report = Report::of(&state, &host, &rules::all(&state.cib, &Installed, &surroundings));

    // A file that cannot be simulated has findings that say why.
    if !state.is_live && report.forecast.rows.is_empty() {
        report.forecast = faults::table_as_if_up(&state).unwrap_or_default();
    }
    Ok(report)
}

impl Report {
    pub(crate) fn of(cluster: &ClusterState, host: &Host, findings: &[Finding]) -> Report {
        let status = Status::of(cluster);
        let forecast = Forecast::new(cluster, Effort::THOROUGH);
        let input =
            Input { cluster, forecast: &forecast, known: &status.health.problems, host, findings };
        let mut problems: Vec<Problem> = CHECKS.iter().flat_map(|check| check(&input)).collect();

        // The health and the rules both have the scheduler's errors.
        let mut seen = BTreeSet::new();
        problems.retain(|problem| seen.insert((problem.code, problem.cause.clone())));
        if !cluster.is_live {
            join_unmonitored(&mut problems);
        }
        problems.sort_by_key(|problem| Reverse(problem.severity));
        causes::link_with_standbys(cluster, &status, &mut problems);
        problems.sort_by_key(|problem| Reverse(problem.severity));

        let causes = problems.iter().filter(|problem| problem.caused_by.is_none());
        let serious = causes.filter(|problem| problem.severity > Severity::Notice).count();
        let summary = match (serious, problems.len()) {
            (0, 0) => "No problem was found.".to_owned(),
            (0, _) => "No problem was found, apart from these notices.".to_owned(),
            (1, _) => "1 problem needs attention.".to_owned(),
            _ => format!("{serious} problems need attention."),
        };
        Report { summary, problems, forecast: Table::of(&forecast) }
    }
}

/// A file from another cluster often lacks dozens of monitors, which would bury its other problems.
fn join_unmonitored(problems: &mut Vec<Problem>) {
    let is_unmonitored = |problem: &Problem| problem.code == Code::ResourceUnmonitored;
    let unmonitored = problems.iter().filter(|problem| is_unmonitored(problem));
    let ids =
        BTreeSet::from_iter(unmonitored.filter_map(|problem| problem.subject.resource.clone()));
    if ids.len() < 2 {
        return;
    }

    let cause = format!(
        "{} resources lack a monitor, so their failures would not be noticed: {}",
        ids.len(),
        Vec::from_iter(ids).join(", ")
    );
    let add = command!("systole resource op add RESOURCE monitor interval=10s");
    let text = format!(
        "For each, run {add}. A promoted instance needs a second monitor, with role=Promoted"
    );
    let steps = problems
        .extract_if(.., |problem| is_unmonitored(problem))
        .flat_map(|problem| problem.steps);
    let remedy = Remedy { text, steps: steps.collect() };
    problems.push(Problem::new(Code::ResourceUnmonitored, cause, remedy));
}

/// The health, except its count of idle settings, which [`configuration`] lists. A file need not have a state.
fn present(input: &Input<'_>) -> Vec<Problem> {
    let is_omitted = |code| matches!(code, Code::SettingIgnored | Code::StateUnavailable);
    input.known.iter().filter(|problem| !is_omitted(problem.code)).cloned().collect()
}

/// A fence device that does not answer keeps its earlier result for longer than `--recheck` waits.
fn silent_devices(input: &Input<'_>) -> Vec<Problem> {
    let Some(prospects) = &input.cluster.prospects else { return Vec::new() };

    let problem = |device: &String| {
        let cause = format!("The fence device {device} has not answered its repeated check yet");
        let remedy = Remedy::watch(command!("systole stonith readiness"));
        Problem::new(Code::FencingUnchecked, cause, remedy).of(device)
    };
    prospects.rechecked_devices.iter().map(problem).collect()
}

/// Only running nodes check whether they could take over.
fn failover(input: &Input<'_>) -> Vec<Problem> {
    if !input.cluster.is_live {
        return Vec::new();
    }
    let outsiders = crm_health::failover::risks_of_outsiders(input.cluster);
    [risks::problems(input.forecast, input.known), outsiders].concat()
}

/// What a change of the primary of a replicated service would lose.
fn at_stake(input: &Input<'_>) -> Vec<Problem> {
    input.cluster.services.iter().flat_map(|service| service.risks.clone()).collect()
}

fn host(input: &Input<'_>) -> Vec<Problem> {
    input.host.problems.iter().map(|problem| located(problem.clone(), input.cluster)).collect()
}

/// A problem of a host that names no node is about this one.
fn located(problem: Problem, cluster: &ClusterState) -> Problem {
    if problem.subject.nodes.is_empty() { problem.on(&cluster.info.name) } else { problem }
}

fn configuration(Input { cluster, known, findings, .. }: &Input<'_>) -> Vec<Problem> {
    // The health has the running ones among the resources that are not monitored.
    let lacks_monitor = |code| matches!(code, Code::ResourceUnmonitored | Code::MonitorDisabled);
    let unmonitored = BTreeSet::from_iter(
        known.iter().filter(|one| lacks_monitor(one.code)).map(|one| &one.subject),
    );

    let mut found = Vec::new();
    let mut lack_of_fallback = None;
    for finding in *findings {
        if lacks_monitor(finding.code) && unmonitored.contains(&finding.subject) {
            continue;
        }

        let mut problem = finding.problem();
        if finding.code == Code::HostProblem {
            problem = located(problem, cluster);
        }

        // These have one remedy, so the first stands for all. Its subject tells it from other findings.
        if finding.needs_fallback && lack_of_fallback.is_some() {
            problem.caused_by.clone_from(&lack_of_fallback);
        } else if finding.needs_fallback {
            problem.subject.nodes =
                cluster.view.nodes.iter().map(|node| node.name.to_string()).collect();
            lack_of_fallback = Some(problem.reference());
        }
        found.push(problem);
    }
    found
}
