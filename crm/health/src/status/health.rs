//! The one definition of health: a list of problems, as a pure function of the [`ClusterState`].
//!
//! One fault is one problem: a failed operation that explains an outage is part of that outage.
//! Front ends display this list, and decide by its codes, severities and subjects, never by its text.

mod abandon;
mod boot;
pub mod causes;
mod clocks;
mod cluster;
mod configuration;
pub mod crash_loops;
mod engines;
pub mod expiries;
mod failures;
mod links;
mod needs;
mod nodes;
mod partial;
mod replicated;
mod services;
mod shortages;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use common_text::command;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Status;
use crate::state::ClusterState;

pub use crate::names::list;
pub use crm_service::{
    Code, Command, Group, Problem, Remedy, Severity, StepKind, Subject, grouped, sentence,
};
pub use links::failed_links;

/// Maximum number of resources with the same problem at the top of the status.
const HEADLINES_MAX: usize = 10;

/// The health of a cluster, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ClusterHealth)]
pub struct Health {
    /// Follows from the most severe problem.
    pub state: State,
    /// The result in one sentence.
    pub summary: String,
    /// The most severe first.
    pub problems: Vec<Problem>,
}

/// The overall result. With `critical`, a service is down or data is at risk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ClusterHealthState)]
pub enum State {
    Ok,
    Warning,
    Critical,
    #[default]
    Unknown,
}

impl State {
    /// The exit status of a monitoring plugin.
    pub fn exit_status(self) -> i32 {
        match self {
            State::Ok => 0,
            State::Warning => 1,
            State::Critical => 2,
            State::Unknown => 3,
        }
    }
}

impl Health {
    /// Finds all problems. `status` has the nodes, resources and failures for the same state.
    pub(super) fn of(cluster: &ClusterState, status: &Status) -> Health {
        let mut problems = Vec::new();
        if let Some(problem) = cluster::unknown_state(cluster) {
            problems.push(problem);
        } else {
            problems.extend(cluster::problems(cluster, status));
            problems.extend(nodes::problems(cluster, status));
            problems.extend(engines::problems(cluster));
            problems.extend(clocks::problems(&cluster.view));
            problems.extend(boot::problems(&cluster.view));
            problems.extend(expiries::problems(cluster));

            // Otherwise the services may be running in another partition, or under Pacemaker.
            if status.quorate && status.dc.is_some() && !cluster.is_in_takeover() {
                problems.extend(services::problems(cluster, status));
                problems.extend(replicated::problems(cluster, status));
            }
            failures::add(status, &failures::waits(cluster), &mut problems);
            crash_loops::add(&cluster.view, status, &mut problems);
            problems.extend(replicated::reported_by_agents(cluster));
            problems.extend(crate::servers::findings::problems(cluster));
            problems.extend(crate::paths::problems(&cluster.view));
            shortages::add(&cluster.view, status, &mut problems);
        }

        problems.extend(nodes::fence_readiness(cluster));
        problems.extend(configuration::problems(cluster, status));
        problems.extend(needs::problems(cluster));
        causes::link_with_standbys(cluster, status, &mut problems);

        let parts = cluster
            .services
            .iter()
            .flat_map(|service| service.parts.iter().filter(|id| **id != service.id));
        Health::rate(problems, status, &parts.collect())
    }

    /// The health if the daemon cannot be asked.
    pub fn unreachable(reason: &str) -> Health {
        let status = command!("systemctl status systole");
        let remedy = Remedy::repair(format!("Check the daemon with {status}, or ask another node"))
            .naming(&status);
        Health {
            state: State::Unknown,
            summary: "The state of the cluster cannot be read.".to_owned(),
            problems: vec![Problem::new(Code::DaemonUnreachable, reason, remedy)],
        }
    }

    /// `parts` are the primitives that do not count as services of their own.
    fn rate(mut problems: Vec<Problem>, status: &Status, parts: &BTreeSet<&String>) -> Health {
        problems.sort_by_key(|problem| Reverse(problem.severity));
        let state = match problems.first().map(|problem| problem.severity) {
            None | Some(Severity::Notice) => State::Ok,
            Some(Severity::Warning) => State::Warning,
            Some(Severity::Unknown) => State::Unknown,
            Some(Severity::Critical) => State::Critical,
        };
        let summary = with_shortage(summary(&problems, status, parts), &problems);
        Health { state, summary, problems }
    }

    /// The problems at the top of the status.
    pub fn headlines(&self) -> Vec<Headline> {
        let mut headlines = Vec::new();
        let mut counts: BTreeMap<Code, usize> = BTreeMap::new();
        for Group { cause, mut consequences } in grouped(&self.problems) {
            consequences.retain(|problem| problem.code.is_headline());
            if !cause.code.is_headline() && consequences.is_empty() {
                continue;
            }

            let mut has_room = |problem: &Problem| {
                let count = counts.entry(problem.code).or_default();
                *count += usize::from(problem.subject.resource.is_some());
                *count <= HEADLINES_MAX
            };
            let is_shown = has_room(cause);
            consequences.retain(|problem| has_room(problem));
            if is_shown || !consequences.is_empty() {
                let consequences = consequences.into_iter().map(Problem::as_consequence).collect();
                headlines.push(Headline { text: cause.to_string(), consequences });
            }
        }
        // One message of an agent can have several codes.
        headlines.dedup();

        for (code, count) in counts.into_iter().filter(|(_, count)| *count > HEADLINES_MAX) {
            let code = code.name();
            let text =
                format!("In all, {count} problems have the code {code}: see 'systole health'.");
            headlines.push(Headline { text, consequences: Vec::new() });
        }
        headlines
    }
}

/// A problem at the top of the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Headline {
    /// Its cause and its remedy.
    pub text: String,
    pub consequences: Vec<String>,
}

impl fmt::Display for Headline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        if !self.consequences.is_empty() {
            write!(f, " As a result: {}", self.consequences.join(" "))?;
        }
        Ok(())
    }
}

/// Monitoring systems show only the summary, and a host's shortage is what nobody would guess.
fn with_shortage(summary: String, problems: &[Problem]) -> String {
    let is_shortage =
        |one: &&Problem| matches!(one.code, Code::HostProblem | Code::StateDiskFailing);
    match problems.iter().find(is_shortage) {
        Some(shortage) => format!("{summary} {}", shortage.cause),
        None => summary,
    }
}

/// Describes the first of the sorted problems, together with those like it.
fn summary(problems: &[Problem], status: &Status, parts: &BTreeSet<&String>) -> String {
    let Some(worst) = problems.first().filter(|worst| worst.severity > Severity::Notice) else {
        let online = status.nodes.iter().filter(|node| node.is_online()).count();
        let services = status.resources.iter().filter(|top| !top.is_fence_device() && top.is_up());
        let services =
            services.filter(|top| !top.leaves().iter().all(|leaf| parts.contains(&leaf.id)));
        return format!(
            "Healthy: {} online, {} running.",
            count(online, "node"),
            count(services.count(), "service")
        );
    };

    let degraded = [
        Code::InstancesMissing,
        Code::AgentProblem,
        Code::StandbyLagging,
        Code::CommitsSlow,
        Code::CommitsInOneSite,
        Code::VolumeDegraded,
        Code::VolumeDiskFailed,
    ];
    let phrases: [(&[Code], &str); 9] = [
        (&[Code::DataMissing], "waiting for missing data"),
        (&[Code::CrashLoop], "failing again and again"),
        (&[Code::ServiceDown], "not running"),
        (&[Code::NotPromoted], "running without a primary"),
        (&[Code::ResourceBlocked], "blocked"),
        (&[Code::PrimaryRefusesConnections], "refusing connections"),
        (&[Code::WritesBlocked], "not accepting writes"),
        (&[Code::ArchiveFailing], "not archiving completely"),
        (&degraded, "degraded"),
    ];
    if problems.iter().any(|problem| problem.code == Code::NoQuorum) {
        return "This partition has no quorum, so it cannot start resources.".to_owned();
    }
    for (codes, phrase) in phrases {
        let matching = problems
            .iter()
            .filter(|one| one.severity == worst.severity && codes.contains(&one.code))
            // Its clone has a problem from the same cause, under another id.
            .filter(|one| one.code != Code::AgentProblem || one.caused_by.is_none());
        let ids: BTreeSet<&str> =
            matching.filter_map(|one| one.subject.resource.as_deref()).collect();
        if !ids.is_empty() {
            let leaves = status.resources.iter().flat_map(super::Resource::leaves);
            let failing = leaves.filter(|leaf| leaf.check == Some(super::Check::Failing));
            let failing = BTreeSet::from_iter(failing.map(|leaf| cib_model::base_name(&leaf.id)));
            let is_running = codes == [Code::ServiceDown] && !ids.is_disjoint(&failing);
            let phrase = if is_running { "not serving" } else { phrase };

            let verb = if ids.len() == 1 { "is" } else { "are" };
            return format!("{} {verb} {phrase}.", list(&Vec::from_iter(ids)));
        }
    }

    let causes = problems.iter().filter(|problem| problem.caused_by.is_none());
    let issues = causes.filter(|problem| problem.severity > Severity::Notice).count();
    match worst.code {
        Code::DataLoss => "Acknowledged data is missing.".to_owned(),
        Code::FencingFailed => "A node could not be fenced.".to_owned(),
        Code::ClusterForming => "The cluster is forming.".to_owned(),
        Code::TakeoverUnfinished => "A takeover is in progress.".to_owned(),
        _ if worst.severity > Severity::Warning => worst.cause.clone(),
        _ if issues == 1 => "No service is down, but 1 issue needs attention.".to_owned(),
        _ => format!("No service is down, but {issues} issues need attention."),
    }
}

fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
