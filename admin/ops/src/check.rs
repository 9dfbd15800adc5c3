//! What would fail next: the present problems, failover readiness, fencing, the host and the configuration.

mod units;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use admin_base::checks::Mistakes;
use cib_xml::Doc;
use crm_health::ClusterState;
use crm_health::failover::risks;
use crm_health::status::Status;
use crm_health::status::health::causes;
use crm_scheduler::disruption::unreadable;
use crm_service::{Code, Problem, Severity};
use membership_conf::Config;
use serde::Serialize;

use crate::verify::Findings;
use crate::{Cluster, audit, readiness, settings};

/// The checks, in the order in which problems of the same severity are listed.
const CHECKS: [fn(&Input<'_>) -> Vec<Problem>; 5] =
    [present, failover, fencing, host, configuration];

/// The result of all checks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The result in one sentence.
    pub summary: String,
    /// The most severe first.
    pub problems: Vec<Problem>,
}

/// What the caller has found out about its host.
#[derive(Default)]
pub struct Host {
    /// Without it, the nodes' addresses are unknown.
    pub conf: Option<Config>,
    pub problems: Vec<Problem>,
}

struct Input<'a> {
    cluster: &'a ClusterState,
    /// The problems of the health.
    known: &'a [Problem],
    host: &'a Host,
}

/// Runs all checks.
///
/// # Errors
/// If ACLs restrict the user; others as [`Cluster::ask`].
pub fn run(cluster: &mut Cluster, mut host: Host) -> anyhow::Result<Report> {
    let state = readiness::read(cluster)?;
    if state.is_live {
        host.problems.extend(units::enabled_at_boot(&state));
    }
    Ok(Report::of(&state, &host))
}

impl Report {
    pub(crate) fn of(cluster: &ClusterState, host: &Host) -> Report {
        let status = Status::of(cluster);
        let input = Input { cluster, known: &status.health.problems, host };
        let mut problems: Vec<Problem> = CHECKS.iter().flat_map(|check| check(&input)).collect();

        // The health and the verification find some errors of the configuration alike.
        let mut seen = BTreeSet::new();
        problems.retain(|problem| seen.insert((problem.code, problem.cause.clone())));
        problems.sort_by_key(|problem| Reverse(problem.severity));
        causes::link(cluster, &status, &mut problems);

        let causes = problems.iter().filter(|problem| problem.caused_by.is_none());
        let serious = causes.filter(|problem| problem.severity > Severity::Notice).count();
        let summary = match (serious, problems.len()) {
            (0, 0) => "No problem was found.".to_owned(),
            (0, _) => "No problem was found, apart from these notices.".to_owned(),
            (1, _) => "1 problem needs attention.".to_owned(),
            _ => format!("{serious} problems need attention."),
        };
        Report { summary, problems }
    }
}

/// The health, except its count of idle settings, which [`configuration`] lists. A file need not have a state.
fn present(input: &Input<'_>) -> Vec<Problem> {
    let is_omitted = |code| matches!(code, Code::SettingIgnored | Code::StateUnavailable);
    input.known.iter().filter(|problem| !is_omitted(problem.code)).cloned().collect()
}

/// Only running nodes check whether they could take over.
fn failover(input: &Input<'_>) -> Vec<Problem> {
    if input.cluster.is_live { risks::problems(input.cluster, input.known) } else { Vec::new() }
}

fn fencing(Input { cluster, host, .. }: &Input<'_>) -> Vec<Problem> {
    let cib = Doc::clone(&cluster.cib);
    let mut found = Vec::new();
    let mut lack_of_fallback = None;
    for finding in audit::of_configuration(cib, host.conf.as_ref(), &cluster.fence_readiness) {
        let code = match finding.severity {
            crm_fencer::Severity::Error => Code::FencingUnsafe,
            crm_fencer::Severity::Warning => Code::FencingFragile,
        };
        let mut problem =
            Problem::new(code, format!("{}: {}", finding.what, finding.why), finding.remedy);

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

fn host(input: &Input<'_>) -> Vec<Problem> {
    input.host.problems.iter().map(|problem| problem.clone().on(&input.cluster.info.name)).collect()
}

fn configuration(Input { cluster, known, .. }: &Input<'_>) -> Vec<Problem> {
    let of_files = if cluster.is_live { settings::without_effect_here() } else { Vec::new() };
    let Findings { errors, mut warnings, .. } = Findings::of(Doc::clone(&cluster.cib), of_files);
    warnings.extend(unreadable(&cluster.view, cluster.now));

    // The health has the running ones among these.
    let is_known = |id: &str| {
        known.iter().any(|one| {
            matches!(one.code, Code::ResourceUnmonitored | Code::MonitorDisabled)
                && one.is_about(id)
        })
    };
    let unmonitored = Mistakes::of(&cluster.cib).unmonitored().into_iter();
    let repeated: BTreeSet<String> =
        unmonitored.filter(|(id, _)| is_known(id)).map(|(_, text)| text).collect();
    warnings.retain(|text| !repeated.contains(text));

    let remedy = "Correct or delete it";
    let errors = errors.iter().map(|text| Problem::new(Code::ConfigurationError, text, remedy));
    errors
        .chain(warnings.iter().map(|text| Problem::new(Code::SettingIgnored, text, remedy)))
        .collect()
}
